"""An assessment's table comes first everywhere, and its folder serves the commands and programs that read any other run."""

import json
import shlex
import shutil
from types import SimpleNamespace
from unittest.mock import Mock
from xml.etree import ElementTree

import pytest

import splitbrain as sb
from splitbrain.harness.cli.commands.heal_scope import select_run
from splitbrain.harness.cli.stored_verdict import choose_history_run
from splitbrain.harness.clusters.docker.attached.origin import emit_origin
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.verdicts.fix_steps import Step
from splitbrain.harness.core.verdicts.fixes import Fix, Override
from splitbrain.harness.core.verdicts.verdict import Primaries, Reason, Staleness
from splitbrain.harness.report.assessment.findings import PROJECT_FIX_LABEL, WHY_LABEL
from splitbrain.harness.report.assessment.folder import finish_folder
from splitbrain.harness.report.assessment.remarks import describe_scope
from splitbrain.harness.report.assessment.rows import BY_HAND, STAYS_DOWN, UNTIL_BACK, format_progress
from splitbrain.harness.report.assessment.table import format_table
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.store.assessment import AssessedService, find_leading_part, write_assessment
from testkit.harness.assessments import LOG_LINE, SAYS, SimulatedAssessment, simulate_failure, simulate_weak_cluster
from testkit.harness.stored_events import to_pair
from testkit.harness.stored_runs import HOSTILE_TEXT
from tests.harness.foreign import get
from tests.harness.junit_rules import find_violations
from tests.harness.scripted_runs import run_cli

PLAYED = [SAYS[name] for name in ("replica-restart", "primary-kill", "primary-isolation", "power-cut")]


def finish(assessment):
    return finish_folder(assessment.folder, assessment.record, assessment.parts)


@pytest.fixture(scope="module")
def weak(tmp_path_factory):
    assessment = simulate_weak_cluster(tmp_path_factory.mktemp("store"))
    assessment.record.notes = ["a fresh copy was started"]
    assessment.results = finish(assessment)
    return assessment


@pytest.mark.costly
@pytest.mark.parametrize("command", ["show", "check", "explain"])
def test_the_table_has_each_row_and_no_finding_hides_another(weak, capsys, command):
    code, out, err = run_cli(capsys, command, weak.folder.parent / "latest")
    assert (code, err) == (1, "")
    table = out.partition("  failure ")[2].splitlines()[1:5]
    assert [line.strip().split("  ")[0] for line in table] == PLAYED
    assert all(text in " ".join(out.split()) for text in (LOG_LINE, "it could destroy existing data"))


def test_notes_on_the_run_are_only_in_the_details(weak):
    report = make_report(weak.results)
    assert "fresh copy" not in report.format_run() and "fresh copy" in report.format_run(in_full=True)


def test_a_broken_node_is_reported_with_its_row(weak):
    assert LOG_LINE in format_progress(weak.results, weak.record.parts[-1])


def test_a_narrow_terminal_loses_no_figure(weak):
    lines = format_table(weak.results, 58)
    assert max(map(len, lines)) <= 58
    assert all(str(lost) in " ".join(lines) for lost in weak.truly_lost.values())


def test_ci_gets_a_case_for_each_row_and_the_table(weak, tmp_path, capsys, monkeypatch):
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", str(tmp_path / "summary.md"))
    run_cli(capsys, "check", weak.folder, "--junit", tmp_path / "junit.xml")
    assert not find_violations(tmp_path / "junit.xml")
    assert {case.get("name"): case[0].tag for case in ElementTree.parse(tmp_path / "junit.xml").iter("testcase")} == {
        "db: replica-restart": "system-out",
        "db: primary-stop": "skipped",
        "db: primary-kill": "system-out",
        "db: primary-isolation": "failure",
        "db: power-cut": "failure",
    }
    first_lines = (tmp_path / "summary.md").read_text().splitlines()[:10]
    assert all(says in "".join(first_lines) for says in PLAYED)


def test_the_indices_of_results_refer_to_the_history_beside_them(weak):
    results = json.loads((weak.folder / "results.json").read_text())
    own = sb.check(weak.folder / "history.jsonl").results
    assert [each["ops"] for each in results["anomalies"] if "ops" in each] == [each.ops for each in own.anomalies]
    assert own.counts["lost-write"] == max(weak.truly_lost.values())
    for name in ("history.jsonl", "events.jsonl", "merged.log", "logs/n1/service.log"):
        assert (weak.folder / name).read_bytes() == (find_leading_part(weak.folder) / name).read_bytes()


@pytest.mark.costly
def test_commands_that_need_one_history_get_a_part(weak, tmp_path, capsys):
    assert "power-cut" in choose_history_run(weak.folder, "not-recovered").name
    assert run_cli(capsys, "convert", weak.folder, tmp_path / "history.edn")[0] == 0
    assert run_cli(capsys, "explain", weak.folder, "--minimize", "--patience", "0")[0] == 1
    assert sb.check(weak.folder / "minimal.jsonl").results.broken == ["lost-write"]


def test_healing_covers_every_part(weak):
    assert select_run("latest", weak.folder.parent).run_ids == {"abc123", *(name[-6:] for name in weak.parts)}


@pytest.mark.costly
def test_a_check_applies_its_limits_to_every_part(weak):
    results = sb.check(weak.folder, max_loss="5s", max_outage="2s").results
    assert [row.valid for row in results.assessment] == [True, False, True, False]


def test_a_limit_on_losses_applies_to_a_cache(tmp_path):
    cache = SimulatedAssessment(tmp_path, AssessedService("db", "Redis", 3, cache='save ""')).play("power-cut", lost=(3, 5), down_s=8)
    finish(cache)
    assert sb.check(cache.folder).valid
    assert sb.check(cache.folder, max_loss="0s").results.valid is False


@pytest.mark.costly
@pytest.mark.parametrize(("lost", "code"), [((0, 0), 2), ((5, 7), 1)])
def test_a_killed_command_leaves_its_rows_but_no_pass(tmp_path, capsys, lost, code):
    assessment = SimulatedAssessment(tmp_path).play("primary-isolation", lost=lost)
    shown = run_cli(capsys, "show", assessment.folder)
    assert shown[0] == code and SAYS["primary-isolation"] in shown[1]
    assert find_leading_part(assessment.folder).parent.name == "parts"


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("name", ["../outside", "parts/../../outside", "{store}/outside", "parts/link", "parts/\0"])
def test_a_part_outside_the_folder_is_not_read(tmp_path, name):
    assessment = SimulatedAssessment(tmp_path).play("replica-restart")
    finish(assessment)
    shutil.copytree(find_leading_part(assessment.folder), tmp_path / "outside")
    (assessment.folder / "parts/link").symlink_to(tmp_path / "outside")
    assessment.record.leading = assessment.record.parts[0].folder = name.format(store=tmp_path)
    write_assessment(assessment.folder, assessment.record)
    assert sb.check(assessment.folder).unknown
    assert find_leading_part(assessment.folder).resolve().is_relative_to(assessment.folder)


def test_stored_results_that_lack_a_part_are_checked_again(weak, tmp_path, capsys):
    file = shutil.copytree(weak.folder, tmp_path / "run") / "results.json"
    file.write_text(json.dumps(json.loads(file.read_text()) | {"parts": {}}))
    code, out, err = run_cli(capsys, "show", file.parent)
    assert (code, err) == (1, "") and LOG_LINE in out


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(
    ("no_takeover", "harm", "said"),
    [
        ("it has no failover manager", {"down_s": 8}, "it has no failover manager"),
        ("", {"down_s": 8}, "7 s"),
        ("it has no failover manager", {"down_s": 3, "takeover_s": 3}, ""),
    ],
)
def test_the_time_that_a_node_was_kept_away_is_no_failover_time(tmp_path, no_takeover, harm, said):
    assessment = SimulatedAssessment(tmp_path, AssessedService("db", "MariaDB", 3, no_takeover=no_takeover))
    results = finish(assessment.play("primary-kill", **harm))
    remark = dict(make_report(results).list_parts()).get("failover", "")
    assert (UNTIL_BACK in format_table(results, 116)[1]) == bool(said) == bool(remark)
    assert said in remark


def test_a_row_without_a_loss_names_the_risk_of_its_own_failure(tmp_path):
    risk = {"mechanisms": ["power-cut"], "says": "appendfsync is everysec", "action": "Set it to always"}
    assessment = SimulatedAssessment(tmp_path)
    for failure in ("replica-restart", "power-cut"):
        assessment.play(failure, run=simulate_failure(failure).emit(1, "risks", found=[{"risk": risk, "client": False, "nodes": ["n1"]}]))
    results = finish(assessment)
    assert [(row.valid, len(row.risks)) for row in results.assessment] == [(True, 0), (True, 1)]
    assert risk["says"] in dict(make_report(results).list_parts())[WHY_LABEL]


def test_an_overloaded_machine_is_one_warning(tmp_path):
    assessment = SimulatedAssessment(tmp_path).play("replica-restart")
    for until_s, failure in ((8, "primary-kill"), (9, "power-cut")):
        assessment.play(failure, run=simulate_failure(failure).emit(until_s, "overloaded", since=0, lacks="CPU"))
    (warning,) = finish(assessment).warnings
    assert "primary-kill, power-cut" in warning and "replica-restart" not in warning


def test_a_fix_comes_with_its_caution_and_one_command(tmp_path):
    assessment = SimulatedAssessment(tmp_path).play("power-cut", lost=(3, 5), down_s=8)
    (own,) = assessment.parts.values()
    own.fixes = [Fix("appendonly is no", "Set it"), Fix("nothing waits", "Set that")]
    command = "splitbrain run --compose a.yaml,fix.yaml; echo more"
    assessment.record.override = Override("fix.yaml", command, ["Set it"], {"Set that": "it is stored"}, ["enable it first"])
    parts = dict(make_report(finish(assessment)).list_parts())
    fixes = [text for label, text in make_report(finish(assessment)).list_parts() if label == PROJECT_FIX_LABEL]
    assert ["fix.yaml" in fix for fix in fixes] == [True, False] and "it is stored" in fixes[1]
    assert parts["caution"] == "enable it first"
    assert ";" not in list(shlex.shlex(parts["try the fix"], posix=True, punctuation_chars=True))


def test_the_steps_stay_whole_and_a_further_fix_that_is_not_written_is_named(tmp_path):
    assessment = SimulatedAssessment(tmp_path).play("power-cut", lost=(3, 5), down_s=8)
    steps = [Step("exec", "Prepare", ("db",), ("echo", "a long word; " * 20)), Step("up", "Start")]
    assessment.record.override = Override("fix.yaml", unapplied={"Set that too": "it is stored"}, steps=steps, compose=["docker-compose"])
    report = make_report(finish(assessment))
    assert all(text in dict(report.list_parts())["further fix"] for text in ("Set that too", "it is stored"))
    (line,) = (line for line in report.format_summary() if "exec" in line)
    assert shlex.split(line) == ["compose", "exec", "-T", "db", *steps[0].arguments, "&&"]


@pytest.mark.parametrize("has_history", [True, False])
def test_the_page_begins_with_the_table_and_keeps_names_as_text(tmp_path, has_history):
    assessment = SimulatedAssessment(tmp_path, AssessedService(HOSTILE_TEXT, "Redis", 3)).play("power-cut", HOSTILE_TEXT, lost=(3, 5))
    report = make_report(finish(assessment))
    if not has_history:
        shutil.rmtree(assessment.folder / "parts")
    page = report.render_page()
    assert page.partition("<main>")[2].lstrip().startswith('<section class="card" id="assessment">')
    assert ('id="timeline"' in page) == has_history
    assert "<img src=x" not in page and "\x1b" not in report.format_run(in_full=True)


@pytest.mark.parametrize("url", ["/", "/run/{0}", "/compare?run={0}&run={0}"])
def test_serve_shows_the_whole_assessment(weak, url):
    body = get(weak.folder.parent, url.format(weak.folder.name))
    assert make_report(weak.results).describe_headline() in body.decode()


def test_a_remark_on_valid_rows_is_shown_once(tmp_path):
    assessment = SimulatedAssessment(tmp_path).play("primary-stop").play("primary-kill")
    for name, part in assessment.parts.items():
        part.set_reasons(Reason("application-restarted", "api restarted by itself", name))
    results = finish(assessment)
    assert "".join(text for _, text in make_report(results).list_parts()).count("api restarted by itself") == 1
    assert results.valid is True and "application-restarted" in {reason.code for reason in results.reasons}


def test_a_server_that_docker_would_not_start_has_not_simply_recovered(tmp_path):
    assessment = SimulatedAssessment(tmp_path).play("primary-kill", down_s=8).play("power-cut", down_s=8)
    for own in assessment.parts.values():
        own.nodes = {node: f"db{node[1]}" for node in ("n1", "n2", "n3")}
        own.left_down, own.cures = ["db1"], [Fix("db1 has no restart policy", "Set restart")]
    results = finish(assessment)
    assert results.valid is True
    assert [row.stays_down for row in results.assessment] == [True, False]  # the other two might serve after a power cut
    kill, power_cut = (format_progress(results, part) for part in assessment.record.parts)
    assert STAYS_DOWN in kill and STAYS_DOWN not in power_cut
    assert BY_HAND in kill and BY_HAND in power_cut
    report = make_report(results)
    assert STAYS_DOWN in report.describe_headline() and report.format_run().count("Set restart") == 1


def test_two_primaries_and_stale_reads_are_in_the_row_and_in_its_results(tmp_path):
    assessment = SimulatedAssessment(tmp_path).play("primary-kill").play("primary-isolation")
    _, split = assessment.parts.values()
    split.several_primaries = [Primaries(["n1", "n2"], 5.0, 9.5), Primaries(["n1", "n2"], 11.0, 14.0)]
    split.staleness = Staleness(reads=90, stale=12, max_s=3.2)
    results = finish(assessment)
    rows = json.loads(results.to_json())["assessment"]
    assert [(row["two_primaries_s"], row["stale_reads"], row["stale_s"]) for row in rows] == [(0, None, None), (7.5, 12, 3.2)]
    for width in (58, 90, 116, 200):
        lines = format_table(results, width)
        assert max(map(len, lines)) <= width
        assert "primaries" in " ".join(lines)
    assert {"7.5", "3.2"} <= set(dict(make_report(results).list_parts())["more figures"].split())


def test_a_risk_that_no_row_provokes_is_said_once(tmp_path):
    assessment = SimulatedAssessment(tmp_path).play("primary-stop").play("primary-kill")
    for used, own in enumerate(assessment.parts.values()):
        own.standing_risks = [Fix(f"it evicts keys, and uses {used} MB", "Set noeviction")]
    results = finish(assessment)
    assert (results.valid, len(results.standing_risks)) == (True, 1)
    assert make_report(results).format_run().count("Set noeviction") == 1


@pytest.mark.costly
def test_the_headline_names_what_the_verdict_assumes_of_clients(tmp_path):
    assessment = SimulatedAssessment(tmp_path)
    for failure in ("replica-restart", "power-cut"):
        assessment.play(failure, run=simulate_failure(failure).emit(1, "client-assumptions", settings=["acks=all"]))
    results = finish(assessment)
    report = make_report(results)
    assert report.describe_headline().count("acks=all") == 1
    assert "acks=all" in report.render_page().partition("</h1>")[0].rpartition("<h1>")[2]
    for part in results.parts.values():
        assert part.tested["assumes"] == ["acks=all"]
        assert "acks=all" in dict(make_report(part).list_parts())["assumes"]


def test_the_verdict_says_once_what_the_copy_lacks(tmp_path):
    notes = ("/shop/db-files starts empty", "updater is left out")
    spec = SimpleNamespace(attach=SimpleNamespace(copy=Copy("abc123", "sb-abc123", "compose.json", notes=notes)), emit=Mock())
    emit_origin(Mock(), spec, "db")
    event, fields = to_pair(*spec.emit.call_args.args)
    assessment = SimulatedAssessment(tmp_path)
    for failure in ("replica-restart", "power-cut"):
        assessment.play(failure, run=simulate_failure(failure).emit(0, event, **fields))
    results = finish(assessment)
    verdict = " ".join(make_report(results).format_run().split())
    assert results.valid is True
    assert [verdict.count(note) for note in notes] == [1, 1]


@pytest.mark.parametrize(("workload", "is_blamed"), [("list-append", True), ("set", False)])
def test_unmeasured_reads_are_blamed_on_the_workload_only_if_it_cannot_measure_them(tmp_path, workload, is_blamed):
    results = finish(SimulatedAssessment(tmp_path).play("primary-stop"))
    results.parts[results.assessment[0].part].tested["workload"] = workload
    gaps = [line for _, lines in describe_scope(results) for line in lines if "stale reads" in line]
    assert [workload in line for line in gaps] == [is_blamed]
