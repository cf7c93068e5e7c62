"""Chooses the probes of a scenario: recorded requests that are sent after a trial, to see what it shows to clients.

Reads come first. Writes follow, since they expose what no page shows but what decides a refusal. They also change the data, so a trial
that has been probed cannot be watched any longer.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Sequence

from splitbrain.harness.apps.recording.recorded import RecordedRequest, Recording, UsedTable
from splitbrain.harness.apps.recording.watching import SAFE_METHODS
from splitbrain.harness.apps.scenarios import parts
from splitbrain.harness.apps.scenarios.tracker import ChangeTracker, list_new_keys
from splitbrain.harness.steps.answers import Answer
from splitbrain.harness.store.trials import Shown, normalize_table

MAX_READS, MAX_WRITES, MAX_OF_A_ROUTE = 8, 3, 2
CHEAP_S = 0.15  # probes that took no longer than this in all follow every trial; others only one whose stored data differs
MAX_SEARCHED_BYTES = 4096


class Prober:
    """Knows the recorded requests, and describes their answers."""

    def __init__(self, tracker: ChangeTracker) -> None:
        self._tracker = tracker
        self._requests: list[RecordedRequest] = []
        self._reads: set[int] = set()  # the numbers of the requests that only ask
        self._idle_routes: set[str] = set()  # those that never wrote
        self._trusted_routes: set[str] = set()
        self._late_routes: set[str] = set()
        self._queried: dict[str, set[UsedTable]] = defaultdict(set)  # by route
        self._written: dict[str, set[UsedTable]] = defaultdict(set)
        self._chosen: dict[str, list[RecordedRequest]] = {}  # by scenario

    def learn(self, recording: Recording, late: Iterable[RecordedRequest]) -> None:
        """Learn a recording, of which `late` have late work. That would reach into the next trial, so they are no probes."""
        self._requests = [request for request in recording.list_all() if not request.problem]
        self._late_routes = {request.route for request in late}
        self._idle_routes = {request.route for request in recording.reads} - {request.route for request in recording.requests}
        self._reads = {request.number for request in recording.reads if request.answer.outcome == "ok"}
        self._reads |= {request.number for request in self._requests if request.method in SAFE_METHODS or request.is_query}
        displayed, added_by = set[UsedTable](), defaultdict[UsedTable, set[bool]](set)
        for request in self._requests:
            # A refusal may do what its route does, and a read that hit a cache may miss it.
            self._queried[request.route] |= request.list_read_tables()
            self._written[request.route] |= request.list_written_tables()
            if request.number in self._reads:
                displayed |= self.list_queried(request)
            for (service, table, _), row in request.ledger.rows.items():
                if row.before is None:
                    added_by[UsedTable(service, normalize_table(table))].add(request.number in self._reads)
        self._tracker.uses.note_readers(displayed, [table for table, are_reads in added_by.items() if all(are_reads)])

    def trust(self, request: RecordedRequest) -> None:
        """Note that a request's writes can be restored, so that those of its route may be probes."""
        self._trusted_routes.add(request.route)

    def choose(self, scenario: str, steps: Sequence[RecordedRequest]) -> list[RecordedRequest]:
        """Return the probes of a scenario, which stay the same for all its trials."""
        if scenario not in self._chosen:
            written = {table for step in steps for table in self._written[step.route] if table.service in self._tracker.stores}
            usable = [request for request in self._requests if self._may_send(request) and self._may_read(request, written)]
            last = max(step.number for step in steps)
            # A request that followed the steps closely most likely asks about their rows, with a login that is still valid.
            usable.sort(key=lambda each: (each not in steps, each.number < steps[0].number, abs(each.number - last)))
            reads = _take_distinct([request for request in usable if request.number in self._reads], MAX_READS)
            writes = _take_distinct([request for request in usable if request.number not in self._reads], MAX_WRITES)
            self._chosen[scenario] = [*sorted(reads, key=lambda request: bool(request.ledger.rows)), *writes]
        return self._chosen[scenario]

    def list_queried(self, request: RecordedRequest) -> set[UsedTable]:
        """Return the tables that a request queried when it was recorded."""
        queries = (message for message in request.messages if "read" in message.meanings)
        return {UsedTable(message.point.receiver, normalize_table(table)) for message in queries for table in message.reads}

    def is_read(self, request: RecordedRequest) -> bool:
        """Return True if a request only asks, although it may fill a cache or a session."""
        return request.number in self._reads

    def describe(self, request: RecordedRequest, answer: Answer, new_keys: Collection[int]) -> Shown:
        """Return what an answer shows. `new_keys` are those of the rows that its trial has added."""
        found = parts.read_parts(answer, self._tracker.masker, new_keys)
        digest = self._tracker.masker.hash_text(repr(sorted((path, part.text) for path, part in found.items())))
        has_body = bool(found.keys() - {parts.STATUS, parts.LOCATION})
        return Shown(request.number, request.route, found, digest, has_body, parts.is_page(answer), self.is_read(request))

    def describe_probe(self, probe: RecordedRequest, answer: Answer, new_keys: Collection[int], steps: Sequence[RecordedRequest]) -> Shown:
        """Return what a probe shows. It vouches for its tables only if it got as far as in the recording."""
        shown = self.describe(probe, answer, new_keys)
        if answer.status == probe.answer.status:
            written = {table for step in steps for table in self._written[step.route]}
            shown.tables = sorted(self.list_queried(probe) & written)
        body = probe.data if probe.is_http2 else probe.data.partition(b"\r\n\r\n")[2]
        numbers = re.findall(rb"(?<!\d)\d{1,18}(?!\d)", probe.target.encode(errors="replace") + b" " + body[:MAX_SEARCHED_BYTES])
        recorded_keys = {key for step in steps for key in list_new_keys(step.ledger)}
        shown.names_new_id = not {*recorded_keys, *new_keys}.isdisjoint(map(int, numbers))
        return shown

    def _may_send(self, request: RecordedRequest) -> bool:
        if request.route in self._late_routes:
            return False
        return request.number in self._reads or request.route in self._idle_routes or request.route in self._trusted_routes

    def _may_read(self, request: RecordedRequest, written: set[UsedTable]) -> bool:
        """Return True if a request may read one of these tables. A view or a function may read or write any of its server."""
        queried = self._queried[request.route]
        return any(table in queried or UsedTable(table.service, "*") in queried or table.table == "*" for table in written)


def is_cheap(probes: Sequence[RecordedRequest]) -> bool:
    """Return True if these probes are quick enough to follow every trial."""
    return sum(probe.duration_s for probe in probes) <= CHEAP_S


def _take_distinct(requests: Sequence[RecordedRequest], limit: int) -> list[RecordedRequest]:
    """Return the first different requests. Every route gets its turn before any gets a second one."""
    seen, counts = set[object](), Counter[str]()
    turns: list[list[RecordedRequest]] = [[] for _ in range(MAX_OF_A_ROUTE)]
    for request in requests:
        identity = request.service, request.data, tuple(request.headers)
        if identity not in seen and counts[request.route] < MAX_OF_A_ROUTE:
            seen.add(identity)
            turns[counts[request.route]].append(request)
            counts[request.route] += 1
    return [request for turn in turns for request in turn][:limit]
