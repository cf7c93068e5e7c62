"""By default a verdict has a headline and about 16 lines, and `--details` has whatever that leaves out."""

import asyncio
import re
import sys
import tarfile
from pathlib import Path

import msgspec
import pytest

from splitbrain.harness.apps.verdict.verdict import check_trials
from splitbrain.harness.core.decisions.sweep import Missed
from splitbrain.harness.core.events.faults import FaultRequest, FaultsRequested
from splitbrain.harness.core.events.run import PhaseBegan
from splitbrain.harness.core.verdicts.verdict import Anomaly, Reason
from splitbrain.harness.report import summary
from splitbrain.harness.report.brief import OPTIONAL, count_rows, format_brief
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.report.summary import ALERT_LABELS
from splitbrain.harness.run.progress.live import LiveView
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results
from testkit.harness.trial_logs import make_buggy_log, make_double_charge, make_log, make_valid_log
from tests.checkers.corpora import CORPORA, MANIFEST
from tests.harness.scripted_runs import run_cli
from tests.harness.terminal import Terminal
from tests.harness.verdict_cases import assert_brief, squeeze, write_stale_read

ARCHIVES = [Path(__file__).parents[2] / "former" / "store-a617d447.tgz", *sorted(CORPORA.with_name("released").glob("runs-*.tgz"))]
MAX_TABLE_ROWS = 50  # an assessment has its table and its findings, on one screen
MAX_PART_ROWS = 18  # the long path of an assessment's part wraps in up to two commands
MAX_HISTORY_BYTES = 100_000
# Alerts are shown even beyond 16 lines. This run has four, and a fix of five lines, so only its other lines must fit.
RUN_WITH_MANY_ALERTS = "20270102T060547-api-6b4da5"


@pytest.mark.parametrize("archive", ARCHIVES, ids=lambda path: path.stem)
def test_stored_runs_of_earlier_releases(archive, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    with tarfile.open(archive) as opened:
        opened.extraction_filter = getattr(tarfile, "data_filter", None)
        opened.extractall()
    folders = [path.parent for path in Path("store").rglob("results.json") if "latest" not in path.parts]
    assert len(folders) >= 3
    for folder in folders:
        results = msgspec.json.decode(run_cli(capsys, "show", folder, "--json")[1], type=Results)
        report = make_report(results)
        lines = report.format_run().splitlines()
        if results.assessment:
            assert count_rows(lines) <= MAX_TABLE_ROWS, report.format_run()
            continue
        if "parts" in folder.parts:
            assert count_rows(lines) <= MAX_PART_ROWS, report.format_run()
            continue
        if folder.name == RUN_WITH_MANY_ALERTS:
            alerts = [line for line in lines if line.removeprefix("  ").startswith(ALERT_LABELS)]
            assert len(alerts) == 4
            lines = [line for line in lines if line not in alerts]
        assert count_rows(lines) <= 16, report.format_run()
        assert_brief(results, is_stored=False)


@pytest.mark.slow
@pytest.mark.forks
@pytest.mark.skipif(not CORPORA.is_dir(), reason="the recorded histories of others are not beside this checkout")
def test_recorded_histories_of_others(monkeypatch, capsys):
    monkeypatch.chdir(CORPORA)
    rows = [line.split("\t") for line in MANIFEST.read_text().splitlines()[1:]]
    paths = [row[0] for row in rows if row[2].isdigit() and int(row[2]) < MAX_HISTORY_BYTES and Path(row[0]).is_file()]
    checked = [msgspec.json.decode(run_cli(capsys, "check", path, "--json", "--timeout", 10)[1], type=Results) for path in paths]
    verdicts = [results for results in checked if not results.error]
    for results in verdicts:
        assert_brief(results, is_stored=False)
    assert len(verdicts) > 25 and {True, False} <= {results.valid for results in verdicts}


def test_run_shows_the_example_the_cause_and_one_command(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    write_stale_read(Path("run"))
    brief, details = assert_brief(msgspec.json.decode(run_cli(capsys, "check", "run", "--json")[1], type=Results), is_stored=False)
    assert "read: returned 1" in brief and "pause of n3" in brief and "  tested " not in brief and "  tested " in details


def test_worst_finding_is_in_full_and_each_other_has_a_line():
    brief, details = assert_brief(check_trials(make_buggy_log(), "run"))
    others = brief.partition("  also found ")[2].partition("\n  next step")[0].splitlines()
    assert len({line for line in others if " is broken when " in line}) == 4
    assert (brief.count("  replay "), details.count("  replay ")) == (1, 5)


def test_other_scenario_verdicts():
    unfinished, warned, alarming = make_valid_log(), make_log(make_double_charge()), make_buggy_log()
    unfinished.coverage.not_tried = [Missed(f"checkout: point {number}", "race", "the run ended first") for number in range(20)]
    for trial in warned.trials:
        trial.deadline.broken = {}
    alarming.blocked, alarming.left_behind = [("worker", "pay.example", 443)], ["api-1 is still down"]
    logs = (make_valid_log(), unfinished, warned, alarming)
    assert [assert_brief(check_trials(log, "run"))[0].split()[0] for log in logs] == ["VALID", "UNKNOWN", "VALID", "INVALID"]
    assert "does not hold in the scenario checkout" in " ".join(assert_brief(check_trials(warned, "run"))[0].split())


def make_results(valid, *reasons):
    results = Results(1, "x", valid)
    results.set_reasons(*reasons)
    return results


def test_many_reasons_are_counted():
    reasons = [Reason("too-few-operations", f"only {number} reads succeeded", hint="raise --rate; or wait") for number in range(40)]
    brief, _ = assert_brief(make_results("unknown", *reasons), is_stored=False)
    assert brief.startswith("UNKNOWN  only 0 reads succeeded\n") and brief.count("raise --rate; or wait") == 1
    assert len(set(re.findall(r"only \d+", brief))) + int(re.search(r"and (\d+) more in --details", brief)[1]) == len(reasons)


def test_long_example_is_shown_whole():
    message = "the beginning " + "word " * 380 + "the conclusion"
    results = Results(1, "x", False, anomalies=[Anomaly("lost-write", message)], broken=["lost-write"])
    assert squeeze(f"example {message}") in squeeze(make_report(results).format())


def test_caveats_of_a_valid_verdict_stay_beyond_16_lines():
    caveats = [f"key {number} was not checked" for number in range(30)]
    lines = make_report(make_results(True, *(Reason("not-checked", each) for each in caveats))).format().splitlines()
    assert [line[16:] for line in lines[1:]] == caveats


@pytest.mark.parametrize("width", [60, 80, 100, 120])
def test_narrow_terminal_loses_only_optional_parts_and_breaks_no_command(width):
    parts = make_report(check_trials(make_buggy_log(), "run")).list_brief_parts()
    text = "\n".join(format_brief(parts, width))
    assert dict(parts)["replay"] in text and squeeze(dict(parts)["cause"]) in squeeze(text)
    assert count_rows(text.splitlines(), width) <= 16 or not any(f"\n  {label} " in text for label in OPTIONAL["INVALID"])
    command = f"`splitbrain run {'long/' * 30} --nemesis kill`"
    assert any(command in line for line in summary.wrap_paragraph("next step", f"{'word ' * 15}{command} helps", width))


def test_long_detail_goes_below_the_headline():
    detail = "very " * 30 + "early"
    results = make_results("unknown", Reason("cut-short", "the run was cut short", detail, "wait"), Reason("other", "a; b failed"))
    parts = [("UNKNOWN", "the run was cut short"), ("detail", detail), ("also", "a; b failed"), ("next step", "wait")]
    assert make_report(results).list_brief_parts() == parts


def test_command_that_is_printed_above_the_live_view_is_not_broken(monkeypatch):
    monkeypatch.setenv("COLUMNS", "60")
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setattr(sys, "stdout", terminal := Terminal())
    line = f"  to try only this: splitbrain run --trial '{'race: accounts ' * 10}' -- COMMAND"
    view = LiveView(Plan("shop"), text_only=False)
    view.notes.append("a long note " * 10 + "and its end")

    async def show():
        async with view.display():
            print(line, file=sys.stderr)

    asyncio.run(show())
    assert line in terminal.getvalue() and "end" in terminal.getvalue()


@pytest.mark.parametrize(("nemesis", "words"), [(["kill"], "load with faults"), ([], "load")])
def test_phases_are_printed_in_words(nemesis, words, capsys):
    view = LiveView(Plan("shop", nemesis=nemesis), text_only=True)
    for phase in ("target-up", "fault"):
        view.on_event(PhaseBegan(phase))
    assert capsys.readouterr().out == f"    0.0 s  waiting for the system to be ready\n    0.0 s  {words}\n"


@pytest.mark.parametrize("faults", [{}, {"kill": FaultRequest(possible=True, why="")}])
def test_a_replay_announces_faults_only_if_it_has_some(faults, capsys):
    view = LiveView(Plan("shop", schedule="run/schedule.toml"), text_only=True)
    view.on_event(FaultsRequested(faults))
    view.on_event(PhaseBegan("fault"))
    assert ("with faults" in capsys.readouterr().out) == bool(faults)


def test_a_warning_with_a_path_stays_whole_and_the_others_wrap():
    with_path = f"{'word ' * 20}store/latest"
    first, *others = summary.wrap_paragraph("warning", f"{with_path}\n{'other ' * 30}", 80)
    assert first.endswith(with_path) and len(others) > 1 and all(len(line) <= 80 for line in others)
