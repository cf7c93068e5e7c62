"""Read a large log history into arrays with one entry per sent value, for arrays.py.

A *message* is a value sent to a key. Polls may return each message a hundred times, so they are parsed in batches and only summarised: for
each message its first poll, and for each poll and key (a *group*) its first and last message.

This covers ops of one micro-op, and consumers that `assign` their keys from the beginning. Each message must be sent once and have one
offset, and each polled message must come from a send that may have happened. Any other history is left to logs.py.
"""

from __future__ import annotations

import threading

import numpy as np

from splitbrain.checkers.act_arrays import ActArrays, Ints, Lookup, Mask, mark_changes, read_act_arrays
from splitbrain.checkers.transactions.txns import NEVER
from splitbrain.harness.check.witnesses.parse_cache import cached_parser
from splitbrain.harness.compiled.parallel import run_in_parts
from splitbrain.harness.history.arrays.codes import MISSING, TRUE, is_integer, is_scalar, is_string, number_codes
from splitbrain.harness.history.arrays.nodes import Nodes
from splitbrain.harness.history.history import History

ENTRY_BITS = 32  # the place of a polled entry is its poll's number, followed by this many bits that order the poll's entries


class Irregular(Exception):
    """The history is not one that these arrays cover."""


def require(condition: Mask | bool) -> None:
    """Raise Irregular unless the condition holds everywhere."""
    if not np.all(condition):
        raise Irregular


class Messages:
    """The messages, numbered in order of their sends, and a summary of the polls.

    send, key, value, offset  per message: its send's number, the index in `keys` of its key, its code, and its offset or MISSING
    polls                     how many polls returned it
    first_place               the place (see ENTRY_BITS) at which it was first polled, or NEVER
    first_end, first_time     the earliest position and time at which such a poll completed, or NEVER
    last_end                  the latest such position, or -1
    last_send                 the last position at which a send began or was acknowledged
    late_poll, late_message   for each entry of the polls that began after that: its poll's number, and its message
    groups                    rows (poll's number, first message, last message), in the order of the polls and their keys
    jumps                     rows (poll's number, message, next message) within a group, unless their offsets are consecutive
    """

    def __init__(self, acts: ActArrays) -> None:
        self.acts, self.send = acts, np.flatnonzero(acts.named("send"))
        self._is_assign, self._lock = acts.named("assign"), threading.Lock()
        run_in_parts(lambda begin, end: self._check_ext(np.arange(begin, end)), len(acts.call))
        parts = acts.map_batches(self._read_sends, self.send)
        key_codes, self.value, self.offset = map(np.concatenate, zip(*parts, strict=True))
        self.key, self.keys = number_codes(key_codes)
        value, values = number_codes(self.value)
        self._keys, self._values, self._value_count = Lookup(self.keys), Lookup(values), len(values)
        self._messages = Lookup(self.key * len(values) + value)
        require(len(self.send) > 0 and self._messages.is_distinct)
        self.polls = np.zeros(len(self.send), np.int64)
        self.first_place, self.first_end, self.first_time = (np.full(len(self.send), NEVER) for _ in range(3))
        self.last_end = np.full(len(self.send), -1)
        self.last_send = int(np.where(acts.ok[self.send], acts.done[self.send], acts.call[self.send]).max())
        summaries = acts.map_batches(self._read_polls, np.flatnonzero(acts.named("poll")))
        self.groups, self.jumps, self.late_poll, self.late_message = map(np.concatenate, zip(*summaries, strict=True))
        require((self.polls == 0) | ~acts.failed[self.send])

    def _check_ext(self, batch: Ints) -> None:
        """Require that each assign has a list and seeks to the beginning, and that no op reports a rebalance."""
        acts, assigns = self.acts, self._is_assign[batch]
        asked, given = (acts.table.parse(at, "ext") for at in (acts.call[batch], np.maximum(acts.call[batch], acts.done[batch])))
        for ext in (asked[asked.is_map], given[given.is_map]):
            require((ext.member("rebalanced").codes == MISSING) & (ext.member("rebalance-log").codes == MISSING))
        before, after = (ext[assigns].member("seek_to_beginning").codes for ext in (asked, given))
        require((np.where(after == MISSING, before, after) == TRUE) & acts.table.parse(acts.call[batch[assigns]], "value").is_list)

    def _read_micro_ops(self, batch: Ints, f: str, length: int) -> tuple[Nodes, Nodes]:
        """Return the one micro-op of each invocation, and of each completion. Without a result, that is the invocation's again."""
        acts, name = self.acts, self.acts.table.strings.encode(f)
        asked, given = (
            acts.table.parse(acts.call[batch], "value"),
            acts.table.parse(np.maximum(acts.call[batch], acts.done[batch]), "value"),
        )
        request, result = asked.item(0), given.item(0)
        require((asked.lengths == 1) & (request.lengths == length) & (request.item(0).codes == name))
        require(np.where(given.is_list, (given.lengths == 1) & (result.item(0).codes == name), ~acts.ok[batch]))
        return request, result

    def _read_sends(self, batch: Ints) -> tuple[Ints, Ints, Ints]:
        asked, given = self._read_micro_ops(batch, "send", 3)
        key, value, result, ok = asked.item(1).codes, asked.item(2).codes, given.item(2), self.acts.ok[batch]
        offset = result.item(0).codes
        matches = np.where(ok, (result.lengths == 2) & is_integer(offset) & (result.item(1).codes == value), result.codes == value)
        matches &= given.item(1).codes == key
        require(is_string(key) & is_scalar(value) & (matches & (given.lengths == 3) | (given.codes == MISSING)))
        return key, value, offset

    def _read_polls(self, batch: Ints) -> tuple[Ints, Ints, Ints, Ints]:
        """Add these polls to the summary of each message, and return their groups, their jumps and their late entries."""
        acts = self.acts
        given = self._read_micro_ops(batch, "poll", 1)[1]
        require(np.where(acts.ok[batch], (given.lengths == 2) & given.item(1).is_map, given.lengths < 2))
        owner, names, lists = given.item(1).members()
        key, sizes = self._keys.find(names).astype(np.int64), lists.lengths
        require(lists.is_list & ((key >= 0) | (sizes == 0)))
        require(mark_changes(np.sort(owner * len(names) + number_codes(names)[0])))  # no key is repeated
        group, pairs = lists.items()
        offset, value = pairs.item(0).codes, self._values.find(pairs.item(1).codes)
        message = self._messages.find((key * self._value_count)[group] + value).astype(np.int64)
        require((pairs.lengths == 2) & is_integer(offset) & (value >= 0) & (message >= 0))
        poll = batch[owner]  # of each group
        jumps = np.flatnonzero((group[1:] == group[:-1]) & (offset[1:] != offset[:-1] + 1))
        # Only after a step back can a poll repeat a message.
        has_repeats = (offset[jumps + 1] <= offset[jumps]).any()
        distinct = np.unique(poll[group] << ENTRY_BITS | message) & (1 << ENTRY_BITS) - 1 if has_repeats else message
        # `ufunc.at` is fast only if the types agree.
        places, ends = (poll << ENTRY_BITS)[group] | np.arange(len(message)), acts.done[poll].astype(np.int64)[group]
        with self._lock:
            if (differs := self.offset[message] != offset).any():  # a poll may show the offset of a send with unknown outcome
                require(self.offset[message[differs]] == MISSING)
                self.offset[message[differs]] = offset[differs]
                require(self.offset[message] == offset)
            np.add.at(self.polls, distinct, 1)
            np.minimum.at(self.first_place, message, places)
            np.minimum.at(self.first_end, message, ends)
            np.maximum.at(self.last_end, message, ends)
            np.minimum.at(self.first_time, message, acts.table.time[ends])
        last = np.cumsum(sizes)[sizes > 0] - 1
        groups = np.stack((poll[sizes > 0], message[last - sizes[sizes > 0] + 1], message[last]), axis=1)
        jump_rows = np.stack((poll[group[jumps]], message[jumps], message[jumps + 1]), axis=1)
        first_late = sizes[acts.call[poll] <= self.last_send].sum()
        return groups, jump_rows, poll[group[first_late:]], message[first_late:].copy()


@cached_parser
def read_messages(history: History) -> Messages | None:
    """Return the messages, or None if the arrays do not cover the history."""
    try:
        return None if (acts := read_act_arrays(history, "send", "poll", "assign")) is None else Messages(acts)
    except Irregular:
        return None
