"""Enters a set's acknowledged elements into the account of writes, and counts those that appeared late.

The last final read of each node decides. Without final reads, an element is lost if a read misses it and no later read has it.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Sequence

from splitbrain.checkers.final_reads import is_eventual
from splitbrain.checkers.set_full.classify import LOST, STALE, Finding, as_undecided
from splitbrain.checkers.set_full.explanation import measure_staleness
from splitbrain.checkers.set_full.operations import INFINITY, Read
from splitbrain.checkers.set_full.sweep import Sweep
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.losses.moments import ReadResult, find_gaps
from splitbrain.harness.check.losses.write_account import NOT_READ, WriteAccount
from splitbrain.harness.core.verdicts.verdict import AtEnd, Reason
from splitbrain.harness.core.verdicts.write_doubts import INCOMPLETE
from splitbrain.harness.history.history import History

MISSED_EARLIER = Reason(INCOMPLETE, "they were missing when they were last read, and no final read succeeded")


class SetAccount:
    """The fates of the elements of a history's sets. `is_strict` says that no read may be stale."""

    def __init__(self, history: History, context: CheckContext, is_strict: bool) -> None:
        self.account = WriteAccount("adds", history, context)
        self._history, self._context, self._is_strict = history, context, is_strict
        self._expects_final_reads = context.is_run and not context.unfinished

    def add_sound(self, count: int, unread: Collection[int]) -> None:
        """Count the adds to sets without findings (keyed.py). `unread` are the acknowledgements of those without a final read."""
        if self._expects_final_reads:
            self.account.add_undecided(unread, NOT_READ)
            count -= len(unread)
        self.account.add_present(count)

    def settle(self, key: Hashable, sweep: Sweep, final: Collection[Read], findings: list[Finding]) -> list[Finding]:
        """Decide one set's elements, except those that may have been removed. Return its findings, in which none is lost in doubt."""
        set_ops, at_end = sweep.calls, self.account.at_end
        acks = {element: int(add.ret) for element, adds in set_ops.adds.items() for add in adds if add.ret < INFINITY}
        self.account.exempt([acks.pop(element) for element in set_ops.removes if element in acks])
        if final:
            lost, findings = self._settle_by_final_reads(key, sweep, acks, final, findings)
        else:
            lost, findings = self._settle_by_other_reads(sweep, acks, findings)
        if lost:
            reads = (ReadResult(read.call, read.ret, read.elements) for read in set_ops.reads)
            self.account.date(find_gaps(_find_first_adds(sweep, lost), reads))
        at_end.unacknowledged += sum(
            each.type == LOST and each.element not in acks and each.element not in set_ops.removes for each in findings
        )
        at_end.reads += len(set_ops.reads)
        _count_late(at_end, self._history, sweep, findings)
        return findings

    def _settle_by_final_reads(
        self, key: Hashable, sweep: Sweep, acks: dict[Hashable, int], final: Collection[Read], findings: list[Finding]
    ) -> tuple[Collection[Hashable], list[Finding]]:
        reads_begin = min(read.call for read in final)
        required = acks
        if max(acks.values(), default=-1) > reads_begin:
            required = {element: ack for element, ack in acks.items() if sweep.known[element] < reads_begin}
        # A node that still has a removed element is behind the others, not ahead of them.
        shown = {read.node or "": frozenset(read.elements).difference(sweep.calls.removes) for read in final}
        settled = self.account.settle(key, required, shown, self._context.nodes)
        self.account.add_present(sweep.calls.prefiltered)
        if settled.doubt is None:
            return settled.lost, findings
        if self._is_strict and settled.doubt.code != INCOMPLETE:  # even if they arrive, these reads were stale
            return settled.lost, [as_undecided(each) if each.type == LOST else each for each in findings]
        return settled.lost, [each for each in findings if each.type != LOST]

    def _settle_by_other_reads(
        self, sweep: Sweep, acks: dict[Hashable, int], findings: list[Finding]
    ) -> tuple[Collection[Hashable], list[Finding]]:
        account, set_ops = self.account, sweep.calls
        missed = {each.element: acks[each.element] for each in findings if each.type == LOST and each.element in acks}
        others = {element: ack for element, ack in acks.items() if element not in missed}
        if set_ops.reads:
            account.at_end.unread = sorted({*account.at_end.unread, *self._context.nodes})
        if self._expects_final_reads:
            account.add_undecided(others.values(), NOT_READ, set_ops.prefiltered)
        else:
            last_read = max((read.call for read in set_ops.reads), default=-1)
            account.add_present(set_ops.prefiltered + sum(sweep.known[element] < last_read for element in others))
        if self._expects_final_reads and missed and is_eventual(self._context.expected):
            account.add_undecided(missed.values(), MISSED_EARLIER)
            return (), [each for each in findings if each.type != LOST]
        account.add_lost(missed.values())
        return missed.keys(), findings


def _count_late(at_end: AtEnd, history: History, sweep: Sweep, findings: Sequence[Finding]) -> None:
    stale = [finding for finding in findings if finding.type == STALE]
    if not stale:
        return
    at_end.late += sum(not finding.is_undecided for finding in stale)
    at_end.late_reads += sweep.count_reads_missing({finding.element for finding in stale})
    if any(history.ops[finding.known].time for finding in stale):
        at_end.late_s = max(at_end.late_s or 0, *(round(measure_staleness(history, finding) / 1e9, 6) for finding in stale))


def _find_first_adds(sweep: Sweep, elements: Collection[Hashable]) -> dict[Hashable, tuple[int, int]]:
    """Map each element to the positions of the invocation and the completion of its first acknowledged add."""
    adds = ((element, min(sweep.calls.adds[element], key=lambda add: add.ret)) for element in elements)
    return {element: (add.call, int(add.ret)) for element, add in adds}
