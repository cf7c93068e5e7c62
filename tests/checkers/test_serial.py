"""Tests of the serial checker: each anomaly, alone and planted in large histories, its options, and its messages."""

from pathlib import Path

import pytest

from splitbrain.checkers.polygraph.certificate import OrderStep
from splitbrain.checkers.polygraph.decide import MODELS, decide_model
from splitbrain.checkers.polygraph.verdicts import check_serial
from splitbrain.checkers.serial import Serial, verify_witness
from splitbrain.checkers.transactions.txns import read_register_txns
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History
from splitbrain.harness.history.read import read_history
from testkit.checkers.histories_serial import tpcc_like, valid_history
from testkit.checkers.serial_order import verify_order
from tests.checkers.serial_examples import history, together

CORPORA = Path(__file__).resolve().parents[2].parent / "shared" / "corpora"


def check(given, model, **options):
    verdict = Serial(consistency=model, **options).check(given, CheckContext())
    assert all(verify_witness(given, anomaly) for anomaly in verdict.anomalies), verdict.anomalies
    return verdict


def holds(given):
    """Return the models that hold, checking each separately."""
    return {model for model in MODELS if check(given, model).valid is True}


SER = {"serializable", "strong-session-serializable", "strict-serializable"}
SI = {"snapshot-isolation", "strong-session-snapshot-isolation", "strong-snapshot-isolation"}
WRITE_SKEW = ("r x -, r y -, w x 1", "r x -, r y -, w y 2")
LOST_UPDATE = ("r x -, w x 1", "r x -, w x 2")
LONG_FORK = ("w x 1", "w y 2", "r x 1, r y -", "r x -, r y 2")
FRACTURED = ("w x 1, w y 1", "w x 2, w y 2", "r x 2, r y 1")
READ_SKEW = ("r x -, r y 2", "r x -, w x 1, w y 2")
ANOMALIES = [
    (WRITE_SKEW, SER, "G2-item"),
    (LOST_UPDATE, SER | SI, "lost-update"),
    (LONG_FORK, SER | SI, "G-nonadjacent-item"),
    (FRACTURED, SER | SI, "not-snapshot-isolated"),  # checkers.md section 8, case 4: Elle says valid
    (READ_SKEW, SER | SI, "G-single-item"),
    (("w x 1, r y 1", "w y 1, r x 1"), SER | SI, "G1c"),
    (("r x 3",), SER | SI, "garbage-read"),
    (("r x 1, w x 1",), SER | SI, "future-read"),
    (("w x 1, w x 2", "r x 1"), SER | SI, "G1b"),
    (("w x 1", "r x 1, r x -"), SER | SI, "internal"),
]


@pytest.mark.parametrize(("texts", "broken", "type_"), ANOMALIES)
def test_each_anomaly_has_its_type_and_violates_its_models(texts, broken, type_):
    given = together(*texts)
    for model in MODELS:
        verdict = check(given, model)
        assert verdict.valid is (model not in broken), model
        assert [anomaly.type for anomaly in verdict.anomalies] == ([type_] if model in broken else [])
        assert all(model in anomaly.rules_out for anomaly in verdict.anomalies if type_ != "internal")


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(("texts", "broken", "type_"), ANOMALIES)
@pytest.mark.parametrize("by_sessions", [False, True])
def test_anomaly_planted_in_a_large_history_is_found(texts, broken, type_, by_sessions):
    given = valid_history(7, 400, keys=30, by_sessions=by_sessions)
    assert check(given, "serializable").valid is True
    planted = []
    for op in together(*(text.replace("x", "px").replace("y", "py") for text in texts)).ops:
        planted.append(Op(0, 0, 10**6 + op.process, op.type, "txn", op.value))
    middle = len(given.ops) // 2
    ops = [*given.ops[:middle], *planted, *given.ops[middle:]]
    with_anomaly = History([Op(i, i, op.process, op.type, op.f, op.value) for i, op in enumerate(ops)], given.header)
    verdict = check(with_anomaly, "serializable")
    assert verdict.valid is False
    assert list(verdict.counts) == [type_]
    assert check(with_anomaly, "snapshot-isolation").valid is ("snapshot-isolation" not in broken)


def test_write_skew_message():
    (anomaly,) = check(together(*WRITE_SKEW), "serializable").anomalies
    assert anomaly.message == (
        "T1 = (r x null; r y null; w x 1) by process 0, #0–#2. T2 = (r x null; r y null; w y 2) by process 1, #1–#3. "
        "T1 read the initial null from y, which T2's 2 came after, T2 read the initial null from x, which T1's 1 came after. "
        "So T1 comes before itself, a contradiction."
    )
    assert anomaly.rules_out[0] == "repeatable-read" and "snapshot-isolation" not in anomaly.rules_out


def test_verdict_lists_the_models_that_still_hold():
    verdict = check(together(*WRITE_SKEW), "strict-serializable")
    assert verdict.holds == ["strong-snapshot-isolation"] and verdict.not_models == ["repeatable-read"]
    assert check(together("w x 1", "r x 1"), "snapshot-isolation").holds == ["strict-serializable"]


def test_sessions_and_real_time_count_where_they_are_promised():
    # Process 0 writes x; then, in its own session or in another one, somebody still reads the null.
    same = history((0, "invoke", "w x 1"), (0, "ok", "w x 1"), (0, "invoke", "r x -"), (0, "ok", "r x -"))
    other = history((0, "invoke", "w x 1"), (0, "ok", "w x 1"), (1, "invoke", "r x -"), (1, "ok", "r x -"))
    assert holds(same) == {"serializable", "snapshot-isolation"}
    assert holds(other) == set(MODELS) - {"strict-serializable", "strong-snapshot-isolation"}
    assert check(same, "strong-session-serializable").anomalies[0].type == "G-single-item-process"
    assert check(other, "strict-serializable").anomalies[0].type == "G-single-item-realtime"


def test_real_time_order_is_transitive():
    one, between = [(0, "invoke", "w x 1"), (0, "ok", "w x 1")], [(1, "invoke", "w y 1"), (1, "ok", "w y 1")]
    late = [(2, "invoke", "r x -"), (2, "ok", "r x -")]
    assert check(history(*one, *between, *late), "strict-serializable").valid is False


def test_a_crashed_transaction_comes_before_nothing_in_its_session():
    crashed = [(0, "invoke", "w x 1"), (0, "info", "w x 1"), (0, "invoke", "r x -"), (0, "ok", "r x -")]
    seen = [(1, "invoke", "r x 1"), (1, "ok", "r x 1")]
    assert check(history(*crashed, *seen), "strict-serializable").valid is True


def test_a_crashed_transaction_comes_before_nothing_in_a_file_of_sessions():
    events = [(0, "invoke", "w x 1"), (0, "info", "w x 1"), (0, "invoke", "r x -"), (0, "ok", "r x -")]
    seen = [(1, "invoke", "r x 1"), (1, "ok", "r x 1")]
    assert check(history(*events, *seen, header={"order": "session"}), "strong-session-serializable").valid is True


def test_verdict_lists_stronger_models_that_the_order_satisfies():
    stale = [(0, "invoke", "w x 1"), (0, "ok", "w x 1"), (0, "invoke", "r x -"), (0, "ok", "r x -")]
    assert check(history(*stale), "serializable").holds == ["serializable"]
    elsewhere = [(process + (i > 1), type_, text) for i, (process, type_, text) in enumerate(stale)]
    assert check(history(*elsewhere), "serializable").holds == ["strong-session-serializable"]
    txns = read_register_txns(history(*stale))
    backwards = [OrderStep(1, True, True), OrderStep(0, True, True)]
    assert verify_order(txns, backwards, snapshots=False, sessions=False, real_time=False)
    assert not verify_order(txns, backwards, snapshots=False, sessions=True, real_time=False)
    assert not verify_order(txns, backwards, snapshots=False, sessions=False, real_time=True)


def test_cycles_that_assume_no_lost_update_spare_weaker_models():
    # 3 was written after 1 (its writer read q) and before 2 (whose writer read z), and 2's writer read 1: an update was lost. Both cycles
    # are of ww and wr alone, but a model that allows a lost update allows 1, 3, 2.
    given = together("w x 1, w q 1", "r x 1, w x 2, r z 1", "w x 3, w z 1, r q 1")
    (anomaly,) = check(given, "serializable").anomalies
    assert anomaly.type == "not-snapshot-isolated" and len(anomaly.witness["cycles"]) == 2
    assert "snapshot-isolation" in anomaly.rules_out and "read-committed" not in anomaly.rules_out


def test_session_history_ignores_real_time():
    other = history((0, "invoke", "w x 1"), (0, "ok", "w x 1"), (1, "invoke", "r x -"), (1, "ok", "r x -"), header={"order": "session"})
    verdict = check(other, "strict-serializable")
    assert verdict.valid == "unknown" and verdict.reason.startswith("the file records only session order, which holds")
    same = history((0, "invoke", "w x 1"), (0, "ok", "w x 1"), (0, "invoke", "r x -"), (0, "ok", "r x -"), header={"order": "session"})
    assert check(same, "strict-serializable").valid is False


def test_the_files_first_transaction_comes_first():
    given = (0, "invoke", "w x 1"), (0, "ok", "w x 1"), (1, "invoke", "r x -"), (1, "ok", "r x -")
    assert check(history(*given, header={"order": "session"}), "serializable").valid is True
    verdict = check(history(*given, header={"order": "session", "first_txn": True}), "serializable")
    assert verdict.valid is False and "T1 is the file's first transaction" in verdict.anomalies[0].message


def test_a_crashed_writer_that_was_read_has_committed():
    # checkers.md section 8, case 3: its other write must be seen, too
    given = together("w x 1, w y 1", "r x 1, r y -", outcomes=["info", "ok"])
    assert check(given, "serializable").anomalies[0].type == "G-single-item"
    assert check(together("w x 1, w y 1", "r x -, r y -", outcomes=["info", "ok"]), "strict-serializable").valid is True


def test_a_crashed_transaction_that_saw_something_committed_only_if_that_is_explained():
    read = together("w x 1, w y 1", "r x 1, r y 7, w z 1", "r z 1", outcomes=["ok", "info", "ok"])
    verdict = check(read, "serializable")
    assert verdict.valid is False and "it was never written" in verdict.anomalies[0].message
    assert check(together("w x 1, w y 1", "r x 1, r y 7, w z 1", "r z -", outcomes=["ok", "info", "ok"]), "serializable").valid is True


def test_a_crashed_transaction_that_contradicts_itself_did_not_commit():
    texts = ("r x 1, r x 2, w y 1", "r y 1", "w x 1", "w x 2")
    verdict = check(together(*texts, outcomes=["info", "ok", "ok", "ok"]), "serializable")
    assert verdict.valid is False and [anomaly.type for anomaly in verdict.anomalies] == ["internal"]


def test_crashed_transaction_that_read_from_an_impossible_one_did_not_commit():
    texts = ("r b 1, w c 1", "r z 9, w b 1", "r c 1")
    verdict = check(together(*texts, outcomes=["info", "info", "ok"]), "serializable")
    assert verdict.valid is False and [anomaly.type for anomaly in verdict.anomalies] == ["garbage-read"]


def test_impossible_crashed_transaction_is_dropped_if_another_writer_fits():
    texts = ["w x 1, w y 1", "w x 2, w y 2", "r x 2, r y 1, w z 1", "r z 1", "w z 1"]
    assert check(together(*texts, outcomes=["ok", "ok", "info", "ok", "ok"]), "serializable").valid is True
    assert check(together(*texts[:4], outcomes=["ok", "ok", "info", "ok"]), "serializable").valid is False


def test_crashed_writer_committed_if_the_other_writer_is_too_late():
    torn = [(0, "w x 1, w y 1", "ok"), (1, "w x 2, w y 2", "ok"), (2, "r x 2, r y 1, w z 1", "info"), (3, "r z 1", "ok")]
    events = [*((p, "invoke", text) for p, text, _ in torn), *((p, outcome, text) for p, text, outcome in torn)]
    late = [(4, "invoke", "w z 1"), (4, "ok", "w z 1")]
    assert check(history(*events, *late), "strict-serializable").valid is False
    assert check(history(*events, *late), "serializable").valid is True


def test_unexplained_reads_are_classified():
    found = {
        text: check(together(text, *others, outcomes=["ok", *outcomes]), "serializable").anomalies[0].type
        for text, others, outcomes in [
            ("w x 1, w x 2, r x 1", (), ()),
            ("w x 1, r x 2, w x 2", (), ()),
            ("r x 1", ("w x 1",), ("fail",)),
            ("r x 2", ("w x 2, w x 3", "w x 2"), ("ok", "fail")),
        ]
    }
    assert list(found.values()) == ["internal", "future-read", "G1a", "G1b"]


def test_read_of_a_repeated_value_may_have_either_writer():
    assert check(together("w x 1", "w x 1", "r x 1"), "strict-serializable").valid is True
    # Case 9: a key written, read and written again, and read twice from one writer: no contradiction
    assert check(together("w x 4, r x 4, w x 5", "r x 5, r x 5"), "strict-serializable").valid is True
    late = history(
        (0, "invoke", "w x 1"), (0, "ok", "w x 1"), (0, "invoke", "w x 2"), (0, "ok", "w x 2"), (1, "invoke", "r x 1"), (1, "ok", "r x 1")
    )
    assert check(late, "strict-serializable").valid is False
    again = [
        *late.ops[:4],
        Op(4, 4, 2, "invoke", "txn", [["w", "x", 1]]),
        Op(5, 5, 1, "invoke", "txn", [["r", "x", 1]]),
        Op(6, 6, 1, "ok", "txn", [["r", "x", 1]]),
    ]
    assert check(History(again), "strict-serializable").valid is True  # the crashed one may be what was read


def test_values_are_compared_by_type():
    given = together("w x 1", "r x 1")
    given.ops[-1].value = [["r", "x", True]]
    assert check(given, "serializable").anomalies[0].type == "garbage-read"


def test_unknown_verdict_has_a_reason():
    assert check(together("w x 1"), "serializable").reason == "no transaction that read anything succeeded, so nothing was observed"
    assert "not read-committed" in check(together("w x 1", "r x 1"), "read-committed").reason
    forks = together("r a -, w b 1, w x 1", "w x 2, w y 2", "r x 1, w a 1", "r b -, w y 1", "r y 1, r x 2")
    assert check(forks, "serializable", budget=0).valid in ("unknown", False, True)
    with pytest.raises(UsageError):
        Serial(budget="much")


def test_verify_order_rejects_each_kind_of_wrong_order():
    txns = read_register_txns(together("w x 1", "r x 1"))
    right = [OrderStep(0, True, True), OrderStep(1, True, True)]
    plain = {"snapshots": False, "sessions": False, "real_time": False}
    assert verify_order(txns, right, **plain)
    assert not verify_order(txns, right[::-1], **plain) and not verify_order(txns, right[:1], **plain)
    assert not verify_order(txns, [*right, right[0]], **plain)
    halves = [OrderStep(0, True, False), OrderStep(0, False, True), right[1]]
    assert verify_order(txns, halves, **{**plain, "snapshots": True}) and not verify_order(txns, halves, **plain)
    both = read_register_txns(together("r x -, w x 1", "r x -, w x 2"))
    overlap = [OrderStep(0, True, False), OrderStep(1, True, False), OrderStep(0, False, True), OrderStep(1, False, True)]
    assert not verify_order(both, overlap, **{**plain, "snapshots": True})
    failed = read_register_txns(together("w y 1", "r x -", outcomes=["fail", "ok"]))
    assert not verify_order(failed, right, **plain) and verify_order(failed, right[1:], **plain)


@pytest.mark.slow
@pytest.mark.parametrize(
    "given", [tpcc_like(3, 200), valid_history(4, 500, keys=3), valid_history(5, 150, values=4)], ids=["tpcc", "hot", "repeated"]
)
def test_large_valid_histories_get_a_verified_order(given):
    txns = read_register_txns(given)
    for model in MODELS:
        decision = decide_model(txns, model, by_sessions=given.by_sessions)
        assert decision.valid is True
        wanted = MODELS[model]
        assert verify_order(
            txns,
            decision.moments,
            snapshots=wanted.snapshots,
            sessions=wanted.sessions,
            real_time=wanted.real_time and not given.by_sessions,
        )


@pytest.mark.costly
def test_snapshots_that_lag_are_snapshot_isolated_and_not_serializable():
    given = valid_history(6, 800, keys=8, snapshots=True)
    assert check(given, "strong-snapshot-isolation").valid is True
    verdict = check(given, "serializable")
    assert verdict.valid is False and set(verdict.counts) <= {"G2-item", "nonserializable"}


def test_the_same_input_gives_the_same_output():
    given = valid_history(8, 200, keys=8, snapshots=True)
    txns = read_register_txns(given)
    assert check_serial(txns, "serializable") == check_serial(txns, "serializable")


@pytest.mark.costly
@pytest.mark.skipif(not CORPORA.is_dir(), reason="no recorded histories here")
@pytest.mark.parametrize(
    ("path", "serializable", "snapshots"),
    [
        ("DBCobra+CobraLogs/ser-violation/cock-G2", False, True),
        ("hengxin+IsoVista/bugs/pg_ser_bug.txt", False, True),
        ("hengxin+IsoVista/bugs/dgraph_si.txt", False, False),
    ],
)
def test_recorded_histories_get_the_expected_verdicts(path, serializable, snapshots):
    given = read_history(CORPORA / path)
    assert check(given, "serializable").valid is serializable
    assert check(given, "snapshot-isolation").valid is snapshots
