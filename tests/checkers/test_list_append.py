"""Tests of the list-append checker on hand-written histories: each anomaly, null and [], unknown outcomes, and weaker models."""

import msgspec
import pytest

from splitbrain.checkers.list_append import ListAppend, verify_witness
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.errors import HistoryError, UsageError
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History
from tests.checkers.list_append_examples import ONE_OF_EACH, a, history, judge, r, serial


@pytest.mark.parametrize("type_", ONE_OF_EACH)
def test_each_anomaly_type_is_detected(type_):
    verdict = judge(ONE_OF_EACH[type_])
    assert verdict.valid is False
    assert type_ in verdict.counts
    anomaly = next(anomaly for anomaly in verdict.anomalies if anomaly.type == type_)
    assert anomaly.message.startswith("T1 = (") and anomaly.message.endswith("a contradiction.")
    assert anomaly.ops == sorted(index for txn in anomaly.witness["txns"] for index in txn["ops"])
    assert "strict-serializable" in anomaly.rules_out and "strict-serializable" not in verdict.holds


def test_message_quotes_transactions_and_explains_each_edge():
    recorded = serial((0, [a("x", 1), r("y", 2, 3, 4, 5, 6, 7, 8, 9, 10)]), (1, [r("x")]))
    anomaly = next(x for x in judge(recorded).anomalies if x.type == "G-single-item-realtime")
    assert anomaly.message == (
        "T1 = (append x 1; r y [2 3 … 7 8 9 10]) by process 0, #0–#1. T2 = (r x []) by process 1, #2–#3. "
        "T1 had completed (#1) before T2 was invoked (#2); T2 observed x empty, and T1's append of 1 was never read, so it came later: "
        "so T1 comes before itself, a contradiction."
    )
    edges = [(edge["from"], edge["to"], edge["kind"], edge["key"], edge["value"]) for edge in anomaly.witness["edges"]]
    assert edges == [("T1", "T2", "realtime", None, None), ("T2", "T1", "rw", "x", 1)]


def test_elle_issue_21_is_a_cycle_by_process_and_one_by_real_time():
    recorded = serial((1, [r("x", 1), a("y", 1)]), (2, [r("y", 1)]), (2, [a("x", 1)]))
    verdict = judge(recorded)
    assert verdict.counts == {"G1c-process": 1, "G1c-realtime": 1}
    assert verdict.not_models == ["strong-session-read-committed"]


def graph(*edges):
    """Build concurrent transactions with exactly these edges ("wr" or "rw", from, to), each on its own key."""
    txns = {}
    for i, (kind, first, second) in enumerate(edges):
        txns.setdefault(first, []).append(a(i, 1) if kind == "wr" else r(i))
        txns.setdefault(second, []).append(r(i, 1) if kind == "wr" else a(i, 1))
    return history(*sorted(txns.items()))


def test_adjacent_rw_edges_are_not_classified_as_nonadjacent():
    long = [("rw", 0, 1), ("wr", 1, 2), ("wr", 2, 3), ("rw", 3, 4), ("wr", 4, 5), ("wr", 5, 0)]
    shorter = [("rw", 2, 6), ("rw", 6, 5), ("wr", 6, 7), ("wr", 7, 5)]  # 0 1 2 6 5 is a cycle of five, but touches at 6
    verdict = judge(graph(*long, *shorter))
    assert verdict.counts == {"G-nonadjacent-item": 1} and len(verdict.anomalies[0].witness["edges"]) == 6
    verdict = judge(graph(*long[:5], ("rw", 5, 0)))
    assert verdict.counts == {"G2-item": 1}


@pytest.mark.parametrize("rings", [[(0, 1, 2), (3, 4, 5, 6)], [(0, 1, 2, 3), (4, 5, 6)]])
def test_shortest_cycle_of_a_component_is_reported(rings):
    reads = [("wr", ring[i - 1], ring[i]) for ring in rings for i in range(len(ring))]
    verdict = judge(graph(*reads, ("rw", 0, 6), ("rw", 5, 1)))  # joined into one component
    cycle = next(anomaly for anomaly in verdict.anomalies if anomaly.type == "G1c")
    assert verdict.counts["G1c"] == 1 and len(cycle.witness["edges"]) == 3


@pytest.mark.parametrize("values", [(None, []), ([], None), (None, None)])
def test_null_and_the_empty_list_are_the_same_list(values):
    assert judge(history((0, [["r", "x", value] for value in values]))).valid is True
    assert judge(serial((0, [["r", "x", values[0]]]), (1, [["r", "x", values[1]], a("x", 1)]), (2, [r("x", 1)]))).valid is True


def test_elements_and_keys_are_compared_by_type():
    recorded = history((0, [a("x", 1), a("x", True), a("x", 1.0), a("x", "1"), r("x", 1, True, 1.0, "1")]), (1, [r(1)]), (2, [r(True)]))
    assert judge(recorded).valid is True
    assert judge(history((0, [a("x", 1)]), (1, [r("x", True)]))).counts == {"garbage-read": 1}
    assert judge(history((0, [a(1, 5)]), (1, [r(True, 5)]))).counts == {"garbage-read": 1}
    assert judge(history((0, [a([1, "k"], {"a": 1})]), (1, [r([1, "k"], {"a": 1})]))).valid is True


def test_an_element_of_an_unknown_writer_may_be_read():
    assert judge(history((0, [a("x", 1)], "info"), (1, [r("x", 1)]))).valid is True
    assert judge(history((0, [a("x", 1)], "open"), (1, [r("x", 1)]))).valid is True


def test_unknown_writer_has_dependencies_only_if_observed():
    both = [(0, [a("x", 1), a("y", 1)], "info"), (1, [r("x", 1), r("y")]), (2, [r("y", 1)])]
    assert judge(history(*both)).counts == {"fractured-read": 1, "G-single-item": 1}
    assert judge(history(*both[:2])).counts == {"fractured-read": 1, "G-single-item": 1}  # its other append happened too, read or not
    unseen = serial((0, [a("x", 1)], "info"), (1, [r("x")]))
    assert judge(unseen).valid is True
    assert judge(serial((0, [a("x", 1)]), (1, [r("x")]))).valid is False  # it was acknowledged


def test_reads_of_aborted_transactions_are_ignored():
    unsure = [["append", "x", 2], ["r", "x", [2]]]
    assert judge(history((0, [a("x", 1)]), (1, unsure, "info"), (2, [r("x", 1)]))).valid is True
    assert judge(history((0, [a("x", 1)]), (1, [r("x", 7)], "fail"), (2, [r("x", 1)]))).valid is True
    assert judge(history((0, [a("x", 1)]), (1, [r("x", 1, 1)], "info"), (2, [r("x", 1)]))).counts == {"duplicate-elements": 1}


def test_a_lost_acknowledged_append_is_found_though_others_follow_it():
    recorded = serial((0, [a("x", 1)]), (1, [a("x", 2)]), (2, [r("x", 2)]), (3, [a("x", 3)]), (4, [r("x", 2, 3)]))
    verdict = judge(recorded)
    assert verdict.counts == {"G0-realtime": 1, "G-single-item-realtime": 1}


def test_element_appended_twice_gives_unknown():
    verdict = judge(history((0, [a("x", 1)]), (1, [a("x", 1)], "fail"), (2, [r("x", 1)])))
    assert verdict.valid == "unknown" and verdict.reason == "1 is appended to x twice (#0, #1): a read of it cannot be traced to one append"


@pytest.mark.parametrize("txns", [[], [(0, [a("x", 1)])], [(0, [r("x")], "fail")], [(0, [r("x")], "info"), (1, [a("x", 1)])]])
def test_history_without_a_successful_read_is_unknown(txns):
    verdict = judge(history(*txns))
    assert verdict.valid == "unknown" and verdict.holds == [] and "nothing was observed" in verdict.reason


def test_promised_model_decides_which_anomalies_are_allowed():
    skew = ONE_OF_EACH["G2-item"]
    allowed = judge(skew, "snapshot-isolation")
    assert allowed.valid is True and allowed.reason == "snapshot-isolation allows what was found: G2-item"
    assert [anomaly.type for anomaly in allowed.anomalies] == ["G2-item"]
    assert allowed.not_models == ["repeatable-read"] and allowed.holds == ["strong-snapshot-isolation"]
    assert judge(skew, "PL-2.99").valid is False and judge(skew, "serializable").valid is False
    stale = ONE_OF_EACH["G-single-item-realtime"]
    assert judge(stale, "serializable").valid is True and judge(stale, "serializable").holds == [
        "strong-read-committed",
        "strong-session-serializable",
    ]
    assert ListAppend().check(skew, CheckContext(expected="snapshot-isolation")).valid is True
    assert ListAppend().check(skew, CheckContext()).valid is False
    assert judge(skew, "linearizable").valid is False  # it implies sequential consistency
    assert judge(stale, "linearizable").valid is False and judge(stale, "sequential").valid is True


def test_valid_history_lists_only_the_strongest_model():
    assert judge(serial((0, [a("x", 1)]), (1, [r("x", 1)]))).holds == ["strict-serializable"]


def test_unknown_model_and_malformed_ops_are_rejected():
    with pytest.raises(UsageError, match="unknown consistency model 'serialisable'"):
        ListAppend("serialisable")
    for value, seen in [
        (7, "list of micro-ops"),
        ([["w", "x", 1]], "not a micro-op"),
        ([["r", "x", 3]], "not a list"),
        (None, "list of micro-ops"),
    ]:
        ops = [Op(0, 0, 0, "invoke", "txn", [["r", "x", None]]), Op(1, 0, 0, "ok", "txn", value)]
        with pytest.raises(HistoryError, match=seen) as raised:
            ListAppend().check(History(ops), CheckContext())
        assert "op 1" in str(raised.value)


@pytest.mark.parametrize("type_", ONE_OF_EACH)
def test_tampered_witness_is_rejected(type_):
    recorded = ONE_OF_EACH[type_]
    anomaly = next(x for x in judge(recorded).anomalies if x.type == type_)

    def altered(**changed):
        return msgspec.structs.replace(anomaly, witness={**anomaly.witness, **changed})

    edges = anomaly.witness["edges"]
    if edges:
        assert not verify_witness(recorded, msgspec.structs.replace(anomaly, type="G1c" if type_ != "G1c" else "G0"))
        assert not verify_witness(recorded, altered(edges=edges[:-1] or edges))
        for i, edge in enumerate(edges):
            for wrong in (
                {"kind": "realtime" if edge["kind"] != "realtime" else "ww", "key": "x", "value": 1},
                {"value": 77},
                {"from": edge["to"]},
            ):
                if edge["kind"] in ("process", "realtime") and "value" in wrong and len(wrong) == 1:
                    continue
                assert not verify_witness(recorded, altered(edges=[*edges[:i], {**edge, **wrong}, *edges[i + 1 :]]))
    else:
        assert not verify_witness(recorded, altered(key="nobody's key", element=77))
    quoted = [{**txn, "value": [["r", "x", [42]]]} for txn in anomaly.witness["txns"]]
    assert not verify_witness(recorded, altered(txns=quoted))


def test_session_history_ignores_real_time():
    """The second process misses an acknowledged append, which only real time forbids."""
    ops = [
        Op(0, 0, 0, "invoke", "txn", [["append", 1, 1]]),
        Op(1, 0, 0, "ok", "txn", [["append", 1, 1]]),
        Op(2, 0, 1, "invoke", "txn", [["r", 1, None]]),
        Op(3, 0, 1, "ok", "txn", [["r", 1, []]]),
    ]
    assert ListAppend().check(History(ops), CheckContext()).counts == {"G-single-item-realtime": 1}
    verdict = ListAppend().check(History(ops, {"order": "session"}), CheckContext(expected="serializable"))
    assert (verdict.valid, verdict.counts, verdict.holds) == (True, {}, ["serializable"])
    verdict = ListAppend().check(History(ops, {"order": "session"}), CheckContext())
    assert verdict.valid == "unknown" and "only the order within each process" in verdict.reason


@pytest.mark.parametrize(("read", "type_"), [([7], "garbage-read"), ([5], "G1a"), ([2], "G1b")])
def test_reads_of_an_observed_unknown_transaction_are_checked(read, type_):
    txns = [(0, [a("y", 5)], "fail"), (1, [a("y", 2), a("y", 3)]), (2, [["r", "y", read], a("x", 1)], "info"), (3, [r("x", 1)])]
    verdict = judge(history(*txns))
    assert verdict.valid is False and type_ in verdict.counts
    assert all(verify_witness(history(*txns), anomaly) for anomaly in verdict.anomalies)
    assert type_ not in judge(history(*txns[:3], (3, [r("x")]))).counts  # nobody observed it: it may have been aborted
