"""A complete linearizability search for FIFO queues, in which values may repeat and many enqueues may overlap.

The general search (search.py, which defines *frontier* and *configuration*) must choose the order of overlapping enqueues long before any
dequeue can show it. This one leaves the order open.

Its configuration holds only which enqueues have been dequeued ("taken"), which of the rest a peek has shown to be at the head, and which
pending dequeues and peeks have taken effect.

Invariant: no enqueue is taken while another one that returned before its call remains. Exactly then does real time allow the enqueues to
have happened in the order in which they are taken. The steps follow from that:

- A dequeue of v takes an enqueue of v that has been invoked and that no remaining enqueue precedes. Of several, it takes the one that
  returns first: the one that remains instead returns later, so it forbids less, and can be taken whenever the other could.
- A result of null is legal while every enqueue that has returned has been taken, since pending ones can take effect later. It changes
  nothing, so it takes effect at once. The return of an enqueue may end that chance, so pending dequeues are tried then too, as far as that
  allows a null.
- A crashed dequeue may take any value. Crashed dequeues are only counted, and of two otherwise equal configurations the one that used fewer
  can do everything that the other can.
- Of equal pending dequeues or peeks, the one that returns first takes effect first.

Example: ten enqueues of different values overlap. The general search keeps up to 10! states. This one keeps one configuration, and each
later dequeue takes the enqueue of its value.

Source: our own, within the framework of Lowe 2017. It is checked against brute force.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from typing import Any, NamedTuple

from splitbrain.checkers.budget import Budget
from splitbrain.checkers.linearizable.operations import INFINITY
from splitbrain.checkers.objects.operations import UNKNOWN, Operation
from splitbrain.checkers.objects.search import Stuck

NONE = -1


class Config(NamedTuple):
    """A configuration of the search. Enqueues are numbered in order of return.

    low    the first enqueue that has not been taken
    taken  bit i is set if enqueue low + i has been taken
    first  the enqueue that a peek has shown to be at the head, or NONE; it counts as taken
    mask   the bits of the pending dequeues and peeks that have taken effect
    """

    low: int
    taken: int
    first: int
    mask: int


def search_queue(operations: Sequence[Operation], budget: Budget) -> Stuck | None:
    """Return None if there is a linearization, else the point where every order gets stuck. Raises OutOfBudget."""
    return _QueueSearch(operations, budget).run()


class _QueueSearch:
    """The search of one queue. Enqueues are numbered in order of return.

    call, ret, value  enqueue -> its positions and its value; `ret` ends in a sentinel for "all have been taken"
    of_value          value -> its enqueues, in ascending order
    pending           bit -> pending dequeue or peek
    effort            the remaining budget
    """

    def __init__(self, operations: Sequence[Operation], budget: Budget) -> None:
        self.effort = budget
        results = {op.result for op in operations if op.f != "enqueue"}
        # A crashed enqueue of a value that nobody received can be assumed not to have happened.
        enqueues = sorted(
            (op for op in operations if op.f == "enqueue" and (not op.crashed or op.argument in results)), key=lambda op: (op.ret, op.call)
        )
        self.call = [op.call for op in enqueues]
        self.ret = [op.ret for op in enqueues] + [INFINITY + 1]
        self.value = [op.argument for op in enqueues]
        self.of_value: dict[Any, list[int]] = {}
        for number, op in enumerate(enqueues):
            self.of_value.setdefault(op.argument, []).append(number)
        self.earliest = [INFINITY + 1] * (len(enqueues) + 1)  # the earliest call among the enqueues from this number on
        for number in range(len(enqueues) - 1, -1, -1):
            self.earliest[number] = min(self.earliest[number + 1], self.call[number])
        self.enqueues, self.operations = enqueues, operations
        self.pending: dict[int, Operation] = {}
        self.crashed = 0  # the number of crashed dequeues invoked so far

    def run(self) -> Stuck | None:
        """Process all events. The frontier maps each configuration to the fewest crashed dequeues that reach it."""
        # The call of an enqueue needs no event, because `find_enqueue` compares its position with `now`. Crashed ops have
        # no return.
        events: list[tuple[int, bool, Operation]] = []
        for op in self.operations:
            if op.crashed:
                if op.f == "dequeue" and op.result is not None:
                    events.append((op.call, False, op))
            else:
                events.append((op.ret, True, op))
                if op.f != "enqueue":
                    events.append((op.call, False, op))
        events.sort(key=lambda event: event[0])
        free_bits: list[int] = []
        bit_of: dict[int, int] = {}
        frontier: dict[Config, int] = {Config(0, 0, NONE, 0): 0}
        for now, is_return, op in events:
            if not is_return:
                if op.result is UNKNOWN:
                    self.crashed += 1
                else:  # this includes a dequeue that returns after a window: its result is known, but it need not take effect
                    bit = bit_of[op.call] = free_bits.pop() if free_bits else 1 << len(self.pending)
                    self.pending[bit] = op
                continue
            bit = bit_of.pop(op.call, 0)
            # The return of an enqueue (bit 0) matters only if a result of null is pending.
            if not bit and not any(other.result is None for other in self.pending.values()):
                continue
            next_frontier = _Round(self, now, bit).advance(frontier)
            if not next_frontier:
                others = [other for other in self.pending.values() if other is not op]
                return Stuck(op, [], [], others)
            frontier = next_frontier
            self.effort.refill()
            if bit:
                del self.pending[bit]
                free_bits.append(bit)
        return None

    def find_enqueue(self, config: Config, value: Any, now: int) -> int:
        """Return the enqueue that a dequeue of the value would take, or NONE."""
        low, taken = config.low, config.taken
        # An enqueue can be taken if it was invoked before now, and before the first remaining one returned.
        limit = min(self.ret[low], now)
        candidates = self.of_value.get(value, [])
        for i in range(bisect_left(candidates, low), len(candidates)):
            enqueue = candidates[i]
            # Neither this enqueue nor any later one was invoked early enough.
            if self.earliest[enqueue] > limit:
                break
            if not taken >> enqueue - low & 1 and self.call[enqueue] < limit:
                return enqueue
        return NONE

    def take(self, config: Config, enqueue: int) -> tuple[int, int]:
        """Return (low, taken) after taking an enqueue."""
        # Set the enqueue's bit, then move `low` past all leading enqueues that are taken, so that equal sets look the same.
        low, taken = config.low, config.taken | 1 << enqueue - config.low
        taken_prefix = (~taken & taken + 1).bit_length() - 1  # how many of the lowest bits are set
        return low + taken_prefix, taken >> taken_prefix

    def list_takeable(self, config: Config, now: int) -> list[int]:
        """Return for each value that could be dequeued now the enqueue that would be taken."""
        low, limit = config.low, min(self.ret[config.low], now)
        first_by_value: dict[Any, int] = {}
        enqueue = low
        while enqueue < len(self.enqueues) and self.earliest[enqueue] <= limit:
            if not config.taken >> enqueue - low & 1 and self.call[enqueue] < limit:
                first_by_value.setdefault(self.value[enqueue], enqueue)
            enqueue += 1
        return list(first_by_value.values())


class _Round:
    """Handles one return: expands configurations until the returning dequeue or peek has taken effect. `bit` is 0 for an enqueue.

    `nulls` is the mask of the pending ops that found the queue empty. `reached` has the configurations to expand, and `arrived` those of
    the new frontier. Both map a configuration to the fewest crashed dequeues that reach it.
    """

    def __init__(self, queue: _QueueSearch, now: int, bit: int) -> None:
        self.queue, self.now, self.bit = queue, now, bit
        pending = sorted(queue.pending.items(), key=lambda item: item[1].ret)
        self.nulls = sum(op_bit for op_bit, op in pending if op.result is None)
        self.changing: list[tuple[int, int, bool, Any]] = []  # bit, bits of equal ops that go first, is a dequeue, value
        equal_bits: dict[tuple[str, Any], int] = {}
        for op_bit, op in pending:
            if op.result is not None:
                kind = (op.f, op.result)
                self.changing.append((op_bit, equal_bits.get(kind, 0), op.f == "dequeue", op.result))
                equal_bits[kind] = equal_bits.get(kind, 0) | op_bit
        self.reached: dict[Config, int] = {}
        self.arrived: dict[Config, int] = {}
        self.stack: list[Config] = []

    def advance(self, frontier: dict[Config, int]) -> dict[Config, int]:
        """Return the frontier after the return."""
        queue = self.queue
        for config, used in frontier.items():
            self.enter(config, used, begin=True)
        while self.stack:
            config = self.stack.pop()
            used = self.reached[config]
            queue.effort.spend()
            for op_bit, earlier_equal, is_dequeue, value in self.changing:
                # Skip an op that has taken effect, or that must wait for an equal one that returns earlier.
                if config.mask & op_bit or earlier_equal & ~config.mask:
                    continue
                # A peek has fixed the head, so only an op with that value is legal. A dequeue removes the head, and a peek
                # leaves it.
                if config.first != NONE:
                    if queue.value[config.first] != value:
                        continue
                    first = NONE if is_dequeue else config.first
                    self.enter(config._replace(first=first, mask=config.mask | op_bit), used)
                    continue
                # Otherwise choose the enqueue that is at the head. A peek takes it too, but records that it is still there.
                enqueue = queue.find_enqueue(config, value, self.now)
                if enqueue != NONE:
                    low, taken = queue.take(config, enqueue)
                    self.enter(Config(low, taken, NONE if is_dequeue else enqueue, config.mask | op_bit), used)
            if used < queue.crashed:
                self.apply_crashed_dequeue(config, used)
        return self.arrived

    def arrive(self, config: Config, used: int) -> None:
        """Add a configuration to the new frontier."""
        if self.arrived.get(config, INFINITY) > used:
            self.arrived[config] = used

    def enter(self, config: Config, used: int, *, begin: bool = False) -> None:
        """Add a configuration, unless it was reached with no more crashed dequeues. Legal results of null take effect at once."""
        # The queue can be empty if no peeked head remains, and the first remaining enqueue had not returned before now.
        satisfied_nulls = config.first == NONE and self.queue.ret[config.low] >= self.now and self.nulls & ~config.mask
        if satisfied_nulls:
            config = config._replace(mask=config.mask | self.nulls)
        # At the return of an enqueue, the old configurations stay, and new ones count only if they allowed a null.
        if config.mask & self.bit or (not self.bit and (satisfied_nulls or begin)):
            self.arrive(config._replace(mask=config.mask & ~self.bit), used)
            if self.bit or not self.nulls & ~config.mask:
                return
        if self.reached.get(config, INFINITY) > used:
            self.reached[config] = used
            self.stack.append(config)

    def apply_crashed_dequeue(self, config: Config, used: int) -> None:
        """Add the configurations in which a crashed dequeue takes the head, whichever value that is."""
        if config.first != NONE:
            self.enter(config._replace(first=NONE), used + 1)
            return
        for enqueue in self.queue.list_takeable(config, self.now):
            low, taken = self.queue.take(config, enqueue)
            self.enter(Config(low, taken, NONE, config.mask), used + 1)
