"""Host restart: all containers of a project are stopped in an orderly way, and only what Docker would start is started, all at once.

Breaks        missing restart policies, `on-failure`, and whatever relies on `depends_on`, of which the Engine knows nothing.
Kinds         By default it takes every running container of the copy, whatever `target` selects. With `meanwhile`, the host stays up, and
              some containers are restarted by hand while another fault keeps a node stopped: the selected `proxies`, or one of each kind
              of the `others` that belong to the system or use it. The event `restarted-meanwhile` records how they fared.
Mechanism     the Engine stops each container with its own signal and grace period, without Compose's hooks. When the fault ends, it starts
              those whose policy it would start at a boot, at whichever addresses they get. The event `boot` records what has not come up.
Proof         no container runs. Exercised: the boot was played to its end.
Undone by     the run starts the other containers once the policies have done their work.
Cannot reach  anything but a copy on Docker (--compose FILE); what else a host does at a boot, such as a systemd unit that runs `up`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from random import Random
from typing import Any, ClassVar

from splitbrain.harness.core.decisions.node_roles import list_data_nodes
from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.nemesis.fault import Fault, Outcome, Running, View
from splitbrain.harness.core.protocols.addresses import MOVING_ADDRESSES
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.protocols.restarts import HOST_RESTART_EFFECT, MAX_GRACE_S, ONLY_ON_COPY, Restarter
from splitbrain.harness.core.records.absences import OTHERS, PROXIES, Comeback, Restarts
from splitbrain.harness.core.records.conditions import FaultCondition, Recovery
from splitbrain.harness.core.settings.options import Option
from splitbrain.nemeses.shared.outcomes import proved, undone
from splitbrain.nemeses.shared.reboot import MAX_BOOT_S, MAX_MANUAL_START_S, Reboot
from splitbrain.nemeses.shared.restarts_meanwhile import RestartsMeanwhile, choose_one_of_each_kind

WHOLE_HOST = "no"  # the default of `meanwhile`


class HostRestart(Fault):
    """Stop a whole project, and leave its start to the restart policies."""

    name: ClassVar[str] = "host_restart"
    effect: ClassVar[str] = HOST_RESTART_EFFECT
    consequences: ClassVar = (Consequence.ENDS_PROCESS,)
    impact: ClassVar = Impact(state="down", crashes=True)
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Recovery(),)
    everywhere: ClassVar[bool] = True
    extra_heal_s: ClassVar[float] = MAX_BOOT_S + MAX_MANUAL_START_S
    title: ClassVar[str] = "the host reboots, and Docker starts only the containers with a restart policy (only in a copy)"
    options: ClassVar = {
        "meanwhile": Option(WHOLE_HOST, "restart only these, while another fault keeps a node stopped", (WHOLE_HOST, PROXIES, OTHERS))
    }

    def __init__(self) -> None:
        self._reboots: dict[str, Reboot] = {}  # by fault id
        self._unfinished: dict[str, list[str]] = {}  # fault id -> the nodes that it has restarted while another was away
        self._list_stopped: Callable[[], Collection[str]] = frozenset

    def get_impact(self, params: Mapping[str, Any]) -> Impact | None:
        """Return the impact. What is restarted by hand is down only for a moment."""
        return self.impact if params.get("meanwhile", WHOLE_HOST) == WHOLE_HOST else Impact(crashes=True, is_staggered=True)

    def needs(self, params: Mapping[str, Any]) -> Sequence[str]:
        """Return that the run's clients must follow their nodes."""
        return [MOVING_ADDRESSES]

    def count_extra_seconds(self, params: Mapping[str, Any], view: View) -> float:
        """Return the longest that a container may take to exit."""
        return MAX_GRACE_S

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose all nodes."""
        return "all", {}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Stop all running containers."""
        restarter = view.cluster.restarter if view.cluster is not None else None
        if restarter is None or view.running is None:
            raise Unsupported(ONLY_ON_COPY)
        if (which := params.get("meanwhile", WHOLE_HOST)) != WHOLE_HOST:
            return await self._restart_meanwhile(plane, token, targets if which == PROXIES else (), restarter, view.running, view)
        host = await restarter.describe_host()
        if self._reboots or not any(container.node for container in host.containers.values()):
            return Outcome("skipped", "the host is already down")
        reboot = self._reboots[token] = Reboot(token, restarter, view.running, host)
        # A server may exit until what it needs has started. To try again is the job of its policy.
        retrying = [container.node for container in host.containers.values() if container.node and container.policy.is_set]
        plane.owe(token, reboot.start_the_rest, leaving=retrying)
        evidence = await reboot.shut_down()
        if not evidence["in_place"]:
            del self._reboots[token]
        return await proved(plane, token, evidence)

    async def _restart_meanwhile(
        self, plane: FaultPlane, token: str, proxies: Sequence[str], restarter: Restarter, running: Running, view: View
    ) -> Outcome:
        """Restart these proxies or, without any, one of each other kind."""
        away, self._list_stopped = sorted(view.stopped()), view.stopped
        if not away:
            return Outcome("skipped", "no other fault keeps a node stopped")
        host, containers = await restarter.describe_host(), await running.cluster.read_containers()
        spared = {*away, *view.proxies, *(node for nodes in self._unfinished.values() for node in nodes)}
        nodes = proxies or choose_one_of_each_kind(host, containers, list_data_nodes(running.cluster), await view.primaries(), spared)
        if not nodes:
            return Outcome("skipped", "no other container is running")
        comebacks = [Comeback(node.label, node.name) for node in running.cluster.nodes if node.name in nodes]
        step = RestartsMeanwhile(restarter, running, host, Restarts(int(token), away, bool(proxies), comebacks))
        stores = {each.node for each in host.containers.values() if each.is_tested and not each.is_front}
        self._unfinished[token] = list(nodes)
        plane.owe(token, step.finish, leaving=nodes)
        await step.mark({node: container for node, container in containers.items() if node in stores})
        await step.restart()
        evidence = {"mechanism": "SIGTERM, start", "in_place": True, "nodes": {node: {"in_place": True} for node in nodes}}
        has_failed = bool(proxies) and any(comeback.meanwhile in ("down", "looping") for comeback in comebacks)
        return Outcome("injected", evidence={**evidence, "over": has_failed})  # no request can pass such a proxy, so none is awaited

    async def _finish_restarts(self, plane: FaultPlane) -> Outcome:
        """Wait for all that was restarted. While a node is still away, leave that to a later heal."""
        outcome = Outcome("healed", evidence={"exercised": True, "in_place": True})
        while self._unfinished and not self._list_stopped() and outcome.result == "healed":
            outcome = await undone(plane, self._unfinished.popitem()[0])
        return outcome

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Boot, record what stays down, and only then start that too."""
        if token in self._unfinished:
            return await self._finish_restarts(plane)
        reboot = self._reboots.get(token)
        try:
            if reboot is not None:
                await reboot.boot()
        finally:
            self._reboots.pop(token, None)
        return await undone(plane, token)
