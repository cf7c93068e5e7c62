"""Deque: push, pop and peek at both ends; pop and peek return null if it is empty.

Values may repeat.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Any, ClassVar

from splitbrain.checkers.objects.model import Act
from splitbrain.checkers.objects.models.containers import Container
from splitbrain.checkers.objects.operations import UNKNOWN, Operation


class Deque(Container):
    """The state is the tuple of elements from front to back."""

    name: ClassVar[str] = "deque"
    puts: ClassVar[frozenset[str]] = frozenset({"push_front", "push_back"})
    takes: ClassVar[frozenset[str]] = frozenset({"pop_front", "pop_back"})
    peeks: ClassVar[frozenset[str]] = frozenset({"peek_front", "peek_back"})
    names: ClassVar[dict[str, str]] = {f"{verb}-{end}": f"{verb}_{end}" for verb in ("push", "pop", "peek") for end in ("front", "back")}
    one_end: ClassVar[bool] = False
    initial: Any = ()

    def step(self, state: Any, act: Act) -> Iterable[Any]:
        """Return the deque after the act, or nothing if it returned the wrong element."""
        if act.f == "push_front":
            return [(act.argument, *state)]
        if act.f == "push_back":
            return [(*state, act.argument)]
        if not act.answers(self.next(state, act)):
            return []
        if act.f in self.peeks:
            return [state]
        return [state[1:] if act.f == "pop_front" else state[:-1]]

    def next(self, state: Any, act: Act) -> Any:
        """Return the element at the act's end of the deque."""
        return state[0 if act.f.endswith("front") else -1] if state else None

    def commute(self, one: Act, other: Act) -> bool:
        """Return True for two equal pops with known results, and for acts on different ends that cannot interfere.

        Those are two pushes, two pops of known values, and any two acts on different known values.
        """
        (verb, end), (other_verb, other_end) = one.f.split("_"), other.f.split("_")
        if end == other_end:
            return one == other and verb == "pop" and one.result is not UNKNOWN
        if verb == other_verb == "push":
            return True
        values = [act.argument if act.f in self.puts else act.result for act in (one, other)]
        if None in values or UNKNOWN in values:
            return False
        return verb == other_verb == "pop" or values[0] != values[1]

    def select_violation(self, operations: Sequence[Operation]) -> Sequence[Operation] | None:
        """Return the operations on a value that is popped more often than it was pushed by then, with the crashed pops; else None."""
        pushes = [(op.call, 1, op.argument) for op in operations if op.f in self.puts]
        pops = [(op.ret, -1, op.result) for op in operations if op.f in self.takes and op.result not in (None, UNKNOWN)]
        present = Counter[Any]()
        for _, change, value in sorted(pushes + pops, key=lambda event: event[0]):
            present[value] += change
            if present[value] < 0:
                return [op for op in operations if (op.argument == value if op.f in self.puts else op.result in (value, UNKNOWN))]
        return None
