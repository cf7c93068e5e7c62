"""Finds when each node was primary, from a run's polls and its faults.

Polls give the periods in which a node claimed the role. They notice a death late, or not at all if the restart is quick, so the times in
which a fault kept the node down are cut out. Terms overlap if several nodes claimed the role, and leave a gap if none did.

Runs of earlier releases recorded no claims, so these are inferred from the polls that found a change.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from splitbrain.harness.check.timeline.intervals import FaultInterval, get_affected_nodes
from splitbrain.harness.check.timeline.primary_polls import Claim, Poll, Polls, Term

POLL_PERIOD_NS = 600_000_000  # from one poll's answer to the next


def find_primary_terms(polls: Polls, intervals: Sequence[FaultInterval]) -> list[Term]:
    """Return all terms, in order of their start."""
    claims = polls.claims or list(_infer_claims(polls.seen))
    silencing: dict[str, list[FaultInterval]] = {}
    for fault in intervals:
        if fault.in_place and not fault.unverified and fault.impact.silences:
            for node in get_affected_nodes(fault.value):
                silencing.setdefault(node, []).append(fault)
    terms = [term for claim in claims for term in _cut_out_faults(claim, silencing.get(claim.term.node, []))]
    return sorted(terms, key=lambda term: (term.start, term.node))


def list_primaries_at(terms: Sequence[Term], time: int) -> list[str]:
    """Return the nodes that were primary at this time, the newest last."""
    return list(dict.fromkeys(term.node for term in terms if term.start <= time and (term.end is None or time <= term.end)))


def _infer_claims(polls: Sequence[Poll]) -> Iterator[Claim]:
    starts: dict[str, int] = {}
    time = 0
    for poll in polls:
        time = poll.time
        last_seen = time - round(poll.unseen_s * 1e9)
        for node in sorted(starts.keys() - poll.primaries):
            yield Claim(Term(node, starts.pop(node), min(time, last_seen + POLL_PERIOD_NS)), last_seen)
        for node in sorted(poll.primaries):
            starts.setdefault(node, time)
    for node, start in starts.items():
        yield Claim(Term(node, start, None), time)


def _cut_out_faults(claim: Claim, faults: Sequence[FaultInterval]) -> Iterator[Term]:
    """Yield the parts of a claim in which none of these faults kept its node down."""
    node, start, end = claim.term
    for fault in faults:
        down_from, heal_began = fault.certain
        # A node may answer before its heal, or its restart, is recorded as complete.
        may_answer_from = fault.start if fault.over else heal_began
        if may_answer_from is not None and may_answer_from < claim.term.start:
            continue
        if end is not None and end <= down_from:
            continue
        if start < down_from:
            yield Term(node, start, down_from)
        if fault.end is None:
            return
        keeps_role = fault.impact.state == "paused" and end is None  # it forgot nothing, and no other node ever took over
        if claim.last_seen < fault.end and not keeps_role:
            return
        start = max(start, fault.end)
    yield Term(node, start, end)
