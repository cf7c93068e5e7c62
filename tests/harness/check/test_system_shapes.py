"""Systems with a leader for each group, with nodes that hold no data, and with followers that refuse requests."""

import asyncio
from random import Random
from types import SimpleNamespace

import pytest

from splitbrain.checkers.exercised import nodes_without_final
from splitbrain.checkers.provoked import assume_declared, find_fault_gaps
from splitbrain.checkers.set_full import SetFull
from splitbrain.harness.check.final_reads.final_refusals import find_excused_followers
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.jobs.case import extract_phases
from splitbrain.harness.check.timeline.intervals import FaultInterval
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.clusters.replicas.differences import find_differences
from splitbrain.harness.core.decisions import followers
from splitbrain.harness.core.decisions.node_roles import list_controllers
from splitbrain.harness.core.decisions.readiness import await_ready
from splitbrain.harness.core.errors import Definite, NotLeader, SetupError, UsageError
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.nemesis.fault import Running, View
from splitbrain.harness.core.nemesis.schedule import ScheduleCluster, ScheduleRequest
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.cluster import ClusterDefaults
from splitbrain.harness.core.protocols.optional import with_defaults
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.history.history import History
from splitbrain.harness.history.read import read_history
from splitbrain.harness.run.clients.leader_routes import FollowerRefusals
from splitbrain.harness.run.watchers.active_faults import ActiveFaults
from splitbrain.harness.run.watchers.primary_watcher import PrimaryWatcher
from splitbrain.harness.store.admission import Admission
from splitbrain.harness.store.events import EventLog, read_events
from splitbrain.nemeses.schedule.driver import ScheduleDriver
from splitbrain.nemeses.schedule.node_selectors import resolve_selector
from splitbrain.targets.program.client import parse_answer
from tests.harness.lagging_database import NODES, Client, LaggingDatabase, PlainTarget, run_set_workload
from tests.targets.system_files import load_target, open_store

NAMES = [node.name for node in NODES]


def start(target, nodes=NODES):
    cluster = with_defaults(SimpleNamespace(nodes=nodes), ClusterDefaults)
    return Running(target, cluster, lambda name: target.access(next(node for node in nodes if node.name == name), cluster))


@pytest.mark.parametrize(("seed", "followed"), [(0, [["n1"], ["n2"]]), (1, [["n2"], ["n1"]]), (2, [["n3"]])])
async def test_a_run_follows_one_group_and_counts_the_failovers_of_all(tmp_path, seed, followed):
    answers, is_over, changes = [{0: None}, {0: "n1", 1: ["n2"], 2: NODES[2]}, {0: "n2", 1: "n1", 2: "n3"}], asyncio.Event(), []

    class Partitioned(PlainTarget):
        async def primaries(self, site):
            return answers.pop(0) if answers else is_over.set()

    events = EventLog(tmp_path / "events.jsonl")
    watcher = PrimaryWatcher(start(Partitioned({})), events, ActiveFaults(), seed)
    watcher.on_change = lambda: changes.append(True)
    watching = asyncio.create_task(watcher.watch(0))
    await asyncio.wait_for(is_over.wait(), 10)
    watching.cancel()
    assert [event["primaries"] for event in events.log.for_users() if event["event"] == "primary-changed"] == followed
    assert len(changes) == len(followed) - 1 and len(Timeline(History([]), events.log.for_users()).failover_times) == 2


@pytest.mark.parametrize(("leaders", "is_denied"), [(["n1"], True), (NAMES, False)])
def test_a_failover_that_cannot_be_seen_is_not_denied(leaders, is_denied):
    context = CheckContext(nodes=NAMES, events=[{"event": "primary-changed", "time": 0, "primaries": leaders}])
    kill = FaultInterval("kill", 0, 10, 20, 0, 3, True, True, False, {"nodes": ["n1"]}, "", (10, 20))
    [gap] = find_fault_gaps(assume_declared(History([]), context), [kill], History([]), context)
    assert ("no failover happened" in gap.reason.headline) == is_denied


class WithController(PlainTarget):
    identical_replicas = True

    def serves(self, node):
        return node.name != "n3"

    async def primaries(self, site):
        return ["n1"]

    def client_class(self):
        return DumpingClient


class DumpingClient(Client):
    async def dump(self, prefix, ext=None):
        return {} if self.node == "n3" else {"set": list(self.store.added)}


class WithStorage(WithController):
    def holders(self, key, nodes):
        return nodes


@pytest.mark.slow
@pytest.mark.parametrize(("target", "differs"), [(WithController, False), (WithStorage, True)])
def test_only_nodes_with_data_are_compared(tmp_path, target, differs):
    run_set_workload(tmp_path, target, LaggingDatabase(0), final_wait=0.1)
    [compared] = [event for event in read_events(tmp_path / "events.jsonl").for_users() if event["event"] == "convergence"]
    assert bool(compared["still"]) == differs


class WithArbiter(WithController):
    def serves(self, node):
        return True


@pytest.mark.slow
@pytest.mark.parametrize(("without_data", "differs"), [((), True), (("db-n3",), False)])
def test_a_node_that_the_survey_found_to_store_nothing_is_not_compared(tmp_path, monkeypatch, without_data, differs):
    monkeypatch.setattr("tests.harness.lagging_database.NODES", [Node(node.name, node.index, label=f"db-{node.name}") for node in NODES])
    run_set_workload(tmp_path, WithArbiter, LaggingDatabase(0), final_wait=0.1, admission=Admission(without_data=without_data))
    [compared] = [event for event in read_events(tmp_path / "events.jsonl").for_users() if event["event"] == "convergence"]
    assert (bool(compared["still"]), compared["silent"]) == (differs, {})
    assert not [
        event for event in read_events(tmp_path / "events.jsonl").for_users() if event["event"] == "untested" and "n3" in event["says"]
    ]


def test_holders_may_return_the_nodes_that_it_was_given():
    assert find_differences({"n1": {"k": 1}, "n2": {"k": 2}}, WithStorage({}), NODES)
    assert not list_controllers(*start(WithStorage({}))[:2])


async def test_an_episode_takes_no_controller_for_a_follower():
    running = start(WithController({}), [*NODES, Node("n4", 3)])
    view = View(running.names, {}, lambda: running.target.primaries(None), Random(1), 1.0, running=running)
    assert await resolve_selector("others of primary", view, is_episode=True) == ["n2", "n4"]
    assert await resolve_selector("others of primary", view) == ["n2", "n3", "n4"]
    assert await resolve_selector("all-controllers", view) == ["n3"]


@pytest.mark.parametrize("has_controllers", [False, True])
def test_controllers_get_episodes_of_their_own(has_controllers):
    driver = ScheduleDriver(
        ScheduleRequest(1.0, 60, 5, 1, ["default"]), ScheduleCluster(NAMES, elections=True, has_controllers=has_controllers)
    )
    assert any(line.target == "all-controllers" for line in driver.lines) == has_controllers and not driver.left_out_episodes


def make_leader_only(error, leaders=("n1",)):
    def refuse(node):
        if node not in leaders:
            raise error(f"{node} is not the leader")

    class RefusingClient(Client):
        async def add(self, name, element, ext=None):
            refuse(self.node)
            await super().add(name, element)

        async def elements(self, name, ext=None):
            refuse(self.node)
            return await super().elements(name)

    class LeaderOnly(PlainTarget):
        def client_class(self):
            return RefusingClient

        async def ready(self, access):
            if "store" not in self.opt:  # only the tests of readiness have none
                refuse(access.node.name)

    return LeaderOnly


@pytest.mark.slow
@pytest.mark.parametrize("error", [NotLeader, Definite])
@pytest.mark.parametrize("lost", [(), range(100)])
def test_the_leaders_final_read_decides_and_writers_move_there(tmp_path, error, lost):
    verdict, wait, _, _ = run_set_workload(
        tmp_path, make_leader_only(error), LaggingDatabase(0, lost), consistency="linearizable", time_limit=0.5
    )
    history = read_history(tmp_path / "history.jsonl")
    context = CheckContext(nodes=NAMES, phases=extract_phases(read_events(tmp_path / "events.jsonl")))
    assert verdict.valid is (not lost) and wait is None and not nodes_without_final("read", 1, history, context)
    writers = {op.process % 6 for op in history.ops if op.f == "add" and op.type == "ok"}  # a thread that moves becomes a new process
    assert writers & {4, 5} and not writers & {1, 2}


@pytest.mark.parametrize("error", [NotLeader, Definite])
async def test_a_follower_is_ready_only_beside_a_leader(tmp_path, monkeypatch, error):
    monkeypatch.setattr(followers, "STARTING_POLL_S", 0.001)
    await await_ready(*start(make_leader_only(error)({"ready_timeout": 10})), tmp_path)
    with pytest.raises(SetupError):
        await await_ready(*start(make_leader_only(error, ())({"ready_timeout": 0.15})), tmp_path)


@pytest.mark.parametrize(
    ("serving", "after_fault", "is_learned"), [(["n1"], False, True), (["n1"], True, False), (NAMES[:2], False, False)]
)
def test_only_the_refusals_of_a_healthy_system_are_a_followers(serving, after_fault, is_learned):
    refusals = FollowerRefusals(PlainTarget({}), NAMES)
    if after_fault:
        refusals.observe(Op(0, 0, "nemesis:0", "invoke", "kill"))
    for node in 3 * NAMES:
        refusals.observe(Op(0, 0, 0, "ok" if node in serving else "fail", "add", 1, "Definite: 421 ask n1", node))
    assert refusals.rename("add", "Definite: 421 ask n2").startswith("NotLeader") == is_learned
    assert refusals.rename("add", "Definite: 503 ask n2").startswith("Definite")


def learn_refusals(nodes, outcomes):
    refusals = FollowerRefusals(PlainTarget({}), nodes)
    for f, node, error in 2 * outcomes:
        refusals.observe(Op(0, 0, 0, "fail" if error else "ok", f, 1, error, node))
    return refusals


def test_a_follower_that_served_reads_is_not_excused_when_it_stops():
    error = "Definite: 503"
    adds = [("add", "n1", None), ("add", "n2", error), ("add", "n3", error)]
    refusals = learn_refusals(NAMES, adds + [("read", node, None) for node in NAMES])
    assert (refusals.rename("add", error), refusals.rename("read", error)) == ("NotLeader: 503", error)


@pytest.mark.parametrize("nodes", [NAMES, NAMES[:1]])
def test_an_early_error_of_the_leader_is_no_refusal(nodes):
    error = "Definite: loading"
    refusals = learn_refusals(nodes, [("add", "n1", error), ("add", "n1", None), *(("add", node, "Definite: 421") for node in nodes[1:])])
    assert refusals.rename("add", error) == error


def test_followers_that_fail_in_different_ways_are_not_excused():
    refusals = learn_refusals(NAMES, [("add", "n1", None), ("add", "n2", "Definite: 421"), ("add", "n3", "Definite: disk full")])
    assert refusals.rename("add", "Definite: disk full") == "Definite: disk full"


def test_a_follower_is_excused_only_for_what_the_leader_has_answered():
    def read(node, key, error=None):
        return [Op(0, 0, 0, "invoke", "read", key, None, node), Op(0, 0, 0, "fail" if error else "ok", "read", key, error, node)]

    ops = read("n1", "a") + read("n2", "a", "NotLeader") + read("n3", "a", "Definite: disk full")
    assert find_excused_followers(ops) == {"n2"}
    assert not find_excused_followers(ops + read("n2", "b", "NotLeader"))


@pytest.mark.parametrize(("errors", "valid"), [((None, "NotLeader"), True), ((None, "timeout"), "unknown"), (2 * ["NotLeader"], "unknown")])
def test_each_written_key_needs_its_leaders_final_read(errors, valid):
    rows = [(type_, "add", {"key": "k", "value": 1}, None, "n1") for type_ in ("invoke", "ok")]
    for node, error in zip(NAMES[:2], errors, strict=True):
        rows.append(("invoke", "read", {"key": "k", "value": None}, None, node))
        rows.append(("fail" if error else "ok", "read", {"key": "k", "value": None if error else [1]}, error, node))
    events = [
        {"event": "leader-reads", "time": 0},
        *({"event": "phase", "phase": name, "time": at} for name, at in [("final", 2), ("end", 9)]),
    ]
    context = CheckContext(nodes=NAMES[:2], events=events, phases=extract_phases(Events(events)), is_run=True)
    assert SetFull(mode="keys").check(History([Op(at, at, 0, *row) for at, row in enumerate(rows)]), context).valid == valid


def test_a_program_can_answer_not_leader():
    with pytest.raises(NotLeader):
        parse_answer(b'{"id": 1, "fail": "ask n2", "not_leader": true}', 1, "client")


async def test_a_system_file_can_declare_not_leader(tmp_path):
    write = "{ http = 'PUT /kv/{key} {value}', ok = 204, not_leader = 421 }"
    read = """{ http = 'GET /kv/{key}', ok = 200, missing = 404, not_leader = 421, value = "rows[0].n" }"""
    async with open_store() as store:
        store.override = lambda request: request.node != "db2" and (421, "", {})
        target = load_target(tmp_path, write=write, read=read)
        await target.set_up(store.site)
        follower = target.access(store.site.nodes[0], store.site)
        assert await followers.ask_ready(target, follower) is None
        with pytest.raises(NotLeader):
            await target.client(follower).read("k")


@pytest.mark.parametrize("given", ["1", "'saved'", "{ taken = 1 }", "{ taken = '' }", "{ took = 'x' }"])
def test_a_system_file_names_its_snapshot_logs_as_texts(tmp_path, given):
    assert load_target(tmp_path, snapshot_logs="{ taken = 'saved' }").snapshot_logs().taken == ["saved"]
    with pytest.raises(UsageError):
        load_target(tmp_path, snapshot_logs=given)
