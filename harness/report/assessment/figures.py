"""Words the figures of a row that its cells leave out, since each of those holds only one."""

from __future__ import annotations

from collections.abc import Iterator

from splitbrain.harness.check.assessed_row import find_main_cost
from splitbrain.harness.core.util.formatting import join_with_and
from splitbrain.harness.report.assessment.losses import describe_loss_figures
from splitbrain.harness.report.assessment.rows import NAMED_ANOMALIES, format_brief_time, format_seconds, waits_for_end, waits_for_node
from splitbrain.harness.report.fault_costs import MAX_UNSTATED_PRECISION_S
from splitbrain.harness.store.assessed_rows import AssessedRow
from splitbrain.harness.store.results import Results


def describe_further_figures(row: AssessedRow, own: Results) -> str:
    """Return them as one unescaped sentence, or "" if the cells say it all."""
    return "; ".join([*_describe_outage(row, own), *describe_loss_figures(row, own), *_describe_anomalies(row), *_describe_recovery(row)])


def _describe_outage(row: AssessedRow, own: Results) -> Iterator[str]:
    cost = find_main_cost(own)
    if cost is None or (outage := cost.writes) is None:
        return
    if outage.keys:
        yield "only some keys were down"
    if not outage.ended:
        yield f"writes had been down for {format_seconds(outage.down_s)} when the load ended"
    if waits_for_node(row) or waits_for_end(row):  # the run has chosen how long that was
        return
    if outage.ended and outage.precision_s > MAX_UNSTATED_PRECISION_S:
        yield f"the outage was {format_seconds(outage.down_s)}, give or take {format_seconds(outage.precision_s)}"
    if outage.others_s >= MAX_UNSTATED_PRECISION_S:
        yield f"with the shorter outages, writes were down for {format_seconds(outage.down_s + outage.others_s)}"


def _describe_anomalies(row: AssessedRow) -> Iterator[str]:
    if row.two_primaries_remain:
        yield "two primaries to the end"
    elif row.two_primaries_s:
        yield f"two primaries for {format_brief_time(row.two_primaries_s)}"
    if row.stale_reads and row.stale_s is not None:
        yield f"reads were up to {format_brief_time(row.stale_s)} stale"
    yield from dict.fromkeys(NAMED_ANOMALIES[finding.type] for finding in row.findings if finding.type in NAMED_ANOMALIES)


def _describe_recovery(row: AssessedRow) -> Iterator[str]:
    if row.left_down:
        yield f"Docker would not start {join_with_and(row.left_down)}"
    if row.not_recovered:
        yield f"{join_with_and(row.not_recovered)} never recovered"
