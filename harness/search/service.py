"""Which nodes served their clients when, as features of a run: the order in which they stopped and began again.

Why it exists  many systems log little and have no primary. That one node came back just when another went away is still behaviour, and
               most failures need two or three such events in a certain order.
Relies on      the clients' operations alone. Nodes are told apart only by what they did, and a state counts only if it lasted.
Source         Meng et al., Greybox fuzzing of distributed systems (Mallory), CCS 2023, sums up a run by the order of its events, too.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import groupby

from splitbrain.harness.history.history import History
from splitbrain.harness.op import INVOKE, OK

STEP_NS = 200_000_000
LASTS = 2  # steps: nodes never change at the very same moment
DEEPEST = 3  # states in a row that make one feature
SERVES, FAILS = "+", "-"
Timed = tuple[str, int]  # a feature, and when it showed


def courses(history: History, begin: int, end: int) -> Iterator[str]:
    """`service +-+ ++- +++`: three states in a row, with a word for each node; in each state it served (+) or did not (-)."""
    return (feature for feature, _ in timed_courses(history, begin, end))


def timed_courses(history: History, begin: int, end: int) -> Iterator[Timed]:
    """The same, each with the time at which its last state began."""
    since = _states(history, begin, end)
    states = [state for state, _ in since]
    for depth in range(2, DEEPEST + 1):
        for at in range(len(states) - depth + 1):
            yield "service " + " ".join(sorted(map("".join, zip(*states[at : at + depth], strict=True)))), since[at + depth - 1][1]


def _states(history: History, begin: int, end: int) -> list[tuple[tuple[str, ...], int]]:
    """The states of all nodes that lasted, in their order, each with its beginning."""
    served: dict[str, set[int]] = {}
    for op in history.ops:
        if op.is_client and op.node and op.type != INVOKE:
            steps = served.setdefault(op.node, set())
            if op.type == OK:
                steps.add((op.time - begin) // STEP_NS)
    seen = [
        tuple(SERVES if {step, step + 1} & steps else FAILS for steps in served.values())  # a gap of one step is chance
        for step in range((end - begin) // STEP_NS - 1)
    ]
    stretches = ((state, list(steps)) for state, steps in groupby(range(len(seen)), seen.__getitem__))
    lasting = [(state, begin + (steps[0] + 1) * STEP_NS) for state, steps in stretches if len(steps) >= LASTS]
    return [next(same) for _, same in groupby(lasting, lambda each: each[0])]
