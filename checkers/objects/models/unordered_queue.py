"""Unordered queue (a bag): dequeue takes any element, or returns null if it is empty. Values may repeat."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence
from typing import Any, ClassVar

from splitbrain.checkers.objects import bag
from splitbrain.checkers.objects.model import Act
from splitbrain.checkers.objects.models.containers import Container
from splitbrain.checkers.objects.operations import UNKNOWN, Operation


class UnorderedQueue(Container):
    """The state is the set of (value, how many)."""

    name: ClassVar[str] = "unordered-queue"
    names: ClassVar[dict[str, str]] = {"enq": "enqueue", "deq": "dequeue", "add": "enqueue", "remove": "dequeue"}
    puts: ClassVar[frozenset[str]] = frozenset({"enqueue"})
    takes: ClassVar[frozenset[str]] = frozenset({"dequeue"})
    initial: Any = frozenset()

    def step(self, state: Any, act: Act) -> Iterable[Any]:
        """Return the possible states after the act. A dequeue with an unknown result gives one state per distinct value."""
        counts = dict(state)
        if act.f == "enqueue":
            counts[act.argument] = counts.get(act.argument, 0) + 1
            return [frozenset(counts.items())]
        if not counts:
            return [state] if act.answers(None) else []
        if act.result is UNKNOWN:
            return [_remove_one(counts, value) for value in counts]
        return [_remove_one(counts, act.result)] if act.result in counts else []

    def commute(self, one: Act, other: Act) -> bool:
        """Return True unless one act may take the other's element, or sees whether the queue is empty."""
        if one.f == other.f == "enqueue":
            return True
        values = [act.argument if act.f == "enqueue" else act.result for act in (one, other)]
        return None not in values and UNKNOWN not in values and (values[0] != values[1] or one.f == other.f)

    def needless(self, crashed: Act, observed: frozenset[Any]) -> bool:
        """Return True also for a dequeue, if nobody ever found the queue empty: an extra element forbids nothing else."""
        return super().needless(crashed, observed) or (crashed.f == "dequeue" and None not in observed)

    def is_blocked(self, state: Any, wanted: Act) -> bool:
        """Return whether the wanted element is missing or, if the wanted result is "empty", whether any element is present."""
        return bool(state) if wanted.result is None else wanted.result not in dict(state)

    def split(self, acts: Sequence[Act]) -> Sequence[Hashable] | None:
        """Label each value as a separate object, unless some act found the queue empty."""
        if any(act.f == "dequeue" and act.result is None for act in acts):
            return None
        return [("value", act.argument if act.f == "enqueue" else act.result) for act in acts]

    def select_violation(self, operations: Sequence[Operation]) -> Sequence[Operation] | None:
        """Decide a history of unique values by a sweep, whose cost does not depend on the backlog."""
        return bag.select_violation(operations)

    def why_not(self, state: Any, act: Act) -> str:
        """Say how the result contradicts the content."""
        if act.f == "enqueue":
            return ""
        return (
            "the operation returned "
            f"{'nothing from a queue that is not empty' if act.result is None else 'an element that is not in the queue'}"
        )

    def state_text(self, state: Any) -> str:
        """Describe the content, such as `holds [1, 1, 2]`."""
        return super().state_text(tuple(value for value, count in sorted(state, key=repr) for _ in range(count)))


def _remove_one(counts: dict[Any, int], value: Any) -> frozenset[tuple[Any, int]]:
    return frozenset((other, count - (other == value)) for other, count in counts.items() if count > (other == value))
