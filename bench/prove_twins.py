"""Checks that with default options each workload catches its broken twin on 1, 3 and 5 nodes, and passes the correct one.

    ./dev prove twins [NAME ...]

The names are rows of testkit/twins/table.py; the default is all. The twins are small in-memory systems. Generators, pacing, interpreter,
checkers and coverage are the real ones, in simulated time. Every correct twin must be valid. Every broken twin must be caught, or be
unknown, or have a line that says what was not exercised.
"""

from __future__ import annotations

import sys
from collections import Counter
from itertools import product
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from validation import select_cases

from testkit.twins.defaults import SILENT, try_broken, try_correct
from testkit.twins.table import TWINS

NODES, SEEDS = (1, 3, 5), (1, 2, 3)
VALID, NOT_VALID = "correct twin valid", "correct twin not valid"


def main() -> int:
    total: Counter[str] = Counter()
    for name in select_cases(TWINS):
        outcomes: Counter[str] = Counter()
        remarks: dict[str, None] = {}
        for nodes, seed in product(NODES, SEEDS):
            outcome, remark = try_broken(name, nodes, seed)
            correct = try_correct(name, nodes, seed)
            nothing_to_compare = name == "replicas" and nodes == 1 and correct.valid == "unknown"  # it has nothing to compare
            outcomes.update(
                [outcome, VALID if correct.valid is True else "correct twin unknown, as it must be" if nothing_to_compare else NOT_VALID]
            )
            if remark or outcome == SILENT:
                remarks[f"{nodes} nodes, {outcome}: {remark}"] = None
            for gap in correct.facts["not_exercised"] if correct.valid is True else [correct.reason]:
                remarks[f"{nodes} nodes, correct twin: {gap}"] = None
        print(f"{name:28}{describe(outcomes)}", *remarks, sep="\n    ", flush=True)
        total += outcomes
    print(f"{'all':28}{describe(total)}")
    return 1 if total[SILENT] or total[NOT_VALID] else 0


def describe(outcomes: Counter[str]) -> str:
    return "; ".join(f"{count} {outcome}" for outcome, count in sorted(outcomes.items()))


if __name__ == "__main__":
    sys.exit(main())
