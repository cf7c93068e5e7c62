"""Classifies the results of the sweep (sweep.py): which missing elements are lost, which were late, and which were never read.

An element that a read misses is lost if no later read has it, and stale if one does. It is also lost if a node still lacks it in the run's
final reads, whatever other nodes return. A read that may have taken effect later counts as later, so a loss is never claimed in doubt.

An element is *known* once an add of it was acknowledged or a read returned it. The rules, for a known element:

    lost-write  a final read misses it; or some read misses it, and every read that has it had completed before that one was invoked
    stale-read  some read misses it, and it is not lost
    never-read  it was acknowledged, may not have been removed, is in no read, and no read was invoked after it was acknowledged
"""

from __future__ import annotations

from collections.abc import Collection, Hashable
from itertools import chain
from typing import NamedTuple

from splitbrain.checkers.set_full.operations import INFINITY, Read, SetOperations
from splitbrain.checkers.set_full.sessions import SessionViolation, find_session_violations
from splitbrain.checkers.set_full.sweep import Sweep
from splitbrain.harness.check.final_reads.final_state import ON_NO_NODE, ON_SOME_NODES

LOST, PHANTOM, RESURRECTED, DUPLICATE, STALE, NEVER_READ = (
    "lost-write", "phantom-element", "resurrected", "duplicate-element", "stale-read", "never-read",
)  # fmt: skip
SEVERITY = (LOST, PHANTOM, RESURRECTED, DUPLICATE, STALE, NEVER_READ)


class Finding(NamedTuple):
    """What is wrong with one element.

    known  the position from which it had to be present; 0 if that does not matter
    reads  the reads that show the problem, in order of invocation; of many that miss the element, the first and the last
    times  how many reads show it
    lasts  whether the problem persists: for a removed element, that it is in a final read or the last read; False for a stale read
    first  for a loss that a final read shows, the first read that misses it
    own    for a stale read, the session guarantees that it violates
    kind   for a loss that final reads show: on-no-node, or on-some-nodes if another node's final read has it
    is_undecided  for a stale read: no later read has the element, but it is not known to be lost
    """

    type: str
    element: Hashable
    known: int
    reads: tuple[Read, ...]
    times: int = 1
    lasts: bool = True
    first: Read | None = None
    own: tuple[SessionViolation, ...] = ()
    kind: str | None = None
    is_undecided: bool = False


def as_undecided(loss: Finding) -> Finding:
    """Return what is left of a loss if the element may still arrive: a stale read."""
    return loss._replace(type=STALE, lasts=False, kind=None, is_undecided=True)


def is_missing_without_acknowledgement(set_ops: SetOperations, finding: Finding) -> bool:
    """Return whether the finding is that reads miss an element, and all of them began before any acknowledgement of it."""
    if finding.type not in (LOST, STALE):
        return False
    last_miss = max(read.call for read in finding.reads)
    return all(add.ret > last_miss for add in set_ops.adds.get(finding.element, ()))


def classify_elements(set_ops: SetOperations, sweep: Sweep, final: Collection[Read]) -> list[Finding]:
    """Return all findings, with missing elements in the order in which they became known. `final` has each node's final read."""
    last_read_call = max((read.call for read in set_ops.reads), default=-1)
    at_end = {read.call for read in final} or {last_read_call}
    findings = [*_classify_missing(sweep, final)]
    findings += [Finding(PHANTOM, element, 0, (read,)) for element, read in sweep.phantoms.items()]
    findings += [Finding(RESURRECTED, element, 0, (read,), lasts=read.call in at_end) for element, read in sweep.resurrected.items()]
    findings += [Finding(DUPLICATE, element, 0, (read,)) for element, read in sweep.duplicates.items()]
    findings += [
        Finding(NEVER_READ, element, known, (), 0)
        for element, known in sweep.known.items()
        if known > last_read_call and element not in sweep.seen and element not in set_ops.removes
    ]
    return findings


def _classify_missing(sweep: Sweep, final: Collection[Read]) -> list[Finding]:
    last_seen = sweep.find_last_seen(frozenset(sweep.missing))
    missing_at_end = find_missing_at_end(sweep, final)
    on_some_node = (
        frozenset(missing_at_end).intersection(chain.from_iterable(read.elements for read in final)) if missing_at_end else missing_at_end
    )
    reads_name_nodes = all(read.node for read in final)
    findings = []
    for element, miss in sweep.missing.items():
        known = sweep.known[element]
        # A final read that misses the element makes it lost, even if other reads have it.
        if element in missing_at_end:
            kind = None if not reads_name_nodes else ON_SOME_NODES if element in on_some_node else ON_NO_NODE
            findings.append(Finding(LOST, element, known, tuple(missing_at_end[element]), miss.times, first=miss.first, kind=kind))
            continue
        # Otherwise it is lost only if every read that has it had completed before the last read that misses it began.
        lost = last_seen.get(element, -1) < miss.last.call
        reads = (miss.last,) if lost or miss.times == 1 else (miss.first, miss.last)
        findings.append(Finding(LOST if lost else STALE, element, known, reads, miss.times, lasts=lost))
    stale = [finding.element for finding in findings if finding.type == STALE]
    session_violations = find_session_violations(sweep.calls, stale) if stale else {}
    return [
        finding._replace(own=tuple(session_violations[finding.element]))
        if finding.type == STALE and finding.element in session_violations
        else finding
        for finding in findings
    ]


def find_missing_at_end(sweep: Sweep, final: Collection[Read]) -> dict[Hashable, list[Read]]:
    """Map each element to the final reads that must have it and do not."""
    missed_by: dict[Hashable, list[Read]] = {}
    for read in sorted(final, key=lambda read: read.call):
        for element in frozenset(sweep.missing).difference(read.elements):
            if sweep.known[element] < read.call and sweep.first_remove.get(element, INFINITY) > read.ret:
                missed_by.setdefault(element, []).append(read)
    return missed_by
