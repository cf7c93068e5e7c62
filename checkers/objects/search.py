"""Complete search for a linearization of the operations on one object, for any model.

The idea is just-in-time linearization. Walk through the calls and returns in real-time order, and keep a *frontier* of configurations. A
configuration is the model's state, a mask of the pending operations that have already taken effect, and the number of crashed operations
used of each kind (supply.py). A call only makes its operation pending. At a return, apply pending and crashed operations in every order
that matters, and keep the configurations in which the returning one has taken effect.

Invariant: after each return, every legal order of the history so far can be continued from some configuration in the frontier. So the
history is linearizable exactly if the frontier never becomes empty.

Example, for a stack: push 1 and push 2 overlap, and leave the frontier {[1, 2], [2, 1]}. A pop that returns 1 leaves {[2]}. A pop that then
finds the stack empty leaves nothing, so the search is stuck there.

These reductions lose no solution:

- Of two configurations that differ only in the crashed operations used, the one that used no more of any kind can do all that the other
  can.
- A pending read-only operation that is legal in the state takes effect at once, which forbids nothing.
- Of equal pending operations, the one that returns first goes first, and a crashed one last. Exchanging them gives the same states.
- Only operations that do not commute with the returning one, directly or through each other, are tried before it. The rest are still
  pending and can follow it.
- A crashed operation is skipped if it does not change the state, or if the model says that it is needless or does not help.

If crashed operations lead to many configurations, cheaper passes are tried. If a beam search, which keeps only a few configurations per
state, reaches the end, there is an order. If even an unlimited supply of every crashed operation does not help, there is none.
The search gives up when it exceeds its budget of configurations, which each return refills a little (checkers/budget.py). States that the
frontier no longer has are forgotten, so they do not add up either.

Source: Lowe, Testing for linearizability, CCPE 2017. The reductions are our own, and are checked against brute force.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from itertools import chain
from typing import Any, NamedTuple

from splitbrain.checkers.budget import Budget, OutOfBudget
from splitbrain.checkers.objects.machine import MemoizedModel
from splitbrain.checkers.objects.model import Model
from splitbrain.checkers.objects.operations import Operation
from splitbrain.checkers.objects.supply import CrashedSupply
from splitbrain.checkers.objects.task import Task
from splitbrain.checkers.options import BUDGET_OPTION

DEFAULT_BUDGET: int = BUDGET_OPTION.default
FIRST_PASS_BUDGET = 60_000  # with crashed ops, the complete search gives way to the cheaper passes after this many configurations
MAX_SNAPSHOT_CONFIGS = 17  # configurations remembered per return, as possible starts of a window
RETURNS_PER_CHECKPOINT, MAX_CHECKPOINT_CONFIGS = 50, 100
BEAM_BUDGET = 60_000  # budget of a beam search, per unit of its width
BEAM_WIDTHS = (2, 12)  # counts of used crashed ops that a beam search keeps per state and mask
UNLIMITED_PASS_BUDGET = 200_000  # budget of the pass with unlimited crashed ops
UNLIMITED_PASS_MAX_STATES = 3_000  # states that this pass may reach at one return; there could be infinitely many
Config = tuple[int, int, int]  # state, mask of pending ops that have taken effect, crashed ops used


class Start(NamedTuple):
    """A configuration to start from: a state, and in `acted` the calls of the pending operations that have already taken effect."""

    state: Any
    acted: frozenset[int] = frozenset()


class Stuck(NamedTuple):
    """The point where the search fails: no order explains the return of `op`.

    before      the states in the frontier just before that return
    reached     those, and all states that other pending operations can lead to
    pending     the other pending operations, and one example of each kind of crashed operation invoked so far
    checkpoint  if the history is long, a position shortly before that return, and the few configurations that were possible then
    """

    op: Operation
    before: list[Any]
    reached: list[Any]
    pending: list[Operation]
    checkpoint: tuple[int, list[Start]] | None = None


def search_model(
    operations: Sequence[Operation],
    model: Model,
    budget: int | Budget = DEFAULT_BUDGET,
    starts: Sequence[Start] | None = None,
    begin: int = -1,
    *,
    exact: bool = False,
) -> Stuck | None:
    """Return None if the operations on one object have a linearization, else the point where every order gets stuck.

    operations  in order of invocation
    budget      how many configurations may be expanded at one place; 1,000,000 take some seconds
    starts      the configurations at position `begin`, instead of the model's initial state; all operations must return later
    exact       skip the cheaper passes, so that the states in `Stuck` are exact

    Raises OutOfBudget; or HistoryError or UsageError, naming the operation, if its values do not fit the model or the model fails.
    The worst-case cost is operations × states × 2^pending × incomparable counts of crashed operations.
    """
    remaining_budget = budget if isinstance(budget, Budget) else Budget.with_allowance(budget)
    if model.own_search is not None and starts is None and not exact:
        stuck: Stuck | None = model.own_search(operations, remaining_budget)
        return stuck
    task = Task(operations, MemoizedModel(model))
    if starts is None:
        starts = [Start(model.initial)]
    crashed_count = len(task.crashed_calls)

    def run_pass(supply: CrashedSupply, max_configs: int) -> Stuck | None:
        """Run one pass with at most `max_configs` of the budget, and refund what it does not use."""
        pass_budget = remaining_budget.take_share(max_configs)
        try:
            return _Search(task, supply, pass_budget).run(starts, begin)
        finally:
            remaining_budget.left += max(pass_budget.left, 0)

    # Try passes with small budgets first: the complete search, a narrow beam, an unlimited supply, a wider beam. The
    # complete search then gets whatever is left.
    if crashed_count and not exact:
        with suppress(OutOfBudget):
            return run_pass(CrashedSupply(len(task.kinds), crashed_count), FIRST_PASS_BUDGET)
        for beam in BEAM_WIDTHS:
            with suppress(OutOfBudget):
                beam_supply = CrashedSupply(len(task.kinds), crashed_count, beam=beam)
                stuck = run_pass(beam_supply, BEAM_BUDGET * beam)
                # A beam search is conclusive if it reaches the end, or if it never had to drop a configuration.
                if stuck is None or not beam_supply.truncated:
                    return stuck
            # An unlimited supply only adds orders, so a failure of that pass is final. A success proves nothing.
            if beam == BEAM_WIDTHS[0]:
                with suppress(OutOfBudget):
                    stuck = run_pass(CrashedSupply(len(task.kinds), crashed_count, boundless=True), UNLIMITED_PASS_BUDGET)
                    if stuck is not None:
                        return stuck
    return run_pass(CrashedSupply(len(task.kinds), crashed_count), remaining_budget.left)


def find_starts(
    operations: Sequence[Operation], model: Model, remaining_budget: Budget, starts: Sequence[Start], begin: int, until: int, limit: int
) -> list[tuple[int, list[Start]]]:
    """Return (position, configurations right after it) for each of the last `limit` returns up to position `until`.

    `starts` and `begin` are as for `search_model`. If the operations have no order, the list ends where the search gets stuck.
    Raises OutOfBudget.
    """
    task = Task(operations, MemoizedModel(model))
    search = _Search(task, CrashedSupply(len(task.kinds), len(task.crashed_calls)), remaining_budget)
    search.snapshots, search.until = deque(maxlen=limit), until
    search.run(starts, begin)
    return list(search.snapshots)


class _Pending(NamedTuple):
    """A pending operation: its bit, its act, and the bits of equal operations that must take effect first."""

    bit: int
    act: int
    first: int


class _Search:
    """One pass over the events, with its pending operations and its frontier.

    If `snapshots` is set, it collects the frontier after each return up to position `until`. `checkpoints` always has the last two
    small frontiers that were noted, at least RETURNS_PER_CHECKPOINT returns apart.
    """

    def __init__(self, task: Task, supply: CrashedSupply, remaining_budget: Budget) -> None:
        self.task, self.supply, self.effort = task, supply, remaining_budget
        self.machine = task.machine
        self.open: dict[int, int] = {}  # bit -> index of the operation in `task.completed`
        self.bit_of: dict[int, int] = {}
        self.pending: list[_Pending] = []
        self.round: _Round
        self.frontier: list[Config] = []
        self.free: list[int] = []
        self.snapshots: deque[tuple[int, list[Start]]] | None = None
        self.until = -1
        self.checkpoints: deque[tuple[int, list[Start]]] = deque(maxlen=2)
        self.returns_since_checkpoint = 0
        self.can_commute = self.machine.model.__class__.commute is not Model.commute

    def run(self, starts: Sequence[Start], begin: int) -> Stuck | None:
        """Process all events, starting from `starts` at position `begin`. Return where the search gets stuck, or None."""
        events = self.task.iter_events()
        # Up to `begin` there are only calls. Register them first, because the starts refer to the ops pending then.
        for event in events:
            if event[0] > begin:
                events = chain([event], events)
                break
            self._call(event[2])
        self.frontier = list(dict.fromkeys(self._config(start) for start in starts))
        for now, is_return, op_number in events:
            if not is_return:
                self._call(op_number)
                continue
            bit = self.bit_of.pop(op_number)
            after = self._advance(self.frontier, bit)
            if not after:
                return self._build_stuck(self.frontier, op_number)
            self.frontier = after
            del self.open[bit]
            self.free.append(bit)
            self._sort_pending()
            self._note_starts(now)
            self.effort.refill()
            if self.machine.is_full():
                numbers = self.machine.keep_only(state for state, _, _ in self.frontier)
                self.frontier = [(numbers[state], mask, used) for state, mask, used in self.frontier]
        return None

    def _note_starts(self, now: int) -> None:
        """Add the frontier after the return at `now` to the snapshots and the checkpoints, if they want it."""
        if self.snapshots is not None and now <= self.until:
            self.snapshots.append((now, self._list_starts(MAX_SNAPSHOT_CONFIGS)))
        self.returns_since_checkpoint += 1
        if self.returns_since_checkpoint >= RETURNS_PER_CHECKPOINT and len(self.frontier) <= MAX_CHECKPOINT_CONFIGS:
            self.checkpoints.append((now, self._list_starts(len(self.frontier))))
            self.returns_since_checkpoint = 0

    def _list_starts(self, limit: int) -> list[Start]:
        """Return the first configurations of the frontier. The counts of used crashed ops are forgotten, which only allows more."""
        distinct = dict.fromkeys((state, mask) for state, mask, _ in self.frontier)
        return [self._start(state, mask) for state, mask in [*distinct][:limit]]

    def _call(self, op_number: int) -> None:
        """Handle a call: make a completed operation pending or, for a negative number, make one more crashed operation available."""
        if op_number < 0:
            self.supply.available[-op_number - 1] += 1
            return
        bit = self.free.pop() if self.free else 1 << len(self.open)
        self.open[bit], self.bit_of[op_number] = op_number, bit
        self._sort_pending()

    def _config(self, start: Start) -> Config:
        """Convert a start to a configuration."""
        mask = sum(bit for bit, at in self.open.items() if self.task.completed[at].call in start.acted)
        return self.machine.intern_state(start.state), mask, 0

    def _start(self, state: int, mask: int) -> Start:
        """Convert a configuration to a start, which does not depend on this pass's numbering of states and bits."""
        return Start(self.machine.states[state], frozenset(self.task.completed[at].call for bit, at in self.open.items() if mask & bit))

    def _sort_pending(self) -> None:
        """Rebuild `pending`, in order of return."""
        completed, act = self.task.completed, self.task.act
        earlier: dict[int, int] = {}
        self.pending = []
        for bit, at in sorted(self.open.items(), key=lambda item: completed[item[1]].ret):
            op_act = act[at]
            self.pending.append(_Pending(bit, op_act, earlier.get(op_act, 0)))
            earlier[op_act] = earlier.get(op_act, 0) | bit

    def _advance(self, frontier: list[Config], bit: int) -> list[Config]:
        """Return the frontier after the operation with this bit returns. The bit is cleared in all its configurations."""
        # The op has already taken effect in every configuration, so there is nothing to search.
        if all(mask & bit for _, mask, _ in frontier):
            return [(state, mask ^ bit, used) for state, mask, used in frontier]
        self.round = _Round(self, bit)
        self.round.expand(frontier)
        return self.round.get_frontier()

    def _build_stuck(self, frontier: list[Config], op_number: int) -> Stuck:
        states = self.machine.states
        before = [states[state] for state in dict.fromkeys(config[0] for config in frontier)]
        reached = [states[state] for state in dict.fromkeys(state for state, _ in self.round.reached)]
        others = [self.task.completed[other] for other in self.open.values() if other != op_number]
        kinds = [op for op, count in zip(self.task.examples, self.supply.available, strict=True) if count]
        pending = sorted(others, key=lambda op: op.call) + kinds
        return Stuck(self.task.completed[op_number], before, reached, pending, self.checkpoints[0] if self.checkpoints else None)


class _Round:
    """The handling of one return: expands configurations until the returning operation (`bit`) has taken effect.

    `reached` has the configurations to expand, and `finished` those of the new frontier. Both map (state, mask) to counts of crashed ops
    used.

        changing  the pending ops to try, without the read-only ones
        wanted    (bit, act) of the pending ops that a crashed op may have to make legal
        reads     (bit, act) of all pending read-only ops
        kinds     the kinds of crashed ops to try; `crashed` has the act of every kind
    """

    def __init__(self, search: _Search, bit: int) -> None:
        self.machine, self.supply, self.effort = search.machine, search.supply, search.effort
        self.bit = bit
        is_read = self.machine.is_read
        self.kinds = [kind for kind, count in enumerate(self.supply.available) if count]
        self.crashed = search.task.kinds
        self.has_known_results = search.task.has_known_results
        chosen = self._select_dependent(search) if search.can_commute else search.pending
        self.changing = [op for op in chosen if not is_read[op.act]]
        self.wanted = [(op.bit, op.act) for op in chosen]
        self.reads = [(op.bit, op.act) for op in search.pending if is_read[op.act]]
        # For each kind of crashed op, the bits of equal pending ops, which must take effect before it.
        self.equal = {kind: sum(op.bit for op in search.pending if op.act == self.crashed[kind]) for kind in self.kinds}
        self.legal_reads: dict[int, int] = {}  # state -> bits of the read-only ops that are legal in it
        self.reached: dict[tuple[int, int], list[int]] = {}
        self.finished: dict[tuple[int, int], list[int]] = {}
        self.stack: list[Config] = []

    def _select_dependent(self, search: _Search) -> list[_Pending]:
        """Return the returning operation and all that do not commute with it, directly or through each other. Narrow `kinds` likewise."""
        commute, acts = self.machine.commute, self.crashed
        dependent = [op for op in search.pending if op.bit == self.bit]
        others = [op for op in search.pending if op.bit != self.bit]
        kinds, waiting, dependent_kinds = self.kinds, [op.act for op in dependent], []
        # Compute a transitive closure: each act that joins pulls in the pending ops and crashed kinds that do not commute
        # with it.
        while waiting:
            act = waiting.pop()
            conflicting = [op for op in others if not commute(act, op.act)]
            if conflicting:
                others = [op for op in others if commute(act, op.act)]
                dependent += conflicting
                waiting += dict.fromkeys(op.act for op in conflicting)
            conflicting_kinds = [kind for kind in kinds if not commute(act, acts[kind])]
            if conflicting_kinds:
                kinds = [kind for kind in kinds if kind not in conflicting_kinds]
                dependent_kinds += conflicting_kinds
                waiting += [acts[kind] for kind in conflicting_kinds]
        self.kinds = sorted(dependent_kinds)
        return dependent

    def expand(self, frontier: list[Config]) -> None:
        """Apply pending and crashed operations in every order that matters."""
        for config in frontier:
            self._enter(*config)
        steps, step, remaining_budget, stack = self.machine.steps, self.machine.step, self.effort, self.stack
        boundless = self.supply.boundless
        reached = self.reached
        while stack:
            state, mask, used = stack.pop()
            if used not in reached[state, mask]:
                continue  # it has been subsumed since
            remaining_budget.spend()
            if boundless and len(self.legal_reads) > UNLIMITED_PASS_MAX_STATES:
                raise OutOfBudget
            cached_steps = steps[state]
            for op_bit, act, earlier_equal in self.changing:
                # Skip an op that has taken effect, or that must wait for an equal one that returns earlier.
                if mask & op_bit or earlier_equal & ~mask:
                    continue
                after = cached_steps.get(act)
                if after is None:
                    after = step(state, act)
                for next_state in after:
                    self._enter(next_state, mask | op_bit, used)
            if self.kinds:
                self._apply_crashed(state, mask, used)

    def _enter(self, state: int, mask: int, used: int) -> None:
        """Add a configuration, unless it was reached with no more crashed operations. Legal read-only operations take effect at once."""
        legal_mask = self.legal_reads.get(state)
        if legal_mask is None:
            legal_mask = 0
            cached_steps = self.machine.steps[state]
            for op_bit, act in self.reads:
                after = cached_steps.get(act)
                if after is None:
                    after = self.machine.step(state, act)
                if after:
                    legal_mask |= op_bit
            self.legal_reads[state] = legal_mask
        mask |= legal_mask
        # Once the returning op has taken effect, the configuration is finished. The other pending ops can wait for later returns.
        if mask & self.bit:
            self.supply.keep(self.finished, (state, mask ^ self.bit), used)
        elif self.supply.keep(self.reached, (state, mask), used):
            self.stack.append((state, mask, used))

    def _apply_crashed(self, state: int, mask: int, used: int) -> None:
        """Add the configurations reached by one crashed operation that may help a pending one."""
        remaining, helps = self.supply.find_remaining(used), self.machine.helps
        wanted = [act for op_bit, act in self.wanted if not mask & op_bit]
        for kind in self.kinds:
            # Skip a kind that is used up, or that has an equal pending op left: that one must take effect anyway, so it goes first.
            if not remaining[kind] or self.equal[kind] & ~mask:
                continue
            act = self.crashed[kind]
            after = self.machine.steps[state].get(act)
            if after is None:
                after = self.machine.step(state, act)
            after = tuple(next_state for next_state in after if next_state != state)
            # `helps` assumes that the crashed op's result is unknown, so it is not asked if some results are known.
            if after and (self.has_known_results or any(helps(state, act, want) for want in wanted)):
                for next_state in after:
                    self._enter(next_state, mask, used + self.supply.increment[kind])

    def get_frontier(self) -> list[Config]:
        """Return the new frontier."""
        return [(state, mask, used) for (state, mask), counts in self.finished.items() for used in counts]
