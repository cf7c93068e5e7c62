"""A client that misses its own write is told so, whichever anomaly type the checker's definition gives that."""

import json

import pytest

from tests.harness.scripted_runs import run_cli

TORN = [(1, [["w", "a", 1]]), (1, [["w", "a", 2], ["w", "b", 2]]), (2, [["r", "a", 1], ["r", "b", 2]])]


def check_causal(tmp_path, capsys, transactions, *options):
    """Check (process, micro-ops) that ran one after the other, and return the output."""
    ops = []
    for process, mops in transactions:
        asked = [[f, key, None if f == "r" else value] for f, key, value in mops]
        ops.append({"process": process, "type": "invoke", "f": "txn", "value": asked})
        ops.append({"process": process, "type": "ok", "f": "txn", "value": mops})
    path = tmp_path / "history.jsonl"
    path.write_text("".join(json.dumps(op) + "\n" for op in ops))
    return run_cli(capsys, "check", path, "--consistency", "causal", *options)[1]


@pytest.mark.parametrize(
    ("mops", "type_"),
    [
        ([["w", "x", 1], ["r", "x", None]], "fractured-read-process"),
        ([["w", "x", 1], ["w", "x", 2], ["r", "x", 1]], "fractured-read-process"),
        ([["append", "x", 1], ["r", "x", []]], "causality-violation-process"),
    ],
)
def test_missed_own_write_is_named_and_keeps_its_type(tmp_path, capsys, mops, type_):
    transactions = [(0, [mop]) for mop in mops]
    headline = check_causal(tmp_path, capsys, transactions).splitlines()[0]
    assert "its own write" in headline and "fractured read" not in headline
    assert json.loads(check_causal(tmp_path, capsys, transactions, "--json"))["broken"] == [type_]


def test_half_seen_transaction_of_another_client_is_not_called_an_own_write(tmp_path, capsys):
    headline = check_causal(tmp_path, capsys, TORN).splitlines()[0]
    assert "only some" in headline and "its own write" not in headline
