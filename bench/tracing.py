"""Measures what the default's tracing of file operations adds to the latency of requests.

    ./dev bench tracing [NAME]... [--rounds=3]

Each round makes two runs without faults at the default rate, one untraced and one traced. The order alternates, since machines drift.
"""

from __future__ import annotations

import json
import os
import statistics
import sys
import tempfile
from functools import partial
from pathlib import Path

from evidence_blocks import Row
from validation import Validation, read_int_option, run_splitbrain, select_cases

from splitbrain.harness.core.events.faults import Places
from splitbrain.harness.store.events import read_events

SYSTEMS = ("etcd", "postgres")
LOAD_S = 8
FAULTS = {"untraced": (), "traced": ("--schedule", "bench/schedules/only-tracing.toml")}


def read_json_lines(path: Path) -> list[Row]:
    """Return the objects of a file that has one on each line."""
    return [json.loads(line) for line in path.read_text().splitlines()]


def read_latencies_ms(run: Path) -> list[float]:
    """Return the latencies of the requests that succeeded after the warm-up, and before the final reads."""
    begin = read_events(run / "events.jsonl").phase_starts["fault"]
    invoked, latencies = {}, []
    for op in read_json_lines(run / "history.jsonl")[1:]:
        if op["type"] == "invoke":
            invoked[op["process"]] = op["time"]
        elif op["type"] == "ok" and begin <= op["time"] < begin + LOAD_S * 1e9:
            latencies.append((op["time"] - invoked[op["process"]]) / 1e6)
    return latencies


def measure_run(system: str, mode: str, seed: int) -> Row:
    """Make one run, and return its number of requests and their latency. Exit unless it was traced exactly if it should be."""
    with tempfile.TemporaryDirectory(prefix="splitbrain-tracing-") as store:
        options = ("--healthy", "2", "--time-limit", str(LOAD_S), "--seed", str(seed), "--store", store, "--no-html")
        code, output, _ = run_splitbrain("run", system, *FAULTS[mode], *options)
        if code not in (0, 2):  # UNKNOWN is expected, since no fault happens
            sys.exit(output)
        run = Path(store, "latest")
        saw_calls = any(places.seen for places in read_events(run / "events.jsonl").select(Places))
        if saw_calls != (mode == "traced"):
            sys.exit(f"{output}\nthis run was not {mode}")
        latencies = read_latencies_ms(run)
    percentiles = statistics.quantiles(latencies, n=100)
    figures = {"median_ms": statistics.median(latencies), "mean_ms": statistics.mean(latencies), "p99_ms": percentiles[-1]}
    return {"requests": len(latencies), **{name: round(value, 3) for name, value in figures.items()}}


def measure_system(system: str, rounds: int) -> Row:
    """Return the figures of each round's two runs."""
    runs: dict[str, list[Row]] = {mode: [] for mode in FAULTS}
    for seed in range(1, rounds + 1):
        for mode in sorted(FAULTS, reverse=seed % 2 == 0):
            runs[mode].append(measure_run(system, mode, seed))
    return {"passed": True, **runs, "load": round(os.getloadavg()[0], 1)}


def main() -> int:
    """Measure the systems that have no row at this commit."""
    validation = Validation("tracing")
    for system in select_cases(SYSTEMS):
        validation.run_case(system, partial(measure_system, system, read_int_option("rounds", 3)))
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
