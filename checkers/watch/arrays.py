"""Select, on arrays, the part of a large watch history that the rules must see (compare checkers/samples.py).

If every revision has one change, the writes form one sequence, and a stream is *clean* if its events are entries of that sequence, with the
right previous values, in ascending order after its start and its marks. A clean stream can only have missed events, which are counted here.
The rules get the other streams, the first few that missed something, and the writes around them.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from itertools import groupby
from typing import Any, NamedTuple

import numpy as np

from splitbrain.checkers.act_arrays import (
    ActArrays,
    Ints,
    Lookup,
    Mask,
    count,
    find_first,
    find_greatest_before,
    find_greatest_completed,
    mark_changes,
    read_act_arrays,
    reduce_by_group,
)
from splitbrain.checkers.transactions.txns import NEVER, to_hashable, to_json_value
from splitbrain.checkers.watch.model import WriteSequence
from splitbrain.checkers.watch.rules import GAP, RESUME
from splitbrain.checkers.watch.streams import ABSENT, DELETE, PUT, Event, ProgressMark, Selection, Stream, Write, read_writes_and_streams
from splitbrain.harness.check.witnesses.parse_cache import cached_parser
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.arrays.codes import FALSE, MISSING, NULL, TRUE, is_integer, is_scalar, is_string
from splitbrain.harness.history.arrays.nodes import Nodes
from splitbrain.harness.history.history import History


class _Writes(NamedTuple):
    """The writes that may have changed something: their call numbers and codes. A delete's value and an unknown revision are MISSING."""

    number: Ints
    revision: Ints
    key: Ints
    value: Ints


class _Items(NamedTuple):
    """The events and marks of some streams, in order. `numbers` and `start` have an entry per stream, and `owner` indexes them.

    A mark's key, a delete's value, and members that an event lacks are MISSING.
    """

    numbers: Ints
    start: Ints
    owner: Ints
    revision: Ints
    key: Ints
    value: Ints
    prev: Ints
    create: Ints


class _Sequence:
    """All known changes by revision. `by` is the invocation that shows each, and `previous` the index of its key's change before it."""

    def __init__(self, *columns: Ints) -> None:
        order = np.argsort(columns[0], kind="stable")
        self.revision, self.key, self.value, self.by = (column[order] for column in columns)
        self.revisions = Lookup(self.revision)
        # Sorted by key, each change follows the previous one of its key.
        by_key, self.previous = np.argsort(self.key, kind="stable"), np.empty(len(order), np.int64)
        self.previous[by_key] = np.where(mark_changes(self.key[by_key]), -1, np.roll(by_key, 1))
        # What a correct event reports: the previous value, and whether it creates the key.
        before = np.where(self.previous < 0, MISSING, self.value[self.previous])
        self.prev = np.where(before == MISSING, NULL, before)
        self.create = np.where((before == MISSING) & (self.value != MISSING), TRUE, FALSE)

    def count_up_to(self, revisions: Ints) -> Ints:
        return np.searchsorted(self.revision, revisions, side="right")


def select_streams(history: History) -> Selection | None:
    """Return the selection, or None unless each write changes one key at its own revision, and all watches ask for all keys."""
    if (acts := _read_acts(history)) is None or (writes := _read_writes(history)) is None:
        return None
    streams = _list_streams(acts)
    # Read the streams' events and marks. A batch with an unusual item is left out, and the count below then gives up.
    batches = [items for items in acts.map_batches(partial(_read_items, acts), streams) if items is not None]
    acked = _Writes(*(column[writes.revision != MISSING] for column in writes))
    if sum(len(items.numbers) for items in batches) < len(streams) or not len(streams) or not len(acked.number):
        return None
    # Build the sequence from the acknowledged writes, and from the others as far as events reveal their revisions.
    unnumbered, _ = read_writes_and_streams(acts.excerpt(writes.number[writes.revision == MISSING]))
    placing, placed, unplaced = _place_events(acts, unnumbered, Lookup(acked.revision), batches)
    sequence = _Sequence(*map(np.concatenate, zip((*acked[1:], acts.call[acked.number]), placed, strict=True)))
    # Compare every stream with the sequence.
    results = [result for items in batches if (result := _check_streams(acts, sequence, items)) is not None]
    if len(results) < len(batches) or not sequence.revisions.is_distinct or not _match_prefixes(acts, streams, sequence.key):
        return None
    suspect, resumes, gaps, low, high = map(np.concatenate, zip(*results, strict=True))
    # The first clean streams that missed events become suspects too, so that the rules explain each kind of finding.
    for missed in (resumes, gaps):
        suspect[find_first((missed > 0) & ~suspect)] = True
    # The rules need the writes in the suspects' ranges of the sequence. Adding 1 where a range begins and -1 where it ends,
    # the running sum is the number of ranges that cover each change.
    depth = np.cumsum(
        np.bincount(low[suspect], minlength=len(sequence.by) + 1) - np.bincount(high[suspect], minlength=len(sequence.by) + 1)
    )
    covered = depth[sequence.revisions.find(acked.revision)] > 0
    # They also need each `late` write, whose revision is lower than that of one completed before it began, and that other one.
    highest = find_greatest_completed(acked.revision, acts.done[acked.number], acts.call[acked.number])
    late = (highest >= 0) & (acked.revision < acked.revision[highest])
    excerpt = acts.excerpt(streams[suspect], acked.number[covered | late], acked.number[highest[late]])
    chosen_writes, checked = read_writes_and_streams(excerpt)
    # The facts and the missed events of the remaining streams are counted here, since the rules never see them.
    events = sum(count(items.key != MISSING) for items in batches)
    marks = sum(len(items.key) for items in batches) - events
    facts = {"streams": len(streams), "events": events, "marks": marks, "writes": len(writes.number), "unplaced": unplaced}
    return Selection(
        sorted(chosen_writes + unnumbered, key=lambda write: write.call) if checked else chosen_writes,
        list({stream.call: stream for stream in (*placing, *checked)}.values()) if checked else [],
        checked,
        {RESUME: int(resumes[~suspect].sum()), GAP: int(gaps[~suspect].sum())},
        {**facts, "revisions": len(sequence.by)},
    )


def select_excerpt(history: History, anomalies: Sequence[Anomaly]) -> History | None:
    """Return the quoted ops, and the writes whose revision is unknown, in a quoted stream, or between the two that a witness names."""
    if (acts := _read_acts(history)) is None or (writes := _read_writes(history)) is None:
        return None
    witnesses = [anomaly.witness for anomaly in anomalies]
    quoted = acts.find_numbers(
        [*(index for anomaly in anomalies for index in anomaly.ops), *(each.get("known_by") or 0 for each in witnesses)]
    )
    if (items := _read_items(acts, np.intersect1d(quoted, _list_streams(acts)))) is None:
        return None
    wanted = (writes.revision == MISSING) | np.isin(writes.revision, items.revision)
    for low, high in {(each.get("made", each["revision"]), each["revision"]) for each in witnesses if "revision" in each}:
        wanted |= (low <= writes.revision) & (writes.revision <= high)
    return acts.excerpt(quoted, writes.number[wanted])


def _read_acts(history: History) -> ActArrays | None:
    return read_act_arrays(history, "watch", PUT, DELETE, "get", "read", "range")


@cached_parser
def _read_writes(history: History) -> _Writes | None:
    if (acts := _read_acts(history)) is None:
        return None
    is_put = acts.named(PUT)

    def read_batch(batch: Ints) -> list[Ints] | None:
        requests, revision = acts.table.parse(acts.call[batch], "value"), np.full(len(batch), MISSING)
        revision[acts.ok[batch]] = acts.table.parse(acts.done[batch[acts.ok[batch]]], "ext").member("revision").codes
        key, value = requests.member("key").codes, _get_values(requests, is_put[batch])
        if not (is_scalar(key) & (is_scalar(value) | ~is_put[batch]) & (is_integer(revision) | _is_absent(revision))).all():
            return None
        return [column[~acts.failed[batch] & (revision != NULL)] for column in (batch, revision, key, value)]

    parts: list[Any] = acts.map_batches(read_batch, np.flatnonzero(is_put | acts.named(DELETE)))
    return None if None in parts else _Writes(*map(np.concatenate, zip(*parts, strict=True)))


def _get_values(changes: Nodes, is_put: Mask) -> Ints:
    value = changes.member("value").codes
    return np.where(is_put, np.where(value == MISSING, NULL, value), MISSING)


def _is_absent(codes: Ints) -> Mask:
    mask: Mask = (codes == MISSING) | (codes == NULL)
    return mask


def _list_streams(acts: ActArrays) -> Ints:
    """Return the numbers of the watches that succeeded, or returned a list although their outcome is unknown."""
    watches = np.flatnonzero(acts.named("watch") & ~acts.failed & (acts.done >= 0))
    crashed = watches[acts.crashed[watches]]
    return np.setdiff1d(watches, crashed[~acts.table.parse(acts.done[crashed], "value").is_list], assume_unique=True)


def _read_items(acts: ActArrays, numbers: Ints) -> _Items | None:
    requests, encode = acts.table.parse(acts.call[numbers], "value"), acts.table.strings.encode
    start = np.where(requests.member("from").codes == MISSING, 0, requests.member("from").codes)
    results = acts.table.parse(acts.done[numbers], "value")
    owner, deliveries = results.items()
    # Replace each delivery that is a list by its events.
    is_list, progress = deliveries.is_list, deliveries.member("progress").codes
    sizes = np.where(is_list, deliveries.lengths, 1)
    delivery = np.repeat(np.arange(len(owner)), sizes)
    items, is_event = deliveries[delivery], progress[delivery] == MISSING
    items.cells[is_list[delivery]] = deliveries.items()[1].cells
    kind, key, prev, create = (np.where(is_event, items.member(name).codes, MISSING) for name in ("kind", "key", "prev", "create"))
    revision, value = np.where(is_event, items.member("revision").codes, progress[delivery]), _get_values(items, kind == encode(PUT))
    # The arrays cover only puts and deletes of scalars, in streams that filter neither by key nor by kind.
    is_regular = ((kind == encode(PUT)) & is_scalar(value) | (kind == encode(DELETE))) & is_scalar(key)
    is_regular &= (is_scalar(prev) | (prev == MISSING)) & (_is_absent(create) | (create == TRUE) | (create == FALSE))
    has_no_filter = _is_absent(requests.member("key").codes) & _is_absent(requests.member("kinds").codes)
    if not (is_integer(revision) & (is_regular | ~is_event)).all() or not (is_integer(start) & has_no_filter & results.is_list).all():
        return None
    return _Items(numbers, start, owner[delivery].astype(np.int32), revision, key, value, prev, create)


def _match_prefixes(acts: ActArrays, streams: Ints, keys: Ints) -> bool:
    """Return whether every key has the prefix of every watch."""
    prefixes, decode = acts.table.parse(acts.call[streams], "value").member("prefix").codes, acts.table.strings.decode
    prefixes, keys = np.unique(prefixes[~_is_absent(prefixes)]), np.unique(keys)
    if not len(prefixes):
        return True
    are_strings = bool(is_string(prefixes).all() and is_string(keys).all())
    return are_strings and all(decode(key).startswith(prefix) for prefix in map(decode, prefixes) for key in keys)


def _place_events(acts: ActArrays, writes: list[Write], acked: Lookup, batches: list[_Items]) -> tuple[list[Stream], Ints, int]:
    """Let `WriteSequence` attribute the events with unacknowledged revisions to these writes, whose revisions are unknown.

    Return streams with only the events that matter for this; the revisions, keys, values and `by` of the changes that it finds; and the
    number of writes that remain unplaced.
    """
    strings, parts = acts.table.strings, []
    for items in batches:
        chosen = (acked.find(items.revision) < 0) & (items.key != MISSING)
        number = items.numbers[items.owner[chosen]]
        parts.append(
            np.stack((acts.call[number], acts.done[number], items.revision[chosen], items.key[chosen], items.value[chosen]), axis=1)
        )
    # A row is (invocation, completion, revision, key, value). Order the streams by completion, keeping each one's events in order.
    rows = np.concatenate(parts)
    rows = rows[np.argsort(rows[:, 1], kind="stable")]

    def make_event(row: list[int]) -> Event | ProgressMark:
        kind, value = (DELETE, ABSENT) if row[4] == MISSING else (PUT, to_hashable(strings.decode(row[4])))
        return Event(row[2], to_hashable(strings.decode(row[3])), kind, value, None, None, 0)

    # Once the first event of a revision is placed, its repetitions change nothing. If one is not, they all get their chance.
    for selected in (rows[np.sort(np.unique(rows[:, 2], return_index=True)[1])], rows):
        by_stream = groupby(selected.tolist(), key=lambda row: (row[0], row[1]))
        streams = [Stream(*ends, 0, None, None, frozenset(), list(map(make_event, group))) for ends, group in by_stream]
        if not (model := WriteSequence(writes, streams)).phantom_events:
            break
    key_codes = {key: strings.encode(to_json_value(key)) for key in model.of_key}
    placed: list[Any] = [
        (revision, key_codes[key], MISSING if change.kind == DELETE else strings.encode(to_json_value(change.value)), change.by)
        for revision, changes in model.at.items()
        for key, change in changes.items()
    ]
    return streams, np.array(placed, np.int64).reshape(-1, 4).T, len(model.unplaced_writes)


def _check_streams(acts: ActArrays, sequence: _Sequence, items: _Items) -> tuple[Ints, ...] | None:
    """Return, for each stream, whether it is not clean, how many events it missed before its first one and after it, and the range of the
    sequence that the rules need for it. Return None if a revision has events of two keys.
    """
    owner, revision, size = items.owner, items.revision, len(items.numbers)
    is_event, at = items.key != MISSING, sequence.revisions.find(revision)
    if (is_event & (at >= 0) & (sequence.key[at] != items.key)).any():
        return None
    # An event is clean if it equals a change that began before its stream ended, comes after the start and all earlier items,
    # and has the right `prev` and `create` where it has them. `at` is its place in the sequence, or -1.
    highest = find_greatest_before(revision, mark_changes(owner))
    is_clean = (at >= 0) & (sequence.value[at] == items.value) & (sequence.by[at] < acts.done[items.numbers][owner])
    is_clean &= (revision > items.start[owner]) & ((highest < 0) | (revision > revision[highest]))
    is_clean &= ((items.prev == MISSING) | (items.prev == sequence.prev[at])) & (
        _is_absent(items.create) | (items.create == sequence.create[at])
    )
    # A clean stream has missed the changes up to its highest revision that it did not deliver.
    begin = sequence.count_up_to(items.start)
    end = np.maximum(begin, sequence.count_up_to(reduce_by_group(np.maximum, owner, revision, size, -NEVER)))
    missed = end - begin - np.bincount(owner[is_event], minlength=size)
    resumes = np.where(missed > 0, reduce_by_group(np.minimum, owner, at, size, NEVER) - begin, 0)
    # A stream is suspect if it has an unclean event, or has both marks and missed events.
    suspect = np.zeros(size, np.bool_)
    suspect[owner[np.where(is_event, ~is_clean, missed[owner] > 0)]] = True
    # The range reaches back to the previous change of each event's key, from which the rules check `prev`.
    earliest = np.where(at < 0, 0, sequence.previous[at].clip(0))
    return (
        suspect,
        resumes,
        missed - resumes,
        np.minimum(begin, reduce_by_group(np.minimum, owner[is_event], earliest[is_event], size, NEVER)),
        end,
    )
