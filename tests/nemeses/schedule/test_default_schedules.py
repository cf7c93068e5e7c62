"""Tests that random schedules can provoke what their faults are meant to, on 1, 3 and 5 nodes."""

from itertools import pairwise
from types import SimpleNamespace

import pytest

from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.harness.core.settings.registry import find, list_registered
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.run.preflight.intentions import record_intentions
from splitbrain.harness.run.preparation.survey import NodeRow, SystemReport, _apply_survey
from splitbrain.harness.store.admission import Admission
from splitbrain.harness.store.plan import Plan
from splitbrain.nemeses.schedule.episode_player import ESTIMATE_MARGIN, TYPICAL_EPISODE_T
from testkit.harness.stored_events import collect_by_tag

SEEDS = range(1, 21)


def random_schedule(target, nodes, seed, nemesis, **given):
    setup = set_up(Plan(target, nodes=nodes, seed=seed, nemesis=nemesis.split(","), **given))
    return setup.schedule(setup.nodes)


@pytest.mark.parametrize("nemesis", ["partition", "kill,pause,partition"])
@pytest.mark.parametrize("nodes", [3, 5])
@pytest.mark.parametrize("failover_s", [0.5, 1.5, 6.0])
def test_the_primary_is_partitioned_for_two_elections_with_no_other_fault(nemesis, nodes, failover_s):
    for seed in SEEDS[:5]:
        first, *others = random_schedule("etcd", nodes, seed, nemesis, target_options={"T": failover_s}).lines
        assert (first.fault, first.target, first.params["shape"]) == ("partition", "primary-or-one", "split")
        assert first.lasts > 2 * failover_s and others
        assert all(line.at[0] > first.at[0] + first.lasts for line in others if line.at)


def test_without_partitions_another_fault_provokes_the_failover():
    first = random_schedule("etcd", 3, 1, "clock,pause").lines[0]
    assert (first.fault, first.target, first.lasts) == ("pause", "primary-or-one", 5.0)


def test_hint_for_a_short_run_leaves_time_for_a_failover():
    slow = {"target_options": {"T": 20.0}}
    assert random_schedule("etcd", 3, 1, "partition", **slow).failover_hint.startswith("--time-limit 84 ")
    longer = random_schedule("etcd", 3, 1, "partition", time_limit=84.0, **slow)
    assert longer.lines[0].lasts == 42.0 and not longer.failover_hint


def test_a_system_without_elections_gets_no_opening_partition():
    assert len({random_schedule("quorum_store", 3, seed, "partition").lines[0].lasts for seed in SEEDS}) > 10


@pytest.mark.costly
def test_the_default_mix_cuts_off_the_clients_of_a_single_node(sample):
    lines = [line for seed in SEEDS[: sample(len(SEEDS), quick=6)] for line in random_schedule("etcd", 1, seed, "default").lines]
    kinds = {line.fault for line in lines}
    assert {"clients", "kill", "pause"} <= kinds and not kinds & {"partition", "delay", "loss", "flap", "reset", "rate", "dns"}
    assert all(line.injection(0).target != "minority" for line in lines)


def test_faults_on_a_single_node_do_not_overlap_and_select_it():
    for seed in SEEDS:
        lines = random_schedule("etcd", 1, seed, "clients,pause,kill", time_limit=12.0).lines
        assert [line.fault for line in lines].index("kill") == 2
        assert all(a.at[0] + a.lasts < b.at[0] < 12 for a, b in pairwise(lines))
        assert all(line.target != "minority" for line in lines)


def test_every_shipped_fault_declares_what_it_provokes():
    assert [name for name in list_registered("faults") if not getattr(find("faults", name), "provokes", ())] == ["command"]


@pytest.mark.parametrize(("nodes", "first"), [(1, "clients"), (3, "partition")])
def test_look_proposes_a_partition_only_between_several_nodes(nodes, first):
    found = SystemReport("redis", "Redis", [NodeRow(f"n{number}", f"db_{number}", "") for number in range(nodes)])
    _apply_survey(found, Survey(faults=("partition", "pause", "kill")))
    assert found.suggested == [first, "pause", "kill"]


@pytest.mark.parametrize("fails_over", [True, False])
def test_more_time_is_not_advised_where_nothing_replaces_the_primary(fails_over):
    setup = set_up(Plan("redis", nemesis=["pause"], time_limit=8, admission=Admission(fails_over=fails_over)))
    events, workload = {}, SimpleNamespace(name="set", conditions=list)
    record_intentions(SimpleNamespace(emit=collect_by_tag(events)), setup, workload, setup.schedule(setup.nodes), True, 3)
    assert ("--time-limit" in events["conditions"]["failover_hint"]) == fails_over


def test_the_time_for_all_episodes_has_the_margin_of_the_verdict():
    driver = random_schedule("etcd", 3, 1, "default", time_limit=10, target_options={"T": 2.0})
    suggested_s = int(driver.describe_time_shortage().split()[-1])
    assert suggested_s >= ESTIMATE_MARGIN * TYPICAL_EPISODE_T * 2.0 * len(driver.episodes)
