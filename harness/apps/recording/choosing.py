"""Chooses what to test: one request of each kind, and the pairs of requests that may disturb each other.

Two requests can end as no serial order does only if they conflict twice (conflicts.py): each sees what the other writes, or one sees the
other's writes in two steps. Code that many routes share, such as that of a session, makes all their requests conflict. So the same
statements on the same columns are raced only in the first few pairs that have them. The number of likely pairs grows no faster than that
of the requests, so that their scope can be completed in CI.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from itertools import combinations, product
from typing import NamedTuple

from splitbrain.harness.apps.recording.conflicts import Sighting, WrittenRow, describe_row, find_sightings
from splitbrain.harness.apps.recording.recorded import RecordedRequest
from splitbrain.harness.apps.recording.replaying import has_late_work
from splitbrain.harness.apps.recording.watching import SAFE_METHODS
from splitbrain.harness.apps.scenarios.tracker import ChangeTracker, Ledger, RowId
from splitbrain.harness.apps.verdict.accesses import share_table, takes_lock
from splitbrain.harness.apps.verdict.facts import Place, collect_facts
from splitbrain.harness.apps.verdict.scope import Stage
from splitbrain.harness.store.trials import Change, Message, normalize_table

MAX_CANDIDATES = 3  # for one kind of pair
MAX_COMPARED = 40  # pairs of requests of two kinds, the nearest first
LIKELY_ALIKE, MAX_ALIKE = 3, 10  # pairs with the same conflict: so many are among the likely races, and so many are raced at all
MIN_LIKELY_PAIRS = 25  # with more kinds of request, there is one likely pair for each
LATE_PAIR_COST = 5  # a pair with late work counts as so many, since each of its trials waits for seconds
TableId = tuple[str, str]  # service and table


class Link(IntEnum):
    """Why two requests are a pair, the likeliest first."""

    SAME_ROW = 0  # or one was refused, and the other may have taken the last item
    REMOVED_PARENT = 1
    SAME_ROUTE = 2
    MUTUAL = 3  # each sees what the other writes: write skew, or a cache that is filled while its source changes
    TWO_LOOKS = 4  # one may see the other half done
    ONE_LOOK = 5  # every race is a serial order, as far as the messages show


class Kind(NamedTuple):
    """What requests have in common if one can be tested for all: for updates the columns, and otherwise the tables."""

    route: str
    shape: str
    places: frozenset[Place]


@dataclass(eq=False)
class Footprint:
    """What a recorded request did.

    written  the rows that it changed
    parents  the rows to which their foreign keys refer
    model    for a refused request, one on its route that wrote; it shows what this one may do when it succeeds
    """

    request: RecordedRequest
    kind: Kind
    written: dict[RowId, WrittenRow] = field(default_factory=dict)
    parents: set[RowId] = field(default_factory=set)
    is_read: bool = False
    model: Footprint | None = None

    @property
    def is_refused(self) -> bool:
        """True if it may write from another state, although it did not in the recording."""
        request = self.request
        return request.is_refused or (self.is_read and request.method not in SAFE_METHODS and request.answer.outcome == "refused")


Candidate = tuple[Footprint, Footprint]  # the earlier request first


class Pair(NamedTuple):
    """Two kinds of request, as the nearest few of them. Its races begin at `stage`, which is None if other pairs stand for it."""

    candidates: list[Candidate]
    link: Link
    stage: Stage | None

    def list_routes(self) -> list[str]:
        """Return the routes of its two requests."""
        return [each.kind.route for each in self.candidates[0]]


class Signature(NamedTuple):
    """What a conflict has in common with those of other pairs if the same code causes them."""

    table: TableId
    statements: frozenset[str]  # the reads
    changed_columns: frozenset[frozenset[str]]  # of each written row
    locks: frozenset[str]


class Conflict(NamedTuple):
    """What each of two requests sees of the other's writes to one table, and what that has in common with the same in other pairs."""

    table: TableId
    sightings: list[tuple[Footprint, Footprint, Sighting]]  # the reader, the writer, and what the first sees
    signature: Signature
    has_same_row: bool


def measure_footprint(request: RecordedRequest, tracker: ChangeTracker, list_sends: Callable[[RecordedRequest], list[Change]]) -> Footprint:
    """Return the footprint of a request that writes, or that was refused on a route that does."""
    written, parents, places = dict[RowId, WrittenRow](), set[RowId](), set(list_own_places(list_sends(request)))
    for row_id, row in request.ledger.rows.items():
        if own := list_own_places(tracker.list_changes(Ledger(given=None, rows={row_id: row}))):
            places |= {place if place.action == "update" else place.rows for place in own}
            service, values = row_id[0], row.after or row.before or {}
            schema = tracker.stores[service].describe_table(row.table)
            written[row_id] = describe_row(request, service, row, schema)
            parents |= {(service, target, str(values[column])) for column, target in schema.references.items() if values.get(column)}
    return Footprint(request, Kind(request.route, request.shape, frozenset(places)), written, parents)


def measure_reads(requests: Sequence[RecordedRequest]) -> list[Footprint]:
    """Return the footprints of the requests that change nothing. Of those that send the same statements and values, one is enough."""
    distinct: dict[object, Footprint] = {}
    for request in requests:
        footprint = Footprint(request, Kind(request.route, request.shape, frozenset()), is_read=True)
        if request.answer.outcome == "ok" or footprint.is_refused:
            sent = tuple((message.point, message.statement, tuple(message.words or ())) for message in request.messages)
            distinct.setdefault((footprint.kind, sent), footprint)
    return list(distinct.values())


def list_own_places(changes: Sequence[Change]) -> list[Place]:
    """Return where changes are, except jobs, and those that the idle application makes too."""
    return [place for place in collect_facts(changes) if not place.is_job and (place.is_linked or place.action == "send")]


def group_requests(footprints: Sequence[Footprint]) -> dict[Kind, list[Footprint]]:
    """Return the requests that write, by kind, in the order of the recording."""
    groups: dict[Kind, list[Footprint]] = {}
    for each in footprints:
        if not (each.request.is_refused or each.is_read):
            groups.setdefault(each.kind, []).append(each)
    return groups


def list_pairs(footprints: Sequence[Footprint]) -> list[Pair]:
    """Return the kinds of pair, the likeliest first."""
    usable = [each for each in footprints if not each.request.problem]
    models = {each.kind.route: each for each in reversed(usable) if each.written and not each.is_refused}
    for each in usable:
        each.model = models.get(each.kind.route) if each.is_refused else None
    found: dict[tuple[frozenset[Kind], bool], list[tuple[Link, Candidate, list[Conflict]]]] = {}
    for candidate in _list_candidates(usable):
        conflicts = _find_conflicts(*candidate)
        if (link := _choose_link(*candidate, conflicts)) is not None:
            kinds = frozenset(each.kind for each in candidate), link is Link.SAME_ROUTE
            found.setdefault(kinds, []).append((link, candidate, conflicts))
    for ranked in found.values():
        ranked.sort(key=lambda each: (each[0], _measure_distance(each[1])))
    pairs, raced = [], Counter[object]()
    for ranked in sorted(found.values(), key=lambda each: (each[0][0], _measure_distance(each[0][1]))):
        link, candidate, conflicts = ranked[0]
        candidates = [each[1] for each in ranked if each[0] <= max(link, Link.MUTUAL)]
        pairs.append(Pair(candidates[:MAX_CANDIDATES], link, _choose_stage(candidate, conflicts, raced)))
    return _limit_likely(pairs, max(MIN_LIKELY_PAIRS, len(group_requests(usable))))


def _limit_likely(pairs: Sequence[Pair], limit: int) -> list[Pair]:
    """Leave the likely pairs beyond a limit to the next stage. Any two routes get their first pair before others get a second one."""
    turns, counts = dict[int, int](), Counter[frozenset[str]]()
    for position, pair in enumerate(pairs):
        if pair.stage is Stage.LIKELY_RACE:
            routes = frozenset(pair.list_routes())
            turns[position] = counts[routes]
            counts[routes] += 1
    deferred, room = set(), limit
    for position in sorted(turns, key=turns.__getitem__):
        is_late = any(has_late_work(each.request) for each in pairs[position].candidates[0])
        cost = LATE_PAIR_COST if is_late else 1
        if cost <= room:
            room -= cost
        else:
            deferred.add(position)
    return [pair._replace(stage=Stage.WRITE_RACE) if position in deferred else pair for position, pair in enumerate(pairs)]


def _list_candidates(footprints: Sequence[Footprint]) -> Iterator[Candidate]:
    """Yield the pairs of different requests of which one writes. Of two kinds with many requests, yield only the nearest pairs."""
    kinds: dict[Kind, list[Footprint]] = {}
    for each in footprints:
        kinds.setdefault(each.kind, []).append(each)
    groups = list(kinds.values())
    for position, group in enumerate(groups):
        for others in groups[position:]:
            if not any(members[0].kind.places and not members[0].is_refused for members in (group, others)):
                continue
            pairs = combinations(group, 2) if others is group else product(group, others)
            ordered = ((one, other) if one.request.number < other.request.number else (other, one) for one, other in pairs)
            different = [pair for pair in ordered if not _is_same_request(pair[0].request, pair[1].request)]
            different.sort(key=lambda pair: (pair[0].written.keys().isdisjoint(pair[1].written), _measure_distance(pair)))
            yield from different[:MAX_COMPARED]


def _is_same_request(one: RecordedRequest, other: RecordedRequest) -> bool:
    return (one.data, one.headers) == (other.data, other.headers)


def _measure_distance(candidate: Candidate) -> int:
    return candidate[1].request.number - candidate[0].request.number


def _find_conflicts(one: Footprint, other: Footprint) -> list[Conflict]:
    """Return the conflicts of two requests, one for each table."""
    by_table: dict[TableId, list[tuple[Footprint, Footprint, Sighting]]] = {}
    for reader, writer in ((one, other), (other, one)):
        for table, sighting in find_sightings(reader.request.messages, list(writer.written.values())).items():
            by_table.setdefault(table, []).append((reader, writer, sighting))
    shared = _list_shared_rows(one, other)
    with_same_row = {(row.service, row.table) for row in shared}
    # Requests that take different locks may race, although others with the same statements do not.
    locks = frozenset(message.statement for each in (one, other) for message in each.request.messages if takes_lock(message))
    conflicts = []
    for table in sorted(by_table.keys() | with_same_row):
        sightings = by_table.get(table, [])
        signature = _sign_conflict(table, [sighting for _, _, sighting in sightings], shared, locks)
        conflicts.append(Conflict(table, sightings, signature, table in with_same_row))
    return conflicts


def _list_shared_rows(one: Footprint, other: Footprint) -> list[WrittenRow]:
    """Return the rows that both requests have written, and would both write in a race."""
    shared = [row for row_id, row in one.written.items() if row_id in other.written]
    # A request cannot know the id of a row before it is added, but one on the same route may find the row by other means.
    if one.kind.route == other.kind.route:
        return shared
    return [row for row in shared if row.change.before is not None]


def _sign_conflict(table: TableId, sightings: Sequence[Sighting], shared: Sequence[WrittenRow], locks: frozenset[str]) -> Signature:
    statements = frozenset(message.statement or message.point.name for sighting in sightings for message in sighting.messages)
    rows = [row for sighting in sightings for row in sighting.rows]
    rows += [row for row in shared if row.table == table[1]]
    return Signature(table, statements, frozenset(row.changed_columns for row in rows), locks)


def _choose_link(one: Footprint, other: Footprint, conflicts: Sequence[Conflict]) -> Link | None:
    """Return why two requests are a pair, or None if they do not conflict."""
    if one.is_refused:
        link = _link_refusal(one, other, conflicts)
    elif other.is_refused:
        link = _link_refusal(other, one, conflicts)
    else:
        link = _link_successes(one, other, conflicts)
    if link is not None:
        return link
    has_written_parent = one.parents & other.written.keys() or other.parents & one.written.keys()
    return Link.ONE_LOOK if conflicts or has_written_parent else None


def _link_refusal(refused: Footprint, writer: Footprint, conflicts: Sequence[Conflict]) -> Link | None:
    """Return why a request that was refused might have succeeded together with another one, or None."""
    if refused.kind.route == writer.kind.route:
        return Link.SAME_ROW
    if any(conflict.sightings for conflict in conflicts) and _may_see_refused(writer, refused):
        return Link.MUTUAL
    return None


def _link_successes(one: Footprint, other: Footprint, conflicts: Sequence[Conflict]) -> Link | None:
    """Return the likeliest way in which two requests that were not refused conflict twice, or None."""
    if any(conflict.has_same_row for conflict in conflicts):
        return Link.SAME_ROW
    if _removes_parent(one, other) or _removes_parent(other, one):
        return Link.REMOVED_PARENT
    if one.kind.route == other.kind.route and _are_siblings(one, other):
        return Link.SAME_ROUTE
    readers = {reader for conflict in conflicts for reader, _, _ in conflict.sightings}
    if len(readers) > 1:
        return Link.MUTUAL
    if any(fills_cache_of(reader, other if reader is one else one) for reader in readers):
        return Link.MUTUAL
    return Link.TWO_LOOKS if _count_looks(conflicts) > 1 else None


def _are_siblings(one: Footprint, other: Footprint) -> bool:
    """Return True if the rows of two requests have a parent in common, or no parents at all."""
    return bool(one.parents & other.parents) or not (one.parents or other.parents)


def fills_cache_of(read: Footprint, writer: Footprint) -> bool:
    """Return True if a read has filled a cache that the writer invalidates, although that may have been empty in the recording."""
    if not read.is_read:
        return False
    for fill in read.request.messages:
        same_server = (each for each in writer.request.messages if each.point.receiver == fill.point.receiver)
        if "*" not in fill.writes and any(share_table(fill.writes, each.writes) for each in same_server if "*" not in each.writes):
            return True
    return False


def _may_see_refused(writer: Footprint, refused: Footprint) -> bool:
    """Return True if a request that may have caused another's refusal reads a table which that one would have written."""
    if writer.request.number > refused.request.number:
        return False
    if refused.model is None:
        return True
    tables = {row.table for row in refused.model.written.values()}
    queries = (message for message in writer.request.messages if not message.writes)
    return any(share_table([normalize_table(table) for table in query.reads], tables) for query in queries)


def _removes_parent(child: Footprint, other: Footprint) -> bool:
    return any(row.change.after is None for row_id, row in other.written.items() if row_id in child.parents)


def _count_looks(conflicts: Sequence[Conflict]) -> int:
    """Return in how many steps the reader sees the writes, or in how many steps they become visible if those are more."""
    looks, steps = dict[int, Message](), dict[int, Message]()
    for conflict in conflicts:
        service, table = conflict.table
        for _, writer, sighting in conflict.sightings:
            looks |= {id(message): message for message in sighting.messages}
            effects = (each for each in writer.request.messages if "effect" in each.traits and each.point.receiver == service)
            steps |= {id(each): each for each in effects if table in map(normalize_table, each.writes)}
    return max(len(looks), len(steps))


def _choose_stage(candidate: Candidate, conflicts: Sequence[Conflict], raced: Counter[object]) -> Stage | None:
    """Return when a pair is raced, by those of its conflicts that few earlier pairs had. `raced` counts those pairs by signature."""
    for limit, stage in ((LIKELY_ALIKE, Stage.LIKELY_RACE), (MAX_ALIKE, Stage.WRITE_RACE)):
        fresh = [conflict for conflict in conflicts if raced[conflict.signature] < limit]
        link = _choose_link(*candidate, fresh)
        if link is not None and link <= Link.MUTUAL:
            raced.update(conflict.signature for conflict in fresh)
            return stage
    fresh = [conflict for conflict in conflicts if raced[conflict.signature] < MAX_ALIKE]
    signature = frozenset(conflict.signature for conflict in fresh)
    if _choose_link(*candidate, fresh) is Link.TWO_LOOKS and raced[signature] < LIKELY_ALIKE:
        raced[signature] += 1
        return Stage.READ_RACE
    return None
