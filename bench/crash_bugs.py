"""Checks that a sweep finds planted crash bugs and passes correct stores, and that crash states lose nothing that was synced.

    ./dev bench crash_bugs [CASE...] [--runs=10]

Each store of testkit/crash_stores with a bug is swept with the seeds 1 to 10 and the fault that shows it, and counts only with a confirmed
finding of that kind. Each correct one gets one sweep with all faults, which must be VALID. The case `model` cuts the power under random
writes, 100 times for each state. All cases need root.
"""

from __future__ import annotations

import asyncio
import json
import os
import signal
import statistics
import sys
import tempfile
import time
from collections import Counter
from functools import partial
from random import Random
from typing import Any

from validation import TOP, Validation, read_int_option, run_splitbrain, select_cases

sys.path.insert(0, str(TOP))

from splitbrain.harness.core.nemesis.fault import View
from splitbrain.nemeses.power import Power
from testkit.crash_stores import CORRECT, PLANTED, locate_store
from testkit.nemeses.crash_model import check_state, write_randomly
from testkit.nemeses.disk_lab import lab

CUTS = 100


def sweep(name: str, *options: str) -> dict[str, Any]:
    """Sweep a store once, and return its sweep.json."""
    with tempfile.TemporaryDirectory() as folder:
        store = f"store={locate_store(name)}"
        _, output, _ = run_splitbrain("search", "embedded", "-o", store, "--crash-points", *options, "--store", folder, "--json")
    line = next((line for line in output.splitlines() if line.startswith("{")), None)
    return json.loads(line) if line else {"valid": "unknown", "reason": output[-300:], "seconds": 0, "findings": [], "coverage": {}}


def find_bug(name: str, runs: int) -> dict[str, Any]:
    """Return how many sweeps of a store found its bug, and what they found."""
    faults, summary = PLANTED[name]
    results = [sweep(name, "--nemesis", faults, "--stop-on-anomaly", "--seed", str(seed)) for seed in range(1, runs + 1)]
    right = sum(result["valid"] is False and result["findings"][0]["summary"].startswith(summary) for result in results)
    return {
        "passed": right == runs,
        "right": right,
        "runs": runs,
        "median_s": round(statistics.median(result["seconds"] for result in results), 1),
        "found": Counter(finding["summary"].partition(": ")[0] for result in results for finding in result["findings"]),
        "unknown": [result["reason"] for result in results if result["valid"] == "unknown"],
    }


def pass_store(name: str) -> dict[str, Any]:
    """Return the verdict on a correct store."""
    result = sweep(name)
    counts = {key: result["coverage"].get(key, 0) for key in ("points", "cases", "cases_tried")}
    return {"passed": result["valid"] is True, "reason": result["reason"], "sweep_s": result["seconds"], **counts}


async def compare_with_model(state: str) -> tuple[list[str], list[float]]:
    """Cut the power under random writes. Return what the model forbids, and the milliseconds that each cut took."""
    problems, times, remnants = [], [], {}
    with tempfile.TemporaryDirectory() as temporary:
        async with lab(temporary, 1, needs=Power().needs({"unsynced": state})) as disk_lab:
            folder = disk_lab.path("n1", "files")
            folder.mkdir()
            for seed in range(1, CUTS + 1):
                os.kill((await disk_lab.status("n1")).pids[0], signal.SIGSTOP)  # the lab's own writer would commit the journal
                files = write_randomly(folder, Random(seed))
                start, view = time.monotonic(), View(["n1"], {}, None, Random(seed), 1.0)
                outcome = await Power().inject(disk_lab.plane, str(seed), ["n1"], {**Power.params, "unsynced": state}, view)
                times.append((time.monotonic() - start) * 1e3)
                await Power().heal(disk_lab.plane, str(seed))
                problems += [f"{state} {seed}: {problem}" for problem in (*check_state(folder, files, remnants), outcome.why) if problem]
    return problems, times


def check_model() -> dict[str, Any]:
    """Compare every state with the model."""
    results = {state: asyncio.run(compare_with_model(state)) for state in ("torn", "reordered", "metadata")}
    problems = [problem for found, _ in results.values() for problem in found]
    medians = {state: round(statistics.median(times)) for state, (_, times) in results.items()}
    return {"passed": not problems, "cuts": CUTS * len(results), "problems": problems[:10], "median_ms": medians}


def main() -> int:
    """Run the selected cases, and return the exit code."""
    validation, runs = Validation("crash_bugs"), read_int_option("runs", 10)
    for case in select_cases([*PLANTED, *CORRECT, "model"]):
        check = partial(find_bug, case, runs) if case in PLANTED else partial(pass_store, case)
        validation.run_case(case, check_model if case == "model" else check)
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
