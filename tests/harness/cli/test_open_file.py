"""`splitbrain open FILE` checks a history file and writes its report without touching the user's files."""

import json
import tempfile
from pathlib import Path

import pytest

from tests.harness.scripted_runs import build_lossy_set, run_cli

STALE = [(0, "write", 1), (0, "write", 2), (1, "read", 1)]
FORMATS = {
    "h.jsonl": lambda process, type_, f, value: json.dumps({"process": process, "type": type_, "f": f, "value": value}),
    "h.edn": lambda process, type_, f, value: f"{{:process {process}, :type :{type_}, :f :{f}, :value {value}}}",
    "h.log": lambda process, type_, f, value: f"INFO  jepsen.util - {process}\t:{type_}\t:{f}\t{value}",
}


@pytest.fixture(autouse=True)
def work(tmp_path, monkeypatch):
    """An empty current folder, a private temporary folder, and no browser."""
    for name in ("DISPLAY", "WAYLAND_DISPLAY"):
        monkeypatch.delenv(name, raising=False)
    for name in ("work", "temporary"):
        (tmp_path / name).mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "temporary"))
    monkeypatch.chdir(tmp_path / "work")
    return tmp_path / "work"


def write_history(name="h.jsonl"):
    Path(name).write_text("".join(FORMATS[name](p, type_, f, value) + "\n" for p, f, value in STALE for type_ in ("invoke", "ok")))
    return name


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("name", FORMATS)
def test_history_file_gets_the_page_in_a_temporary_file(name, work, capsys):
    code, out, err = run_cli(capsys, "open", write_history(name))
    page = Path(out.strip())
    assert (code, err, page.parent.name) == (0, "", "temporary") and [path.name for path in work.iterdir()] == [name]
    text = page.read_text()
    assert '<span class="invalid">INVALID</span>' in text and '<figure class="sb-picture' in text
    assert f"<code>splitbrain explain {name}</code>" in text and "splitbrain run" not in text and "plan.toml" not in text


@pytest.mark.costly
def test_jepsens_nemesis_does_not_keep_the_page_from_being_drawn(capsys):
    path = Path(write_history("h.edn"))
    path.write_text(2 * "{:process :nemesis, :type :info, :f :start-partition, :value nil}\n" + path.read_text())
    assert run_cli(capsys, "open", path, "--out", "a.html") == (0, "a.html\n", "")
    assert '<figure class="sb-picture' in Path("a.html").read_text()


@pytest.mark.costly
def test_options_reach_the_checker_and_the_suggested_commands(capsys):
    assert run_cli(capsys, "open", write_history(), "--as", "register", "--out", "a.html")[:2] == (0, "a.html\n")
    assert "<code>splitbrain explain h.jsonl --as register</code>" in Path("a.html").read_text()
    assert run_cli(capsys, "open", "h.jsonl", "--consistency", "sequential", "--out", "a.html")[0] == 0  # replaces a report
    assert '<span class="valid">VALID</span>' in Path("a.html").read_text()


@pytest.mark.slow
def test_run_checked_with_other_options_keeps_its_own_report(work, capsys):
    folder = build_lossy_set().write(work / "run")
    code, out, _ = run_cli(capsys, "open", folder, "--timeout", "60")
    assert code == 0 and "10 of 20 acknowledged adds" in Path(out.strip()).read_text() and not (folder / "report.html").exists()


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["missing.edn"], "missing.edn does not exist"),
        (["notes.txt"], "notes.txt"),
        (["h.jsonl", "--as", "regster"], "did you mean register?"),
        (["h.jsonl", "--out", "h.jsonl"], "h.jsonl exists and is not a Splitbrain report"),
        (["h.jsonl", "--out", "."], ". exists and is not a Splitbrain report"),
        (["h.jsonl", "--out", "no/a.html"], "its folder does not exist"),
    ],
)
def test_bad_input_gets_an_error_and_a_hint_and_changes_nothing(arguments, message, work, capsys):
    write_history()
    Path("notes.txt").write_text("buy milk\n")
    before = {path: path.read_bytes() for path in work.iterdir()}
    code, out, err = run_cli(capsys, "open", *arguments)
    assert (code, out) == (254, "") and message in err and "hint: " in err and "Traceback" not in err
    assert {path: path.read_bytes() for path in work.iterdir()} == before and not list(Path(tempfile.gettempdir()).iterdir())
