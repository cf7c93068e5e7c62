"""New address: a container is stopped, and returns at another IP address, while everything else keeps running.

Breaks        peers, failover managers and proxies that remember an address instead of looking the name up again.
Kinds         one kind; `target` selects the nodes; `limit` is how long a node without a `stop_grace_period` may take to exit.
Mechanism     the container is stopped as by `docker stop`. On each network, a placeholder container then takes its address, refuses
              connections, and notes who attempts them. Docker gives the node another address at its start, under the same names.
Proof         the node has exited, and a placeholder has its address. Exercised: it had been running, and stayed down.
Undone by     heal and the run's end start the node again. It keeps its new address. The placeholders exit with the run's process.
Cannot reach  anything but a copy on Docker (--compose FILE); an `ipv4_address`; a container that uses the network of another.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, ClassVar

from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.nemesis.fault import Outcome, View
from splitbrain.harness.core.protocols.addresses import ADDRESS_EFFECT, MOVING_ADDRESSES, ONLY_IN_COPY
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.harness.core.records.conditions import FaultCondition, Recovery
from splitbrain.nemeses.stop import Stop


class AddressChange(Stop):
    """Stop nodes, and start them at other addresses when the fault ends."""

    name: ClassVar[str] = "address_change"
    effect: ClassVar[str] = ADDRESS_EFFECT
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Recovery(),)
    title: ClassVar[str] = "containers are stopped, and return at other addresses (only in a copy)"
    options: ClassVar = {"limit": Stop.options["limit"]}

    def needs(self, params: Mapping[str, Any]) -> Sequence[str]:
        """Return that the run's clients must follow their nodes."""
        return [MOVING_ADDRESSES]

    def count_extra_seconds(self, params: Mapping[str, Any], view: View) -> float:
        """Return the longest that a node may take to exit."""
        return super().count_extra_seconds({**params, "force": True}, view)

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose one node, often the primary."""
        return rng.choice(["one", "primary-or-one"]), {}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Stop the selected nodes, and take their addresses."""
        mover = view.cluster.mover if view.cluster is not None else None
        if mover is None:
            raise Unsupported(ONLY_IN_COPY)
        for node in targets:
            if why := mover.explain_unmovable(node):
                return Outcome("skipped", f"{node} cannot get another address: {why}")
        stopped = await super().inject(plane, token, targets, {**params, "force": True}, view)
        if stopped.result != "injected":
            return stopped
        reports = dict(stopped.evidence["nodes"])
        for node in targets:
            try:
                reports[node] = {**reports[node], "old_addresses": list(await mover.take_addresses(node))}
            except Unsupported as error:
                await plane.undo(token)
                return Outcome("failed", f"{node} cannot get another address: {error}", {**stopped.evidence, "in_place": False})
        return Outcome("injected", evidence={**stopped.evidence, "nodes": reports})
