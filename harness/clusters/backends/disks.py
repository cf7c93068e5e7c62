"""Disk faults: coordinates the fault agent's work on disks and files with killing and starting nodes.

A power fault has three steps: the agent stops the processes and shuts the disks down, the cluster kills the nodes, and the agent remounts
the disks. A disk that is shut down is "dead", and stays so until it is remounted, even if the agent is lost in between. So the record of
dead disks is kept here and not in the agent, and a disk is entered in it before the agent is asked to shut it down.

Damage (flipped bits, truncated or overwritten files) is never undone; `damaged` lists the files. A majority of the nodes must keep its
data, or else data loss would be the fault's doing and not the system's. So over the whole run at most a minority is damaged. There are two
exceptions: the user may ask for more (`majority_too`), and the "helix" layout damages a different part of the files on each node. A file
that several nodes share counts for each of them.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Mapping, Sequence
from typing import Any, Protocol

from splitbrain.harness.clusters.backends.agent_link import AgentError
from splitbrain.harness.clusters.backends.damaged_files import damaged_by, merge_damaged_files
from splitbrain.harness.clusters.backends.link_selection import dependent_nodes
from splitbrain.harness.clusters.backends.node_locks import NodeLocks
from splitbrain.harness.clusters.backends.stopping import StoppingNodes
from splitbrain.harness.core.errors import LostError, Unsupported
from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.events.exits import MayExit, MayExitNoMore
from splitbrain.harness.core.protocols.cluster import AgentHost
from splitbrain.harness.core.protocols.fault_backend import Evidence, NodeEvidence, UndoEvidence
from splitbrain.harness.core.util.deadlines import scale_limit

EFFECTS_NEEDING_VOLUME = frozenset(
    {"disk:power", "disk:eio", "disk:full", "disk:slow", "disk:call"}
)  # effects that need a separate file system for each node
# Why a node may exit under each effect. A power fault is included: if it fails halfway, nodes run on dead disks until the remount.
EXIT_REASONS = {
    "power": "its disk has failed",
    "eio": "its disk has failed",
    "full": "its disk is full",
    "damage": "its files were damaged",
}
MAX_REMOUNT_ERRORS = 2
BUSY_TIMEOUT_S = 20.0  # how long a disk may stay busy, on a machine where containers end slowly


class DiskFaultBackend(Protocol):
    """What disk faults need from the fault backend that they belong to."""

    host: AgentHost
    emit: Emit

    async def ask(self, do: str, **fields: Any) -> Any:
        """Send a command to the agent. Raise `AgentError` if it fails, and LostError if the agent is lost."""
        ...

    async def inject(self, effect: str, do: str, asked: dict[str, Any]) -> Evidence:
        """Send a command whose effect lasts until the agent undoes it."""
        ...

    async def places(self, nodes: Sequence[str]) -> dict[str, dict[str, Any]]:
        """Return the nodes' current processes, namespaces and addresses."""
        ...

    def let_go(self, token: str) -> None:
        """Record that the agent holds no effect of this fault."""
        ...

    async def hold_down(self, token: str, nodes: Sequence[str]) -> None:
        """Record that these nodes, which the caller is about to kill, stay down until the fault is undone."""
        ...

    async def start_again(self, nodes: Sequence[str]) -> Evidence:
        """Start these nodes, except those that a fault keeps down."""
        ...

    def held_down(self) -> set[str]:
        """Return the nodes that a fault keeps down."""
        ...


class DiskFaults:
    """The disk faults of one run."""

    def __init__(self, plane: DiskFaultBackend, stopping: StoppingNodes, process_locks: NodeLocks) -> None:
        self._backend, self._stopping, self._process_locks = plane, stopping, process_locks
        self.locks = NodeLocks()  # held while a node's disk or files are worked on; always taken before the process locks
        self.dead: dict[str, dict[str, Any]] = {}  # fault id -> node -> its location when its disk was shut down
        self._allowed_exits: dict[str, tuple[list[str], str]] = {}  # fault id -> (nodes that may exit on their own, the effect)
        self.uncovered: dict[str, str] = {}  # fault id -> why it missed the data of a copy's node, and so does not count
        self._uncovered_data = ""  # the first such reason
        self.unused: set[str] = set()  # ids of power cuts whose nodes had written nothing to their disks
        self.damaged: dict[str, list[str]] = {}  # node -> its files
        self._damaged_nodes: set[str] = set()  # nodes that count against the minority limit
        self._helix = False  # whether any damage so far used the helix layout

    async def inject(self, token: str, nodes: Sequence[str], name: str, settings: Mapping[str, Any]) -> Evidence:
        """Inject the disk effect `name` (power, eio, full, slow or damage). Effects that need a process skip nodes without one."""
        if name == "power":  # a container cannot outlive the one whose network or processes it shares
            nodes = [*nodes, *dependent_nodes(self._backend.host, nodes)]
        async with self.locks.hold(nodes):
            # Nothing can be done to a dead disk, and the attempt would make the fault fail halfway on the other nodes.
            dead = sorted(self.dead_nodes().intersection(nodes))
            working = [node for node in nodes if node not in dead]
            if dead and not working:
                raise Unsupported(f"another fault has already made the disk of {', '.join(dead)} fail")
            if name == "damage":
                evidence = await self._damage(token, working, dict(settings))
            else:
                async with self._process_locks.hold(working):
                    evidence = await self._inject_into_running(token, working, name, settings)
        return {**evidence, "left_out": [*evidence.get("left_out", ()), *dead]} if dead else evidence

    async def _inject_into_running(self, token: str, nodes: Sequence[str], name: str, settings: Mapping[str, Any]) -> Evidence:
        places = await self._backend.places(nodes)
        up = {node: place for node, place in places.items() if place["pids"]}
        down = sorted(set(places) - set(up))
        if not up:
            return {
                "in_place": False,
                "nodes": {node: {"pids": []} for node in down},
                "why": f"no running process on {', '.join(down)}: already down",
            }
        await self._note_uncovered_data(token, up, name)
        if name != "power":
            up = self._select_nodes_with_disks(token, up)
        if name in EXIT_REASONS:
            await self._allow_exits(token, list(up), name)
        if name in ("power", "eio"):
            self.dead[token] = dict(up)  # assume the worst: an agent that dies in this call may have shut them all down
        evidence = await self._backend.inject(f"disk:{name}", "disk", {"token": token, "what": {name: dict(settings)}, "nodes": up})
        if name in ("power", "eio"):
            self._backend.let_go(token)  # there is nothing for the agent to undo
            # Keep as dead only the disks whose shutdown call returned 0, or all of them if the agent reported nothing.
            reports = evidence.get("nodes", {})
            dead_places = {node: {**place, "open_files": reports.get(node, {}).get("open_files", 0)} for node, place in up.items()}
            self.dead[token] = {node: place for node, place in dead_places.items() if not reports or reports[node].get("returned") == 0}
            if not self.dead[token]:
                del self.dead[token]
        if name == "power" and evidence["in_place"]:
            evidence = await self._cut_power(token, up, evidence)
        left_out = sorted(set(places) - set(up))
        return {**evidence, "left_out": left_out} if left_out else evidence

    async def _note_uncovered_data(self, token: str, places: Mapping[str, Any], name: str) -> None:
        """Record whether a node of a copy keeps data outside its disks, or none on them. Created nodes are told where to keep theirs."""
        if not any("disks" in place for place in places.values()):
            return
        # Once such data is found, no later fault counts. Otherwise one on a node without data, such as a sentinel, would make up for it.
        if not self._uncovered_data:
            try:
                answer = await self._backend.ask("disk_uncovered", nodes=places)
                self._uncovered_data = answer["why"]
                if name == "power" and answer.get("unused"):
                    self.unused.add(token)
            except AgentError as error:
                self.uncovered[token] = f"it is not known where the nodes keep their data: {error}"
        if self._uncovered_data:
            self.uncovered[token] = self._uncovered_data

    def _select_nodes_with_disks(self, token: str, places: Mapping[str, Any]) -> dict[str, Any]:
        """Leave out a copy's nodes that have no disk. Raise Unsupported if none remains."""
        selected = {node: place for node, place in places.items() if place.get("disks") != {}}
        if not selected:
            raise Unsupported(self.uncovered.pop(token, f"{', '.join(places)} has no volume of its own"))
        return selected

    async def _cut_power(self, token: str, up: dict[str, Any], evidence: Evidence) -> Evidence:
        """Finish a power fault: kill the stopped processes and remount the disks. The nodes stay down until it is undone."""
        start = time.monotonic()
        await self._backend.hold_down(token, list(up))
        await self._stopping.kill(list(up))
        killed_ms = (time.monotonic() - start) * 1e3
        results, reasons = await self._remount(token)
        for node, result in results.items():
            evidence["nodes"][node].update(result)
        evidence["killed_ms"] = round(killed_ms, 1)
        return {**evidence, "in_place": False, "why": "; ".join(reasons)} if reasons else evidence

    async def _remount(self, token: str) -> tuple[dict[str, NodeEvidence], list[str]]:
        """Remount the fault's dead disks while their nodes are down. Return node -> result, and the reasons for failures."""
        dead = self.dead.get(token, {})
        results: dict[str, NodeEvidence] = {}
        errors: list[str] = []
        deadline = time.monotonic() + scale_limit(BUSY_TIMEOUT_S)
        while dead and len(errors) < MAX_REMOUNT_ERRORS:
            try:
                attempt = (await self._backend.ask("disk_revive", token=token, nodes=dead))["nodes"]
            except (AgentError, LostError) as error:  # a dead agent is replaced, and mounting does not need its state
                errors.append(str(error).partition("\n")[0])
                continue
            results.update(attempt)
            for node in [node for node, each in attempt.items() if each["in_place"]]:
                dead.pop(node)
            # Only a busy disk is worth another attempt.
            if time.monotonic() > deadline or not any(each.get("busy") for each in attempt.values()):
                break
        if not dead:
            self.dead.pop(token, None)
        reasons = [str(each["why"]) for each in results.values() if each.get("why")]
        return results, reasons or (errors[-1:] if dead else [])

    async def undo(self, token: str) -> UndoEvidence:
        """Restore dead disks: kill their nodes, remount the disks and start the nodes.

        The fault was exercised if a node had files open on its disk when that was shut down, or exited on its own.
        """
        dead = dict(self.dead[token])
        async with self.locks.hold(dead), self._process_locks.hold(dead):
            held = self._backend.held_down()
            exited = [node for node in dead if node not in held and not (await self._backend.host.status(node)).running]
            await self._stopping.kill(list(dead))
            results, reasons = await self._remount(token)
        started = await self._backend.start_again([node for node in dead if node not in self.dead.get(token, {})])
        nodes = {node: results.get(node, {}) | started["nodes"].get(node, {}) | {"ended_by_itself": node in exited} for node in dead}
        exercised = bool(exited) or any(place.get("open_files") for place in dead.values())
        evidence: UndoEvidence = {"exercised": exercised, "in_place": not reasons and started["in_place"], "nodes": nodes}
        return {**evidence, "why": "; ".join(reasons)} if reasons else evidence

    async def _damage(self, token: str, nodes: Sequence[str], settings: dict[str, Any]) -> Evidence:
        """Damage files, either with the services running, or with them killed until the fault is undone.

        The settings used here are `service` ("down" kills it), `layout`, `majority_too`, `kind`, `age` (seconds) and `files`.
        """
        all_nodes = [node.name for node in self._backend.host.nodes]
        self._require_intact_majority(nodes, settings, all_nodes)
        dependents = dependent_nodes(self._backend.host, nodes) if settings["service"] == "down" else {}
        slots = {node: number for number, node in enumerate(all_nodes)}
        request = {**settings, "slots": slots, "nodes": len(all_nodes), "most": max(1, (len(all_nodes) - 1) // 2)}
        start = time.monotonic()
        places = await self._backend.places(nodes)
        down = sorted(node for node, place in places.items() if not place["pids"])
        # Files inside a container are reached through its process, so a stopped container is skipped.
        reachable = {node: place for node, place in places.items() if place["pids"] or not place["root"]}
        if not reachable:
            return {
                "in_place": False,
                "nodes": {node: {"pids": []} for node in down},
                "why": f"no running process on {', '.join(down)}: already down",
            }
        # Attached containers may write to files that belong to others.
        for node, folders in (await self._backend.host.whose(list(reachable))).items():
            reachable[node]["whose"] = folders
        try:
            # The agent first only opens the files. Nothing is changed until every node has passed the checks.
            opened = (await self._backend.ask("disk_open", token=token, nodes=reachable, what=request))["nodes"]
            if refused := {node: each["refused"] for node, each in opened.items() if each.get("refused")}:
                labels = {node.name: f"{node.name} ({node.label})" if node.label else node.name for node in self._backend.host.nodes}
                raise Unsupported("; ".join(f"{labels[node]}: {why}" for node, why in refused.items()))
            reasons = [each["why"] for each in opened.values() if each.get("why")]
            if reasons:
                return {
                    "in_place": False,
                    "nodes": {node: each | {"pids": reachable[node]["pids"]} for node, each in opened.items()},
                    "why": "; ".join(reasons),
                }
            await self._check_shared_files(token, opened, settings, all_nodes)
            self._helix = self._helix or settings["layout"] == "helix"
            await self._allow_exits(token, list(reachable), "damage")
            await asyncio.sleep(float(settings["age"]) if settings["kind"] == "restore" else 0)
            async with self._process_locks.hold(to_kill := [*reachable, *dependents]):
                if settings["service"] == "down":
                    await self._backend.hold_down(token, to_kill)  # also a node that is down: another fault's end must not start it
                    await self._stopping.kill(to_kill)
                evidence = await self._apply_damage(token, reachable, request)
        except AgentError as error:
            return {"in_place": False, "why": str(error), "nodes": {}}
        for node, report in evidence["nodes"].items():
            report.update({"shared": opened[node]["shared"]} if opened[node].get("shared") else {})
        # List the changes that were really made, so that a replay can repeat exactly those.
        exact = {node: [each["act"] for each in report["damage"] if each["changed"]] for node, report in evidence["nodes"].items()}
        took_ms = round((time.monotonic() - start) * 1e3, 2)
        return {**evidence, "mechanism": "writes to the node's files", "replay": {"exact": exact}, "took_ms": took_ms}

    async def _apply_damage(self, token: str, places: Mapping[str, Any], request: Mapping[str, Any]) -> Evidence:
        """Damage the files that the agent has opened, and record which they were."""
        try:
            evidence: Evidence = await self._backend.ask("disk", token=token, what={"damage": request}, nodes=places)
        except LostError:
            await self._record_damage(
                {node: [f"some matching {request['files']} (the fault agent was lost before it reported which)"] for node in places}
            )
            raise
        await self._record_damage(damaged_by(evidence))
        return evidence

    async def _record_damage(self, files: Mapping[str, Sequence[str]]) -> None:
        """Record damaged files here, and with the cluster for `splitbrain heal` in case this process is killed."""
        self.damaged = merge_damaged_files([self.damaged, files])
        if files:
            await self._backend.host.note_damage(files)

    async def _check_shared_files(
        self, token: str, opened: Mapping[str, Any], settings: Mapping[str, Any], all_nodes: Sequence[str]
    ) -> None:
        """Apply the minority limit to all nodes that share the opened files, and count them as damaged."""
        by_label = {node.label: node.name for node in self._backend.host.nodes}
        sharing = {by_label[name] for each in opened.values() for name in each.get("shared", ()) if name in by_label}
        try:
            if sharing - set(opened) and settings.get("judged", True):
                self._require_intact_majority(sorted(sharing | set(opened)), settings, all_nodes, ", which share these files,")
            if sharing and settings["layout"] == "helix" and not settings["majority_too"]:
                shared = ", ".join(sorted(sharing | set(opened)))
                raise Unsupported(f"{shared} share these files, but the helix layout needs separate copies: use layout = any")
        except Unsupported:
            await self._backend.ask("disk_close", token=token)
            raise
        self._damaged_nodes |= sharing | set(opened)

    def _require_intact_majority(
        self, nodes: Sequence[str], settings: Mapping[str, Any], all_nodes: Sequence[str], message_aside: str = ""
    ) -> None:
        """Raise Unsupported unless a majority keeps intact data after these nodes are damaged."""
        if settings["majority_too"]:
            return
        max_damaged = (len(all_nodes) - 1) // 2
        affected = self._damaged_nodes | set(nodes)
        if settings["layout"] == "helix":
            if self._damaged_nodes and not self._helix:
                raise Unsupported(
                    f"the files of {', '.join(sorted(self._damaged_nodes))} are already damaged, and the helix layout could hit them again"
                )
        elif self._helix or len(affected) > max_damaged:
            before = ", ".join(sorted(self._damaged_nodes)) or "none"
            raise Unsupported(
                f"damaging the files of {', '.join(sorted(nodes))}{message_aside} would affect "
                f"more than a minority of the nodes ({max_damaged} of {len(all_nodes)}) in this run (already damaged: {before}), "
                "so the fault itself could explain any data loss; target the same nodes, or set majority_too = true "
                "(on the command line: -p majority_too=true)"
            )

    async def flush(self) -> None:
        """Sync the data written during set-up; call this before the first fault."""
        nodes = [node.name for node in self._backend.host.nodes]
        async with self.locks.hold(nodes):  # a fault that is due meanwhile must wait
            await self._backend.ask("disk_flush", nodes=await self._backend.places(nodes))

    async def drop(self, token: str, node: str, path: str) -> dict[str, Any]:
        """Mark a file's unsynced data as written although it is not. Return {"dropped_bytes"}, or {"in_place": False, "why"}."""
        place = (await self._backend.places([node]))[node]
        return dict(await self._backend.ask("disk_drop", token=token, nodes={node: place}, path=path))

    async def _allow_exits(self, token: str, nodes: list[str], effect: str) -> None:
        """Allow these services to exit on their own during this effect, which is correct behaviour."""
        self._allowed_exits[token] = nodes, effect
        self._backend.emit(MayExit(token, nodes, why=EXIT_REASONS[effect], for_good=effect == "damage"))
        await self._backend.host.allow_exits(token, nodes)

    async def end_allowed_exits(self, token: str) -> list[UndoEvidence]:
        """Start the services that exited under a fault that is now undone. Later exits are findings."""
        if token not in self._allowed_exits:
            return []
        nodes, name = self._allowed_exits.pop(token)
        exited = [node for node in nodes if not (await self._backend.host.status(node)).running]
        started = await self._backend.start_again(exited)
        running = [node for node in nodes if name == "full" and node not in exited]  # after the other effects, they were restarted
        self._backend.emit(MayExitNoMore(token, nodes, running))
        evidence: UndoEvidence = {"exercised": name == "damage", "in_place": started["in_place"]}
        return [{**evidence, "ended_by_themselves": sorted(started["nodes"])} if started["nodes"] else evidence]

    @property
    def tokens(self) -> list[str]:
        """The ids of the faults with disk effects to undo."""
        return [*self.dead, *self._allowed_exits]

    def dead_nodes(self) -> set[str]:
        """Return the nodes whose disk is dead, and which would fail if they were started now."""
        return {node for nodes in self.dead.values() for node in nodes}

    def traces(self) -> list[str]:
        """Describe the dead disks."""
        return [f"the disk of {node} has failed" for nodes in self.dead.values() for node in nodes]
