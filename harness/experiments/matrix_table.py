"""Formats the matrix as text, so that the terminal, the stored page and the documentation agree.

It works on measurements only: nothing is run or read here. `matrix.py` defines patterns, rows and their sides (off, on, near, broken).
"""

from __future__ import annotations

import statistics
from collections.abc import Callable, Collection, Iterator, Sequence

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


def format_matrix_row(row: Row, figures: Sequence[Measurement]) -> dict[str, str]:
    """Return a pattern's table row as {column: text}, summarizing all its runs."""
    off, on, near, broken = (_select_side(row, side, figures) for side in SIDES)
    first = [figure.first_s for figure in off if figure.promised and figure.first_s is not None]
    return {
        "pattern": row.pattern,
        "off": _format_anomalies(row, off)
        + (f", first after {statistics.median(first):.1f} s" if first else "")
        + _format_convergence(row, off),
        "on": f"valid in {_format_rate(on)}{_format_convergence(row, on)}" if on else NOT_YET,
        "near": f"{row.near_is}: {_format_anomalies(row, near)}" if row.near else "-",
        "broken": f"{row.broken.file}: {_format_anomalies(row, broken)}" if row.broken else "-",
        "cost": _format_cost(off, on),
        "why": row.why,
    }


def _select_side(row: Row, side: str, figures: Sequence[Measurement]) -> list[Measurement]:
    return [figure for figure in figures if (figure.pattern, figure.side) == (row.pattern, side)]


def _format_rate(figures: Sequence[Measurement]) -> str:
    return f"{sum(figure.promised for figure in figures)} of {len(figures)}"


def _format_anomalies(row: Row, figures: Sequence[Measurement]) -> str:
    names = sorted({name for figure in figures if figure.promised for name in figure.anomalies if name in row.expect})
    if not names and row.divergence and any(figure.still_apart for figure in figures):
        names = ["divergence"]
    return f"{', '.join(names) or 'nothing'} in {_format_rate(figures)}" if figures else NOT_YET


def _format_convergence(row: Row, figures: Sequence[Measurement]) -> str:
    """Describe whether the replicas converged, if the row is about divergence."""
    compared = [figure for figure in figures if figure.still_apart is not None]
    if not row.divergence or not compared:
        return ""
    if diverged := sum(bool(figure.still_apart) for figure in compared):
        return f"; replicas different for good in {diverged} of {len(compared)}"
    took = [figure.together_s for figure in compared if figure.together_s is not None]
    return f"; replicas equal {statistics.median(took):.2g} s after a heal" if took else "; replicas equal"


def _format_cost(off: Sequence[Measurement], on: Sequence[Measurement]) -> str:
    if not off or not on:
        return "-"

    def median_of(figures: Sequence[Measurement], name: str) -> float:
        return statistics.median(getattr(figure, name) or 0.0 for figure in figures)

    shown = [f"{name[:3]} {median_of(off, name):.1f} → {median_of(on, name):.1f} ms" for name in ("p50_ms", "p99_ms")]
    shown.append(f"{median_of(off, 'ok_per_s'):.0f} → {median_of(on, 'ok_per_s'):.0f} ok/s")
    if any(figure.messages_per_op for figure in [*off, *on]):
        shown.append(f"{median_of(off, 'messages_per_op'):.1f} → {median_of(on, 'messages_per_op'):.1f} messages an op")
    elif any(figure.files for figure in [*off, *on]):  # the nodes had sent no messages: a single node has no peers
        shown.append("no messages")
    return ", ".join(shown)


def find_unfair_pairs(row: Row, figures: Sequence[Measurement]) -> list[str]:
    """Describe each pair of `off` and `on` runs with the same seed that did not have the same faults."""
    on = {(figure.seed, figure.cluster): figure for figure in _select_side(row, "on", figures)}
    pairs = [
        (figure, on[figure.seed, figure.cluster]) for figure in _select_side(row, "off", figures) if (figure.seed, figure.cluster) in on
    ]
    return [f"seed {one.seed}: {why}" for one, other in pairs if (why := describe_fault_difference(one.strikes, other.strikes))]


def is_as_expected(rows: Sequence[Row], figures: Sequence[Measurement], sides: Collection[str] = SIDES) -> bool | None:
    """Return whether each requested side had its expected result at least once, and `on` always.

    Return None if a side has no verdict, or a pair of `off` and `on` runs was not a fair comparison.
    """
    as_expected: bool | None = True
    for row in rows:
        if {"off", "on"} <= {*sides} and find_unfair_pairs(row, figures):
            as_expected = None
        for side in [side for side in row.sides if side in sides]:
            matching = _select_side(row, side, figures)
            if side == "on" and any(figure.valid is False for figure in matching):
                return False
            good = (
                any(figure.promised for figure in matching)
                if side != "on"
                else bool(matching) and all(figure.promised for figure in matching)
            )
            if not good:
                # The side has failed only if all its runs have a clear verdict. Otherwise the answer stays open.
                if matching and all(figure.valid in (True, False) for figure in matching):
                    return False
                as_expected = None
    return as_expected


def format_matrix_table(rows: Sequence[Row], figures: Sequence[Measurement], named: Callable[[str], str] = str) -> Iterator[str]:
    """Yield the lines of the Markdown table, followed by the measurement conditions. The callback can turn a pattern's name into a link."""
    yield "| " + " | ".join(COLUMNS.values()) + " |"
    yield "|" + "---|" * len(COLUMNS)
    for row in rows:
        text = format_matrix_row(row, figures) | {"pattern": named(row.pattern)}
        yield "| " + " | ".join(text[name].replace("|", "\\|") for name in COLUMNS) + " |"
    yield ""
    yield format_matrix_conditions(figures)
    yield from (
        f"The two sides of {row.pattern} had different faults: {'; '.join(found)}."
        for row in rows
        if (found := find_unfair_pairs(row, figures))
    )


def format_matrix_conditions(figures: Sequence[Measurement]) -> str:
    """Describe the conditions under which the measurements were taken."""
    if not figures:
        return "No run yet."
    at_once, lag_ms = max(figure.at_once for figure in figures), statistics.median(figure.lag_ms for figure in figures)
    parallelism = f"up to {at_once} at once on one machine" if at_once > 1 else "one after the other"
    clusters = " and ".join(sorted({figure.cluster for figure in figures}))
    return f"{len(figures)} runs on {clusters}, {parallelism}; the harness itself was {lag_ms:.1f} ms late at most in 99 of 100 ops."


def select_pattern_results(row: Row, figures: Sequence[Measurement]) -> list[Measurement]:
    """Return the pattern's measurements from one cluster, preferring local: latencies of different clusters cannot be pooled."""
    matching = [figure for figure in figures if figure.pattern == row.pattern]
    where = min((figure.cluster for figure in matching), key=_local_first, default="")
    return [figure for figure in matching if figure.cluster == where]


def _local_first(cluster: str) -> tuple[bool, str]:
    return cluster != "local", cluster


def format_pattern_results(row: Row, figures: Sequence[Measurement]) -> Iterator[str]:
    """Yield the results of one pattern as a Markdown list, with a witness."""
    text, off, on = format_matrix_row(row, figures), _select_side(row, "off", figures), _select_side(row, "on", figures)
    yield f"- **Off**: {text['off']}."
    if example := find_witness_run(row, figures):
        yield f"  Seed {example.seed}: {example.witness.rstrip('.')}."
    yield f"- **On**, under the same faults{_format_faults(off)}: {text['on']}."
    loaded, always = ({name for figure in side for name in figure.files} for side in (on, off))
    if loaded and always:
        only = ", ".join(f"`{name}.py`" for name in sorted(loaded - always))
        yield f"  Only here did the nodes load {only}." if only else "  The nodes loaded the same files: the switch is a value."
    if row.near:
        yield f"- **With the most similar pattern instead**, {text['near']}."
    if row.broken:
        changed = f"The line `{row.broken.line}` was replaced by `{row.broken.into}`."
        yield f"- **With one line of the pattern broken**, {text['broken']}. {changed}"
    yield f"- **Cost**, off → on: {text['cost']}."
    yield from (f"- The two sides had different faults: {why}." for why in find_unfair_pairs(row, figures))


def _format_faults(off: Sequence[Measurement]) -> str:
    kinds = sorted({strike.fault for figure in off for strike in figure.strikes})
    return f" ({', '.join(kinds)})" if kinds else ""


def find_witness_run(row: Row, figures: Sequence[Measurement]) -> Measurement | None:
    """Return the first `off` run that has a description of its anomaly, or None."""
    return next((figure for figure in _select_side(row, "off", figures) if figure.promised and figure.witness), None)


def format_matrix_page(target: str, rows: Sequence[Row], figures: Sequence[Measurement]) -> str:
    """Format the whole matrix as Markdown: a table for each cluster, then each pattern with its witness."""
    lines = [f"# The patterns of {target}", ""]
    for cluster in sorted({figure.cluster for figure in figures}, key=_local_first):
        matching = [figure for figure in figures if figure.cluster == cluster]
        lines += [*format_matrix_table([row for row in rows if any(figure.pattern == row.pattern for figure in matching)], matching), ""]
    for row in rows:
        if matching := select_pattern_results(row, figures):
            lines += [f"## {row.pattern}", "", row.why, "", *format_pattern_results(row, matching), ""]
            lines += (
                [f"[The run]({example.run}/report.md). Source: {row.source}", ""] if (example := find_witness_run(row, matching)) else []
            )
    return "\n".join(lines)
