"""Maintenance: one of the target's `maintenance()` actions starts, such as a snapshot, a compaction or a transfer of leadership.

Breaks        actions that lose data if another fault interrupts them, or if writes arrive meanwhile.
Kinds         `action` names it; by default the actions take turns, in random order. The fault begins as the action starts, so a line
              with `when = "NAME begins"` interrupts it.
Mechanism     the target's own call, on each selected node that holds data.
Proof         each node's outcome: "completed", "interrupted" (no clear answer), "refused" or "failed". Exercised: it was completed or
              interrupted on some node.
Undone by     nothing: an action must keep the data. The heal waits up to 5 s for the answers.
Cannot reach  work that the system does after it has answered; that may outlast the fault.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping, Sequence
from functools import partial
from random import Random
from typing import Any, ClassVar, cast

from splitbrain.harness.core.decisions.node_roles import list_data_nodes
from splitbrain.harness.core.error_words import explain_error
from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.nemesis.fault import Fault, Outcome, View
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.fault_backend import FaultPlane, UndoEvidence
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.protocols.maintenance import Action
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.records.conditions import FaultCondition, Recovery
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.util.user_code import call_hook

REQUEST_TIMEOUT_S, ANSWER_WAIT_S = 10.0, 5.0
COMPLETED, INTERRUPTED, REFUSED, FAILED = "completed", "interrupted", "refused", "failed"


class Maintenance(Fault):
    """Start an operator's action, and record how it ends."""

    name: ClassVar[str] = "maintenance"
    effect: ClassVar[str] = "maintenance"
    consequences: ClassVar = (Consequence.UNKNOWN,)  # a compaction, for example, discards the history of the owner's keys too
    impact: ClassVar = Impact()
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Recovery(),)
    title: ClassVar[str] = "one of the target's actions starts, such as a snapshot or a transfer of leadership"
    options: ClassVar = {"action": Option("", "the name of the action; by default they take turns")}

    def __init__(self) -> None:
        self._waiting: list[str] = []  # the actions that have not had their turn in this round

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose all nodes or the primary, since followers refuse some actions."""
        return rng.choice(["all", "primary-or-one"]), {}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Start the action on the selected nodes, without waiting for it."""
        running = view.running
        if running is None or not (actions := running.target.maintenance()):
            return Outcome("skipped", "there is no target that declares maintenance actions")
        holders = list_data_nodes(running.cluster)
        nodes = [node for node in targets if node in holders and node not in view.stopped()]
        if not nodes:
            return Outcome("skipped", "no selected node is running and holds data")
        name = params.get("action") or self._take_turn(actions, view.rng)
        if name not in actions:
            return Outcome("skipped", f"{running.target.name} has no action {name!r}; available: {', '.join(actions)}")
        tasks = {node: asyncio.create_task(_perform(actions[name], running.access(node))) for node in nodes}
        plane.owe(token, partial(_collect_outcomes, name, tasks))
        reports = {node: {"in_place": True} for node in nodes}
        return Outcome("injected", evidence={"mechanism": name, "in_place": True, "nodes": reports, "replay": {"action": name}})

    def _take_turn(self, names: Collection[str], rng: Random) -> str:
        if not self._waiting:
            self._waiting = rng.sample(sorted(names), len(names))
        return self._waiting.pop()

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Wait for the action's outcome on each node."""
        return Outcome("healed", evidence=await plane.undo(token))


async def _perform(action: Action, access: Access) -> dict[str, str]:
    """Carry out an action on one node, and return its outcome."""
    try:
        await call_hook(action, access._replace(timeout_s=REQUEST_TIMEOUT_S))
    except (Definite, ConnectionRefusedError) as error:
        return {"outcome": REFUSED, "why": explain_error(error)}
    except (Indefinite, ConnectionError, TimeoutError, EOFError) as error:
        return {"outcome": INTERRUPTED, "why": explain_error(error)}
    except Exception as error:  # the target's code may fail in any way, and then nothing shows that the action began
        return {"outcome": FAILED, "why": explain_error(error)}
    return {"outcome": COMPLETED}


async def _collect_outcomes(name: str, tasks: Mapping[str, asyncio.Task[dict[str, str]]]) -> UndoEvidence:
    """Return the evidence of an action, after giving up on the nodes that do not answer."""
    answered, unanswered = await asyncio.wait(tasks.values(), timeout=ANSWER_WAIT_S)
    for task in unanswered:
        task.cancel()
    silence = {"outcome": INTERRUPTED, "why": "it had not answered when the fault ended"}
    outcomes = {node: task.result() if task in answered else silence for node, task in tasks.items()}
    has_begun = any(each["outcome"] in (COMPLETED, INTERRUPTED) for each in outcomes.values())
    evidence = {"exercised": has_begun, "in_place": True, "action": name, "outcomes": outcomes}
    if not has_begun:
        node, first = next(iter(outcomes.items()))
        evidence["unverified"] = f"no node carried out {name}; {node}: {first['why']}"
    return cast("UndoEvidence", evidence)
