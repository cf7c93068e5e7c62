"""Tests of which episodes the default has for each kind of system, and of what it may do without being asked."""

from random import Random

import pytest

from splitbrain.checkers.unexpected_exit import UnexpectedExit
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.decisions.hazards import Hazards
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.experiments.search.composition import discover_moves
from splitbrain.harness.experiments.search.streams import compose_streams
from splitbrain.harness.history.history import History
from splitbrain.harness.run.planning.operator_faults import find_reservations
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.plan import Plan
from splitbrain.nemeses.schedule import driver as schedule_driver
from splitbrain.targets.system_file import build_target_class
from tests.nemeses.schedule_drivers import driver, make_driver

NODES = ["n1", "n2", "n3"]
HOOKS = {"membership", "maintenance"}
SYSTEM = "port = 80\nwrite = { http = 'PUT /{key} {value}', ok = 200 }\nread = { http = 'GET /{key}', ok = 200, missing = 404 }\n"


def schedule(target, *named, nodes=NODES, **changes):
    setup = set_up(Plan(target=target, nemesis=["default", *named]))
    for name, value in changes.items():
        setattr(setup.plan, name, value)
    return setup.schedule(nodes, hazards=Hazards())


@pytest.mark.costly
def test_hooks_are_played_on_created_nodes_and_elsewhere_only_if_named():
    assert HOOKS.issubset(schedule("etcd").asked)
    attached = schedule("etcd", compose="shop")
    assert HOOKS.isdisjoint(attached.clearance.permitted) and "replace-members" in attached.left_out_episodes
    assert "interrupted-maintenance" in schedule("etcd", "maintenance", compose="shop").episodes


def test_a_target_without_hooks_is_not_told_of_their_episodes():
    made = schedule("quorum_store")
    assert HOOKS.isdisjoint(made.asked) and not made.left_out_episodes


@pytest.mark.costly
def test_an_episode_whose_fault_is_not_installed_is_named_as_left_out(monkeypatch):
    faults = {name: fault for name, fault in schedule("etcd").faults.items() if name != "maintenance"}
    monkeypatch.setattr(schedule_driver, "load_faults", lambda _: faults)
    (need,) = schedule("etcd").left_out_episodes["interrupted-maintenance"]
    assert "install" in need and not schedule("quorum_store").left_out_episodes


def test_no_member_is_replaced_where_a_correct_system_could_lose_data():
    class Leaderless(Target):
        name, elections = "leaderless", False

    assert "membership" not in schedule("etcd", nodes=NODES[:2]).asked
    assert "membership" in find_reservations(Plan(target="x"), Leaderless({}))
    assert "membership" not in schedule("postgres", compose="copy", compose_files=["compose.yml"]).clearance.permitted


def test_a_single_server_gets_no_faults_between_peers():
    asked = schedule("postgres", nodes=["n1"]).asked
    assert asked[:4] == ["power", "pause", "clients", "kill"] and {"partition", "delay", "loss"}.isdisjoint(asked)


@pytest.mark.parametrize(("allowed", "kills"), [(["partition", "kill"], 3), (["partition"], 0)])
def test_a_power_cut_falls_back_to_a_kill_and_then_to_nothing(tmp_path, allowed, kills):
    made = driver(tmp_path, '[[episode]]\nschedule = "catch-up-and-lead"\n', allowed=allowed)
    assert made.episodes and sum(line.fault == "kill" and not line.is_left_out for line in made.lines) == kills


@pytest.mark.costly
def test_each_named_fault_begins_once_while_nodes_run():
    for seed in range(100):
        made = make_driver(nemesis=["partition", "kill", "pause"], failover_s=10.0, time_limit_s=20.0, nodes=NODES, seed=seed)
        outages = [(line.at[0], line.at[0] + line.lasts + 5) for line in made.lines if (line.fault, line.target) == ("kill", "all")]
        tested = {line.fault for line in made.lines if not any(start - 0.9 < line.at[0] < end for start, end in outages)}
        assert {"partition", "pause"} <= tested, seed


@pytest.mark.costly
@pytest.mark.parametrize(
    "episode",
    [
        "lossy-failover",
        pytest.param("partial-partitions", marks=pytest.mark.costly),
        pytest.param("gray-failures", marks=pytest.mark.costly),
    ],
)
def test_an_episode_that_only_a_search_chooses_can_still_be_named(episode):
    plan = Plan(target="etcd", nemesis=["default"])
    default, named = set_up(plan), set_up(Plan(target="etcd", schedule=episode))
    assert episode not in default.schedule(default.nodes).episodes
    assert episode in discover_moves(plan).episodes
    assert named.schedule(named.nodes).lines


@pytest.mark.costly
def test_a_search_has_the_hooks_and_streams(tmp_path):
    moves = discover_moves(Plan(target="etcd", nemesis=["default"]))
    streams = driver(tmp_path, compose_streams(moves.faults, 1.0, Random(1)).format_toml())
    assert "replace-members" in moves.episodes and set(streams.asked) == {"delay", "partition", "power", "pause", "maintenance"}


@pytest.mark.parametrize(
    ("fault", "code", "valid"),
    [("membership", -11, False), ("membership", 139, False), ("membership", 1, True), ("command", -11, False), ("command", 1, True)],
)
def test_a_leaving_node_may_exit_but_not_with_a_segmentation_fault(fault, code, valid):
    ops = [Op(index, index, "nemesis:0", type_, fault, {"nodes": ["n1"]}) for index, type_ in enumerate((INVOKE, OK))]
    events = [
        {"event": "may-exit", "time": 1, "token": "0", "nodes": ["n1"], "for_good": False},
        {"event": "unexpected-exit", "time": 2, "node": "n1", "code": code},
    ]
    assert UnexpectedExit().check(History(ops), CheckContext(events=events)).valid is valid


@pytest.mark.parametrize("text", ["= 'POST /x'", "= []", ".http = 'POST /x'", ".a = 3", ".a = 'POST /{key}'", ".'a|b' = 'POST /x'"])
def test_a_mistake_in_a_system_files_actions_is_refused(tmp_path, text):
    (tmp_path / "db.toml").write_text(f"{SYSTEM}maintenance{text}\n")
    with pytest.raises(UsageError, match="maintenance"):
        build_target_class(tmp_path / "db.toml")
