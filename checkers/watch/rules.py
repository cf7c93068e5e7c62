"""The rules for one watch stream.

A stream is a sequence of deliveries. Each is a batch of events or a *progress mark*, the server's promise that all events up to a revision
have been delivered. One pass over a stream checks its delivered events; missing ones are then looked up in the sequence of writes. An event
counts as missing only if the stream passed it, by delivering a later revision or a progress mark at or after it.

Each missing event gets one type: `watch-bookmark` if a mark claims that it was delivered, else `watch-split` if others of its revision
were, else `watch-resume` if nothing was delivered before it, else `watch-gap`.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Hashable, Iterator
from typing import NamedTuple

from splitbrain.checkers.watch.model import WriteSequence
from splitbrain.checkers.watch.streams import ABSENT, NULL, PUT, Event, ProgressMark, Stream

UNORDERED, DUPLICATE, SPLIT, GAP, RESUME = "watch-unordered", "watch-duplicate", "watch-split", "watch-gap", "watch-resume"
BOOKMARK, PREV, CREATE, FILTER = "watch-bookmark", "watch-prev", "watch-create", "watch-filter"
WRONG, PHANTOM = "watch-wrong-event", "watch-phantom-event"


class Violation(NamedTuple):
    """A rule that a stream violated, by a delivered `event` or by a `missing` one (revision, key).

    `reference` is what it contradicts: the earlier event or mark, the correct previous value, or the invocation that shows a missing
    change.
    """

    type: str
    stream: Stream
    event: Event | None = None
    missing: tuple[int, Hashable] | None = None
    reference: Event | ProgressMark | Hashable | None = None


def find_stream_violations(stream: Stream, model: WriteSequence) -> Iterator[Violation]:
    """Yield all violations of a stream: first those of delivered events, then the missing events by revision."""
    yield from _check_delivered(stream, model)
    yield from _find_missing(stream, model)


def _check_delivered(stream: Stream, model: WriteSequence) -> Iterator[Violation]:
    """Yield the violations among the delivered events, by comparing each with the filter and with what came before it."""
    seen: dict[tuple[int, Hashable], Event] = {}
    first_by_revision: dict[int, Event] = {}
    highest: Event | None = None
    highest_mark: ProgressMark | None = None
    for item in stream.items:
        if isinstance(item, ProgressMark):
            highest_mark = item if highest_mark is None or item.revision > highest_mark.revision else highest_mark
            continue
        if not stream.matches_filter(item.key, item.kind):
            yield Violation(FILTER, stream, item)
        if item.revision <= stream.start:
            yield Violation(RESUME, stream, item)
        if highest_mark is not None and item.revision <= highest_mark.revision:
            yield Violation(BOOKMARK, stream, item, reference=highest_mark)
        # A repeated event would also look unordered or split, so those rules apply only to its first delivery.
        if (item.revision, item.key) in seen:
            yield Violation(DUPLICATE, stream, item, reference=seen[item.revision, item.key])
        else:
            if highest is not None and item.revision < highest.revision:
                yield Violation(UNORDERED, stream, item, reference=highest)
            elif item.revision in first_by_revision and first_by_revision[item.revision].at != item.at:
                yield Violation(SPLIT, stream, item, reference=first_by_revision[item.revision])
            yield from _check_previous(stream, item, model)
        seen.setdefault((item.revision, item.key), item)
        first_by_revision.setdefault(item.revision, item)
        highest = item if highest is None or item.revision > highest.revision else highest


def _check_previous(stream: Stream, event: Event, model: WriteSequence) -> Iterator[Violation]:
    """Yield violations of the previous value and is-create, unless a write with unknown revision may explain them."""
    previous_value, previous_revision = model.value_before(event.key, event.revision)
    if event.prev in (None, _as_prev(previous_value)) and event.create in (None, event.kind == PUT and previous_value == ABSENT):
        return  # the usual case, which needs no search for possible changes
    possible_changes = model.possible_changes(event.key, previous_revision, event.revision)
    if (
        event.prev is not None
        and event.prev != _as_prev(previous_value)
        and not any(event.prev == _as_prev(value) for _, value in possible_changes)
    ):
        yield Violation(PREV, stream, event, reference=previous_value)
    if event.create is not None and event.create != (event.kind == PUT and previous_value == ABSENT):
        # An unplaced delete can explain a put that created the key, and an unplaced put can explain one that did not.
        excused = event.kind == PUT and any((value == ABSENT) == event.create for _, value in possible_changes)
        if not excused:
            yield Violation(CREATE, stream, event, reference=previous_value)


def _as_prev(value: Hashable) -> Hashable:
    """Return the value as it appears in an event's `prev`, which is null for an absent key."""
    return NULL if value == ABSENT else value


def _find_missing(stream: Stream, model: WriteSequence) -> Iterator[Violation]:
    """Yield a violation for each certain change that matches the filter and that the stream passed without delivering it."""
    events = stream.events
    highest_marked = max((item.revision for item in stream.items if isinstance(item, ProgressMark)), default=stream.start)
    last_delivered = max((event.revision for event in events), default=stream.start)
    delivered = {(event.revision, event.key) for event in events}
    delivered_revisions = {event.revision for event in events}
    first_delivered = min(delivered_revisions, default=0)
    # Walk over the known revisions from the watch's start to the furthest that it reached. Later events might still have come.
    next_revision = bisect_right(model.revisions, stream.start)
    while next_revision < len(model.revisions) and (revision := model.revisions[next_revision]) <= max(highest_marked, last_delivered):
        next_revision += 1
        for key, change in model.at[revision].items():
            if not change.sure or (revision, key) in delivered or not stream.matches_filter(key, change.kind):
                continue
            if revision <= highest_marked:
                yield Violation(BOOKMARK, stream, missing=(revision, key), reference=change.by)
            elif revision in delivered_revisions:
                yield Violation(SPLIT, stream, missing=(revision, key), reference=change.by)
            else:
                yield Violation(RESUME if revision < first_delivered else GAP, stream, missing=(revision, key), reference=change.by)
