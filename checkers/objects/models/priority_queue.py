"""Priority queue: poll takes the largest element (or the smallest), peek looks at it; both return null if it is empty.

Values may repeat; all are numbers, or all are strings. The *rank* of an element is its value for sorting, and the *first* rank is the one
that a poll takes.
"""

from __future__ import annotations

from bisect import insort
from collections.abc import Iterable
from itertools import takewhile
from typing import Any, ClassVar

from splitbrain.checkers.linearizable.operations import show, thaw
from splitbrain.checkers.objects.model import Act
from splitbrain.checkers.objects.models.containers import Container
from splitbrain.checkers.objects.operations import UNKNOWN
from splitbrain.harness.core.errors import HistoryError


class PriorityQueue(Container):
    """The state is a sorted tuple of (rank, tie-breaker, value). Setting: smallest_first."""

    name: ClassVar[str] = "priority-queue"
    names: ClassVar[dict[str, str]] = {"enqueue": "insert", "enq": "insert", "add": "insert", "dequeue": "poll", "deq": "poll"}
    puts: ClassVar[frozenset[str]] = frozenset({"insert"})
    takes: ClassVar[frozenset[str]] = frozenset({"poll"})
    peeks: ClassVar[frozenset[str]] = frozenset({"peek"})
    initial: Any = ()

    def __init__(self, smallest_first: bool = False) -> None:
        self.end = 0 if smallest_first else -1  # the end of the state at which a poll takes
        self.kind: type | None = None  # the type of the values inserted so far

    def admit(self, act: Act, where: str) -> None:
        """Require the inserted values to be comparable with each other."""
        super().admit(act, where)
        if act.f != "insert":
            return
        kind = _get_comparison_type(act.argument)
        if kind is None or self.kind not in (None, kind):
            raise HistoryError(
                f"{where}: {show(act.argument)} cannot be compared with the other elements", way_out="insert only numbers or only strings"
            )
        self.kind = kind

    def step(self, state: Any, act: Act) -> Iterable[Any]:
        """Return the possible states after the act; none if it returned the wrong element."""
        if act.f == "insert":
            values = list(state)
            insort(values, (thaw(act.argument), str(act.argument), act.argument), key=lambda item: item[:2])
            return [tuple(values)]
        # Of equal elements only one is tried, since they all leave the same state.
        best = list({state[at][2]: at for at in self._find_first_rank(state)}.values())
        if act.result is None or not state:
            return [state] if not state and act.answers(None) else []
        return [state if act.f == "peek" else state[:chosen] + state[chosen + 1 :] for chosen in best if act.answers(state[chosen][2])]

    def _find_first_rank(self, state: Any) -> list[int]:
        """Return the positions of the elements of the first rank. 1 and 1.0 are two values of one rank."""
        if not state:
            return []
        first = state[self.end][0]
        positions = range(len(state)) if self.end == 0 else range(len(state) - 1, -1, -1)
        return [*takewhile(lambda at: state[at][0] == first, positions)]

    def next(self, state: Any, act: Act) -> Any:
        """Return an element of the first rank."""
        return state[self.end][2] if state else None

    def is_blocked(self, state: Any, wanted: Act) -> bool:
        """Return whether the wanted result is not among the elements of the first rank, any of which may come first."""
        return not any(wanted.answers(state[at][2]) for at in self._find_first_rank(state)) if state else wanted.result is not None

    def state_text(self, state: Any) -> str:
        """Describe the content, such as `holds [1, 2]`."""
        return super().state_text(tuple(item[2] for item in state))

    def commute(self, one: Act, other: Act) -> bool:
        """Return True for two inserts, for two equal polls, and for an insert that ranks after the polled element."""
        if one.f == other.f:
            return one.f == "insert" or one.result == other.result is not UNKNOWN
        put, take = (one, other) if one.f == "insert" else (other, one)
        if put.f != "insert" or take.result is UNKNOWN or take.result is None:
            return False
        low, high = (take.result, put.argument) if self.end == 0 else (put.argument, take.result)
        return _get_comparison_type(low) == _get_comparison_type(high) is not None and bool(thaw(low) < thaw(high))


def _get_comparison_type(value: Any) -> type | None:
    """Return the type that a value can be compared with: float for all numbers, str for strings, else None."""
    plain = thaw(value)
    return str if isinstance(plain, str) else float if isinstance(plain, int | float) and not isinstance(plain, bool) else None
