"""Finds the stale reads among a row's reads of sets: those that miss a write which was acknowledged before they began.

Only *kept* writes count: those that some final read has. A write that is lost for good is reported as that, and would otherwise make every
later read staler than the last. So with two primaries, the reads of the deposed one are stale, and those of its successor are not.

The time is linear in the number of writes and of the elements that the reads returned.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Hashable, Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import NamedTuple

from splitbrain.harness.check.timeline.phases import find_final_start
from splitbrain.harness.core.events.base import Damaged
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.load import SideReadDone
from splitbrain.harness.core.op import OK, Op
from splitbrain.harness.history.history import History
from splitbrain.harness.history.keys import has_named_key


class SetRead(NamedTuple):
    """A successful read. `began` is in ns since the start of the run, and `is_beside` is True for one that is not in the history."""

    key: Hashable
    began: int
    elements: Collection[Hashable]
    node: str
    is_beside: bool = False


class Miss(NamedTuple):
    """A stale read, with the acknowledgement of the oldest write that it missed."""

    began: int
    node: str
    is_beside: bool
    ack: Op

    @property
    def age_s(self) -> float:
        """For how long the write had been acknowledged when the read began."""
        return (self.began - self.ack.time) / 1e9


def find_misses(history: History, events: Events) -> tuple[int, list[Miss]]:
    """Return how many reads succeeded before the final reads of their sets, and the stale ones among them."""
    final_start = find_final_start(events)
    if final_start is None:  # no set has a final read
        return 0, []
    own_reads = list(_iter_history_reads(history))
    load_reads = [read for read in own_reads if read.began < final_start]
    kept = _collect_elements(read for read in own_reads if read.began >= final_start)
    writes = _list_kept_writes(history, kept)
    count, misses = 0, []
    for read in chain(load_reads, _iter_side_reads(history, events)):
        if read.key not in kept:  # without a final read of its set, nothing tells a lost write from a late one
            continue
        count += 1
        if (ack := _find_oldest_missed(writes.get(read.key, ()), read)) is not None:
            misses.append(Miss(read.began, read.node, read.is_beside, ack))
    return count, misses


def _get_element(op: Op) -> Hashable:
    """Return the element of an add or a remove."""
    element: Hashable = op.value["value"] if has_named_key(op.value) else op.value
    return element


def _get_key(op: Op) -> Hashable:
    key: Hashable = op.value["key"] if has_named_key(op.value) else None
    return key


def _find_oldest_missed(writes: Sequence[tuple[Hashable, Op]], read: SetRead) -> Op | None:
    """Each step but the last passes an element of the read, so this takes no longer than the read is large."""
    for element, ack in writes:
        if ack.time >= read.began:
            return None
        if element not in read.elements:
            return ack
    return None


def _list_kept_writes(history: History, kept: Mapping[Hashable, Collection[Hashable]]) -> dict[Hashable, list[tuple[Hashable, Op]]]:
    """Return each set's elements with their acknowledgements, oldest first. One whose removal was attempted may be missing."""
    removed = {(_get_key(op), _get_element(op)) for op in history.ops if op.is_client and op.f == "remove"}
    writes: dict[Hashable, list[tuple[Hashable, Op]]] = defaultdict(list)
    for op in history.ops:
        if op.is_client and op.type == OK and op.f == "add":
            key, element = _get_key(op), _get_element(op)
            if element in kept.get(key, ()) and (key, element) not in removed:
                writes[key].append((element, op))
    return writes


def _collect_elements(reads: Iterable[SetRead]) -> dict[Hashable, set[Hashable]]:
    elements: dict[Hashable, set[Hashable]] = {}
    for read in reads:
        elements.setdefault(read.key, set()).update(read.elements)
    return elements


def _iter_history_reads(history: History) -> Iterator[SetRead]:
    for call, done in history.calls():
        if done is not None and done.type == OK and done.f == "read":
            elements = done.value["value"] if has_named_key(done.value) else done.value
            written = frozenset(element for element in elements or () if isinstance(element, int))  # the workloads write only integers
            yield SetRead(_get_key(done), call.time, written, call.node or "")


def _iter_side_reads(history: History, events: Events) -> Iterator[SetRead]:
    previous: dict[tuple[str, int], frozenset[int]] = {}
    for event in events.select(SideReadDone, Damaged):
        if isinstance(event, Damaged):  # each later read may build on the one that is missing
            return
        read = event.read
        if read.of >= len(history):  # a run that was killed may not have stored its last ops
            continue
        elements = previous.get((read.node, read.of), frozenset()).difference(read.dropped).union(read.gained)
        previous[read.node, read.of] = elements
        yield SetRead(_get_key(history.ops[read.of]), read.began, elements, read.node, is_beside=True)
