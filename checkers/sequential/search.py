"""Complete search for a sequentially consistent order: one order of all operations that keeps program order and explains every result.

This is a depth-first search over the interleavings of the processes, for registers with read, write, cas, failed cas and string append,
over all keys together. A *line* is the completed operations of one process. A state is the position in each line, the crashed operations
that have taken effect, and the value of each key. Invariant: what can follow a state depends on nothing else, so no state is expanded
twice.

A *place* identifies an operation: it is its index in `Program.nodes`. In the code, `progress` is the position in each line.

Example: process A writes x = 1, B writes x = 2, and C reads 2 and then 1. Writing 1 first leads nowhere: it must be overwritten for the
read of 2, although a later read needs it. The search writes 2, lets C read it, writes 1, and lets C read that.

These reductions lose no solution:

- A read or failed cas that is next in its line and is legal takes effect at once. It changes nothing, so whatever could follow still can.
- A value that a remaining operation observes is not overwritten, unless a remaining operation can write it again.
- A write takes effect at once if the forced order (graph.py) puts all other remaining writes of its key later, and no remaining operation
  observes the current value. Whatever could come before it then touches only other keys.
- Nothing takes effect before its predecessors in the forced order.
- A crashed operation takes effect only right before one that observes its result, and of equal ones only the first is tried. A state that
  was already reached with a subset of the crashed operations is skipped.

Source: Gibbons & Korach, Testing shared memories, SIAM J. Comput. 1997, show that the problem is NP-complete, hence the budget of states.
The reductions are our own.
"""

from __future__ import annotations

from bisect import bisect_left
from typing import Any

from splitbrain.checkers.budget import Budget
from splitbrain.checkers.linearizable.operations import APPEND, CAS, FAILED_CAS, READ
from splitbrain.checkers.linearizable.prepared import step
from splitbrain.checkers.sequential.graph import Graph
from splitbrain.checkers.sequential.programs import Program

State = tuple[tuple[int, ...], int, tuple[Any, ...]]  # position in each line, mask of crashed ops used, value of each key


def has_order(program: Program, graph: Graph | None, budget: int) -> bool:
    """Return whether there is a sequentially consistent order. Raises OutOfBudget.

    `graph` is the forced order with its clocks computed, or None.
    """
    search = _Search(program, graph)
    start: State = (tuple(0 for _ in search.lines), 0, tuple(program.initial for _ in search.keys))
    seen: dict[tuple[Any, ...], list[int]] = {}
    stack, remaining_budget, furthest = [start], Budget.with_allowance(budget), 0
    while stack:
        state = search.advance(stack.pop())
        if search.is_complete(state):
            return True
        progress, used, values = state
        masks = seen.setdefault((progress, values), [])
        # Crashed ops need not take effect, so an earlier visit that used a subset of them could do all that this one can.
        if any(not mask & ~used for mask in masks):
            continue
        masks.append(used)
        if sum(progress) > furthest:
            furthest = sum(progress)
            remaining_budget.refill()
        remaining_budget.spend()
        # Reversed, so that the most promising successor is popped first.
        stack += reversed(search.list_successors(state))
    return False


class _Search:
    """The transitions of the search, with indexes of the operations that remain in a state.

    lines             line -> its nodes, in order; `place` maps each of them back to (line, position)
    keys              key -> its index among the values of a state
    crashed, bit      the crashed nodes, and the bit of each in a state's mask
    readers, writers  (key, value) -> line -> the positions at which an operation observes, or writes, that value
    crashed_writers   (key, value) -> the mask of the crashed operations that write it
    changes           key -> line -> the positions at which an operation changes the key
    forced            node -> its preconditions in the forced order
    """

    def __init__(self, program: Program, graph: Graph | None) -> None:
        self.nodes, self.graph = program.nodes, graph
        keys = dict.fromkeys(node.key for node in self.nodes)
        self.keys = {key: at for at, key in enumerate(keys)}
        self.lines: list[list[int]] = []
        self.crashed = [place for place, node in enumerate(self.nodes) if node.op.crashed]
        self.bit = {place: 1 << at for at, place in enumerate(self.crashed)}
        line_of: dict[Any, int] = {}
        self.place: dict[int, tuple[int, int]] = {}  # node -> line, position in it
        for place, node in enumerate(self.nodes):
            if node.op.crashed:
                continue
            line = line_of.setdefault(node.process, len(self.lines))
            if line == len(self.lines):
                self.lines.append([])
            self.place[place] = line, len(self.lines[line])
            self.lines[line].append(place)
        self._build_indexes()
        self.forced = {} if graph is None else {place: self._list_preconditions(place, graph) for place in range(len(self.nodes))}

    def _build_indexes(self) -> None:
        """Build the indexes of the positions at which operations observe a value, write it, or change a key."""
        self.readers: dict[tuple[Any, Any], dict[int, list[int]]] = {}
        self.writers: dict[tuple[Any, Any], dict[int, list[int]]] = {}
        self.crashed_writers: dict[tuple[Any, Any], int] = {}
        self.changes: dict[Any, dict[int, list[int]]] = {}
        self.appended_keys = {node.key for node in self.nodes if node.op.f == APPEND}
        self.failed_cas_keys = {node.key for node in self.nodes if node.op.f == FAILED_CAS}
        for place, node in enumerate(self.nodes):
            if node.op.crashed:
                if node.writes:
                    value = (node.key, node.op.written)
                    self.crashed_writers[value] = self.crashed_writers.get(value, 0) | self.bit[place]
                continue
            line, position = self.place[place]
            if node.reads:
                self.readers.setdefault((node.key, node.op.a), {}).setdefault(line, []).append(position)
            if node.writes:
                self.writers.setdefault((node.key, node.op.written), {}).setdefault(line, []).append(position)
            if node.op.f not in (READ, FAILED_CAS):
                self.changes.setdefault(node.key, {}).setdefault(line, []).append(position)

    def _list_preconditions(self, place: int, graph: Graph) -> list[tuple[int, int]]:
        """Return the node's preconditions outside its own line: each is (line, minimum position), or (-1, bit of a crashed op)."""
        preconditions = []
        # Program order needs no precondition, because a line is applied in order. A crashed op is in no line, so it needs one.
        for before, reason in graph.into[place].items():
            if before in self.bit:
                preconditions.append((-1, self.bit[before]))
            elif reason.rule != "process" or self.nodes[place].op.crashed:
                line, position = self.place[before]
                preconditions.append((line, position + 1))
        return preconditions

    def is_complete(self, state: State) -> bool:
        return all(at == len(line) for at, line in zip(state[0], self.lines, strict=True))

    def advance(self, state: State) -> State:
        """Return the state after applying all operations that can take effect without a choice."""
        progress, used, values = list(state[0]), state[1], list(state[2])
        moved = True
        # A step in one line can enable a step in another, so repeat until no line moves.
        while moved:
            moved = False
            for line, ops in enumerate(self.lines):
                while progress[line] < len(ops) and self._is_eager(ops[progress[line]], line, progress, used, values):
                    node = self.nodes[ops[progress[line]]]
                    values[self.keys[node.key]] = step(values[self.keys[node.key]], node.op)[1]
                    progress[line] += 1
                    moved = True
        return tuple(progress), used, tuple(values)

    def _is_eager(self, place: int, line: int, progress: list[int], used: int, values: list[Any]) -> bool:
        """Return whether the next operation of a line can take effect now without losing a solution."""
        node = self.nodes[place]
        legal, _after = step(values[self.keys[node.key]], node.op)
        if not legal or not self._meets_preconditions(place, progress, used):
            return False
        if node.op.f in (READ, FAILED_CAS) or (node.op.f == CAS and node.op.a == node.op.b):
            return True
        return self._is_safe_write(place, line, progress, used, values)

    def _meets_preconditions(self, place: int, progress: list[int] | tuple[int, ...], used: int) -> bool:
        return all((used & required) if line < 0 else progress[line] >= required for line, required in self.forced.get(place, ()))

    def _is_safe_write(self, place: int, line: int, progress: list[int], used: int, values: list[Any]) -> bool:
        """Return whether all other remaining writes of the key must come later, and no remaining op observes its current value."""
        graph, key = self.graph, self.nodes[place].key
        if graph is None or key in self.appended_keys or key in self.failed_cas_keys:
            return False
        if self._has_remaining(self.readers, (key, values[self.keys[key]]), progress, place):
            return False
        # In each other line, the first remaining change of the key must be forced to come later. Its further changes then
        # are too.
        for other, positions in self.changes[key].items():
            at = bisect_left(positions, progress[other])
            if at < len(positions) and other != line and not graph.precedes(place, self.lines[other][positions[at]]):
                return False
        # The same must hold for every unused crashed op on the key.
        return all(
            used & bit or other == place or self.nodes[other].key != key or graph.precedes(place, other) for other, bit in self.bit.items()
        )

    def _has_remaining(
        self, table: dict[tuple[Any, Any], dict[int, list[int]]], value: tuple[Any, Any], progress: list[int], excluded: int = -1
    ) -> bool:
        """Return whether a remaining operation other than `excluded` is listed for the (key, value) in an index, `readers` or `writers`."""
        for line, positions in table.get(value, {}).items():
            at = bisect_left(positions, progress[line])
            while at < len(positions) and self.lines[line][positions[at]] == excluded:
                at += 1
            if at < len(positions):
                return True
        return False

    def list_successors(self, state: State) -> list[State]:
        """Return the states after one more write, cas or append: first those that a next operation waits for, then by invocation."""
        progress, used, values = list(state[0]), state[1], state[2]
        next_ops = [ops[at] for at, ops in zip(progress, self.lines, strict=True) if at < len(ops)]
        successors: list[tuple[int, State]] = []
        # The (key, value) pairs that some line is waiting to observe. Writes of these are tried first.
        wanted = {(self.nodes[place].key, self.nodes[place].op.a) for place in next_ops if self.nodes[place].op.f in (READ, CAS)}
        for place in next_ops:
            node = self.nodes[place]
            key = self.keys[node.key]
            legal, after = step(values[key], node.op)
            if not legal or node.op.f in (READ, FAILED_CAS) or not self._meets_preconditions(place, progress, used):
                continue
            # Advance the line for the moment, so that this op no longer counts as remaining.
            line = self.place[place][0]
            progress[line] += 1
            if not self._loses_needed_value(node.key, values[key], after, progress, used):
                rank = place if (node.key, after) in wanted else place + len(self.nodes)
                successors.append((rank, (tuple(progress), used, (*values[:key], after, *values[key + 1 :]))))
            progress[line] -= 1
        successors += self._list_crashed_successors(progress, used, values, next_ops)
        return [state for _, state in sorted(successors, key=lambda pair: pair[0])]

    def _list_crashed_successors(
        self, progress: list[int], used: int, values: tuple[Any, ...], next_ops: list[int]
    ) -> list[tuple[int, State]]:
        """Return (rank, state) for each crashed operation that can usefully take effect now. `next_ops` has the next op of each line."""
        successors: list[tuple[int, State]] = []
        tried: set[tuple[Any, ...]] = set()
        for place in self.crashed:
            node = self.nodes[place]
            # Equal crashed ops that may take effect now are interchangeable, so only one of them is tried.
            signature = (node.key, node.op.f, node.op.a, node.op.b)
            if (
                used & self.bit[place]
                or signature in tried
                or not self._has_passed(node.after, progress)
                or not self._meets_preconditions(place, progress, used)
            ):
                continue
            key = self.keys[node.key]
            legal, after = step(values[key], node.op)
            # A crashed op can always wait, so use it only if it changes the value to one that a next op observes.
            if not legal or after == values[key] or not self._is_observed_next(node.key, after, next_ops, used):
                continue
            tried.add(signature)
            new_used = used | self.bit[place]
            if not self._loses_needed_value(node.key, values[key], after, progress, new_used):
                successors.append((place, (tuple(progress), new_used, (*values[:key], after, *values[key + 1 :]))))
        return successors

    def _has_passed(self, predecessor: int, progress: list[int]) -> bool:
        """Return whether a crashed operation's predecessor in its process (-1 for none) has taken effect."""
        if predecessor < 0:
            return True
        line, position = self.place[predecessor]
        return progress[line] > position

    def _is_observed_next(self, key: Any, value: Any, next_ops: list[int], used: int) -> bool:
        """Return whether an operation that may be next observes the value."""
        if key in self.appended_keys:
            return True
        candidates = [*next_ops, *(place for place in self.crashed if not used & self.bit[place])]
        return any(
            node.key == key and ((node.op.f in (READ, CAS) and node.op.a == value) or (node.op.f == FAILED_CAS and node.op.a != value))
            for node in (self.nodes[place] for place in candidates)
        )

    def _loses_needed_value(self, key: Any, before: Any, after: Any, progress: list[int], used: int) -> bool:
        """Return whether a remaining operation observes the overwritten value, and none can write it again."""
        if key in self.appended_keys or before == after or not self._has_remaining(self.readers, (key, before), progress):
            return False
        return not (self._has_remaining(self.writers, (key, before), progress) or self.crashed_writers.get((key, before), 0) & ~used)
