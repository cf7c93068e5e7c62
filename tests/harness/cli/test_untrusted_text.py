"""Text from a history or run cannot inject commands, and deeply nested files give an error instead of a traceback."""

import re

import pytest

from splitbrain.harness.cli.app import main
from tests.harness.foreign import write_run, write_verdict

COMMAND = re.compile(r"^\s*::(?!(error|warning) title=Splitbrain::)|##\[|[\x1b\r\u202e]", re.MULTILINE)
DEEP = {"arrays": f"x = {'[' * 3000}{']' * 3000}", "tables": f"x = {'{a=' * 3000}1{'}' * 3000}", "keys": f"{'a.' * 3000}a = 1"}


@pytest.mark.slow
@pytest.mark.parametrize("text", ["a\n::warning::b\n", "a\r::add-mask::b\x1b[2J\u202e", "a ##[error]b", "a" + " ::notice::b" * 40])
@pytest.mark.parametrize("words", [["check"], ["check", "--details"], ["explain"], ["show", "--details"]])
def test_keys_nodes_and_errors_cannot_inject_ci_commands(tmp_path, capsys, monkeypatch, words, text):
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", str(tmp_path / "summary.md"))
    run = write_run(tmp_path / "run", key=text, node=text, error=text)
    assert main([*words, str(run)]) == 1
    said = "".join(capsys.readouterr())
    assert not COMMAND.search(said)
    if "\n" in text and words != ["check"]:
        assert "key a\\n::warning::b\\n" in said


@pytest.mark.parametrize("deep", DEEP)
def test_deeply_nested_plans_and_schedules_are_refused(tmp_path, capsys, deep):
    run = write_run(tmp_path / "run", f'target = "etcd"\n[target_options]\n{DEEP[deep]}\n')
    (tmp_path / "faults.toml").write_text(f"[[line]]\n{DEEP[deep]}\n")
    for words in (["run", run / "plan.toml"], ["check", run], ["run", "quorum_store", "--schedule", tmp_path / "faults.toml"]):
        assert main([*map(str, words)]) == 254
        assert "is nested too deeply" in capsys.readouterr().err


@pytest.mark.costly
@pytest.mark.parametrize("depth", [500, 100_000])
@pytest.mark.parametrize("file", ["results.json", "events.jsonl", "checks.json"])
def test_deeply_nested_json_in_a_run_counts_as_damaged(tmp_path, capsys, file, depth):
    run = write_run(tmp_path / "store" / "run", 'target = "gone.py"\nworkload = "register"\n')
    write_verdict(run)
    with (run / file).open("a" if file == "events.jsonl" else "w") as stream:
        stream.write(f'{{"time": 1, "event": "cluster", "coverage": {{"x": {"[" * depth}{"]" * depth}}}}}\n')
    assert [main([verb, str(run)]) for verb in ("check", "show")] == [1, 1]
    assert main(["list", "runs", "--store", str(run.parent)]) == 0


@pytest.mark.parametrize("event", ['"nodes"', '"nodes", "nodes": 3', '"phase"', '"faults", "faults": []'])
def test_an_event_without_its_fields_counts_as_damaged(tmp_path, event):
    run = write_run(tmp_path / "run")
    (run / "events.jsonl").write_text(f'{{"time": 0, "event": {event}}}\n' + (run / "events.jsonl").read_text())
    assert main(["check", str(run)]) == 1
