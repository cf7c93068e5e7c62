"""Checks that `--stop-on-anomaly` ends a two-minute run early, for each kind of anomaly that can be detected during the load.

./dev prove first_proof [KIND]...
"""

from __future__ import annotations

import json
import sys
import tempfile
from functools import partial
from pathlib import Path
from typing import Any

from validation import Validation, run_splitbrain, select_cases

from splitbrain.harness.store.events import read_events

LIMIT_S = 120
KINDS = {
    "lost-elements": "redis --nodes 1 --workload set -w reads=0.05 -o topology=single -o persistence=none --nemesis kill --interval 3",
    "stale-register": "quorum_store --workload register -o mode=lww -o r=1 -o w=1 --nemesis partition --interval 3",
    "duplicate-ids": "redis --nodes 1 --workload unique-ids -o topology=single -o persistence=none --nemesis kill --interval 3",
    "two-lock-holders": "quorum_store --workload lock -o mode=paxos -o lease=0.5 --schedule bounded-skew",
    "cycle-of-transactions": "postgres --nodes 1 --consistency serializable",
}


def run_until_anomaly(line: str) -> dict[str, Any]:
    """Make one run. Pass if the anomaly was detected during the load, and the run then healed, made its final reads and was checked."""
    with tempfile.TemporaryDirectory(prefix="splitbrain-") as store:
        limits = f"--healthy 1 --time-limit {LIMIT_S} --seed 1 --stop-on-anomaly --quiet --json"
        code, output, _ = run_splitbrain("run", *line.split(), *limits.split(), "--store", store)
        results = json.loads(next((text for text in output.splitlines() if text.startswith("{")), "{}"))
        if not results:
            return {"passed": False, "exit": code, "said": output.splitlines()[-3:]}
        events = read_events(Path(results["path"]) / "events.jsonl")
    phases = {event["phase"]: event["time"] / 1e9 for event in events if event["event"] == "phase"}
    proved = next((event for event in events if event["event"] == "proved"), {})
    load_s = round(phases["heal"] - phases["healthy"], 1)
    return {
        "passed": code == 1 and bool(proved) and load_s < LIMIT_S / 2 and "final" in phases,
        "proved": proved.get("type"),
        "wrong_after_s": round(proved["at_s"] - phases["healthy"], 1) if proved else None,
        "load_s": load_s,
        "verdict": results["broken"],
    }


def main() -> int:
    """Run the cases that the command line names, or all of them."""
    validation = Validation("first_proof")
    for name in select_cases(KINDS):
        validation.run_case(name, partial(run_until_anomaly, KINDS[name]))
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
