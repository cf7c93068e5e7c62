"""The shortcuts of the serial checker for large histories, forced on small ones and compared with brute force."""

import json
import random
from collections import Counter
from functools import partial
from pathlib import Path

import pytest

from splitbrain.checkers.objects import Linearizable
from splitbrain.checkers.polygraph.decide import MODELS
from splitbrain.checkers.rw_register import large as large_registers
from splitbrain.checkers.serial import checker, large, verify_witness
from splitbrain.checkers.serial.checker import Serial, check_large
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.witnesses.verify import check_and_verify
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.history.formats import plume
from splitbrain.harness.history.read import read_history
from testkit.checkers import oracle_objects, oracle_serial
from testkit.checkers.histories_samples import with_txns

PATH = Path("history")


@pytest.fixture(autouse=True)
def treat_all_as_large(monkeypatch):
    monkeypatch.setattr(checker, "MIN_LARGE_TXNS", 0)
    monkeypatch.setattr(large_registers, "check_register_columns", partial(large_registers.check_register_columns, few=0))


def write_sessions(rng, count, sessions, keys, stale):
    """Return Plume's text of a serial run, in which the share `stale` of the reads returns any earlier value."""
    past, lines = {key: [0] for key in range(keys)}, []
    for txn in range(1, count + 1):
        session, is_aborted = rng.randint(1, sessions), rng.random() < 0.05
        for key in rng.sample(range(keys), rng.randint(1, min(3, keys))):
            for f in rng.choice(("r", "r", "w", "w", "rw")):
                value = len(lines) + 1 if f == "w" else rng.choice(past[key]) if rng.random() < stale else past[key][-1]
                lines.append(f"{f}({key},{value},{session},{-1 if is_aborted else txn})\n")
                if f == "w" and (not is_aborted or rng.random() < stale):
                    past[key].append(value)
    return "".join(lines).encode()


def compare(small, columns, truth, seen):
    """Check that each verdict of the shortcuts is that of the oracle, and that each witness holds in the whole history."""
    for model in MODELS:
        verdict = check_large(columns, model)
        seen[None if verdict is None else verdict.valid] += 1
        if verdict is not None:
            lacks_real_time = small.by_sessions and MODELS[model].real_time
            assert verdict.valid is truth[model] or (verdict.valid == "unknown" and lacks_real_time)
            assert all(truth.get(name, True) for name in verdict.holds)
            assert not any(truth.get(name) for name in verdict.not_models)
            assert all(verify_witness(small, anomaly) for anomaly in verdict.anomalies)


@pytest.mark.parametrize("neighbors", [2, 1000])
def test_timed_histories_match_the_oracle(neighbors, sample, monkeypatch):
    monkeypatch.setattr(large, "NEIGHBORS", neighbors)
    seen = Counter()
    for i in range(sample(1000, quick=200)):
        small = oracle_serial.random_history(random.Random(f"large {neighbors} {i}"))
        if not small.by_sessions and (columns := with_txns(small)) is not None:
            compare(small, columns, oracle_serial.check_all_models(small), seen)
    assert seen[True] > 20 and seen[False] > 20, seen


@pytest.mark.parametrize("neighbors", [2, 1000])
def test_sessions_match_the_oracle(neighbors, sample, monkeypatch):
    monkeypatch.setattr(large, "NEIGHBORS", neighbors)
    seen = Counter()
    for i in range(sample(1000, quick=150)):
        rng = random.Random(f"sessions {neighbors} {i}")
        keys = rng.randint(1, 3)
        data = write_sessions(rng, 6, rng.randint(1, 4), keys, rng.choice([0, 0.2, 0.5]))
        truth = oracle_serial.check_all_models(plume.read_lines(PATH, data))
        if i % 3 == 0:  # a first transaction that writes the initial values changes no verdict
            data = "".join(f"w({key},0,0,0)\n" for key in range(keys)).encode() + data
        compare(plume.read_lines(PATH, data), plume.read_large(PATH, data), truth, seen)
    assert seen[True] > 20 and seen[False] > 20, seen


@pytest.mark.parametrize(("sessions", "keys"), [(3, 5), (10, 10), (20, 300)])
def test_long_sessions_are_ordered_without_decoding_them(sessions, keys):
    history = plume.read_large(PATH, write_sessions(random.Random(1), 3000, sessions, keys, 0))
    assert Serial().check(history, CheckContext()).holds == ["strong-session-serializable"]
    assert not history.is_decoded


def test_a_violation_in_long_sessions_is_found_and_verified_without_decoding_them():
    history = plume.read_large(PATH, write_sessions(random.Random(1), 3000, 5, 10, 0.01))
    verdict = check_and_verify(Serial("strong-session-serializable"), history, CheckContext())
    assert verdict.valid is False and "there may be more violations" in verdict.reason
    assert not history.is_decoded


@pytest.mark.parametrize("name", ["unique-txns", "repeating-txns"])
def test_multi_registers_match_the_oracle(name, sample):
    kinds = set()
    for i in range(sample(2000, quick=300)):
        small = oracle_objects.random_history(random.Random(f"as transactions {name} {i}"), name)
        if (columns := with_txns(small)) is not None:
            verdict = check_and_verify(Linearizable("multi-register"), columns, CheckContext(expected="linearizable"))
            is_valid = oracle_objects.linearizable(oracle_objects.operations(small, ()), oracle_objects.ORACLE_OBJECTS[name][0])
            assert verdict.valid is is_valid or (is_valid and "nothing was observed" in verdict.reason), i
            assert {*verdict.counts, *(anomaly.type for anomaly in verdict.anomalies)} <= {"nonlinearizable"}
            kinds.update(anomaly.kind for anomaly in verdict.anomalies)
    assert kinds - {None}


def test_a_lost_update_among_sessions_is_refuted_on_an_excerpt():
    data = b"w(1,1,1,1)\nr(1,1,2,2)\nw(1,2,2,2)\nr(1,1,3,3)\nw(1,3,3,3)\n"
    verdict = check_large(plume.read_large(PATH, data), "serializable")
    assert list(verdict.counts) == ["lost-update"]


def write_txns(path, *txns):
    """Write transactions, each an outcome and one micro-op, that follow each other."""
    ops = []
    for outcome, (f, key, value) in txns:
        ops.append({"type": "invoke", "f": "txn", "value": [[f, key, value if f == "w" else None]], "process": 0})
        ops.append({"type": outcome, "f": "txn", "value": [[f, key, value]], "process": 0})
    path.write_text("".join(json.dumps(op) + "\n" for op in ops))
    return path


def test_another_initial_value_excuses_only_the_read_of_it(tmp_path):
    file = write_txns(tmp_path / "history.jsonl", ("ok", ("r", "a", 0)), ("fail", ("w", "b", 7)), ("ok", ("r", "b", 7)))
    history, multi_register = with_txns(read_history(file)), Linearizable("multi-register")
    verdict = multi_register.check(history, CheckContext(expected="linearizable"))
    (otherwise,) = multi_register.otherwise(history, verdict)
    assert {anomaly.kind: otherwise.may_explain(anomaly) for anomaly in verdict.anomalies} == {"garbage-read": True, "G1a": False}


def test_an_initial_value_that_could_be_of_two_keys_is_refused(tmp_path):
    file = write_txns(tmp_path / "history.jsonl", ("ok", ("w", 1, 5)), ("ok", ("r", "1", 0)))
    with pytest.raises(HistoryError, match="initial"):
        Linearizable("multi-register", initial={"1": 0}).check(read_history(file), CheckContext())


@pytest.mark.parametrize("key", [1, "1"])
@pytest.mark.parametrize(("last_read", "is_valid"), [(6, True), (5, False)])
def test_an_initial_value_names_an_integer_key_too(tmp_path, key, last_read, is_valid):
    file = write_txns(tmp_path / "history.jsonl", ("ok", ("r", key, 5)), ("ok", ("w", key, 6)), ("ok", ("r", key, last_read)))
    multi_register = Linearizable("multi-register", initial={"1": 5})
    assert check_and_verify(multi_register, read_history(file), CheckContext(expected="linearizable")).valid is is_valid
