"""Tests that the default's crashes at rare calls neither distort a verdict nor crowd out the other episodes."""

import pytest
from msgspec.structs import replace

from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.clusters.ssh.cluster import SshCluster
from splitbrain.harness.core.decisions.hazards import Hazards
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.nemesis.fault_gate import load_faults
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.protocols.points import POINT_EFFECT
from splitbrain.harness.core.verdicts.verdict import Verdict
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.logs import STAMP_LENGTH, RunLogs, ServiceLines
from splitbrain.harness.store.plan import Plan
from splitbrain.nemeses.schedule.record import record_schedule
from testkit.harness.decisions import decide_on
from tests.nemeses.schedule_drivers import NODES, driver


def is_traced(setup, **changes):
    return POINT_EFFECT in setup._replace(plan=replace(setup.plan, **changes)).schedule(NODES[:3], hazards=Hazards()).effects


@pytest.mark.costly
@pytest.mark.parametrize("changes", [{"max_latency": "100ms"}, {"set_up": "./configure.sh"}, {"nemesis": ["default", "pause"]}])
def test_a_copy_is_not_traced_if_that_could_change_its_verdict(changes):
    setup = set_up(Plan("etcd", nemesis=["default"], round_limit=300.0, time_limit=300.0))
    assert is_traced(setup, compose_files=["compose.yaml"])
    assert not is_traced(setup, compose_files=["compose.yaml"], **changes)


@pytest.mark.parametrize("topology", ["replica", "galera"])
def test_a_galera_cluster_is_not_crashed_at_its_changes_of_view(topology):
    setup = set_up(Plan("mariadb", target_options={"topology": topology}, nemesis=["default"], round_limit=300.0))
    assert is_traced(setup) == (topology == "replica")


@pytest.mark.parametrize(("failover_s", "until_s"), [(1.0, 14.0), (30.0, 60.0)])
def test_a_slow_failover_leaves_time_for_other_episodes(tmp_path, failover_s, until_s):
    lines = driver(tmp_path, '[[episode]]\nschedule = "rare-places"', failover_s=failover_s, time_limit_s=300.0).lines
    assert {line.window[1] for line in lines if line.point} == {until_s}


def test_nothing_is_traced_by_ssh():
    setup = set_up(Plan("etcd", nemesis=["default"], round_limit=300.0))
    assert not is_traced(setup._replace(cluster=SshCluster))


def test_a_replay_may_miss_a_place(tmp_path):
    point = {"when": "after create ./log", "place": "after create ./log", "node": "n1", "armed_s": 1, "since": None, "held_s": 0}
    ops = [Op(0, 0, "nemesis:0", INVOKE, "kill", {}), Op(1, 1, "nemesis:0", OK, "kill", {"nodes": ["n1"], "point": point})]
    (line,) = driver(tmp_path, record_schedule(ops, 0, load_faults())).lines
    assert line.is_optional


@pytest.mark.parametrize(("valid", "expected"), [(True, True), (False, "unknown")])
def test_a_refused_sudo_withdraws_only_violations(tmp_path, valid, expected):
    (tmp_path / "n1").mkdir()
    stamp = "00:00:10.".ljust(STAMP_LENGTH - 1, "0")
    (tmp_path / "n1" / "service.log").write_text(f"{stamp} sudo: effective uid is not 0\n")
    events = [{"event": "start", "time": 0, "wall_ns": 0}, {"event": "traced", "time": 1}]
    context = CheckContext(events=events, logs=RunLogs(tmp_path), service_lines=ServiceLines(tmp_path, Events(events)))
    assert decide_on({"exits": Verdict(valid)}, context=context).valid == expected


@pytest.mark.parametrize("jobs", [(), ("init",)])
def test_a_copy_that_a_job_has_set_up_keeps_its_containers(jobs):
    setup = set_up(Plan("etcd", nemesis=["default"], round_limit=300.0))
    assert is_traced(setup, compose_files=["compose.yaml"], copy=Copy("id", "sb-id", "compose.json", jobs=jobs)) == (not jobs)
