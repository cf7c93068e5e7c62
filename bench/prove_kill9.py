"""Checks that killing any process at any time leaves no fault, except those that docs/concepts/safety.md leaves to `splitbrain heal`.

    ./dev prove kill9 [local|docker] [harness|helper|both|engine] [NUMBERS]

harness  kills the harness at 25 random moments on each cluster, with several faults active, every kind in turn
helper   kills the agent, or its watchdog
both     kills the agent and its watchdog together
engine   loses the Docker API, by closing a proxy socket in front of it
"""

from __future__ import annotations

import contextlib
import json
import os
import random
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path
from typing import Any

from kill9_traces import NEED_HEAL, extract_kinds, find_agent_pids, find_leftovers, find_traces, read_parent_pid
from validation import TOP, Validation, run_splitbrain

KILL_COUNT = 25
LIMIT_S = 10.0
INITIAL_FAULTS = 7  # faults that start together; the rest follow, one every STEP_S
STEP_S = 0.6
SCHEDULE_LINES = (  # fault, selector, parameters
    ("partition", "minority", 'shape = "split"'),
    ("pause", "n2", ""),
    ("clock", "all", 'shape = "bump"\noffset = "700ms"'),
    ("slow_cpu", "n1", "percent = 10.0"),
    ("delay", "one", 'delay = "80ms"'),
    ("disk_slow", "n1", "kib_per_s = 64"),
    ("scheduling", "all", ""),
    ("kill", "n3", ""),
    ("fds", "n1", "left = 3"),
    ("disk_full", "n2", ""),
    ("flap", "one", 'period = "500ms"'),
    ("memory", "n2", "headroom = 16.0"),
    ("loss", "one", "chance = 0.3"),
    ("reset", "one", ""),
    ("dns", "n1", ""),
    ("disk_eio", "n3", ""),
    ("rate", "one", "kbit = 2000"),
    ("power", "n3", ""),
)


def write_schedule(turn: int, only: tuple[str, ...] = ()) -> Path:
    """Write a schedule that injects every kind of fault, in an order that depends on `turn`, and return its path.

    With `only`, it injects just these kinds, all at once.
    """
    lines = (
        [line for line in SCHEDULE_LINES if line[0] in only]
        if only
        else [SCHEDULE_LINES[(turn * 5 + i) % len(SCHEDULE_LINES)] for i in range(len(SCHEDULE_LINES))]
    )
    text = ""
    for place, (fault, target, params) in enumerate(lines):
        at_s = 0.3 if only else 0.3 + max(0, place - INITIAL_FAULTS + 1) * STEP_S
        text += f'[[line]]\nat = "{at_s:.1f}s"\nfault = "{fault}"\ntarget = "{target}"\nfor = "100s"\n{params}\n\n'
    path = Path(tempfile.mkdtemp(prefix="kill9-")) / "schedule.toml"
    path.write_text(text)
    return path


class Run:
    """A run that has been started and has reached its fault phase. `folder` is None if it did not get that far."""

    def __init__(self, cluster: str, file: Path, time_limit: int, env: dict[str, str] | None = None) -> None:
        store = TOP / "store" / f"kill9-{cluster}"
        before = set(store.glob("2*")) if store.is_dir() else set()
        command = f"run etcd --cluster {cluster} --schedule {file} --healthy 1 --time-limit {time_limit} --store {store}"
        self.output_path = file.parent / "said"
        with self.output_path.open("wb") as output:
            self.process = subprocess.Popen(
                [sys.executable, "-P", "-m", "splitbrain", *command.split()],
                cwd=TOP,
                stdout=output,
                stderr=output,
                stdin=subprocess.DEVNULL,
                env={**os.environ, **(env or {})},
            )
        self.folder: Path | None = None
        deadline = time.monotonic() + 90
        while time.monotonic() < deadline and self.process.poll() is None:
            new = sorted(set(store.glob("2*")) - before) if store.is_dir() else []
            if new and (new[-1] / "events.jsonl").is_file() and b'"phase":"fault"' in (new[-1] / "events.jsonl").read_bytes():
                self.folder = new[-1]
                return
            time.sleep(0.02)

    @property
    def id(self) -> str:
        """The run's id, as used in Docker labels and nft tables."""
        assert self.folder is not None
        return self.folder.name.rpartition("-")[2]

    @property
    def output(self) -> str:
        """The run's output so far."""
        return self.output_path.read_text(errors="replace")

    def list_agent_pids(self) -> list[int]:
        """Return the pids of the agent, its watchdog and their children."""
        return find_agent_pids(self.id, self.process.pid)

    def abort(self) -> dict[str, Any]:
        """Kill a run that did not reach its fault phase, and return the figures of a failed case."""
        self.process.kill()
        self.process.wait()
        return {"passed": False, "why": f"the run never reached its fault phase: {self.output[-400:]}"}

    def list_injected(self) -> list[str]:
        """Return the kinds of fault that the history records as injected and verified."""
        assert self.folder is not None
        found = set()
        for line in (self.folder / "history.jsonl").read_text().splitlines():
            if '"process":"nemesis' in line and '"result":"injected"' in line:
                found.add(str(json.loads(line).get("f")))
        return sorted(found)


def wait_until_healed(run: Run, allowed: set[str] = frozenset(), limit_s: float = LIMIT_S) -> tuple[list[str], float]:  # type: ignore[assignment]
    """Wait until only traces of the allowed kinds remain. Return the other traces that are left, and the seconds waited."""
    start = time.monotonic()
    while True:
        left = [line for line in find_traces(run.id) if line.partition(":")[0] not in allowed]
        took_s = time.monotonic() - start
        if not left or took_s > limit_s:
            return left, round(took_s, 1)
        time.sleep(0.2)


def run_heal(run: Run) -> dict[str, Any]:
    """Run `splitbrain heal` twice, and return what remained before and after."""
    kept = sorted(extract_kinds(find_leftovers(run.id)))
    code, output, _ = run_splitbrain("heal")
    again, second_output, _ = run_splitbrain("heal")
    left = find_leftovers(run.id) + find_traces(run.id)
    clean = code == 0 and again == 0 and "nothing is left" in second_output and "Traceback" not in output + second_output and not left
    return {"kept_until_heal": kept, "heal": output.strip().splitlines()[-1:], "after_heal": left[:3], "clean": clean}


def kill_harness(cluster: str, number: int) -> dict[str, Any]:
    """Kill the harness at a random moment. Its faults must end, and its history must still be checkable."""
    run = Run(cluster, write_schedule(number), 60)
    if run.folder is None:
        return run.abort()
    time.sleep(random.Random(number).uniform(0.5, 9.0))
    active = find_traces(run.id, run.list_agent_pids())
    injected = run.list_injected()
    run.process.kill()
    run.process.wait()
    left, gone_s = wait_until_healed(run)
    code, output, _ = run_splitbrain("check", str(run.folder))
    after = run_heal(run)
    passed = not left and code in (0, 1, 2) and "Traceback" not in output and after["clean"]
    figures = {
        "injected": injected,
        "active": sorted(extract_kinds(active)),
        "left_after_10s": left[:5],
        "gone_after_s": gone_s,
        "check": code,
    }
    return {"passed": passed, **figures, **after}


LASTING_FAULTS = ("partition", "pause", "clock", "slow_cpu", "delay", "disk_slow", "scheduling", "fds", "memory", "flap")
READY_S = 25.0  # time for all of these to take effect on a loaded machine


def start_faulty_run(cluster: str, time_limit: int) -> tuple[Run, set[str]]:
    """Start a run and wait until all of LASTING_FAULTS are active. Return the run and the kinds of its traces."""
    run = Run(cluster, write_schedule(0, LASTING_FAULTS), time_limit)
    deadline = time.monotonic() + READY_S
    while (
        run.folder is not None
        and len(run.list_injected()) < len(LASTING_FAULTS)
        and time.monotonic() < deadline
        and run.process.poll() is None
    ):
        time.sleep(0.1)
    return run, extract_kinds(find_traces(run.id, run.list_agent_pids())) if run.folder is not None else set()


def find_agent_tree(run: Run) -> tuple[int, int, list[int]]:
    """Return the pids of the watchdog, of the agent, and of all their processes."""
    pids = run.list_agent_pids()
    watchdog = next(pid for pid in pids if read_parent_pid(pid) not in pids)
    return watchdog, next(pid for pid in pids if read_parent_pid(pid) == watchdog), pids


def wait_for_end(run: Run) -> dict[str, Any]:
    """Wait for the run to end by itself, and return how it ended."""
    try:
        code = run.process.wait(150)
    except subprocess.TimeoutExpired:
        run.process.kill()
        return {"exit": None, "said": run.output[-300:], "clear": False}
    lines = [line for line in run.output.strip().splitlines() if line.strip()]
    return {"exit": code, "said": lines[-3:], "clear": code in (0, 2) and "Traceback" not in run.output}


def kill_agent(cluster: str, victim: str) -> dict[str, Any]:
    """Kill the agent or its watchdog. The faults must end, and the harness must notice and continue with a new agent or fail."""
    run, active = start_faulty_run(cluster, 40)
    if run.folder is None:
        return run.abort()
    injected = run.list_injected()
    watchdog, agent, before = find_agent_tree(run)
    os.kill(agent if victim == "agent" else watchdog, signal.SIGKILL)
    deadline = time.monotonic() + LIMIT_S
    left, gone_s = wait_until_healed(run, {"helper"})
    while not (noticed := '"agent-lost"' in (run.folder / "events.jsonl").read_text()) and time.monotonic() < deadline:
        time.sleep(0.1)  # the survivor heals before it exits, and only its exit is noticed
    restored = bool(set(run.list_agent_pids()) - set(before))
    end = wait_for_end(run)
    after = run_heal(run)
    passed = bool(active) and not left and noticed and end["clear"] and after["clean"] and after["kept_until_heal"] == []
    figures = {"injected": injected, "active": sorted(active), "left_after_10s": left[:5], "gone_after_s": gone_s}
    return {"passed": passed, **figures, "noticed": noticed, "restored_by_then": restored, **end, **after}


def kill_agent_and_watchdog(cluster: str, with_harness: bool) -> dict[str, Any]:
    """Kill the agent, its watchdog and their children at once, and optionally the harness.

    Link faults must end when their leases expire. Only the kinds in `NEED_HEAL` may remain, and `splitbrain heal` must remove them.
    """
    run, active = start_faulty_run(cluster, 40)
    if run.folder is None:
        return run.abort()
    injected = run.list_injected()
    _, _, pids = find_agent_tree(run)
    for number in (signal.SIGSTOP, signal.SIGKILL):  # all stop first, so that none begins to heal when another dies
        for pid in [*pids, *([run.process.pid] if with_harness else [])]:
            with contextlib.suppress(ProcessLookupError):  # a short-lived child
                os.kill(pid, number)
    left, gone_s = wait_until_healed(run, NEED_HEAL | (set() if with_harness else {"helper"}))
    time.sleep(max(0.0, LIMIT_S - gone_s))
    rest = extract_kinds(find_traces(run.id)) - {"helper"}
    if with_harness:
        run.process.wait()
    end = {"clear": True} if with_harness else wait_for_end(run)
    exact = rest == active & NEED_HEAL if with_harness and cluster == "docker" else rest <= active & NEED_HEAL
    after = run_heal(run)
    figures = {
        "injected": injected,
        "active": sorted(active),
        "left_after_10s": left[:5],
        "gone_after_s": gone_s,
        "only_heal": sorted(rest),
    }
    return {"passed": bool(active) and not left and exact and end["clear"] and after["clean"], **figures, "exact": exact, **end, **after}


class Proxy:
    """A Unix socket in front of the Docker API that can be closed, with all its connections, and opened again."""

    def __init__(self) -> None:
        self.path = tempfile.mkdtemp(prefix="kill9-") + "/docker.sock"
        self._open: list[socket.socket] = []
        self._listener: socket.socket | None = None

    def open(self) -> None:
        """Start listening."""
        self._listener = socket.socket(socket.AF_UNIX)
        self._listener.bind(self.path)
        self._listener.listen(64)
        threading.Thread(target=self._accept, args=(self._listener,), daemon=True).start()

    def close(self) -> None:
        """Remove the socket and end every connection, as if the Docker Engine had stopped."""
        os.unlink(self.path)
        for each in [*([self._listener] if self._listener else []), *self._open]:
            try:
                each.shutdown(socket.SHUT_RDWR)
            except OSError:
                continue  # already closed
        self._open.clear()

    def _accept(self, listener: socket.socket) -> None:
        while True:
            try:
                near, _ = listener.accept()
            except OSError:
                return
            far = socket.socket(socket.AF_UNIX)
            far.connect("/var/run/docker.sock")
            self._open += [near, far]
            for a, b in ((near, far), (far, near)):
                threading.Thread(target=self._forward, args=(a, b), daemon=True).start()

    def _forward(self, source: socket.socket, sink: socket.socket) -> None:
        try:
            while data := source.recv(1 << 16):
                sink.sendall(data)
            sink.shutdown(socket.SHUT_WR)
        except OSError:
            return


def lose_docker_api(back_after_s: float) -> dict[str, Any]:
    """Disconnect the Docker API during the fault phase. It returns after `back_after_s`, or after the run if that is 0."""
    proxy = Proxy()
    proxy.open()
    run = Run("docker", write_schedule(0, LASTING_FAULTS), 25, {"DOCKER_HOST": f"unix://{proxy.path}"})
    if run.folder is None:
        return run.abort()
    time.sleep(8)
    active, injected = extract_kinds(find_traces(run.id, run.list_agent_pids())), run.list_injected()
    proxy.close()
    left, gone_s = wait_until_healed(run)
    if back_after_s:
        time.sleep(max(0.0, back_after_s - gone_s))
        proxy.open()
    end = wait_for_end(run)
    if not back_after_s:
        proxy.open()
    after = run_heal(run)
    figures = {"injected": injected, "active": sorted(active), "left_after_10s": left[:5], "gone_after_s": gone_s}
    return {"passed": bool(active) and (bool(back_after_s) or not left) and end["clear"] and after["clean"], **figures, **end, **after}


def main() -> int:
    """Run the cases that the command line names, or all of them."""
    validation = Validation("kill9")
    words = [word for word in sys.argv[1:] if not word.startswith("-")]
    numbers = [int(word) for word in words if word.isdigit()] or list(range(1, KILL_COUNT + 1))
    parts = [name for name in ("helper", "both", "engine", "harness") if name in words] or ["helper", "both", "engine", "harness"]
    for cluster in [name for name in ("local", "docker") if name in words] or ["local", "docker"]:
        if "helper" in parts:
            validation.run_case(f"{cluster}: agent killed", lambda c=cluster: kill_agent(c, "agent"))
            validation.run_case(f"{cluster}: watchdog killed", lambda c=cluster: kill_agent(c, "watchdog"))
        if "both" in parts:
            validation.run_case(f"{cluster}: agent and watchdog killed", lambda c=cluster: kill_agent_and_watchdog(c, False))
            validation.run_case(f"{cluster}: agent, watchdog and harness killed", lambda c=cluster: kill_agent_and_watchdog(c, True))
        if "engine" in parts and cluster == "docker":
            validation.run_case("docker: API lost", lambda: lose_docker_api(0))
            validation.run_case("docker: API lost for 12 s", lambda: lose_docker_api(12))
        for number in numbers if "harness" in parts else ():
            validation.run_case(f"{cluster}: harness killed, moment {number} of all kinds", lambda c=cluster, n=number: kill_harness(c, n))
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
