"""The search against random faults of the same tool: how soon each finds an anomaly that needs more than luck, and how much it sees.

./dev prove search [FINDING]... [--trials=10] [--cap=600] [--behaviours=1800] [--pairs=1]

Both sides of a trial run at the same time with the same seed, so they share the machine's load and their first drawn schedules. Both get
the default mix of faults: neither is told which fault matters. A trial ends at its first anomaly or after `cap` seconds; the first trial
goes on for `behaviours` seconds, and counts them. `pairs` trials run at once. All of it takes more than a day, and can be continued.
"""

from __future__ import annotations

import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

from proof import Proof, named, number, splitbrain

from splitbrain.harness.search.book import Book
from splitbrain.harness.store.plan import Plan, write_plan

SIDES = {"search": [], "random": ["--random"]}
QUORUMS = {"mode": "lww", "r": 2, "w": 2, "read_repair": "blocking"}


def store(workload: str, options: dict[str, Any], **more: Any) -> Plan:
    """A short run of quorum_store."""
    return Plan("quorum_store", workload=workload, target_options=options, **{"time_limit": 8.0, "rate": 60.0, **more})


FINDINGS = {
    "unsynced-majority": store("set", {**QUORUMS, "fsync": "never"}),
    "unsynced-register": store("register", {"mode": "abd", "fsync": "never"}),
    "sloppy-quorum": store("set", {**QUORUMS, "n": 3, "hints": True, "sloppy": True}, nodes=5, workload_options={"reads": "0.1"}),
    "wall-clock-stamps": store("register", {**QUORUMS, "r": 1, "w": 3, "stamps": "wall"}),
    "compaction-order": store(
        "set", {"mode": "lww", "removable": True, "compaction": "0.2", "compaction_flaw": "order"}, nodes=1, concurrency="6"
    ),
    "compacted-hints": store(
        "set",
        {
            "mode": "lww",
            "n": 2,
            "w": 2,
            "read_level": "LOCAL",
            "hints": True,
            "sloppy": True,
            "compaction": "0.2",
            "compaction_flaw": "hints",
        },
        consistency="read-your-writes",
        concurrency="12",
    ),
    "lock-without-fencing": store(
        "lock", {"mode": "paxos", "lease": 1.0, "lease_margin": 0.3}, workload_options={"use": "true"}, op_timeout=5.0, concurrency="4n"
    ),
    "redis-every-second": Plan("redis", nodes=1, workload="set", target_options={"topology": "single"}, time_limit=8.0, rate=60.0),
}


def side(name: str, how: str, trial: int, cap_s: int, behaviours_s: int) -> dict[str, Any]:
    """One search from nothing."""
    limit_s = max(cap_s, behaviours_s) if trial == 1 else cap_s
    with tempfile.TemporaryDirectory(prefix="splitbrain-") as place:
        write_plan(FINDINGS[name], Path(place) / "plan.toml")
        words = [f"{place}/plan.toml", "--for", f"{limit_s}s", "--seed", str(trial * 10_000), "--name", "it", "--store", place, *SIDES[how]]
        code, said, _ = splitbrain("search", *words, "--no-shrink", *["--stop-on-anomaly"] * (trial > 1), timeout_s=limit_s + 600)
        runs = Book(Path(place) / "search-it" / "runs.jsonl").runs
    first = next((run for run in runs if run.broken and run.at_s <= cap_s), None)
    figures = {"passed": code in (0, 1), "finding": name, "side": how, "trial": trial, "cap_s": cap_s, "runs": len(runs)}
    figures |= {"first_s": first and first.at_s, "first_run": first and first.number, "anomalies": first and first.broken}
    if trial == 1:
        within = [run for run in runs if run.at_s <= behaviours_s]
        figures |= {"behaviours_s": behaviours_s, "behaviours": len({feature for run in within for feature in run.features})}
        figures |= {"within": len(within), "invalid": sum(bool(run.broken) for run in within)}
    return figures if figures["passed"] else {**figures, "said": said.splitlines()[-3:]}


def main() -> int:
    """Trial by trial over all findings, so that an early end leaves as many trials of each."""
    proof, cap_s, behaviours_s = Proof("search"), number("cap", 600), number("behaviours", 1800)

    def pair(trial: int, name: str) -> None:
        limits = f"{cap_s} s" + f", behaviours in {behaviours_s} s" * (trial == 1)
        cases = {f"{name}, {how}, trial {trial}, {limits}": partial(side, name, how, trial, cap_s, behaviours_s) for how in SIDES}
        with ThreadPoolExecutor(len(SIDES)) as both:
            list(both.map(proof.case, cases, cases.values()))

    todo = [(trial, name) for trial in range(1, number("trials", 10) + 1) for name in named(FINDINGS)]
    with ThreadPoolExecutor(number("pairs", 1)) as pool:
        list(pool.map(pair, *zip(*todo, strict=True)))
    return proof.finish()


if __name__ == "__main__":
    sys.exit(main())
