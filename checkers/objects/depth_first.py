"""Looks for one linearization of an object's operations, depth first. It refutes nothing.

The complete search (search.py) keeps every order that is possible so far, although one is enough for a valid history. This search follows
the likeliest: at each return, the returning operation takes effect, or else first the pending one that returns next, and only then a
crashed one. A legal read-only operation takes effect at once. At a dead end it goes back to its latest choice.

Invariant: every step is one that the model allows, of an operation that has been invoked and has not yet returned. So reaching the end
proves that there is an order, whichever choices were skipped or forgotten on the way.

Source: Wing & Gong, Testing and verifying concurrent objects, 1993, with the cache of Lowe 2017.
"""

from __future__ import annotations

from bisect import insort
from collections import deque
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from splitbrain.checkers.budget import Budget, OutOfBudget
from splitbrain.checkers.objects.machine import MemoizedModel
from splitbrain.checkers.objects.model import Model
from splitbrain.checkers.objects.operations import Operation
from splitbrain.checkers.objects.task import Task

MAX_CONFIGS, ALLOWANCE = 5_000, 50  # the budget; it is small, since all of it is wasted on an invalid object
MAX_CHOICES = 500  # older ones are final
MAX_CRASHED = 30  # only the latest are tried
Config = tuple[int, int, int, frozenset[int]]  # number of the next return, state, mask of pending ops that took effect, crashed ops used
Pending = tuple[int, int, int]  # position of its return, bit, act


class _Return(NamedTuple):
    """A return: the bit of its operation, the pending operations in order of return, and the number of crashed ones invoked before it."""

    bit: int
    changing: tuple[Pending, ...]
    reads: tuple[Pending, ...]
    crashed: int


def finds_order(operations: Sequence[Operation], model: Model, budget: int) -> bool:
    """Return True if an order is found, with at most `budget` configurations at one place."""
    try:
        return _Search(Task(operations, MemoizedModel(model)), Budget(min(budget, MAX_CONFIGS), ALLOWANCE)).run()
    except OutOfBudget:
        return False


def _list_returns(task: Task) -> list[_Return]:
    returns: list[_Return] = []
    changing: list[Pending] = []
    reads: list[Pending] = []
    free_bits: list[int] = []
    crashed = 0
    for _, is_return, number in task.iter_events():
        if number < 0:
            crashed += 1
            continue
        act = task.act[number]
        pending = reads if task.machine.is_read[act] else changing
        if is_return:
            returns.append(_Return(bit := pending[0][1], tuple(changing), tuple(reads), crashed))
            free_bits.append(bit)
            del pending[0]
        else:
            insort(pending, (task.completed[number].ret, free_bits.pop() if free_bits else 1 << len(changing) + len(reads), act))
    return returns


class _Search:
    """The search of one object. `choices` has, for each configuration on the current path, the successors that are still to be tried."""

    def __init__(self, task: Task, budget: Budget) -> None:
        self.machine, self.budget, self.returns = task.machine, budget, _list_returns(task)
        self.crashed_acts = [task.kinds[-1 - kind] for _, _, kind in task.crashed_calls]
        self.choices: deque[Iterator[Config]] = deque(maxlen=MAX_CHOICES)
        self.seen: set[Config] = set()

    def run(self) -> bool:
        """Return whether the end is reached. Raises OutOfBudget."""
        machine, choices, furthest = self.machine, self.choices, 0
        choices.append(iter([(0, machine.intern_state(machine.model.initial), 0, frozenset[int]())]))
        while choices:
            if (config := next(choices[-1], None)) is None:
                choices.pop()
                continue
            self.budget.spend()
            config = self._pass_returns(config)
            if config[0] == len(self.returns):
                return True
            if config[0] > furthest:
                furthest = config[0]
                self.budget.refill()
                if machine.is_full():
                    config = self._forget_all_but(config)
            if config not in self.seen:
                self.seen.add(config)
                choices.append(self._iter_successors(*config))
        return False

    def _forget_all_but(self, config: Config) -> Config:
        """Make all choices so far final, and return the configuration with its state's new number."""
        at, state, mask, used = config
        self.choices.clear()
        self.seen.clear()
        return at, self.machine.keep_only([state])[state], mask, used

    def _step(self, state: int, act: int) -> tuple[int, ...]:
        after = self.machine.steps[state].get(act)
        return self.machine.step(state, act) if after is None else after

    def _pass_returns(self, config: Config) -> Config:
        """Go on to the first return whose operation has not taken effect, and is no legal read."""
        at, state, mask, used = config
        while at < len(self.returns):
            bit, _, reads, _ = self.returns[at]
            for _, read_bit, act in reads:
                if not mask & read_bit and self._step(state, act):
                    mask |= read_bit
            if not mask & bit:
                break
            at, mask = at + 1, mask ^ bit
        return at, state, mask, used

    def _iter_successors(self, at: int, state: int, mask: int, used: frozenset[int]) -> Iterator[Config]:
        """Yield the configurations after one more operation, the likeliest first."""
        _, changing, reads, crashed = self.returns[at]
        for _, bit, act in changing:
            if not mask & bit:
                for after in self._step(state, act):
                    yield at, after, mask | bit, used
        recent, tried = range(max(0, crashed - MAX_CRASHED), crashed), set[int]()
        for number in reversed(recent):
            if number in used or (act := self.crashed_acts[number]) in tried:
                continue
            tried.add(act)
            for after in self._step(state, act):
                if after != state and any(self.machine.helps(state, act, wanted) for _, bit, wanted in changing + reads if not mask & bit):
                    yield at, after, mask, used.intersection(recent) | {number}
