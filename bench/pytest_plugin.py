"""Measures what the pytest plugin costs a project that does not use it, by running pytest in an empty folder with and without it.

    ./dev bench pytest_plugin

The fixtures' code is imported only when a test uses them, so the cost is the import of one file. Runs with and without the plugin
alternate, and the figure is the median of the differences within each pair.
"""

from __future__ import annotations

import json
import os
import statistics
import subprocess
import sys
import tempfile
import time

from validation import FIGURES, describe_commit

PAIRS, LIMIT_MS = 60, 30.0


def time_pytest(folder: str, *more: str) -> float:
    """Run pytest once, and return the milliseconds it took."""
    start = time.perf_counter()
    result = subprocess.run([sys.executable, "-P", "-m", "pytest", "-q", *more], cwd=folder, capture_output=True, text=True)
    took = (time.perf_counter() - start) * 1000
    assert result.returncode == 5, result.stdout + result.stderr  # 5: no tests were collected
    return took


def main() -> int:
    """Measure, print and store the cost. Return 1 if it is too high."""
    os.environ["PYTHONDONTWRITEBYTECODE"] = ""
    with tempfile.TemporaryDirectory() as folder:
        time_pytest(folder)
        pairs = [(time_pytest(folder), time_pytest(folder, "-p", "no:splitbrain")) for _ in range(PAIRS)]
    with_, without = (statistics.median(each) for each in zip(*pairs, strict=True))
    costs = statistics.median(a - b for a, b in pairs)
    row = {
        "commit": describe_commit(),
        "pairs": PAIRS,
        "with_ms": round(with_, 1),
        "without_ms": round(without, 1),
        "costs_ms": round(costs, 1),
    }
    FIGURES.mkdir(exist_ok=True)
    with (FIGURES / "pytest_plugin.jsonl").open("a") as file:
        file.write(json.dumps(row) + "\n")
    print(", ".join(f"{name} {value}" for name, value in row.items()))
    return costs >= LIMIT_MS


if __name__ == "__main__":
    sys.exit(main())
