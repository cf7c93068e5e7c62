"""Host restart: all containers of a project are stopped in an orderly way, and only what Docker would start is started, all at once.

Breaks        missing restart policies, `on-failure`, and whatever relies on `depends_on`, of which the Engine knows nothing.
Kinds         one kind; it takes every running container of the copy, whatever `target` selects.
Mechanism     the Engine stops each container with its own signal and grace period, without Compose's hooks. When the fault ends, it starts
              those whose policy it would start at a boot, at whichever addresses they get. The event `boot` records what has not come up.
Proof         no container runs. Exercised: the boot was played to its end.
Undone by     the run starts the other containers once the policies have done their work.
Cannot reach  anything but a copy on Docker (--compose FILE); what else a host does at a boot, such as a systemd unit that runs `up`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, ClassVar

from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.nemesis.fault import Fault, Outcome, View
from splitbrain.harness.core.protocols.addresses import MOVING_ADDRESSES
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.protocols.restarts import HOST_RESTART_EFFECT, MAX_GRACE_S, ONLY_ON_COPY
from splitbrain.harness.core.records.conditions import FaultCondition, Recovery
from splitbrain.nemeses.shared.outcomes import proved, undone
from splitbrain.nemeses.shared.reboot import MAX_BOOT_S, MAX_MANUAL_START_S, Reboot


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

    def __init__(self) -> None:
        self._reboots: dict[str, Reboot] = {}  # by fault id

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

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Boot, record what stays down, and only then start that too."""
        reboot = self._reboots.get(token)
        try:
            if reboot is not None:
                await reboot.boot()
        finally:
            self._reboots.pop(token, None)
        return await undone(plane, token)
