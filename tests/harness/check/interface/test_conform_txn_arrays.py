"""Multi-register transactions in arrays are held to the signature without being decoded, unless that could find something."""

import json
import random

import pytest

from splitbrain.checkers import signatures
from splitbrain.checkers.objects import Linearizable
from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.interface.conform import conform_history
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.compiled.policy import Policy, apply_policy
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.history.history import History
from testkit.checkers.histories_samples import with_txns
from tests.harness.check.interface.conform_cases import build, make_checker
from tests.harness.history.both_paths import generate_ops, make_all_large

WRITE = ("txn", [["w", "x", 1]], "ok", [["w", "x", 1]])
READ = ("txn", [["r", "x", None], ["r", "y", None]], "ok", [["r", "x", 1], ["r", "y", None]])
FILLED = ("txn", [["w", "x", None]], "ok", [["w", "x", 2]])


def conform_or_refuse(checker, history):
    """Return the ops afterwards, or the words of the refusal."""
    try:
        conform_history(checker, history)
    except HistoryError as error:
        return str(error)
    return list(history.ops)


@pytest.mark.parametrize("calls", [[WRITE, READ], [FILLED, READ], [WRITE, ("txn", [["w", "y", 1]], "info", None)]])
def test_plain_transactions_stay_in_arrays(calls):
    conform_history(Linearizable("multi-register"), large := with_txns(build(*calls)))
    assert not large.is_decoded


@pytest.mark.parametrize(
    ("checker", "calls", "problem"),
    [
        (Linearizable("multi-register"), [FILLED, ("txn", [["w", "x", None]], "info", None)], "its value is unknown"),
        (Linearizable("multi-register"), [("txn", [["w", "x", None]], "info", [["w", "x", 2]])], "its value is unknown"),
        (Linearizable("multi-register", keyed="tuple"), [WRITE], "its value is not [key, value]"),
        (Linearizable("multi-register", keyed="tuple"), [READ], "it completes for another key"),
        (Linearizable("counter"), [WRITE], "this model has no operation 'txn'"),
        (make_checker(signatures.WATCH), [WRITE], "its argument has another shape"),
    ],
)
def test_what_does_not_fit_is_refused_as_without_arrays(checker, calls, problem):
    refusal = conform_or_refuse(checker, with_txns(build(*calls)))
    assert problem in refusal and refusal == conform_or_refuse(checker, History(build(*calls).ops))


def test_a_file_with_one_odd_line_is_judged_alike_on_both_paths(tmp_path, monkeypatch, sample):
    make_all_large(monkeypatch)
    path, request, outcomes = tmp_path / "h.jsonl", CheckRequest(as_model="multi-register"), set()
    odd_mops = [["w", "a", None], ["w", "a", 1.0], ["w", "a", [1]], ["append", "a", 1], ["r", "a", [1]], ["r", "a", 1], ["r", "7", None]]
    for seed in range(sample(300, quick=30)):
        rng = random.Random(seed)
        ops = generate_ops(rng, "w", count=16)
        op = rng.choice([op for op in ops if op["f"] == "txn"])
        mops, odd = op["value"], rng.choice(odd_mops)
        op["value"] = rng.choice([mops, mops, None, mops[1:], [*mops, odd], [*mops[:-1], odd], [*mops[:-1], [*mops[-1][:2], None]]])
        path.write_text("".join(json.dumps(op) + "\n" for op in ops))
        fast = check_path(path, request)
        with apply_policy(Policy.PLAIN):
            general = check_path(path, request)
        assert json.loads(fast.to_json()) == json.loads(general.to_json()), seed
        outcomes.add("refused" if fast.error else fast.valid)
    assert outcomes >= {True, False, "refused"}
