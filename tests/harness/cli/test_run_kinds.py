"""Each command on each of the three kinds of run, as an earlier release stored it and as this one does."""

import asyncio
import json
import re
import shutil
import tarfile
from pathlib import Path
from types import SimpleNamespace
from typing import NamedTuple
from xml.etree import ElementTree

import pytest
from rich.console import Console

import splitbrain as sb
from splitbrain.harness.check.checking import check_run
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.cli.commands import repeat_command
from splitbrain.harness.cli.stored_verdict import read_results
from splitbrain.harness.core.decisions.sweep import Case, Sweep
from splitbrain.harness.core.events.exits import UnexpectedExit
from splitbrain.harness.experiments.single_run import RunEnd
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.run.progress.live import LiveView
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.kinds import list_recordings
from splitbrain.harness.store.plan import Plan, read_plan
from splitbrain.harness.store.provenance import store_plan
from splitbrain.harness.store.runs import mark_latest
from splitbrain.harness.testing import pytest_plugin
from tests.harness.foreign import MARKER_CODE, get
from tests.harness.scripted_runs import run_cli

ARCHIVE, STORE = Path(__file__).parents[2] / "former" / "store-a617d447.tgz", Path("store")


class Stored(NamedTuple):
    """An invalid run in the archive: its anomaly, and words from its headline and from its explanation."""

    folder: Path
    anomaly: str
    headline: str
    explanation: str


HISTORY = Stored(STORE / "20261227T111859-embedded-49a584", "lost-write", "acknowledged adds", "── 1 of 1")
SCENARIOS = Stored(STORE / "20261227T114950-wallet-8a3bda", "broken-rule", "is broken in wallet", "HELD for")
SWEEP = Stored(STORE / "sweep-20261228T045145-embedded-dde3", "damaged-value", "found only the first 204", "── 1 of ")
CONFIRMING_RUN = SWEEP.folder / "20261228T045155-embedded-a1a197"


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    for name in ("DISPLAY", "WAYLAND_DISPLAY", "GITHUB_ACTIONS"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.chdir(tmp_path)
    with tarfile.open(ARCHIVE) as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall()
    for path in (each for each in STORE.rglob("*") if each.is_file()):
        path.write_bytes(path.read_bytes().replace(b"@HERE@", bytes(tmp_path)))


@pytest.fixture(params=["earlier", "current"])
def release(request):
    return request.param


@pytest.fixture(params=[HISTORY, SCENARIOS, SWEEP], ids=["history", "scenarios", "sweep"])
def run(request, release, project):
    folder = request.param.folder
    if release == "current":
        (folder / "results.json").unlink(missing_ok=True)
        case, results = check_run(folder, CheckRequest())
        make_report(results, case).write()
        assert request.param.headline in (folder / "report.md").read_text() and (folder / "results.json").is_file()
    mark_latest(folder)
    return request.param


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("command", ["show", "check"])
def test_verdict_as_text_and_as_json(run, command, capsys):
    code, out, err = run_cli(capsys, command, "latest")
    assert (code, err) == (1, "") and out.startswith("INVALID  ") and run.headline in out.splitlines()[0]
    assert len(run_cli(capsys, command, run.folder, "--details")[1]) > len(out)
    code, out, _ = run_cli(capsys, command, run.folder, "--json")
    results = json.loads(out)
    assert (code, results["valid"], results["path"], results["broken"][0]) == (1, False, str(run.folder), run.anomaly)


def test_sweep_names_the_crash_as_the_cause(capsys):
    assert "\n  cause         power cut with a torn write after write of `log`" in run_cli(capsys, "show", SWEEP.folder)[1]


@pytest.mark.costly_after(1)
def test_explain(run, capsys):
    code, out, err = run_cli(capsys, "explain", "latest")
    assert (code, err) == (1, "") and run.headline in out and run.explanation in out


@pytest.mark.slow
def test_junit_and_github(run, capsys, monkeypatch):
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", "summary.md")
    code, out, _ = run_cli(capsys, "check", run.folder, "--junit", "junit.xml")
    failure = ElementTree.parse("junit.xml").find(".//failure")
    assert code == 1 and run.headline in failure.get("message") and run.anomaly in failure.get("type")
    assert run.headline in out.partition("::error title=Splitbrain::")[2] and run.headline in Path("summary.md").read_text()


@pytest.mark.costly
def test_open_list_and_serve(run, capsys):
    assert run_cli(capsys, "open") == (0, f"{run.folder / 'report.html'}\n", "")
    page = (run.folder / "report.html").read_text()
    assert run.headline in page.partition('<h1><span class="invalid">INVALID</span>')[2].partition("</h1>")[0]
    assert 'class="card finding' in page and '<button type="button" data-copy>' in page
    assert get(STORE, f"/run/{run.folder.name}").decode() == page and get(STORE, f"/run/{run.folder.name}/zip").startswith(b"PK")
    rows = [line.split() for line in run_cli(capsys, "list", "runs")[1].splitlines()]
    assert [run.folder.name, "invalid", run.anomaly] in [row[:3] for row in rows]
    [row] = [line for line in get(STORE, "/runs.csv").decode().splitlines() if line.startswith(run.folder.name)]
    assert ",2026-12-2" in row and ",invalid," in row and run.headline in row
    assert run.headline in get(STORE, f"/compare?run={run.folder.name}&run={HISTORY.folder.name}").decode()


@pytest.mark.slow
def test_python_and_pytest_show_the_verdict(run):
    judged = sb.check(run.folder)
    assert not judged and run.headline in repr(judged) and "splitbrain show" in str(judged)
    report = SimpleNamespace(longrepr=None, sections=[])
    pytest_plugin._attach_verdict(report, judged, "")
    assert report.sections == [(pytest_plugin.TITLE, str(judged))]


@pytest.mark.costly_after(3)
def test_repeat_counts_the_anomaly_of_the_first_finding(run, capsys, monkeypatch):
    repeated, started = CONFIRMING_RUN if run is SWEEP else run.folder, []
    store_plan(read_plan(repeated / "plan.toml", locate=False), repeated / "plan.toml")  # makes it the user's own
    for name in ("run_plan", "complete_run"):
        monkeypatch.setattr(repeat_command, name, lambda what, *_: started.append(what) or RunEnd(repeated, read_results(repeated), 1))
    for name in ("notes.py", "append.py"):
        Path(name).touch()
    consent = ["--yes-outside", "--allow-faults=kill"] if run is SCENARIOS else ["--allow-code"]
    code, out, err = run_cli(capsys, "run", STORE / "latest", "--repeat", 2, *consent)
    assert code == 1 and out.startswith(f"INVALID  {run.anomaly}") and "in 2 of 2 runs" in out, err
    assert f"the runs are in {repeated / 'repeats'}" in out and len(started) == 2
    if run is SCENARIOS:
        assert read_results(repeated).anomalies[0].witness["replay"].endswith(f"--trial {started[0]._settings.only}")
    else:
        assert started[0].crash == read_plan(repeated / "plan.toml").crash != {}


@pytest.mark.parametrize("stored", [SCENARIOS, SWEEP], ids=["scenarios", "sweep"])
async def test_live_views_follow_the_faults(stored):
    for name in ("results.json", "sweep.json"):
        (stored.folder / name).unlink(missing_ok=True)
    for confirming in list_recordings(stored.folder)[1:]:
        shutil.rmtree(confirming)
    (path := list_recordings(stored.folder)[-1] / "events.jsonl").unlink(missing_ok=True)
    events, view, console, shown = EventLog(path), LiveView(Plan("shop"), text_only=True), Console(width=100), []
    events.listeners.append(view.on_event)

    async def attempt(*_):
        with console.capture() as capture:
            console.print(view.render())
        shown.append(capture.get())
        return ""

    sweep = Sweep(events.emit)
    sweep.add(Case(point, "kill", 0, None) for point in "ab")
    await sweep.run(attempt, lambda _: True)
    events.close()
    assert "0 of 2 faults tried; now kill: a" in shown[0] and "1 of 2 faults tried; now kill: b" in shown[1]
    state = json.loads(await asyncio.to_thread(get, STORE, f"/run/{stored.folder.name}/state"))
    assert state["running"] and state["phase"].startswith("2 of 2 faults tried")
    assert b'id="phase"' in await asyncio.to_thread(get, STORE, f"/run/{stored.folder.name}")


def test_live_page_of_a_sweep_says_when_it_confirms_a_finding():
    (SWEEP.folder / "sweep.json").unlink()
    assert json.loads(get(STORE, f"/run/{SWEEP.folder.name}/state"))["phase"] == "confirming a finding: end"


@pytest.mark.parametrize("says", ["n1 exited with code 1", "exited with code 1"])
def test_live_view_names_a_node_once(says):
    view = LiveView(Plan("shop"), text_only=True)
    view.on_event(UnexpectedExit("n1", says=says))
    assert list(view.notes) == ["0.0 s unexpected-exit: n1 exited with code 1"]


def test_check_of_a_sweep_withdraws_a_finding_whose_run_is_valid(capsys):
    history = CONFIRMING_RUN / "history.jsonl"
    history.write_text(re.sub(r'\{"damaged":.*?\}', "null", history.read_text()))
    code, out, _ = run_cli(capsys, "check", SWEEP.folder)
    assert code == 2 and "is valid when checked again" in out and "not confirmed" in out
    assert run_cli(capsys, "show", SWEEP.folder)[0] == 1  # the stored verdict


@pytest.mark.parametrize(("damage", "note"), [("none", ""), ("gone", "is gone"), ("link", "is gone"), ("garbled", "history.jsonl")])
def test_check_of_a_sweep_says_which_finding_it_could_not_check(damage, note, capsys):
    if damage == "garbled":
        (CONFIRMING_RUN / "history.jsonl").write_text("{]\n{]\n")
    elif damage != "none":
        moved = CONFIRMING_RUN.rename("moved").absolute()
        if damage == "link":
            CONFIRMING_RUN.symlink_to(moved)
    code, out, _ = run_cli(capsys, "check", SWEEP.folder, "--json")
    notes = [each for each in json.loads(out)["notes"] if "not checked again" in each]
    assert code == 1 and len(notes) == bool(note) and note in "".join(notes)


def test_sweeps_are_listed_in_the_order_of_time(capsys):
    shutil.copytree(HISTORY.folder, STORE / "20270101T000000-embedded-49a584")
    names = [line.split()[0] for line in run_cli(capsys, "list", "runs")[1].splitlines()[2:]]
    assert names == [HISTORY.folder.name, SCENARIOS.folder.name, SWEEP.folder.name, "20270101T000000-embedded-49a584"]


def test_moved_sweep_names_its_runs_where_they_are_now(capsys):
    SWEEP.folder.rename("moved")
    assert f"splitbrain run moved/{CONFIRMING_RUN.name}\n" in run_cli(capsys, "show", "moved")[1]


def test_page_of_a_sweep_has_each_fault_at_each_point(capsys):
    make_report(read_results(SWEEP.folder)).write()
    rows = (SWEEP.folder / "report.md").read_text().partition("### crash points")[2].splitlines()
    assert [row.partition(" | ")[2] for row in rows if "before fsync of `log`" in row] == ["passed | finding 1 |"]
    assert "| point | kill | torn |" in rows
    assert sum("not tried" in row for row in rows) == 3


@pytest.mark.parametrize("is_link", [False, True])
def test_page_of_a_sweep_has_the_picture_of_a_findings_run_unless_that_is_a_link(is_link):
    shutil.rmtree(CONFIRMING_RUN)  # its anomaly has no picture
    if is_link:
        CONFIRMING_RUN.symlink_to(HISTORY.folder.absolute())
    else:
        HISTORY.folder.rename(CONFIRMING_RUN)
    assert ("<svg" in make_report(read_results(SWEEP.folder)).render_page()) is not is_link


def test_killed_sweep_is_unknown_and_a_damaged_one_an_error(capsys):
    (SWEEP.folder / "sweep.json").write_text('{"valid": true}')
    code, _, err = run_cli(capsys, "show", SWEEP.folder)
    assert code == 254 and "sweep.json cannot be read" in err and "not checked" in run_cli(capsys, "list", "runs")[1]
    (SWEEP.folder / "sweep.json").unlink()
    code, out, _ = run_cli(capsys, "show", SWEEP.folder)
    assert code == 2 and "the sweep was killed, or is still going on" in out and not (SWEEP.folder / "results.json").exists()


def test_reading_a_foreign_sweep_executes_nothing(capsys, monkeypatch):
    monkeypatch.setenv("MARKER", "marker")
    first = list_recordings(SWEEP.folder)[0]
    (first / "events.jsonl").unlink()
    (first / "theirs.py").write_text(MARKER_CODE)
    (first / "plan.toml").write_text(f'target = "{first}/theirs.py"\n[target_options]\na = 1\n')
    assert [run_cli(capsys, command, SWEEP.folder)[0] for command in ("show", "check", "open")] == [1, 1, 0]
    assert not Path("marker").exists()


@pytest.mark.parametrize(
    ("stored", "words", "error"),
    [
        (SWEEP, "run RUN", "which `search` repeats"),
        (SWEEP, "check RUN --as register", "checked only against its own rules"),
        (SWEEP, "explain RUN --minimize", "--minimize does not apply"),
        (SWEEP, "shrink RUN", "has no fault schedule to shrink"),
        (SWEEP, "convert RUN a.edn", "has no history to convert"),
        (SCENARIOS, "run RUN --repeat 2", "is not known to be yours"),
        (SCENARIOS, "run RUN --repeat 2 --nodes 5", "--nodes does not apply"),
    ],
)
def test_what_does_not_apply_is_refused(stored, words, error, capsys):
    code, out, err = run_cli(capsys, *words.replace("RUN", str(stored.folder)).split())
    assert (code, out, len(err.splitlines())) == (254, "", 2) and error in err and "\nhint: " in err
