"""Checks that an attached Compose project is unchanged after three harnesses inject faults into it at once, one being killed each minute.

    ./dev prove overlap [SECONDS] [SEED]

The default is 600 seconds. overlap_state.py, which knows nothing of the harness, reads the state that is compared. Differences are printed
and give exit code 1, as does a harness that cannot heal or that fails by itself.
"""

from __future__ import annotations

import json
import random
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from overlap_state import list_differences, read_output, read_project_state
from validation import TOP, Validation

from splitbrain.harness.core.registry import list_registered

HARNESS_COUNT, KILL_EVERY_S, SETTLE_S, COMMAND_TIMEOUT_S = 3, 60.0, 90.0, 180.0
DAMAGING_FAULTS = {"bit_flip", "truncate", "chunks"}  # permanent damage, so used only on the node whose files are not needed
REFUSED_FAULTS = {"power", "disk_full", "disk_eio", "io_error", "upgrade", "membership", "delete"}  # refused on containers; chosen rarely
REDIS = "redis-server --protected-mode no --repl-timeout 15 --repl-ping-replica-period 5"
COMPOSE = f"""version: "2.4"
services:
  primary:
    build: {TOP}/examples/shop
    image: shop-redis
    command: {REDIS}
    restart: unless-stopped
    cpus: 0.9
    mem_limit: 300m
    ulimits: {{nofile: {{soft: 900, hard: 4000}}}}
    volumes: [first:/data]
    healthcheck: {{test: ["CMD", "redis-cli", "ping"], interval: 2s, timeout: 2s, retries: 3}}
  replica1:
    image: shop-redis
    command: {REDIS} --replicaof primary 6379
    depends_on: [primary]
    volumes: [second:/data]
  replica2:
    image: shop-redis
    command: {REDIS} --replicaof primary 6379
    depends_on: [primary]
    volumes: [third:/data]
    cpu_quota: 60000
    cpu_period: 50000
  scribe:
    image: shop-redis
    init: true
    command: sh -c 'while :; do redis-cli -h primary incr x; date >> /data/log; sleep 0.1; done > /dev/null 2>&1'
    depends_on: [primary]
    volumes: [written:/data]
volumes: {{first: {{}}, second: {{}}, third: {{}}, written: {{}}}}
"""


@contextmanager
def start_project() -> Iterator[str]:
    """Start the Compose project, wait until it has settled, and yield its name."""
    name = "overlap"
    with tempfile.TemporaryDirectory() as folder:
        (Path(folder) / "docker-compose.yml").write_text(COMPOSE)
        compose = ["docker-compose", "-p", name, "-f", f"{folder}/docker-compose.yml"]
        subprocess.run([*compose, "up", "-d", "--build"], check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        try:
            time.sleep(5)  # very young processes are left out of the comparison
            yield name
        finally:
            subprocess.run([*compose, "down", "-v", "-t", "1"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


class Harnesses:
    """Several concurrent `splitbrain fault` commands, each followed by another with a random fault."""

    def __init__(self, project: str, until: float, seed: int) -> None:
        self.project, self.until, self.seed = project, until, seed
        self.running: dict[int, subprocess.Popen[str]] = {}
        self.outcomes: Counter[str] = Counter()
        self.problems: list[str] = []
        self.killed = 0

    def run(self) -> None:
        """Inject faults until the time is over and all commands have ended. Kill one command each minute."""
        threads = [threading.Thread(target=self._inject_repeatedly, args=(number,)) for number in range(HARNESS_COUNT)]
        for thread in threads:
            thread.start()
        rng, due = random.Random(self.seed), time.monotonic() + KILL_EVERY_S / 2
        while any(thread.is_alive() for thread in threads):
            if time.monotonic() > due and self.running:
                due += KILL_EVERY_S
                rng.choice(list(self.running.values())).send_signal(signal.SIGKILL)
                self.killed += 1
            time.sleep(0.2)

    def _inject_repeatedly(self, number: int) -> None:
        rng = random.Random(f"{self.seed} {number}")
        kinds = [kind for kind in list_registered("faults") if kind not in DAMAGING_FAULTS | REFUSED_FAULTS | {"command", "maintenance"}]
        while time.monotonic() < self.until:
            kind = rng.choice([*kinds, "damage", rng.choice(sorted(REFUSED_FAULTS))])
            if kind == "damage":
                selector = ["--nodes", f"{self.project}_scribe_1"]
                kind = rng.choice(sorted(DAMAGING_FAULTS))
            else:
                selector = ["--target", rng.choice(["one", "one", "minority", "majority", "all"])]
            duration_s = rng.choice([3, 6, 10, 15])
            self._inject(
                number, kind, ["--compose", self.project, "--for", f"{duration_s}s", "--seed", str(rng.randrange(1 << 30)), *selector]
            )

    def _inject(self, number: int, kind: str, arguments: list[str]) -> None:
        argv = [sys.executable, "-P", "-m", "splitbrain", "fault", kind, *arguments, "--json"]
        process = subprocess.Popen(argv, cwd=TOP, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        self.running[number] = process
        try:
            out, stderr = process.communicate(timeout=COMMAND_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            process.kill()
            out, stderr = process.communicate()
            self.problems.append(f"{kind}: it did not end within {COMMAND_TIMEOUT_S:g} s")
        del self.running[number]
        if process.returncode == -signal.SIGKILL:
            self.outcomes["killed"] += 1
            return
        line = next((text for text in reversed(out.splitlines()) if text.startswith("{")), "")
        result = json.loads(line) if line else {}
        outcome = "in place" if result.get("in_place") else f"not in place: {result.get('why') or stderr.strip()[-300:]}"
        print(f"    {number} {kind} {' '.join(arguments[6:])}: {outcome}"[:300], flush=True)
        self.outcomes["in place" if result.get("in_place") else "not in place"] += 1
        if not result.get("healed", process.returncode == 254) or process.returncode == 255:
            self.problems.append(f"{kind} {' '.join(arguments)}: exit {process.returncode}: {result.get('why') or stderr.strip()[-600:]}")


def run_overlapping(seconds: float, seed: int) -> dict[str, object]:
    """Read the project's state, inject the faults, and return whether the state is restored."""
    with start_project() as name:
        before = read_project_state(name)
        harnesses = Harnesses(name, time.monotonic() + seconds, seed)
        harnesses.run()
        deadline = time.monotonic() + SETTLE_S  # the agent of the last killed harness needs time to heal
        while (differs := list_differences(before, read_project_state(name))) and time.monotonic() < deadline:
            time.sleep(2)
        for line in [*differs, *harnesses.problems]:
            print(f"    DIFFERS {line}" if line in differs else f"    WRONG {line}", flush=True)
        if differs:
            print(read_output("docker", "ps", "-a"))
    figures = {"faults": sum(harnesses.outcomes.values()), **harnesses.outcomes, "seed": seed}
    return {"passed": not differs and not harnesses.problems, **figures, "differs": len(differs), "wrong": len(harnesses.problems)}


def main() -> int:
    """Run one case with the given duration and seed."""
    validation = Validation("overlap")
    numbers = [int(text) for text in sys.argv[1:] if text.isdigit()]
    seconds, seed = [*numbers, *(600, 1)[len(numbers) :]][:2]
    validation.run_case(f"{seconds} s, seed {seed}", lambda: run_overlapping(seconds, seed))
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
