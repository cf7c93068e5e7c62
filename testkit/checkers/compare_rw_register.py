"""Compares the rw-register checker with its brute-force oracle, and its array path with its plain path, on one history."""

from collections import Counter
from typing import NamedTuple
from unittest import mock

import msgspec

from splitbrain.checkers.models import implied
from splitbrain.checkers.rw_register import checker, verify_witness
from splitbrain.checkers.rw_register.array_anomalies import check_register_columns
from splitbrain.checkers.rw_register.checker import check_register_txns
from splitbrain.checkers.rw_register.complete import SearchResult
from splitbrain.checkers.rw_register.phenomena import find_phenomena
from splitbrain.checkers.rw_register.version_order import ASSUMABLE
from splitbrain.checkers.rw_register.versions import Versions
from splitbrain.checkers.transactions.txns import read_register_txns
from splitbrain.harness.history.arrays.txn_columns import read_txn_columns
from splitbrain.harness.history.history import History
from testkit.checkers import oracle_rw_register as oracle

ONLY_SOUND = {"consistent-view", "repeatable-read"}  # no complete search is known for the first; the second is decided where SER is


class Comparison(NamedTuple):
    differences: list[str]
    txns: int
    invalid: bool
    crashed: bool
    types: list[str]


def compare(history, rng):
    """Return the checker's differences from the oracle, for a random model and random assumptions."""
    expected = rng.choice(oracle.MODELS)
    assumed = tuple(name for name in ASSUMABLE if rng.random() < 0.4) if rng.random() < 0.4 else ()
    txns = read_register_txns(history)
    held = oracle.find_holding_models(history, assumed)
    verdict = check_register_txns(txns, expected, assumed)
    found, wanted = Counter(finding.type for finding in find_phenomena(Versions(txns))), oracle.phenomena(history)
    differences = []
    if found != wanted:
        differences.append(f"phenomena {found}, by definition {wanted}")
    claimed = implied(verdict.holds) & set(oracle.MODELS)
    if not claimed <= held:
        differences.append(f"said to hold: {sorted(claimed - held)}")
    out = {*verdict.not_models, *verdict.facts.get("also_not", ())} & held
    if out:
        differences.append(f"said to be ruled out: {sorted(out)}, {verdict.counts}")
    seen = oracle.Facts(history).observed_anything()
    if verdict.valid == "unknown":
        complete = not assumed and expected not in ONLY_SOUND and "reports what it read" not in verdict.reason
        if (complete and (seen or wanted)) or not verdict.reason:
            differences.append(f"unknown for {expected}: {verdict.reason}")
    elif verdict.valid != (expected in held):
        differences.append(f"{expected} {assumed}: {verdict.valid} {verdict.counts}")
    differences += [f"no proof: {a.type} {a.message}" for a in verdict.anomalies if not verify_witness(history, a)]
    crashed = any(txn.outcome == "info" for txn in txns)
    return Comparison(differences, len(txns), "strict-serializable" not in held, crashed, [*verdict.counts])


STRICT = "strict-serializable"


def with_file_columns(history):
    """Return the same history with columns parsed from its JSON lines."""
    data = b"".join(msgspec.json.encode(msgspec.structs.replace(op, error=None)) + b"\n" for op in history.ops)
    read = History(list(history.ops))
    read.txns = read_txn_columns(data, 0, edn=False, ours=True)
    assert read.txns is not None
    return read


def corrupt_history(history, rng):
    """Corrupt a history in ways that the generator does not: change outcomes, and make reads return null or other values."""
    ops = [msgspec.structs.replace(op) for op in history.ops]
    for _ in range(rng.randint(1, 4)):
        op = rng.choice([op for op in ops if op.type != "invoke"])
        other = rng.choice([None, 77, *(v for op in ops for f, _, v in op.value if f == "w")])
        if rng.random() < 0.3:
            op.type = rng.choice(["ok", "fail", "info"])
        op.value = [[f, k, other if f == "r" and rng.random() < 0.5 else v] for f, k, v in op.value]
    return History(ops)


def diff_paths(history):
    """Compare the array path with the plain path, without complete searches.

    Return (the difference or None, the anomaly types found or None if the array path gives no verdict).
    """
    read = with_file_columns(history)
    with mock.patch.object(checker, "run_complete_searches", return_value=SearchResult()):
        fast, exact = check_register_columns(read.txns, STRICT, few=0), check_register_txns(read_register_txns(history), STRICT)
    if fast is None:
        return (exact if exact.valid is False else None), None
    return (None if msgspec.json.encode(fast) == msgspec.json.encode(exact) else (fast, exact)), set(exact.counts)
