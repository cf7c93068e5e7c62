"""Extracts features from which nodes served their clients when: the order in which they stopped and resumed.

Many systems log little and have no primary. That one node came back just when another went away is still behaviour, and most failures need
two or three such events in a certain order. Only the clients' operations are used. Nodes are distinguished only by what they did, and a
state counts only if it lasted.

Source: Meng et al., Greybox fuzzing of distributed systems (Mallory), CCS 2023, also summarizes a run by the order of its events.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import groupby, pairwise

from splitbrain.harness.core.op import INVOKE, OK
from splitbrain.harness.history.history import History

STEP_NS = 200_000_000
MIN_STATE_STEPS = 2  # shorter states are noise, since nodes never change at exactly the same moment
MAX_DEPTH = 3  # consecutive states in one feature
SERVES, FAILS = "+", "-"
TimedFeature = tuple[str, int]  # a feature, and when it showed


def extract_availability_features(history: History, begin: int, end: int) -> Iterator[str]:
    """Yield features such as `service +++ ++- +-+`: one word per node, saying whether it served (+) or not (-) in consecutive states.

    In this example one node served throughout, and the second stopped when the third came back.
    """
    return (feature for feature, _ in extract_timed_availability(history, begin, end))


def describe_availability(notation: str) -> str:
    """Return `+++ ++- -++` in words: `2 of 3 nodes serving, then 1 came back, then 1 stopped`."""
    states = list(zip(*notation.split(), strict=False))
    phrases = [f"{state.count(SERVES)} of {len(state)} nodes serving" for state in states[:1]]
    for before, after in pairwise(states):
        changes = [now for then, now in zip(before, after, strict=True) if now != then]
        counts = (changes.count(SERVES), "came back"), (changes.count(FAILS), "stopped")
        phrases.append(" and ".join(f"{count} {verb}" for count, verb in counts if count))
    return ", then ".join(phrases)


def extract_timed_availability(history: History, begin: int, end: int) -> Iterator[TimedFeature]:
    """Yield the availability features, each with the time at which its last state began."""
    timed_states = _find_states(history, begin, end)
    states = [state for state, _ in timed_states]
    for depth in range(2, MAX_DEPTH + 1):
        for start in range(len(states) - depth + 1):
            # Sorting the nodes' words makes the feature independent of which node was which.
            yield (
                "service " + " ".join(sorted(map("".join, zip(*states[start : start + depth], strict=True)))),
                timed_states[start + depth - 1][1],
            )


def _find_states(history: History, begin: int, end: int) -> list[tuple[tuple[str, ...], int]]:
    """Return the sequence of lasting states, each with its start time. A state says for every node whether it served."""
    # Divide time into steps, and collect for each node the steps in which an operation succeeded.
    served: dict[str, set[int]] = {}
    for op in history.ops:
        if op.is_client and op.node and op.type != INVOKE:
            steps = served.setdefault(op.node, set())
            if op.type == OK:
                steps.add((op.time - begin) // STEP_NS)
    state_by_step = [
        tuple(SERVES if {step, step + 1} & steps else FAILS for steps in served.values())  # a gap of one step is noise
        for step in range((end - begin) // STEP_NS - 1)
    ]
    # Find the stretches of equal states and drop the short ones. That can leave equal neighbours, of which the first is kept.
    stretches = ((state, list(steps)) for state, steps in groupby(range(len(state_by_step)), state_by_step.__getitem__))
    lasting = [(state, begin + (steps[0] + 1) * STEP_NS) for state, steps in stretches if len(steps) >= MIN_STATE_STEPS]
    return [next(same) for _, same in groupby(lasting, lambda timed_state: timed_state[0])]
