"""Measures ten-minute runs at full rate: the harness's memory, and how soon after the load the verdict comes.

    ./dev bench long_runs [SYSTEM]... [--minutes=10]

A case is one run on Docker whose clients are never idle. `memory_mb` is the total of the harness's processes (proportional set size, so
shared pages count once) at three times during the load; `peak_mb` includes the checkers. `verdict_s` is the time from the end of the load
to the verdict: healing, settling, final reads, removing the cluster, and checking. As root, the run gets priority for that time, so that
other programs on a shared machine do not distort the figure.
"""

from __future__ import annotations

import contextlib
import json
import os
import shlex
import subprocess
import sys
import tempfile
import time
from functools import partial
from pathlib import Path
from typing import Any

from validation import TOP, Validation

from splitbrain.harness.store.events import read_events

HEALTHY_S, MAX_VERDICT_S, SAMPLE_INTERVAL_S, PRIORITY = 2, 30, 5.0, -10
MEMORY_CHECKPOINTS = (0.1, 0.5, 1.0)  # fractions of the load time: after 1, 5 and 10 minutes
RUNS = {
    "postgres": "run postgres --cluster docker -o isolation=serializable",
    "redis": "run redis --cluster docker",
    "nats": "run nats --cluster docker",
}


def main() -> int:
    """Run the systems that the command line names, or all of them."""
    minutes = float(next((word.partition("=")[2] for word in sys.argv if word.startswith("--minutes=")), "10"))
    validation = Validation("long_runs")
    for system in [name for name in RUNS if name in sys.argv[1:]] or list(RUNS):
        validation.run_case(f"{system}, {minutes:g} minutes", partial(run, RUNS[system], minutes))
    return validation.finish()


def run(line: str, minutes: float) -> dict[str, Any]:
    """Make one run, and measure it from outside."""
    load_s = round(60 * minutes) - HEALTHY_S
    with tempfile.TemporaryFile("w+") as output:
        command = f"{line} --rate 1000000 --healthy {HEALTHY_S} --time-limit {load_s} --seed 1 --json"
        started = time.time()
        process = subprocess.Popen(
            [sys.executable, "-P", "-m", "splitbrain", *shlex.split(command)], cwd=TOP, stdout=output, stderr=subprocess.STDOUT
        )
        samples, prioritized = list[tuple[float, int]](), False  # (wall clock, MB); whether the priority was raised
        while process.poll() is None:
            ours = find_harness_pids(process.pid)
            samples.append((time.time(), sum(map(_read_pss_kb, ours)) >> 10))
            if not prioritized and os.geteuid() == 0 and _is_healing(started):
                prioritized = True
                for pid in ours:
                    with contextlib.suppress(OSError):  # it has ended
                        os.setpriority(os.PRIO_PROCESS, pid, PRIORITY)
            time.sleep(SAMPLE_INTERVAL_S if len(samples) * SAMPLE_INTERVAL_S < 60 * minutes else 0.5)
        output.seek(0)
        printed = output.read()
    results = json.loads(next((text for text in printed.splitlines() if text.startswith("{")), "{}"))
    if not results.get("path"):
        return {"passed": False, "exit": process.returncode, "said": printed.strip()[-400:]}
    folder = TOP / results["path"]
    load_start, heal_start = _read_phase_times(folder / "events.jsonl")
    facts = results["checkers"]["stats"]["facts"]
    after_s = (folder / "results.json").stat().st_mtime - heal_start
    marks = [min(samples, key=lambda sample: abs(sample[0] - load_start - part * 60 * minutes))[1] for part in MEMORY_CHECKPOINTS]
    return {
        "passed": process.returncode == 0 and after_s <= MAX_VERDICT_S,
        "exit": process.returncode,
        "workload": json.loads((folder / "history.jsonl").open().readline())["workload"],
        "ops": facts["ops"],
        "ops_per_s": round(facts["ops"] / (heal_start - load_start)),
        "history_mb": (folder / "history.jsonl").stat().st_size >> 20,
        "memory_mb": marks,
        "peak_mb": max(mb for _, mb in samples),
        "verdict_s": round(after_s, 1),
        **({"said": results["reason"], "counts": results["counts"]} if process.returncode else {}),
    }


def _is_healing(since: float) -> bool:
    """Return whether the run that started at `since` has finished its load."""
    events = TOP / "store" / "latest" / "events.jsonl"
    return events.is_file() and events.stat().st_mtime > since and "heal" in read_events(events).phase_starts


def find_harness_pids(pid: int) -> set[int]:
    """Return the pids of this process, of the fault agents in containers, and of all their descendants."""
    agents = set()
    for folder in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # it has ended
            if b"/splitbrain/agent" in (folder / "cmdline").read_bytes():
                agents.add(int(folder.name))
    return add_descendants({pid} | agents)


def add_descendants(pids: set[int]) -> set[int]:
    """Return the given pids and those of their descendants."""
    ours, parents = set(pids), {}
    for folder in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # it has ended
            parents[int(folder.name)] = int((folder / "stat").read_text().rpartition(")")[2].split()[1])
    while more := {child for child, parent in parents.items() if parent in ours} - ours:
        ours |= more
    return ours


def _read_pss_kb(pid: int) -> int:
    try:
        lines = Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines()
    except OSError:
        return 0
    return next((int(text.split()[1]) for text in lines if text.startswith("Pss:")), 0)


def _read_phase_times(path: Path) -> tuple[float, float]:
    """Return the wall-clock times at which the load and the heal phase began."""
    events = read_events(path)
    origin_ns, starts = events.wall_origin_ns, events.phase_starts
    assert origin_ns is not None
    return (origin_ns + starts["healthy"]) / 1e9, (origin_ns + starts["heal"]) / 1e9


if __name__ == "__main__":
    sys.exit(main())
