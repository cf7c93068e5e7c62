"""Ends the faults of a run, in two ops: one lifts them all, and the next waits until every node serves again.

They are separate because a fault ends with the completion of its heal, and a node may need minutes more to recover.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

from splitbrain.harness.core.error_words import name_error
from splitbrain.harness.core.errors import LostError, SplitbrainError
from splitbrain.harness.core.events.codec import encode_event, get_fields
from splitbrain.harness.core.events.recovery import NotRecovered
from splitbrain.harness.core.op import FAIL, OK, Op
from splitbrain.harness.core.protocols.fault_backend import FaultPlane, HealEvidence
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.deadlines import MAX_SLOWDOWN
from splitbrain.harness.run.workers.interpreter import NEMESIS_TIMEOUT_S

HEAL_ALL = {"f": "heal", "value": {"of": "all"}}
AWAIT_RECOVERY = {"f": "heal", "value": {"of": "all", "awaits": "recovery"}}
Recover = Callable[[], Awaitable[list[NotRecovered]]]  # waits for the nodes, and returns those that do not serve again


def is_recovery(op: Op) -> bool:
    """Return whether this op of the main nemesis thread is the wait for the nodes."""
    return "awaits" in op.value


class HealWorker:
    """The worker of the main nemesis thread. With `is_closing`, the fault backend refuses all faults after the heal."""

    blocking = False
    read_only: frozenset[str] = frozenset()
    node: str | None = None

    def __init__(self, plane: FaultPlane, recover: Recover, ready_s: float, is_closing: bool = True) -> None:
        self.plane, self.recover, self._is_closing = plane, recover, is_closing
        self.limit_s = (NEMESIS_TIMEOUT_S + ready_s) * MAX_SLOWDOWN  # its deadline: every node may need its full time to become ready
        self.healed_s: float | None = None  # clock.monotonic() when the wait for the nodes ended
        self.lost: LostError | None = None
        self.unrecovered: frozenset[str] = frozenset()  # nodes that did not serve again
        self._evidence: HealEvidence | None = None
        self._recovery: asyncio.Future[list[NotRecovered]] | None = None

    def list_remaining_ops(self) -> list[Any]:
        """Return the ops that have not been carried out yet."""
        if self._evidence is None:
            return [HEAL_ALL, AWAIT_RECOVERY]
        return [AWAIT_RECOVERY] if self.healed_s is None else []

    async def invoke(self, op: Op) -> Op:
        """Heal everything, or wait for the nodes. The heal's completion holds the evidence for each fault that was still active.

        In the evidence of both, `healed` says whether the heal succeeded, and `left` describes what remains broken.
        """
        if self._evidence is None:
            evidence = self._evidence = await self._heal()
        else:
            evidence = self._evidence.copy()
            evidence["tokens"] = {}
        value = {**op.value, "result": "healed" if evidence["healed"] else "failed", "evidence": evidence}
        if is_recovery(op):
            # Stopping the load abandons this op. When it is invoked again, it joins the same wait.
            self._recovery = self._recovery or asyncio.ensure_future(self.recover())
            unrecovered = await asyncio.shield(self._recovery)
            value["not_recovered"] = [get_fields(encode_event(event)) for event in unrecovered]
            self.unrecovered = frozenset(event.node for event in unrecovered)
            self.healed_s = clock.monotonic()
        why = "; ".join(evidence["left"]) or None
        return Op(-1, 0, op.process, OK if evidence["healed"] else FAIL, op.f, value, why)

    async def _heal(self) -> HealEvidence:
        try:
            return await self.plane.heal(closing=self._is_closing)
        except LostError as error:
            self.lost = error
            return _make_failed_heal_evidence(error.seen)
        except (SplitbrainError, OSError, TimeoutError) as error:  # a node cannot be started: still check whether it serves
            return _make_failed_heal_evidence(str(error).partition("\n")[0] or name_error(error))

    def retire(self) -> None:
        """Do nothing: a nemesis has no client to replace."""

    async def close(self) -> None:
        """End the wait for the nodes. The cluster closes the fault backend."""
        if self._recovery is not None:
            self._recovery.cancel()


def _make_failed_heal_evidence(why: str) -> HealEvidence:
    """Return the evidence for a failed heal, so that remaining damage is not blamed on the system."""
    return {"healed": False, "left": [why], "ours": [why], "tokens": {}}
