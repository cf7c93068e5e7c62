"""Shows how often and how soon each pattern's anomaly appears when the pattern is off, from the matrix's stored figures.

`./dev prove unsafe` needs five runs per pattern, or twenty if not all five found the anomaly. It prints the commands for missing runs.
"""

from __future__ import annotations

import statistics
import sys

from matrix import load_matrices

MIN_RUNS, MIN_RUNS_AFTER_MISS, GOAL_S = 5, 20, 15.0


def main() -> int:
    """Print the table. Return 0 if every pattern has enough runs, and a median time to its anomaly below GOAL_S."""
    good = True
    for target, (rows, figures) in load_matrices().items():
        for row in rows:
            off = [figure for figure in figures if (figure.pattern, figure.side, figure.cluster) == (row.pattern, "off", "local")]
            first = [figure.first_s for figure in off if figure.promised and figure.first_s is not None]
            found, want = sum(figure.promised for figure in off), MIN_RUNS
            if sum(figure.promised for figure in off[:MIN_RUNS]) < min(MIN_RUNS, len(off)):
                want = MIN_RUNS_AFTER_MISS
            median_s = statistics.median(first) if first else None
            soon = median_s is not None and median_s < GOAL_S
            summary = f"{found} of {len(off)}" + (f", first after {median_s:.1f} s" if median_s is not None else "")
            print(f"{target:14} {row.pattern:46} {summary}" + ("" if soon or not off else f"  NOT within {GOAL_S:g} s"))
            if len(off) < want:
                print(f"{'':14} to be run: ./dev bench matrix {target} --pattern '{row.pattern}' --sides off --seeds {want}")
            good = good and soon and len(off) >= want
    return 0 if good else 1


if __name__ == "__main__":
    sys.exit(main())
