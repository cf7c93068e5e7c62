"""Membership: a node is removed from the cluster, stays out, and joins again as a new member without data.

Breaks        quorums that count removed members, configuration changes under load, leaders that remove themselves, new members without
              data, removed nodes that still answer.
Kinds         `target` selects the node; at least `least` members remain. On a copy of a Compose project, `how` can also remove it for good,
              or add another container of its service. Or it replaces all selected nodes as Swarm replaces tasks, however few remain:
              "reschedule" kills them, and empties `data`; "stop-first" and "start-first" are the two orders of an update.
Mechanism     the target's own membership API, sent to a remaining member; then SIGKILL. To join, the node is announced, its data removed,
              and it is started. On a copy it gets a new container; a system whose API is unknown is not told of the change.
Proof         the members that answer agree on who is a member; that also decides calls with an unknown outcome. Exercised: the node was
              out, and serves as a member again.
Undone by     heal, and the final heal, which tries again if a node could not join.
Cannot reach  a cluster without a quorum: the fault is then skipped. One change is made at a time, and none before the node that joined last
              has caught up, because removing the only copies of some data would not be the system's fault.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, ClassVar

from splitbrain.harness.core.decisions.node_roles import make_target_site
from splitbrain.harness.core.error_words import name_error
from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.events.cluster import Basis
from splitbrain.harness.core.nemesis.fault import Fault, Outcome, Running, View
from splitbrain.harness.core.protocols.addresses import MOVING_ADDRESSES
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.container_membership import ContainerMembership, get_container_membership
from splitbrain.harness.core.protocols.containers import Launch
from splitbrain.harness.core.protocols.fault_backend import Evidence, FaultPlane, NodeEvidence, UndoEvidence
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.protocols.optional import MembershipDefaults, with_defaults
from splitbrain.harness.core.protocols.restarts import MAX_GRACE_S
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Membership as Members
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.records.conditions import FaultCondition, Progress
from splitbrain.harness.core.records.hosts import RESCHEDULE, START_FIRST, STOP_FIRST
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.user_code import call_hook
from splitbrain.nemeses.schedule.random_values import alternatives
from splitbrain.nemeses.shared.container_change import ContainerChange
from splitbrain.nemeses.shared.node_by_node import PROMISED
from splitbrain.nemeses.shared.task_change import MAX_START_S, TASK_CHANGES, TaskChange

QUERY_TIMEOUT_S, POLL_INTERVAL_S = 1.5, 0.2
RESOLVE_S, JOIN_S = 8.0, 30.0  # timeouts: for the members to agree on a change, and for a node to join and serve


class Membership(Fault):
    """Remove a node, and let it join again."""

    name: ClassVar[str] = "membership"
    effect: ClassVar[str] = "membership"
    consequences: ClassVar = (Consequence.REPLACES_NODE, Consequence.ENDS_PROCESS)
    impact: ClassVar = Impact(crashes=True, disk="removed")
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Progress(),)
    title: ClassVar[str] = "a node leaves the cluster, and joins again as a new member without data"
    options: ClassVar = {
        "least": Option(2, "minimum number of members that remain", bounds=(1, 1e6)),
        "how": Option(
            "replace",
            "replace the node by an empty one; on a copy also remove it, add one, or give it a new container as Swarm would",
            ("replace", "remove", "add", *TASK_CHANGES),
        ),
        "data": Option("", "on a copy: the paths of the volumes that a new node has empty, separated by commas; by default its own"),
        "await_health": Option(False, "in an update: last until the new containers are healthy; if one fails, skip all later turns"),
        "promised": PROMISED,
    }
    extra_heal_s: ClassVar[float] = MAX_START_S

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self._new_members: set[str] = set()  # nodes that were removed, and have not been seen with all data since
        self._last_turn: TaskChange | None = None

    def get_impact(self, params: Mapping[str, Any]) -> Impact | None:
        """Return the impact. An update keeps the data, unless `data` names some."""
        how = params.get("how")
        if how not in TASK_CHANGES:
            return self.impact
        is_emptied = how == RESCHEDULE or (how == STOP_FIRST and bool(params.get("data")))
        return Impact(state="" if how == START_FIRST else "down", crashes=True, disk="removed" if is_emptied else "")

    def needs(self, params: Mapping[str, Any]) -> Sequence[str]:
        """Return that the run's clients must follow a container that starts beside its predecessor."""
        return [MOVING_ADDRESSES] if START_FIRST in alternatives(params.get("how")) else []

    def count_extra_seconds(self, params: Mapping[str, Any], view: View) -> float:
        """Return the longest that an update may take."""
        return MAX_START_S + MAX_GRACE_S if params.get("how") in (STOP_FIRST, START_FIRST) else 0.0

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose one node, sometimes the primary, so that the leader removes itself."""
        return rng.choice(["one", "one", "primary-or-one"]), {}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Remove one of the selected nodes, or add one like it."""
        if params.get("how") in TASK_CHANGES:
            async with self._lock:
                if self._last_turn is not None and self._last_turn.obstacle:
                    return Outcome("skipped", f"Swarm would not go on, since {self._last_turn.obstacle}")
                self._last_turn = TaskChange(plane, token, targets, params, view)
                return await self._last_turn.make()
        if view.running is not None and view.running.cluster.editor is not None:
            async with self._lock:
                return await self._change_copy(ContainerChange(plane, token, view.running, view.rng.choice(list(targets)), params), view)
        if params.get("how", "replace") != "replace":
            return Outcome("skipped", f"how = {params['how']!r} needs a copy of a Compose project: --compose FILE")
        running, members = view.running, view.running.target.membership() if view.running is not None else None
        if running is None or members is None:
            return Outcome("skipped", "there is no target that defines how members join and leave")
        async with self._lock:
            if lagging := await self._wait_for_new_members(running):
                return Outcome("skipped", lagging)
            change = MembershipChange(plane, token, running, members, view.rng.choice(list(targets)), view.rng)
            return await self._leave(change, params["least"])

    async def _leave(self, change: MembershipChange, least: int) -> Outcome:
        try:
            outcome = await change.leave(least)
        finally:
            change.removal_done.set()
        if outcome.result == "failed":
            await change.plane.undo(change.token)
        elif outcome.result != "skipped":
            self._new_members.add(change.node.name)
        return outcome

    async def _change_copy(self, change: ContainerChange, view: View) -> Outcome:
        """Change a node of a copy, through the system's membership API if the target knows it."""
        self._new_members.intersection_update(change.holders)
        if obstacle := await change.find_obstacle() or await self._wait_for_new_members(change.running):
            return Outcome("skipped", obstacle)
        await change.prepare()
        members = get_container_membership(change.running.target) if change.name in change.holders else None
        if members is not None:
            return await self._change_member(change, members, view)
        if change.how != "replace":  # a replaced node stays out until the heal, but these are over with their injection
            view.report_under_way(())
        outcome = await change.make()
        self._new_members.update(outcome.evidence.get("nodes", ()))
        return outcome

    async def _change_member(self, change: ContainerChange, members: ContainerMembership, view: View) -> Outcome:
        if change.how == "add":
            return Outcome("skipped", "a further member needs a name and addresses of its own; add it with a `command`")
        if change.how == "replace":
            members.check_launch(change.container)
        try:
            await members.identify([change.running.access(name) for name in change.holders])
        except (Definite, Indefinite, OSError) as error:
            return Outcome("skipped", f"the members could not be listed: {error}")
        if change.how == "remove":
            view.report_under_way(())
        outcome = await self._leave(CopyMemberChange(change, members, view.rng), change.least)
        if change.how == "remove" and outcome.result == "injected":
            return await change.remove(Basis.API, outcome.evidence)
        return outcome

    async def _wait_for_new_members(self, running: Running) -> str:
        """Wait for new members to catch up. Return a message about one that has not, or ""."""
        deadline = clock.monotonic() + RESOLVE_S
        for name in sorted(self._new_members):
            while missing := await _missing_data(running, name):
                if clock.monotonic() > deadline:
                    return f"{name} rejoined, but has not caught up: {missing}"
                await asyncio.sleep(POLL_INTERVAL_S)
            self._new_members.discard(name)
        return ""

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Let the node join again."""
        async with self._lock:
            evidence = await plane.undo(token)
        if evidence["in_place"]:
            return Outcome("healed", evidence=evidence)
        return Outcome("failed", str(evidence.get("why") or "it has not rejoined the cluster"), evidence)


async def _missing_data(running: Running, name: str) -> str | None:
    """Return a description of what data the node is still missing, or None if it has caught up."""
    return await running.find_missing_data(name, QUERY_TIMEOUT_S)


class MembershipChange:
    """One node's removal and return. Progress is measured by the members' views (their lists of members), not by what was requested."""

    def __init__(self, plane: FaultPlane, token: str, running: Running, members: Members, name: str, rng: Random) -> None:
        self.plane, self.token, self.running, self.members, self.rng = plane, token, running, members, rng
        self.node: Node = next(node for node in running.cluster.nodes if node.name == name)
        self.out_since = clock.monotonic()
        self.has_left = False
        self._was_out = False  # a view has lacked the node, perhaps only after `leave` gave up
        self._is_undecided = False  # the removal was requested, and may still take effect
        self._sponsor = ""  # the member that the started node has yet to be introduced to
        self.removal_done = asyncio.Event()  # set when the removal has finished or failed; joining waits for it

    async def views(self) -> dict[str, frozenset[str]]:
        """Return each node's list of members, omitting the changed node and any that do not answer or do not list themselves."""
        names = [node.name for node in make_target_site(self.running.cluster).nodes if node.name != self.node.name]

        async def ask(name: str) -> frozenset[str] | None:
            try:
                member_names = await asyncio.wait_for(call_hook(self.members.view, self.running.access(name)), QUERY_TIMEOUT_S)
            except Exception:  # whatever the target's hook raises, this node has no view
                return None
            return None if member_names is None else frozenset(member_names)

        answers = await asyncio.gather(*(ask(name) for name in names))
        return {name: answer for name, answer in zip(names, answers, strict=True) if answer is not None and name in answer}

    async def agreed_view(self) -> frozenset[str] | None:
        """Return the most common view if at least half of its members (not counting the changed node) report it, otherwise None."""
        votes_by_view = Counter((await self.views()).values())
        if not votes_by_view:
            return None
        view, votes = votes_by_view.most_common(1)[0]
        return view if 2 * votes >= len(view - {self.node.name}) else None

    async def wait_for_view(self, is_in: bool, seconds: float) -> frozenset[str] | None:
        """Wait until all answering nodes agree that the node is in (or out). Return their view, or None on timeout."""
        deadline = clock.monotonic() + seconds
        while True:
            distinct_views = set((await self.views()).values())
            if len(distinct_views) == 1 and (self.node.name in next(iter(distinct_views))) == is_in:
                return next(iter(distinct_views))
            if clock.monotonic() > deadline:
                return None
            await asyncio.sleep(POLL_INTERVAL_S)

    async def leave(self, min_members: int) -> Outcome:
        """Remove the node, wait until no view contains it, and kill its service. At least `min_members` members must remain."""
        name, before = self.node.name, await self.agreed_view()
        if before is None or name not in before:
            why = (
                f"{name} is not a member"
                if before is not None
                else "the responding members disagree about the membership, or too few respond"
            )
            return Outcome("skipped", why)
        if len(before) - 1 < min_members:
            return Outcome("skipped", f"{len(before) - 1} members would be left, fewer than {min_members}")
        start = clock.monotonic()
        self.plane.owe(self.token, self.join, leaving=[name])  # registered first, because an interrupted removal may still have happened
        via, error_text, refused = await self._remove(start + RESOLVE_S)
        if refused:
            return Outcome("failed", f"{via} refused to remove {name} for {RESOLVE_S:g} s: {error_text}")
        after = await self.wait_for_view(is_in=False, seconds=RESOLVE_S)
        evidence: Evidence = {
            "via": via,
            "before": sorted(before),
            "nodes": {name: {"pids": [], "in_place": after is not None}},
            "mechanism": "the target's membership calls",
            "in_place": after is not None,
            "took_ms": round((clock.monotonic() - start) * 1e3, 1),
        }
        if after is None:
            self._is_undecided = True
            why = f"{name} is still in the membership list after {RESOLVE_S:g} s" + (
                f"; {via} reported: {error_text}" if error_text else ""
            )
            return Outcome("unknown", why, evidence)
        self.has_left, self.out_since = True, clock.monotonic()
        self._was_out = True
        await self.plane.kill(self.token, [name])
        return Outcome("injected", evidence={**evidence, "after": sorted(after)})

    async def _remove(self, deadline: float) -> tuple[str, str, bool]:
        """Ask another member to remove the node, retrying while it refuses. Return (member, its error, whether it kept refusing)."""
        while True:
            via = self.rng.choice(sorted(await self.views()) or [self.node.name])
            try:
                await call_hook(self.members.leave, self.running.access(via), self.node)
                return via, "", False
            except Definite as error:  # etcd refuses until all members have been connected for 5 s
                if clock.monotonic() > deadline:
                    return via, str(error), True
            except Exception as error:  # outcome unknown: the views decide
                return via, str(error) or name_error(error), False
            await asyncio.sleep(POLL_INTERVAL_S)

    async def join(self) -> UndoEvidence:
        """Let the node join again, unless it is still a running member, and return the evidence."""
        await self.removal_done.wait()
        if self._is_undecided:
            await self._finish_removal()
        name, deadline = self.node.name, clock.monotonic() + scale_limit(JOIN_S)
        out_s, why, joined = clock.monotonic() - self.out_since, "no member responds", False
        while not joined and clock.monotonic() < deadline:
            members = await self.agreed_view()
            if members is not None and name not in members:
                self._was_out = True
            elif members is not None and (not self._was_out or (await self.running.cluster.status(name)).running):
                # It was never removed, or has rejoined. A member that another fault keeps down must not lose its data.
                joined, why = True, ""
                break
            if members is not None:
                try:
                    joined = await self._add_and_start(sorted(await self.views())[0])
                    break
                except Exception as error:  # an error in the target's hook: fetch the views and try again
                    why = str(error) or name_error(error)
            await asyncio.sleep(POLL_INTERVAL_S)
        problem = await self._await_service(deadline) if joined else why
        report: dict[str, NodeEvidence] = {name: {"out_s": round(out_s, 2), "joined": joined, "in_place": not problem}}
        evidence: UndoEvidence = {
            "exercised": self.has_left and not problem,
            "in_place": not problem,
            "nodes": report,
            "member": report[name],
        }
        return {**evidence, "why": f"{name} did not rejoin: {problem}"} if problem else evidence

    async def _finish_removal(self) -> None:
        """Repeat a removal that another fault has interrupted. It could otherwise take effect after the node was taken to have stayed."""
        await self._remove(clock.monotonic() + RESOLVE_S)
        if await self.wait_for_view(is_in=False, seconds=RESOLVE_S) is not None:
            self._was_out, self._is_undecided = True, False

    async def _await_service(self, deadline: float) -> str:
        """Tell a new node to join, and wait until it serves. Return why it does not, or ""."""
        introduce = with_defaults(self.members, MembershipDefaults).introduce
        while self._sponsor:
            try:
                await call_hook(introduce, self.running.access(self.node.name), self.running.access(self._sponsor).node)
                self._sponsor = ""
            except Exception as error:  # the target's hook may fail in any way until the node listens
                if clock.monotonic() > deadline:
                    return f"`introduce` failed: {str(error) or name_error(error)}"
                await asyncio.sleep(POLL_INTERVAL_S)
        return await self.running.serves(self.node.name, max(1.0, deadline - clock.monotonic()))

    async def _add_and_start(self, via: str) -> bool:
        """Announce the node to the member `via`, wipe its data and start it. Return True if it started."""
        name, cluster = self.node.name, self.running.cluster
        await cluster.kill([name])
        target = await call_hook(self.members.join, self.running.access(via), self.node, cluster.runs(name))
        await self._wipe(target)
        self._sponsor = via
        started = await self.plane.start([name])
        return bool(started["in_place"])

    async def _wipe(self, target: Target) -> None:
        await self.running.cluster.become(self.node.name, target, wiped=True)


class CopyMemberChange(MembershipChange):
    """The same for a node of a copy, which returns in a new container."""

    def __init__(self, change: ContainerChange, members: ContainerMembership, rng: Random) -> None:
        super().__init__(change.plane, change.token, change.running, members, change.name, rng)
        self._change, self._adapt_launch = change, members.adapt_launch

    async def join(self) -> UndoEvidence:
        """Let the node join again, unless it has left for good."""
        await self.removal_done.wait()
        if self._change.how == "remove" and self.has_left:
            return {"exercised": True, "in_place": True}
        evidence = await super().join()
        if not evidence["in_place"]:
            await self._change.editor.report_failure(self.node.name, self._change.basis)
        return evidence

    async def _wipe(self, target: Target) -> None:
        container = self._change.container
        await self._change.empty(Basis.API, self._adapt_launch(Launch(container.command, container.env)))
