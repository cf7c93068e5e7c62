"""The input of the search of one object: its operations as numbered acts, and their calls and returns in real-time order."""

from __future__ import annotations

import heapq
from collections.abc import Iterator, Sequence

from splitbrain.checkers.objects.machine import MemoizedModel
from splitbrain.checkers.objects.operations import UNKNOWN, Operation

Event = tuple[int, bool, int]  # position, is a return, completed op (or -1 - kind of crashed op)


class Task:
    """The input of a search. An *act* is an operation without its positions, numbered by `machine`; crashed ops of one act are a *kind*.

    completed, act   the completed operations, and the act of each
    kinds, examples  kind -> its act, and one of its operations
    crashed_calls    the event of each crashed operation that may matter
    """

    def __init__(self, operations: Sequence[Operation], machine: MemoizedModel) -> None:
        self.machine = machine
        self.completed: list[Operation] = []
        self.act: list[int] = []
        self.kinds: list[int] = []  # acts of crashed ops
        self.examples: list[Operation] = []
        self.crashed_calls: list[Event] = []
        operations = sorted(operations, key=lambda op: op.call)
        acts = [machine.intern_act(op) for op in operations]
        crashed = {at for at, op in enumerate(operations) if op.crashed and not machine.is_read[acts[at]]}
        crashed = _drop_needless(crashed, operations, acts, machine)
        kind_of: dict[int, int] = {}
        for at, op in enumerate(operations):
            if at in crashed:
                kind = kind_of.setdefault(acts[at], len(self.kinds))
                if kind == len(self.kinds):
                    self.kinds.append(acts[at])
                    self.examples.append(op)
                self.crashed_calls.append((op.call, False, -1 - kind))
            elif not op.crashed:
                self.completed.append(op)
                self.act.append(acts[at])
        self.has_known_results = any(op.result is not UNKNOWN for op in self.examples)  # only in a window: ops that return after it

    def iter_events(self) -> Iterator[Event]:
        """Yield the calls and returns in order."""
        calls = ((op.call, False, number) for number, op in enumerate(self.completed))
        returns: list[Event] = []  # a heap of those of the pending operations
        for event in heapq.merge(calls, self.crashed_calls):
            while returns and returns[0] < event:
                yield heapq.heappop(returns)
            yield event
            if (number := event[2]) >= 0:
                heapq.heappush(returns, (self.completed[number].ret, True, number))
        yield from sorted(returns)


def _drop_needless(crashed: set[int], operations: Sequence[Operation], acts: Sequence[int], machine: MemoizedModel) -> set[int]:
    """Return the crashed operations without the needless ones. Dropping one can make others needless, so this repeats until none is."""
    model = machine.model
    while crashed:
        observed = frozenset(
            value for i, op in enumerate(operations) if not op.crashed or i in crashed for value in model.observes(machine.views[acts[i]])
        )
        useful = {i for i in crashed if not model.needless(machine.views[acts[i]], observed)}
        if useful == crashed:
            break
        crashed = useful
    return crashed
