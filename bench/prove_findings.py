"""Reproduces known findings about real systems: the risky setting must show the anomaly, and the safe one must not.

    ./dev prove findings [SYSTEM | SYSTEM/FINDING]... [--seeds=1,2,3]

These are the findings of `splitbrain track`. Each setting runs once per seed, and the results are also added to the track record.
"""

from __future__ import annotations

import sys
from functools import partial
from typing import Any

from validation import FIGURES, Validation

from splitbrain.harness.check.findings import SIDES, Finding, read_findings
from splitbrain.harness.core.errors import EXIT_INTERRUPTED
from splitbrain.harness.experiments.result_rows import add_row
from splitbrain.harness.experiments.track import run_side
from splitbrain.targets import FINDINGS

SEEDS = "1,2,3"


def run(finding: Finding, side: str, seed: int) -> dict[str, Any]:
    """Make one run, and return its figures. If the outcome is not the expected one, they include the run's name and message."""
    row = run_side(finding, side, seed, "", "store")
    if row.exit_code == EXIT_INTERRUPTED:
        sys.exit("interrupted; the cases before this one are stored")
    if row.valid is not None:
        add_row(FIGURES / "track.jsonl", row)
    return {
        "passed": row.right,
        "exit": row.exit_code,
        "counts": row.counts,
        "lost": row.lost,
        "of": row.of,
        "first_s": row.first_s,
        "command_to_verdict_s": row.seconds,
        **({} if row.right else {"run": row.run, "said": row.says}),
    }


def main() -> int:
    """Run the findings that the command line names, or all of them."""
    validation, requested = Validation("findings"), [word for word in sys.argv[1:] if not word.startswith("-")]
    seeds = next((word.partition("=")[2] for word in sys.argv if word.startswith("--seeds=")), SEEDS)
    for finding in read_findings(FINDINGS, requested):
        for side in SIDES:
            for seed in map(int, seeds.split(",")):
                validation.run_case(f"{finding.name} {side} {seed}", partial(run, finding, side, seed))
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
