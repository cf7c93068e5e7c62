"""The fault backend for every cluster that can run a fault agent beside its nodes.

The agent is a separate process that makes and verifies partitions, pauses and clock changes. The cluster (`host`) kills and starts nodes.
In relay mode, where nodes have no network namespaces, the cluster also blocks links, with TCP relays. A node's "place" is its current
processes, namespaces and addresses (`AgentHost.place`). It is looked up anew at each injection, because a container's pid and namespace
change with each start.

Undoing: every effect is filed under its fault id (`token`) before it is made, so an interrupted injection is still undone. `undo` visits
everything that may hold an effect: undo functions, disks, relays, the agent, and the nodes held down. `heal` does that for every id, starts
all nodes and checks that no effect remains. For example, if faults A and B both kill n1, undoing A leaves it down, and undoing B starts it.
A cluster refuses to start a borrowed node that no fault has stopped.
`agent_session.py` starts the agent, and replaces it if it dies.

Methods return `Evidence`. Its key `in_place` says that the requested change (the fault, or its undoing) was verified, and `why` gives
the reason if not. The evidence of an undo also says whether the fault was `exercised`, that is, really affected the system: a partition
dropped packets between the nodes; a pause stopped running processes for its whole duration; a kill stopped a running service, which stayed
down; or a live process still saw the wrong time when a clock fault ended. It has `unverified`, with the reason, if the fault lapsed or
traffic bypassed it.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Any

import msgspec

from splitbrain.harness.clusters.backends.agent_link import AgentError
from splitbrain.harness.clusters.backends.agent_session import AgentSession
from splitbrain.harness.clusters.backends.disks import DiskFaults
from splitbrain.harness.clusters.backends.kills import KilledNodes, kill_evidence, merge_undo_evidence
from splitbrain.harness.clusters.backends.link_selection import LINK_EFFECTS, dependent_nodes, select_links, select_networks
from splitbrain.harness.clusters.backends.node_locks import NodeLocks
from splitbrain.harness.clusters.backends.stalls import explain_no_stalls, stall_nodes
from splitbrain.harness.clusters.backends.stopping import StoppingNodes, has_exited
from splitbrain.harness.clusters.backends.undo import EXIT_REASONS, PendingUndo, Undo
from splitbrain.harness.core.error_words import name_error
from splitbrain.harness.core.errors import LostError, SplitbrainError, Unsupported
from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.protocols.cluster import AgentHost, Say
from splitbrain.harness.core.protocols.fault_backend import (
    HOLD_EFFECT,
    Burst,
    ClockChange,
    Evidence,
    HealEvidence,
    NodeEvidence,
    NodeStall,
    Pair,
    UndoEvidence,
)
from splitbrain.harness.core.protocols.points import FAILED_CALL_EFFECT, Hit
from splitbrain.harness.core.util.deadlines import scale_limit

MAX_AGENT_RESTARTS = 3
IN_FLIGHT_S = 15.0  # how long the last heal waits for a running injection
RENEW_EVERY_S = 0.05
START_RETRY_DELAY_S = 1.0
UNSUPPORTED_REASON = "not supported by this version"
LOST_REASON = "the fault agent was lost; its watchdog healed this fault early"
LOST_EVIDENCE: UndoEvidence = {"exercised": False, "in_place": True, "why": LOST_REASON, "unverified": LOST_REASON}


class AgentBackend(AgentSession):
    """The `FaultPlane` of one run. Call `open` before use and `close` afterwards. `timing` shortens timeouts and leases in tests."""

    def __init__(self, host: AgentHost, emit: Emit, say: Say, timing: Mapping[str, float] | None = None) -> None:
        super().__init__(host, emit, say, timing, MAX_AGENT_RESTARTS)
        self._pending_undo = PendingUndo(emit)
        self._stopping = StoppingNodes(self.host)
        self._process_locks = NodeLocks()  # held while a node's processes are started, killed or changed
        self._disks = DiskFaults(self, self._stopping, self._process_locks)
        self._injections = 0  # injections in progress
        self._restarted: list[str] = []  # every node that `renew` was told of, in order
        self._skews: set[str] = set()  # the ids of clock faults
        self._ptrace_lock = asyncio.Lock()

    async def cut(self, token: str, pairs: Sequence[Pair]) -> Evidence:
        """Drop packets from the first to the second node of each pair."""
        async with self._injecting("links"):
            if self._relay is not None:
                return await self._relay.cut(token, pairs)
            return await self._inject_links("links", "cut", token, pairs)

    async def pause(self, token: str, nodes: Sequence[str]) -> Evidence:
        """Stop every process of the nodes until none runs."""
        async with self._injecting("pause"), self._process_locks.hold(nodes):
            return await self._inject("pause", "pause", {"token": token, "nodes": await self._places(nodes)})

    async def skew(self, token: str, clocks: Mapping[str, ClockChange]) -> Evidence:
        """Change the nodes' wall clocks, on top of other faults' changes. The change also applies after a node restarts."""
        effect = "clock:real" if any(change.real for change in clocks.values()) else "clock"
        async with self._injecting(effect), self._using_ptrace(), self._process_locks.hold(clocks):
            self._skews.add(token)
            changes = {node: msgspec.to_builtins(change) for node, change in clocks.items()}
            do = "set-clock" if effect == "clock:real" else "skew"
            return await self._inject(effect, do, {"token": token, "clocks": changes, "nodes": await self._places(clocks)})

    @contextlib.asynccontextmanager
    async def _using_ptrace(self) -> AsyncIterator[None]:
        """Let clock changes, stalls and crash points take turns, since a thread can have only one tracer."""
        async with self._ptrace_lock, self.points.suspended():
            yield

    @contextlib.asynccontextmanager
    async def stalled(self, token: str, nodes: Sequence[str], what: str, seconds: float) -> AsyncIterator[dict[str, NodeStall]]:
        """Hold the "syncs" or one busy "thread" of each node for this long, and then during the block, which is to crash the nodes."""
        if why := explain_no_stalls(self.host):
            yield {node: {"held": [], "why": why} for node in nodes}
            return
        async with self._injecting("process"), self._using_ptrace(), stall_nodes(self, token, nodes, what, seconds) as stalls:
            yield stalls

    async def renew(self, nodes: Sequence[str]) -> None:
        """Apply the active faults to the new processes and addresses of nodes that have restarted."""
        self._restarted += nodes
        await self._renew(nodes)

    def _list_affected(self, nodes: Sequence[str]) -> list[str]:
        return [node for node in dict.fromkeys(nodes) if any(node in fault_nodes for fault_nodes in self._in_agent.values())]

    async def _renew(self, nodes: Sequence[str]) -> None:
        """Tell the agent where these nodes are now. If that fails, their active faults are not verified."""
        if not (nodes := self._list_affected(nodes)):
            return
        try:
            await self._call("renew", nodes=await self._places(nodes))
        except (AgentError, SplitbrainError, OSError) as error:
            self._note_lapse(nodes, f"it could not be applied to {', '.join(nodes)} after a restart: {str(error).partition(chr(10))[0]}")

    def _note_lapse(self, nodes: Sequence[str], why: str) -> None:
        for token, fault_nodes in self._in_agent.items():
            if set(nodes) & set(fault_nodes):
                self._lapsed.setdefault(token, why)

    async def kill(self, token: str, nodes: Sequence[str]) -> Evidence:
        """Send SIGKILL to all processes of the nodes at once. They stay down until the fault is undone."""
        async with self._injecting("process"):
            dependents = dependent_nodes(self.host, nodes)
            nodes = [*nodes, *dependents]
            async with self._process_locks.hold(nodes):
                reports = await self._begin_kill(token, nodes)
                start = time.monotonic()
                await self._stopping.kill(nodes)
            took_ms = (time.monotonic() - start) * 1e3
            for node in nodes:
                reports[node]["in_place"] = node not in self._stopping.survivors
            reasons = [why for node, why in self._stopping.survivors.items() if node in nodes]
            return kill_evidence("SIGKILL", reports, reasons, took_ms, dependents)

    async def stop(self, token: str, nodes: Sequence[str], limit_s: float) -> Evidence:
        """Send SIGTERM to the nodes' services at once. They stay down until the fault is undone."""
        async with self._injecting("process"):
            dependents = dependent_nodes(self.host, nodes)
            nodes = [*nodes, *dependents]
            async with self._process_locks.hold(nodes):
                reports = await self._begin_kill(token, nodes)
            # A shutdown may take long, and other faults may hit it. Only starts wait for it.
            start = time.monotonic()
            failures = await self._stopping.stop(nodes, limit_s)
            took_ms = (time.monotonic() - start) * 1e3
            failures |= {node: why for node, why in self._stopping.survivors.items() if node in nodes}
            for node in nodes:
                reports[node]["in_place"] = reports[node]["graceful"] = node not in failures
            return kill_evidence("SIGTERM", reports, list(failures.values()), took_ms, dependents)

    async def _begin_kill(self, token: str, nodes: Sequence[str]) -> dict[str, NodeEvidence]:
        """Record that the fault keeps these nodes down, and return what runs on each now."""
        before = await self._places(nodes)
        self._down[token] = KilledNodes({node: bool(before[node]["pids"]) for node in nodes}, time.monotonic())
        await self._other_harnesses.sync_down_nodes(self.held_down())
        return {node: {"pids": before[node]["pids"], "was_up": bool(before[node]["pids"])} for node in nodes}

    def owe(self, token: str, undo: Undo, leaving: Sequence[str] = ()) -> None:
        """Register a function to call when the fault is undone. Until then, services on `leaving` nodes may exit on their own."""
        self._pending_undo.register(token, undo, leaving)

    async def _restart_exited(self, token: str) -> list[UndoEvidence]:
        """Start the services that exited under a fault. Only later exits are findings, since Docker may report exits late."""
        held = self.held_down()
        exited = [node for node in self._pending_undo.allowed_to_exit(token) if node not in held and await has_exited(self.host, node)]
        started = await self._start(exited) if exited else None
        self._pending_undo.forget(token, [*held, *exited])
        return [{"exercised": True, "in_place": started["in_place"], "started_again": sorted(started["nodes"])}] if started else []

    async def start(self, nodes: Sequence[str]) -> Evidence:
        """Start services that are down, whatever killed them."""
        for kill in self._down.values():
            for node in nodes:
                kill.nodes.pop(node, None)
        return await self._start(nodes)

    async def shape(self, token: str, pairs: Sequence[Pair], **quality: Any) -> Evidence:
        """Degrade the link from the first to the second node of each pair."""
        effects = [LINK_EFFECTS[name] for name, value in quality.items() if value and name in LINK_EFFECTS] or ["shape:delay"]
        async with contextlib.AsyncExitStack() as injections:
            for effect in effects:
                await injections.enter_async_context(self._injecting(effect))
            if self._relay is not None:
                return await self._relay.shape(token, pairs, quality)
            return await self._inject_links(effects[0], "shape", token, pairs, quality=quality)

    async def list_held(self) -> dict[Pair, list[Burst]]:
        """Return what waits on each held link."""
        links = (await self._ask_queues("waiting"))["links"]
        return {(source, destination): [Burst(*burst) for burst in bursts] for source, destination, bursts in links}

    async def release(self, bursts: Mapping[Pair, int]) -> None:
        """Deliver this many of the oldest bursts of each held link."""
        await self._ask_queues("release", bursts=[[*pair, count] for pair, count in bursts.items()])

    async def _ask_queues(self, do: str, **fields: Any) -> Any:
        async with self._injecting(HOLD_EFFECT):
            try:
                return await self._call(do, **fields)
            except AgentError as error:
                raise OSError(str(error)) from None

    async def flap(self, token: str, pairs: Sequence[Pair], down_s: float, up_s: float) -> Evidence:
        """Block and unblock these pairs repeatedly, timed by the agent."""
        async with self._injecting("flap"):
            return await self._inject_links("flap", "flap", token, pairs, down_s=down_s, up_s=up_s)

    async def reset(self, token: str, pairs: Sequence[Pair]) -> Evidence:
        """Reset all open TCP connections between these nodes, once."""
        async with self._injecting("reset"):
            if self._relay is not None:
                return await self._relay.shapes.reset(pairs)
            evidence = await self._inject_links("reset", "reset", token, pairs)
            self._in_agent.pop(token, None)
            return evidence

    async def dns(self, token: str, nodes: Sequence[str]) -> Evidence:
        """Drop name servers' answers to these nodes."""
        async with self._injecting("dns"):
            selection = await select_networks(nodes, self._places)
            return selection.annotate(await self._inject("dns", "dns", {"token": token, "nodes": selection.places}))

    async def limit(self, token: str, nodes: Sequence[str], **limits: Any) -> Evidence:
        """Limit resources of the nodes' processes."""
        (effect,) = (f"limit:{name}" for name in limits)
        async with self._injecting(effect), self._process_locks.hold(nodes):
            if effect in EXIT_REASONS:
                await self.host.allow_exits(token, nodes)
            return await self._inject(effect, "limit", {"token": token, "limits": limits, "nodes": await self._places(nodes)})

    async def disk(self, token: str, nodes: Sequence[str], **what: Any) -> Evidence:
        """Inject a disk fault on the nodes."""
        (effect,) = (f"disk:{name}" for name in what)
        async with self._injecting(effect):
            ((name, settings),) = what.items()
            return {"mechanism": self._mechanisms[effect].name, **await self._disks.inject(token, nodes, name, settings)}

    async def fail_call(self, token: str, hit: Hit, errno: int, effect: str = "nothing") -> Evidence:
        """Make the call before which a thread is held fail when it is released. Undoing it restarts the node."""

        async def undo() -> UndoEvidence:
            has_failed = await self.points.has_failed(hit.key)
            async with self._process_locks.hold([hit.node]):
                was_up = (await self.host.status(hit.node)).running
                await self._stopping.kill([hit.node])  # the node is among those that may exit, so `undo` starts it
            return {"exercised": has_failed, "in_place": True, "call_failed": has_failed, "was_up": was_up}

        async with self._injecting(FAILED_CALL_EFFECT):
            name = self._mechanisms[FAILED_CALL_EFFECT].name
            evidence: Evidence = {"mechanism": name, "nodes": {hit.node: {"pids": [hit.pid]}}, "in_place": True}
            if not await self.points.fail(hit.key, errno, effect):
                return {**evidence, "in_place": False, "why": f"the thread of {hit.node} is no longer held"}
            self.owe(token, undo, [hit.node])
            if effect == "dropped":
                evidence["nodes"][hit.node]["state"] = report = await self._disks.drop(token, hit.node, hit.path)
                return {**evidence, "in_place": False, "why": report["why"]} if "why" in report else evidence
            return evidence

    async def settle_disks(self) -> None:
        """Sync the nodes' disks, so that a power fault loses only later data."""
        await self._disks.flush()

    async def undo(self, token: str) -> UndoEvidence:
        """Undo all effects of one fault. Return evidence of whether it was exercised and is now gone."""
        # Each holder of an effect adds one part of the evidence. Disks come before kills, since a node cannot start on a
        # dead disk.
        parts = await self._pending_undo.run_undo(token)
        if token in self._disks.dead:
            parts.append(await self._disks.undo(token))
        if self._relay is not None and self._relay.holds(token):
            parts.append(await self._relay.undo(token))
        if token in self._in_agent:
            async with self._using_ptrace() if token in self._skews else contextlib.nullcontext():
                parts.append(await self._undo_in_agent(token))
        if token in self._lost:
            self._lost.discard(token)
            parts.append(LOST_EVIDENCE.copy())
        if why := self._lapsed.pop(token, ""):
            parts.append({"exercised": False, "in_place": True, "unverified": why})
        if why := self._disks.uncovered.pop(token, ""):
            parts.append({"exercised": False, "in_place": True, "unverified": why})
        if token in self._down:
            parts.append(await self._undo_kill(token))
        # Last, with the causes removed, restart the services that exited on their own under this fault.
        parts += await self._disks.end_allowed_exits(token)
        parts += await self._restart_exited(token)
        await self.host.end_exits(token)
        evidence = merge_undo_evidence(parts)
        if token in self._disks.unused:  # it was only a kill, which says nothing about syncing
            self._disks.unused.discard(token)
            evidence["exercised"] = False
        evidence["exercised"] = evidence.get("call_failed", evidence["exercised"])  # that fault's undo restarts the node in any case
        return evidence

    async def heal(self, closing: bool = False) -> HealEvidence:
        """Undo everything, start all nodes, and check that nothing is left. With `closing`, also refuse all later injections.

        The evidence has the keys `healed`, `left` (all remaining problems), `ours` (those that are the harness's failure and not the
        target's), `tokens` (fault id -> the evidence of its undo), `damaged` (node -> files) and `others` (the active faults of other
        harnesses).
        """
        self.closing = self.closing or closing
        deadline = time.monotonic() + scale_limit(IN_FLIGHT_S)
        # An injection that is still in progress could take effect after its undo.
        while self._injections and time.monotonic() < deadline:
            await asyncio.sleep(0.01)
        if closing:
            await self.points.finish()
        await self._disks.locks.wait_for_all()
        await self._process_locks.wait_for_all()
        fault_ids = self._pending_undo.tokens
        fault_ids += [
            *self._in_agent,
            *self._lost,
            *self._down,
            *self._disks.tokens,
            *(self._relay.tokens if self._relay is not None else ()),
        ]
        ordered = sorted(dict.fromkeys(fault_ids), key=self._pending_undo.has_undo)  # undo functions need a working target: last
        # Note these before a successful undo unregisters them. If an undo function fails, the target is to blame, not the harness.
        with_undo_function = {token for token in ordered if self._pending_undo.has_undo(token)}
        results, harness_problems = {}, []
        for token in ordered:
            try:
                results[token] = await self.undo(token)
            except (SplitbrainError, OSError, TimeoutError) as error:  # continue with everything else, including nodes that are down
                harness_problems.append(str(error).partition("\n")[0] or name_error(error))
        try:
            # As a safety net, let the agent undo whatever it still holds.
            await self._call("heal")
        except (AgentError, LostError) as error:
            harness_problems.append(str(error))
        started = await self._start(names := [node.name for node in self.host.nodes], even_if_held=True)
        # Collect the remaining problems: first the harness's own, then the target's.
        reasons = {token: str(each["why"]) for token, each in results.items() if each.get("why") and not each["in_place"]}
        harness_problems += [why for token, why in reasons.items() if token not in with_undo_function]
        harness_problems += await self.traces()
        problems = [*harness_problems, *(why for token, why in reasons.items() if token in with_undo_function)]
        not_started = [node for node, report in started["nodes"].items() if not report["in_place"]]
        problems += [f"{node} did not start" for node in not_started]
        others = await self._other_harnesses.active_faults(await self._places(names))
        for node, report in started["nodes"].items():
            if "waits_for" in report and node not in self._disks.dead_nodes():
                others.append(f"{node} waits for {report['waits_for']}")
        evidence: HealEvidence = {
            "healed": not problems,
            "left": problems,
            "ours": harness_problems,
            "tokens": results,
            "damaged": self._disks.damaged,
            "others": others,
        }
        return {**evidence, "not_started": not_started} if not_started else evidence

    async def traces(self) -> list[str]:
        """Describe all effects that are still active."""
        active = [f"{node} is killed" for kill in self._down.values() for node in kill.nodes] + self._disks.traces()
        active += self._stopping.survivors.values()
        if self._relay is not None:
            active += self._relay.traces()
        try:
            active += (await self._call("traces"))["traces"]
        except (AgentError, LostError) as error:
            active.append(str(error))
        return active

    @contextlib.asynccontextmanager
    async def _injecting(self, effect: str) -> AsyncIterator[None]:
        """Count an injection as in progress, so that `heal` waits for it. Raise Unsupported if the effect may not be injected."""
        mechanism = self._mechanisms.get(effect, Mechanism(effect, works=False, why=UNSUPPORTED_REASON))
        if not mechanism.works:
            raise Unsupported(mechanism.why + (f"; {mechanism.mend}" if mechanism.mend else ""))
        if self.closing:
            raise Unsupported("the final heal has started, so no more faults are injected")
        self._injections += 1
        earlier = len(self._restarted)
        try:
            yield
            await self._renew(self._restarted[earlier:])  # the fault may have been given their places from before the restart
        finally:
            self._injections -= 1

    async def _inject(self, effect: str, do: str, request: dict[str, Any]) -> Evidence:
        """Send the command `do` to the agent, after recording the fault for undoing. `request` needs the keys `token` and `nodes`."""
        self._in_agent[request["token"]] = list(request["nodes"])
        self._pending_undo.allow_exits_for(request["token"], effect, list(request["nodes"]))
        try:
            evidence: Evidence = await self._call(do, **request)
        except AgentError as error:
            return {"mechanism": self._mechanisms[effect].name, "in_place": False, "why": str(error)}
        if request["token"] in self._lost:  # the agent was replaced just before the call, so the new one holds the fault
            self._lost.discard(request["token"])
            self._in_agent[request["token"]] = list(request["nodes"])
        return evidence

    async def _undo_in_agent(self, token: str) -> UndoEvidence:
        try:
            results: UndoEvidence = await self._call("undo", token=token)
        except AgentError as error:
            return {"exercised": False, "in_place": False, "why": str(error)}
        if token in self._lost:  # the agent died during this call
            self._lost.discard(token)
            return LOST_EVIDENCE.copy()
        self._in_agent.pop(token, None)
        return results

    async def _undo_kill(self, token: str) -> UndoEvidence:
        """Start the nodes that this fault keeps down, except those that another fault keeps down too."""
        kill = self._down.pop(token)
        held_by_others = {node for other in self._down.values() for node in other.nodes}
        to_start = [node for node in kill.nodes if node not in held_by_others]
        stayed = {node: not (await self.host.status(node)).running for node in to_start}
        evidence: Evidence = await self._start(to_start) if to_start else {"nodes": {}, "in_place": True}
        reports = {node: {"was_up": was_up, "stayed_down": stayed.get(node, True)} for node, was_up in kill.nodes.items()}
        return {
            **evidence,
            "exercised": any(each["was_up"] and each["stayed_down"] for each in reports.values()),
            "killed": reports,
            "lasted_s": round(time.monotonic() - kill.since, 3),
        }

    async def _start(self, nodes: Sequence[str], even_if_held: bool = False) -> Evidence:
        """Start the nodes that are down. On shared nodes try twice, since another harness may kill one in the meantime."""
        async with self._lock_for_start(nodes):
            reports = await self._start_now(nodes, even_if_held)
        failed = [node for node, report in reports.items() if not report["in_place"]]
        if failed and not self.host.shared:  # one that was running a moment ago may have given up its start by design
            failed = [node.name for node in self.host.nodes if node.name in failed and node.instance and node.instance.early_exits]
        if failed:
            await asyncio.sleep(START_RETRY_DELAY_S)
            async with self._lock_for_start(failed):
                reports |= await self._start_now(failed, even_if_held)
        return {"nodes": reports, "in_place": all(report["in_place"] for report in reports.values())}

    def _lock_for_start(self, nodes: Sequence[str]) -> contextlib.AbstractAsyncContextManager[None]:
        return self._process_locks.hold(nodes)

    async def _start_now(self, nodes: Sequence[str], even_if_held: bool) -> dict[str, NodeEvidence]:
        """Start the nodes that are down. The agent applies their active faults while the processes start, not afterwards."""
        held = set() if even_if_held else self.held_down()  # a fault may have taken a node down while this start waited for its turn
        nodes = [node for node in nodes if node not in self.host.finished and node not in held]
        await self._stopping.wait_for(nodes)
        await self._stopping.kill_survivors(nodes)
        held_by_others = await self._other_harnesses.sync_down_nodes(self.held_down())
        was_running = {node: (await self.host.status(node)).running for node in nodes}
        # A node stays down while its disk is dead, or while another harness keeps it down.
        waits_for = dict.fromkeys(
            (node for node in self._disks.dead_nodes() if not was_running.get(node, True)), "its disk"
        )  # until mounted
        waits_for |= {node: holder for node, holder in held_by_others.items() if not was_running.get(node, True)}
        nodes = [node for node in nodes if node not in waits_for]
        # A restarted node has new processes and perhaps a new network namespace, which its active faults do not cover yet.
        # So keep telling the agent where the node is while it starts, and once more afterwards.
        starting = asyncio.ensure_future(self.host.start([node for node in nodes if not was_running[node]]))
        affected = self._list_affected(nodes)
        try:
            while affected and not starting.done():
                await asyncio.wait({starting}, timeout=RENEW_EVERY_S)
                with contextlib.suppress(AgentError, OSError):  # the last attempt below reports its error
                    await self._call("renew", nodes=await self._places(affected))
        finally:
            await starting
        await self.renew(nodes)
        reports: dict[str, Any] = {
            node: {"pids": [], "started": False, "in_place": True, "waits_for": blocker, "note": f"it stays down, waiting for {blocker}"}
            for node, blocker in sorted(waits_for.items())
        }
        for node in nodes:
            status = await self.host.status(node)
            reports[node] = {"pids": list(status.pids), "started": not was_running[node], "in_place": status.running, **status.notes}
            if node in self._stopping.survivors:
                reports[node].update(in_place=False, why=self._stopping.survivors[node])
        return reports

    async def _inject_links(self, effect: str, do: str, token: str, pairs: Sequence[Pair], **more: Any) -> Evidence:
        """Have the agent inject a fault on the links that only nodes use. Raise Unsupported if there are none."""
        selection = await select_links(pairs, self._places, blocks=do in ("cut", "flap"))
        request = {"token": token, "pairs": [list(pair) for pair in selection.pairs], **more, "nodes": selection.places}
        return selection.annotate(await self._inject(effect, do, request))

    # The methods that disk faults use.

    async def ask(self, do: str, **fields: Any) -> Any:
        """Send a command to the agent. Raise `AgentError` if it fails, and LostError if the agent is lost."""
        return await self._call(do, **fields)

    async def read(self, do: str, **fields: Any) -> Any:
        """Send a read-only command, without using up one of the limited agent restarts. Raise `AgentError` or `AgentGone`."""
        return await self._link.call(do, **fields)

    async def inject(self, effect: str, do: str, asked: dict[str, Any]) -> Evidence:
        """Send a command whose effect lasts until the agent undoes it."""
        return await self._inject(effect, do, asked)

    async def places(self, nodes: Sequence[str]) -> dict[str, dict[str, Any]]:
        """Return the nodes' current processes, namespaces and addresses."""
        return await self._places(nodes)

    def let_go(self, token: str) -> None:
        """Record that the agent holds no effect of this fault."""
        self._in_agent.pop(token, None)

    async def hold_down(self, token: str, nodes: Sequence[str]) -> None:
        """Record that these nodes, which the caller is about to kill, stay down until the fault is undone."""
        held = self.held_down()
        self._down[token] = KilledNodes({node: node not in held for node in nodes}, time.monotonic())
        await self._other_harnesses.sync_down_nodes(self.held_down())

    async def start_again(self, nodes: Sequence[str]) -> Evidence:
        """Start these nodes, except those that a fault keeps down."""
        held = self.held_down()
        return await self._start([node for node in nodes if node not in held])
