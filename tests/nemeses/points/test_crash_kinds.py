"""The default holds syncs, stalls threads and shuts nodes down, and its records and verdicts say so."""

import tomllib

import msgspec
import pytest

from splitbrain.harness.check.explanations.unreached import list_unreached
from splitbrain.harness.check.timeline.intervals import fault_intervals, format_fault_phrase, name_fault
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.core.decisions.hazards import Hazards
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.nemesis.fault_gate import load_faults
from splitbrain.harness.core.op import FAIL, INVOKE, OK, Op
from splitbrain.harness.core.protocols.fault_backend import NO_STALLS
from splitbrain.harness.experiments.reductions import simplify_line
from splitbrain.harness.history.history import History
from splitbrain.harness.run.planning.reach import describe_reach
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results
from splitbrain.nemeses.schedule.record import record_schedule
from splitbrain.nemeses.schedule.tempo import FailoverTimer
from tests.nemeses.schedule_drivers import NODES, S, driver

HELD = {"held": [{"thread": 7, "call": "fdatasync", "path": "wal/0.wal"}]}


def list_default_lines(nodes, **changes):
    setup = set_up(Plan(target="etcd", nemesis=["default"]))
    for name, value in changes.items():
        setattr(setup.plan, name, value)
    return setup.schedule(nodes, hazards=Hazards()).lines


def make_power_cut(stall):
    value = {"nodes": ["n1"], "params": {"hold_syncs": 0.3}, "evidence": {"stalls": {"n1": stall}}}
    heal = {"of": 0, "evidence": {"exercised": True}}
    steps = [(INVOKE, "power", value), (OK, "power", value), (INVOKE, "heal", heal), (OK, "heal", heal)]
    return [Op(index, index * S, "nemesis:0", *step) for index, step in enumerate(steps)]


@pytest.mark.parametrize("count", [1, 2, 3])
def test_the_default_has_each_kind_of_crash_beside_the_plain_one(count):
    lines = list_default_lines(NODES[:count])
    assert {bool(line.params["hold_syncs"]) for line in lines if line.fault == "power"} == {True, False}
    assert {bool(line.params["stall"]) for line in lines if line.fault == "kill"} == {True, False}
    assert ("stop", "all") in [(line.fault, line.target) for line in lines]


@pytest.mark.parametrize("changes", [{"compose": "shop"}, {"excluded_faults": ["kill"]}, {"excluded_faults": ["stop"]}])
def test_nothing_is_stopped_on_a_running_project_or_against_the_plan(changes):
    assert "stop" not in {line.fault for line in list_default_lines(NODES[:3], **changes)}


def test_the_held_sync_is_named_and_is_repeated_with_the_same_downtime(tmp_path):
    ops = make_power_cut(HELD)
    (fault,) = fault_intervals(History(ops))
    assert "fdatasync of wal/0.wal" in format_fault_phrase(fault) and "fdatasync of 0.wal" in name_fault(fault, 3)
    stored = record_schedule(ops, 0, load_faults())
    (line,) = driver(tmp_path, stored).lines
    assert (line.params["hold_syncs"], line.lasts) == (0.3, 2.0)  # `for` counts from the invocation, so it includes the stall
    assert "hold_syncs" in simplify_line(tomllib.loads(stored)["line"][0], NODES)


@pytest.mark.parametrize("stall", [HELD, {"held": [], "why": "it began no sync"}])
def test_a_valid_verdict_says_why_no_sync_was_held(tmp_path, stall):
    setup = set_up(Plan(target="etcd", nemesis=["default"]))
    events = [{"event": "reach", "time": 0, **msgspec.to_builtins(describe_reach(setup.target, setup.plan, 3, ()))}]
    results = Results(1, "run", True, coverage={"faults": {"power": {"exercised": 1}}})
    steps = {each.code: each.step for each in list_unreached(results, Timeline(History(make_power_cut(stall)), events), tmp_path)}
    assert steps.get("held-syncs") == (None if stall["held"] else "on n1, it began no sync")
    assert "stop" in steps


@pytest.mark.parametrize("value", ['"-1s"', '"1m"', '"soon"', "true"])
def test_an_impossible_stall_is_refused(tmp_path, value):
    with pytest.raises(UsageError, match="stall"):
        driver(tmp_path, f'[[line]]\nat = 0\nfault = "kill"\nstall = {value}\n')


def test_a_plans_own_fault_also_replaces_that_of_the_default(tmp_path):
    (tmp_path / "mine.py").write_text("from splitbrain.nemeses.kill import Kill\nclass Mine(Kill):\n    title = 'mine'\n")
    assert driver(tmp_path, nemesis=["default"], own=[f"{tmp_path}/mine.py:Mine"]).clearance.permitted["kill"].title == "mine"


@pytest.mark.parametrize(
    ("topology", "nemesis", "is_stopped"), [("replica", ["default"], True), ("galera", ["default"], False), ("galera", ["stop"], True)]
)
def test_a_galera_cluster_is_shut_down_only_on_request(topology, nemesis, is_stopped):
    setup = set_up(Plan(target="mariadb", target_options={"topology": topology}, nemesis=nemesis))
    assert ("stop" in setup.schedule(NODES[:3]).asked) == is_stopped
    assert ("stop" in describe_reach(setup.target, setup.plan, 3, ()).steps) == (topology == "replica")


@pytest.mark.parametrize("nemesis", [["default"], ["default", "stop"]])
def test_other_services_are_shut_down_only_on_request(tmp_path, nemesis):
    lines = driver(tmp_path, nemesis=nemesis, services={"web": True}, time_limit_s=300.0).lines
    faults = {line.fault for line in lines if line.target == "one of role:web"}
    assert "kill" in faults and ("stop" in faults) == ("stop" in nemesis)


@pytest.mark.parametrize("was_up", [True, False])
def test_a_stop_that_had_to_kill_is_repeated(tmp_path, was_up):
    value = {"nodes": ["n1"], "evidence": {"nodes": {"n1": {"was_up": was_up, "graceful": False}}}}
    ops = [Op(0, 0, "nemesis:0", INVOKE, "stop", {}), Op(1, 10 * S, "nemesis:0", FAIL, "stop", value)]
    stored = record_schedule([*ops, Op(2, 30 * S, "nemesis", INVOKE, "heal", {"of": "all"})], 0, load_faults())
    if was_up:
        (line,) = driver(tmp_path, stored).lines
        assert (line.fault, line.params["force"], line.lasts) == ("stop", True, 10.0)
    else:
        assert not tomllib.loads(stored)["line"]


@pytest.mark.parametrize(("stall", "samples"), [(HELD, []), ({"held": [], "why": "too idle"}, []), ({"held": [], "why": NO_STALLS}, [3.0])])
def test_a_kill_measures_the_failover_time_unless_a_stall_delayed_it(stall, samples):
    timer, value = FailoverTimer(), {"target": "primary", "evidence": {"stalls": {"n1": stall}}}
    timer.observe(Op(0, 0, "nemesis:0", INVOKE, "kill", value))
    timer.observe(Op(1, S, "nemesis:0", OK, "kill", value))
    timer.note_new_primary(3 * S)
    assert timer.samples == samples
