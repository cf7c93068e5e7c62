"""Runs one side of a matrix row and extracts its measurements from the results and the run folder.

Each run becomes one line in the matrix's results file, so the table grows over many invocations without repeating runs.
"""

from __future__ import annotations

import statistics
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.harness.core.events.cluster import Figures
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.load import LoadEnded
from splitbrain.harness.core.op import INVOKE, OK
from splitbrain.harness.experiments.batch import run_in_subprocess
from splitbrain.harness.experiments.fairness import InjectedFault, list_injected_faults
from splitbrain.harness.experiments.matrix import Row
from splitbrain.harness.experiments.result_rows import add_row as keep
from splitbrain.harness.experiments.result_rows import read_rows
from splitbrain.harness.experiments.result_rows import replace_rows as replace
from splitbrain.harness.store.events import read_events

__all__ = ["Measurement", "keep", "measure_side", "read_measurements", "replace"]


class Measurement(msgspec.Struct):
    """The measurements of one run of one side."""

    pattern: str
    side: str
    seed: int
    cluster: str
    exit_code: int
    promised: bool  # the result is what this side expects
    valid: bool | str | None = None
    anomalies: dict[str, int] = {}
    first_s: float | None = None  # from the first op to the last op of the earliest anomaly that the row expects
    witness: str = ""
    p50_ms: float = 0.0
    p99_ms: float = 0.0
    ok_per_s: float = 0.0
    messages_per_op: float | None = None
    still_apart: int | None = None  # entries on which replicas still differed at the end; None if replicas cannot be read
    together_s: float | None = None  # median time for differing replicas to converge after a heal
    strikes: list[InjectedFault] = []  # the faults that were injected
    files: list[str] = []  # files that the nodes report as loaded
    at_once: int = 1  # how many runs shared the machine
    lag_ms: float = 0.0  # the harness's own lag, 99th percentile: the error of latencies
    says: str = ""
    run: str = ""  # its folder's name
    mark: str = ""  # fingerprint of the side when it ran


def measure_side(row: Row, side: str, seed: int, store: str, cluster: str, at_once: int = 1) -> Measurement:
    """Run one side and return its measurements. If the run has no verdict, `valid` is None and `says` holds the reason."""
    result = run_in_subprocess(row.build_plan(side, seed, store, cluster))
    measurement = Measurement(
        row.pattern, side, seed, cluster, result.exit_code, False, says=result.says, at_once=at_once, mark=row.fingerprint(side)
    )
    if result.folder is None:
        return measurement
    results = result.results
    measurement.valid, measurement.anomalies, measurement.run = results["valid"], results["counts"], result.folder.name
    measurement.promised, measurement.says = row.is_expected(side, results), results["reason"]
    _fill_from_convergence(measurement, results.get("convergence") or {})
    _fill_from_history(measurement, result.folder, [anomaly for anomaly in results["anomalies"] if anomaly["type"] in row.expect])
    return measurement


def _fill_from_convergence(measurement: Measurement, convergence: Mapping[str, Any]) -> None:
    measurement.still_apart = convergence.get("still")
    convergence_times = [
        heal["equal_after_s"] for heal in convergence.get("heals", ()) if heal["apart"] and heal["equal_after_s"] is not None
    ]
    if convergence_times:
        measurement.together_s = round(statistics.median(convergence_times), 2)


def _fill_from_history(measurement: Measurement, folder: Path, expected: Sequence[Mapping[str, Any]]) -> None:
    """Fill in the latency of ok operations, the throughput, the time of the first anomaly, the faults and the messages per operation."""
    from splitbrain.harness.history.read import read_history

    events, history = read_events(folder / "events.jsonl"), read_history(folder / "history.jsonl")
    final_ns = events.phase_starts.get("final")
    times = {op.index: op.time for op in history.ops if op.is_client}
    if not times:
        return
    first, last = min(times.values()), max(times.values())
    invoked_at: dict[int | str, int] = {}
    latencies_ms: list[float] = []
    for op in history.ops:
        if op.is_client and op.type == INVOKE:
            invoked_at[op.process] = op.time
        elif op.is_client and op.type == OK and (final_ns is None or op.time < final_ns):
            latencies_ms.append((op.time - invoked_at[op.process]) / 1e6)
    if len(latencies_ms) > 1:
        percentiles = statistics.quantiles(latencies_ms, n=100, method="inclusive")
        measurement.p50_ms, measurement.p99_ms = round(percentiles[49], 2), round(percentiles[98], 2)
    measurement.ok_per_s = round(len(latencies_ms) / max(1e-9, ((final_ns or last) - first) / 1e9), 1)
    anomaly_ends = [
        (max(times[i] for i in anomaly["ops"] if i in times), anomaly) for anomaly in expected if set(anomaly["ops"]) & times.keys()
    ]
    if anomaly_ends:
        when, earliest = min(anomaly_ends, key=lambda each: each[0])
        measurement.first_s, measurement.witness = round((when - first) / 1e9, 2), earliest["message"]
    measurement.strikes = list_injected_faults(history, first)
    _fill_from_events(measurement, events, len(latencies_ms))


def _fill_from_events(measurement: Measurement, events: Events, ops: int) -> None:
    reports = [event.figures for event in events.select(Figures)]
    measurement.files = sorted({name for figures in reports for name in figures.get("files", ())})
    messages = sum(figures.get("messages", 0) for figures in reports)
    measurement.messages_per_op = round(messages / max(1, ops), 1) if messages else None
    ended = events.first(LoadEnded)
    measurement.lag_ms = round(ended.stats.lag_p99_ns / 1e6, 1) if ended else 0.0


def read_measurements(path: Path, rows: Sequence[Row]) -> list[Measurement]:
    """Read the stored measurements, skipping those of rows that have changed since."""
    fingerprints = {(row.pattern, side): (mark := row.fingerprint(side), row.same_runs.get(mark)) for row in rows for side in row.sides}
    measurements = read_rows(path, Measurement)
    return [
        measurement
        for measurement in measurements
        if measurement.valid is not None and measurement.mark in fingerprints.get((measurement.pattern, measurement.side), ())
    ]
