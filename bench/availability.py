"""Measures how close the reported outages are to the true ones, in simulated systems.

    ./dev bench availability [--runs=1000]

It prints its counts, and stores nothing.
"""

from __future__ import annotations

import sys

from validation import TOP, read_int_option

sys.path.insert(0, str(TOP))

from testkit.checkers.truth_availability import compare_with_truth

FIRST_SEED = 10_000  # the rules were developed on lower ones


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


if __name__ == "__main__":
    sys.exit(0 if report_truth(read_int_option("runs", 1000)) else 1)
