"""Tests crash points on etcd's known bugs 13766 and 14370, and measures how much recording slows etcd and PostgreSQL down.

    ./dev bench crash_points [CASE...] [--runs=10] [--rounds=5] [--jobs=1] [--local] [--again]

An affected version should lose writes in nine runs of ten, each within 30 s. A fixed one must be valid every time, which it is only if all
its points were hit. The slowdown compares the throughput in alternating runs with and without `record = true`: under the load with
which a sweep learns its points (`learning-*`), and with clients that saturate the machine (`slowdown-*`). A third run records only
syncs, so that its filter stops at no write at all. No filter that passes over sockets can be faster than that.

etcd 3.5.16 comes from Debian 13, so it runs in Docker, unless `--local` says that this machine can get that package.
"""

from __future__ import annotations

import json
import statistics
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

from validation import Validation, read_int_option, run_splitbrain, select_cases

from splitbrain.harness.store.events import read_events

SINGLE_MEMBER = "etcd --nodes 1 --schedule bench/schedules/etcd-14370.toml --time-limit 7"
THREE_MEMBERS = "etcd -o log_level=debug --schedule kill-during-apply --time-limit 9"
BUGS = {
    "14370-affected": f"{SINGLE_MEMBER} -o version=3.5.1",
    "14370-fixed": f"{SINGLE_MEMBER} -o version=3.4.23",
    "13766-affected": f"{THREE_MEMBERS} -o version=3.5.1",
    "13766-fixed": f"{THREE_MEMBERS} -o version=3.5.16 --cluster {'local' if '--local' in sys.argv else 'docker'}",
}
SWEEP_LOAD, SATURATION = "--nodes 1 --concurrency 1 --rate 1000", "--concurrency 12 --rate 100000"
SYSTEMS = {
    "learning-etcd": f"etcd {SWEEP_LOAD}",
    "learning-postgres": f"postgres {SWEEP_LOAD}",
    "slowdown-etcd": f"etcd --nodes 3 {SATURATION}",
    "slowdown-postgres": f"postgres --nodes 1 {SATURATION}",
}
FOUND_SHARE, FOUND_WITHIN_S, MAX_SLOWDOWN = 0.9, 30.0, 0.2
ROUNDS, LOAD_S = 5, 4
RECORDINGS = ("false", "true", '["sync"]')


def run_set_workload(arguments: str, seed: int, store: str) -> tuple[dict[str, Any], float]:
    """Run the set workload. Return the results, and the seconds that the whole command took."""
    common = ["--workload", "set", "--healthy", "1", "--seed", str(seed), "--store", store, "--quiet", "--json"]
    _, output, seconds = run_splitbrain("run", *arguments.split(), *common)
    results = next((line for line in output.splitlines() if line.startswith("{")), None)
    return json.loads(results) if results else {"valid": None, "reason": output.strip()}, seconds


def repeat_bug(case: str) -> dict[str, Any]:
    """Run one version with several seeds, and count the verdicts."""
    with tempfile.TemporaryDirectory() as store, ThreadPoolExecutor(jobs := read_int_option("jobs", 1)) as pool:
        runs = list(pool.map(lambda seed: run_set_workload(BUGS[case], seed, store), range(1, read_int_option("runs", 10) + 1)))
    found = [seconds for results, seconds in runs if results["valid"] is False and "lost-write" in results["broken"]]
    valid = sum(results["valid"] is True for results, _ in runs)
    in_time = sum(seconds <= FOUND_WITHIN_S for seconds in found)
    return {
        "passed": valid == len(runs) if case.endswith("fixed") else in_time >= FOUND_SHARE * len(runs),
        "runs": len(runs),
        "jobs": jobs,
        "found": len(found),
        "valid": valid,
        "lost": [results.get("counts", {}).get("lost-write", 0) for results, _ in runs],
        "broken": sorted({kind for results, _ in runs for kind in results.get("broken", ())}),
        "kills": [results.get("coverage", {}).get("faults", {}).get("kill", {}).get("exercised", 0) for results, _ in runs],
        "command_s": [round(seconds, 1) for _, seconds in runs],
        "reasons": [results["reason"] for results, _ in runs if results["valid"] not in (True, False)],
    }


def measure_throughput(system: str, record: str, seed: int) -> tuple[float, float]:
    """Return the acknowledged writes and the recorded calls per second."""
    with tempfile.TemporaryDirectory() as store:
        schedule = Path(store, "schedule.toml")
        schedule.write_text(f"record = {record}\n")
        results, _ = run_set_workload(f"{system} --schedule {schedule} --time-limit {LOAD_S}", seed, store)
        if results["valid"] is not True:
            sys.exit(f"{system}: the run is not valid: {results['reason']}")

        def read(name: str) -> list[dict[str, Any]]:
            path = Path(results["path"], name)
            return [json.loads(line) for line in path.read_text().splitlines()] if path.exists() else []

        start = read_events(Path(results["path"], "events.jsonl")).phase_starts["fault"]
        writes = [op for op in read("history.jsonl") if op.get("type") == "ok"]
        rates = [sum(0 <= each["time"] - start < LOAD_S * 1e9 for each in rows) / LOAD_S for rows in (writes, read("calls.jsonl"))]
        return rates[0], rates[1]


def measure_slowdown(case: str) -> dict[str, Any]:
    """Compare the median throughputs without recording, with it, and while only syncs are recorded."""
    seeds = range(1, read_int_option("rounds", ROUNDS) + 1)
    rounds = [[measure_throughput(SYSTEMS[case], record, seed) for record in RECORDINGS] for seed in seeds]
    plain, recorded, syncs = ([round(each[side][0]) for each in rounds] for side in range(len(RECORDINGS)))
    slowdown, least = (round(1 - statistics.median(rates) / statistics.median(plain), 3) for rates in (recorded, syncs))
    calls = round(statistics.median(each[1][1] for each in rounds))
    rates = {"plain": plain, "recorded": recorded, "syncs_only": syncs, "calls_per_s": calls}
    return {"passed": slowdown < MAX_SLOWDOWN, "slowdown": slowdown, "syncs_only_slowdown": least, **rates}


def main() -> int:
    """Run the named cases, or all."""
    validation = Validation("crash_points")
    for case in select_cases([*BUGS, *SYSTEMS]):
        validation.run_case(case, partial(repeat_bug if case in BUGS else measure_slowdown, case))
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
