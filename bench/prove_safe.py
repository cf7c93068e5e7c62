"""Runs quorum_store and order_service with all patterns on, under random schedules of all faults. There must be no alarm.

    ./dev prove safe [RUNS]

It makes RUNS short runs (default 100), two at a time, rotating through the settings. An interrupted call is continued by the next one. Odd
seeds use the default mix of faults, even seeds two named kinds. An unknown verdict is not an alarm.

Faults that no setting is meant to survive are left out: damaged files, other versions, membership changes, and DNS (quorum_store uses
addresses).
"""

from __future__ import annotations

import json
import shlex
import subprocess
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from random import Random

from validation import TOP, Validation, run_splitbrain

from splitbrain.harness.core.registry import list_registered

RUNS, PARALLEL_RUNS, LIMIT_S = 100, 2, 6
DEADLINE_S = 1 + LIMIT_S + 4 + 180  # healthy phase + faults + settling + setup, final reads and checks on a loaded machine
UNSURVIVABLE_FAULTS = {"bit_flip", "chunks", "truncate", "upgrade", "membership", "dns", "command", "delete", "maintenance"}
PATTERNS_ON = "-o mode=lww -o r=2 -o w=2 -o read_repair=blocking -o hints=true -o repair=0.7 -o compaction=0.5"
SHOP = "a shop"
SAFE_SETTINGS = {
    "atomic registers": "--workload register -o mode=abd",
    "atomic sets": "--workload set -o mode=abd",
    "consensus": "--workload register -w cas=true -o mode=paxos",
    "sessions, monotonic reads": f"--workload register -w hop=true {PATTERNS_ON} -o stamps=hlc -o sessions=all --consistency "
    "monotonic-reads",
    "sessions, own writes": f"--workload register -w hop=true {PATTERNS_ON} -o stamps=hlc -o sessions=all --consistency read-your-writes",
    "counters": f"--workload counter {PATTERNS_ON} -o counters=crdt",
    "growing sets": f"--workload set {PATTERNS_ON}",
    "carts": f"--workload set -w reads=0.05 --rate 50 {PATTERNS_ON} -o siblings=vectors",
    "observed-remove sets": f"--workload set -w removes=0.4 {PATTERNS_ON} -o removable=true -o adds_win=true --consistency "
    "read-your-writes",
    "causal delivery": "--workload causal -w hop=true -o mode=lww -o causal=true",
    "removable sets": f"--workload set -w removes=0.3 {PATTERNS_ON} -o removable=true --consistency monotonic-reads",
    "event log with snapshots": "--workload events -o mode=lww -o events=consensus -o snapshots=3 -o retries=keyed -o compaction=0.5",
    "locks with a margin": "--workload lock -o mode=paxos -o lease=0.5 -o lease_margin=0.2",
    "read models": f"--workload events -w hop=true {PATTERNS_ON} -o events=consensus -o projections=wait --consistency read-your-writes",
    "fencing tokens": "--workload lock -w use=true --concurrency 8n -o mode=paxos -o lease=1 -o lease_margin=0.3 -o fencing=true",
    "watched clocks": f"--workload register -w ops_per_key=400 {PATTERNS_ON} -o uncertainty=0.02 -o skew_bound=0.02 -o skew_refuse=true",
    SHOP: "--workload orders --nodes 5 --concurrency 12",
}
EXCLUDED_FAULTS = {  # the locks assume bounded clock skew; the shop needs a majority of correct clocks when an instance starts
    "locks with a margin": {"clock"},
    "fencing tokens": {"clock"},
    SHOP: {"clock"},
}


def choose_faults(setting: str, seed: int) -> str:
    """Return the value of --nemesis for a setting and seed."""
    excluded = EXCLUDED_FAULTS.get(setting, set())
    kinds = [name for name in list_registered("faults") if name not in UNSURVIVABLE_FAULTS | excluded]
    return "default" if seed % 2 and not excluded else ",".join(Random(seed).sample(kinds, 2))


def run_seed(setting: str, seed: int) -> dict[str, object]:
    """Make one run. Return its exit code and the faults it exercised."""
    target = "order_service" if setting == SHOP else "quorum_store"
    nemesis = f"--nemesis {choose_faults(setting, seed)} --interval 2 --seed {seed}"
    line = f"run {target} {SAFE_SETTINGS[setting]} {nemesis} --healthy 1 --time-limit {LIMIT_S}"
    try:
        code, output, seconds = run_splitbrain(*shlex.split(line), "--json", "--store", str(TOP / "store" / "safe"), timeout_s=DEADLINE_S)
    except subprocess.TimeoutExpired:
        return {"passed": False, "exit": None, "exercised": {}, "why": f"it did not end within {DEADLINE_S} s", "line": line}
    results = json.loads(next((text for text in output.splitlines() if text.startswith("{")), "{}"))
    kinds = (results.get("coverage") or {}).get("faults") or {}
    details = {} if code == 0 else {"reason": results.get("reason") or output.strip()[-300:], "counts": results.get("counts"), "line": line}
    return {
        "passed": code in (0, 2) and bool(results),
        "exit": code,
        "exercised": {kind: facts["exercised"] for kind, facts in kinds.items() if facts["asked"]},
        "run_s": round(seconds, 1),
        **details,
    }


def main() -> int:
    """Make all runs, and print a summary."""
    validation = Validation("safe")
    runs = next((int(text) for text in sys.argv[1:] if text.isdigit()), RUNS)
    settings = list(SAFE_SETTINGS)
    with ThreadPoolExecutor(PARALLEL_RUNS) as pool:
        cases = [(settings[seed // 2 % len(settings)], seed) for seed in range(1, runs + 1)]  # each setting gets an odd and an even seed
        for _ in pool.map(lambda case: validation.run_case(f"{case[0]}, seed {case[1]}", lambda: run_seed(*case)), cases):
            pass  # iterating raises any exception of a case
    exits = Counter(row["exit"] for row in validation.rows)
    exercised = Counter(kind for row in validation.rows for kind, times in row["exercised"].items() if times)
    print(f"{exits[0]} valid, {exits[2]} unknown, {exits[1]} alarms; runs in which each kind struck: {dict(exercised.most_common())}")
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
