"""Read repair: a read that finds differing replicas sends the merged state to those that are behind.

Frequently read data thus soon becomes the same everywhere, without other traffic. There are three variants:

    blocking    w replicas hold the value before the read answers, so no later read returns an older one
    background  replicas that are behind are repaired after the answer
    chance=P    as background, for one read in 1/P

Source: DeCandia et al.: Dynamo, SOSP 2007, section 5; Cassandra's blocking read repair (monotonic quorum reads).
"""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Iterator
from typing import Any

from .coordinate import CellsOfAnswer
from .levels import Plan
from .node import Node
from .quorum import Answers, Failure, NoQuorum, QuorumRequest

REPAIR_TIMEOUT_S = 1.0


def install(node: Node, settings: dict[str, Any]) -> None:
    """Repair after reads. The settings are {"how": "blocking" | "background", "chance": 0..1}."""
    coordinator, blocking, chance = node.coordinator, settings["how"] == "blocking", float(settings["chance"])

    def stale_groups(kind: str, answers: Answers, cells_of: CellsOfAnswer) -> Iterator[tuple[list[str], dict[str, Any]]]:
        """Yield (stale replicas, key -> merged state) for each group of replicas that are behind on the same keys."""
        cells, empty = {name: cells_of(answer) for name, answer in answers.items()}, node.cells.kinds[kind].EMPTY
        missed: dict[tuple[str, ...], dict[str, Any]] = {}
        for key, state in coordinator.joined_all(kind, cells.values()).items():
            if stale := tuple(name for name, replica_cells in cells.items() if replica_cells.get(key, empty) != state):
                missed.setdefault(stale, {})[key] = state
        yield from ((list(stale), states) for stale, states in missed.items())

    async def wait(asking: QuorumRequest, plan: Plan, kind: str, cells_of: CellsOfAnswer, deadline: float) -> None:
        """Repair before the read answers: return once w replicas hold each merged state."""
        try:
            # At least w answers are needed to tell whether w replicas already hold a state.
            answers = await asking.enough(max(plan.r, plan.w))
            asking.stop()
            silent = [name for name in plan.names if name not in answers]
            spare = len(answers) - plan.w  # number of replicas that may stay behind
            # A state that more than `spare` of them lack is on fewer than w replicas, and needs `len(stale) - spare` more. It
            # also goes to the replicas that did not answer, since any confirmation counts.
            under_replicated = [(stale, states) for stale, states in stale_groups(kind, answers, cells_of) if len(stale) > spare]
            await asyncio.gather(
                *(repair(kind, states, [*stale, *silent], deadline).enough(len(stale) - spare) for stale, states in under_replicated)
            )
        except NoQuorum as error:
            raise Failure(f"read, but not repaired: {error}", definite=True) from None

    def repair(kind: str, states: dict[str, Any], names: list[str], deadline: float) -> QuorumRequest:
        """Start sending these states (key -> state) to the named replicas."""
        node.count("read repairs", len(states))
        if len(states) > 1:  # a single cell is sent as a normal write, which also works for other databases
            return node.replicas.ask(names, {"op": "join all", "kind": kind, "states": states}, deadline)
        ((key, state),) = states.items()
        return node.replicas.ask(names, {"op": "join", "kind": kind, "key": key, "state": state}, deadline)

    async def later(asking: QuorumRequest, plan: Plan, kind: str, cells_of: CellsOfAnswer, deadline: float) -> None:
        """With probability `chance`, start a repair that the read does not wait for."""
        if random.random() >= chance:
            asking.stop()
            return
        node.replicas.start(repair_in_background(asking, kind, cells_of))

    async def repair_in_background(asking: QuorumRequest, kind: str, cells_of: CellsOfAnswer) -> None:
        for stale, states in stale_groups(kind, await asking.all(), cells_of):
            repair(kind, states, stale, time.monotonic() + REPAIR_TIMEOUT_S)

    coordinator.after_reading.append(wait if blocking else later)
