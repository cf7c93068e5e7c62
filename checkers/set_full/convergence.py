"""Judges the end of a set whose file has no final reads. Its replicas had no deadline, so stale cannot always be told from lost."""

from __future__ import annotations

from splitbrain.checkers.final_reads import doubt_closing_read, find_closing_reads, is_eventual, keep_last_of_each
from splitbrain.checkers.set_full.classify import LOST, RESURRECTED, Finding, find_missing_at_end
from splitbrain.checkers.set_full.operations import Read, show
from splitbrain.checkers.set_full.sweep import Sweep
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.verdicts.verdict import Reason


def judge_convergence(sweep: Sweep, findings: list[Finding], context: CheckContext) -> tuple[list[Finding], Reason | None]:
    """Return the findings without the losses that are in doubt, and why it is unknown whether the replicas converged, or None."""
    set_ops = sweep.calls
    closing = find_closing_reads(set_ops.reads, set_ops.iter_change_ends())
    doubts = [(reads[0], f"lacks {show(element)}") for element, reads in find_missing_at_end(sweep, closing).items()]
    last_reads = keep_last_of_each(set_ops.reads)
    missed_by = find_missing_at_end(sweep, last_reads)
    judged = []
    for finding in findings:
        if finding.type == RESURRECTED and finding.reads[0] in closing:
            doubts.append((finding.reads[0], f"still has {show(finding.element)}"))
        # Unless every reader missed it in the end, some replica may still pass it on.
        if finding.type == LOST and is_eventual(context.expected) and len(missed_by.get(finding.element, ())) < len(last_reads):
            doubts.append((finding.reads[-1], f"lacks {show(finding.element)}"))
        else:
            judged.append(finding)
    return judged, _explain(doubts, context)


def _explain(doubts: list[tuple[Read, str]], context: CheckContext) -> Reason | None:
    if not doubts:
        return None
    read, what = min(doubts, key=lambda doubt: (doubt[0].call, doubt[1]))
    return doubt_closing_read(f"the last read of process {read.process} (#{read.call}) {what}", context)
