"""Compares the availability checker with its oracle and with simulated systems, and measures what it adds to a large check.

    ./dev prove availability [--runs 1000] [--operations 1000000] [--folder FOLDER]

The large runs come from workload_histories.py, and are kept in FOLDER if that is given. Each is checked in new processes, in turn with
and without the checker.
"""

from __future__ import annotations

import argparse
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from workload_histories import write_row

from testkit.checkers.oracle_availability import compare_with_oracle
from testkit.checkers.truth_availability import compare_with_truth

WORKLOADS = ("set", "register", "list-append")
REPETITIONS, MAX_OVERHEAD = 7, 0.1
FIRST_SEED = 10_000  # the rules were developed on lower ones
CHECK = """
import sys
import splitbrain
from splitbrain.checkers import availability
if sys.argv[2] == "without":
    availability.RUNS = frozenset()
results = splitbrain.check(sys.argv[1]).results
assert results.valid is True and bool(results.availability) == (sys.argv[2] == "with"), results.reason
"""


def time_check(run: Path, mode: str) -> float:
    """Return the seconds of one check, "with" or "without" the availability checker."""
    began = time.monotonic()
    subprocess.run([sys.executable, "-P", "-c", CHECK, run, mode], check=True)
    return time.monotonic() - began


def measure_overhead(run: Path) -> float:
    """Print the median times, and return the median share that the checker adds."""
    pairs = [(time_check(run, "without"), time_check(run, "with")) for _ in range(REPETITIONS)]
    without_s, with_s = map(statistics.median, zip(*pairs))
    overhead = statistics.median(after / before for before, after in pairs) - 1
    print(f"{run.name}: {without_s:.2f} s without, {with_s:.2f} s with; median of the pairs {overhead:+.1%}", flush=True)
    return overhead


def report_truth(runs: int) -> bool:
    """Print how the measured outages compare with the true ones. Return whether all verdicts and precisions were right."""
    results = [compare_with_truth(seed) for seed in range(FIRST_SEED, FIRST_SEED + runs)]
    comparisons = [each for both, _ in results for each in both]
    real = [each for each in comparisons if each.true_s]
    wrong = [verdict for _, verdicts in results for verdict in verdicts]
    counts = {
        "true outages": len(real),
        "measured within 0.5 s": sum(abs(each.down_s - each.true_s) <= 0.5 for each in real),
        "shown as 0 s": sum(not each.down_s for each in real),
        "shown although there was none": sum(bool(each.down_s) for each in comparisons if not each.true_s),
        "truth outside the precision": sum(not each.is_covered for each in comparisons),
        "wrong INVALID": wrong.count("INVALID"),
        "wrong VALID": wrong.count("VALID"),
    }
    print(f"truth: {runs:,} runs;", "; ".join(f"{name} {count:,}" for name, count in counts.items()), flush=True)
    return not wrong and all(each.is_covered for each in comparisons)


def main() -> int:
    """Return 1 if the checker adds too much, or contradicts the truth. A disagreement with the oracle raises AssertionError."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--runs", type=int, default=1000)
    parser.add_argument("--operations", type=int, default=1_000_000)
    parser.add_argument("--folder", type=Path)
    options = parser.parse_args()
    outages = sum(map(compare_with_oracle, range(options.runs)))
    print(f"oracle: {options.runs:,} runs with {outages:,} outages, no disagreement", flush=True)
    is_truthful = report_truth(options.runs)
    overheads = []
    with tempfile.TemporaryDirectory() as scratch:
        folder = options.folder or Path(scratch)
        for workload in WORKLOADS:
            if not (folder / workload).exists():
                write_row(workload, options.operations, folder)
            overheads.append(measure_overhead(folder / workload))
    return int(max(overheads) >= MAX_OVERHEAD or not is_truthful)


if __name__ == "__main__":
    sys.exit(main())
