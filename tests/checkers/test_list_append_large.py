"""Tests of the list-append checker on larger histories: planted anomalies, hard cases from other tools, and determinism."""

import random
from collections import Counter
from pathlib import Path

import msgspec
import pytest

from splitbrain.checkers.list_append import ListAppend, dependencies, verify_witness
from splitbrain.checkers.list_append.arrays import build_list_arrays
from splitbrain.checkers.list_append.checker import check_list_txns as by_rules
from splitbrain.checkers.list_append.fast_verdict import check_list_arrays
from splitbrain.checkers.models import implied
from splitbrain.checkers.transactions.txns import read_list_txns
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History
from splitbrain.harness.history.read import read_history
from testkit.checkers.histories_list_append import valid_history
from tests.checkers.list_append_examples import ONE_OF_EACH, renumber

CORPORA = Path(__file__).resolve().parents[3] / "shared" / "corpora"
TXN_COUNT = 1500


@pytest.fixture(scope="module")
def large():
    return valid_history(TXN_COUNT, seed=1)


def judge(history, consistency=""):
    verdict = ListAppend(consistency).check(history, CheckContext())
    again = ListAppend(consistency).check(History(list(history.ops)), CheckContext())
    assert msgspec.json.encode(verdict) == msgspec.json.encode(again)
    return verdict


def map_completions(history, change):
    """Return the history with each completion replaced by `change(op)`, unless that is None."""
    ops = []
    for op in history.ops:
        new = change(op) if op.type != "invoke" else None
        ops.append(new or op)
    return History(ops)


def change_one(history, wanted, change):
    """Apply `change` to the first ok completion past the middle whose value satisfies `wanted`."""
    at = next(op.index for op in history.ops[len(history) // 2 :] if op.type == "ok" and wanted(op.value))
    return map_completions(history, lambda op: change(op) if op.index == at else None)


def rewrite_reads(op, edit):
    edited, done = [], False
    for f, k, v in op.value:
        if f == "r" and v and len(v) > 2 and not done:
            v, done = edit(v), True
        edited.append([f, k, v])
    return msgspec.structs.replace(op, value=edited)


def is_single_long_read(value):
    return len(value) == 1 and value[0][0] == "r" and len(value[0][2]) > 12  # older than any client that is still at work


def test_a_valid_history_is_valid(large):
    verdict = judge(large)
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
    verdict = judge(recorded)
    alone = ListAppend().check(planted, CheckContext())
    assert verdict.counts == alone.counts and type_ in verdict.counts
    assert (verdict.valid, verdict.not_models, verdict.holds) == (False, alone.not_models, alone.holds)
    assert all(verify_witness(recorded, anomaly) for anomaly in verdict.anomalies[:3])


@pytest.mark.costly
@pytest.mark.parametrize(
    ("edit", "types"),
    [
        (lambda read: [*read, read[0]], {"duplicate-elements"}),
        (lambda read: [*read[:-2], read[-1], read[-2]], {"incompatible-order"}),
        (lambda read: [*read, 10**6], {"garbage-read"}),
        (lambda read: read[1:], {"incompatible-order"}),
        (lambda read: [], {"G-single-item-realtime"}),
    ],
)
def test_altered_read_is_detected(large, edit, types):
    recorded = change_one(large, is_single_long_read, lambda op: rewrite_reads(op, edit))
    verdict = judge(recorded)
    assert verdict.valid is False and types <= verdict.counts.keys()
    assert all(verify_witness(recorded, anomaly) for anomaly in verdict.anomalies[:2])


def test_a_failed_writer_that_was_read_is_an_aborted_read_and_a_dirty_update(large):
    mentioned = Counter((k, e) for op in large.ops if op.type == "ok" for f, k, v in op.value if f == "r" for e in v)
    recorded = change_one(large, lambda value: len(value) == 1 and value[0][0] == "append" and mentioned[tuple(value[0][1:])] > 3, _fail)
    verdict = judge(recorded)
    assert {"G1a", "dirty-update"} <= verdict.counts.keys() <= {"G1a", "dirty-update"}


def _fail(op):
    return msgspec.structs.replace(op, type="fail")


@pytest.mark.slow
def test_stale_history_gets_a_verified_and_deterministic_verdict():
    recorded = valid_history(3000, seed=2, stale=0.05)
    verdict = judge(recorded)
    assert verdict.valid is False
    assert {"G-single-item", "G-single-item-realtime"} <= verdict.counts.keys()
    assert verdict.counts["G-single-item"] > 5 and max(Counter(anomaly.type for anomaly in verdict.anomalies).values()) <= 8
    for anomaly in verdict.anomalies:
        if len(anomaly.ops) <= 6:
            assert verify_witness(recorded, anomaly), anomaly.message


@pytest.mark.skipif(not CORPORA.is_dir(), reason="the recorded histories of others are not beside this checkout")
class TestRecorded:
    """Two of Elle's histories. On the first, Elle itself times out and reports only G2-item-realtime."""

    @pytest.mark.costly
    def test_huge_component_has_one_realtime_anomaly(self):
        verdict = judge(read_history(CORPORA / "jepsen-io+elle" / "huge-scc.edn"))
        assert verdict.valid is False
        assert verdict.counts == {"G-single-item-realtime": 1}  # key 7 read as empty 5,000 ops after an acknowledged append
        assert verdict.not_models == ["strong-snapshot-isolation"]
        assert len(verdict.anomalies[0].witness["edges"]) == 2

    def test_elle_paper_example_is_g_single(self):
        recorded = read_history(CORPORA / "jepsen-io+elle" / "paper-example.edn")
        verdict = judge(recorded)
        assert verdict.valid is False and verdict.counts == {"G-single-item": 1}
        kinds = [(edge["kind"], edge["key"], edge["value"]) for edge in verdict.anomalies[0].witness["edges"]]
        assert kinds == [("wr", 255, 8), ("ww", 256, 3), ("rw", 255, 8)]
        assert verify_witness(recorded, verdict.anomalies[0])


def dead_replica(count, seed, late=False):
    """Build a history on one key in which half the transactions append and half read nothing. With `late`, all reads come first."""
    rng, ops, open_ = random.Random(seed), [], {}
    while len(ops) < 2 * count:
        process = rng.randrange(10)
        if process in open_:
            ops.append(msgspec.structs.replace(open_.pop(process), type="ok"))
            continue
        appends = len(ops) > count if late else rng.random() < 0.5
        open_[process] = Op(0, 0, process, "invoke", "txn", [["append", "x", len(ops)] if appends else ["r", "x", []]])
        ops.append(open_[process])
    return renumber(ops)


@pytest.mark.costly
def test_dead_replica_with_millions_of_pairs_is_detected():
    """There are twelve million pairs of a reader and a missed append; building all would take minutes and gigabytes."""
    verdict = ListAppend().check(dead_replica(7000, 1), CheckContext())
    assert verdict.valid is False and verdict.counts == {"G-single-item-process": 1, "G-single-item-realtime": 1}
    assert ListAppend().check(dead_replica(7000, 1, late=True), CheckContext()).valid is True


@pytest.mark.costly
def test_limiting_reader_append_pairs_keeps_the_verdict_sound(monkeypatch):
    histories = [dead_replica(60, seed) for seed in range(4)] + [valid_history(60, seed, keys=2, stale=0.3) for seed in range(12)]
    exact = [by_rules(read_list_txns(history), "serializable") for history in histories]
    monkeypatch.setattr(dependencies, "MAX_PAIRS", 0)
    monkeypatch.setattr(dependencies, "NEARBY_APPENDS", 2)
    unknown = 0
    for history, whole in zip(histories, exact, strict=True):
        for some in (by_rules(read_list_txns(history), "serializable"), check_list_arrays(build_list_arrays(history), "serializable")):
            unknown += some.valid == "unknown"
            assert some.valid in (whole.valid, "unknown") and implied(some.holds) <= implied(whole.holds)
            assert {*some.not_models, *some.facts.get("also_not", ())} <= {*whole.not_models, *whole.facts.get("also_not", ())}
            assert some.valid != "unknown" or "to check all pairs" in some.reason
            assert all(verify_witness(history, anomaly) for anomaly in some.anomalies)
    assert unknown > 4
