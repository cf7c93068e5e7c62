"""Tests of rolling restarts, upgrades and membership changes on an in-memory cluster: order, waiting and error messages."""

import asyncio
import copy
from random import Random
from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.backends.undo import PendingUndo
from splitbrain.harness.core.errors import Definite, Indefinite, Unsupported
from splitbrain.harness.core.nemesis.fault import Running, View
from splitbrain.harness.core.protocols.cluster import ClusterDefaults
from splitbrain.harness.core.protocols.maintenance import UnsweptAction, list_swept_actions
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.nemeses import maintenance, membership
from splitbrain.nemeses.membership import Membership
from splitbrain.nemeses.rolling import Rolling
from splitbrain.nemeses.shared import node_by_node as turns
from splitbrain.nemeses.upgrade import Upgrade
from testkit.harness.stored_events import to_pair

NODES = ["n1", "n2", "n3"]
ROLLING_PARAMS = {"by": "stop", "limit": 1.0, "pause": 0.0}
UPGRADE_PARAMS = {"version": "", "how": "rolling", **ROLLING_PARAMS}


class Db(Target):
    """An in-memory database with three members. `says` lists the errors that the next membership calls raise."""

    name = "db"
    versions = ("1", "2", "3")

    def __init__(self, options):
        super().__init__(options)
        self.members, self.says, self.world = set(NODES), [], None

    def membership(self):
        return self

    async def ready(self, access):
        world = self.world
        if access.node.name not in world.up:
            return "refused"
        return None if access.node.name not in world.sick and access.node.name in self.members else "it does not serve"

    async def version(self, access):
        return self.world.runs(access.node.name).opt["version"]

    async def view(self, access):
        return sorted(self.members) if access.node.name in self.world.up else None

    async def leave(self, access, node):
        self.world.log.append(f"remove {node.name}")
        error = self.says.pop(0) if self.says else None
        if not isinstance(error, Definite):
            self.members.discard(node.name)
        if error:
            raise error

    async def join(self, access, node, runs):
        self.world.log.append(f"add {node.name}")
        if self.says:
            raise self.says.pop(0)
        self.members.add(node.name)
        return copy.copy(runs)


class FakeCluster(ClusterDefaults):
    """A fake that acts as both cluster and fault backend."""

    def __init__(self, version="1"):
        self.target = Db({"version": version})
        self.target.world = self
        self.nodes = [Node(name, i) for i, name in enumerate(NODES)]
        self.up, self.sick, self.log, self.now, self.events = set(NODES), set(), [], {}, []
        self.owed = PendingUndo(lambda event: self.events.append(to_pair(event)))
        self.down, self.closing_after = {}, 99

    def view(self):
        async def no_primaries():
            return []

        return View(NODES, {}, no_primaries, Random(1), 1.0, running=Running(self.target, self, self.access))

    def access(self, node):
        from splitbrain.harness.core.protocols.site import Access

        return Access(next(each for each in self.nodes if each.name == node), self, {}, 1.0)

    def runs(self, node):
        return self.now.get(node, self.target)

    async def become(self, node, target, wiped=False):
        assert node not in self.up
        self.now[node] = target
        self.log.append(f"{node} becomes {target.opt['version']}" + (" wiped" if wiped else ""))

    async def status(self, node):
        from splitbrain.harness.core.protocols.cluster import Status

        return Status(node in self.up)

    async def stop(self, token, nodes, limit_s):
        self.closing_after -= 1
        if self.closing_after < 0:
            raise Unsupported("the run is being healed: nothing is injected any more")
        return self._end("stop", token, nodes)

    async def kill(self, *arguments):
        return self._end("kill", *arguments) if len(arguments) == 2 else self._end("kill", "", arguments[0])

    def _end(self, how, token, nodes):
        self.log.append(f"{how} {' '.join(nodes)}")
        reports = {node: {"pids": [1], "was_up": node in self.up, "in_place": True, "graceful": True} for node in nodes}
        self.up -= set(nodes)
        self.down.setdefault(token, []).extend(nodes)
        return {"in_place": True, "nodes": reports}

    async def start(self, nodes):
        self.up |= set(nodes)
        self.log.append(f"start {' '.join(nodes)}")
        return {"in_place": True, "nodes": {node: {} for node in nodes}}

    def owe(self, token, undo, leaving=()):
        self.owed.register(token, undo, leaving)

    async def undo(self, token):
        parts = await self.owed.run_undo(token)
        if nodes := [node for node in self.down.pop(token, []) if node not in self.up]:
            await self.start(nodes)
        self.owed.forget(token)
        return parts[0] if parts else {"exercised": True, "in_place": True}


async def test_a_rolling_restart_goes_node_by_node_and_waits():
    world = FakeCluster()
    outcome = await Rolling().inject(world, "1", NODES, ROLLING_PARAMS, world.view())
    assert outcome.result == "injected" and outcome.evidence["exercised"]
    assert world.log == [f"{do} {node}" for node in NODES for do in ("stop", "start")]


async def test_rolling_restart_stops_at_a_node_that_does_not_come_back():
    world = FakeCluster()
    world.sick = {"n2"}
    outcome = await Rolling().inject(world, "1", NODES, {**ROLLING_PARAMS, "limit": 0.15}, world.view())
    assert outcome.result == "failed" and outcome.why == (
        "n2 was not serving 0.15 s after its restart: it does not serve; not restarted: n3"
    )
    assert world.log == ["stop n1", "start n1", "stop n2", "start n2"]


async def test_end_of_run_interrupts_rolling_restart_with_a_reason():
    world = FakeCluster()
    world.closing_after = 1
    outcome = await Rolling().inject(world, "1", NODES, ROLLING_PARAMS, world.view())
    assert outcome.result == "failed" and "n2: the run is being healed" in outcome.why and "not restarted: n3" in outcome.why


async def test_an_upgrade_goes_to_the_next_version_and_no_further_than_the_newest():
    world = FakeCluster()
    outcome = await Upgrade().inject(world, "1", NODES, UPGRADE_PARAMS, world.view())
    assert outcome.result == "injected" and {world.runs(node).opt["version"] for node in NODES} == {"2"}
    assert outcome.evidence["nodes"]["n1"]["before"] == "1" and outcome.evidence["nodes"]["n1"]["says"] == "2"
    assert world.log[:3] == ["stop n1", "n1 becomes 2", "start n1"]
    await Upgrade().inject(world, "2", ["n1"], UPGRADE_PARAMS, world.view())
    newest = await Upgrade().inject(world, "3", ["n1", "n2"], {**UPGRADE_PARAMS, "how": "all"}, world.view())
    assert (
        newest.result == "injected" and newest.evidence["left_out"] == ["n1"] and world.log[-3:] == ["stop n2", "n2 becomes 3", "start n2"]
    )
    again = await Upgrade().inject(world, "4", ["n1"], UPGRADE_PARAMS, world.view())
    assert (again.result, again.why) == ("skipped", "n1: 3 is the newest of 1, 2, 3")
    unknown = await Upgrade().inject(world, "5", ["n1"], {**UPGRADE_PARAMS, "version": "9"}, world.view())
    assert unknown.why == "n1: unknown version 9; available: 1, 2, 3"
    back = await Upgrade().inject(world, "6", ["n1"], {**UPGRADE_PARAMS, "version": "1"}, world.view())
    assert back.result == "injected" and world.runs("n1").opt["version"] == "1"


async def test_upgrade_fails_if_node_reports_another_version():
    world = FakeCluster()

    async def version(access):
        return "1"

    world.target.version = version
    outcome = await Upgrade().inject(world, "1", ["n1"], UPGRADE_PARAMS, world.view())
    assert outcome.result == "failed" and outcome.why == "n1 reports version 1, not 2"


async def test_removed_member_is_killed_and_rejoins_without_data():
    world = FakeCluster()
    fault = Membership()
    outcome = await fault.inject(world, "1", ["n2"], {"least": 2}, world.view())
    assert outcome.result == "injected" and outcome.evidence["after"] == ["n1", "n3"]
    assert world.events[0] == ("may-exit", {"token": "1", "nodes": ["n2"], "why": "the fault may make it exit", "for_good": False})
    healed = await fault.heal(world, "1")
    assert healed.result == "healed" and healed.evidence["exercised"], healed
    assert world.log == ["remove n2", "kill n2", "kill n2", "add n2", "n2 becomes 1 wiped", "start n2"]
    assert (await fault.heal(world, "1")).result == "healed" and world.log[-1] == "start n2"


async def test_nobody_is_removed_before_the_new_member_has_caught_up(monkeypatch):
    monkeypatch.setattr(membership, "RESOLVE_S", 0.3)
    world, fault, lacks = FakeCluster(), Membership(), {"n2": "9 entries"}

    async def in_sync(access):
        return lacks.get(access.node.name)

    world.target.in_sync = in_sync
    await fault.inject(world, "1", ["n2"], {"least": 2}, world.view())
    await fault.heal(world, "1")
    early = await fault.inject(world, "2", ["n1"], {"least": 2}, world.view())
    assert (early.result, early.why) == ("skipped", "n2 rejoined, but has not caught up: 9 entries") and "remove n1" not in world.log
    lacks.clear()
    assert (await fault.inject(world, "3", ["n1"], {"least": 2}, world.view())).result == "injected"


async def test_lost_reply_is_resolved_by_member_views(monkeypatch):
    monkeypatch.setattr(membership, "RESOLVE_S", 0.3)
    world = FakeCluster()
    world.target.says = [Indefinite("no answer in time")]
    outcome = await Membership().inject(world, "1", ["n1"], {"least": 2}, world.view())
    assert outcome.result == "injected"  # it was removed all the same
    world.target.says = [Indefinite("no answer"), Indefinite("no answer")]
    assert (await Membership().heal(world, "1")).result == "healed"


async def test_refused_removal_is_retried_and_changes_nothing(monkeypatch):
    monkeypatch.setattr(membership, "RESOLVE_S", 0.3)
    world = FakeCluster()
    world.target.says = [Definite("too many requests")] * 50
    outcome = await Membership().inject(world, "1", ["n3"], {"least": 2}, world.view())
    assert outcome.result == "failed" and "refused to remove n3 for 0.3 s: too many requests" in outcome.why
    assert world.up == set(NODES) and world.target.members == set(NODES) and set(world.log) == {"remove n3"}
    world.target.says = [Definite("not yet")]
    assert (await Membership().inject(world, "2", ["n3"], {"least": 2}, world.view())).result == "injected"


async def test_membership_change_is_skipped_with_too_few_members_or_no_agreement():
    world = FakeCluster()
    world.target.members.discard("n1")
    world.up.discard("n1")
    assert (await Membership().inject(world, "1", ["n1"], {"least": 2}, world.view())).why == "n1 is not a member"
    assert "1 members would be left" in (await Membership().inject(world, "1", ["n2"], {"least": 2}, world.view())).why
    world.up.clear()
    assert "disagree about the membership" in (await Membership().inject(world, "1", ["n2"], {"least": 2}, world.view())).why


async def test_failed_join_is_retried_by_the_final_heal(monkeypatch):
    monkeypatch.setattr(membership, "JOIN_S", 0.3)
    world, fault = FakeCluster(), Membership()
    await fault.inject(world, "1", ["n2"], {"least": 2}, world.view())
    world.up -= {"n1", "n3"}
    failed = await fault.heal(world, "1")
    assert failed.result == "failed" and "n2 did not rejoin: no member responds" in failed.why
    assert world.owed.tokens == ["1"]
    world.up |= {"n1", "n3"}
    assert (await world.undo("1"))["in_place"] and "n2" in world.target.members
    await asyncio.sleep(0)


async def test_slow_stops_stay_within_the_total_timeout(monkeypatch):
    """Three nodes that ignore SIGTERM for 20 s each must not exceed the operation's timeout."""
    now = [0.0]

    class Plane:
        async def stop(self, token, nodes, limit_s):
            now[0] += limit_s
            return {"nodes": {node: {"pids": [7], "was_up": True, "graceful": False} for node in nodes}}

        async def undo(self, token):
            return {"in_place": True}

    monkeypatch.setattr(turns, "clock", SimpleNamespace(monotonic=lambda: now[0]))
    view = SimpleNamespace(report_under_way=lambda stopped: None, running=None, cluster=None, nodes=NODES)
    outcome = await turns.restart_in_turn(Plane(), "1", [["n1"], ["n2"], ["n3"]], {"by": "stop", "limit": 20.0, "pause": 0.0}, view)
    assert outcome.result == "injected" and now[0] == 60  # the last node gets as long as the first
    assert now[0] < Rolling().count_extra_seconds({"limit": 20.0, "pause": 0.0}, view)
    assert [(each["began_after_s"], each["ended_after_s"]) for each in outcome.evidence["nodes"].values()] == [(0, 20), (20, 40), (40, 60)]


@pytest.mark.parametrize("fault", [Rolling, Upgrade])
@pytest.mark.parametrize(("primaries", "order"), [("n1 n1 n1", "n2 n3 n1"), ("n1 n3 n3", "n2 n1 n3")])
async def test_the_primary_is_taken_last_even_if_it_moves(fault, primaries, order):
    world, answers = FakeCluster(), iter(primaries.split())

    async def list_primaries():
        return [next(answers)]

    world.target.explain_no_primary = lambda: None
    await fault().inject(world, "1", NODES, {**UPGRADE_PARAMS, "order": "primary-last"}, world.view()._replace(primaries=list_primaries))
    assert [entry.split()[1] for entry in world.log if entry.startswith("stop")] == order.split()


async def test_an_unknown_primary_is_not_guessed():
    world = FakeCluster()
    outcome = await Rolling().inject(world, "1", NODES, {**ROLLING_PARAMS, "order": "primary-last"}, world.view())
    assert outcome.result == "failed" and not world.log


async def test_each_node_gets_its_own_grace_period():
    limits = []

    class Containers(FakeCluster):
        def get_stop_grace_s(self, node):
            return {"n1": 90, "n2": 0}.get(node)

        async def stop(self, token, nodes, limit_s):
            limits.append(limit_s)
            return await super().stop(token, nodes, limit_s)

    world = Containers()
    await Rolling().inject(world, "1", NODES, ROLLING_PARAMS, world.view().of(world))
    assert limits == [90, 0, ROLLING_PARAMS["limit"]]


async def test_a_new_node_is_told_to_join_once_it_runs():
    world, fault, calls = FakeCluster(), Membership(), []

    def introduce(access, member):
        calls.append((access.node.name, member.name, access.node.name in world.up))
        if len(calls) == 1:
            raise ConnectionRefusedError

    world.target.introduce = introduce
    await fault.inject(world, "1", ["n2"], {"least": 2}, world.view())
    assert (await fault.heal(world, "1")).result == "healed" and calls == [("n2", "n1", True)] * 2


@pytest.mark.parametrize("is_repeat_heard", [False, True])
async def test_after_an_interrupted_removal_a_node_is_wiped_only_once_it_is_out(monkeypatch, is_repeat_heard):
    async def time_out(access, node):
        raise Indefinite("no answer")

    monkeypatch.setattr(membership, "RESOLVE_S", 0.0)
    monkeypatch.setattr(membership, "JOIN_S", 0.1)
    world, fault = FakeCluster(), Membership()
    world.target.leave = time_out
    assert (await fault.inject(world, "1", ["n2"], {"least": 2}, world.view())).result == "unknown"
    if is_repeat_heard:
        del world.target.leave
    else:
        world.up.discard("n2")
        asyncio.get_running_loop().call_later(0.05, world.up.add, "n2")
    await fault.heal(world, "1")
    assert ("n2 becomes 1 wiped" in world.log) == is_repeat_heard


@pytest.mark.parametrize(
    ("error", "outcome", "is_exercised"),
    [
        (None, "completed", True),
        (Indefinite("cut"), "interrupted", True),
        (Definite("no"), "refused", False),
        (KeyError(1), "failed", False),
    ],
)
async def test_the_outcome_of_a_maintenance_action_is_recorded(error, outcome, is_exercised):
    def act(access):
        if error:
            raise error

    world, fault = FakeCluster(), maintenance.Maintenance()
    world.target.maintenance = lambda: {"snapshot": UnsweptAction(act)}
    injected = await fault.inject(world, "1", ["n1"], {}, world.view())
    evidence = (await fault.heal(world, "1")).evidence
    assert injected.evidence["replay"] == {"action": "snapshot"}
    assert (evidence["outcomes"]["n1"]["outcome"], evidence["exercised"]) == (outcome, is_exercised)


async def test_actions_take_turns_and_none_outlives_its_fault(monkeypatch):
    async def hang(access):
        await asyncio.Event().wait()

    monkeypatch.setattr(maintenance, "ANSWER_WAIT_S", 0.01)
    world, fault, names, tasks = FakeCluster(), maintenance.Maintenance(), [], asyncio.all_tasks()
    world.target.maintenance = lambda: dict.fromkeys("abc", hang)
    for token in "123":
        await fault.inject(world, token, NODES, {}, world.view())
        names.append((await fault.heal(world, token)).evidence["action"])
    await asyncio.sleep(0)
    assert sorted(names) == list("abc") and asyncio.all_tasks() == tasks
    assert (await fault.inject(world, "4", NODES, {"action": "d"}, world.view())).result == "skipped"


def test_a_sweep_leaves_out_marked_actions():
    assert list_swept_actions({"compact": print, "transfer": UnsweptAction(print)}) == ["compact"]


async def test_the_final_heal_waits_for_a_member_that_is_joining():
    world, fault = FakeCluster(), Membership()
    await fault.inject(world, "1", ["n2"], {"least": 2}, world.view())
    world.target.says = [Definite("not yet")]
    await asyncio.gather(fault.heal(world, "1"), world.undo("1"))
    assert world.log.count("start n2") == 1 and world.log[-2:] == ["n2 becomes 1 wiped", "start n2"]
