"""Finds the longest valid order of a few operations that are not linearizable, so that a report can draw it.

An order is *valid* if the object allows each operation in the state left by those before it, and no operation comes before one that had
completed when it was invoked. Its length is its number of completed operations. An indeterminate operation may take effect or not, and is
included only where the order needs it. No verdict depends on this module.

Example: after `write 1`, `write 2` and `read 1`, one after the other, the order is the two writes, and the read is blocked.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from typing import Any, Generic, NamedTuple, TypeVar

MAX_OPERATIONS = 200
MAX_CONFIGS = 5_000  # pairs of (operations that remain, state) that may be visited

State = TypeVar("State", bound=Hashable)
Config = tuple[frozenset[int], State]  # the operations that remain, and the state
Returns = Mapping[int, int | None]  # position of an operation's invocation -> that of its completion, or None if it is indeterminate


class Specification(NamedTuple, Generic[State]):
    """An object's behaviour. Operations are identified by the positions of their invocations.

    noun      what the object is, such as "register"
    step      returns the states that an operation may lead to; none if it is illegal
    describe  describes a state, such as "holds [1, 2]"
    why_not   says why an operation is illegal in a state, or returns ""
    """

    noun: str
    step: Callable[[State, int], Iterable[State]]
    describe: Callable[[State], str]
    why_not: Callable[[State, int], str]


def find_longest_order(
    returns: Returns, starts: Sequence[tuple[State, Iterable[int]]], specification: Specification[State]
) -> dict[str, Any] | None:
    """Return a longest valid order as JSON, or None if all operations have a valid order or there are too many orders to try.

    Each of `starts` is a possible state before the operations, with those that had already taken effect in it. The result has:

    noun, start  the object, and the state in which the order begins
    acted        the operations that had taken effect by then
    steps        {"call", "state"} for each operation of the order, with the state after it
    blocked      {"call", "why"} for each operation that real time allows next, but the last state does not
    """
    if len(returns) > MAX_OPERATIONS:
        return None
    parents: dict[Config[State], tuple[Config[State], int] | None]  # how each was first reached: from where, and by which operation
    parents = {(frozenset(returns).difference(acted), state): None for state, acted in starts}
    queue = deque(parents)
    best, fewest_left = None, len(returns) + 1
    # Breadth first, so the first order that reaches a length has the fewest indeterminate operations.
    while queue:
        remaining, state = config = queue.popleft()
        left = sum(returns[call] is not None for call in remaining)
        if left == 0 or len(parents) > MAX_CONFIGS:
            return None
        if left < fewest_left:
            best, fewest_left = config, left
        for call in _list_candidates(returns, remaining):
            for after in specification.step(state, call):
                if (successor := (remaining - {call}, after)) not in parents:
                    parents[successor] = (config, call)
                    queue.append(successor)
    if best is None:
        return None
    remaining, state = best
    blocked = [call for call in _list_candidates(returns, remaining) if not list(specification.step(state, call))]
    # Follow the parents back to the start.
    steps: list[dict[str, Any]] = []
    while (parent := parents[best]) is not None:
        steps.append({"call": parent[1], "state": specification.describe(best[1])})
        best = parent[0]
    return {
        "noun": specification.noun,
        "start": specification.describe(best[1]),
        "acted": sorted(returns.keys() - best[0]),
        "steps": steps[::-1],
        "blocked": [{"call": call, "why": specification.why_not(state, call)} for call in blocked],
    }


def _list_candidates(returns: Returns, remaining: frozenset[int]) -> list[int]:
    """Return the remaining operations that real time allows next: those invoked before any remaining one completed."""
    first_return = min(end for call in remaining if (end := returns[call]) is not None)
    return sorted(call for call in remaining if call < first_return)
