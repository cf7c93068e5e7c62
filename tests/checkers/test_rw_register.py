"""Tests of the rw-register checker on hand-written histories: each anomaly, version orders, unknown outcomes, and weaker models."""

import random
from itertools import product
from pathlib import Path

import msgspec
import pytest

from splitbrain.checkers.rw_register import RwRegister, verify_witness
from splitbrain.checkers.rw_register.checker import check_register_txns as judge_txns
from splitbrain.checkers.rw_register.dependencies import infer_dependencies
from splitbrain.checkers.rw_register.phenomena import find_phenomena
from splitbrain.checkers.rw_register.version_order import infer_assumed_claims
from splitbrain.checkers.rw_register.versions import Versions
from splitbrain.checkers.transactions.txns import read_register_txns
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.errors import HistoryError, UsageError
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History
from splitbrain.harness.history.read import read_history
from testkit.checkers import oracle_rw_register as oracle
from testkit.checkers.oracle_serial import random_history as histories_serial
from tests.checkers.list_append_examples import history, renumber, serial
from tests.checkers.rw_register_examples import ONE_OF_EACH, overlapped, r, w

CORPORA = Path(__file__).resolve().parents[3] / "shared" / "corpora"
FRACTURED = ["consistent-view", "read-atomic", "repeatable-read"]


def judge(recorded, consistency="strict-serializable", **assumed):
    verdict = RwRegister(consistency, **assumed).check(recorded, CheckContext())
    assert all(verify_witness(recorded, anomaly) for anomaly in verdict.anomalies), verdict.anomalies
    assert RwRegister(consistency, **assumed).check(recorded, CheckContext()) == verdict
    return verdict


@pytest.mark.parametrize("type_", ONE_OF_EACH)
def test_each_anomaly_type_is_detected(type_):
    verdict = judge(ONE_OF_EACH[type_])
    assert verdict.valid is False
    assert type_ in verdict.counts
    anomaly = next(anomaly for anomaly in verdict.anomalies if anomaly.type == type_)
    assert anomaly.message.startswith("T1 = (") and anomaly.message.endswith("a contradiction.")
    assert anomaly.ops == sorted(index for txn in anomaly.witness["txns"] for index in txn["ops"])
    assert "strict-serializable" in anomaly.rules_out and "strict-serializable" not in verdict.holds


class TestWhereOthersAreWrong:
    """Cases on which existing checkers give the wrong verdict."""

    def test_read_of_own_later_write_is_a_future_read(self):
        verdict = judge(history((0, [r(1, 1), w(1, 1)])))
        assert verdict.valid is False and verdict.counts == {"future-read": 1}

    def test_unwritten_value_is_a_garbage_read(self):
        assert judge(history((0, [r("x", 3)]))).counts == {"garbage-read": 1}

    def test_observed_unknown_writer_is_fully_committed(self):
        for outcome in ("info", "ok", "open"):
            verdict = judge(history((0, [w(1, 1), w(2, 1)], outcome), (1, [r(1, 1), r(2)])))
            assert verdict.counts == {"fractured-read": 1, "G-single-item": 1} and verdict.not_models == FRACTURED

    def test_seeing_half_of_two_writers_is_a_fractured_read(self):
        recorded = ONE_OF_EACH["fractured-read"]
        for assumed in ({}, {"wfr_keys": True}, {"sequential_keys": True}, {"linearizable_keys": True}):
            verdict = judge(recorded, **assumed)
            assert verdict.counts == {"fractured-read": 1} and verdict.not_models == FRACTURED
            assert "snapshot-isolation" in verdict.facts["also_not"]
        assert judge(recorded, "read-atomic").valid is False
        assert judge(recorded, "read-committed").valid is True

    def test_causal_loop_through_a_process_is_g1c(self):
        recorded = serial((1, [r("x", 1), w("y", 1)]), (2, [r("y", 1)]), (2, [w("x", 1)]))
        verdict = judge(recorded)
        assert verdict.counts == {"G1c-process": 1, "G1c-realtime": 1}
        assert verdict.not_models == ["strong-session-read-committed"] and "serializable" in verdict.holds

    @pytest.mark.parametrize("consistency", ["read-committed", "read-atomic", "causal", "serializable", "strict-serializable"])
    def test_own_reads_and_repeated_reads_are_valid(self, consistency):
        recorded = history((0, [w("x", 4), r("x", 4), w("x", 5)]), (1, [r("x", 5), r("x", 5)]), (1, [r("x", 5), w("y", 1), r("x", 5)]))
        assert judge(recorded, consistency).valid is True

    @pytest.mark.skipif(not CORPORA.is_dir(), reason="the recorded histories of others are not beside this checkout")
    def test_elles_valid_history_reads_a_value_that_nobody_wrote(self):
        # Elle calls it valid (elle#8): process 0 reads x as 3, and only 2 is ever written.
        recorded = read_history(CORPORA / "ligurio+elle-cli" / "histories" / "elle" / "rw-register.json")
        verdict = judge(recorded)
        assert verdict.valid is False and verdict.counts["garbage-read"] >= 1
        read = next(anomaly for anomaly in verdict.anomalies if anomaly.type == "garbage-read")
        written = [v for op in recorded.ops for f, k, v in op.value if f == "w" and k == read.key]
        assert read.witness["value"] not in written


def test_message_quotes_transactions_and_explains_each_edge():
    anomaly = next(x for x in judge(ONE_OF_EACH["G-single-item-realtime"]).anomalies)
    assert anomaly.message == (
        "T1 = (w x 2) by process 1, #2–#3. T2 = (r x 1) by process 2, #4–#5. T1 had completed (#3) before T2 was invoked (#4); T2 read x "
        "as 1, which T1 overwrote with 2 (the write of 1 had completed, #1, before this one was invoked, #2): so T1 comes before itself, a "
        "contradiction."
    )
    edges = [(e["from"], e["to"], e["kind"], e["key"], e["value"], e.get("by")) for e in anomaly.witness["edges"]]
    assert edges == [("T1", "T2", "realtime", None, None, None), ("T2", "T1", "rw", "x", 2, "realtime")]


class TestSourcesOfOrder:
    """A version order is used only if the anomaly's suffix names its source, or the user assumed it."""

    def test_a_version_read_before_a_write_came_before_it(self):
        recorded = history((0, [w("x", 1)]), (1, [r("x", 1), w("x", 2), w("y", 1)]), (2, [r("x", 1), r("y", 1)]))
        assert judge(recorded).counts == {"fractured-read": 1, "G-single-item": 1}

    def test_real_time_orders_versions_for_realtime_anomalies_alone(self):
        # y's reader saw x = 1 after x = 2 had been written, though no real-time step closes the cycle itself.
        stale = history((0, [w("x", 1)]), (0, [r("q")]), (1, [w("z", 1)]), (2, [r("x", 1), r("y", 1)]), (1, [w("x", 2)]), (1, [w("y", 1)]))
        verdict = judge(stale)
        assert {type_.rpartition("-")[2] for type_ in verdict.counts} <= {"realtime", "process"}
        assert judge(stale, "serializable").valid is True
        assert judge(stale, "serializable", linearizable_keys=True).valid in (False, "unknown")

    @pytest.mark.parametrize("stale", [1, 2])
    def test_overlapping_writes_all_precede_a_later_write(self, stale):
        first = history((0, [w("x", 1)]), (1, [w("x", 2)]))
        recorded = renumber([*first.ops, *serial((2, [w("x", 3)]), (3, [r("x", stale)])).ops])
        assert judge(recorded).counts == {"G-single-item-realtime": 1}

    def test_nothing_follows_an_unknown_transaction_of_the_same_process(self):
        recorded = serial((0, [w("x", 1)], "info"), (0, [w("x", 2)]), (1, [r("x", 2)]), (2, [r("x", 1)]))
        found = infer_dependencies(Versions(read_register_txns(recorded)), ("sequential-keys",))
        assert found.process is found.always and not any(why.kind == 0 for why in found.realtime.values())
        assert judge(recorded).valid is True

    def test_a_cycle_leads_through_no_process_edge_of_an_unknown_transaction(self):
        # The unknown write of a may act after its process's next transaction: the cycle goes round by process 1.
        recorded = history((0, [w("a", 1)], "info"), (0, [r("a"), r("c", 1)]), (1, [r("a", 1)]), (1, [w("c", 1)]))
        (anomaly,) = judge(recorded).anomalies
        assert anomaly.type == "G-single-item-process" and len(anomaly.witness["edges"]) == 4

    def test_assumed_orders_have_no_suffix(self):
        recorded = overlapped([(0, [w("x", 1)]), (1, [w("x", 2), w("y", 1)])], [r("y", 1), r("x", 1)])
        assert judge(recorded).counts == {"G-single-item-realtime": 1}
        verdict = judge(recorded, linearizable_keys=True)
        assert verdict.counts == {"fractured-read": 1, "G-single-item": 1} and verdict.not_models == FRACTURED

    def test_causal_verdict_is_unknown_if_it_may_contradict_assumptions(self):
        late = overlapped([(0, [w("x", 1)]), (1, [w("x", 2), w("y", 1)]), (2, [r("y", 1), w("z", 1)])], [r("z", 1), r("x", 1)])
        assert judge(late, "causal").valid is True
        verdict = judge(late, "causal", linearizable_keys=True)
        assert verdict.valid == "unknown" and "may contradict what was assumed" in verdict.reason and "causal-cerone" not in verdict.holds

    def test_sequential_keys_applies_to_session_histories(self):
        back = History(serial((0, [w("x", 1)]), (0, [w("x", 2)]), (0, [r("x", 1)])).ops, {"order": "session"})
        assert judge(back, "serializable", sequential_keys=True).counts["cyclic-versions"] == 1

    def test_process_order_orders_versions(self):
        recorded = overlapped([(0, [w("x", 1)]), (0, [w("x", 2)]), (0, [w("y", 1)])], [r("y", 1), r("x", 1)])
        assert judge(recorded).counts == {"G-single-item-process": 1}
        assert judge(recorded, sequential_keys=True).counts == {"G-single-item-process": 1}  # the step from x to y is the process's still
        assert judge(recorded, "serializable").valid is True

    @pytest.mark.parametrize("name", ["sequential_keys", "linearizable_keys"])
    def test_assumptions_that_contradict_what_was_read_make_cyclic_versions(self, name):
        back = serial((0, [r("x"), w("x", 1)]), (1, [w("x", 2)]), (0, [r("x", 2)]), (0, [r("x", 1)]))
        verdict = judge(back, **{name: True})
        cyclic = next(anomaly for anomaly in verdict.anomalies if anomaly.type == "cyclic-versions")
        assert verdict.not_models == ["read-uncommitted"] and cyclic.key == "x"
        assert "cyclic-versions" not in judge(back).counts
        null = judge(serial((0, [w("x", 1)]), (0, [r("x")])), **{name: True})
        assert null.counts["cyclic-versions"] == 1 and "Nothing comes before null" in null.anomalies[0].message

    def test_wfr_keys_adds_ww_edges(self):
        chain = history((0, [r("x", 2), w("x", 1)]), (1, [r("x", 1), w("x", 2)]))
        assert judge(chain).counts == {"G1c": 1}
        assert judge(chain, wfr_keys=True).counts["cyclic-versions"] == 1
        across = history((0, [w("x", 1), r("y", 1), w("y", 2)]), (1, [r("x", 1), w("x", 2), w("y", 1)]))
        assert judge(across).counts == {"G1c": 1}
        assert judge(across, wfr_keys=True).counts == {"G0": 1}

    @pytest.mark.costly
    def test_linearizable_keys_of_a_linearizable_store_have_no_cycle(self):
        """Elle calls such histories cyclic. The claims are compared with a version graph built from all pairs."""
        from tests.checkers.rw_register_examples import valid_history

        for seed in range(6):
            recorded = valid_history(150, seed, clients=5, keys=4)
            txns = read_register_txns(recorded)
            versions = Versions(txns)
            facts = oracle.Facts(recorded)
            for key in facts.keys:
                cyclic = []
                claims = infer_assumed_claims(versions, versions.keys[key], ("linearizable-keys",), cyclic)
                ours = {(claim.before, claim.after) for claim in claims if claim.before is not None}
                naive = oracle.closure(realtime_version_pairs(facts, key))
                assert oracle.closure(ours) == naive and not cyclic and not any(a == b for a, b in naive)
            assert judge(recorded, linearizable_keys=True).valid is True


def realtime_version_pairs(facts, key):
    """Return the version pairs that real time orders, from every pair of transactions that use the key."""
    touching = [t for t in facts.committed if t.final(key) is not None or facts.others_reads(t, key)]
    found = {(t.external(key)[1], t.final(key)) for t in touching if t.external(key)[0] and t.final(key) is not None}
    for a, b in product(touching, touching):
        if a.outcome == "ok" and a.ret < b.call:
            last = a.final(key) if a.final(key) is not None else a.external(key)[1]
            first = b.external(key)[1] if b.external(key)[0] else b.final(key)
            if last != first:
                found.add((last, first))
    return {(a, b) for a, b in found if a is not None}


@pytest.mark.parametrize("values", [(1, True), (1, 1.0), (1, "1"), ([1], [1.0]), ({"a": 1}, {"a": True})])
def test_values_and_keys_are_compared_by_type(values):
    one, other = values
    assert judge(history((0, [w("x", one)]), (1, [r("x", other)]))).counts == {"garbage-read": 1}
    assert judge(history((0, [w("x", one), w("x", other), r("x", other)]), (1, [r("x", other)]))).valid is True
    assert judge(history((0, [w(one, 5)]), (1, [r(other, 5)]))).counts == {"garbage-read": 1}


def test_reads_of_aborted_transactions_are_ignored():
    assert judge(history((0, [w("x", 1)]), (1, [r("x", 7)], "fail"), (2, [r("x", 1)]))).valid is True
    assert judge(history((0, [w("x", 1)]), (1, [r("x", 7), w("y", 1)], "info"), (2, [r("x", 1)]))).valid is True
    assert judge(history((0, [w("x", 1)]), (1, [r("x", 7), w("y", 1)], "info"), (2, [r("y", 1)]))).counts == {"garbage-read": 1}
    assert judge(serial((0, [w("x", 1)], "info"), (1, [r("x")]))).valid is True
    told = history((0, [r("y", 1), w("y", 1)], "info"), (1, [r("y", 1)]))
    assert judge(told).counts == {"future-read": 1}
    assert [finding.type for finding in find_phenomena(Versions(read_register_txns(told)))] == ["future-read"]
    both = history((0, [r("x", 9), w("x", 1)], "info"), (1, [r("x", 9), w("x", 2)]), (2, [r("x", 1)]), (3, [w("x", 9)]))
    lost = next(anomaly for anomaly in judge(both).anomalies if anomaly.type == "lost-update")
    assert [txn["ops"][0] for txn in lost.witness["txns"]] == [0, 1]  # by invocation, however they were found to have committed
    asked = [
        Op(0, 0, 0, "invoke", "txn", [r("x", 7), w("y", 1)]),
        Op(1, 0, 1, "invoke", "txn", [r("y")]),
        Op(2, 0, 1, "ok", "txn", [r("y", 1)]),
    ]
    assert judge(History(asked)).valid is True  # read values in an invocation are ignored


@pytest.mark.parametrize("txns", [[], [(0, [w("x", 1)])], [(0, [r("x")], "fail")], [(0, [r("x")], "info"), (1, [w("x", 1)])]])
def test_history_without_a_successful_read_is_unknown(txns):
    verdict = judge(history(*txns))
    assert verdict.valid == "unknown" and verdict.holds == [] and "nothing was observed" in verdict.reason


def test_value_written_twice_is_decided_by_the_complete_search():
    twice = [(0, [w("x", 1)]), (1, [w("x", 1)]), (2, [r("x", 1)])]
    assert judge(history(*twice)).valid is True
    assert judge(history(*twice[:2], (2, [r("x", 1), r("y", 5)]))).counts == {"garbage-read": 1}
    weak = judge(history(*twice[:2], (2, [r("x", 7)])), "monotonic-view")
    assert weak.valid is False
    null = judge(history((0, [w("x", None)]), (1, [r("x")])), "monotonic-snapshot-read")
    assert null.valid is True


@pytest.mark.parametrize("model", ["causal", "read-atomic"])
def test_a_read_with_two_possible_writers_does_not_show_that_a_weak_model_holds(model):
    both = [(0, [w("x", 1), w("y", 1)]), (1, [w("x", 1), w("y", 2)])]  # whoever wrote the x that is read wrote y, too
    verdict = judge(history(*both, (2, [r("x", 1), r("y")])), model)
    assert (verdict.valid, verdict.holds) == ("unknown", [])
    if model == "causal":
        assert "has several possible writers (#0, #1)" in verdict.reason


def test_promised_model_decides_which_anomalies_are_allowed():
    skew = ONE_OF_EACH["G2-item"]
    allowed = judge(skew, "snapshot-isolation")
    assert allowed.valid is True and allowed.reason == "snapshot-isolation allows what was found: G2-item"
    assert allowed.not_models == ["repeatable-read"] and allowed.holds == ["strong-snapshot-isolation"]
    assert judge(skew, "PL-2.99").valid is False and judge(skew, "serializable").valid is False
    fork = ONE_OF_EACH["G-nonadjacent-item"]
    assert judge(fork, "causal").valid is True and judge(fork, "snapshot-isolation").valid is False
    open_ = judge(fork, "consistent-view")
    assert open_.valid == "unknown" and "snapshot-isolation, which would imply it, does not hold" in open_.reason
    assert judge(skew, "linearizable").valid is False  # it implies sequential consistency
    assert RwRegister().check(skew, CheckContext(expected="snapshot-isolation")).valid is True
    assert RwRegister().check(skew, CheckContext()).valid is False


def test_reads_of_an_unknown_transaction_may_leave_causality_undecided():
    told = (2, [r("x", 2), w("y", 1)], "info")
    recorded = history((0, [w("x", 1)]), (1, [r("x", 1), w("x", 2)]), told, (3, [r("y", 1), r("x", 1)]))
    verdict = judge(recorded, "causal")
    assert verdict.valid == "unknown" and "reports what it read" in verdict.reason and "causal-cerone" not in verdict.holds


def test_anomaly_rules_out_models_beyond_those_of_its_type():
    verdict = judge(histories_serial(random.Random(138)), "snapshot-isolation")
    assert verdict.counts == {"not-snapshot-isolated": 1} and verdict.not_models == ["consistent-view", "repeatable-read"]


def test_causality_violation_is_detected():
    broken = history((0, [w("x", 1)]), (1, [r("x", 1), w("y", 1)]), (2, [r("y", 1), w("z", 1)]), (3, [r("z", 1), r("x")]))
    assert judge(broken, "read-atomic").valid is True
    verdict = judge(broken, "causal")
    assert verdict.valid is False and {"causality-violation", "G-single-item"} & verdict.counts.keys()


def test_invalid_options_and_malformed_ops_are_rejected():
    with pytest.raises(UsageError, match="unknown consistency model 'serialisable'"):
        RwRegister("serialisable")
    with pytest.raises(UsageError, match="wfr_keys='maybe' is not true or false"):
        RwRegister(wfr_keys="maybe")
    for value, seen in [(7, "list of micro-ops"), ([["append", "x", 1]], "not a micro-op"), ([["r", "x"]], "not a micro-op")]:
        ops = [Op(0, 0, 0, "invoke", "txn", [["r", "x", None]]), Op(1, 0, 0, "ok", "txn", value)]
        with pytest.raises(HistoryError, match=seen) as raised:
            RwRegister().check(History(ops), CheckContext())
        assert "op 1" in str(raised.value)


def test_session_history_ignores_real_time():
    late = serial((0, [w("x", 1)]), (1, [r("x")]))
    assert judge(late).valid is False
    sessions = History(late.ops, {"order": "session"})
    kept = judge(sessions, "serializable")
    assert sessions.by_sessions and kept.valid is True and not any(model.startswith("strict") for model in kept.holds)
    assert kept.counts == {}
    assert judge(sessions, "strong-read-committed").valid == "unknown"
    again = History(ONE_OF_EACH["G1c-process"].ops, {"order": "session"})
    assert judge_txns(read_register_txns(again), "strong-session-serializable", by_sessions=True).valid is False
    assert judge(again, "serializable").valid is True


@pytest.mark.parametrize("type_", ONE_OF_EACH)
def test_tampered_witness_is_rejected(type_):
    recorded = ONE_OF_EACH[type_]
    anomaly = next(x for x in judge(recorded).anomalies if x.type == type_)

    def altered(**changed):
        return msgspec.structs.replace(anomaly, witness={**anomaly.witness, **changed})

    edges = anomaly.witness["edges"]
    if edges:
        assert not verify_witness(recorded, msgspec.structs.replace(anomaly, type="G1c" if type_ != "G1c" else "G0"))
        assert not verify_witness(recorded, altered(edges=edges[:-1]))
        if type_ != "fractured-read" and not (type_ == "G-single-item" and len(edges) == 2):  # what a writer and null make is both
            assert not verify_witness(recorded, msgspec.structs.replace(anomaly, type="fractured-read"))
        for i, edge in enumerate(edges):
            for wrong in (
                {"kind": "realtime" if edge["kind"] != "realtime" else "ww", "key": "x", "value": 1, "by": "initial"},
                {"value": 77},
                {"from": edge["to"]},
            ):
                if edge["kind"] in ("process", "realtime") and "value" in wrong and len(wrong) == 1:
                    continue
                assert not verify_witness(recorded, altered(edges=[*edges[:i], {**edge, **wrong}, *edges[i + 1 :]]))
    else:
        assert not verify_witness(recorded, altered(key="nobody's key", value=77))
    quoted = [{**txn, "value": [["r", "x", 42]]} for txn in anomaly.witness["txns"]]
    assert not verify_witness(recorded, altered(txns=quoted))
