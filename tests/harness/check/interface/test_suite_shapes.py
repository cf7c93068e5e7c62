"""Histories in the shapes of public Jepsen suites get their verdict, and any other operation can be skipped or renamed."""

import msgspec
import pytest

from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.cli.app import main
from splitbrain.harness.history.arrays import reading
from splitbrain.harness.history.formats import jsonl
from tests.checkers.tight_histories import build_ops


@pytest.fixture(params=["objects", "arrays"])
def check(request, tmp_path, monkeypatch):
    if request.param == "arrays":
        for module, name in ((jsonl, "MIN_COLUMN_BYTES"), (jsonl, "LARGE_TXNS"), (reading, "MIN_OPS_TO_CONVERT")):
            monkeypatch.setattr(module, name, 0)

    def check_calls(*calls, **options):
        (tmp_path / "h.jsonl").write_bytes(msgspec.json.Encoder().encode_lines(build_ops(calls, lambda value: value)))
        return check_path(tmp_path / "h.jsonl", CheckRequest(**options))

    return check_calls


def txn(process, key, *mops):
    return "txn", [key, [[f, k, None if f == "r" else v] for f, k, v in mops]], [key, list(map(list, mops))], {"process": process}


@pytest.mark.parametrize(("last", "valid"), [(2, True), (0, False)])
def test_final_read_is_final(check, last, valid):
    assert check(("add", 2), ("read", None, 0), ("final-read", None, last), consistency="eventual").valid is valid


def test_init_is_skipped_only_if_it_cannot_matter(check):
    init, add, empty = ("init", [0, None]), ("add", [0, 1]), ("read", [0, None], [0, []])
    assert check(init, add, ("init", [1, None]), ("read", [0, None], [0, [1]])).valid is True
    lost = check(init, add, empty)
    assert lost.valid is False and 5 in lost.anomalies[0].ops and "init was skipped" in lost.warnings[0]
    assert "--skip init" in check(add, init, empty).error
    assert "--skip init" in check(("init", [0, [7]]), add, empty).error
    crashed = (*init, [0, None], {"type": "info", "process": 5})
    assert "--skip init" in check(crashed, add, empty).reason
    assert check(crashed, add, empty, skipped=("init",)).valid is False


@pytest.mark.slow
@pytest.mark.parametrize("wrap", [lambda v: v, lambda v: [3, v], lambda v: {"key": 3, "value": v}], ids=["plain", "tuple", "named"])
@pytest.mark.parametrize("placeholder", [0, [], "?"])
@pytest.mark.parametrize(("f", "right", "wrong"), [("write", 2, 1), ("add", [1, 2], [1]), ("add", 3, 1)])
def test_constant_argument_of_reads_is_ignored(check, wrap, placeholder, f, right, wrong):
    for result in (right, wrong):
        assert check((f, wrap(1)), (f, wrap(2)), ("read", wrap(placeholder), wrap(result))).valid is (result is right)


def test_arguments_that_differ_are_not_ignored(check):
    assert check(("write", 1), ("read", 7, 1), ("read", 8, 1)).valid == "unknown"


def test_independent_keys_of_appends(check):
    appends = txn(0, 0, ("append", 1, 1)), txn(1, 1, ("r", 1, None), ("append", 1, 1))
    assert check(*appends, txn(2, 1, ("r", 1, [1]))).valid is True
    assert check(*appends, txn(2, 1, ("r", 1, None), ("append", 1, 2)), consistency="snapshot-isolation").valid is False
    assert "but others are" in check(*appends, ("txn", [["append", 1, 3]])).reason


@pytest.mark.parametrize(("level", "allows_skew"), [("serializable", False), ("snapshot-isolation", True)])
def test_independent_keys_of_registers(check, level, allows_skew):
    assert check(txn(0, 0, ("w", 1, 1)), txn(1, 0, ("r", 1, None)), txn(2, 0, ("r", 1, 1)), consistency=level).valid is True
    assert check(txn(0, 0, ("r", 1, None), ("w", 2, 1)), txn(1, 0, ("r", 2, None), ("w", 1, 1)), consistency=level).valid is allows_skew


def test_sessions_close_no_cycle_across_independent_keys(check):
    calls = txn(0, "a", ("append", 1, 1)), txn(1, "b", ("append", 1, 1)), txn(0, "b", ("r", 1, [])), txn(1, "a", ("r", 1, []))
    assert check(*calls, consistency="strong-session-serializable").valid is True
    assert check(*calls, txn(0, "a", ("r", 1, [])), consistency="strong-session-serializable").valid is False


@pytest.mark.slow
def test_unknown_operation_can_be_skipped_or_renamed(check, tmp_path, capsys):
    calls = ("add", 1), ("refresh", None), ("strong-read", None, [])
    assert "--skip refresh" in check(*calls).error
    assert "--rename strong-read=NAME" in check(*calls, as_model="set", skipped=("refresh",)).reason
    options = [str(tmp_path / "h.jsonl"), "--skip", "refresh", "--rename", "strong-read=read"]
    for command in (["check"], ["explain"]):
        assert main([*command, *options]) == 1
        assert "refresh was skipped (1 in all, first #2); the operation strong-read was read as read" in capsys.readouterr().out
    assert main(["explain", *options, "--minimize", "--out", str(tmp_path / "small.jsonl")]) == 1
    assert main(["check", str(tmp_path / "small.jsonl")]) == 1
    assert main(["check", options[0], "--rename", "read"]) == 254
