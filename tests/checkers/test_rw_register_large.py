"""Tests of the rw-register checker on larger histories: planted anomalies, determinism, and each way of reaching a verdict."""

from collections import Counter

import msgspec
import pytest

from splitbrain.checkers.rw_register import RwRegister, verify_witness
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History
from tests.checkers.list_append_examples import renumber
from tests.checkers.rw_register_examples import ONE_OF_EACH, delay_some, valid_history

TXN_COUNT = 1500


@pytest.fixture(scope="module")
def large():
    return valid_history(TXN_COUNT, seed=1)


def judge(history, consistency="", **assumed):
    verdict = RwRegister(consistency, **assumed).check(history, CheckContext())
    again = RwRegister(consistency, **assumed).check(History(list(history.ops)), CheckContext())
    assert msgspec.json.encode(verdict) == msgspec.json.encode(again)
    return verdict


def test_a_valid_history_is_valid(large):
    for assumed in ({}, {"linearizable_keys": True}):
        verdict = judge(large, **assumed)
        assert (verdict.valid, verdict.counts, verdict.holds) == (True, {}, ["strict-serializable"])
    assert verdict.facts["fail"] > 20 and verdict.facts["info"] > 10


@pytest.mark.slow
@pytest.mark.parametrize("type_", ONE_OF_EACH)
def test_each_anomaly_planted_in_a_valid_history_is_found_and_nothing_else(large, type_):
    planted = ONE_OF_EACH[type_]
    renamed = [
        msgspec.structs.replace(op, process=op.process + 10_000, value=[[f, f"planted {k}", v] for f, k, v in op.value])
        for op in planted.ops
    ]
    half = len(large) // 2
    recorded = renumber([*large.ops[:half], *renamed, *large.ops[half:]])
    verdict = RwRegister().check(recorded, CheckContext())
    alone = RwRegister().check(planted, CheckContext())
    aside = {"causality-violation"}  # a small history is also checked against other models
    assert verdict.counts == {name: count for name, count in alone.counts.items() if name not in aside} and type_ in verdict.counts
    assert verdict.valid is False and (aside & alone.counts.keys() or verdict.not_models == alone.not_models)
    assert all(verify_witness(recorded, anomaly) for anomaly in verdict.anomalies[:3])


@pytest.mark.costly
def test_stale_history_gets_a_verified_and_deterministic_verdict():
    recorded = valid_history(2000, seed=2, stale=0.02)
    verdict = judge(recorded)
    assert verdict.valid is False and len(verdict.counts) >= 2
    assert max(Counter(anomaly.type for anomaly in verdict.anomalies).values()) <= 8
    for anomaly in verdict.anomalies:
        if len(anomaly.ops) <= 6:
            assert verify_witness(recorded, anomaly), anomaly.message


@pytest.mark.costly
def test_slightly_late_history_is_serializable_without_a_complete_search(monkeypatch):
    recorded = delay_some(valid_history(1200, seed=3, clients=6), 0.02, 12, seed=1)
    strict = judge(recorded)
    assert strict.valid is False and all(type_.endswith("-realtime") for type_ in strict.counts)
    monkeypatch.setattr("splitbrain.checkers.polygraph.verdicts.check_serial", None)  # not asked
    verdict = judge(recorded, "serializable")
    assert verdict.valid is True and "serializable" in verdict.holds and "strict-serializable" not in verdict.holds
    assert judge(recorded, "snapshot-isolation").valid is True


@pytest.mark.costly
def test_database_that_never_shows_writes_is_detected():
    ops = []
    for i in range(3000):
        mops = [["w", "x", i]] if i % 2 else [["r", "x", None]]
        ops += [Op(2 * i, 0, i % 7, "invoke", "txn", mops), Op(2 * i + 1, 0, i % 7, "ok", "txn", mops)]
    verdict = judge(History(ops))
    assert verdict.valid is False and {"G-single-item-process", "G-single-item-realtime"} <= verdict.counts.keys()
    assert all(verify_witness(History(ops), anomaly) for anomaly in verdict.anomalies)
