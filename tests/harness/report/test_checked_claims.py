"""A valid verdict names a consistency model only if a checker can have found each violation of it."""

import json

import pytest

from splitbrain.harness.cli.main import main

STALE_SET = [(0, "add", 1, 1), (1, "read", None, []), (1, "read", None, [1])]
SOUND_SET = [STALE_SET[0], STALE_SET[2]]
STALE_REGISTER = [(0, "write", 1, 1), (0, "write", 2, 2), (1, "read", None, 1)]
TRANSFER = {"from": 0, "to": 1, "amount": 5}
# None of these satisfies the model that is named, and none breaks its checker's rule.
UNSEEN_VIOLATIONS = [
    ("set", STALE_SET),
    ("staleness --consistency linearizable", STALE_REGISTER),
    ("bank", [(0, "transfer", TRANSFER, TRANSFER), (1, "read", None, {"0": 50, "1": 50}), (1, "read", None, {"0": 1, "1": 99})]),
    ("total-queue", [(0, "enqueue", 1, 1), (0, "enqueue", 2, 2), (1, "dequeue", None, 2), (1, "dequeue", None, 1)]),
    ("monotonic", [(0, "inc", None, 1), (1, "read", None, 9)]),
]


@pytest.fixture
def check(tmp_path, capsys):
    def run(words, calls):
        ops = [
            {"process": process, "type": type_, "f": f, "value": value}
            for process, f, argument, result in calls
            for type_, value in (("invoke", argument), ("ok", result))
        ]
        (tmp_path / "h.jsonl").write_text("".join(json.dumps(op) + "\n" for op in ops))
        code = main(["check", str(tmp_path / "h.jsonl"), "--as", *words.split()])
        return code, " ".join(capsys.readouterr().out.split())

    return run


@pytest.mark.parametrize(("words", "calls"), UNSEEN_VIOLATIONS)
def test_a_checker_of_one_rule_claims_no_model(check, words, calls):
    code, printed = check(words, calls)
    assert code == 0 and "no violation of the rule" in printed
    assert "lineariz" not in printed and "serializ" not in printed


def test_a_set_is_called_linearizable_only_after_all_its_reads_were_checked(check):
    assert "earlier reads were not checked" in check("set", STALE_SET)[1]
    assert check("set --consistency linearizable", STALE_SET)[0] == 1
    for words in ("set --consistency linearizable", "set-full"):
        assert "no violation of linearizability" in check(words, SOUND_SET)[1]


def test_a_set_whose_reads_were_not_compared_claims_no_weaker_model_either(check):
    reads = [(1, "read", None, [1]), (2, "read", None, [2]), (3, "read", None, [1, 2])]  # no single order explains the first two
    code, printed = check("set-full --consistency sequential", [(4, "add", 1, 1), (5, "add", 2, 2), *reads])
    assert code == 0 and "no violation of the rule" in printed
