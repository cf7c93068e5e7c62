"""The timeline's answers about primaries, nodes and impacts, and that nobody else works them out."""

import ast
import asyncio
from importlib.metadata import entry_points
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest

import splitbrain as sb
from splitbrain.checkers.stored_values import StoredValues
from splitbrain.harness.check.checking import check_run
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.check.known.key_facts import locate_anomaly
from splitbrain.harness.check.timeline import impacts
from splitbrain.harness.check.timeline import timeline as timeline_module
from splitbrain.harness.check.timeline.impacts import UNRECORDED_IMPACTS, read_impact
from splitbrain.harness.core.nemesis.fault import FaultDefaults, Running, load_fault_class
from splitbrain.harness.core.protocols.cluster import ClusterDefaults
from splitbrain.harness.core.protocols.optional import with_defaults
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.report.text import write_report
from splitbrain.harness.run.watchers.active_faults import ActiveFaults
from splitbrain.harness.run.watchers.primary_watcher import PrimaryWatcher
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.results import Results
from testkit.checkers.histories_availability import LOSE, NODES, SimulatedRun, isolate, to_ns
from tests.harness import lagging_database

ROOT = Path(__file__).parents[4]
TIMELINE_EVENTS = {"primary-changed", "term-began", "term-ended", "rejoining"}
DECODERS = {"PrimaryChanged", "TermBegan", "TermEnded", "Rejoining", "fault_intervals", "find_primary_terms", "find_failovers"}


def poll(run, *seen):
    """Add the polls (second, claimants). The fault phase begins at 2 s."""
    before = []
    for at_s, nodes in seen:
        run.emit(at_s, "primary-changed", primaries=nodes.split(), before=before)
        before = nodes.split()
    return run


def build(run):
    history, context = run.finish()
    return context.get_timeline(history)


def list_failovers(timeline):
    return [(each.time / 1e9, *sorted(each.old), *sorted(each.new)) for each in timeline.failovers]


def list_overlaps(timeline):
    return [(" ".join(each.nodes), each.from_s, each.to_s) for each in timeline.overlaps]


@pytest.mark.parametrize(
    "seen",
    [
        [(0, "n1"), (0.5, "n1 n3")],
        [(0, "n1"), (0.5, "n3"), (1, "n1 n3")],
        [(0, "n1"), (0.5, "n1 n2"), (1, "n1 n2 n3")],
        [(0, "n1"), (0.5, "n1 n3"), (6, "n3"), (9, "n1 n3")],
        [(0, "n1 n3"), (1.8, "n1"), (2.3, "n1 n3")],
    ],
)
def test_a_shard_that_misses_a_poll_is_neither_a_rival_nor_a_successor(seen):
    timeline = build(poll(SimulatedRun(), *seen).inject("kill", 5, 8, nodes=["n1"]))
    assert (timeline.overlaps, timeline.failovers, timeline.polls.find_rivals()) == ([], [], set())
    assert not timeline.polls.has_promotion and timeline.may_hide_failovers


def test_the_verdict_has_no_trace_of_a_missed_first_poll(tmp_path):
    def check(name, *seen):
        run = poll(SimulatedRun(8), *seen).emit(0, "cluster", cluster="docker", mode="attached").inject("kill", 3, 4, nodes=["n2"])
        results = sb.check(run.add_load(lambda at, *_: LOSE if at < 3 else None, rate=10).store(tmp_path / name)).results
        return results.several_primaries, results.coverage, results.at_end

    assert check("missed", (0, "n1"), (0.5, "n1 n3")) == check("seen", (0, "n1 n3"))


@pytest.mark.parametrize(
    ("seen", "overlaps", "failovers", "rivals"),
    [
        ([(0, "n1"), (6, "n1 n2"), (9, "n2")], [("n1 n2", 6, 9)], [(6, "n1", "n2")], set()),
        ([(0, "n1"), (6, "n1 n2")], [("n1 n2", 6, None)], [(6, "n1", "n2")], {"n2"}),
        ([(0, "n1"), (2.5, "n1 n2")], [("n1 n2", 2.5, None)], [], {"n2"}),  # soon, but in the fault phase
        ([(0, "n1"), (0.5, "n1 n2"), (1.5, "n2")], [("n1 n2", 0.5, 1.5)], [(0.5, "n1", "n2")], set()),  # without any fault
        ([(0, "n1"), (0.5, "n1 n3"), (6, "n1 n2 n3")], [("n1 n2 n3", 6, None)], [(6, "n1", "n2")], {"n2"}),
        ([(0, "n1 n2"), (1, "n1"), (6, "n2"), (7, "n1 n2"), (8, "n2")], [("n1 n2", 7, 8)], [(6, "n1", "n2")], set()),  # a slow start
    ],
)
def test_two_claimants_of_one_role_are_reported(seen, overlaps, failovers, rivals):
    timeline = build(poll(SimulatedRun(), *seen).inject("partition", 5, 8, **isolate("n1")))
    assert (list_overlaps(timeline), list_failovers(timeline), timeline.polls.find_rivals()) == (overlaps, failovers, rivals)
    assert timeline.polls.has_promotion


@pytest.mark.parametrize(("second_s", "count"), [(4.5, 0), (20, 1)])
def test_a_claimant_before_the_first_fault_is_a_shard_only_if_it_comes_at_once(second_s, count):
    run = SimulatedRun().emit(0, "primary-changed", primaries=["n1"], before_faults=True)
    assert len(build(run.emit(second_s, "primary-changed", primaries=["n1", "n3"], before_faults=True)).overlaps) == count


@pytest.mark.parametrize(
    ("seen", "overlaps"),
    [
        ([(0, "n1"), (6, "n1 n3")], []),
        ([(0, "n1"), (0.5, "n1 n2")], [("n1 n2", 0.5, None)]),
        ([(0, "n1 n3"), (6, "n1 n2"), (7, "n2")], [("n1 n2", 6, 7)]),  # while the other shard has no primary
    ],
)
def test_named_shards_decide_who_is_a_rival(seen, overlaps):
    timeline = build(poll(SimulatedRun().emit(0, "shards", shards=[{"nodes": ["n1", "n2"]}, {"nodes": ["n3"]}]), *seen))
    assert (list_overlaps(timeline), timeline.polls.has_promotion) == (overlaps, bool(overlaps))


@pytest.mark.parametrize(
    ("answers", "injected_at", "changes"),
    [(["n1", "n1 n3"], None, 0), (["n1 n3", "n1", "n1 n3"], 1, 0), (["n1", "n1 n3"], 1, 1), (["n1", "n2"], None, 1)],
)
async def test_only_a_new_claim_triggers_the_schedule(tmp_path, answers, injected_at, changes):
    active, is_over, triggered, asked = ActiveFaults(), asyncio.Event(), [], []

    class Scripted(lagging_database.PlainTarget):
        async def primaries(self, site):
            if len(asked) == injected_at:
                active.last_injection_ns = 1
            if len(asked) == len(answers):
                is_over.set()
                return []
            asked.append(True)
            return answers[len(asked) - 1].split()

    cluster = with_defaults(SimpleNamespace(nodes=lagging_database.NODES), ClusterDefaults)
    events = EventLog(tmp_path / "events.jsonl")
    watcher = PrimaryWatcher(Running(Scripted({}), cluster, None), events, active)
    watcher.on_change = lambda: triggered.append(True)
    watching = asyncio.create_task(watcher.watch(0))
    await asyncio.wait_for(is_over.wait(), 10)
    watching.cancel()
    assert len(triggered) == changes
    assert sb.Timeline(sb.History([]), events.log.for_users()).polls.has_promotion == bool(changes)


@pytest.mark.parametrize(("read_s", "where"), [(4, ["replica"]), (6, [])])
def test_a_dead_primary_makes_no_other_node_a_replica(tmp_path, read_s, where):
    run = poll(SimulatedRun(), (0, "n1")).inject("kill", 5, 8, nodes=["n1"])
    read = run.add_call(read_s, read_s + 0.1, 0, "read", None, "n2", result=[])
    folder = run.store_as("set", tmp_path / "run")
    results = Results(1, "x", False, anomalies=[Anomaly("stale-read", "", [read.index, read.index + 1])])
    assert locate_anomaly(folder, results, ["stale-read"]).where == where


def test_a_deposed_primary_regains_the_role_when_it_is_elected_and_not_when_it_wakes_up():
    timeline = build(poll(SimulatedRun(), (0, "n1"), (5, "n2"), (7, "n1 n2"), (8, "n2"), (12, "n1 n2"), (15, "n1")))
    assert [timeline.find_deposed(to_ns(time_s)) for time_s in (4, 5, 7.5, 13, 16)] == [set(), {"n1"}, {"n1"}, {"n2"}, {"n2"}]


def test_the_states_of_the_nodes():
    run = SimulatedRun().inject("kill", 3, 5, rejoins={"n1": 7}, nodes=["n1"]).inject("pause", 4, 6, rejoins={"n2": None}, nodes=["n2"])
    run.inject("partition", 4, 10, rejoins={"n1": 11}, **isolate("n1")).inject("delay", 0, 20, **isolate("n3"))
    timeline = build(run)

    def list_states(node, *times_s):
        return " ".join(timeline.get_state(node, to_ns(time_s)) for time_s in times_s)

    assert list_states("n1", 2, 3, 4.5, 6, 10.5, 11) == "serving down down isolated starting serving"
    assert list_states("n2", 3, 5, 25) == "serving paused starting"
    assert list_states("n3", 5) == "serving"


def test_a_fault_that_no_judge_knows_by_name_is_judged_by_its_impact(tmp_path):
    def check(kind, **recorded):
        run = poll(SimulatedRun(12), (0, "n1")).inject(kind, 5, 7, nodes=NODES, **recorded)
        folder = run.add_load(lambda at, *_: LOSE if 4 < at < 5 else None, rate=20, is_idle=lambda at: 5 <= at < 7).store(tmp_path / kind)
        case, results = check_run(folder, CheckRequest())
        (loss,) = results.at_end[0].lost
        states = [(period.node, period.state, period.start, period.end) for period in case.timeline.states]
        return case.timeline.terms, states, loss.happened.all_down, loss.happened.lost_last

    assert check("reboot", impact={"state": "down", "crashes": True}) == check("kill") != check("unheard-of")


@pytest.mark.parametrize("params", [{}, {"service": "alive", "how": "all"}])
def test_each_built_in_fault_declares_an_impact_that_agrees_with_its_stored_runs(params):
    for kind in (entry.name for entry in entry_points(group="splitbrain.faults") if entry.module.startswith("splitbrain.")):
        declared = load_fault_class(kind)().get_impact(params)
        assert read_impact("another-name", {"impact": msgspec.to_builtins(declared)}) == declared
        assert kind not in UNRECORDED_IMPACTS or read_impact(kind, {"params": params}) == declared, kind


@pytest.mark.parametrize(("service", "primaries"), [("down", []), ("alive", ["n1"])])
def test_a_primary_whose_files_are_damaged_while_it_runs_stays_primary(service, primaries):
    run = poll(SimulatedRun(), (0, "n1")).inject("bit_flip", 5, 8, nodes=["n1"], params={"service": service})
    assert build(run).list_primaries_at(to_ns(6)) == primaries


@pytest.mark.parametrize("value", [None, "all", {"impact": "high"}, {"impact": {"state": "gone"}, "params": 3}])
def test_another_tools_value_falls_back_to_the_name(value):
    assert (read_impact("kill", value).state, read_impact("start-partition", value).is_unknown) == ("down", True)


@pytest.mark.parametrize(("effect", "impact"), [("process", sb.Impact(crashes=True)), ("its-own", sb.Impact(is_unknown=True))])
def test_an_installed_fault_that_declares_nothing_is_judged_by_its_mechanism(monkeypatch, effect, impact):
    plugin = with_defaults(type("Plugin", (), {"effect": effect}), FaultDefaults)
    monkeypatch.setattr(impacts, "is_registered", lambda group, name: True)
    loader = "splitbrain.harness.core.nemesis.fault.load_fault_class"
    monkeypatch.setattr(loader, lambda name: plugin if name == "plugin" else load_fault_class(name))
    assert read_impact("plugin", {}) == impact


def test_the_checkers_and_the_reports_of_a_run_share_one_timeline(tmp_path, monkeypatch):
    tally, original = tmp_path / "tally", timeline_module.fault_intervals

    def count(history):
        with tally.open("a") as file:  # checkers run in other processes
            file.write(".")
        return original(history)

    monkeypatch.setattr(timeline_module, "fault_intervals", count)
    run = poll(SimulatedRun(10), (0, "n1"), (5, "n2")).inject("partition", 4, 6, **isolate("n1"))
    case, results = check_run(run.add_load(lambda at, *_: LOSE if 4 < at < 5 else None, rate=20).store(tmp_path / "run"), CheckRequest())
    write_report(case, results)
    make_report(results).format_run(in_full=True)
    assert results.valid is False and tally.read_text() == "."


def list_decoders(source):
    """Return the timeline's events that a module tests for, and its decoders that it imports."""
    nodes = list(ast.walk(ast.parse(source)))
    compared = {part.value for node in nodes if isinstance(node, ast.Compare) for part in ast.walk(node) if isinstance(part, ast.Constant)}
    imported = {node.name for node in nodes if isinstance(node, ast.alias)}
    return compared & TIMELINE_EVENTS | imported & DECODERS | ({"primary-changed"} if '"primary-changed"' in source else set())


def test_only_the_timeline_decodes_primaries_and_faults():
    assert list_decoders('from a import fault_intervals; e["event"] in ("term-began",)') == {"fault_intervals", "term-began"}
    files = [file for folder in ("harness/check", "harness/report", "checkers") for file in (ROOT / folder).rglob("*.py")]
    sources = {file: file.read_text() for file in files if file.parent != ROOT / "harness/check/timeline"}
    mentions = {file: source for file, source in sources.items() if any(word in source for word in TIMELINE_EVENTS | DECODERS)}
    decoders = {file: found for file, source in mentions.items() if (found := list_decoders(source))}
    unlisted = {"Rejoining", "TermBegan", "TermEnded"}  # the report names these only to leave them out of its list of events
    assert decoders == {ROOT / "harness/report/text.py": unlisted}, "ask the Timeline"


@pytest.mark.parametrize(
    ("kinds", "valid"), [("kill", False), ("restart", False), ("pause", True), ("kill disk_eio", True), ("kill delay", False)]
)
def test_a_store_must_be_readable_after_any_crash_unless_its_disk_fails(kinds, valid):
    run = SimulatedRun()
    for position, kind in enumerate(kinds.split()):
        run.inject(kind, 3 + 2 * position, 4 + 2 * position, nodes=["n1"])
    run.add_call(10, 11, 0, "read", None, "n1", type_="fail")
    run.ops[-1].ext = {"unreadable": "it is corrupt"}
    assert StoredValues().check(*run.finish()).valid is valid


@pytest.mark.parametrize(("nodes", "count"), [(["n1"], 1), (NODES, 0)])
def test_deleted_pods_were_certainly_all_down_only_if_there_is_one(nodes, count):
    run = SimulatedRun().emit(0, "nodes", nodes=nodes).inject("delete", 3, 4, nodes=nodes, over=True)
    assert len(build(run).all_down) == count
