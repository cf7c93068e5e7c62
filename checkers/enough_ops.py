"""Checks that enough operations of each kind succeeded, with and without faults, and suggests how to get more.

A history in which almost nothing succeeded is valid under every model. The minimum counts come from the workload's `requires`. They are
compared with the history's outline: arrays with the time, process, function and type of each *line* (an invocation or a completion). A
*gap* is something that the run did not exercise (see `exercised.py`).
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from splitbrain.checkers.exercised import MORE_LOAD_HINT, NEVER, has_fixed_load, nodes_without_final
from splitbrain.checkers.gaps import Gap
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.timeline.intervals import FaultInterval, get_struck_nodes
from splitbrain.harness.core.error_words import reword_op_error
from splitbrain.harness.core.op import INVOKE, OK
from splitbrain.harness.core.protocols.checker_spec import Require
from splitbrain.harness.core.records.conditions import DeclaredConditions
from splitbrain.harness.core.util.formatting import shorten
from splitbrain.harness.core.verdicts.verdict import Reason
from splitbrain.harness.history.history import History

if TYPE_CHECKING:
    from splitbrain.harness.history.arrays.outline import Mask

MOSTLY_FAILED_RATIO = 10  # from this many attempts per success, the message quotes the last error
MAX_ERROR_CHARS = 200
CLIENT_BUG = re.compile(r"\(([^()]+, line \d+[^()]*)\)$")  # ends the error of an operation that failed in the user's own code


def find_missing_ops(
    history: History, context: CheckContext, declared: DeclaredConditions | None, intervals: Sequence[FaultInterval]
) -> Iterator[Gap]:
    """Yield a gap for each unmet requirement. `declared` is None for a run by an earlier release, whose rules then apply."""
    parts = _split_run(history, context, declared, intervals) if context.requires else []
    for require in context.requires:
        if require.where != "final":
            is_excused = declared is not None and len(parts) > 1 and _surrounds_total_outage(history, context, require, intervals)
            needed_parts = parts[1:] if is_excused else parts  # the first is the fault phase
            yield from (gap for part in needed_parts if (gap := _find_shortage(history, require, has_fixed_load(context), *part)))
        elif missing_nodes := nodes_without_final(require.f, require.per_node, history, context):
            yield Gap(Reason("no-final-read", f"no final {require.f} succeeded on {', '.join(missing_nodes)}"), essential=True)


def _surrounds_total_outage(history: History, context: CheckContext, require: Require, intervals: Sequence[FaultInterval]) -> bool:
    """Return whether the only fault took down every node with data, and enough operations succeeded both before and after it.

    Nothing can succeed during such a fault. What it tests is whether the earlier writes survive, and whether the system serves again.
    """
    faults = [interval for interval in intervals if not interval.skipped]
    if len(faults) != 1:
        return False
    fault = faults[0]
    if not fault.impact.silences or not fault.in_place or fault.end is None:
        return False
    if not context.servers or not get_struck_nodes(fault.value).issuperset(context.servers):
        return False
    outline = history.outline
    times = outline.time[outline.named(require.f) & outline.of_clients(OK)]
    return bool(min((times < fault.start).sum(), (times > fault.end).sum()) >= require.min_ok)


def mask_during(history: History, spans: Sequence[tuple[int, int]]) -> Mask:
    """Return a mask of the lines whose time is in one of the spans, both ends included."""
    import numpy as np

    time = history.outline.time
    # A time is inside a span if more spans have begun than ended by then. This holds even if spans overlap.
    begun = np.searchsorted(sorted(start for start, _ in spans), time, "right")
    during: Mask = begun > np.searchsorted(sorted(end for _, end in spans), time, "left")
    return during


def _split_run(
    history: History, context: CheckContext, declared: DeclaredConditions | None, intervals: Sequence[FaultInterval]
) -> list[tuple[Mask, str, str]]:
    """Split the run into the parts that each need successful operations. Return (mask of lines, description, hint) for each."""
    if declared is not None and (not context.faults or has_fixed_load(context)):
        return [(history.outline.process >= 0, "", MORE_LOAD_HINT)]
    in_fault_phase = mask_during(history, [(phase.start, phase.end - 1) for phase in context.phases if phase.name == "fault"])
    fault_part = (in_fault_phase, " in the fault phase", "increase --time-limit or --rate")
    sockets = declared.sockets if declared is not None else history.header.get("target") != "maelstrom"
    healthy_hint = "increase --healthy or --rate" if sockets else "increase --rate"
    if declared is None:
        return [fault_part, (~in_fault_phase, " outside the fault phase", healthy_hint)]
    faulty = mask_during(history, [(interval.start, interval.end or NEVER) for interval in intervals if not interval.skipped])
    return [fault_part, (~(in_fault_phase & faulty), " while no fault was in effect", healthy_hint)]


def _find_shortage(history: History, require: Require, fixed_load: bool, part: Mask, part_description: str, hint: str) -> Gap | None:
    """Return a gap if too few of the required operations succeeded in this part of the run."""
    outline = history.outline
    lines = outline.named(require.f) & part
    count = int((lines & outline.of_clients(OK)).sum())
    if count >= require.min_ok:
        return None
    tried = int((lines & outline.of_clients(INVOKE)).sum())
    error_text = _last_error(history, lines) if tried >= MOSTLY_FAILED_RATIO * max(count, 1) else ""
    detail = ""
    if (bug := CLIENT_BUG.search(error_text)) and not (outline.named(require.f) & outline.of_clients(OK)).any():
        detail, hint = f"{tried} attempted", f"fix {bug[1]}"  # the checker `stats` quotes the error
    elif error_text:
        if "timeout" in error_text.lower() and not fixed_load:  # more load would make it worse
            hint = "increase --op-timeout if the system is only slow"
        elif not count:
            hint = ""
        detail = f"{tried} attempted; last error: {shorten(reword_op_error(error_text), MAX_ERROR_CHARS)}"
    succeeded = f"only {count} {require.f} {'operation' if count == 1 else 'operations'} succeeded"
    if fixed_load and count:  # Maelstrom's rule: one success is enough
        return Gap(Reason("too-few-operations", succeeded, detail, hint))
    needed = "1 is" if fixed_load else f"{require.min_ok} are"
    headline = f"{succeeded}{part_description}, {needed} needed for a verdict"
    return Gap(Reason("too-few-operations", headline, detail, hint), essential=True, is_failing=bool(error_text))


def _last_error(history: History, lines: Mask) -> str:
    erred = (lines & history.outline.erred & (history.outline.process >= 0)).nonzero()[0]
    return " ".join(str(history.ops[int(erred[-1])].error).split()) if len(erred) else ""
