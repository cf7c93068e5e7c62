"""Finds when each node was primary, from a run's polls and its faults.

Polls give the periods in which a node claimed the role. They notice a death late, or not at all if the restart is quick, so the times in
which a fault kept the node down are cut out. Terms overlap if several nodes claimed the role, and leave a gap if none did.

Runs of earlier releases have only `primary-changed`, which is not emitted while no node claims the role. Its `unseen_s` says how long ago
the previous claimants were last seen.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from splitbrain.harness.check.timeline.intervals import SILENCING_KINDS, FaultInterval, get_affected_nodes

TERM_BEGAN, TERM_ENDED = "term-began", "term-ended"  # events with `node` and `at`; the latter also has `last_seen`
POLL_PERIOD_NS = 600_000_000  # from one poll's answer to the next
Events = Sequence[Mapping[str, Any]]


class Term(NamedTuple):
    """A period in which a node was primary, in ns since the start of the run. `end` is None if it lasted to the end."""

    node: str
    start: int
    end: int | None


class _Claim(NamedTuple):
    """A term as the polls saw it. `last_seen` is the latest time at which it is known to have stood."""

    term: Term
    last_seen: float


def find_primary_terms(events: Events, intervals: Sequence[FaultInterval]) -> list[Term]:
    """Return all terms, in order of their start."""
    claims = list(_read_claims(events)) or list(_infer_claims(events))
    silencing: dict[str, list[FaultInterval]] = {}
    for fault in intervals:
        if fault.in_place and not fault.unverified and fault.kind in SILENCING_KINDS:
            for node in get_affected_nodes(fault.value):
                silencing.setdefault(node, []).append(fault)
    terms = [term for claim in claims for term in _cut_out_faults(claim, silencing.get(claim.term.node, []))]
    return sorted(terms, key=lambda term: (term.start, term.node))


def list_primaries_at(terms: Sequence[Term], time: int) -> list[str]:
    """Return the nodes that were primary at this time, the newest last."""
    return list(dict.fromkeys(term.node for term in terms if term.start <= time and (term.end is None or time <= term.end)))


def _read_claims(events: Events) -> Iterator[_Claim]:
    starts: dict[str, int] = {}
    for event in events:
        if event.get("event") == TERM_BEGAN:
            starts[event["node"]] = event["at"]
        elif event.get("event") == TERM_ENDED and event["node"] in starts:
            yield _Claim(Term(event["node"], starts.pop(event["node"]), event["at"]), event["last_seen"])
    for node, start in starts.items():
        yield _Claim(Term(node, start, None), float("inf"))


def _infer_claims(events: Events) -> Iterator[_Claim]:
    starts: dict[str, int] = {}
    time = 0
    for event in events:
        if event.get("event") != "primary-changed":
            continue
        time = event.get("time", 0)
        last_seen = time - round(event.get("unseen_s", 0) * 1e9)
        for node in sorted(starts.keys() - event["primaries"]):
            yield _Claim(Term(node, starts.pop(node), min(time, last_seen + POLL_PERIOD_NS)), last_seen)
        for node in event["primaries"]:
            starts.setdefault(node, time)
    for node, start in starts.items():
        yield _Claim(Term(node, start, None), time)


def _cut_out_faults(claim: _Claim, faults: Sequence[FaultInterval]) -> Iterator[Term]:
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
        keeps_role = fault.kind == "pause" and end is None  # it forgot nothing, and no other node ever took over
        if claim.last_seen < fault.end and not keeps_role:
            return
        start = max(start, fault.end)
    yield Term(node, start, end)
