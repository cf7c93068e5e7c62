"""A series of runs on attached containers: which faults it may inject, and when it stops."""

import json
import math
from pathlib import Path

import pytest
import tomli_w

from splitbrain.harness.cli.commands import shrink_command
from splitbrain.harness.core.decisions.hazards import Hazards
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.experiments import attached_series, shrink_run
from splitbrain.harness.experiments.attached_series import AttachedSeries, ClusterState, NotRecoveredError
from splitbrain.harness.experiments.batch import ChildResult
from splitbrain.harness.experiments.reductions import ShrinkCase
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.run.preparation.survey import BROKEN_PREFIX, NodeRow, ProjectReport, SystemReport
from splitbrain.harness.store.plan import Plan
from splitbrain.targets.etcd import Etcd
from tests.harness.prepared import open_series

pytestmark = pytest.mark.usefixtures("every_fault_allowed")

HEALTHY = ClusterState(frozenset({"shop_db_1", "shop_db_2"}))
WITH_DATA = HEALTHY._replace(hazards=Hazards({Consequence.ENDS_PROCESS: "there is no append-only file"}))
KILL = {"at": "1s", "fault": "kill", "target": "n1", "for": "1s"}


def make_series(first, later=(), named=(), yes=False, limit_s=0.0):
    return AttachedSeries(iter(later).__next__, first, named, yes, limit_s)


def write_events(folder, *events):
    folder.mkdir(exist_ok=True)
    (folder / "events.jsonl").write_text("".join(json.dumps({"time": 0, **event}) + "\n" for event in events))
    return folder


@pytest.fixture
def system(monkeypatch):
    """A Redis with data and no append-only file, as every inspection reports it."""
    report = SystemReport("redis", "Redis", [NodeRow("n1", "shop_db_1", "primary")], faults=["partition"], answered=True)
    report.holds, report.hazards = "7 keys", WITH_DATA.hazards
    monkeypatch.setattr("splitbrain.harness.run.preparation.facts.inspect_project", lambda *_: ProjectReport([report], {}))
    return report


@pytest.mark.parametrize(("jobs", "scheduler", "option"), [(2, "", "--jobs"), (1, "tcp://127.0.0.1:1", "--scheduler")])
def test_parallel_runs_are_refused(jobs, scheduler, option):
    with pytest.raises(UsageError, match=f"(?s)one run at a time.*leave out {option}"):
        open_series(Plan("redis", compose="shop"), jobs, scheduler, False)


def test_a_generated_schedule_cannot_bring_back_a_fault_that_the_mix_leaves_out(system, tmp_path):
    plan = Plan("redis", "docker", compose="shop", nemesis=["default"], keep_data=True)
    plan, series = open_series(plan, 1, "", True)
    assert not plan.keep_data
    series.admit_run(plan)
    plan.nemesis, plan.schedule = [], str(tmp_path / "schedule.toml")
    for fault in ("kill", "restart"):
        (tmp_path / "schedule.toml").write_text(f'drawn = true\n[[line]]\nat = "1s"\nfault = "{fault}"\ntarget = "one"\n')
        assert [line.is_left_out for line in set_up(plan).schedule([]).lines] == [True]
        series.admit_run(plan)


def test_a_named_fault_is_allowed_unless_its_harm_is_new():
    make_series(WITH_DATA, named=["kill"]).admit_run(Plan("redis", nemesis=["kill"]))
    series = make_series(HEALTHY, [WITH_DATA], named=["kill"])
    series.await_recovery("run 1", None, print)
    with pytest.raises(SetupError, match="no append-only file"):
        series.admit_run(Plan("redis", nemesis=["kill"]))


def test_a_risk_needs_consent_and_so_does_a_new_one(system):
    system.risk = "the writes may evict keys"
    with pytest.raises(UsageError, match="not confirmed"):
        open_series(Plan("redis", "docker", compose="shop"), 1, "", False)
    series = make_series(HEALTHY._replace(risk="one"), [HEALTHY._replace(risk="another")])
    series.admit_run(Plan("redis"))
    series.await_recovery("run 1", None, print)
    with pytest.raises(UsageError, match="another, and this was not confirmed"):
        series.admit_run(Plan("redis"))


def test_an_unhealthy_cluster_is_refused(system):
    system.wrong = f"{BROKEN_PREFIX}shop_db_2 has no link to the primary"
    with pytest.raises(SetupError, match=r"not healthy.*: shop_db_2 has no link"):
        open_series(Plan("redis", "docker", compose="shop"), 1, "", False)


def test_a_slow_recovery_is_awaited(monkeypatch):
    monkeypatch.setattr(attached_series, "RECOVERY_POLL_S", 0)
    said, unhealthy = [], HEALTHY._replace(trouble="shop_db_2 has no link")
    make_series(HEALTHY, [unhealthy, unhealthy, HEALTHY], limit_s=60).await_recovery("run 1", None, said.append)
    assert said == ["waiting up to 60 s for the cluster to recover: shop_db_2 has no link"]


@pytest.mark.parametrize(
    ("state", "event", "says"),
    [
        (ClusterState(frozenset({"shop_db_1"})), {"event": "tidied"}, "shop_db_2 is not running"),
        (HEALTHY._replace(trouble="no node is the primary"), {"event": "tidied"}, "no node is the primary"),
        (HEALTHY, {"event": "not-recovered", "node": "n2", "waited_s": 30.0, "says": "refused"}, "shop_db_2 does not serve again"),
        (HEALTHY, {"event": "not-removed", "says": "the rules remain"}, "the rules remain"),
    ],
)
def test_the_series_stops_and_names_the_run_and_the_node(tmp_path, state, event, says):
    folder = write_events(tmp_path, {"event": "nodes", "nodes": ["n1", "n2"], "labels": {"n2": "shop_db_2"}}, event)
    with pytest.raises(NotRecoveredError, match=f"has not recovered from run 4: {says}"):
        make_series(HEALTHY, [state]).await_recovery("run 4", folder, print)


def test_shrinking_stops_at_once_and_keeps_the_run(tmp_path, monkeypatch):
    plans = []

    def run(plan, html, confirmed):
        plans.append(plan)
        folder = write_events(Path(plan.store) / "run")
        return ChildResult(1, {"path": str(folder), "valid": False, "counts": {"lost-write": 1}}, "")

    monkeypatch.setattr(shrink_run, "run_in_subprocess", run)
    series = make_series(HEALTHY, [HEALTHY, ClusterState(frozenset({"shop_db_1"}))])
    shrinker = shrink_run.RunShrinker("lost-write", tmp_path, 1, math.inf, print, attached=series)
    shrinker.resume(tmp_path / "shrunk" / "attempts.json")
    with pytest.raises(NotRecoveredError, match=r"run 2 of the shrinking: shop_db_2 is not running.*shrunk/not-recovered"):
        shrinker.measure_baseline(ShrinkCase(Plan("redis", "docker", compose="shop"), [KILL]), 3)
    assert len(plans) == 2 and (tmp_path / "shrunk" / "not-recovered" / "events.jsonl").is_file()


def admit_shrink(folder, named, yes):
    (folder / "schedule.toml").write_text(tomli_w.dumps({"named": named, "line": [KILL]}))
    case = ShrinkCase(Plan("redis", compose="shop"), [KILL])
    case, series = shrink_command._admit_attached(case, folder, shrink_command.ShrinkOptions("", "1m", 1, "store", yes=yes))
    return shrink_command._drop_withheld_lines(case, series).lines


def test_shrink_repeats_a_harmful_fault_only_if_it_was_named_and_is_confirmed(system, tmp_path):
    assert admit_shrink(tmp_path, [], yes=True) == []
    assert admit_shrink(tmp_path, ["kill"], yes=True) == [KILL]
    with pytest.raises(UsageError, match="not confirmed"):
        admit_shrink(tmp_path, ["kill"], yes=False)


def test_containers_that_would_not_come_back_are_spared_by_a_target_without_a_survey_too(system, monkeypatch):
    monkeypatch.setattr(Etcd, "survey", Target.survey)
    system.hazards = Hazards(no_restart="it was started with --rm")
    plan = Plan("etcd", "docker", compose="shop", nemesis=["default"])
    plan, _ = open_series(plan, 1, "", True)
    faults = {line.fault for line in set_up(plan).schedule(["n1", "n2", "n3"]).lines if not line.is_left_out}
    assert "partition" in faults and {"kill", "restart", "power", "fds"}.isdisjoint(faults)


def test_what_an_unhealthy_system_reports_does_not_lift_an_exclusion():
    series = make_series(WITH_DATA, [HEALTHY._replace(trouble="no node is the primary")])
    with pytest.raises(NotRecoveredError):
        series.await_recovery("run 1", None, print)
    assert series.judge(Plan("redis"), series.state).withheld["kill"] == "there is no append-only file"


def test_shrink_tries_no_harmful_fault_that_was_named_but_never_injected(system, tmp_path):
    pause = KILL | {"fault": "pause"}
    (tmp_path / "schedule.toml").write_text(tomli_w.dumps({"line": [pause]}))
    case = ShrinkCase(Plan("redis", "docker", compose="shop", nemesis=["kill", "pause"]), [pause])
    case, series = shrink_command._admit_attached(case, tmp_path, shrink_command.ShrinkOptions("", "1m", 1, "store"))
    shrink_run.write_case_schedule(case.with_changes([KILL, pause]), tmp_path / "case.toml", series)
    case.plan.schedule = str(tmp_path / "case.toml")
    assert [line.is_left_out for line in set_up(case.plan).schedule([]).lines] == [True, False]
