"""Does what final_polls.py does, on the arrays of a large history. Only the records that some pass lacks become Python objects."""

from __future__ import annotations

from collections.abc import Hashable, Iterator

import numpy as np

from splitbrain.checkers.act_arrays import Ints, count, mark_changes, reduce_by_group
from splitbrain.checkers.log.final_polls import FinalPolls, Pass, Record
from splitbrain.checkers.log.messages import Messages
from splitbrain.checkers.log.ops import canonical_key
from splitbrain.checkers.transactions.txns import NEVER, to_hashable
from splitbrain.harness.history.history import History


def read_final_arrays(messages: Messages, history: History, start_ns: float) -> FinalPolls:
    """Return the passes that began at this time or later, and the acknowledged records that are not in all passes of their key."""
    acts = messages.acts
    key_numbers = {acts.table.strings.decode(code): number for number, code in enumerate(messages.keys)}
    passes = list(_find_passes(messages, history, start_ns))
    passes_of_key, times_polled = np.zeros(len(messages.keys), np.int64), np.zeros(len(messages.send), np.int64)
    contents = []
    for found, polled in passes:
        is_assigned = np.zeros(len(messages.keys), np.bool_)
        is_assigned[[key_numbers[key] for key in found.records if key in key_numbers]] = True
        contents.append(polled[is_assigned[messages.key[polled]]])
        passes_of_key += is_assigned
        times_polled[contents[-1]] += 1  # a repeated index counts once
    is_sound = (times_polled > 0) & (times_polled == passes_of_key[messages.key])
    for (found, _), polled in zip(passes, contents, strict=True):
        found.highest = _find_highest(messages, polled)
        for key, value, offset in describe_messages(messages, polled[~is_sound[polled]]):
            found.records[key][value] = offset
    is_acked = acts.ok[messages.send]
    records: dict[Hashable, dict[Hashable, Record]] = {
        acts.table.strings.decode(code): {} for code in messages.keys[np.flatnonzero(np.bincount(messages.key[is_acked]))]
    }
    for key, value, record in _list_records(messages, np.flatnonzero(is_acked & ~is_sound)):
        records[key][value] = record
    return FinalPolls([found for found, _ in passes], records, count(is_acked & is_sound))


def describe_messages(messages: Messages, chosen: Ints) -> Iterator[tuple[Hashable, Hashable, int]]:
    """Yield the key, value and offset of each of these messages."""
    decode = messages.acts.table.strings.decode
    columns = (messages.keys[messages.key[chosen]], messages.value[chosen], messages.offset[chosen])
    for key, value, offset in zip(*(column.tolist() for column in columns), strict=True):
        yield decode(key), to_hashable(decode(value)), offset


def _find_highest(messages: Messages, polled: Ints) -> dict[Hashable, int]:
    highest = reduce_by_group(np.maximum, messages.key[polled], messages.offset[polled], len(messages.keys), -NEVER)
    return {messages.acts.table.strings.decode(messages.keys[key]): int(highest[key]) for key in np.flatnonzero(highest > -NEVER)}


def _find_passes(messages: Messages, history: History, start_ns: float) -> Iterator[tuple[Pass, Ints]]:
    """Yield each pass, still without records, and the messages that it polled."""
    acts, is_assign = messages.acts, messages.acts.named("assign")
    late = np.flatnonzero(acts.call > messages.last_send)
    late = late[acts.table.time[acts.call[late]] >= start_ns]
    if not len(late):
        return
    late = late[np.argsort(acts.process[late], kind="stable")]
    stretches = np.split(late, np.flatnonzero(is_assign[late] | mark_changes(acts.process[late]))[1:])
    for calls in sorted(stretches, key=lambda calls: int(calls[0])):
        succeeded = calls[np.logical_and.accumulate(acts.ok[calls])]
        if not is_assign[calls[0]] or len(succeeded) < 2:
            continue
        assign, polls = history.ops[int(acts.call[calls[0]])], succeeded[1:]
        begin, end = (np.searchsorted(messages.late_poll, polls, side) for side in ("left", "right"))
        sizes = end - begin
        entries = np.repeat(end - np.cumsum(sizes), sizes) + np.arange(sizes.sum())
        found = Pass(assign.node or "", assign.index, int(acts.call[polls[-1]]), int(acts.done[polls[-1]]))
        found.is_complete = len(succeeded) == len(calls) and not sizes[-1]
        found.records = {canonical_key(key): {} for key in assign.value}
        yield found, messages.late_message[entries]


def _list_records(messages: Messages, chosen: Ints) -> Iterator[tuple[Hashable, Hashable, Record]]:
    if not len(chosen):
        return
    acts, send, until = messages.acts, messages.send[chosen], messages.last_end[chosen]
    invocation = np.full(len(acts.table) + 1, -1)  # by completion; the last entry serves the position -1
    invocation[acts.done[acts.ok]] = acts.call[acts.ok]
    positions = (column.tolist() for column in (acts.call[send], acts.done[send], invocation[until], until))
    for (key, value, offset), call, ack, polled_from, polled_until in zip(describe_messages(messages, chosen), *positions, strict=True):
        yield key, value, Record(call, ack, offset, polled_from, polled_until)
