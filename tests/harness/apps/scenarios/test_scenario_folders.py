"""Every command that takes a run folder works on a run of application scenarios, or refuses it with a hint."""

import json
from pathlib import Path

import pytest

from splitbrain.harness.cli.web.listing import Listing
from testkit.harness.trial_logs import make_buggy_log, make_valid_log, store_log
from tests.harness.foreign import get
from tests.harness.scripted_runs import run_cli


@pytest.fixture
def folder(tmp_path, monkeypatch):
    for name in ("DISPLAY", "WAYLAND_DISPLAY", "GITHUB_ACTIONS"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.chdir(tmp_path)
    return store_log(Path("store"), make_buggy_log())


def test_show_adds_diagrams_only_with_details(folder, capsys):
    code, out, err = run_cli(capsys, "show", "latest")
    assert (code, err) == (1, "") and out.endswith(f"splitbrain show {folder} --details\n") and "ANSWER LOST" not in out
    assert run_cli(capsys, "show", "latest", "--details")[1].count("time (s)") == 5


@pytest.mark.parametrize("command", ["show", "check"])
def test_verdict_is_computed_from_the_trials(command, folder, capsys):
    stored = json.loads((folder / "results.json").read_text())
    (folder / "results.json").write_text("{")
    code, out, _ = run_cli(capsys, command, str(folder), "--json")
    assert (code, json.loads(out)) == (1, stored)


def test_check_points_to_the_diagrams(folder, capsys):
    assert run_cli(capsys, "check", str(folder))[1].endswith(
        "`splitbrain explain PATH` shows each finding as a sequence diagram; --details shows the whole verdict\n"
    )


def test_explain_draws_as_many_findings_as_asked(folder, capsys):
    code, out, _ = run_cli(capsys, "explain", str(folder), "--most", "2")
    assert (code, out.count("time (s)")) == (1, 2) and "3 more: --most 5 shows them all" in out


@pytest.mark.parametrize(
    ("words", "error"),
    [
        ("check RUN --as register", "checked only against its own rules"),
        ("open RUN --consistency serializable", "checked only against its own rules"),
        ("explain RUN --minimize", "--minimize does not apply"),
        ("explain RUN --dot a.dot", "--dot does not apply"),
        ("shrink RUN", "has no fault schedule to shrink"),
        ("convert RUN a.edn", "has no history to convert"),
        ("diff etcd --run RUN", "has no replicas to compare"),
    ],
)
def test_what_needs_a_history_is_refused(words, error, folder, capsys):
    code, out, err = run_cli(capsys, *words.replace("RUN", str(folder)).split())
    assert (code, out, len(err.splitlines())) == (254, "", 2) and error in err and "\nhint: " in err


def test_open_writes_the_page_into_the_folder_or_elsewhere(folder, capsys):
    assert run_cli(capsys, "open", "latest") == (0, f"{folder / 'report.html'}\n", "")
    assert run_cli(capsys, "open", "latest", "--out", "a.html")[:2] == (0, "a.html\n")
    assert "ANSWER LOST" in Path("a.html").read_text() == (folder / "report.html").read_text()


def test_damaged_trials_fail_a_check_but_not_the_stored_verdict(folder, capsys):
    (folder / "trials.json").write_text('{"source": 7}')
    code, _, err = run_cli(capsys, "check", str(folder))
    assert code == 254 and "trials.json cannot be read" in err
    assert run_cli(capsys, "open", str(folder))[0] == 0
    page = (folder / "report.html").read_text()
    assert "ANSWER LOST" in page and "the table of points failed" in page


def test_runs_are_listed_served_and_compared(folder, capsys):
    valid = store_log(Path("store"), make_valid_log(), "def456")
    assert "broken-rule ×5" in run_cli(capsys, "list", "runs")[1]
    row = next(each for each in Listing(Path("store")).rows() if each.name == valid.name)
    assert (row.target, row.workload, row.verdict) == ("market.toml", "scenarios", "valid")
    assert row.says == "all 3 rules held under 3 faults at 2 of 3 points"
    assert b"ANSWER LOST" in get(Path("store"), f"/run/{folder.name}")
    compared = get(Path("store"), f"/compare?run={folder.name}&run={valid.name}")
    assert b"5 findings" in compared and b"is broken in checkout" in compared and row.says.encode() in compared
