"""Using Splitbrain in a project's own tests: runs from pytest and from Python, and reports for CI servers."""

import contextlib
import json
import os
import signal
import subprocess
import sys
import threading
from xml.etree import ElementTree

import pytest

import splitbrain as sb
from splitbrain.__main__ import guarded
from splitbrain.harness.store.events import read_events
from splitbrain.harness.testing.compose import ComposeProjects
from testkit.harness.stored_runs import write_stored_run
from tests.harness.junit_rules import find_violations
from tests.harness.runs import find_only_run, read_phases, wait_for_phase

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

FORGETFUL = """
import splitbrain as sb

class Client:
    def __init__(self, access):
        self.keeps = access.options["keeps"]
        self.file = access.site.data(access.node) + "/elements"
    async def open(self): open(self.file, "a").close()
    def close(self): pass
    async def add(self, name, element, ext=None):
        if self.keeps or element % 2:
            with open(self.file, "a") as file: file.write(f"{name} {element}\\n")
    async def elements(self, name, ext=None):
        return [int(line.split()[1]) for line in open(self.file) if line.split()[0] == str(name)]

class Forgetful(sb.Target):
    name, title, workloads = "forgetful", "keeps every second element", ("set",)
    options = {"keeps": sb.Option(False, "keep all")}
    def recipe(self): return sb.Recipe()
    def service(self, node, site): return sb.Service(["sleep", "600"])
    async def ready(self, access): return None
    def client_class(self): return Client
"""
TESTS = """
import pytest

@pytest.mark.parametrize("keeps", [True, False])
def test_nothing_is_lost(splitbrain_run, keeps):
    assert splitbrain_run("forgetful.py", nodes=1, healthy=0.5, time_limit=1, seed=7, junit=f"{keeps}.xml", options={"keeps": keeps}).valid

def test_another():
    pass
"""


@pytest.mark.slow
def test_a_failing_test_shows_the_verdict_and_how_to_see_it_again(tmp_path):
    (tmp_path / "forgetful.py").write_text(FORGETFUL)
    (tmp_path / "test_ours.py").write_text(TESTS)
    for name in ("harness", "targets", "workloads"):  # a project may have packages of these names
        (tmp_path / name).mkdir()
        (tmp_path / name / "__init__.py").write_text("raise SystemExit('this is not for Splitbrain')\n")
    command = [sys.executable, "-m", "pytest", "-q", "-n", "2", "-m", "splitbrain", "--splitbrain-store", "runs", "--junitxml", "junit.xml"]
    env = {**os.environ, "GITHUB_ACTIONS": "true", "GITHUB_STEP_SUMMARY": "summary.md"}
    done = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True, timeout=120)
    assert "1 failed, 1 passed" in done.stdout, done.stdout + done.stderr
    assert "\n::error file=test_ours.py,line=6,title=Splitbrain::INVALID: " in done.stdout
    assert (tmp_path / "summary.md").read_text().count("VALID  ") == 2
    shown = done.stdout.partition("Splitbrain's verdict")[2]
    assert "acknowledged adds" in shown and "splitbrain run runs/" in shown
    assert "are lost: missing from the final read on n1 (lost-write)" in " ".join(shown.split())
    assert "] - INVALID: " in done.stdout
    (case,) = [case for case in ElementTree.parse(tmp_path / "junit.xml").getroot().iter("testcase") if len(case)]
    assert case[0].get("message").startswith("INVALID: ") and "splitbrain run runs/" in case[0].text
    assert len(list((tmp_path / "runs").glob("2*/report.html"))) == 2
    _, second = sorted((path / "plan.toml").stat().st_mtime for path in (tmp_path / "runs").glob("2*"))
    assert second > min((path / "results.json").stat().st_mtime for path in (tmp_path / "runs").glob("2*"))  # one after the other
    assert "<failure " in (tmp_path / "False.xml").read_text() and "<failure " not in (tmp_path / "True.xml").read_text()


def make_set_history(*reads):
    """Return a history in which an element is added and acknowledged, followed by reads with these results."""
    rows = [("invoke", "add", 1), ("ok", "add", 1)]
    for read in reads:
        rows += [("invoke", "read", None), ("ok", "read", read)]
    return [{"process": 0, "type": type_, "f": f, "value": value} for type_, f, value in rows]


def test_histories_are_checked_from_python():
    assert sb.check(make_set_history([1])).valid
    lost = sb.check([sb.Op(index, index, 0, op["type"], op["f"], op["value"]) for index, op in enumerate(make_set_history([], []))])
    assert not lost.valid and not lost.unknown and "acknowledged add" in str(lost) and lost.results.broken == ["lost-write"]
    nothing = sb.check(make_set_history())
    assert nothing.unknown and not nothing.valid and sb.check(make_set_history(), allow_unknown=True).valid
    assert not nothing.invalid and sb.check("examples/write-skew.edn").invalid
    assert repr(nothing).startswith("<UNKNOWN: ") and nothing.results.reason[:20] in repr(nothing)
    with pytest.raises(sb.UsageError, match="the history"):
        sb.check([{"process": 0, "type": "invoke", "f": "acquire"}, {"process": 0, "type": "ok", "f": "acquire"}])


@pytest.mark.slow
def test_run_that_cannot_start_raises_setup_error_with_a_hint(tmp_path):
    with pytest.raises(sb.SetupError, match="hint:"):
        sb.run("nosuch", store=tmp_path / "store", time_limit=1)
    with pytest.raises(sb.SetupError, match=r"^no such option"):
        sb.run("quorum_store", timelimit=1)


@pytest.mark.slow
def test_junit_and_github_reports_are_written(tmp_path, monkeypatch, capsys):
    good, bad = tmp_path / "good.jsonl", write_stored_run(tmp_path / "20260101T000000-x-abcdef", 400)
    good.write_text("".join(json.dumps(op) + "\n" for op in make_set_history([1])))
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", str(tmp_path / "summary.md"))
    paths = [str(good), str(bad), str(tmp_path / "no")]
    assert guarded(["check", *paths, "--junit", str(tmp_path / "junit.xml")]) == 254
    assert not find_violations(tmp_path / "junit.xml")
    (suite,) = ElementTree.parse(tmp_path / "junit.xml").getroot()
    assert (suite.get("tests"), suite.get("failures"), suite.get("errors")) == ("3", "1", "1")
    assert [[child.tag for child in case] for case in suite] == [["system-out"], ["failure"], ["error"]]
    assert "a read returned a value that had already been overwritten" in suite[1][0].get("message")
    out = capsys.readouterr().out
    assert "::error title=Splitbrain::" in out and "::warning title=Splitbrain::" in out and out.count("::error") == 1
    assert (tmp_path / "summary.md").read_text().count("```") == 6
    assert guarded(["check", *paths, "--json"]) == 254
    assert all(line.startswith("{") for line in capsys.readouterr().out.splitlines())


def test_run_without_a_verdict_is_reported_to_ci(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    asked = ["run", "nosuch.py", "--workload", "set", "--nemesis", "kill,pause", "--store", str(tmp_path / "store")]
    assert guarded([*asked, "--junit", str(tmp_path / "junit.xml")]) == 254
    assert not find_violations(tmp_path / "junit.xml")
    (case,) = ElementTree.parse(tmp_path / "junit.xml").getroot()[0]
    assert case.get("name") == "nosuch.py set (kill, pause)"
    assert "nosuch.py" in case[0].get("message") and "hint:" in case[0].text
    assert "::warning title=Splitbrain::" in capsys.readouterr().out


def test_names_that_xml_cannot_write_are_escaped(tmp_path):
    path = tmp_path / os.fsdecode(b"a\x1b[31m\x00\xff<&>\xf0\x9f\x90\x98.jsonl".replace(b"\x00", b"\x07"))
    path.write_text("".join(json.dumps(op) + "\n" for op in make_set_history([])))
    assert guarded(["check", str(path), str(tmp_path / "\x1b"), "--junit", str(tmp_path / "junit.xml")]) == 254
    assert not find_violations(tmp_path / "junit.xml")
    names = [case.get("name") for case in ElementTree.parse(tmp_path / "junit.xml").getroot()[0]]
    assert names == [f"{tmp_path}/a\\x1b[31m\\x07\\udcff<&>\U0001f418.jsonl", f"{tmp_path}/\\x1b"]


class TooLong(Exception):
    pass


@pytest.mark.slow
def test_interrupting_a_test_interrupts_and_heals_its_run(tmp_path):
    def end(*_):
        raise TooLong

    def later():
        wait_for_phase(tmp_path / "store", "fault")
        os.kill(os.getpid(), signal.SIGUSR1)

    (tmp_path / "forgetful.py").write_text(FORGETFUL)
    before = signal.signal(signal.SIGUSR1, end)
    try:
        threading.Thread(target=later).start()
        with pytest.raises(TooLong):
            sb.run(tmp_path / "forgetful.py", nodes=1, healthy=0.5, time_limit=60, store=tmp_path / "store")
    finally:
        signal.signal(signal.SIGUSR1, before)
    events = read_events(find_only_run(tmp_path / "store") / "events.jsonl").for_users()
    assert "interrupted" in {event["event"] for event in events} and read_phases(find_only_run(tmp_path / "store"))[-1] == "end"


DOCKER = """#!/bin/sh
echo "$@" >>calls
case "$*" in *"$REFUSED"*) echo "no space left"; exit 1;; esac
"""


@pytest.mark.parametrize(("refused", "error"), [("none", ""), ("--detach", "did not come up: no space left"), ("down", "not taken down")])
def test_compose_project_is_started_once_and_removed(tmp_path, monkeypatch, refused, error):
    (tmp_path / "docker").write_text(DOCKER)
    (tmp_path / "docker").chmod(0o755)
    (tmp_path / "compose.yaml").touch()
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setenv("REFUSED", refused)
    monkeypatch.setattr("splitbrain.harness.testing.compose._await_project", lambda name: "")
    monkeypatch.chdir(tmp_path)
    projects = ComposeProjects()
    with pytest.raises(sb.SetupError, match=error) if error else contextlib.nullcontext():
        assert projects.up("compose.yaml") == projects.up(tmp_path / "compose.yaml")
        projects.down()
    calls = [call for call in (tmp_path / "calls").read_text().splitlines() if "version" not in call]
    assert [" up " in call for call in calls] == [True, False] and "down --volumes" in calls[1]
