"""Extends a power cut to all containers of a project, for the fault `power` with `host`."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.protocols.fault_backend import UndoEvidence
from splitbrain.harness.core.protocols.restarts import Restarter, Sighting
from splitbrain.harness.core.records.restarts import Absentee, Fate, Host
from splitbrain.harness.core.util import clock
from splitbrain.nemeses.shared.reboot import Reboot


class HostPowerCut(Reboot):
    """The *struck* nodes are those whose disks have lost power. The fault starts them itself, and the check of the recovery judges them.

    Call `note_state` before the cut, and `kill_others` after it. Then call `start_prerequisites`, start the struck nodes, and call `boot`
    and `start_the_rest`. All containers keep their addresses, so that a finding is due to the cut.
    """

    is_power_cut = True

    def __init__(self, token: str, restarter: Restarter, running: Running, host: Host) -> None:
        super().__init__(token, restarter, running, host)
        self._struck: list[str] = []

    @property
    def retrying_nodes(self) -> list[str]:
        """The other nodes that have a policy. They may exit until what they need has started."""
        others = (self._host.containers[name] for name in self._names)
        return [container.node for container in others if container.node and container.policy.is_set]

    async def kill_others(self, struck_nodes: Collection[str]) -> list[str]:
        """Kill all containers but these nodes. Return those that still run."""
        self._struck = [name for name, container in self._host.containers.items() if container.node in struck_nodes]
        self._names = [name for name in self._names if name not in self._struck]
        await self._restarter.kill(self._token, self._names)
        return [name for name, seen in (await self._observe()).items() if not seen.is_down]

    async def start_others(self) -> UndoEvidence:
        """Start all that `kill_others` has killed, without judging them."""
        await self._start(self._names)
        return {"exercised": False, "in_place": True}

    async def start_prerequisites(self) -> UndoEvidence:
        """Start what the struck nodes depend on, since no exit of theirs is excused."""
        await self._start([name for name in self._host.add_dependencies(self._struck) if name in self._names])
        return {"exercised": False, "in_place": True}

    async def boot(self) -> None:
        """Start the others that Docker would start, let the policies work, and record the outcome."""
        began, code = clock.monotonic(), self._host.power_cut_code
        for name, container in self._host.containers.items():
            if not container.policy.restarts_after(code):
                self._absent[name] = Absentee(Fate.NOT_STARTED, code, container.policy)
        if starting := [name for name in self._names if name not in self._absent]:
            await self._start(starting)
            await self._await_policies()
        await self._record_boot(began)

    async def _start(self, names: list[str]) -> None:
        if names:
            await self._restarter.start_by_hand(self._token, names)

    async def _observe_prerequisites(self) -> Mapping[str, Sighting]:
        return await self._restarter.observe(self._struck)
