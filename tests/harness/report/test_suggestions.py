"""The command suggested as `try the fix` is the finding's control, which the track record shows to be valid."""

import shlex

import pytest

from splitbrain.harness.check.known.findings import read_findings
from splitbrain.harness.check.known.known_findings import RunArguments, match_known_finding
from splitbrain.harness.cli.app import main
from splitbrain.harness.cli.commands import run_command
from splitbrain.harness.core.settings.options import read_options
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.report.page.cards import arrange_summary
from splitbrain.harness.report.text import format_run_verdict, list_next_steps
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.plan import write_plan
from splitbrain.harness.store.resolve import get_promised_model, load_workload_class, make_target
from splitbrain.harness.store.results import Results

FINDINGS = {finding.name: finding for finding in read_findings(find("findings", "shipped"))}


@pytest.fixture
def planned(monkeypatch):
    """A function that returns the plan of a command line without running it."""
    plans = []
    monkeypatch.setattr(run_command, "run_and_report", lambda plan, *_, **__: plans.append(plan) or 0)
    monkeypatch.setattr("splitbrain.harness.run.preparation.facts.load_failover_time", lambda *_: None)

    def plan_of(words):
        assert main(list(words)) == 0
        plan = plans.pop()
        return set_up(plan).plan  # as a run stores it

    return plan_of


def extract_settings(plan):
    """Return what decides a run's verdict: the system and its settings, the workload, the faults and the consistency model."""
    target = make_target(plan)
    workload = load_workload_class(plan, target)
    options = read_options(workload.options, plan.workload_options, "workload")
    model = plan.consistency or get_promised_model(target, workload, options) or workload.model
    return plan.target, dict(target.opt), plan.nodes, workload.name, options, plan.schedule, plan.nemesis, model


def get_suggestion(folder, planned, finding, *more):
    """Return the arguments suggested after the finding's risky run, with the extra arguments `more`, showed its anomalies."""
    plan = planned(["run", *finding.words("risky"), *more])
    folder.mkdir()
    write_plan(plan, folder / "plan.toml")
    coverage = {"faults": {kind: {"exercised": 1} for kind in {*RunArguments(finding.risky).list_fault_kinds(), *plan.nemesis}}}
    results = Results(1, str(folder), False, counts=dict.fromkeys(finding.finds, 1), coverage=coverage)
    results.known = match_known_finding(plan, results)
    assert results.known.name == finding.name
    return shlex.split(dict(list_next_steps(folder, results))["try the fix"])[1:]


@pytest.mark.slow
@pytest.mark.parametrize("finding", FINDINGS.values(), ids=FINDINGS)
def test_the_suggestion_of_each_finding_is_its_control(tmp_path, planned, finding):
    words = get_suggestion(tmp_path / "run", planned, finding)
    assert words[1] == str(tmp_path / "run")
    assert extract_settings(planned(words)) == extract_settings(planned(["run", *finding.words("safe")]))


@pytest.mark.parametrize(
    ("name", "more"),
    [
        ("mariadb/lost-updates", ["--consistency", "serializable"]),  # its setting gives snapshot isolation only
        ("redis/abandoned-primary", ["--nodes", "5"]),  # one replica is no majority
        ("redis/wait-for-one", ["--nodes", "7"]),
        ("postgres/asynchronous-commit", ["-o", "fsync=false"]),
        ("postgres/asynchronous-commit", ["--nodes", "2"]),
    ],
)
def test_no_replay_is_suggested_where_the_setting_was_never_tried(tmp_path, planned, name, more):
    words = get_suggestion(tmp_path / "run", planned, FINDINGS[name], *more)
    assert extract_settings(planned(words)) == extract_settings(planned(["run", *FINDINGS[name].words("safe")]))


@pytest.mark.parametrize(("more", "is_replay"), [([], True), (["-w", "cas=true"], True), (["-w", "cas=false"], False)])
def test_the_suggestion_shows_the_fix_and_says_if_it_is_another_test(tmp_path, planned, more, is_replay):
    plan = planned(["run", *FINDINGS["opensearch/near-real-time"].words("risky"), *more])
    write_plan(plan, tmp_path / "plan.toml")
    results = Results(1, str(tmp_path), False, counts={"nonlinearizable": 1})
    results.known = match_known_finding(plan, results)
    commands = list(list_next_steps(tmp_path, results))
    assert "-o reads=confirmed" in dict(commands)["try the fix"]
    assert bool(results.known.replay) == is_replay
    for shown in (format_run_verdict(tmp_path, results), str(arrange_summary(results, commands, []))):
        assert ("not a repeat" in shown) != is_replay
