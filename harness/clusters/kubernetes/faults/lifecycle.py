"""Kills, stops, starts and deletes the containers and pods of nodes.

Only the kubelet starts containers, so starting one means releasing it (`node/keeper.py`) and waiting. The kubelet waits longer after each
restart: 0, 10, 20, 40 ... 300 s. A new pod has no back-off, so from 40 s on a dead pod is deleted, provided that it is replaced and keeps
its data. Otherwise a kill is refused if its back-off could outlast the fault's time limit.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from splitbrain.harness.clusters.kubernetes.faults.machine import Machine
from splitbrain.harness.clusters.kubernetes.faults.members import Member
from splitbrain.harness.clusters.kubernetes.faults.restarts import (
    explain_no_replacement,
    explain_no_restart,
    has_pod_bound_files,
    read_back_off,
)
from splitbrain.harness.clusters.kubernetes.kubectl import Kubectl, KubectlError
from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.events.exits import StartFailed
from splitbrain.harness.core.protocols.cluster import Status
from splitbrain.harness.core.protocols.fault_backend import NodeEvidence
from splitbrain.harness.core.util.deadlines import Deadline

LONG_BACK_OFF_S = 40
KILL_TIMEOUT_S, START_TIMEOUT_S, POLL_INTERVAL_S = 10.0, 55.0, 0.05


class PodLifecycle:
    """The processes of the nodes. `machine_of(member)` is where a member runs, and `refuse(node, bool)` tells the relay that it is down."""

    def __init__(
        self,
        kubectl: Kubectl,
        members: Callable[[], Mapping[str, Member]],
        machine_of: Callable[[Member], Machine],
        refuse: Callable[[str, bool], None],
        emit: Emit,
    ) -> None:
        self._kubectl, self._members, self._machine_of, self._refuse, self._emit = kubectl, members, machine_of, refuse, emit
        self._held: dict[str, tuple[Machine, str]] = {}  # node -> where it is held down, and its container's id
        self._notes: dict[str, dict[str, Any]] = {}  # node -> facts about its last start

    async def list_pids(self, node: str) -> list[int]:
        """Return the processes of the node's container, as its machine numbers them."""
        member = self._members()[node]
        container = member.container_id
        return (await self._machine_of(member).call("pids", [container]))[container] if member.present else []

    async def status(self, node: str) -> Status:
        """Return the state of the node's container. It never has an exit code, since the kubelet will restart it."""
        member = self._members()[node]
        if member.pending:  # an exit must be reported before a fault that allows it has ended
            await asyncio.wait(member.pending)
        pids = await self.list_pids(node)
        return Status(bool(pids), pids, None, "" if pids else self.explain_down(node), self._notes.get(node, {}))

    def explain_down(self, node: str) -> str:
        """Return what Kubernetes says about a node that is not running."""
        member = self._members()[node]
        if not member.present:
            return "no pod has replaced it yet"
        seconds = read_back_off(member.pod, member.container)
        return f"the kubelet's back-off lasts {seconds} s" if seconds else f"its pod's state: {member.pod.explain_not_ready()}"

    def check_restart(self, nodes: Sequence[str]) -> None:
        """Raise Unsupported if one of these containers would not be restarted, or not in time."""
        for member in (self._members()[node] for node in nodes):
            if why := explain_no_restart(member.pod, member.container):
                raise Unsupported(why)
            if member.next_back_off_s > LONG_BACK_OFF_S and member.name not in self._held and not _is_replaceable(member):
                raise Unsupported(
                    f"{member.pod.name} has restarted so often that the kubelet may wait {member.next_back_off_s} s to restart it again; "
                    "that is reset after 10 minutes without a restart"
                )

    async def kill(self, nodes: Sequence[str]) -> None:
        """Send SIGKILL to all processes of these containers at once, and hold them down."""
        await self._signal(nodes, "SIGKILL")
        await self._wait_for_exit(nodes, Deadline(KILL_TIMEOUT_S))

    async def stop(self, nodes: Sequence[str], limit_s: float) -> Sequence[str]:
        """Send SIGTERM to the containers, and return the nodes that had to be killed after `limit_s`."""
        await self._signal(nodes, "SIGTERM")
        late = await self._wait_for_exit(nodes, Deadline(limit_s, fixed=True))
        await self.kill(late)
        return late

    async def _signal(self, nodes: Sequence[str], name: str) -> None:
        by_machine: dict[Machine, list[str]] = {}
        for member in (self._members()[node] for node in nodes):
            if member.present and await self.list_pids(member.name):
                if member.name not in self._held:
                    member.reactions.note_data_loss(member.pod, deleted=False)
                member.reactions.ended_by_us.add(member.container_id)
                self._held[member.name] = (self._machine_of(member), member.container_id)
                by_machine.setdefault(self._machine_of(member), []).append(member.container_id)
        await asyncio.gather(*(machine.call("kill", containers, signal=name) for machine, containers in by_machine.items()))

    async def _wait_for_exit(self, nodes: Sequence[str], deadline: Deadline) -> list[str]:
        """Wait until the signalled containers have no process, and return the nodes that still have one."""
        running = [node for node in nodes if node in self._held]
        while True:
            for node in list(running):
                machine, container = self._held.get(node, (None, ""))
                if machine is None or not (await machine.call("pids", [container]))[container]:
                    running.remove(node)
                    if self._members()[node].container_id == container:
                        self._refuse(node, True)
            if not running or not deadline.left():
                return running
            await asyncio.sleep(POLL_INTERVAL_S)

    async def release(self, node: str) -> None:
        """Let the kubelet see that the node's container has exited."""
        if node in self._held:
            machine, container = self._held.pop(node)
            await machine.call("release", [container])

    async def start(self, nodes: Sequence[str]) -> None:
        """Release the containers, and wait until the kubelet has restarted them. Emit `start-failed` for those that it has not."""
        await asyncio.gather(*map(self._start, nodes))

    async def _start(self, node: str) -> None:
        member, began, pod = self._members()[node], time.monotonic(), self._members()[node].pod
        deadline, deleted = Deadline(START_TIMEOUT_S), False
        await self.release(node)
        while not await self._is_up(member):
            if not deadline.left():
                self.report_not_started(node)
                return
            # A service that crashes by itself keeps its pod, so that its owner can see why.
            is_long = read_back_off(member.pod, member.container) >= LONG_BACK_OFF_S
            if is_long and not deleted and member.container_id in member.reactions.ended_by_us and _is_replaceable(member):
                deleted = True
                member.reactions.report(
                    "Deleted", f"the run deletes the pod of {node} to end that back-off; its data is on a volume that lasts"
                )
                with contextlib.suppress(KubectlError):  # then the back-off is waited for
                    await self._delete([member], 1)
            await asyncio.sleep(POLL_INTERVAL_S)
        self._notes[node] = {"restarted_after_s": round(time.monotonic() - began, 2), "same_pod": member.pod.uid == pod.uid}

    def report_not_started(self, node: str) -> None:
        """Record that Kubernetes, not the service, is why a node is down."""
        if not self._members()[node].reactions.crashed:
            self._emit(StartFailed(node, f"Kubernetes has not started {node} again: {self.explain_down(node)}"))

    async def _is_up(self, member: Member) -> bool:
        is_running = member.present and member.attached == member.sandbox and member.pod.is_running(member.container)
        return is_running and member.container_id not in member.reactions.ended_by_us and bool(await self.list_pids(member.name))

    async def _delete(self, members: Sequence[Member], grace_s: float) -> None:
        # A grace period of 0 would remove the pod from the API while it still runs, and its replacement would share its volume.
        words = ["delete", "pod", "--wait=false", f"--grace-period={max(1, math.ceil(grace_s))}", *(member.pod.name for member in members)]
        await asyncio.to_thread(self._kubectl.run, *words)

    async def delete(self, nodes: Sequence[str], grace_s: float) -> dict[str, NodeEvidence]:
        """Delete the nodes' pods, wait until new ones run, and return the evidence for each. Raise Unsupported if nothing is deleted."""
        members = [self._members()[node] for node in nodes]
        for member in members:
            if why := explain_no_replacement(member.pod):
                raise Unsupported(why)
            if not member.present or member.pod.terminating:
                raise Unsupported(f"the pod of {member.name} is being replaced")
        before = {member.name: (member.pod, await self.list_pids(member.name)) for member in members}
        began, deadline = time.monotonic(), Deadline(START_TIMEOUT_S)
        try:
            await self._delete(members, grace_s)
        except KubectlError as error:
            if error.reason != "Forbidden":
                raise
            raise Unsupported(f"{error.seen}; {error.way_out}") from error

        async def wait_for_successor(member: Member) -> NodeEvidence:
            old, pids = before[member.name]
            while not (replaced := member.pod.uid != old.uid and await self._is_up(member)) and deadline.left():
                await asyncio.sleep(POLL_INTERVAL_S)
            report: NodeEvidence = {"pids": pids, "was_up": bool(pids), "in_place": replaced, "down_s": round(time.monotonic() - began, 2)}
            if not replaced:
                return {**report, "why": f"{member.name} was deleted, but no new pod runs after {deadline.limit_s:g} s"}
            return {**report, "pod": [old.name, member.pod.name], "address": [old.addresses[0], member.pod.addresses[0]]}

        return dict(zip(nodes, await asyncio.gather(*map(wait_for_successor, members)), strict=True))


def _is_replaceable(member: Member) -> bool:
    """Return whether a new pod would take the member's place, and have all the data that a restarted container would have."""
    return not explain_no_replacement(member.pod) and not has_pod_bound_files(member.pod)
