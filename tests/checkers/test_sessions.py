"""The session guarantees: hand-written histories, versions by revision, planted anomalies, and false witnesses."""

import msgspec
import pytest

from splitbrain.checkers.registers import LinearizableRegister
from splitbrain.checkers.sessions import MonotonicReads, MonotonicWrites, ReadYourWrites, Sessions, WritesFollowReads, verify_witness
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History
from tests.checkers.sequential_examples import history, lagging

CHECKERS = (MonotonicReads, MonotonicWrites, ReadYourWrites, WritesFollowReads)
SHORT = {"MR": "monotonic-reads", "MW": "monotonic-writes", "RYW": "read-your-writes", "WFR": "writes-follow-reads"}
BACKWARDS = "0 write x 1\n0 write x 2\n1 read x 2\n1 read x 1"


def list_violated(recorded, **options):
    """Return the abbreviations of the guarantees that a history violates, verifying each witness."""
    names = []
    for checker in CHECKERS:
        verdict = checker(**options).check(recorded, CheckContext())
        if verdict.valid is False:
            names += [short for short, name in SHORT.items() if name == checker.name]
            assert all(verify_witness(recorded, anomaly) for anomaly in verdict.anomalies)
            assert set(verdict.counts) == {checker.name} and checker.name in verdict.not_models
    return names


def test_ambiguous_reader_does_not_violate_writes_follow_reads():
    # 1 was written twice: if process 0 read the older one after true, its reads contradict process 1's writes whoever follows what
    text = "1 write x 1\n0 write x 3\n1 read x 3\n1 write x true\n0 read x true\n1 write x 1\n0 read x 1\n0 read x 3"
    verdict = WritesFollowReads().check(history(text), CheckContext())
    assert (verdict.valid, "not certain" in verdict.reason) == ("unknown", True)
    certain = text.replace("1 write x 1\n0 read", "1 write x 4\n0 read").replace("0 read x 1", "0 read x 4")
    assert WritesFollowReads().check(history(certain), CheckContext()).valid is False


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("0 write x 1\n1 write x 2\n1 read x 1", []),  # 1 may be the newer version
        ("0 write x 1\n1 write x 2\n2 read x 1\n2 read x 2\n2 read x 1", ["MR"]),
        ("0 write x 1\n1 read x 1\n1 read x null", ["MR"]),
        (BACKWARDS, ["MR", "MW"]),  # from outside the two cannot be told apart
        ("0 write x 1\n0 read x null", ["RYW"]),
        ("0 write x 1\n0 write x 2\n0 read x 1", ["RYW"]),
        ("0 write x 1\n0 read y null", []),
        ("0 write x 1 info\n0 read x null", []),  # it may act later
        ("0 write x 1 info\n0 write x 2\n1 read x 2\n1 read x 1", []),
        ("0 write x 1\n1 read x 1\n1 write x 2\n2 read x 2\n2 read x 1", ["WFR"]),
        ("0 write x 1\n1 cas x [1,2]\n2 read x 2\n2 read x 1", ["WFR"]),
        ("0 read x 2\n0 write x 1\n1 read x 1\n1 write x 2", ["WFR"]),  # each write follows the other
        # what was read before the last read counts too, also where the reader itself went back
        ("1 write x 2\n0 read x 2\n0 read x null\n0 write x 5\n2 read x 5\n2 read x 2", ["MR", "WFR"]),
        ("0 write x 1\n1 write x 2\n2 read x 1\n2 read x 2\n3 read x 2\n3 read x 1", []),  # each reader has an order of its own
    ],
)
def test_small_histories_violate_the_expected_guarantees(text, expected):
    assert list_violated(history(text)) == expected


def test_one_order_and_realtime_options_find_more_violations():
    fork = history("0 write x 1\n1 write x 2\n2 read x 1\n2 read x 2\n3 read x 2\n3 read x 1")
    assert list_violated(fork, one_order=True) == ["MR"]
    around = history("0 write x 1\n1 read x 1\n1 write x 2\n4 write x 3\n2 read x 2\n2 read x 3\n3 read x 3\n3 read x 1")
    assert list_violated(around) == [] and list_violated(around, one_order=True) == ["WFR"]
    stale = history("0 write x 1\n1 write x 2\n2 read x 2\n2 read x 1\n1 read x 1")
    assert list_violated(stale) == [] and list_violated(stale, versions="realtime") == ["MR", "RYW"]


@pytest.mark.parametrize("seen", [1, 2])
def test_realtime_orders_all_completed_writes_before_the_next(seen):
    both = [(0, "invoke", "write", 1), (1, "invoke", "write", 2), (0, "ok", "write", 1), (1, "ok", "write", 2)]
    late = [(process, type_, f, v) for process, f, v in [(2, "write", 3), (3, "read", 3), (3, "read", seen)] for type_ in ("invoke", "ok")]
    ops = [Op(i, i, process, type_, f, {"key": "x", "value": v}) for i, (process, type_, f, v) in enumerate([*both, *late])]
    assert list_violated(History(ops)) == [] and list_violated(History(ops), versions="realtime") == ["MR"]


def history_with_revisions(*lines):
    """Build a history from (process, f, value, revision or None)."""
    ops = []
    for process, f, value, revision in lines:
        for type_, shown, ext in (("invoke", None if f == "read" else value, None), ("ok", value, revision and {"revision": revision})):
            ops.append(Op(len(ops), len(ops), process, type_, f, {"key": "x", "value": shown}, ext=ext))
    return History(ops)


def test_revisions_from_the_target_order_the_versions():
    backwards = history_with_revisions((0, "write", 1, 5), (1, "write", 2, 6), (2, "read", 2, 6), (2, "read", 1, 5), (1, "read", 1, 5))
    assert list_violated(backwards) == [] and list_violated(backwards, versions="ext") == ["MR", "RYW"]
    twice = history_with_revisions((0, "write", 1, 5), (0, "write", 1, 7), (1, "read", 1, 7), (1, "read", 1, 5))  # one value, two versions
    assert MonotonicReads().check(twice, CheckContext()).valid == "unknown" and list_violated(twice, versions="ext") == ["MR"]
    turned = history_with_revisions((0, "write", 1, 9), (0, "write", 2, 5), (1, "read", 2, 5), (1, "read", 1, 9))
    assert list_violated(turned, versions="ext") == ["MW"]
    older = history_with_revisions((0, "write", 1, 9), (0, "write", 2, 5), (0, "read", 3, 7), (1, "write", 3, 7))
    assert list_violated(older, versions="ext") == ["MW", "RYW"]  # the newest of its own writes counts
    follows = history_with_revisions((0, "write", 1, 9), (1, "read", 1, 9), (1, "write", 2, 5), (2, "read", 2, 5), (2, "read", 1, 9))
    assert list_violated(follows, versions="ext") == ["WFR"]


def test_unobserved_or_ambiguous_is_unknown_and_garbage_is_invalid():
    idle = MonotonicReads().check(history("0 write x 1\n1 read x 1"), CheckContext())
    assert idle.valid == "unknown" and "nothing was observed" in idle.reason
    unsure = MonotonicReads().check(history("0 write x 1\n1 write x 1\n2 read x 1\n2 read x 1"), CheckContext())
    assert unsure.valid == "unknown" and "not certain" in unsure.reason
    linear = Sessions().check(history("0 write x 1\n1 write x 1\n2 read x 1\n2 read x 1"), CheckContext())
    assert linear.valid is True and linear.holds == ["linearizable"]
    garbage = MonotonicReads().check(history("0 write x 1\n2 read x 7\n2 read x 1"), CheckContext())
    assert garbage.valid is False and garbage.counts == {"garbage-read": 1}
    with pytest.raises(UsageError, match="versions='clock' is not a valid value"):
        Sessions(versions="clock")


def test_sessions_checker_reports_violated_and_holding_models():
    verdict = Sessions().check(history(BACKWARDS), CheckContext())
    assert list(verdict.counts) == ["monotonic-reads", "monotonic-writes"] and verdict.not_models == ["monotonic-reads", "monotonic-writes"]
    assert "the two cannot be told apart" in verdict.anomalies[0].message
    good = history("0 write x 1\n0 write x 2\n0 read x 2\n0 write x 3\n1 read x 2\n1 read x 3")
    whole = Sessions().check(good, CheckContext())
    assert whole.valid is True and whole.holds == ["causal"] and whole.facts["pairs"]["writes-follow-reads"] == 1
    alone = Sessions().check(history(BACKWARDS), CheckContext(expected="read-your-writes"))
    assert alone.valid == "unknown" and not alone.counts
    follows = history("0 write x 1\n1 read x 1\n1 write x 2\n2 read x 2\n2 read x 1\n2 write y 1\n2 write y 2\n2 read y 2")
    assert list(Sessions().check(follows, CheckContext()).counts) == ["writes-follow-reads"]
    assert Sessions().check(follows, CheckContext(expected="PRAM")).valid is True
    assert list(Sessions().check(follows, CheckContext(expected="causal")).counts) == ["writes-follow-reads", "noncausal"]
    assert "--as register" in Sessions().check(good, CheckContext(expected="sequential")).reason


def test_register_checker_passes_on_session_options():
    stale = history("0 write x 1\n1 write x 2\n2 read x 2\n2 read x 1")
    context = CheckContext(expected="monotonic-reads")
    assert LinearizableRegister().check(stale, context).valid is True
    assert LinearizableRegister(versions="realtime").check(stale, context).valid is False
    with pytest.raises(UsageError, match="versions='clock' is not a valid value"):
        LinearizableRegister(versions="clock")


@pytest.mark.costly
@pytest.mark.parametrize(
    ("added", "expected"),
    [
        (["8 write k0 -1", "8 write k0 -2", "9 read k0 -2", "9 read k0 -1"], ["MR", "MW"]),
        (["8 write k0 -1", "8 write k0 -2", "8 read k0 -1"], ["RYW"]),
        (["8 write k0 -1", "9 read k0 -1", "9 write k0 -2", "10 read k0 -2", "10 read k0 -1"], ["WFR"]),
        (["8 write k0 -1", "9 write k0 -2", "10 read k0 -1", "10 read k0 -2", "10 read k0 -1"], ["MR"]),
        ([], []),
    ],
)
def test_planted_anomalies_are_found_in_larger_histories(added, expected):
    lines = lagging(1000, 2)
    assert list_violated(history("\n".join(lines[:500] + added + lines[500:]))) == expected


def test_false_witness_is_rejected():
    recorded = history(BACKWARDS)
    (anomaly,) = MonotonicReads().check(recorded, CheckContext()).anomalies
    circle = anomaly.witness["circle"]

    def changed(edges, type_="monotonic-reads", **more):
        return msgspec.structs.replace(anomaly, type=type_, witness={**anomaly.witness, "circle": edges, **more})

    assert verify_witness(recorded, changed(circle)) and verify_witness(recorded, changed(circle, "monotonic-writes"))
    assert not verify_witness(recorded, changed([]))
    assert not verify_witness(recorded, changed(circle[:1]))
    assert not verify_witness(recorded, changed(circle, "read-your-writes"))
    for i, edge in enumerate(circle):
        for wrong in ({"older": {"value": 9}}, {"ops": edge["ops"][::-1]}, {"ops": [0, 99]}, {"rule": "follows"}):
            assert not verify_witness(recorded, changed([*circle[:i], {**edge, **wrong}, *circle[i + 1 :]])), (edge, wrong)


def test_witness_with_reads_of_other_processes_or_order_is_rejected():
    session = {"rule": "session", "older": {"value": 1}, "newer": {"value": 2}, "ops": [0, 2]}

    def proved(reads, ops):
        recorded = history(BACKWARDS)
        (anomaly,) = MonotonicReads().check(recorded, CheckContext()).anomalies
        back = {"rule": "reads", "older": {"value": 2}, "newer": {"value": 1}, "ops": ops}
        forged = msgspec.structs.replace(anomaly, witness={**anomaly.witness, "circle": [session, back]})
        return verify_witness(history("0 write x 1\n0 write x 2\n" + reads), forged)

    assert proved("1 read x 2\n1 read x 1", [4, 6])
    assert not proved("1 read x 2\n2 read x 1", [4, 6])
    assert not proved("1 read x 1\n1 read x 2", [6, 4])
    assert not proved("1 read x 2\n1 read x 2", [4, 6])


def test_cycle_across_readers_is_a_witness_only_with_one_order():
    fork = history("0 write x 1\n1 write x 2\n2 read x 1\n2 read x 2\n3 read x 2\n3 read x 1")
    (anomaly,) = MonotonicReads(one_order=True).check(fork, CheckContext()).anomalies
    alone = msgspec.structs.replace(anomaly, witness={**anomaly.witness, "one_order": False})
    assert verify_witness(fork, anomaly) and not verify_witness(fork, alone)
