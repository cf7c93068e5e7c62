"""A fault backend that adds client partitions to a cluster's own backend.

Pairs that name clients go to the client relay (`relay_control.py`, or `holding_relay.py` without socket filters), and everything else to
the cluster's backend, so a fault need not know that the two use different mechanisms. If no fault of the run can isolate clients, they
connect directly.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.harness.clusters.backends.client_names import EFFECT, involves_clients
from splitbrain.harness.clusters.backends.kills import merge_undo_evidence
from splitbrain.harness.clusters.clients.holding_relay import HoldingRelay
from splitbrain.harness.clusters.clients.redirect import redirect_connections, set_client_site
from splitbrain.harness.clusters.clients.relay_control import ClientRelay, can_filter_sockets, client_partition_mechanism
from splitbrain.harness.core.errors import SetupError, Unsupported
from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.protocols.fault_backend import Evidence, FaultPlane, HealEvidence, Pair, PlaneDefaults, UndoEvidence
from splitbrain.harness.core.protocols.optional import with_defaults


class ClientFaultBackend:
    """A `FaultPlane` that handles client partitions itself and delegates all else to the cluster's backend."""

    def __init__(self, plane: FaultPlane, emit: Emit) -> None:
        self._backend, self._emit = plane, emit
        self._relay: ClientRelay | HoldingRelay | None = None
        self._patches = contextlib.ExitStack()
        self._closing = False
        self._needs_relay = with_defaults(plane, PlaneDefaults).cuts_clients is not True

    def __getattr__(self, name: str) -> Any:
        return getattr(self._backend, name)

    async def start_relay(self) -> None:
        """Start the client relay; call this before clients connect. Raise SetupError if it does not start."""
        if not self._needs_relay:
            return
        self._relay = ClientRelay(self._emit) if can_filter_sockets() else HoldingRelay()
        try:
            await self._relay.open()
        except OSError as error:
            problem = f"the relay between clients and nodes did not start: {error}"
            raise SetupError(
                problem, "no fault was injected", "run again, or leave out faults that partition clients from nodes"
            ) from error
        self._patches.enter_context(redirect_connections())

    async def stop_relay(self) -> None:
        """Stop the client relay; call this after the last client has closed."""
        self._patches.close()
        if self._relay is not None:
            await self._relay.close()

    def site(self, site: Any, home: str) -> Any:
        """Return the site for a client that belongs to the node `home`."""
        return site if self._relay is None else self._relay.site(site, home)

    def bind_client(self, site: Any, home: str) -> None:
        """Attribute the connections of the current task or thread to a client of the node `home`."""
        if self._relay is not None:
            set_client_site(self._relay.site(site, home))

    async def mechanisms(self) -> Mapping[str, Mechanism]:
        """Return the cluster's mechanisms plus the one for client partitions, which the cluster may override."""
        return {EFFECT: client_partition_mechanism(), **await self._backend.mechanisms()}

    async def cut(self, token: str, pairs: Sequence[Pair]) -> Evidence:
        """Block the client links first and then the links between nodes, so that no client writes to a node that was just isolated."""
        client_pairs = [pair for pair in pairs if involves_clients([pair])]
        node_pairs = [pair for pair in pairs if pair not in client_pairs]
        if not client_pairs or not self._needs_relay:
            return await self._backend.cut(token, list(pairs))
        if self._relay is None:
            raise Unsupported(
                "clients cannot be partitioned: they were connected without the relay, because no fault requested it at the "
                "start of the run"
            )
        if self._closing:
            raise Unsupported("the final heal has started, so no more faults are injected")
        # Wait only until the client links are blocked (or that fails). Their probes then overlap with the partition between nodes.
        begun = asyncio.Event()
        cutting = asyncio.ensure_future(self._relay.cut(token, client_pairs, begun))
        begun_waiter = asyncio.ensure_future(begun.wait())
        await asyncio.wait({cutting, begun_waiter}, return_when=asyncio.FIRST_COMPLETED)
        begun_waiter.cancel()
        try:
            node_evidence = [await self._backend.cut(token, node_pairs)] if node_pairs else []
            parts = [*node_evidence, await cutting]
        except BaseException:
            # Let the client partition finish before undoing it, or it could take effect after its undo.
            await asyncio.wait({cutting})
            await self._relay.undo(token)
            raise
        reasons = [str(part["why"]) for part in parts if part.get("why")]
        merged: Evidence = {**parts[0], "in_place": all(part["in_place"] for part in parts), "pairs": _concatenate_field(parts, "pairs")}
        merged["mechanism"] = " | ".join(part["mechanism"] for part in parts)
        return {**merged, "why": "; ".join(reasons)} if reasons else merged

    async def undo(self, token: str) -> UndoEvidence:
        """Undo the effects of one fault: first between nodes, then for clients."""
        if self._relay is None or token not in self._relay.fault_ids:
            return await self._backend.undo(token)
        try:
            node_evidence = await self._backend.undo(token)
        finally:
            clients = await self._relay.undo(token)
        return _merge_undo_evidence([node_evidence, clients])

    async def heal(self, closing: bool = False) -> HealEvidence:
        """Undo everything."""
        self._closing = self._closing or closing
        try:
            evidence = await self._backend.heal(closing)
        finally:
            clients = {token: await self._relay.undo(token) for token in self._relay.fault_ids} if self._relay is not None else {}
        tokens = dict(evidence["tokens"])
        for token, undo_evidence in clients.items():
            tokens[token] = _merge_undo_evidence([tokens[token], undo_evidence]) if token in tokens else undo_evidence
        left = [str(undo_evidence["why"]) for undo_evidence in clients.values() if not undo_evidence["in_place"]]
        problems, ours = [*evidence["left"], *left], [*evidence["ours"], *left]
        return {**evidence, "left": problems, "ours": ours, "tokens": tokens, "healed": evidence["healed"] and not left}

    async def traces(self) -> list[str]:
        """Describe all effects that are still active."""
        return [*(self._relay.traces() if self._relay is not None else ()), *await self._backend.traces()]


def _merge_undo_evidence(parts: Sequence[UndoEvidence]) -> UndoEvidence:
    """Merge the evidence from undoing a fault between nodes and for clients."""
    reasons = [str(part["why"]) for part in parts if part.get("why")]
    merged = merge_undo_evidence(parts)
    merged["pairs"], merged["idle"] = _concatenate_field(parts, "pairs"), _concatenate_field(parts, "idle")
    return {**merged, "why": "; ".join(reasons)} if reasons else merged


def _concatenate_field(parts: Sequence[Mapping[str, Any]], name: str) -> list[Any]:
    return [each for part in parts for each in part.get(name, ())]
