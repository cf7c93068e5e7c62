"""The fault agent's lifecycle during one run: start it, probe which faults work, send it commands, and replace it if it dies.

If the agent dies, its watchdog process heals its faults, which are then marked as lost and do not count as exercised.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.harness.clusters.backends.agent_link import AgentError, AgentGone, AgentLink
from splitbrain.harness.clusters.backends.kills import KilledNodes
from splitbrain.harness.clusters.backends.other_harnesses import OtherHarnesses
from splitbrain.harness.clusters.backends.points import TracedNodes, restrict_call_failures
from splitbrain.harness.clusters.backends.relay_degradation import mechanisms as relay_mechanisms
from splitbrain.harness.clusters.backends.relay_partitions import RelayPartitions
from splitbrain.harness.core.errors import LostError, SetupError, SplitbrainError
from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.events.faults import AgentLost, Mechanism, Mechanisms
from splitbrain.harness.core.protocols.cluster import AgentHost, HostDefaults, LinkDefaults, Say
from splitbrain.harness.core.protocols.optional import with_defaults
from splitbrain.harness.core.protocols.points import FAILED_CALL_EFFECT
from splitbrain.harness.core.util.deadlines import measure_slowdown


class AgentSession:
    """The base of `AgentBackend`. It holds the connection to the agent, and the state that must outlive the agent's replacement."""

    def __init__(self, host: AgentHost, emit: Emit, say: Say, timing: Mapping[str, float] | None, max_restarts: int) -> None:
        self.host: AgentHost = with_defaults(host, HostDefaults)
        self.emit, self.say, self.timing = emit, say, dict(timing or {})
        self.closing = False
        self._is_closed = False
        self.agent_pids: tuple[int, int] | None = None  # agent and watchdog, in their own pid namespace
        self._link = AgentLink()
        self.points = TracedNodes(host, emit)
        self._relay = RelayPartitions(with_defaults(host.links, LinkDefaults), host.status) if host.links is not None else None
        self._mechanisms: dict[str, Mechanism] = {}
        self._in_agent: dict[str, list[str]] = {}  # fault id -> its nodes, while the agent holds its effects
        self._lost: set[str] = set()  # faults that a watchdog healed because their agent died
        self._lapsed: dict[str, str] = {}  # fault id -> why it could not be renewed
        self._down: dict[str, KilledNodes] = {}
        self._other_harnesses = OtherHarnesses(self.host, self._call)
        self._restarts, self._max_restarts = 0, max_restarts
        self._lock = asyncio.Lock()  # one restart at a time
        self._watcher: asyncio.Task[None] | None = None

    async def open(self) -> None:
        """Start the agent, probe which faults work here, and emit the `mechanisms` event. Raise SetupError if it does not start."""
        try:
            await self._open()
        except (OSError, AgentGone, AgentError) as error:
            problem = f"the fault agent did not start: {error}"
            raise SetupError(problem, "no fault was injected", "run `splitbrain doctor` to see what this machine is missing") from error
        self.emit(Mechanisms(self._mechanisms))

    async def _open(self, sweep: Mapping[str, Sequence[int]] | None = None) -> None:
        """Start an agent and ask it which effects work. `sweep` (node -> pids) lists the processes to clean up after a lost agent."""
        link: AgentLink = self.host.agent_link() or AgentLink()
        host_settings = {"volumes": self.host.volumes, "record": self.host.record}
        settings = {"links": self._relay is None, "slowdown": measure_slowdown(), **host_settings, **({"sweep": sweep} if sweep else {})}
        try:
            await link.start(self.host.agent_argv())
            answer = await link.call("open", run=self.host.run_id, **settings, **self.timing)
        except BaseException:
            await link.close()
            raise
        self._link = link  # only once it answers; until then commands wait for the replacement
        self.agent_pids = (answer["pid"], answer["watchdog"])
        self._mechanisms = {effect: Mechanism(effect, **fields) for effect, fields in answer["mechanisms"].items()}
        # What the cluster and the relays know about their own abilities overrides the agent's answer.
        self._mechanisms.update({effect: Mechanism(effect, works=False, why=why) for effect, why in self.host.lacks.items()})
        if self._relay is not None:
            self._mechanisms["links"] = Mechanism("links", self._relay.mechanism)
            self._mechanisms.update(relay_mechanisms(self._relay.mechanism, self._relay.lossy))
        self._mechanisms |= {offer.effect: offer for offer in self.host.offers()}
        if FAILED_CALL_EFFECT not in self.host.lacks:
            self._mechanisms |= restrict_call_failures(self._mechanisms, self.host.traces_calls)
        bans = {effect: self.host.explain_ban(effect) for effect, mechanism in self._mechanisms.items() if mechanism.works}
        self._mechanisms |= {effect: Mechanism(effect, works=False, why=why) for effect, why in bans.items() if why}
        self._watcher = asyncio.create_task(self._watch(self._link))

    async def close(self) -> None:
        """Make the agent heal everything and exit. This may be called twice."""
        self.closing = True
        # A replacement that has begun ends first. Otherwise its agent would outlive the run, and might not clean up after the lost one.
        async with self._lock:
            self._is_closed = True
            if self._watcher is not None:
                self._watcher.cancel()
            await self._link.close()

    async def mechanisms(self) -> Mapping[str, Mechanism]:
        """Return effect -> mechanism, as probed at the start."""
        return self._mechanisms

    def held_down(self) -> set[str]:
        """Return the nodes that a fault keeps down."""
        return {node for kill in self._down.values() for node in kill.nodes}

    async def _places(self, nodes: Sequence[str] | set[str] | Mapping[str, Any]) -> dict[str, dict[str, Any]]:
        """Return node -> its current `Place`, as the dict that the agent expects."""
        ordered = sorted(nodes)
        places = await asyncio.gather(*(self.host.place(node) for node in ordered))
        return {
            node: {
                "pids": list(place.pids),
                "netns": place.netns,
                "addresses": [list(pair) for pair in place.addresses],
                "bridges": dict(place.bridges),
                "published": [list(each) for each in place.published],
                **{key: getattr(place, key) for key in ("root", "data", "disk", "device", "mounts", "not_its", "mates", "besides")},
                **({"lost_address": True, "addresses": []} if place.lost_address else {}),
                **({} if place.disks is None else {"disks": dict(place.disks), "no_disk": dict(place.no_disk)}),
            }
            for node, place in zip(ordered, places, strict=True)
        }

    async def _call(self, do: str, **fields: Any) -> Any:
        """Send a command to the agent, first replacing it if it has died. Raise `AgentError` or LostError."""
        if self._link.gone.is_set():
            await self._replace_agent()
        try:
            return await self._link.call(do, **fields)
        except AgentGone as error:
            await self._replace_agent()
            if do in ("heal", "traces", "undo", "renew"):  # safe to repeat: a new agent holds no faults
                return await self._link.call(do, **fields)
            raise LostError(
                f"{error}, during the agent command {do}", "its watchdog undoes its faults", f"splitbrain heal {self.host.run_id}"
            ) from error

    async def _replace_agent(self) -> None:
        """Start a new agent in place of a dead one, and mark the dead one's faults as lost."""
        async with self._lock:
            # Another caller may have replaced the agent while this one waited for the lock.
            if not self._link.gone.is_set():
                return
            if self._is_closed:
                raise LostError("the fault agent has been stopped", "it has undone its faults", f"splitbrain heal {self.host.run_id}")
            self._mark_lost()
            self._restarts += 1
            if self._restarts > self._max_restarts:
                raise LostError(
                    f"the fault agent was lost {self._restarts} times",
                    "its watchdog undoes its faults",
                    f"splitbrain heal {self.host.run_id}",
                )
            await self._link.close()
            try:
                places = await self._places([node.name for node in self.host.nodes])
                await self._open(sweep={node: place["pids"] for node, place in places.items()})
                await self._other_harnesses.sync_down_nodes(self.held_down())
            except (OSError, AgentGone, AgentError) as error:
                raise LostError(
                    f"the fault agent was lost and could not be restarted: {error}",
                    "its watchdog undoes its faults",
                    f"splitbrain heal {self.host.run_id}",
                ) from error

    async def _watch(self, link: AgentLink) -> None:
        """Notice the agent's death at once, even if no command is pending."""
        await link.gone.wait()
        if not self.closing:
            self.emit(AgentLost(link.exit_message(), tokens=list(self._in_agent)))
            self.say(f"{link.exit_message()}; its watchdog heals its faults, and a new agent is started")
            try:
                await self._replace_agent()  # now: the watchdog may be dead too, and the faults must not last until the next command
            except SplitbrainError as error:
                self.say(str(error))
        if self._link is link:  # otherwise a new agent may already hold faults
            self._mark_lost()

    def _mark_lost(self) -> None:
        self._lost |= set(self._in_agent)
        self._in_agent.clear()
