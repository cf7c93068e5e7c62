"""Measures clock faults in attached containers by the time that programs report, and adds rows to the table of faults.

    ./dev bench docker_clocks [PROGRAM ...]

Python, Node.js, the JVM and Redis are the host's packages, mounted into a Debian container. Static C and Go programs run in read-only
images FROM scratch, without root or capabilities. Programs that are not installed here are listed and skipped.
"""

from __future__ import annotations

import asyncio
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median

from fault_table import add_fault_row
from validation import TOP

sys.path.insert(0, str(TOP))

from splitbrain.harness.core.protocols.cluster import Attach
from splitbrain.harness.core.protocols.fault_backend import ClockChange
from testkit.harness.docker_clusters import make_cluster

NS_PER_S = 1_000_000_000
STATIC_C_SOURCE = r"""
#include <stdio.h>
#include <time.h>
int main(void) {
    char line[99]; struct timespec t;
    while (fgets(line, sizeof line, stdin)) {
        clock_gettime(CLOCK_REALTIME, &t); printf("%ld.%09ld\n", t.tv_sec, t.tv_nsec); fflush(0);
    }
}
"""
RESTRICTED_OPTIONS = ["--read-only", "--cap-drop", "ALL", "--user", "65532:65532", "--security-opt", "no-new-privileges"]
HOST_MOUNTS = ["-v", "/usr:/usr:ro", "-v", "/etc:/etc:ro"]  # mounts the host's Debian packages into a Debian container


def build_programs(folder: Path) -> dict[str, tuple[list[str], str]]:
    """Build the programs that report their time. Return label -> (arguments of `docker run`, why it is unavailable or "")."""
    from testkit.nemeses import clock_programs as languages

    debian = [*HOST_MOUNTS, "-v", f"{folder}:/made:ro", "debian:bookworm-slim"]
    found: dict[str, tuple[list[str], str]] = {"python": ([*debian, "python3", "-c", languages.PYTHON], "")}
    found["node"] = ([*debian, "node", "-e", languages.NODE], "" if shutil.which("node") else "node is not installed")
    found["java"] = ([*debian, "java", "-Xshare:auto", "-cp", "/made", "Clock"], "" if shutil.which("javac") else "javac is not installed")
    if not found["java"][1]:
        (folder / "Clock.java").write_text(languages.JAVA)
        subprocess.run(["javac", "Clock.java"], cwd=folder, check=True)
    builds = {"static C": ("c", STATIC_C_SOURCE, ["gcc", "-static", "-O2"]), "static Go": ("go", languages.GO, ["go", "build"])}
    for label, (suffix, text, compiler) in builds.items():
        name, tag = label.split()[1].lower(), f"splitbrain-bench-{suffix}"
        full = f"{label}, FROM scratch, no root, read-only, no capability"
        if shutil.which(compiler[0]) is None:
            found[full] = ([], f"{compiler[0]} is not installed")
            continue
        (folder / f"clock.{suffix}").write_text(text)
        env = {**os.environ, "CGO_ENABLED": "0"}
        subprocess.run([*compiler, "-o", name, f"clock.{suffix}"], cwd=folder, check=True, env=env)
        (folder / "Dockerfile").write_text(f'FROM scratch\nCOPY {name} /clock\nENTRYPOINT ["/clock"]\n')
        subprocess.run(["docker", "build", "-q", "-t", tag, str(folder)], check=True, stdout=subprocess.DEVNULL)
        found[full] = ([*RESTRICTED_OPTIONS, tag], "")
    redis = [*RESTRICTED_OPTIONS, "--tmpfs", "/tmp", *debian, "redis-server", "--save", "", "--dir", "/tmp", "--protected-mode", "no"]
    found["redis"] = (redis, "" if shutil.which("redis-server") else "redis-server is not installed")
    return found


class ClockProgram:
    """A program in its own container that reports its time: Redis for the TIME command, the others for each line on stdin."""

    def __init__(self, name: str, argv: list[str], is_redis: bool) -> None:
        self.name, self.is_redis, self._address = name, is_redis, ""
        command = ["docker", "run", "-i", "--rm", "--name", name, *argv]
        out = subprocess.DEVNULL if is_redis else subprocess.PIPE
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=out, text=True, bufsize=1)
        deadline = time.monotonic() + 20
        while True:
            try:
                self.now()
                return
            except (ValueError, IndexError, OSError):
                if time.monotonic() > deadline or self.process.poll() is not None:
                    raise
                time.sleep(0.1)

    def now(self) -> float:
        """Return the program's time in seconds."""
        if self.is_redis:
            with socket.create_connection((self.address(), 6379), 1) as link:
                link.sendall(b"TIME\r\n")
                words = link.recv(200).decode().split("\r\n")
            return int(words[2]) + int(words[4]) / 1e6
        assert self.process.stdin is not None and self.process.stdout is not None
        self.process.stdin.write("?\n")
        return float(self.process.stdout.readline())

    def address(self) -> str:
        """Return the container's address. Raise ValueError while it has none."""
        if not self._address:
            argv = ["docker", "inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", self.name]
            self._address = subprocess.run(argv, capture_output=True, text=True).stdout.strip()
        if not self._address:
            raise ValueError(f"{self.name} has no address")
        return self._address

    def measure_offset(self) -> float:
        """Return the program's clock offset in seconds: the median of five samples, each compared with the midpoint of its request."""
        found = []
        for _ in range(5):
            before = time.time()
            said = self.now()
            found.append(said - (before + time.time()) / 2)
        return median(found)

    def close(self) -> None:
        """Remove the container."""
        subprocess.run(["docker", "rm", "-f", self.name], capture_output=True)
        self.process.wait()


async def measure_program(label: str, said: ClockProgram, folder: Path) -> None:
    """Bump, drift and strobe the program's clock, and add a row with what the program reports."""
    cluster = make_cluster(folder, f"dc{os.getpid()}x{int(time.time() * 10) % 10000}", attach=Attach(containers=(said.name,)))
    await cluster.up()
    try:
        plane, shown = cluster.plane, []

        async def skew(change: ClockChange) -> None:
            found = await plane.skew("1", {"n1": change})
            assert found["in_place"], found

        for offset in (3600, -5.25):
            await skew(ClockChange(offset_ns=round(offset * NS_PER_S)))
            shown.append(f"{offset:+g} s: {said.measure_offset():+.4f} s")
            await plane.undo("1")
        await skew(ClockChange(rate=3.0))
        first, start = said.measure_offset(), time.monotonic()
        await asyncio.sleep(1)
        rate = 1 + (said.measure_offset() - first) / (time.monotonic() - start)
        await plane.undo("1")
        await skew(ClockChange(strobe_ns=10 * NS_PER_S, strobe_period_ns=NS_PER_S // 5))
        offsets = set()
        for _ in range(40):
            offsets.add(round(said.now() - time.time()))
            await asyncio.sleep(0.017)
        await plane.undo("1")
        measured = f"{', '.join(shown)}; rate 3: {rate:.2f}; strobe of 10 s shows {sorted(offsets)} s"
        add_fault_row(f"clock ({label})", "docker", "vDSO patch", measured, f"{said.measure_offset():+.4f} s")
    finally:
        await cluster.down()


async def measure_programs(folder: Path, only: list[str]) -> None:
    """Measure the programs in `only`, or all available ones if it is empty."""
    for number, (label, (argv, why)) in enumerate(build_programs(folder).items()):
        if only and label.split(",")[0] not in only:
            continue
        if why:
            print(f"  clock of {label}: {why}", flush=True)
            continue
        said = ClockProgram(f"bench-clock-{os.getpid()}-{number}", argv, label == "redis")
        try:
            await measure_program(label, said, folder)
        finally:
            said.close()


def remove_images() -> None:
    """Remove the images that this script built."""
    subprocess.run(["docker", "rmi", "-f", "splitbrain-bench-c", "splitbrain-bench-go"], capture_output=True)


async def measure(only: list[str]) -> None:
    """Measure the requested programs, building them in a temporary folder."""
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        folder.chmod(0o755)  # containers that run as another user must read it
        try:
            await measure_programs(folder, only)
        finally:
            remove_images()


if __name__ == "__main__":
    asyncio.run(measure(sys.argv[1:]))
