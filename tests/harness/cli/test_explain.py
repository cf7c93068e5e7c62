"""`splitbrain explain` shows an anomaly's message, timeline and reasons, and --minimize writes the smallest history."""

import json

import pytest

from splitbrain.harness.cli.app import main
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.history import History
from splitbrain.harness.report.explain import explain_anomaly
from testkit.harness.stored_runs import write_stored_run

STALE_READ = [  # (process, type, f, value): process 2 reads 1 after 2 was written and acknowledged; around it much that does not matter
    *((9, type_, "write", {"key": "b", "value": n}) for n in range(5) for type_ in ("invoke", "ok")),
    *((process, type_, "write", {"key": "a", "value": n}) for n, process in ((1, 0), (2, 1)) for type_ in ("invoke", "ok")),
    (2, "invoke", "read", {"key": "a", "value": None}),
    (2, "ok", "read", {"key": "a", "value": 1}),
    (3, "invoke", "read", {"key": "a", "value": None}),
]
WRITE_SKEW = [
    (0, "invoke", "txn", [["r", "x", None], ["append", "y", 1]]),
    (1, "invoke", "txn", [["r", "y", None], ["append", "x", 1]]),
    (0, "ok", "txn", [["r", "x", []], ["append", "y", 1]]),
    (1, "ok", "txn", [["r", "y", []], ["append", "x", 1]]),
    (2, "invoke", "txn", [["r", "x", None], ["r", "y", None], ["append", "z", 4]]),
    (2, "ok", "txn", [["r", "x", [1]], ["r", "y", [1]], ["append", "z", 4]]),
]
LOCK = [(0, "invoke", "acquire", None), (0, "ok", "acquire", None), (1, "invoke", "acquire", None), (1, "ok", "acquire", None)]


def write_ops(path, ops):
    lines = [{"index": i, "time": i * 10**9, "process": p, "type": t, "f": f, "value": v} for i, (p, t, f, v) in enumerate(ops)]
    path.write_text("".join(json.dumps(line) + "\n" for line in lines))
    return str(path)


def test_stale_read_has_a_message_a_timeline_and_an_op_list(tmp_path, capsys):
    assert main(["explain", write_ops(tmp_path / "h.jsonl", STALE_READ)]) == 1
    output = capsys.readouterr().out
    assert "nonlinearizable (stale-read), key a" in output
    bars = [line for line in output.splitlines() if "├" in line]
    assert [line.split("  ")[1] for line in bars] == ["process 0", "process 1", "process 2"]
    starts = [line.index("├") for line in bars]
    assert starts == sorted(set(starts)) and all(line.endswith("┤") for line in bars)
    assert "#15          15.0000 s  process 2          ok     read a: 1" in output
    assert "Models ruled out: linearizable, strict-serializable" in output


def test_dates_are_shown_as_dates(tmp_path, capsys):
    path = tmp_path / "h.jsonl"
    lines = [
        {"time": f"2026-12-30T12:00:{second:02}.3+02:00", "process": process, "type": type_, "f": f, "value": value}
        for second, (process, type_, f, value) in enumerate(STALE_READ)
    ]
    path.write_text("".join(json.dumps(line) + "\n" for line in lines))
    assert main(["explain", str(path)]) == 1
    assert "#15       2026-12-30T10:00:15.300000Z  process 2 " in capsys.readouterr().out


def test_it_says_how_to_check_a_weaker_model_if_none_is_known_to_hold(tmp_path, capsys):
    assert main(["explain", write_ops(tmp_path / "h.jsonl", STALE_READ)]) == 1
    assert capsys.readouterr().out.endswith("No weaker model is known to hold; --consistency NAME checks one.\n")


def test_cycle_is_explained_edge_by_edge(tmp_path, capsys):
    assert main(["explain", write_ops(tmp_path / "h.jsonl", WRITE_SKEW)]) == 1
    output = capsys.readouterr().out
    assert "G2-item" in output and output.count("─rw→") == 2
    assert "so T1 would have to come before itself." in output and "Strongest not violated:" in output


@pytest.mark.costly
def test_dot_option_writes_cycles_only(tmp_path, capsys):
    skew, file = write_ops(tmp_path / "h.jsonl", WRITE_SKEW), tmp_path / "cycle.dot"
    assert main(["explain", skew, "--dot", str(file)]) == 1
    assert f"{file}: 1 cycle written" in capsys.readouterr().out and 'T1:m0 -> T2:m1 [label="rw"' in file.read_text()
    assert main(["explain", skew, "--minimize", "--out", str(tmp_path / "small.jsonl"), "--dot", str(tmp_path / "small.dot")]) == 1
    assert (tmp_path / "small.dot").read_text().count("digraph") == 1
    other = tmp_path / "other.dot"
    assert main(["explain", write_ops(tmp_path / "r.jsonl", STALE_READ), "--dot", str(other)]) == 1
    assert f"{other} was not written: none of these anomalies is a cycle" in capsys.readouterr().out and not other.exists()
    assert main(["explain", skew, "--dot", str(tmp_path / "none" / "x.dot")]) == 254 and "there is no folder" in capsys.readouterr().err


def test_a_lock_held_twice_says_why_nothing_can_come_next(tmp_path, capsys):
    assert main(["explain", write_ops(tmp_path / "h.jsonl", LOCK), "--as", "mutex"]) == 1
    output = capsys.readouterr().out
    assert "Possible states before these operations:" in output
    assert any(f"Operations that could take effect next, before #{index} returns:" in output for index in (2, 3))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("ops", "left", "type_"), [(STALE_READ, 6, "nonlinearizable"), (WRITE_SKEW, 4, "G2-item"), (LOCK, 4, "nonlinearizable")]
)
def test_minimized_history_still_has_the_anomaly(tmp_path, capsys, ops, left, type_):
    model = ["--as", "mutex"] if ops is LOCK else []
    out = tmp_path / "small.jsonl"
    assert main(["explain", write_ops(tmp_path / "h.jsonl", ops), "--minimize", "--out", str(out), *model]) == 1
    output = capsys.readouterr().out
    before, after = (sum('"invoke"' in line for line in path.read_text().splitlines()) for path in (tmp_path / "h.jsonl", out))
    assert f"{out}: {after} of {before} operations, still {type_}" in output and before < len(ops)
    assert len(out.read_text().splitlines()) == left + 1  # and the header
    assert main(["check", str(out), *model]) == 1


def test_a_valid_history_needs_no_explanation(tmp_path, capsys):
    fresh = [*STALE_READ[:-2], (2, "ok", "read", {"key": "a", "value": 2})]
    assert main(["explain", write_ops(tmp_path / "h.jsonl", fresh), "--minimize"]) == 0
    assert capsys.readouterr().out.startswith("VALID")


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        (["--anomaly", "G0"], "has no anomaly 'G0'"),
        (["--out", "/no/such/folder/x.jsonl", "--minimize"], "cannot be written"),
        (["-o", "colour=blue"], "no checker of this history has an option 'colour'"),
        (["-o", "colour"], "is not key=value"),
        (["--consistency", "eventually"], "unknown consistency model"),
    ],
)
def test_usage_errors_include_a_hint(tmp_path, capsys, arguments, says):
    assert main(["explain", write_ops(tmp_path / "h.jsonl", STALE_READ), *arguments]) == 254
    output = capsys.readouterr().err
    assert says in output and "hint:" in output


def test_labels_show_argument_and_result_and_uncited_completions_are_loaded(tmp_path, capsys):
    asked = [(0, "invoke", "add", 1), (0, "ok", "add", True), (1, "invoke", "contains", 1), (1, "ok", "contains", False)]
    assert main(["explain", write_ops(tmp_path / "set.jsonl", asked)]) == 1
    output = capsys.readouterr().out
    assert "add 1 → true" in output and "contains 1 → false" in output
    history = History([Op(i, i, p, t, f, v) for i, (p, t, f, v) in enumerate([*STALE_READ[10:16], (1, "invoke", "read", None)])])
    output = explain_anomaly(Anomaly("odd", "a sentence", [0, 2, 6]), history)  # of #2 the end is in the history, of #6 it is not
    assert [line.split("├")[0].strip() for line in output.splitlines() if "├" in line and "…" not in line] == [
        "process 0  write a: 1",
        "process 1  write a: 2",
    ]
    assert sum(line.endswith("…") and "├" in line for line in output.splitlines()) == 1 and "#3 " in output


@pytest.mark.costly
def test_minimized_history_records_its_model(tmp_path, capsys):
    ops = [
        *((0, type_, "txn", [["w", "x", 1]]) for type_ in ("invoke", "ok")),
        (1, "invoke", "txn", [["r", "x", None]]),
        (1, "ok", "txn", [["r", "x", 3]]),
    ]
    out = tmp_path / "small.jsonl"
    assert main(["explain", write_ops(tmp_path / "h.jsonl", ops), "--minimize", "--out", str(out)]) == 1
    assert f"{out}: 1 of 2 operations, still garbage-read" in capsys.readouterr().out
    assert main(["check", str(out)]) == 1


@pytest.mark.costly
def test_zero_patience_writes_the_best_history_so_far(tmp_path, capsys):
    out = tmp_path / "small.jsonl"
    command = ["explain", write_ops(tmp_path / "h.jsonl", STALE_READ), "--minimize", "--out", str(out), "--patience"]
    assert main([*command, "0"]) == 1
    assert "It may shrink further" in capsys.readouterr().out and main(["check", str(out)]) == 1
    assert main([*command, "nan"]) == 254


def test_minimize_handles_a_keyed_read_that_returns_an_unkeyed_list(tmp_path, capsys):
    ops = [
        *((0, type_, "add", [0, n]) for n in range(3) for type_ in ("invoke", "ok")),
        (1, "invoke", "read", [0, None]),
        (1, "ok", "read", [[0, 0], [0, 1], [0, 5]]),
    ]
    out = tmp_path / "small.jsonl"
    assert main(["explain", write_ops(tmp_path / "h.jsonl", ops), "--minimize", "--out", str(out)]) == 1
    assert "still" in capsys.readouterr().out and main(["check", str(out)]) == 1


@pytest.mark.costly
def test_a_run_is_minimized_like_a_file(tmp_path, capsys):
    folder = write_stored_run(tmp_path / "20260101T000000-x-abcdef", 400)
    assert main(["explain", str(folder), "--minimize", "--out", str(tmp_path / "small.jsonl")]) == 1
    output = capsys.readouterr().out
    assert "still nonlinearizable" in output and "── 1 of 1" in output
    assert main(["check", str(tmp_path / "small.jsonl")]) == 1


@pytest.mark.costly
def test_minimize_writes_into_the_run_folder_by_default(tmp_path, monkeypatch):
    folder = write_stored_run(tmp_path / "20260101T000000-x-abcdef", 400)
    notes = tmp_path / "notes.txt"
    notes.write_text("mine")
    (folder / "minimal.jsonl").symlink_to(notes)
    monkeypatch.chdir(tmp_path)
    assert main(["explain", str(folder), "--minimize"]) == 1
    assert set(tmp_path.iterdir()) == {folder, notes} and notes.read_text() == "mine"
    assert main(["check", str(folder / "minimal.jsonl")]) == 1


@pytest.mark.slow
def test_minimize_of_a_read_only_run_asks_for_a_file(tmp_path, monkeypatch, capsys):
    folder = write_stored_run(tmp_path / "20260101T000000-x-abcdef", 400)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("os.access", lambda path, _mode: path != folder)  # root may write despite the mode
    assert main(["explain", str(folder), "--minimize"]) == 254
    assert "add --out minimal.jsonl" in capsys.readouterr().err
    assert main(["explain", str(folder), "--minimize", "--out", "minimal.jsonl"]) == 1
    assert main(["check", "minimal.jsonl"]) == 1


@pytest.mark.costly
def test_minimize_of_a_history_file_writes_into_the_current_folder(tmp_path, monkeypatch):
    folder = write_stored_run(tmp_path / "20260101T000000-x-abcdef", 400)
    monkeypatch.chdir(tmp_path)
    assert main(["explain", str(folder / "history.jsonl"), "--minimize"]) == 1
    assert main(["check", "history.minimal.jsonl"]) == 1


def commit(*transactions):
    ops = []
    for process, mops in enumerate(transactions):
        invoked = [[kind, key, None if kind == "r" else value] for kind, key, value in mops]
        ops += [(process, "invoke", "txn", invoked), (process, "ok", "txn", mops)]
    return ops


@pytest.mark.parametrize(("first", "expected"), [(["r", "x", []], "equal to []"), (["append", "x", 2], "ending with [2]")])
def test_an_earlier_read_determines_the_whole_list(tmp_path, capsys, first, expected):
    path = write_ops(tmp_path / "h.jsonl", commit([["append", "x", 1]], [first, ["r", "x", [1]]]))
    assert main(["explain", path, "--anomaly", "internal"]) == 1
    assert expected in " ".join(capsys.readouterr().out.split())


@pytest.mark.costly
def test_the_anomaly_of_the_headline_is_explained_first(tmp_path, capsys, monkeypatch):
    monkeypatch.setattr("splitbrain.harness.report.summary.summarize_sql", lambda example: ["see `splitbrain explain`"])
    updates = [[["r", "x", []], ["append", "x", element]] for element in (1, 2)]
    path = write_ops(tmp_path / "h.jsonl", commit(*updates, [["r", "x", [1]], ["r", "x", [1, 2]]]))
    assert main(["explain", path, "--most", "1"]) == 1
    summary, witness = capsys.readouterr().out.split("── 1 of")
    assert "(lost-update)" in summary.splitlines()[0] and "\nlost-update" in witness
    assert "splitbrain explain" not in summary
    assert main(["explain", path, "--minimize", "--out", str(tmp_path / "small.jsonl")]) == 1
    assert "lost-update" in capsys.readouterr().out.splitlines()[0]
