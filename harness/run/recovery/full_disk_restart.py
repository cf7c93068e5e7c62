"""Ends the row `disk-full` with a clean restart of its server, since a damaged file may show only at the next start.

The restart comes after the load, and after the waits for recovery and for the replicas. So it adds nothing to the row's outage, costs no
write that was still being replicated, and cannot hide that the server needed a restart to recover.
"""

from __future__ import annotations

import asyncio
import contextlib

from splitbrain.harness.core.errors import Definite, Indefinite, Unsupported
from splitbrain.harness.core.events.base import EventSink
from splitbrain.harness.core.events.recovery import Restarted, RestartRefused
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.protocols.cluster import Say
from splitbrain.harness.core.protocols.fault_backend import FaultPlane, UndoEvidence
from splitbrain.harness.core.protocols.restarts import MAX_GRACE_S
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.user_code import call_hook
from splitbrain.harness.run.recovery.heal_worker import Recover
from splitbrain.harness.run.watchers.active_faults import ActiveFault

BYSTANDERS_TOKEN = "restart"
DEFAULT_GRACE_S = 10.0  # Docker's
SAVE_LIMIT_S = 30.0


class FullDiskRestart:
    """Call `note_lifted` with each fault that ends, and `play` before the final reads."""

    def __init__(self, running: Running, plane: FaultPlane, events: EventSink, say: Say) -> None:
        self._running, self._plane, self._events, self._say = running, plane, events, say
        self._fault: ActiveFault | None = None

    def note_lifted(self, fault: ActiveFault) -> None:
        """Note whose disk was full."""
        self._fault = fault

    async def play(self, await_nodes: Recover) -> frozenset[str]:
        """Stop and start the server, unless its disk was never filled. Return the nodes that do not serve again."""
        if self._fault is None:
            return frozenset()
        nodes, token = sorted(self._fault.affected), str(self._fault.invoked)
        self._say(f"restarting {', '.join(nodes)}, since a file that the full disk has damaged may show only then")
        for node in nodes:
            await self._save(node)
        # What an application or a proxy does without its server is the subject of other rows.
        self._plane.owe(BYSTANDERS_TOKEN, _undo_nothing, leaving=sorted(self._running.cluster.apart))
        try:
            await self._plane.stop(token, nodes, max(map(self._choose_grace_s, nodes)))
        except Unsupported as refusal:
            self._events.emit(RestartRefused(nodes, str(refusal)))
            return frozenset()
        self._events.emit(Restarted(nodes, of=self._fault.invoked))
        await self._plane.undo(token)
        unrecovered = await await_nodes()
        await self._plane.undo(BYSTANDERS_TOKEN)
        return frozenset(entry.node for entry in unrecovered)

    async def _save(self, node: str) -> None:
        save = self._running.target.full_disk_actions().save
        if save is not None:
            with contextlib.suppress(Definite, Indefinite, OSError, EOFError):  # the final reads show what that costs
                await asyncio.wait_for(call_hook(save, self._running.access(node)), scale_limit(SAVE_LIMIT_S))

    def _choose_grace_s(self, node: str) -> float:
        grace_s = self._running.cluster.get_stop_grace_s(node)
        if grace_s is None:
            return DEFAULT_GRACE_S
        return MAX_GRACE_S if grace_s < 0 else min(grace_s, MAX_GRACE_S)


async def _undo_nothing() -> UndoEvidence:
    return {"exercised": True, "in_place": True}
