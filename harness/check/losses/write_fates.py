"""Sorts a run's acknowledged writes into those that survived and those that did not, as evidence of why data was lost.

The checkers decide *whether* writes were lost. The cause shows in *which*: a crash or a failover takes the last writes before it, and never
one that is older than a write that survived. This covers sets, queues, lists, logs and registers.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from itertools import accumulate
from math import inf
from typing import Any, NamedTuple

from splitbrain.harness.check.losses.moments import ReadResult, find_gaps
from splitbrain.harness.check.timeline.phases import find_final_start
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.core.events.load import Behind
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.verdicts.verdict import AtEnd
from splitbrain.harness.history.history import Call, History

MAX_SAMPLE = 1_000
ONE_LOG = ""  # the `log` of writes that are taken to be stored in one sequence
ANY_NODE = ""  # stands for the reader of a queue, whose elements come out through any node


class Write(NamedTuple):
    """An acknowledged write.

    call, ack  its invocation and completion
    log        writes with the same log are stored in one sequence; each set or queue has its own, since it may be on another shard
    lacking    if only some nodes lack it at the end: those nodes
    shown_at, missed_at  if no node has it: it disappeared between these times (ns), as far as reads tell
    """

    call: Op
    ack: Op
    log: Hashable = ONE_LOG
    lacking: frozenset[str] = frozenset()
    shown_at: float = 0
    missed_at: float = inf


class Fates:
    """The writes that some or all nodes lack at the end (`lost`), and when the others were made."""

    def __init__(self, lost: Sequence[Write] = (), kept: Sequence[Write] = ()) -> None:
        self.lost = list(lost)
        self._kept: dict[Hashable, list[Write]] = {}
        for write in sorted(kept, key=_get_ack_time):
            self._kept.setdefault(write.log, []).append(write)
        # For each prefix of a log's surviving writes, the latest time at which one of them was sent.
        self._latest_calls = {log: list(accumulate((write.call.time for write in writes), max)) for log, writes in self._kept.items()}

    def is_outlived(self, write: Write, before: float) -> bool:
        """Return whether a write survived that was sent after this one's acknowledgement, and acknowledged before this time (ns)."""
        count = bisect_left(self._kept.get(write.log, ()), before, key=_get_ack_time)
        return count > 0 and self._latest_calls[write.log][count - 1] > write.ack.time


def take_sample(writes: Sequence[Write]) -> Sequence[Write]:
    """Return all of these writes or, if there are many, an even sample."""
    return writes[:: 1 + len(writes) // MAX_SAMPLE]


def _get_ack_time(write: Write) -> int:
    return write.ack.time


class _Item(NamedTuple):
    """An element of one set, queue or list, or a register's value. Both fields are `repr`s, since values need not be hashable."""

    key: str
    value: str


class _Contents:
    """Collects what a history wrote, and what was there at the end."""

    def __init__(self, calls: Iterable[Call], final_start: float) -> None:
        self.elements: dict[_Item, Write] = {}
        self.latest: dict[str, tuple[_Item, Write]] = {}  # register -> its last acknowledged write
        self.removed: set[_Item] = set()
        self.shown: dict[str, dict[str, set[str]]] = {}  # key -> node -> the values of its last final read
        self.reads: dict[str, list[ReadResult]] = {}  # key -> all reads of a set or list
        for call, done in calls:
            if call.f == "remove":
                self.removed.add(_make_item(*_split_key(call.value)))
            elif done is not None and done.type == OK:
                self._add(call, done, is_final=call.time >= final_start)

    def _add(self, call: Op, done: Op, *, is_final: bool) -> None:
        for f, key, value in _iter_steps(done):
            if f in ("add", "enqueue"):
                self.elements[_make_item(key, value)] = Write(call, done, repr(key))
            elif f == "append":
                self.elements[_make_item(key, value)] = Write(call, done)
            elif f == "write":
                self.latest[repr(key)] = _make_item(key, value), Write(call, done)
            elif f in ("dequeue", "drain"):
                self.shown.setdefault(repr(key), {}).setdefault(ANY_NODE, set()).update(_list_values(value))
            elif f in ("read", "r"):
                self.reads.setdefault(repr(key), []).append(ReadResult(call.index, done.index, value if isinstance(value, list) else ()))
                if is_final:
                    self.shown.setdefault(repr(key), {})[call.node or ANY_NODE] = _list_values(value)

    def find_lacking(self, item: _Item) -> frozenset[str]:
        """Return the nodes whose final read lacks an item. Its key must be in `shown`."""
        return frozenset(node for node, values in self.shown[item.key].items() if item.value not in values)


def find_fates(timeline: Timeline, at_ends: Sequence[AtEnd]) -> Fates:
    """Return the fates of a run's writes; none unless the checkers found that some are missing at the end."""
    history, events = timeline.history, timeline.log
    incomplete = [at_end for at_end in at_ends if at_end.on_no_node or at_end.on_some_nodes]
    final_start = find_final_start(events)
    if not incomplete or final_start is None:
        return Fates()
    if incomplete[0].of == "keys":
        return _find_register_fates(history, _Contents(history.calls(), final_start), incomplete[0])
    if incomplete[0].of == "sends":
        return _find_log_fates(history, incomplete[0])
    if incomplete[0].of not in ("adds", "appends", "enqueues"):
        return Fates()
    contents = _Contents(history.calls(), final_start)
    fates = _find_element_fates(history, contents, timeline.polls.find_rivals())
    if events.has(Behind):  # what an application still showed in the final phase came from its cache
        fates.lost = [write._replace(shown_at=write.call.time) if write.shown_at >= final_start else write for write in fates.lost]
    fates.lost = [_apply_window(write, incomplete[0]) for write in fates.lost if _is_counted(write, incomplete[0])]
    return fates


def _find_log_fates(history: History, at_end: AtEnd) -> Fates:
    """Read the sends from the first lost one until each lost one is outlived. The others explain nothing."""
    lost_counts = Counter((topic, ack) for topic, loss in at_end.by_topic.items() for ack in loss.lost)  # an op may send several
    undecided = {(topic, ack) for topic, loss in at_end.by_topic.items() for ack in loss.undecided}
    if not lost_counts:
        return Fates()
    first_lost, last_lost = min(ack for _, ack in lost_counts), max(ack for _, ack in lost_counts)
    lost: list[Write] = []
    kept: list[Write] = []
    last_missing: dict[str, int] = {}  # topic -> when its last lost record was acknowledged, until that is outlived
    for topic, write in _iter_sends(history, first_lost):
        if write.ack.index > last_lost and not last_missing:
            break
        place = topic, write.ack.index
        if lost_counts[place]:
            lost_counts[place] -= 1
            lost.append(_apply_window(write, at_end))
            last_missing[topic] = write.ack.time
        elif topic in last_missing and place not in undecided:
            kept.append(write)
            if write.call.time > last_missing[topic]:
                del last_missing[topic]
    return Fates(lost, kept)


def _iter_sends(history: History, first_ack: int) -> Iterator[tuple[str, Write]]:
    """Yield each record that was acknowledged at this position or later, with its topic."""
    invoked, completed = history.outline.calls()
    is_needed = (completed >= first_ack) & ~history.outline.named("poll")[invoked]
    for call, done in _pair_ops(_iter_ops(history, invoked[is_needed], completed[is_needed])):
        if done.type == OK:
            yield from ((topic, Write(call, done, repr(topic))) for f, topic, _ in _iter_steps(done) if f == "send")


def _iter_ops(history: History, *positions: Any) -> Iterable[Op]:
    """Return the ops at these arrays of positions, in order. They are decoded only when they are reached."""
    import numpy as np

    is_needed = np.zeros(len(history), np.bool_)
    is_needed[np.concatenate(positions)] = True
    return history.where(is_needed)


def _pair_ops(ops: Iterable[Op]) -> Iterator[tuple[Op, Op]]:
    """Yield each invocation with its completion, in order of completion."""
    pending: dict[int | str, Op] = {}  # by process
    for op in ops:
        if op.type == INVOKE:
            pending[op.process] = op
        else:
            yield pending.pop(op.process), op


def _is_counted(write: Write, at_end: AtEnd) -> bool:
    """Return False for a missing write that is in none of the account's losses, and so is undecided."""
    if write.lacking or not at_end.lost:
        return True
    return any(loss.ops[0] <= write.ack.index <= loss.ops[1] for loss in at_end.lost)


def _apply_window(write: Write, at_end: AtEnd) -> Write:
    """Give a write the end of its loss's window, which also rests on the samples. No later fault can then explain it."""
    losses = [loss for loss in at_end.lost if loss.ops[0] <= write.ack.index <= loss.ops[1]]
    missed_at = max((loss.noticed_s for loss in losses), default=-inf) * 1e9
    # A deposed primary may go on losing writes after the first miss.
    return write._replace(missed_at=missed_at) if missed_at >= write.ack.time else write


def _find_element_fates(history: History, contents: _Contents, rivals: frozenset[str]) -> Fates:
    on_no_node: dict[str, dict[str, Write]] = {}  # by key and value
    on_some_nodes, kept = [], []
    for item, write in contents.elements.items():
        if item in contents.removed or item.key not in contents.shown:
            continue
        lacking = contents.find_lacking(item)
        if not lacking:
            kept.append(write)
        elif lacking == contents.shown[item.key].keys():
            on_no_node.setdefault(item.key, {})[item.value] = write
        else:
            on_some_nodes.append(write._replace(lacking=lacking))
    if on_no_node:  # these are what the verdict is about, and what any node still has did survive
        lost = [write for key, writes in on_no_node.items() for write in _date_losses(writes, contents.reads.get(key, ()), history)]
        return Fates(lost, [*kept, *on_some_nodes])
    # A promoted node is not lagging: what it lacks will be discarded when the former primary rejoins.
    if stranded := [write for write in on_some_nodes if write.lacking & rivals]:
        return Fates(stranded, kept)
    return Fates(_drop_lagging(on_some_nodes, kept), kept)


def _date_losses(writes: Mapping[str, Write], reads: Sequence[ReadResult], history: History) -> Iterator[Write]:
    """Yield one key's lost writes, given by value, with the times between which they disappeared."""
    positions: dict[Hashable, tuple[int, int]] = {value: (write.call.index, write.ack.index) for value, write in writes.items()}
    narrowed = (read._replace(items=writes.keys() & map(repr, read.items)) for read in reads)
    gaps = {gap.acknowledged: gap for gap in find_gaps(positions, narrowed)}
    for write in writes.values():
        if gap := gaps.get(write.ack.index):
            yield write._replace(shown_at=history.ops[gap.there].time, missed_at=history.ops[gap.missing].time)
        else:
            yield write


def _drop_lagging(on_some_nodes: Sequence[Write], kept: Sequence[Write]) -> list[Write]:
    """Return the writes that a node lacks although it has a later one. A node that only stopped replicating has lost nothing."""
    latest_held = {
        node: max((write.call.time for write in (*kept, *on_some_nodes) if node not in write.lacking), default=0)
        for node in {node for write in on_some_nodes for node in write.lacking}
    }
    lost = []
    for write in on_some_nodes:
        if lacking := frozenset(node for node in write.lacking if latest_held[node] > write.ack.time):
            lost.append(write._replace(lacking=lacking))
    return lost


def _find_register_fates(history: History, contents: _Contents, at_end: AtEnd) -> Fates:
    """Return the fates of the registers' last writes. Only the checker can tell a lost one from one that was overwritten."""
    acknowledgements = {index for loss in at_end.lost for index in loss.ops[:2]}  # the first and the last of each loss
    lost = []
    for call, done in history.calls():
        if done is not None and done.index in acknowledgements:
            lost.append(_apply_window(Write(call, done), at_end))
    kept = [write for item, write in contents.latest.values() if item.key in contents.shown and not contents.find_lacking(item)]
    return Fates(lost, kept)


def _iter_steps(op: Op) -> Iterator[Sequence[Any]]:
    """Yield (function, key, value) for an operation, or for each step of a transaction."""
    if op.f not in ("txn", "send", "poll"):
        yield op.f, *_split_key(op.value)
        return
    for step in op.value or ():
        if step[0] == "send":  # the completion has [offset, value]
            yield "send", str(step[1]), step[2][-1] if isinstance(step[2], list) else step[2]
        elif step[0] != "poll":
            yield step


def _split_key(value: Any) -> tuple[Any, Any]:
    if isinstance(value, dict) and value.keys() == {"key", "value"}:
        return value["key"], value["value"]
    return None, value


def _make_item(key: Any, value: Any) -> _Item:
    return _Item(repr(key), repr(value))


def _list_values(value: Any) -> set[str]:
    return set(map(repr, value)) if isinstance(value, list) else {repr(value)}
