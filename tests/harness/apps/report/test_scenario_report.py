"""The verdict, the sequence diagrams and the reports of a run of application scenarios."""

import re
from pathlib import Path
from xml.etree import ElementTree

import pytest

from splitbrain.harness.apps.report.details import draw_text_diagram
from splitbrain.harness.apps.report.facts import GUIDE, PATTERNS, sanitize_command
from splitbrain.harness.apps.report.picture import draw_sequence
from splitbrain.harness.apps.report.points import build_point_tables
from splitbrain.harness.apps.report.sequence import MAX_ROWS, build_sequence
from splitbrain.harness.apps.verdict import patterns
from splitbrain.harness.apps.verdict.verdict import check_trials
from splitbrain.harness.core.decisions.sweep import Missed
from splitbrain.harness.report.github import report_to_github
from splitbrain.harness.report.junit import write_junit
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.store.trials import Message, Point
from splitbrain.harness.testing.calls import Judged
from testkit.harness.trial_logs import (
    CHARGE,
    COMMIT,
    POP,
    PUSH,
    SELECT,
    TWICE,
    make_buggy_log,
    make_double_charge,
    make_log,
    make_trial,
    make_valid_log,
    store_log,
)

HEADLINE = '"nobody is charged twice" is broken in checkout: len(charges) = 2, len(orders) = 1'
REPLAY = "splitbrain run market.toml --compose market --trial checkout.lost-answer-4"


def report_on(log, folder="run"):
    return make_report(check_trials(log, str(folder)))


def summarize(log):
    return dict(report_on(log).list_parts())


def test_finding_has_rule_values_cause_outcomes_pattern_and_replay():
    assert list(summarize(make_log(make_double_charge(), make_trial("duplicate", charges=2))).items())[:6] == [
        ("INVALID", f"{HEADLINE}"),
        ("cause", "when the answer to [worker -> payments: POST /charges] was lost, worker sent POST /charges to payments again"),
        ("requests", "ann succeeded (201)"),
        ("evidence", "confirmed: it happened again when the trial was repeated; 1 other fault breaks it too"),
        ("pattern", "retry without an idempotency key: docs/guides/applications.md#retry-without-an-idempotency-key"),
        ("replay", REPLAY),
    ]


def test_cause_that_no_repeat_confirmed_is_called_uncertain():
    assert summarize(make_log(make_double_charge(), repeated=False))["evidence"] == "not confirmed by a repeat, so the cause is not certain"


def test_rule_that_fails_without_a_fault_says_so_first_and_has_no_pattern():
    parts = summarize(make_log(make_trial(charges=2, steps=("ann", "bob"))))
    assert parts["INVALID"].startswith(f'"{TWICE}" is broken without any fault in checkout') and "pattern" not in parts


def test_each_of_several_findings_has_a_paragraph_and_an_unbroken_command():
    head, *findings, coverage = "\n".join(report_on(make_buggy_log()).format_summary()).split("\n\n")
    assert head == f"INVALID  {HEADLINE}\n  in all        5 findings" and coverage.startswith("  tested ")
    assert [each.split()[:2] for each in findings] == [["finding", str(number)] for number in range(1, 6)]
    assert all(re.search(r"\n  replay +splitbrain run market.toml --compose market --trial \S+$", each) for each in findings)


def test_valid_verdict_counts_faults_and_lists_what_was_not_reached():
    parts = summarize(make_valid_log())
    assert parts["VALID"] == "all 3 rules held under 3 faults at 2 of 3 points"
    assert parts["faults"].startswith("3 of 4 injected and verified, at 2 of 3 points")
    assert parts["faults"].endswith(": lost-answer ×1, crash-after ×2; 1 of 4 pairs of faults (a run with a long --time-limit tries more)")
    assert parts["not reached"] == "checkout: api -> redis: LPUSH jobs (lost-request): it did not occur"


@pytest.mark.parametrize("source", ["market.toml", ""])
def test_replay_of_one_trial_does_not_read_as_a_whole_run(source):
    log = make_log(make_trial("lost-answer"), only="checkout.lost-answer-4")
    log.source = source
    parts = summarize(log)
    assert parts["VALID"] == "all 3 rules held in the trial checkout.lost-answer-4" and parts["also"] == "the other faults were not tried"
    assert parts["faults"].endswith("no other fault was tried") and parts["next step"].endswith("to try every fault")


def test_unknown_verdict_has_its_reason_the_faults_not_tried_and_a_command():
    log = make_valid_log()
    log.coverage.not_tried = [Missed(f"checkout: point {number}", "race", "the run ended first") for number in range(20)]
    parts = summarize(log)
    assert "the time limit ended the run" in parts["UNKNOWN"] and "raise --time-limit" in parts["next step"]
    assert parts["not tried"].endswith("\nand 12 more, listed in report.md")
    assert parts["run again"] == "splitbrain run market.toml --compose market"
    assert "point 19 (race): the run ended first" in report_on(log).format(in_full=True)


def test_blocked_connections_notes_leftovers_and_an_early_end_are_shown():
    log = make_log(make_double_charge())
    log.blocked, log.notes, log.left_behind = [("worker", "pay.example", 443)], ["api was not crashed"], ["api-1 is still down"]
    log.cut_short = "it was interrupted"
    parts = summarize(log)
    assert parts["blocked"] == "worker tried to connect to pay.example:443, outside the project"
    assert 'allow = ["pay.example"]' in parts["hint"]
    assert parts["note"].startswith("api was not crashed\nthe block on outside connections has ended")
    assert (parts["left behind"], parts["cut short"]) == ("api-1 is still down", "it was interrupted")


def test_builtin_check_is_a_warning_with_a_replay_and_a_hint(tmp_path):
    log = make_log(make_double_charge())
    for trial in log.trials:
        trial.deadline.broken = {}
    parts = summarize(log)
    assert parts["also"] == "1 warning from the built-in checks" and parts["replay"] == REPLAY
    assert parts["warning 1"].startswith(
        '"a request that is hit by a fault ends as if it ran once or not at all" does not hold in the scenario checkout'
    )
    assert parts["hint"].endswith('add rule."your words" = "all_or_nothing"')
    page = report_on(log, store_log(tmp_path, log)).render_page()
    assert 'id="warning-1"' in page and 'href="#warning-1"' in page and "ANSWER LOST" in page


def test_every_pattern_has_a_section_in_the_guide():
    assert set(PATTERNS) == set(re.findall(r"^    ([a-z-]+)  ", patterns.__doc__, re.MULTILINE))
    page = (Path(__file__).parents[4] / GUIDE).read_text()
    section = page.partition("\n## Common bugs\n")[2].partition("\n## ")[0]
    headings = re.findall(r"^### (.*)", section, re.MULTILINE)
    assert {f"{GUIDE}#{each.lower().replace(' ', '-')}" for each in headings} == {each.link for each in PATTERNS.values()}


@pytest.mark.parametrize(
    "command",
    ["rm -r x.toml", "splitbrain run a.toml; id", "splitbrain run a.py", "splitbrain run a.toml --allow-code x", "splitbrain run 'a", ""],
)
def test_stored_command_of_another_form_is_not_shown(command):
    results = check_trials(make_log(make_double_charge()), "run")
    results.anomalies[0].witness["replay"] = command
    assert "replay" not in dict(make_report(results).list_parts())


def test_stored_command_is_quoted_again():
    assert sanitize_command("splitbrain run a.toml --trial $(id)") == "splitbrain run a.toml --trial '$(id)'"


@pytest.mark.parametrize("damage", [{"trial": 7}, {"trial": None}, {"also": "x"}, {"rule": None}, {"trial": {"number": 1}}])
def test_damaged_witness_and_coverage_keep_the_verdict(damage, tmp_path, capsys):
    folder = store_log(tmp_path, log := make_log(make_double_charge()))
    results = check_trials(log, str(folder))
    results.anomalies[0].witness |= damage
    results.checkers["scenarios"]["facts"] = {"coverage": []}
    for text in (make_report(results).format(in_full=True), make_report(results).render_page()):
        assert TWICE in text and "details of this finding cannot be read" in text and "the stored coverage is damaged" in text
    assert capsys.readouterr().err == ""


def test_text_diagram_shows_the_lost_answer_between_the_two_requests():
    assert draw_text_diagram(make_trial("lost-answer", CHARGE, [POP, CHARGE, CHARGE])) == [
        "  time (s)  ann   api   redis  worker  payments",
        '     0.000  │────▶│     │      │       │  POST /products/7/orders {"customer": "ann"}',
        "     0.010  │     │     │─────▶│       │  BRPOP jobs",
        "     0.020  │     │     │      │──────▶│  POST /charges",
        "     0.022  │     │     │      │  ✖━━━━│  201  ◀◀ ANSWER LOST: it never reached worker",
        "     0.030  │     │     │      │──────▶│  POST /charges → 201",
        "     0.035  │◀╌╌╌╌│     │      │       │  201 (ok)",
    ]


@pytest.mark.parametrize(
    ("fault", "point", "marks"),
    [
        ("race", COMMIT, ["HELD for 0.35 s", "RELEASED"]),
        ("lost-request", PUSH, ["LOST: it never reached redis"]),
        ("lost-answer", POP, ["LOST: it never reached worker"]),
        ("duplicate", CHARGE, ["DUPLICATE"]),
        ("crash-before", PUSH, ["LOST: it never reached redis", "CRASH: api is killed and restarted"]),
        ("crash-after", COMMIT, ["ANSWER LOST: it never reached api", "CRASH: api is killed and restarted"]),
        ("crash-after", POP, ["SENT, but worker never handles it", "CRASH: worker is killed and restarted"]),
    ],
)
def test_both_diagrams_mark_each_fault(fault, point, marks):
    trial = make_trial(fault, point)
    assert [line.partition("◀◀ ")[2] for line in draw_text_diagram(trial) if "◀◀" in line] == marks
    assert [each.text for each in ElementTree.fromstring(draw_sequence(trial)).iterfind(".//text[@class='sb-kind']")] == marks


def test_a_held_message_has_a_bar_until_its_release():
    (bar,) = ElementTree.fromstring(draw_sequence(make_trial("race", COMMIT))).iterfind(".//rect[@class='sb-hold']")
    assert float(bar.get("height")) > 0


def test_answer_that_is_apart_from_its_request_names_it():
    trial = make_trial(points=[PUSH, POP])
    trial.messages[0].answered_s = 0.025
    assert [row.text for row in build_sequence(trial).rows[1:4]] == ["LPUSH jobs", "BRPOP jobs", "1 (to LPUSH jobs)"]


def test_long_trial_keeps_its_fault_and_its_step():
    trial = make_trial("lost-request", CHARGE, [SELECT] * 200 + [CHARGE])
    sequence = build_sequence(trial)
    assert len(sequence.rows) == MAX_ROWS and sequence.omitted == 203 - MAX_ROWS
    assert sequence.rows[0].source == "do.ann" and sequence.rows[-1].kind == "lost"


def test_step_and_service_of_one_name_have_two_lifelines():
    assert list(build_sequence(make_trial(points=[SELECT], steps=("api",))).lifelines.values()) == ["api", "api", "postgres"]


def test_table_has_the_outcome_of_each_fault_at_each_point():
    unverified, undecided = make_trial("lost-request", COMMIT), make_trial("lost-answer", COMMIT)
    unverified.injections[0].evidence, undecided.deadline.undecided = "", {"checkout.see.orders": "timed out"}
    log = make_log(make_double_charge(), make_trial("crash-before", CHARGE), unverified, undecided)
    log.coverage.not_tried = [Missed(f"checkout: {PUSH}", "race", "the run ended first")]
    table = build_point_tables(log, check_trials(log, "run"))["checkout"]
    assert {point: {fault: cell.text for fault, cell in row.items()} for point, row in table.items() if row} == {
        str(COMMIT): {"lost-request": "not reached", "lost-answer": "inconclusive"},
        str(PUSH): {"race": "not tried"},
        str(CHARGE): {"lost-answer": "finding 1", "crash-before": "passed"},
    }


def test_page_leads_with_the_first_diagram_and_links_every_finding(tmp_path):
    folder = store_log(tmp_path, log := make_buggy_log())
    page = report_on(log, folder).render_page()
    assert page.index("ANSWER LOST") < page.index('id="findings"') < page.index("HELD for") < page.index('<table class="points">')
    assert set(re.findall(r'href="#(.*?)"', page)) <= set(re.findall(r' id="(.*?)"', page)) and page.count("<svg") == 5


def test_text_from_the_application_stays_text(tmp_path):
    text, trial = "<img src=x>|```\x1b[2J\n::error::", make_double_charge()
    trial.messages.append(Message(Point(text, text, text), 1.0, 1.1, text))
    trial.requests[0].answer, trial.deadline.broken, trial.deadline.seen = text, {TWICE: text}, {text: text}
    log = make_log(trial)
    log.scenarios[0].points["ann"].append(Point(text, text, text))
    log.notes = log.left_behind = [text]
    folder = store_log(tmp_path, log)
    (report := report_on(log, folder)).write()
    terminal, page, markdown = report.format(True), report.render_page(), (folder / "report.md").read_text()
    assert all("\x1b" not in each and not re.search(r"^\s*::error", each, re.MULTILINE) for each in (terminal, page, markdown))
    assert "<img" not in page and "&lt;img" in page and "<svg" in page and "\n````\n" in markdown


def test_markdown_has_the_verdict_the_diagram_and_the_table(tmp_path):
    folder = store_log(tmp_path, log := make_log(make_double_charge()))
    report_on(log, folder).write()
    text = (folder / "report.md").read_text()
    assert HEADLINE in text and "ANSWER LOST" in text and "| `worker -> payments: POST /charges` |  | finding 1 |  |  |  |  |" in text


def test_junit_github_and_python_show_the_same_verdict(tmp_path, monkeypatch, capsys):
    folder = store_log(tmp_path, log := make_log(make_double_charge()))
    results = check_trials(log, str(folder))
    assert repr(Judged(results)) == f"<INVALID: {HEADLINE}>" and REPLAY in str(Judged(results))
    assert f"splitbrain run {folder}" not in str(Judged(results))
    write_junit(tmp_path / "junit.xml", [(results, 1.0)])
    failure = ElementTree.parse(tmp_path / "junit.xml").find(".//failure")
    assert (failure.get("message"), failure.get("type")) == (HEADLINE, "broken-rule") and REPLAY in failure.text
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", str(tmp_path / "summary.md"))
    report_to_github([results])
    assert (
        capsys.readouterr().out == f"::error title=Splitbrain::{folder}: {HEADLINE}\n" and REPLAY in (tmp_path / "summary.md").read_text()
    )
