"""The fault backend for pods: the agent-based one, plus pod deletion, and with Kubernetes' interference taken into account.

A fault that Kubernetes ended early did not test what it was meant to: the kubelet may kill a paused container, and a new pod has none of
the old one's rules. Such a fault is *interrupted*. Its undo says why, and it does not count as exercised.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Sequence
from typing import Any, Protocol

from splitbrain.harness.clusters.backends.agent import AgentBackend
from splitbrain.harness.clusters.backends.agent_link import AgentError, AgentGone
from splitbrain.harness.clusters.kubernetes.faults.fleet import PodFleet
from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.events.faults import FaultInterrupted
from splitbrain.harness.core.protocols.cluster import AgentHost, Say
from splitbrain.harness.core.protocols.fault_backend import Evidence, NodeEvidence, UndoEvidence

TIMING = {"silence_s": 6.0}  # not scaled with the load: faults end within 10 s of losing the harness or the API server


class PodControl(AgentHost, Protocol):
    """What this backend needs besides an `AgentHost`."""

    async def delete_pods(self, nodes: Sequence[str], grace_s: float) -> dict[str, NodeEvidence]: ...

    def get_container_id(self, node: str) -> str: ...

    async def was_ended_by_others(self, node: str, container: str) -> bool: ...


class PodBackend(AgentBackend):
    """The `FaultPlane` of one run on pods."""

    def __init__(self, host: PodControl, emit: Emit, say: Say) -> None:
        super().__init__(host, emit, say, TIMING)
        self._pods = host
        self._interrupted: dict[str, str] = {}  # fault id -> why
        self._paused: dict[str, dict[str, str]] = {}  # fault id -> node -> its container's id

    async def delete(self, nodes: Sequence[str], grace_s: float) -> Evidence:
        """Delete the nodes' pods, and wait until their replacements run. There is nothing to undo.

        Evidence as for `kill`, each node with its old and new "pod" and "address", and "down_s".
        """
        async with self._injecting("delete"):
            if held := sorted(self.held_down() & set(nodes)):
                raise Unsupported(f"another fault keeps {', '.join(held)} down, which a new pod would end")
            start = time.monotonic()
            with self._stopping.mark(nodes):
                reports = await self._pods.delete_pods(nodes, grace_s)
            reasons = [report["why"] for report in reports.values() if report.get("why")]
            evidence: Evidence = {"mechanism": "kubectl delete pod", "in_place": not reasons, "nodes": reports}
            evidence |= {
                "exercised": any(each["was_up"] for each in reports.values()),
                "took_ms": round((time.monotonic() - start) * 1e3, 1),
            }
            return {**evidence, "why": "; ".join(reasons)} if reasons else evidence

    async def pause(self, token: str, nodes: Sequence[str]) -> Evidence:
        """Stop every process of the nodes, and remember their containers."""
        evidence = await super().pause(token, nodes)
        self._paused[token] = {node: self._pods.get_container_id(node) for node, each in evidence.get("nodes", {}).items() if each["pids"]}
        return evidence

    async def undo(self, token: str) -> UndoEvidence:
        """Undo one fault. It does not count as exercised if Kubernetes interrupted it."""
        for node, container in self._paused.pop(token, {}).items():
            if await self._pods.was_ended_by_others(node, container):
                self._interrupted.setdefault(token, f"Kubernetes ended the container of {node} during the pause")
        evidence = await super().undo(token)
        if why := self._interrupted.pop(token, ""):
            self.emit(FaultInterrupted(token, f"a fault does not count, because {why}"))
            evidence |= {"exercised": False, "unverified": why}
            return {**evidence, "why": why if evidence["in_place"] else f"{why}; {evidence.get('why', '')}"}
        return evidence

    async def retire_agent(self, node: str) -> None:
        """End the agent of a node whose pod is gone. The node escapes its active faults."""
        for token, nodes in self._in_agent.items():
            if node in nodes:
                self._interrupted.setdefault(token, f"the pod of {node} was replaced during it, and the new one escaped it")
        async with self._lock:  # not while all agents are being replaced
            if isinstance(fleet := self._get_link(), PodFleet):
                await fleet.retire(node)

    async def replace_agent(self, node: str) -> None:
        """Start an agent in a node's new pod."""
        async with self._lock:
            if isinstance(fleet := self._get_link(), PodFleet) and not fleet.gone.is_set() and not fleet.has_agent(node):
                await fleet.replace(node)

    async def update_addresses(self) -> None:
        """Tell all agents the current addresses of the nodes and of their Services."""
        if self._in_agent and isinstance(fleet := self._get_link(), PodFleet):
            names = [node.name for node in self.host.nodes]
            try:
                await fleet.update_addresses(await self._places(names))
            except AgentError as error:
                self._note_lapse(names, f"it could not follow a change of pods or Services: {error}")
            except AgentGone:
                pass  # the faults of a lost agent are reported as lost

    def _lock_for_start(self, nodes: Sequence[str]) -> contextlib.AbstractAsyncContextManager[None]:
        """Take no lock: a start only waits for the kubelet, whose back-off would delay other faults by up to a minute."""
        return contextlib.nullcontext()

    def _get_link(self) -> object:
        return self._link

    async def _inject(self, effect: str, do: str, request: dict[str, Any]) -> Evidence:
        if self._link.gone.is_set():
            await self._replace_agent()
        if isinstance(fleet := self._get_link(), PodFleet) and (absent := [node for node in request["nodes"] if not fleet.has_agent(node)]):
            raise Unsupported(f"the pod of {', '.join(absent)} is being replaced")
        return await super()._inject(effect, do, request)
