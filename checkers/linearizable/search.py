"""Complete search for a linearization of one key's operations, with any values.

The idea is just-in-time linearization. Walk through the calls and returns in real-time order, and keep a *frontier* of configurations. A
call only makes its operation pending. At a return, apply pending operations in every useful order until the returning one is accounted for.

A configuration is the register's state, the pending operations that were *applied* (they changed the state), the pending operations that
are *satisfied* (they could return now), and the crashed operations used (crashed.py). A read or a failed cas is satisfied once the state
has matched it. A cas or an append is satisfied once it is applied. A write is satisfied once it is applied or could have taken effect
unobserved: right before another write, or while the register held the same value. It may still be applied until it returns, so the search
need not decide early which writes went unobserved.

Invariant: after each return, every legal order of the history so far ends in a configuration that is in the frontier or is subsumed by one
there. So the history is linearizable exactly if the frontier never becomes empty.

Example, with the states in the frontier after each return:

    write 1  |-------|                        {1, 2}  write 2 may come before it, after it, or still be to come
    write 2     |--------|                    {1, 2}
    read 1                  |---|             {1}
    read 2                         |---|      {}      not linearizable

These reductions lose no solution:

- A pending read that matches the state is satisfied at once. It changes nothing, so this prevents nothing.
- A write is applied only right before an operation that needs its value (a read, a cas, a failed cas, an append), or at its own return. If
  another write follows it, it was unobserved, and until its value is needed it can wait. The same holds for a crashed write or cas.
- Of two configurations with the same state, the one with more operations satisfied, fewer applied and no more crashed ones used subsumes
  the other: it can do everything that the other can.
- Of identical pending operations that are equally satisfied, the one that returns first is applied first.
- All states that no later operation reads or compares (for strings, not even as a prefix) are merged into one, `UNNEEDED`. Only a write
  leaves such a state, and it does so in the same way from each.

With many crashed operations, two cheap passes come first. If there is no order even with an unlimited supply of each crashed operation,
there is none. If a beam search, which keeps only a few configurations per state, reaches the end, there is one. If Python does not decide
soon, the compiled version takes over (compiled.py). The search gives up when it exceeds its budget of configurations.

Source: Lowe, Testing for linearizability, CCPE 2017. Subsumption and symmetry are our own, and are checked against brute force.
"""

from __future__ import annotations

import time
from bisect import bisect_left
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from splitbrain.checkers.budget import Budget, OutOfBudget
from splitbrain.checkers.linearizable.crashed import CrashedOps, Uses
from splitbrain.checkers.linearizable.operations import APPEND, FAILED_CAS, HELD, READ, WRITE, Operation
from splitbrain.checkers.linearizable.prepared import (
    BEAM_WIDTHS,
    MAX_CRASHED_FOR_DIRECT_SEARCH,
    UNNEEDED,
    Prepared,
    Stuck,
    find_last_needed,
    prepare,
    step,
)
from splitbrain.harness.compiled import policy

MAX_PYTHON_CONFIGS = 40_000  # configurations tried in Python before loading the compiled code, which takes half a second
# The same if that code must first be compiled, which takes about ten seconds; and a checker's CPU time after which compiling pays off.
MAX_UNCOMPILED_CONFIGS, MAX_UNCOMPILED_TIME_S = 500_000, 10.0
OVERWRITING = (WRITE, HELD)  # ops that overwrite any state, so they may go unobserved and may hide other writes
Config = tuple[Any, int, int, Uses]  # state, mask of applied pending ops, mask of satisfied pending ops, crashed ops used


def search(operations: Sequence[Operation], initial: Any, budget: int = 2_000_000, *, exact: bool = False) -> Stuck | None:
    """Return None if there is a linearization, else the point where every order gets stuck. Raise OutOfBudget if the budget runs out.

    With `exact`, states are not merged, so that `Stuck.states` are the real values. Use that only for a few operations.
    """
    prepared = prepare(operations)
    if exact or budget <= MAX_PYTHON_CONFIGS:
        return _search_in_python(operations, prepared, initial, Budget(budget), exact)
    # The first attempts have no allowance, since the compiled search is faster on a long key too.
    with suppress(OutOfBudget):
        return _search_in_python(operations, prepared, initial, Budget(MAX_PYTHON_CONFIGS), exact)
    # No kernel searches a key with appends, so that one gets the whole budget in Python below.
    if not any(op.f == APPEND for op in operations) and _should_avoid_compiling():
        with suppress(OutOfBudget):
            return _search_in_python(operations, prepared, initial, Budget(min(budget, MAX_UNCOMPILED_CONFIGS)), exact)
    from splitbrain.checkers.linearizable.compiled import SPEEDUP, compiled_search, search_depth_first

    usable, stuck = search_depth_first(operations, prepared, initial, SPEEDUP * budget)
    if not usable:
        usable, stuck = compiled_search(operations, prepared, initial, budget)
    return stuck if usable else _search_in_python(operations, prepared, initial, Budget.with_allowance(budget), exact)


def _should_avoid_compiling() -> bool:
    """Return whether the compiled search is missing, and Python may be done before it is compiled. Raise NotCompiled as in policy.py."""
    if policy.use_kernels() or policy.get_policy() is not policy.Policy.PLAIN:
        return False
    from splitbrain.checkers.linearizable.compiled import is_search_missing

    return is_search_missing() and time.process_time() < MAX_UNCOMPILED_TIME_S  # each checker has a process of its own


def search_briefly(operations: Sequence[Operation], initial: Any, budget: int) -> bool | None:
    """Return whether there is a linearization, or None if a quick attempt does not tell."""
    if budget <= MAX_PYTHON_CONFIGS or any(op.f == APPEND for op in operations):
        try:
            return search(operations, initial, min(budget, MAX_PYTHON_CONFIGS)) is None
        except OutOfBudget:
            return None
    from splitbrain.checkers.linearizable.compiled import search_depth_first

    is_decided, stuck = search_depth_first(operations, prepare(operations), initial, 0)
    return stuck is None if is_decided else None


def _search_in_python(operations: Sequence[Operation], prepared: Prepared, initial: Any, budget: Budget, exact: bool) -> Stuck | None:
    """Run the cheap passes, if there are many crashed operations, and then the complete search. All passes share the budget."""
    _, kinds, events = prepared
    crashed_count = sum(op_number < 0 for _, _, op_number in events)
    has_appends = any(op.f == APPEND for op in operations)
    liveness = None if exact else _Liveness(operations)
    if crashed_count > MAX_CRASHED_FOR_DIRECT_SEARCH and not exact and not has_appends:
        # An unlimited supply of crashed ops only adds orders, so a failure of this pass is final. A success proves nothing.
        unlimited_pass = _Search(CrashedOps(kinds, crashed_count, boundless=True), liveness, has_appends, budget)
        stuck = _run_pass(prepared, unlimited_pass, initial)
        if stuck is not None:
            return stuck
        for beam in BEAM_WIDTHS:
            beam_pass = _Search(CrashedOps(kinds, crashed_count, beam=beam), liveness, has_appends, budget)
            stuck = _run_pass(prepared, beam_pass, initial)
            # A beam search is conclusive if it reaches the end, or if it never had to drop a configuration.
            if stuck is None or not beam_pass.crashed.truncated:
                return stuck
    return _run_pass(prepared, _Search(CrashedOps(kinds, crashed_count), liveness, has_appends, budget), initial)


def _run_pass(prepared: Prepared, search_pass: _Search, initial: Any) -> Stuck | None:
    """Make one pass over the events. Return the point where the frontier becomes empty, or None."""
    completed, kinds, events = prepared
    bit_of: dict[int, int] = {}
    free_bits: list[int] = []
    bits_in_use = 0
    frontier: list[Config] = [(initial, 0, 0, 0)]
    for now, is_return, op_number in events:
        # A crashed op never returns, so it needs no bit: one more of its kind is available from now on.
        if op_number < 0:
            search_pass.crashed.available[-op_number - 1] += 1
            continue
        op = completed[op_number]
        if not is_return:
            # Reuse the bits of returned ops, so that masks are only as wide as the concurrency.
            if free_bits:
                bit = free_bits.pop()
            else:
                bit, bits_in_use = 1 << bits_in_use, bits_in_use + 1
            search_pass.pending[bit], bit_of[op_number] = op, bit
            continue
        bit = bit_of.pop(op_number)
        before = frontier
        frontier = search_pass.advance(frontier, bit, now)
        # No order accounts for this return. Report the states before it, and the ops that could still have taken effect.
        if not frontier:
            states = sorted({repr(config[0]): config[0] for config in before}.items())
            others = [other for other in search_pass.pending.values() if other is not op]
            others += [kind for kind, count in zip(kinds, search_pass.crashed.available, strict=True) if count]
            return Stuck(op, [state for _, state in states[:10]], others)
        search_pass.budget.refill()
        del search_pass.pending[bit]
        free_bits.append(bit)
    return None


class _Liveness:
    """Knows the last position in the history at which each state may still be needed."""

    def __init__(self, operations: Sequence[Operation]) -> None:
        self.appends = any(op.f == APPEND for op in operations)
        self.refusals = any(op.f == FAILED_CAS for op in operations)
        self.last = find_last_needed(operations)
        self.texts = sorted(value for value in self.last if isinstance(value, str)) if self.appends else []
        self.cache: dict[Any, int] = {} if self.appends else self.last

    def canonical(self, state: Any, now: int) -> Any:
        """Return the state, or `UNNEEDED` if no operation that has yet to return needs it."""
        if state is UNNEEDED:
            return UNNEEDED
        until = self.cache.get(state)
        if until is None:
            until = self.cache[state] = self._find_last_needed(state)
        return state if until >= now else UNNEEDED

    def _find_last_needed(self, state: Any) -> int:
        until = self.last.get(state, -1)
        if self.appends and isinstance(state, str):
            # Appends can extend the state, so it is needed as long as any string that it is a prefix of. Those sort together.
            i = bisect_left(self.texts, state)
            while i < len(self.texts) and self.texts[i].startswith(state):
                until = max(until, self.last[self.texts[i]])
                i += 1
        return until


class _Search:
    """One pass of the search: its pending operations, its remaining budget, and the transitions between configurations.

    `strings` says that the key has appends. `liveness` is None if states are not to be merged. Before each return, `_group_pending` sets:

        read_only        (bit, op) of the pending reads and failed cas
        changing         (bit, op) of the other pending ops, in order of return
        conditional      those of `changing` whose effect depends on the state: cas and appends
        writes           the mask of the pending writes
        satisfied_cache  state -> (mask of the `read_only` ops that are legal in it, mask of the writes of that value)
    """

    def __init__(self, crashed: CrashedOps, liveness: _Liveness | None, has_appends: bool, budget: Budget) -> None:
        self.crashed, self.liveness, self.budget = crashed, liveness, budget
        self.pending: dict[int, Operation] = {}  # slot bit -> op
        self.strings = has_appends

    def advance(self, frontier: list[Config], bit: int, now: int) -> list[Config]:
        """Return the frontier after the operation with this bit returns at `now`. The bit is cleared in all its configurations."""
        self._group_pending()
        liveness, crashed, target = self.liveness, self.crashed, self.pending[bit]
        # `reached` has the configurations to expand. `arrived` has those in which the returning op is satisfied.
        reached, arrived = crashed.new_table(), crashed.new_table()
        waiting: list[Config] = []

        def enter(state: Any, applied: int, satisfied: int, used: Uses, was_satisfied: bool) -> None:
            """Add a configuration unless it is subsumed. `was_satisfied`: the returning op was satisfied before the last step."""
            if liveness is not None:
                state = liveness.canonical(state, now)
            satisfied |= self._satisfied_by(state, applied)
            if satisfied & bit:
                # If it was satisfied already, the predecessor has arrived, and this step can wait for a later return.
                if not was_satisfied or applied & bit:
                    arrived.keep((state, applied & ~bit, satisfied & ~bit, used))
                # Only a write that is satisfied but not yet applied can still lead to something new.
                if applied & bit or target.f not in OVERWRITING:
                    return
            if reached.keep((state, applied, satisfied, used)):
                waiting.append((state, applied, satisfied, used))

        # Search breadth first from the frontier. Every step applies or uses up an op, or else is subsumed, so the search ends.
        for config in frontier:
            enter(*config, False)
        for config in waiting:  # `enter` appends to this list
            if not reached.contains(config):
                continue  # it has been subsumed since
            self.budget.spend()
            was_satisfied = bool(config[2] & bit)
            for after in self._successors(config, bit):
                enter(*after, was_satisfied)
        return arrived.all()

    def _group_pending(self) -> None:
        """Group the pending operations by what they do. Those that change the state are sorted by their return."""
        self.read_only = [(bit, op) for bit, op in self.pending.items() if op.f in (READ, FAILED_CAS)]
        changing = sorted((op.ret, bit) for bit, op in self.pending.items() if op.f not in (READ, FAILED_CAS))
        self.changing = [(bit, self.pending[bit]) for _, bit in changing]
        self.writes = sum(bit for bit, op in self.changing if op.f in OVERWRITING)
        self.conditional = [(bit, op) for bit, op in self.changing if op.f not in OVERWRITING]
        self.satisfied_cache: dict[Any, tuple[int, int]] = {}

    def _satisfied_by(self, state: Any, applied: int) -> int:
        """Return the mask of operations that a state satisfies: matching reads and failed cas, and unapplied writes of that value."""
        masks = self.satisfied_cache.get(state)
        if masks is None:
            matching = sum(bit for bit, op in self.read_only if step(state, op)[0])
            masks = self.satisfied_cache[state] = matching, sum(bit for bit, op in self.changing if op.f in OVERWRITING and op.a == state)
        return masks[0] | (masks[1] & ~applied)

    def _is_needed(self, state: Any, applied: int, satisfied: int) -> bool:
        """Return whether a pending operation needs a state: an unsatisfied read or failed cas that matches, a cas from it, an append."""
        self._satisfied_by(state, 0)  # fills the cache
        if self.satisfied_cache[state][0] & ~satisfied:
            return True
        return any(not applied & bit and step(state, op)[0] for bit, op in self.conditional)

    def _successors(self, config: Config, bit: int) -> list[Config]:
        """Return the configurations reached by applying one more pending operation, or a chain of crashed ones."""
        state, applied, satisfied, used = config
        successors: list[Config] = []
        tried: set[tuple[Any, ...]] = set()
        for op_bit, op in self.changing:
            if applied & op_bit:
                continue
            # Of identical, equally satisfied ops, try only the one that returns first.
            signature = (op.f, op.a, op.b, satisfied & op_bit)
            if signature in tried:
                continue
            tried.add(signature)
            # A cas or an append is tried wherever it is legal. A write is tried only at its own return, or if its value is needed.
            legal, after = step(state, op)
            if op.f not in OVERWRITING:
                if legal:
                    successors.append((after, applied | op_bit, satisfied | op_bit, used))
            elif op_bit == bit or self._is_needed(after, applied, satisfied) or self.crashed.may_need(after, self.strings):
                # Every other pending write may have taken effect unobserved right before this one, so all become satisfied.
                successors.append((after, applied | op_bit, satisfied | self.writes, used))
        # Crashed ops never have to take effect, so they are used only to reach a needed state. With appends, any state may
        # lead to one.
        for after, new_used, wrote in self._crashed_steps(state, used, unseen=bool(self.writes & ~satisfied)):
            if self.strings or self._is_needed(after, applied, satisfied):
                successors.append((after, applied, satisfied | self.writes if wrote else satisfied, new_used))
        return successors

    def _crashed_steps(self, state: Any, used: Uses, *, unseen: bool) -> list[tuple[Any, Uses, bool]]:
        """Return (state, uses, whether a write was used) for each step by crashed operations.

        `unseen` means that a pending write is not yet satisfied, so that even a write of the current value is useful.
        """
        if not self.crashed.kinds:
            return []
        if not self.strings:
            return self.crashed.find_chains(state, used, unseen)
        # `find_chains` knows only writes and cas, so with appends the crashed ops are applied one at a time.
        left = self.crashed.find_remaining(used)
        after = [(*step(state, op), used + self.crashed.increment[kind], op.f) for kind, op in enumerate(self.crashed.kinds) if left[kind]]
        return [
            (value, new_used, f == WRITE) for legal, value, new_used, f in after if legal and (value != state or (unseen and f == WRITE))
        ]
