"""Compares `splitbrain search` with random faults: how soon each finds an anomaly that is hard to hit, and how many behaviours it sees.

    ./dev prove search [FINDING]... [--trials=10] [--cap=600] [--behaviours=1800] [--jobs=7] [--for=SECONDS]

Both sides get the default mix of faults; neither is told which fault matters. A trial ends at the anomaly, after `cap` seconds, or once it
has lasted too long to change its side's median. The first trial continues for `behaviours` seconds, to count behaviours.

All trials advance in one-minute turns, `jobs` at a time, so that both sides run under the same load. `--for` stops the comparison early;
the same command continues it from store/prove-search.
"""

from __future__ import annotations

import math
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

from validation import TOP, Validation, read_int_option, run_splitbrain, select_cases

from splitbrain.harness.experiments.search.corpus import Corpus, SearchRun
from splitbrain.harness.store.plan import Plan, write_plan

SIDES = {"search": [], "random": ["--random"]}
SEARCH_STORE, TURN_S = TOP / "store" / "prove-search", 60
QUORUMS = {"mode": "lww", "r": 2, "w": 2, "read_repair": "blocking"}


def make_store_plan(workload: str, options: dict[str, Any], **more: Any) -> Plan:
    """Return the plan of a short run of quorum_store."""
    return Plan("quorum_store", workload=workload, target_options=options, **{"time_limit": 8.0, "rate": 60.0, **more})


FINDINGS = {
    "unsynced-majority": make_store_plan("set", {**QUORUMS, "fsync": "never"}),
    "wall-clock-stamps": make_store_plan("register", {**QUORUMS, "r": 1, "w": 3, "stamps": "wall"}),
    "compaction-order": make_store_plan(
        "set", {"mode": "lww", "removable": True, "compaction": "0.2", "compaction_flaw": "order"}, nodes=1, concurrency="6"
    ),
    "compacted-hints": make_store_plan(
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
    "lease-by-clock": make_store_plan("lock", {"mode": "paxos", "lease": 0.5, "lease_margin": 0.2}),
    "redis-every-second": Plan("redis", nodes=1, workload="set", target_options={"topology": "single"}, time_limit=8.0, rate=60.0),
    "redis-no-persistence": Plan(
        "redis", workload="set", target_options={"persistence": "none", "down_after": 20}, time_limit=8.0, rate=60.0
    ),
    "etcd-no-fsync": Plan("etcd", workload="set", target_options={"unsafe_no_fsync": True}, time_limit=8.0, rate=60.0),
}


class Trial:
    """One search that starts from scratch. `how` is its side, "search" or "random"."""

    def __init__(self, name: str, how: str, trial: int) -> None:
        self.name, self.how, self.trial, self.busy, self.error = name, how, trial, False, ""
        self._read()

    def _read(self) -> None:
        self.runs = Corpus(SEARCH_STORE / self.name / f"search-{self.how}-{self.trial}" / "runs.jsonl").runs
        self.searched_s = max((run.at_s for run in self.runs), default=0.0)
        self.first = next((run for run in self.runs if self.shows_finding(run)), None)

    def shows_finding(self, run: SearchRun) -> bool:
        """Return whether a run has the finding's own anomaly. Others, such as a server crash, do not count."""
        return ("lost-write" if FINDINGS[self.name].workload == "set" else "nonlinearizable") in run.broken

    def advance(self, for_s: float) -> None:
        """Continue the search for `for_s` seconds. If it fails, keep the end of its output in `error`."""
        seed = list(FINDINGS).index(self.name) * 1_000_000 + self.trial * 10_000  # separate seeds for each finding
        words = [f"{SEARCH_STORE / self.name}/plan.toml", "--for", f"{for_s:.0f}s", "--seed", str(seed), *SIDES[self.how]]
        words += ["--name", f"{self.how}-{self.trial}", "--store", str(SEARCH_STORE / self.name), "--no-shrink"]
        words += [] if any(run.broken for run in self.runs) else ["--stop-on-anomaly"]
        code, output, _ = run_splitbrain("search", *words, timeout_s=for_s + 900)
        self.error = "" if code in (0, 1) else " ".join(output.splitlines()[-3:])
        self._read()


class Side:
    """All trials of one side on one finding."""

    def __init__(self, name: str, how: str) -> None:
        self.trials = [Trial(name, how, trial) for trial in range(1, read_int_option("trials", 10) + 1)]
        self.cap_s, self.behaviours_s = read_int_option("cap", 600), read_int_option("behaviours", 1800)

    def compute_remaining_s(self, trial: Trial) -> float:
        """Return how many more seconds a trial must run."""
        firsts = sorted(each.first.at_s if each.first else math.inf for each in self.trials)
        until_s = 0.0 if trial.first else min(self.cap_s, firsts[len(firsts) // 2])
        return 0.0 if trial.error else max(until_s, self.behaviours_s * (trial.trial == 1)) - trial.searched_s

    def collect_figures(self) -> dict[str, Any]:
        """Return each trial's time to its first anomaly and its total time, and the first trial's behaviour count after each minute."""
        one, runs = self.trials[0], [run for trial in self.trials for run in trial.runs]
        minutes = range(1, int(one.searched_s // 60) + 1)
        return {
            "passed": not any(trial.error for trial in self.trials),
            "finding": one.name,
            "side": one.how,
            "cap_s": self.cap_s,
            "first_s": [trial.first and trial.first.at_s for trial in self.trials],
            "searched_s": [trial.searched_s for trial in self.trials],
            "anomalies": sorted({kind for run in runs for kind in run.broken}),
            "runs": len(runs),
            "invalid": sum(map(one.shows_finding, runs)),
            "behaviours": [sum(run.new for run in one.runs if run.at_s <= 60 * minute) for minute in minutes],
            "said": [trial.error for trial in self.trials if trial.error],
        }


def take_turns(sides: list[Side], until: float, lock: threading.Lock) -> None:
    """Repeatedly continue the trial that has had the least time, until none is due or the time is over."""
    while time.monotonic() < until:
        with lock:
            due = [
                (trial, left_s)
                for side in sides
                for trial in side.trials
                if not trial.busy and (left_s := side.compute_remaining_s(trial)) > 0
            ]
            if not due:
                return
            trial, left_s = min(due, key=lambda each: (each[0].searched_s // TURN_S, each[0].trial, each[0].name))
            trial.busy = True
        trial.advance(min(TURN_S, math.ceil(left_s)))
        trial.busy = False


def main() -> int:
    """Advance all trials, then store a row for each side of each finding."""
    validation, jobs, until, lock = (
        Validation("search"),
        read_int_option("jobs", 7),
        time.monotonic() + read_int_option("for", 10**9),
        threading.Lock(),
    )
    for name in select_cases(FINDINGS):
        (SEARCH_STORE / name).mkdir(parents=True, exist_ok=True)
        write_plan(FINDINGS[name], SEARCH_STORE / name / "plan.toml")
    sides = {f"{name}, {how}": Side(name, how) for name in select_cases(FINDINGS) for how in SIDES}
    with ThreadPoolExecutor(jobs) as pool:
        list(pool.map(partial(take_turns, list(sides.values()), until), [lock] * jobs))
    validation.again = True  # progress is kept in the trials' folders, so never reuse a stored row
    for case, side in sides.items():
        validation.run_case(case, side.collect_figures)
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
