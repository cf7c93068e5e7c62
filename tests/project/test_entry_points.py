"""Checkers, formats and panels that another package registers by an entry point work like built-in ones."""

import json
import os
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from testkit.harness.stored_runs import write_stored_run

TOP = Path(__file__).parents[2]
LOG = TOP / "examples" / "extend" / "client.log"

CHECKER = """
import splitbrain as sb

MODELS = {"tickets": sb.Model("", [sb.CheckerSpec("one-ticket-each")], own=frozenset({"draw"}))}
REPORT = lambda facts, in_full: [f"{facts['people']} people drew a ticket"]


class OneTicketEach(sb.Invariant):
    name, anomalies = "one-ticket-each", {"drawn-twice": ()}
    shrinks_like = "unique-ids"

    def broken(self, acts, context):
        drawn = {}
        for act in acts:
            if act.ok and (first := drawn.setdefault(act.given, act)) is not act:
                yield sb.Anomaly("drawn-twice", f"ticket {act.given} was drawn twice", first.ops + act.ops)

    def facts(self, acts):
        return {"people": len({act.process for act in acts})}
"""


@pytest.fixture
def site(tmp_path):
    """Return a site-packages folder with one third-party package."""
    (tmp_path / "tickets.py").write_text(CHECKER)
    (tmp_path / "tickets-1.dist-info").mkdir()
    (tmp_path / "tickets-1.dist-info" / "METADATA").write_text("Name: tickets\nVersion: 1\n")
    (tmp_path / "tickets-1.dist-info" / "entry_points.txt").write_text("[splitbrain.checkers]\none-ticket-each = tickets:OneTicketEach\n")
    return tmp_path


def register(site, group, line):
    """Add an entry point to the package."""
    with (site / "tickets-1.dist-info" / "entry_points.txt").open("a") as file:
        file.write(f"[splitbrain.{group}]\n{line}\n")


def splitbrain(site, *arguments):
    command = [sys.executable, "-P", "-m", "splitbrain", *map(str, arguments)]
    return subprocess.run(command, env=os.environ | {"PYTHONPATH": str(site)}, capture_output=True, text=True, timeout=60)


def test_a_checker_of_another_package_recognises_its_histories(site):
    drawn = [(who, type_, ticket if type_ == "ok" else None) for who, ticket in enumerate((7, 8, 9, 7)) for type_ in ("invoke", "ok")]
    file = site / "tickets.jsonl"
    file.write_text("\n".join(json.dumps({"process": who, "type": type_, "f": "draw", "value": value}) for who, type_, value in drawn))
    done = splitbrain(site, "check", file, "--details")
    assert (done.returncode, done.stderr) == (1, "")
    assert "ticket 7 was drawn twice" in done.stdout
    assert "\n  4 people drew a ticket\n" in done.stdout
    assert "tickets" in splitbrain(site, "list", "models").stdout
    shrunk = splitbrain(site, "explain", file, "--minimize", "--out", site / "less.jsonl")
    assert "2 of 4 operations, still drawn-twice" in shrunk.stdout


@pytest.mark.costly
def test_broken_package_does_not_affect_other_checkers(site):
    (site / "tickets.py").write_text("import a_library_that_is_not_there\n")
    file = site / "register.jsonl"
    calls = [(type_, f) for f in ("write", "read") for type_ in ("invoke", "ok")]
    file.write_text("\n".join(json.dumps({"process": 0, "type": type_, "f": f, "value": 1}) for type_, f in calls))
    done = splitbrain(site, "check", file)
    assert (done.returncode, done.stderr) == (0, "")
    listed = splitbrain(site, "list", "checkers")
    assert (listed.returncode, listed.stderr) == (0, "")
    assert "one-ticket-each" in listed.stdout and "a_library_that_is_not_there" in listed.stdout
    asked = splitbrain(site, "check", file, "--as", "one-ticket-each")
    assert (asked.returncode, asked.stdout) == (254, "")
    assert "one-ticket-each of the package tickets cannot be loaded" in asked.stderr


@pytest.mark.costly
def test_a_format_of_another_package_recognises_its_files(site):
    (site / "client_log.py").write_text((TOP / "examples" / "extend" / "client_log.py").read_text())
    assert splitbrain(site, "check", LOG).returncode == 254
    register(site, "formats", "client-log = client_log:ClientLog")
    done = splitbrain(site, "check", LOG)
    assert (done.returncode, done.stderr) == (1, "")
    assert "process 2 read 5" in done.stdout
    assert "client-log" in splitbrain(site, "list", "formats").stdout
    assert splitbrain(site, "check", LOG, "--format", "client-log").stdout == done.stdout


@pytest.mark.costly
def test_broken_format_does_not_affect_other_formats(site):
    register(site, "formats", "broken = not_there:Broken")
    file = site / "one.jsonl"
    file.write_text('{"process":0,"type":"invoke","f":"write","value":1}\n{"process":0,"type":"ok","f":"write","value":1}\n')
    assert splitbrain(site, "check", file).stderr == ""
    named = splitbrain(site, "check", file, "--format", "broken")
    assert named.returncode == 254
    assert "broken of the package tickets cannot be loaded: ModuleNotFoundError: No module named 'not_there'" in named.stderr


@pytest.mark.slow
def test_a_panel_of_another_package_is_shown(site, tmp_path):
    (site / "pending.py").write_text(
        "import splitbrain as sb\n\n"
        "def panel(run):\n"
        "    seen = [(event['time'] / 1e9, event['pending']) for event in run.events if event['event'] == 'pending']\n"
        "    if seen:\n"
        "        most = max(count for _, count in seen)\n"
        "        yield sb.Panel('Pending writes', [f'{most} writes were pending at most'], plot={'pending': seen}, unit='writes')\n"
    )
    (site / "phases.py").write_text((TOP / "examples" / "extend" / "phases.py").read_text())
    register(site, "panels", "pending = pending:panel\nphases = phases:panel")
    folder = write_stored_run(tmp_path / "store" / "20260101T000000-x-abcdef", 400)
    with (folder / "events.jsonl").open("a") as file:
        file.writelines(json.dumps({"time": time * 10**9, "event": "pending", "pending": time}) + "\n" for time in (3, 9))
    shown = splitbrain(site, "show", folder, "--details")
    assert "\n  9 writes were pending at most\n" in shown.stdout, shown.stderr
    assert "\n  phases: " in shown.stdout
    assert splitbrain(site, "open", folder).returncode == 0
    assert "Pending writes, writes" in (folder / "report.html").read_text()


def test_a_package_in_a_zip_file_is_found(site):
    with zipfile.ZipFile(site / "tickets.zip", "w") as archive:
        for path in (site / "tickets-1.dist-info").iterdir():
            archive.write(path, path.relative_to(site))
    assert "one-ticket-each" in splitbrain(site / "tickets.zip", "list").stdout


def test_checking_a_file_does_not_import_what_only_runs_and_details_need():
    program = "import sys; from splitbrain.__main__ import guarded; guarded(sys.argv[1:]); print(*sys.modules)"
    lines = [json.dumps({"process": 0, "type": type_, "f": f, "value": 1}) for f in ("write", "read") for type_ in ("invoke", "ok")]
    command = [sys.executable, "-P", "-c", program, "check", "/dev/stdin"]
    words = set(subprocess.run(command, input="\n".join(lines), capture_output=True, text=True, check=True).stdout.split())
    assert not words & {"numpy", "llvmlite", "splitbrain.harness.store.plan", "splitbrain.harness.report.text"}
