"""Words the loss of a row, always with its total and its span of time."""

from __future__ import annotations

from splitbrain.harness.check.assessed_row import has_lost_first_writes
from splitbrain.harness.check.losses.write_account import may_hide_loss
from splitbrain.harness.core.durations import format_upper_bound
from splitbrain.harness.store.assessed_rows import AssessedRow
from splitbrain.harness.store.results import Results

NO_LOSS, NO_LOSS_BY_CHANCE = "none", "none this time"


def format_loss_cell(row: AssessedRow, own: Results) -> str:
    """Return the table's cell, as in `578 of 2,100, 3.1 s of writes`."""
    if row.lost is None:
        return "unknown"
    partly = sum(counts.on_some_nodes for counts in own.at_end)
    if not row.lost and partly:
        return f"some nodes lack {partly:,} of {_count_acknowledged(own):,}"
    if not row.lost:
        return NO_LOSS_BY_CHANCE if row.risks else NO_LOSS
    text = format_share(row, own)
    if span := format_span(row, own):
        text += f", {span}"
    return f"{text}; some nodes lack {partly:,} more" if partly else text


def format_share(row: AssessedRow, own: Results) -> str:
    """Return how many writes a row has lost out of how many, as in `837 of 837`."""
    share = f"{row.lost or 0:,} of {_count_acknowledged(own):,}"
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
    if row.lost == _count_acknowledged(own):
        return f"all {time} of writes"
    bursts = [burst for counts in own.at_end for loss in counts.lost for burst in loss.bursts]
    if len(bursts) == 1 and bursts[0].is_initial:
        return f"the first {time}"
    return f"{time} of writes"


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
