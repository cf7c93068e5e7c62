"""Parse the watches and writes of a history.

A `watch` is invoked with {"from": r, "key"?, "prefix"?, "kinds"?} and completes with its deliveries in order. Each is a list of events, one
event, or a progress mark {"progress": r}. An event is {"revision", "key", "kind": put | delete, "value", "prev"?, "create"?}. Events that a
client received count even if the watch's outcome is unknown.

`put {key, value}`, `delete {key}` and `txn [["put", k, v], ["delete", k]]` carry ext {"revision": r} when ok. r is null if nothing changed,
as for a delete of an absent key.
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping
from typing import Any, NamedTuple

from splitbrain.checkers.transactions.txns import NEVER, JsonValue, to_hashable
from splitbrain.harness.check.witnesses.parse_cache import cached_parser
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import FAIL, INFO
from splitbrain.harness.history.history import Call, History

PUT, DELETE = "put", "delete"
ABSENT = JsonValue("absent", "nothing")  # the value of an absent key
NULL = to_hashable(None)
FORMAT_HINT = "see docs/guides/check-a-history.md for the format of watches and their writes"


class Write(NamedTuple):
    """A put, delete or txn that may have happened. `revision` is None if unknown; `changes` maps each key to (kind, value)."""

    f: str
    call: int
    ret: int
    revision: int | None
    changes: dict[Hashable, tuple[str, Hashable]]


class Event(NamedTuple):
    """A delivered event. `prev` and `create` are None if it lacks them; `at` is the number of its delivery."""

    revision: int
    key: Hashable
    kind: str
    value: Hashable
    prev: Hashable | None
    create: bool | None
    at: int


class ProgressMark(NamedTuple):
    """The server's promise that all events up to `revision` have been delivered. `at` is the number of its delivery."""

    revision: int
    at: int


class Stream(NamedTuple):
    """A watch that delivered something.

    call, ret           the positions of its invocation and completion
    start               the revision after which it asked for events
    key, prefix, kinds  its filter; a key or prefix of None matches every key
    items               its events and progress marks, in order of delivery
    """

    call: int
    ret: int
    start: int
    key: Hashable | None
    prefix: str | None
    kinds: frozenset[str]
    items: list[Event | ProgressMark]

    def matches_filter(self, key: Hashable, kind: str) -> bool:
        """Return whether an event matches the watch's filter."""
        if kind not in self.kinds or (self.key is not None and key != self.key):
            return False
        return self.prefix is None or (isinstance(key, str) and key.startswith(self.prefix))

    @property
    def events(self) -> list[Event]:
        """The delivered events, without the marks."""
        return [item for item in self.items if isinstance(item, Event)]


class Selection(NamedTuple):
    """What the rules must see of a history. For a small one, that is everything.

    writes, streams  those from which the sequence of writes is built
    checked          the streams to which the rules are applied
    more             type -> the number of findings in the other streams
    facts            those of the verdict's facts that the selection does not show
    """

    writes: list[Write]
    streams: list[Stream]
    checked: list[Stream]
    more: Mapping[str, int] = {}
    facts: Mapping[str, int] = {}


@cached_parser
def read_writes_and_streams(history: History) -> tuple[list[Write], list[Stream]]:
    """Return the writes and the watches in order of invocation. Raise HistoryError for an op with an invalid value."""
    writes, streams = [], []
    for call in history.calls():
        if call.invoke.f == "watch":
            if call.completion is not None and isinstance(call.completion.value, list) and call.outcome != FAIL:
                streams.append(_parse_stream(call))
        elif call.invoke.f in (PUT, DELETE, "txn"):
            changes = _parse_changes(call)
            if call.outcome != FAIL and changes and (write := _parse_write(call, changes)) is not None:
                writes.append(write)
        elif call.invoke.f not in ("get", "read", "range"):
            raise HistoryError(f"op {call.invoke.index}: {call.invoke.f!r} is not watch, put, delete, txn or read", way_out=FORMAT_HINT)
    return writes, streams


def _parse_write(call: Call, changes: dict[Hashable, tuple[str, Hashable]]) -> Write | None:
    """Return the parsed write, or None if it is known to have changed nothing."""
    invoke, done = call
    if done is None or call.outcome == INFO:
        return Write(invoke.f, invoke.index, NEVER, None, changes)
    ext = done.ext if isinstance(done.ext, dict) else {}
    if "revision" not in ext:
        return Write(invoke.f, invoke.index, done.index, None, changes)
    if ext["revision"] is None:
        return None
    return Write(invoke.f, invoke.index, done.index, _require_int(done.index, ext["revision"], "revision"), changes)


def _parse_changes(call: Call) -> dict[Hashable, tuple[str, Hashable]]:
    index, value = call.invoke.index, call.invoke.value
    if call.invoke.f == "txn":
        if not isinstance(value, list) or not all(isinstance(mop, list) and mop and mop[0] in (PUT, DELETE, "r") for mop in value):
            raise HistoryError(f"op {index}: {str(value)[:60]!r} is not a list of puts and deletes", way_out=FORMAT_HINT)
        return {
            to_hashable(mop[1]): (PUT, to_hashable(mop[2])) if mop[0] == PUT else (DELETE, ABSENT)
            for mop in value
            if mop[0] != "r" and len(mop) == (3 if mop[0] == PUT else 2)
        }
    if not isinstance(value, dict) or "key" not in value:
        raise HistoryError(f"op {index}: a {call.invoke.f} of {str(value)[:60]!r} names no key", way_out=FORMAT_HINT)
    return {to_hashable(value["key"]): (PUT, to_hashable(value.get("value"))) if call.invoke.f == PUT else (DELETE, ABSENT)}


def _parse_stream(call: Call) -> Stream:
    request, done = call.invoke.value if isinstance(call.invoke.value, dict) else {}, call.completion
    assert done is not None, "checked by the caller"
    index = done.index
    items: list[Event | ProgressMark] = []
    for delivery_number, delivery in enumerate(done.value):
        if isinstance(delivery, dict) and "progress" in delivery:
            items.append(ProgressMark(_require_int(index, delivery["progress"], "progress mark"), delivery_number))
            continue
        items += [_parse_event(index, event, delivery_number) for event in (delivery if isinstance(delivery, list) else [delivery])]
    prefix = request.get("prefix")
    return Stream(
        call.invoke.index,
        index,
        _require_int(call.invoke.index, request.get("from", 0), "start"),
        to_hashable(request["key"]) if request.get("key") is not None else None,
        None if prefix is None else str(prefix),
        frozenset(request.get("kinds") or (PUT, DELETE)),
        items,
    )


def _parse_event(index: int, event: Any, delivery_number: int) -> Event:
    if not isinstance(event, dict) or not {"revision", "key", "kind"} <= event.keys() or event["kind"] not in (PUT, DELETE):
        raise HistoryError(f"op {index}: {str(event)[:80]!r} is not an event of a watch", way_out=FORMAT_HINT)
    if not isinstance(event.get("create"), bool | None):
        raise HistoryError(f"op {index}: an event's create is {str(event['create'])[:40]!r}, not true or false", way_out=FORMAT_HINT)
    return Event(
        _require_int(index, event["revision"], "revision"),
        to_hashable(event["key"]),
        event["kind"],
        to_hashable(event.get("value")) if event["kind"] == PUT else ABSENT,
        to_hashable(event["prev"]) if "prev" in event else None,
        event.get("create"),
        delivery_number,
    )


def _require_int(index: int, value: Any, field_name: str) -> int:
    if type(value) is not int:
        raise HistoryError(f"op {index}: the {field_name} {str(value)[:40]!r} is not a whole number", way_out=FORMAT_HINT)
    return value
