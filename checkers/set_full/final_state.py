"""Counts where a set's acknowledged elements are at the end: on no node, on only some nodes, or on all of them but late.

There is a finding for each element, but users want to know how many are gone and which node lacks which. The last final read of each node
decides. A history file has no final phase, so there an element is gone if no later read has it.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Sequence

from splitbrain.checkers.set_full.classify import LOST, STALE, Finding
from splitbrain.checkers.set_full.explanation import measure_staleness
from splitbrain.checkers.set_full.operations import INFINITY, Read
from splitbrain.checkers.set_full.sweep import Sweep
from splitbrain.harness.check.losses import Gap, ReadResult, find_gaps
from splitbrain.harness.core.verdict import AtEnd
from splitbrain.harness.history.history import History


def count_at_end(
    at_end: AtEnd, history: History, sweep: Sweep, final: Collection[Read], findings: Sequence[Finding], nodes: Sequence[str]
) -> list[Gap]:
    """Add one set's counts to `at_end`, and return when the elements that are on no node disappeared.

    Only elements that must be present count: those acknowledged before the reads began, with no remove that may have happened. `nodes` are
    all the nodes that should have been read.
    """
    set_ops = sweep.calls
    if not set_ops.reads:
        return []
    acked = {element for element, adds in set_ops.adds.items() if adds[0].ret < INFINITY or any(add.ret < INFINITY for add in adds)}
    acked.difference_update(set_ops.removes)
    lost = {finding.element for finding in findings if finding.type == LOST and finding.element not in set_ops.removes}
    reads_begin = min(read.call for read in final) if final else max(read.call for read in set_ops.reads)
    required = {element for element in acked if sweep.known[element] < reads_begin}
    if final:
        # A node that still has a removed element is behind the others, not ahead of them.
        shown = {read.node or "": frozenset(read.elements).difference(set_ops.removes) for read in final}
        gone = at_end.add(required, shown, nodes)
    else:
        gone = frozenset(lost & required)
        at_end.acknowledged += len(required)
        at_end.on_no_node += len(gone)
        at_end.unread = sorted({*at_end.unread, *nodes})
    at_end.acknowledged += set_ops.prefiltered
    at_end.unacknowledged += len(lost - acked)
    stale = [finding for finding in findings if finding.type == STALE]
    at_end.reads += len(set_ops.reads)
    if stale:
        at_end.late += len(stale)
        at_end.late_reads += sweep.count_reads_missing({finding.element for finding in stale})
        if any(history.ops[finding.known].time for finding in stale):
            at_end.late_s = max(at_end.late_s or 0, *(round(measure_staleness(history, finding) / 1e9, 6) for finding in stale))
    return (
        find_gaps(_find_first_adds(sweep, gone), (ReadResult(read.call, read.ret, read.elements) for read in set_ops.reads)) if gone else []
    )


def _find_first_adds(sweep: Sweep, elements: Collection[Hashable]) -> dict[Hashable, tuple[int, int]]:
    """Map each element to the positions of the invocation and the completion of its first acknowledged add."""
    adds = ((element, min(sweep.calls.adds[element], key=lambda add: add.ret)) for element in elements)
    return {element: (add.call, int(add.ret)) for element, add in adds}
