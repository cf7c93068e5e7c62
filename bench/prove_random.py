"""Runs random schedules against correct systems. There must be no false alarm, no remaining fault, and no run past its deadline.

    ./dev prove random [quorum_store|etcd] [RUNS]

Each system gets RUNS seeds (default 50), with 20 s of faults each. An interrupted call is continued by the next one. Odd seeds use the
default mix of faults, even seeds named kinds. An unknown verdict is not an alarm.
"""

from __future__ import annotations

import json
import subprocess
import sys
import time
from pathlib import Path

from validation import TOP, Validation, run_splitbrain

RUNS, LIMIT_S = 50, 20
SYSTEMS = {
    "quorum_store": "quorum_store --cluster local --workload register -o mode=abd",
    "etcd": "etcd --cluster docker --workload register",
}
KINDS = ("partition,kill,pause", "clock,pause,restart", "partition,delay,loss", "kill,slow_cpu,partition", "stop,clock,partition")
DEADLINE_S = 20 + LIMIT_S + 15 + 60  # setup + faults + healthy phase, settling and final reads + slack for a loaded machine


def find_leftovers() -> list[str]:
    """Return the latest run's leftovers: nft tables, containers, networks, volumes and processes."""
    found = [line.strip() for line in _read_output("nft", "list", "tables").splitlines() if f"splitbrain_{_read_latest_run_id()}" in line]
    for kind in (["ps", "-aq"], ["network", "ls", "-q"], ["volume", "ls", "-q"]):
        found += [
            f"docker {kind[0]} {line}"
            for line in _read_output("docker", *kind, "--filter", f"label=splitbrain.run={_read_latest_run_id()}").split()
        ]
    marked = f"SPLITBRAIN_RUN={_read_latest_run_id()}".encode()
    for path in Path("/proc").glob("[0-9]*/environ"):
        try:
            if marked in path.read_bytes():
                found.append(f"process {path.parent.name}")
        except OSError:
            continue
    return found


def _read_output(*argv: str) -> str:
    try:
        return subprocess.run(argv, capture_output=True, text=True).stdout
    except OSError:
        return ""


def _find_latest_run() -> Path:
    store = TOP / "store" / "random"
    return (store / "latest").resolve()


def _read_latest_run_id() -> str:
    return _find_latest_run().name.rpartition("-")[2]


def run_seed(system: str, seed: int) -> dict[str, object]:
    """Make one run. Return its exit code, its leftovers and its duration."""
    faults = "default" if seed % 2 else KINDS[seed // 2 % len(KINDS)]
    arguments = f"run {SYSTEMS[system]} --nemesis {faults} --interval 5 --seed {seed} --healthy 3 --time-limit {LIMIT_S}"
    start = time.monotonic()
    try:
        code, output, _ = run_splitbrain(*arguments.split(), "--json", "--store", str(TOP / "store" / "random"), timeout_s=DEADLINE_S)
    except subprocess.TimeoutExpired:
        return {"passed": False, "why": f"it did not end within {DEADLINE_S} s", "faults": faults}
    took_s = round(time.monotonic() - start, 1)
    line = next((text for text in output.splitlines() if text.startswith("{")), "{}")
    results = json.loads(line)
    kinds = (results.get("coverage") or {}).get("faults") or {}
    leftovers = find_leftovers()
    return {
        "passed": code in (0, 2) and not leftovers and bool(results),
        "exit": code,
        "faults": faults,
        "exercised": {kind: facts["exercised"] for kind, facts in kinds.items()},
        "took_s": took_s,
        "left": leftovers,
        **({} if code == 0 else {"reason": results.get("reason") or output.strip()[-300:], "counts": results.get("counts")}),
    }


def main() -> int:
    """Run the seeds of each system."""
    validation = Validation("random")
    runs = next((int(text) for text in sys.argv[1:] if text.isdigit()), RUNS)
    for system in [name for name in SYSTEMS if name in sys.argv[1:]] or list(SYSTEMS):
        for seed in range(1, runs + 1):
            validation.run_case(f"{system}, seed {seed}", lambda s=system, n=seed: run_seed(s, n))
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
