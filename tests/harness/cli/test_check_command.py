"""`splitbrain check` as a user calls it: exit codes, JSON output, the fields of results.json, and paths that are not histories."""

import json
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest

from splitbrain.__main__ import guarded
from testkit.harness.stored_runs import write_stored_run
from tests.harness.scripted_runs import run_cli

TOP = Path(__file__).resolve().parents[3]
VALID = [(0, "invoke", "write", 1), (0, "ok", "write", 1), (0, "invoke", "read", None), (0, "ok", "read", 1)]
STALE = [*VALID[:2], (0, "invoke", "write", 2), (0, "ok", "write", 2), (0, "invoke", "read", None), (0, "ok", "read", 1)]
LOST = [(0, "invoke", "add", 1), (0, "ok", "add", 1), (0, "invoke", "read", None), (0, "ok", "read", [])]
UNREAD = [(0, "invoke", "add", 1), (0, "ok", "add", 1)]
FIELDS = {
    "assessment",
    "assessed",
    "parts",
    "schema",
    "path",
    "valid",
    "reason",
    "error",
    "checkers",
    "anomalies",
    "counts",
    "expected",
    "not",
    "holds",
}
FIELDS |= {"broken", "at_end", "example", "coverage", "convergence", "final_reads", "nodes", "notes", "versions", "known", "tested", "seed"}
FIELDS |= {"left_behind", "cut_short", "several_primaries", "warnings", "rules", "meanings", "guess"}
FIELDS |= {"availability", "new_lines", "rate", "fixes", "reasons", "incomplete", "services", "unreached", "broken_containers"}
FIELDS |= {"staleness", "left_down", "stays_down", "cures", "standing_risks", "rulings"}


def splitbrain(*arguments):
    command = [sys.executable, "-P", "-m", "splitbrain", *map(str, arguments)]
    return subprocess.run(command, cwd=TOP, capture_output=True, text=True, timeout=60)


@pytest.fixture
def check(capsys):
    """Return a function that checks in this process, and returns the exit code, stdout and stderr."""
    return partial(run_cli, capsys, "check")


@pytest.fixture
def files(tmp_path):
    """Return one history file for each outcome, by name."""

    def write(name, ops):
        path = tmp_path / f"{name}.jsonl"
        lines = [{"index": i, "time": i, "process": p, "type": t, "f": f, "value": v} for i, (p, t, f, v) in enumerate(ops)]
        path.write_text("".join(json.dumps(line) + "\n" for line in lines))
        return path

    (tmp_path / "unreadable.jsonl").write_text('{"index": 0, "type": "invoke"\n{"no": "history"}\n')
    return {
        "valid": write("valid", VALID),
        "invalid": write("invalid", STALE),
        "lost": write("lost", LOST),
        "unknown": write("unknown", UNREAD),
        "unreadable": tmp_path / "unreadable.jsonl",
        "missing": tmp_path / "missing.jsonl",
    }


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "code", "says"),
    [
        ("valid", 0, "VALID"),
        ("invalid", 1, "INVALID"),
        ("lost", 1, "lost-write"),
        ("unknown", 2, "UNKNOWN"),
        ("unreadable", 254, "line 1"),
        ("missing", 254, "cannot be read"),
    ],
)
def test_exit_code_reflects_verdict(files, name, code, says):
    ended = splitbrain("check", files[name])
    assert (ended.returncode, "Traceback" in ended.stderr) == (code, False), ended.stderr
    assert says in (ended.stderr if code == 254 else ended.stdout)
    assert str(files[name]) in ended.stdout + ended.stderr
    assert ("hint:" in ended.stderr) == (code == 254)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("given", "code"),
    [
        (["valid", "valid"], 0),
        (["unknown", "valid"], 2),
        (["invalid", "unknown", "valid"], 1),
        (["unreadable", "invalid", "valid"], 254),
    ],
)
def test_several_paths_give_worst_exit_code_and_one_json_line_each(files, given, code):
    ended = splitbrain("check", *(files[name] for name in given), "--json")
    objects = [json.loads(line) for line in ended.stdout.splitlines()]
    assert ended.returncode == code
    assert [found["path"] for found in objects] == [str(files[name]) for name in given]
    by_name = {"valid": True, "unknown": "unknown", "invalid": False, "unreadable": None}
    assert [found["valid"] for found in objects] == [by_name[name] for name in given]


@pytest.mark.costly
def test_json_has_documented_fields(files):
    ended = splitbrain("check", files["lost"], files["unreadable"], "--json")
    found, error = (json.loads(line) for line in ended.stdout.splitlines())
    assert set(found) == FIELDS
    documented = (TOP / "docs" / "reference/result-fields.md").read_text()
    assert all(f"`{field}`" in documented for field in FIELDS)
    assert (found["schema"], found["expected"], found["counts"], found["not"]) == (1, "linearizable", {"lost-write": 1}, ["linearizable"])
    facts = {"reads": 1, "elements": 1, "known": 1, "seen": 0, "lost": 1, "stale": 0, "never_read": 0}
    facts["adds"] = {"ok": 1, "fail": 0, "info": 0}
    assert found["checkers"]["set-full"] == {"valid": False, "counts": {"lost-write": 1}, "facts": facts}
    assert found["checkers"]["stats"]["facts"]["ops"] == 2
    (anomaly,) = found["anomalies"]
    assert set(anomaly) <= {"type", "kind", "key", "message", "ops", "rules_out", "witness", "faults"}
    assert (anomaly["type"], anomaly["ops"], anomaly["witness"]["element"]) == ("lost-write", [0, 1, 2, 3], 1)
    assert set(error) == {"schema", "path", "valid", "error"}
    assert (error["schema"], error["valid"], error["path"]) == (1, None, str(files["unreadable"]))
    assert "hint:" in error["error"]


def test_unrecognised_ops_require_as_option(tmp_path, files, check):
    path = tmp_path / "odd.jsonl"
    path.write_text('{"type":"invoke","f":"frobnicate","process":0}\n{"type":"ok","f":"frobnicate","process":0}\n')
    code, _, err = check(path)
    assert code == 254 and "--as" in err
    assert check(files["valid"], "--as", "nonsense")[0] == 254
    assert check(files["valid"], "--as", "set")[0] == 2  # sets have no op `write`


def test_weaker_model_allows_but_reports_stale_read(tmp_path, check):
    path = tmp_path / "stale.jsonl"
    reads = [(1, "invoke", "read", None), (1, "ok", "read", []), (1, "invoke", "read", None), (1, "ok", "read", [1])]
    path.write_text("".join(json.dumps({"process": p, "type": t, "f": f, "value": v}) + "\n" for p, t, f, v in [*UNREAD, *reads]))
    assert check(path)[0] == 1
    code, out, _ = check(path, "--consistency", "sequential")
    assert code == 0 and "stale-read ×1" in out
    own = path.with_name("own.jsonl")  # the weaker model still forbids a client to miss its own add
    ops = [*LOST, (0, "invoke", "read", None), (0, "ok", "read", [1])]
    own.write_text("".join(json.dumps({"process": p, "type": t, "f": f, "value": v}) + "\n" for p, t, f, v in ops))
    assert check(own, "--consistency", "sequential")[0] == 1


@pytest.mark.costly
def test_stored_run_can_be_given_by_name(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    run = write_stored_run(tmp_path / "store" / "20260101T000000-x-abcdef", 400)
    (tmp_path / "store" / "latest").symlink_to(run.name)
    assert guarded(["check", "latest"]) == guarded(["check", run.name]) == guarded(["check", str(run)]) != 254
    assert guarded(["explain", "latest"]) != 254 and guarded(["convert", "latest", "latest.edn"]) == 0
    assert guarded(["check", "late"]) == 254
    capsys.readouterr()
