"""Infer the order of a register's versions from several sources, and detect contradictions among them.

A register shows one version at a time, but ww and rw edges need to know which version replaced which. Each source yields claims "v precedes
v'". Invariant: a claim is either assumed by the user, or true in every history allowed by the models that the resulting anomaly rules out.

    initial            Null precedes every version. Always true.
    read-before-write  A transaction read v and wrote v'. True wherever G1c is forbidden, since v' -> ... -> v -> v' would be one.
                       Its ww edge is that wr edge itself; the readers of v precede the writer of v'.
    process            A process wrote v and later v'. True wherever G0-process is forbidden; anomalies get the suffix -process.
    realtime           The write of v completed before that of v' began. Likewise with G0-realtime and -realtime.

Every model that forbids an X-process forbids G0-process, and likewise for -realtime, so these four need no assumption. Elle's options add
three assumed sources, whose anomalies get no suffix:

    wfr-keys           the same claims as read-before-write
    sequential-keys    the order in which a process reads or writes values of the key, also within a transaction
    linearizable-keys  the same by real time

Assumed sources can contradict each other. For example, under sequential-keys a process that reads 1, 2, 1 claims both orders of 1 and 2.
This is reported as cyclic-versions, and the source is dropped for that key.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple

from splitbrain.checkers.rw_register.versions import Key, Versions, external_read, external_write
from splitbrain.checkers.transactions.components import strong_components
from splitbrain.checkers.transactions.txns import NEVER, UNSEEN, Txn
from splitbrain.harness.core.op import OK

WFR, SEQUENTIAL, LINEARIZABLE = "wfr-keys", "sequential-keys", "linearizable-keys"
ASSUMABLE = (WFR, SEQUENTIAL, LINEARIZABLE)
INITIAL, READ_BEFORE_WRITE, PROCESS_ORDER, REAL_TIME = "initial", "read-before-write", "process", "realtime"


class OrderClaim(NamedTuple):
    """A claim by `source` that version `before` (None for null) precedes `after`, as the transactions `first` and `second` show."""

    before: Hashable
    after: Hashable
    source: str
    first: Txn
    second: Txn


class CyclicVersions(NamedTuple):
    """A cycle of contradictory claims about one key; each claim begins with the version with which the previous one ends."""

    key: Hashable
    claims: list[OrderClaim]


def infer_assumed_claims(versions: Versions, key: Key, assumed: Sequence[str], contradictions: list[CyclicVersions]) -> list[OrderClaim]:
    """Return the claims of the assumed sources. A source that causes a cycle is dropped, and the cycle added to `contradictions`."""
    sources: dict[str, Callable[[Versions, Key], Iterable[OrderClaim]]] = {
        WFR: _wfr_claims,
        SEQUENTIAL: _sequential_claims,
        LINEARIZABLE: _linearizable_claims,
    }
    accepted: list[OrderClaim] = []
    for source in ASSUMABLE:
        if source not in assumed:
            continue
        accepted_pairs = {(claim.before, claim.after) for claim in accepted}
        new_claims: dict[tuple[Hashable, Hashable], OrderClaim] = {}
        for claim in sources[source](versions, key):
            if (claim.before, claim.after) not in accepted_pairs:
                new_claims.setdefault((claim.before, claim.after), claim)
        combined = [*accepted, *new_claims.values()]
        contradiction = _find_claim_cycle(key, combined)
        if contradiction is None:
            accepted = combined
        else:
            contradictions.append(CyclicVersions(key.name, contradiction))
    return accepted


def infer_read_write_claims(versions: Versions, key: Key) -> Iterator[OrderClaim]:
    """Yield a claim for each committed transaction that read one version of the key and then wrote another."""
    for _, txn in key.finals:
        read, written = external_read(txn, key.name), external_write(txn, key.name)
        if read is not UNSEEN and read is not None and read != written and key.committed_writer(read, versions.committed) is not None:
            yield OrderClaim(read, written, READ_BEFORE_WRITE, txn, txn)


def infer_process_claims(key: Key) -> Iterator[OrderClaim]:
    """Yield claims for the versions that one process wrote in succession."""
    sessions: dict[int, list[tuple[Hashable, Txn]]] = {}
    for value, txn in key.finals:
        sessions.setdefault(txn.process, []).append((value, txn))
    for session in sessions.values():
        session.sort(key=lambda known_version_or_unseen: known_version_or_unseen[1].call)
        for (before, first), (after, second) in _pair_with_acknowledged(session):
            yield OrderClaim(before, after, PROCESS_ORDER, first, second)


def infer_realtime_claims(key: Key) -> Iterator[OrderClaim]:
    """Yield claims for versions whose writers did not overlap and belong to different processes, omitting implied claims."""
    by_writer = {txn.number: value for value, txn in key.finals}
    for first, second in realtime_pairs([txn for _, txn in key.finals]):
        if first.process != second.process:
            yield OrderClaim(by_writer[first.number], by_writer[second.number], REAL_TIME, first, second)


def realtime_pairs(txns: Iterable[Txn]) -> Iterator[tuple[Txn, Txn]]:
    """Yield the pairs in which the first completed before the second was invoked, with no transaction wholly between them.

    This is the transitive reduction of real-time order, in O(n * concurrency).
    """
    events = [(txn.call, txn) for txn in txns]
    events += [(txn.ret, txn) for _, txn in list(events) if txn.ret != NEVER]
    events.sort(key=lambda event: event[0])
    # Sweep the events. Invariant: the frontier holds the completed transactions that no other completed one follows.
    frontier: list[Txn] = []
    for position, txn in events:
        if position == txn.call:
            for before in frontier:
                yield before, txn
        else:
            # Those that completed before this one was invoked now reach later ones through it.
            frontier = [before for before in frontier if before.ret > txn.call]
            frontier.append(txn)


def _pair_with_acknowledged(session: Sequence[tuple[Hashable, Txn]]) -> Iterator[tuple[tuple[Hashable, Txn], tuple[Hashable, Txn]]]:
    """Pair each version of a process with the last acknowledged one before it.

    A transaction with unknown outcome may take effect later, so it precedes nothing.
    """
    last_acknowledged: tuple[Hashable, Txn] | None = None
    for known_version_or_unseen in session:
        if last_acknowledged is not None:
            yield last_acknowledged, known_version_or_unseen
        if known_version_or_unseen[1].outcome == OK:
            last_acknowledged = known_version_or_unseen


def _wfr_claims(versions: Versions, key: Key) -> Iterator[OrderClaim]:
    for claim in infer_read_write_claims(versions, key):
        yield claim._replace(source=WFR)


def _txns_using_key(versions: Versions, key: Key) -> list[Txn]:
    """Return the committed transactions that read or wrote the key, in order of invocation."""
    numbers = {txn.number for _, txn in key.finals} | {txn.number for readers in key.readers.values() for txn in readers}
    return [versions.txns[number] for number in sorted(numbers)]


def _sequential_claims(versions: Versions, key: Key) -> Iterator[OrderClaim]:
    sessions: dict[int, list[_KeyAccess]] = {}
    for access in _list_accesses(versions, key):
        sessions.setdefault(access.txn.process, []).append(access)
    for session in sessions.values():
        yield from _successive_claims(session, SEQUENTIAL)


def _linearizable_claims(versions: Versions, key: Key) -> Iterator[OrderClaim]:
    return _successive_claims(_list_accesses(versions, key), LINEARIZABLE)


class _KeyAccess(NamedTuple):
    """The first and last version of a key that a transaction read or wrote; UNSEEN if there is none."""

    txn: Txn
    first: Hashable
    last: Hashable


def _list_accesses(versions: Versions, key: Key) -> list[_KeyAccess]:
    """Return the first and last version of the key for each transaction that uses it, in order of invocation."""

    # Aborted, intermediate and unwritten values are not versions, so no claim is made about them.
    def known_version_or_unseen(value: Hashable) -> Hashable:
        return value if value is None or key.committed_writer(value, versions.committed) is not None else UNSEEN

    accesses = []
    for txn in _txns_using_key(versions, key):
        read, written = external_read(txn, key.name), external_write(txn, key.name)
        accesses.append(
            _KeyAccess(
                txn,
                known_version_or_unseen(written if read is UNSEEN else read),
                known_version_or_unseen(read if written is UNSEEN else written),
            )
        )
    return accesses


def _successive_claims(accesses: Sequence[_KeyAccess], source: str) -> Iterator[OrderClaim]:
    """Yield the claims within each transaction and from it to its direct successors, omitting implied claims."""

    def end_position(txn: Txn) -> int:
        return NEVER if txn.outcome != OK else txn.call if source == SEQUENTIAL else txn.ret  # one process's calls never overlap

    targets = [access for access in accesses if access.first is not UNSEEN]
    calls = [access.txn.call for access in targets]
    for access in accesses:
        if access.last is UNSEEN:
            continue
        if access.first is not UNSEEN and access.first is not None and access.first != access.last:
            yield OrderClaim(access.first, access.last, source, access.txn, access.txn)
        # `earliest_end` is the first completion among the successors so far. Anything invoked after it is not a direct successor.
        earliest_end = NEVER
        for i in range(bisect_right(calls, end_position(access.txn)), len(targets)):
            target = targets[i]
            if target.txn.call > earliest_end:
                break
            if target.first != access.last:
                yield OrderClaim(access.last, target.first, source, access.txn, target.txn)
            earliest_end = min(earliest_end, end_position(target.txn))  # a transaction with a first version has a last one


def _find_claim_cycle(key: Key, claims: Sequence[OrderClaim]) -> list[OrderClaim] | None:
    """Return a shortest cycle of claims, or None. A claim that something precedes null is a contradiction by itself."""
    version_numbers: dict[Hashable, int] = {None: 0}
    for claim in claims:
        version_numbers.setdefault(claim.before, len(version_numbers))
        version_numbers.setdefault(claim.after, len(version_numbers))
    for claim in claims:
        if claim.after is None:
            return [claim]
    successors: list[list[int]] = [[] for _ in version_numbers]
    claim_of: dict[tuple[int, int], OrderClaim] = {}
    for claim in claims:
        pair = version_numbers[claim.before], version_numbers[claim.after]
        successors[pair[0]].append(pair[1])
        claim_of.setdefault(pair, claim)
    component = strong_components(successors)
    sizes: dict[int, int] = {}
    for number in component:
        sizes[number] = sizes.get(number, 0) + 1
    best: list[int] | None = None
    for start in range(len(version_numbers)):
        if sizes[component[start]] > 1:
            path = _shortest_cycle_through(successors, component, start)
            best = path if best is None or len(path) < len(best) else best
    return None if best is None else [claim_of[pair] for pair in pairwise([*best, best[0]])]


def _shortest_cycle_through(successors: Sequence[Sequence[int]], component: Sequence[int], start: int) -> list[int]:
    """Return a shortest cycle through `start`, whose component must have more than one vertex."""
    parent: dict[int, int] = {}
    frontier = [start]
    while True:
        reached: list[int] = []
        for vertex in frontier:
            for target in successors[vertex]:
                if target == start:
                    path = [vertex]
                    while path[-1] != start:
                        path.append(parent[path[-1]])
                    return path[::-1]
                if component[target] == component[start] and target not in parent:
                    parent[target] = vertex
                    reached.append(target)
        frontier = reached
