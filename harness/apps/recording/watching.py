"""Finds what each recorded request changes, also after its answer.

Waiting for late work after every request would make a long suite crawl. So only the first request of each kind is watched for long, and
later ones only if that had late work. No other request is let in meanwhile, and the wait is cut short before their clients would give up.

Tests may write to a database directly. Their connections do not pass through the relay, so changes after the answer are a request's only
if a service has just sent that database something that may write.
"""

from __future__ import annotations

import asyncio
import time
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from splitbrain.harness.apps.recording.recorded import RecordedRequest
from splitbrain.harness.apps.scenarios.application import Application
from splitbrain.harness.apps.scenarios.messages import append_message
from splitbrain.harness.apps.scenarios.sends import SendFilter
from splitbrain.harness.apps.scenarios.stores.changes import RowChange
from splitbrain.harness.apps.scenarios.tracker import ChangeTracker, Ledger, RowId
from splitbrain.harness.apps.verdict.facts import Place, collect_facts
from splitbrain.harness.store.trials import Message, Request, TrialRecord, normalize_table

SAFE_METHODS = ("GET", "HEAD", "OPTIONS", "PROPFIND", "REPORT", "SEARCH", "QUERY")
IDLE_S = 2.5  # how long background work is learned
FIRST_QUIET_S, SHORT_QUIET_S, QUIET_S = 2.5, 0.5, 0.15  # after the first request of a kind; the same after LEARNING_S; after known work
LEARNING_S, REPEATING_S = 60.0, 60.0  # in all, for first requests, and for the late work of kinds that are known
MAX_LATE_S, MAX_DELAY_S = 10.0, 3.0  # after one answer; for a request that waits while there is no sign of late work
COMMIT_S, POLL_S = 0.5, 0.05  # from a message until its changes can be seen
ENOUGH_OF_A_KIND = 3


@dataclass
class Kind:
    """What the requests with the same route and the same changes before their answer have done after it."""

    watched: int = 0
    is_learned: bool = False
    late_s: float = 0.0
    late_writes: int = 0
    tables: set[str] = field(default_factory=set)


class News(NamedTuple):
    """The late work that one look has found: when that was, the tables that have changed, and how many messages may have written."""

    at: float
    tables: set[str]
    writes: int


class EffectWatcher:
    """Fills in the changes and messages of one request at a time."""

    def __init__(self, application: Application, tracker: ChangeTracker) -> None:
        self._application, self._tracker, self.proxies = application, tracker, application.list_proxies()
        self._sends = SendFilter(self.proxies, tracker.stores)
        self._background: set[Place] = set()
        self._kinds: dict[tuple[object, ...], Kind] = {}
        self._spent_s = {"learning": 0.0, "repeating": 0.0}
        self._unwatched_until = 0.0  # until then, late work may arrive for which nobody has waited

    @property
    def is_behind(self) -> bool:
        """True if an earlier request may still have late work, so that changes cannot be told apart."""
        return time.monotonic() < self._unwatched_until

    async def listen(self) -> None:
        """Learn the background work: all messages and changes while no request is let in."""
        idle = Ledger(given=None)
        await self._application.call("listen")
        await self._tracker.update(None)
        await asyncio.sleep(IDLE_S)
        await self._tracker.learn_background(idle)
        await self._application.call("begin", values=[], earlier=[], traps=[])
        self._background = set(collect_facts(self._tracker.list_changes(idle)))

    async def catch_up(self) -> None:
        """Wait for the late work of earlier requests."""
        await asyncio.sleep(self._unwatched_until - time.monotonic())

    async def take_others(self) -> Ledger:
        """Return the changes since the last request, and drop the messages."""
        ledger = Ledger(given=None)
        await self._tracker.update(ledger)
        await self._application.call("messages")
        return ledger

    async def read(self, request: RecordedRequest, origin: float) -> None:
        """Add what has happened up to the answer. `origin` is when the request was let in, on the relay's clock."""
        changes, messages = await self._take(request, origin)
        reached = {request.service, *(each.point.receiver for each in messages)}
        request.embedded_stores = {store for store, users in self._application.embedded_stores.items() if users & reached}
        written = {each.point.receiver for each in messages if may_write(each)} | request.embedded_stores
        self._merge(request.ledger, changes, written if _only_asks(request) else set(self._tracker.stores))

    async def follow(self, request: RecordedRequest, origin: float, route: str) -> bool:
        """Add the request's late work. Return False if it has some for which there was no time."""
        tables = frozenset(place.table for place in self._list_places(request))
        kind = self._kinds.setdefault((request.service, route, request.answer.status, tables), Kind())
        has_job = self._has_job(request)  # a quick worker may have finished the earlier ones before their answers
        if kind.is_learned and not kind.late_s and not has_job:
            return True
        if kind.is_learned and kind.watched >= ENOUGH_OF_A_KIND and self._spent_s["repeating"] > REPEATING_S:
            self._unwatched_until = max(self._unwatched_until, time.monotonic() + kind.late_s + SHORT_QUIET_S)
            return False
        begun = time.monotonic()
        late_writes, is_whole = await self._watch(request, origin, kind, has_job)
        self._spent_s["repeating" if kind.is_learned else "learning"] += time.monotonic() - begun
        kind.watched += 1
        kind.is_learned |= is_whole or bool(request.late_s) or kind.watched >= ENOUGH_OF_A_KIND
        if request.late_s or not kind.late_s:
            kind.late_s, kind.late_writes, kind.tables = request.late_s, late_writes, set(request.late)
        elif kind.watched == 2 and not has_job:  # the first may have met a timer's work by chance
            kind.late_s = 0.0
        return True

    async def _watch(self, request: RecordedRequest, origin: float, kind: Kind, has_job: bool) -> tuple[int, bool]:
        """Wait until the application is quiet. Return the number of late writes, and False if a waiting request cut that short."""
        begun = active_at = now = time.monotonic()
        writes = 0
        looked_at = float("-inf")
        # What was still under way at the answer may have been committed after `read` had looked.
        unfinished = (each for each in request.messages if each.answered_s is None or each.answered_s > request.duration_s)
        written_at = {each.point.receiver: begun for each in unfinished if may_write(each)}
        while now < begun + MAX_LATE_S:
            # This is not the present time, since this process may have been held up.
            if looked_at >= active_at + self._choose_silence(request, kind, has_job, writes):
                break
            is_expected = has_job or kind.late_s or now < active_at + SHORT_QUIET_S
            if not is_expected and await self._is_client_impatient():
                return writes, False
            await asyncio.sleep(POLL_S + (now - active_at) / 10)
            await self._application.call("quiet", seconds=0, timeout=SHORT_QUIET_S)  # taking a message would lose its answer
            looked_at = time.monotonic()
            news = await self._look(request, origin, written_at, since=min(now, looked_at - COMMIT_S))
            now = news.at
            if news.tables or news.writes:
                active_at = now
                writes += news.writes
                request.late_s = round(now - begun, 3)
                request.late |= news.tables
        return writes, True

    def _choose_silence(self, request: RecordedRequest, kind: Kind, has_job: bool, writes: int) -> float:
        """Return after how much silence a request's late work is taken to be over, when it has made so many writes."""
        if kind.is_learned:
            is_complete = writes >= kind.late_writes and kind.tables <= request.late
            return QUIET_S if is_complete else kind.late_s + SHORT_QUIET_S
        if has_job and not writes:  # its worker has not begun
            return 2 * FIRST_QUIET_S
        return FIRST_QUIET_S if self._spent_s["learning"] < LEARNING_S else SHORT_QUIET_S

    async def _is_client_impatient(self) -> bool:
        """Return True if the next request has waited so long that its client may give up."""
        waiting = await self._application.call("next", timeout=0)
        return bool(waiting.get("waited_s", 0) > MAX_DELAY_S)

    async def _look(self, request: RecordedRequest, origin: float, written_at: dict[str, float], since: float) -> News:
        """Add what is new to a request. A change counts only in a service that was sent a write at `since` or later, by `written_at`."""
        changes, messages = await self._take(request, origin)
        now = time.monotonic()
        writing = [each for each in messages if may_write(each)]
        written_at |= {each.point.receiver: now for each in writing}
        written = {service for service, at in written_at.items() if at >= since} | request.embedded_stores
        added = self._merge(request.ledger, changes, written)
        is_own = bool(self._list_places(replace(request, ledger=added)))
        tables = {each.table for each in added.rows.values()} if is_own else set()
        writes = sum("background" not in each.traits and each.point.sender not in self.proxies for each in writing)
        return News(now, tables, writes)

    def has_writes(self, request: RecordedRequest) -> bool:
        """Return True if a request has changed data, or sent something such as a mail or a job. A read may fill a cache that expires."""
        trial = TrialRecord(0, "", "", [], "", messages=request.messages)
        trial.requests = [Request("", "", request.service, request.answer.outcome, "", 0.0, 0.0)]
        places = self._list_places(request)
        if _only_asks(request):
            places = [place for place in places if not place.is_expiring]
        return bool(places or self._sends.list_sends(trial))

    def _list_places(self, request: RecordedRequest) -> list[Place]:
        """Return where a request has changed rows. What also changes in the background counts only if one of its messages names it."""
        named = {normalize_table(table) for each in request.messages if "background" not in each.traits for table in each.writes}
        places = collect_facts(self._tracker.list_changes(request.ledger))
        return [each for each in places if each not in self._background or normalize_table(each.table) in named]

    def _has_job(self, request: RecordedRequest) -> bool:
        return any("publish" in each.meanings for each in request.messages) or any(
            each.is_queue and each.action == "add" for each in self._list_places(request)
        )

    async def _take(self, request: RecordedRequest, origin: float) -> tuple[Ledger, list[Message]]:
        """Return the new changes and messages, and add the messages to the request. Those that caused the changes are among them."""
        changes, known = Ledger(given=None), len(request.messages)
        await self._tracker.update(changes)
        entries = (await self._application.call("messages"))["messages"]
        for entry in entries:
            self._sends.note(append_message(request.messages, entry, origin, self._tracker.stores))
            self._tracker.uses.note_message(entry)
        # Mere reads are not stored, and the many values that pages read would mask more of the application's own words.
        if request.method not in SAFE_METHODS or any(map(may_write, request.messages)):
            for entry in entries:
                self._tracker.names.note_message(entry)
        return changes, request.messages[known:]

    def _merge(self, ledger: Ledger, changes: Ledger, services: set[str]) -> Ledger:
        """Add the changes in these services to a ledger, and return them."""
        added = Ledger(given=None, rows={row_id: row for row_id, row in changes.rows.items() if row_id[0] in services})
        for row_id, row in added.rows.items():
            table = self._tracker.stores[row_id[0]].describe_table(row.table)
            place = _place_copy(ledger, row_id, row) if table.kind == "table" and not table.key else row_id
            ledger.rows[place] = replace(row, before=ledger.rows[place].before) if place in ledger.rows else row
        ledger.is_complete &= changes.is_complete
        return added


def may_write(message: Message) -> bool:
    """Return True unless a message certainly changes nothing."""
    return "effect" in message.traits or bool(message.writes)


def _only_asks(request: RecordedRequest) -> bool:
    return request.method in SAFE_METHODS or request.is_query


def _place_copy(ledger: Ledger, row_id: RowId, row: RowChange) -> RowId:
    """Return where a row of a table without a key belongs: in the place of an equal one whose change it undoes, or else in a new one."""
    if row_id not in ledger.rows:
        return row_id
    undone = replace(row, before=row.after, after=row.before)
    for place, earlier in ledger.rows.items():
        if place[0] == row_id[0] and earlier == undone:
            return place
    return row_id[0], row_id[1], f"{row_id[2]} +{len(ledger.rows)}"
