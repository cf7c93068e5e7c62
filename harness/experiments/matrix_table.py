"""Formats the matrix as text, so that the terminal, the stored page and the documentation agree.

It works on measurements only: nothing is run or read here. `matrix.py` defines patterns, rows and their sides (off, on, near, broken).
"""

from __future__ import annotations

import statistics
from collections.abc import Callable, Collection, Iterator, Sequence

from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.experiments.fairness import describe_fault_difference
from splitbrain.harness.experiments.matrix import SIDES, Row
from splitbrain.harness.experiments.matrix_results import Measurement

COLUMNS = {
    "pattern": "pattern",
    "off": "off",
    "on": "on",
    "near": "with the most similar pattern instead",
    "broken": "with one line of the pattern broken",
    "cost": "cost, off → on",
    "why": "why",
}

NOT_YET = "no run yet"


def format_matrix_row(row: Row, measurements: Sequence[Measurement]) -> dict[str, str]:
    """Return a pattern's table row as {column: text}, summarizing all its runs."""
    off, on, near, broken = (_select_side(row, side, measurements) for side in SIDES)
    first_anomaly_times = [measurement.first_s for measurement in off if measurement.promised and measurement.first_s is not None]
    return {
        "pattern": row.pattern,
        "off": _format_anomalies(row, off)
        + (f", first after {statistics.median(first_anomaly_times):.1f} s" if first_anomaly_times else "")
        + _format_convergence(row, off),
        "on": f"valid in {_format_rate(on)}{_format_convergence(row, on)}" if on else NOT_YET,
        "near": f"{row.near_is}: {_format_anomalies(row, near)}" if row.near else "-",
        "broken": f"{row.broken.file}: {_format_anomalies(row, broken)}" if row.broken else "-",
        "cost": _format_cost(off, on),
        "why": row.why,
    }


def _select_side(row: Row, side: str, measurements: Sequence[Measurement]) -> list[Measurement]:
    return [measurement for measurement in measurements if (measurement.pattern, measurement.side) == (row.pattern, side)]


def _format_rate(measurements: Sequence[Measurement]) -> str:
    unknown = sum(measurement.valid not in (True, False) and not measurement.promised for measurement in measurements)
    rate = f"{sum(measurement.promised for measurement in measurements)} of {len(measurements)}"
    return f"{rate} ({unknown} unknown)" if unknown else rate


def _format_anomalies(row: Row, measurements: Sequence[Measurement]) -> str:
    names = sorted({name for measurement in measurements if measurement.promised for name in measurement.anomalies if name in row.expect})
    if not names and row.divergence and any(measurement.still_apart for measurement in measurements):
        names = ["divergence"]
    return f"{', '.join(names) or 'nothing'} in {_format_rate(measurements)}" if measurements else NOT_YET


def _format_convergence(row: Row, measurements: Sequence[Measurement]) -> str:
    """Describe whether the replicas converged, if the row is about divergence."""
    compared = [measurement for measurement in measurements if measurement.still_apart is not None]
    if not row.divergence or not compared:
        return ""
    if diverged := sum(bool(measurement.still_apart) for measurement in compared):
        return f"; replicas diverged permanently in {diverged} of {len(compared)}"
    convergence_times = [measurement.together_s for measurement in compared if measurement.together_s is not None]
    return f"; replicas equal {statistics.median(convergence_times):.2g} s after a heal" if convergence_times else "; replicas equal"


def _format_cost(off: Sequence[Measurement], on: Sequence[Measurement]) -> str:
    if not off or not on:
        return "-"

    def median_of(measurements: Sequence[Measurement], name: str) -> float:
        return statistics.median(getattr(measurement, name) or 0.0 for measurement in measurements)

    parts = [f"{name[:3]} {median_of(off, name):.1f} → {median_of(on, name):.1f} ms" for name in ("p50_ms", "p99_ms")]
    parts.append(f"{median_of(off, 'ok_per_s'):.0f} → {median_of(on, 'ok_per_s'):.0f} ok/s")
    if any(measurement.messages_per_op for measurement in [*off, *on]):
        parts.append(f"{median_of(off, 'messages_per_op'):.1f} → {median_of(on, 'messages_per_op'):.1f} messages/op")
    elif any(measurement.files for measurement in [*off, *on]):  # the nodes had sent no messages: a single node has no peers
        parts.append("no messages")
    return ", ".join(parts)


def find_unfair_pairs(row: Row, measurements: Sequence[Measurement]) -> list[str]:
    """Describe each pair of `off` and `on` runs with the same seed that did not have the same faults."""
    on = {(measurement.seed, measurement.cluster): measurement for measurement in _select_side(row, "on", measurements)}
    pairs = [
        (measurement, on[measurement.seed, measurement.cluster])
        for measurement in _select_side(row, "off", measurements)
        if (measurement.seed, measurement.cluster) in on
    ]
    return [
        f"seed {off_run.seed}: {why}" for off_run, on_run in pairs if (why := describe_fault_difference(off_run.strikes, on_run.strikes))
    ]


def is_as_expected(rows: Sequence[Row], measurements: Sequence[Measurement], sides: Collection[str] = SIDES) -> bool | None:
    """Return whether each requested side had its expected result at least once, and `on` always.

    Return None if a side has no verdict, or a pair of `off` and `on` runs was not a fair comparison.
    """
    as_expected: bool | None = True
    for row in rows:
        if {"off", "on"} <= {*sides} and find_unfair_pairs(row, measurements):
            as_expected = None
        for side in [side for side in row.sides if side in sides]:
            matching = _select_side(row, side, measurements)
            if side == "on" and any(measurement.valid is False for measurement in matching):
                return False
            side_passed = (
                any(measurement.promised for measurement in matching)
                if side != "on"
                else bool(matching) and all(measurement.promised for measurement in matching)
            )
            if not side_passed:
                # The side has failed only if all its runs have a clear verdict. Otherwise the answer stays open.
                if matching and all(measurement.valid in (True, False) for measurement in matching):
                    return False
                as_expected = None
    return as_expected


def format_matrix_table(rows: Sequence[Row], measurements: Sequence[Measurement], format_name: Callable[[str], str] = str) -> Iterator[str]:
    """Yield the lines of the Markdown table, followed by the measurement conditions. The callback can turn a pattern's name into a link."""
    yield "| " + " | ".join(COLUMNS.values()) + " |"
    yield "|" + "---|" * len(COLUMNS)
    for row in rows:
        text = format_matrix_row(row, measurements) | {"pattern": format_name(row.pattern)}
        yield "| " + " | ".join(text[name].replace("|", "\\|") for name in COLUMNS) + " |"
    yield ""
    yield format_matrix_conditions(measurements)
    yield from (
        f"The two sides of {row.pattern} had different faults: {'; '.join(differences)}."
        for row in rows
        if (differences := find_unfair_pairs(row, measurements))
    )


def format_matrix_conditions(measurements: Sequence[Measurement]) -> str:
    """Describe the conditions under which the measurements were taken."""
    if not measurements:
        return "No run yet."
    at_once, lag_ms = (
        max(measurement.at_once for measurement in measurements),
        statistics.median(measurement.lag_ms for measurement in measurements),
    )
    parallelism = f"up to {at_once} in parallel on one machine" if at_once > 1 else "one after the other"
    clusters = " and ".join(sorted({measurement.cluster for measurement in measurements}))
    lag = f"the harness's own p99 scheduling lag was {lag_ms:.1f} ms in the median run"
    return f"{format_count(len(measurements), 'run')} on {clusters}, {parallelism}; {lag}."


def select_pattern_results(row: Row, measurements: Sequence[Measurement]) -> list[Measurement]:
    """Return the pattern's measurements from one cluster, preferring local: latencies of different clusters cannot be pooled."""
    matching = [measurement for measurement in measurements if measurement.pattern == row.pattern]
    cluster = min((measurement.cluster for measurement in matching), key=_local_first, default="")
    return [measurement for measurement in matching if measurement.cluster == cluster]


def _local_first(cluster: str) -> tuple[bool, str]:
    return cluster != "local", cluster


def format_pattern_results(row: Row, measurements: Sequence[Measurement]) -> Iterator[str]:
    """Yield the results of one pattern as a Markdown list, with a witness."""
    text, off, on = format_matrix_row(row, measurements), _select_side(row, "off", measurements), _select_side(row, "on", measurements)
    yield f"- **Off**: {text['off']}."
    if example := find_witness_run(row, measurements):
        yield f"  Seed {example.seed}: {example.witness.rstrip('.')}."
    yield f"- **On**, under the same faults{_format_faults(off)}: {text['on']}."
    files_on, files_off = ({name for measurement in side for name in measurement.files} for side in (on, off))
    if files_on and files_off:
        extra_files = ", ".join(f"`{name}.py`" for name in sorted(files_on - files_off))
        yield (f"  The nodes also loaded {extra_files}." if extra_files else "  The nodes loaded the same files; only an option differs.")
    if row.near:
        yield f"- **With the most similar pattern instead**, {text['near']}."
    if row.broken:
        changed = f"The line `{row.broken.line}` was replaced by `{row.broken.into}`."
        yield f"- **With one line of the pattern broken**, {text['broken']}. {changed}"
    yield f"- **Cost**, off → on: {text['cost']}."
    yield from (f"- The two sides had different faults: {why}." for why in find_unfair_pairs(row, measurements))


def _format_faults(off: Sequence[Measurement]) -> str:
    kinds = sorted({injected.fault for measurement in off for injected in measurement.strikes})
    return f" ({', '.join(kinds)})" if kinds else ""


def find_witness_run(row: Row, measurements: Sequence[Measurement]) -> Measurement | None:
    """Return the first `off` run that has a description of its anomaly, or None."""
    return next(
        (measurement for measurement in _select_side(row, "off", measurements) if measurement.promised and measurement.witness), None
    )


def format_matrix_page(target: str, rows: Sequence[Row], measurements: Sequence[Measurement]) -> str:
    """Format the whole matrix as Markdown: a table for each cluster, then each pattern with its witness."""
    lines = [f"# The patterns of {target}", ""]
    for cluster in sorted({measurement.cluster for measurement in measurements}, key=_local_first):
        matching = [measurement for measurement in measurements if measurement.cluster == cluster]
        lines += [
            *format_matrix_table([row for row in rows if any(measurement.pattern == row.pattern for measurement in matching)], matching),
            "",
        ]
    for row in rows:
        if matching := select_pattern_results(row, measurements):
            lines += [f"## {row.pattern}", "", row.why, "", *format_pattern_results(row, matching), ""]
            lines += (
                [f"[The run]({example.run}/report.md). Source: {row.source}", ""] if (example := find_witness_run(row, matching)) else []
            )
    return "\n".join(lines)
