"""Tests quorum_store's crash safety with 50 kills and power losses of all nodes at once, under load and with constant compaction.

`./dev prove crashes` passes if no acknowledged write is lost with fsync on. The control has fsync off: a power loss must lose writes, and
the run must find that; a kill must lose none, since Linux still has the written data.
"""

from __future__ import annotations

import json
import sys
import tempfile
from pathlib import Path
from typing import Any

from validation import TOP, Validation, run_splitbrain

CYCLES, CYCLE_S = 10, 2
LOADS = {"set": "--workload set -o mode=abd", "events": "--workload events -o mode=lww -o events=consensus -o snapshots=5"}
RUNS = (("set", 1), ("events", 2), ("set", 3), ("events", 4), ("set", 5))


def write_schedule(faults: tuple[str, ...], cycles: int) -> Path:
    """Write a schedule that crashes all nodes at once with each of the faults in turn, and return its path."""
    lines = []
    for turn, fault in enumerate(faults):
        when = f'every = "{len(faults) * CYCLE_S}s"\nfrom = "{turn * CYCLE_S + 1}s"'
        lines.append(f'[[line]]\n{when}\nfault = "{fault}"\ntarget = "all"\nfor = "300ms"\n')
    path = Path(tempfile.mkdtemp(prefix="crashes-")) / f"{'-'.join(faults)}-{cycles}.toml"
    path.write_text("\n".join(lines))
    return path


def run_with_crashes(load: str, seed: int, faults: tuple[str, ...], cycles: int, fsync: str) -> dict[str, Any]:
    """Make one run. Return its exit code, how often each fault was exercised, and the numbers of acknowledged and lost writes."""
    command = (
        f"run quorum_store {LOADS[load]} -o fsync={fsync} -o compaction=0.3 --schedule {write_schedule(faults, cycles)} --seed "
        f"{seed} --healthy 1"
        f" --time-limit {cycles * CYCLE_S + 1} --quiet --json --store {TOP / 'store' / 'crashes'}"
    )
    code, output, _ = run_splitbrain(*command.split())
    results = json.loads(next((line for line in output.splitlines() if line.startswith("{")), "{}"))
    exercised = {kind: facts["exercised"] for kind, facts in ((results.get("coverage") or {}).get("faults") or {}).items()}
    adds = results.get("checkers", {}).get("set-full", {}).get("facts", {}).get("adds", {})
    lost = (results.get("counts") or {}).get("lost-write", 0)
    figures = {"exit": code, "cycles": exercised, "acknowledged": adds.get("ok"), "lost": lost}
    return figures if code in (0, 1) else {**figures, "reason": results.get("reason") or output.strip()[-300:]}


def expect_no_loss(figures: dict[str, Any], cycles: int) -> dict[str, Any]:
    """Return the figures with "passed", which is true if the run is valid and every crash was exercised."""
    return {"passed": figures["exit"] == 0 and sum(figures["cycles"].values()) >= cycles, **figures}


def main() -> int:
    """Run the cases with fsync on, then the controls."""
    validation = Validation("crashes")
    for load, seed in RUNS:
        validation.run_case(
            f"{load}, seed {seed}",
            lambda w=load, s=seed: expect_no_loss(run_with_crashes(w, s, ("kill", "power"), CYCLES, "always"), CYCLES),
        )
    validation.run_case("fsync off, kill", lambda: expect_no_loss(run_with_crashes("set", 6, ("kill",), 3, "never"), 3))

    def expect_loss() -> dict[str, Any]:
        figures = run_with_crashes("set", 7, ("power",), 3, "never")
        return {"passed": figures["exit"] == 1 and figures["lost"] > 0, **figures}

    validation.run_case("fsync off, power loss", expect_loss)
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
