"""Words the loss of a row, with its total and its span of time."""

from __future__ import annotations

from splitbrain.harness.check.assessed_row import find_main_cost, has_lost_first_writes
from splitbrain.harness.check.losses.write_account import may_hide_loss
from splitbrain.harness.core.settings.durations import format_upper_bound
from splitbrain.harness.store.assessed_rows import AssessedRow
from splitbrain.harness.store.results import Results

NO_LOSS, NO_LOSS_BY_CHANCE = "none", "none this time"


def format_loss_cell(row: AssessedRow, own: Results) -> str:
    """Return the table's cell, as in `578 of 2,100`."""
    if row.lost is None:
        return "unknown"
    if row.lost:
        return format_share(row, own)
    if partly := _count_partly_lost(own):
        return f"some nodes lack {partly:,}"
    return NO_LOSS_BY_CHANCE if row.risks else NO_LOSS


def describe_loss_figures(row: AssessedRow, own: Results) -> list[str]:
    """Return a clause for each figure of a loss that its cell leaves out."""
    clauses = []
    if row.lost and (span := format_span(row, own)):
        clauses.append(f"the loss spans {span}")
    if partly := _count_partly_lost(own):
        clauses.append(f"some nodes lack {partly:,}{' more' if row.lost else ''} of the {_count_acknowledged(own):,} writes")
    return clauses


def _count_partly_lost(own: Results) -> int:
    """Return how many writes only some of the nodes have."""
    return sum(counts.on_some_nodes for counts in own.at_end)


def format_share(row: AssessedRow, own: Results) -> str:
    """Return how many writes a row has lost out of how many, as in `837 of 837`."""
    total = row.lost if has_lost_all_before(row, own) else _count_acknowledged(own)
    share = f"{row.lost or 0:,} of {total:,}"
    if any(map(may_hide_loss, own.at_end)):
        share = f"at least {share}"
    if any(counts.on_no_node and counts.of == "keys" for counts in own.at_end):  # only the last write of each can be missed
        share += " keys"
    return share


def format_span(row: AssessedRow, own: Results) -> str:
    """Return the time in which the lost writes were acknowledged, as in `3.1 s of writes`; "" if that is not known."""
    seconds = _measure_span(row, own)
    if seconds is None:
        return ""
    time = f"{format_upper_bound(seconds).removesuffix('.0')} s"
    is_all = row.lost == _count_acknowledged(own) or has_lost_all_before(row, own)
    return f"all {time} of writes" if is_all else f"{time} of writes"


def has_lost_all_before(row: AssessedRow, own: Results) -> bool:
    """Return whether a row has lost exactly the writes from before its outage. Those that followed would only dilute its total."""
    bursts = [burst for counts in own.at_end for loss in counts.lost for burst in loss.bursts]
    cost = find_main_cost(own)
    if len(bursts) != 1 or cost is None or cost.writes is None or not cost.writes.down_s:
        return False
    (burst,) = bursts
    return burst.is_initial and burst.count == row.lost and cost.writes.from_s <= burst.to_s < cost.writes.to_s


def rank_loss(row: AssessedRow, own: Results) -> tuple[bool, int]:
    """Return a key that is greater for a worse loss. One that reaches back to the first write is limited only by the test's length."""
    return bool(row.lost) and has_lost_first_writes(own), row.lost or 0


def _count_acknowledged(own: Results) -> int:
    return sum(counts.acknowledged for counts in own.at_end if counts.on_no_node or counts.on_some_nodes)


def _measure_span(row: AssessedRow, own: Results) -> float | None:
    if row.loss_s is not None:  # the figure that --max-loss limits
        return row.loss_s
    times = [time for counts in own.at_end for loss in counts.lost for time in loss.acknowledged_s]
    return max(times) - min(times) if times else None
