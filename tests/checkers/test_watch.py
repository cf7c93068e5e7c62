"""Tests of the watch checker on hand-written histories: each rule, and what is allowed."""

import pytest

from splitbrain.checkers.watch import Watch, verify_witness
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History


class HistoryBuilder:
    """Builds a history, op after op."""

    def __init__(self):
        self.ops = []

    def add(self, type_, f, value, ext=None, process=0):
        self.ops.append(Op(len(self.ops), 0, process, type_, f, value, None, None, ext))
        return self

    def put(self, key, value, revision):
        asked = {"key": key, "value": value}
        return self.add("invoke", "put", asked).add("ok", "put", asked, {"revision": revision})

    def delete(self, key, revision):
        return self.add("invoke", "delete", {"key": key}).add("ok", "delete", {"key": key}, {"revision": revision})

    def txn(self, revision, *mops):
        return self.add("invoke", "txn", list(mops)).add("ok", "txn", list(mops), {"revision": revision})

    def crashed(self, key, value):
        asked = {"key": key, "value": value}
        return self.add("invoke", "put", asked, process=len(self.ops) + 100).add("info", "put", asked, process=len(self.ops) + 99)

    def watch(self, *deliveries, outcome="ok", start=0, **asked):
        return self.add("invoke", "watch", {"from": start, **asked}).add(outcome, "watch", list(deliveries))


def event(revision, key, value=None, kind="put", **more):
    return {"revision": revision, "key": key, "kind": kind, "value": value, **more}


def judge(ops, expected="linearizable"):
    history = History(ops.ops)
    verdict = Watch().check(history, CheckContext(expected=expected))
    assert all(verify_witness(history, anomaly) for anomaly in verdict.anomalies), verdict.anomalies
    return verdict


def three_writes():
    return HistoryBuilder().put("a", 1, 1).put("a", 2, 2).delete("a", 3)


ALL_EVENTS = (event(1, "a", 1, prev=None, create=True), event(2, "a", 2, prev=1, create=False), event(3, "a", kind="delete", prev=2))


def test_complete_or_truncated_stream_is_valid():
    assert judge(three_writes().watch(*ALL_EVENTS)).valid is True
    assert judge(three_writes().watch(*ALL_EVENTS[:1])).valid is True
    assert judge(three_writes().watch(*ALL_EVENTS[1:], start=1)).valid is True
    assert judge(three_writes().watch(*ALL_EVENTS, {"progress": 3})).valid is True
    verdict = judge(three_writes().watch(*ALL_EVENTS[:2], outcome="info"))
    assert verdict.facts == {"streams": 1, "events": 2, "marks": 0, "writes": 3, "unplaced": 0, "revisions": 3}
    assert judge(three_writes().watch()).valid == "unknown"


@pytest.mark.parametrize(("deliveries", "asked", "type_", "message"), [
    ([ALL_EVENTS[1], ALL_EVENTS[0], ALL_EVENTS[2]], {}, "watch-unordered", "watch #6 delivered put a 1 at revision 1 after revision 2"),
    ([ALL_EVENTS[0], ALL_EVENTS[0]], {}, "watch-duplicate", "watch #6 delivered put a 1 at revision 1 twice"),
    ([ALL_EVENTS[0], ALL_EVENTS[2]], {}, "watch-gap",
     "watch #6 (from revision 0) never delivered put a 2 at revision 2 (#2), though it delivered revision 3"),
    ([ALL_EVENTS[2]], {"start": 1}, "watch-resume",
     "watch #6 (from revision 1) never delivered put a 2 at revision 2 (#2), though it delivered revision 3"),
    ([ALL_EVENTS[0], ALL_EVENTS[1]], {"start": 1}, "watch-resume",
     "watch #6 delivered put a 1 at revision 1, but it was asked for revisions after 1"),
    ([{"progress": 2}, ALL_EVENTS[0], ALL_EVENTS[1]], {"start": 1}, "watch-bookmark",
     "watch #6 delivered put a 1 at revision 1 after a progress notification at revision 2"),
    ([ALL_EVENTS[0], {"progress": 2}], {}, "watch-bookmark",
     "watch #6 (from revision 0) never delivered put a 2 at revision 2 (#2), "
     "though a progress notification said that all events up to that revision had been delivered"),
    ([event(1, "a", 1), event(2, "a", 2, prev=7)], {}, "watch-prev",
     "watch #6 delivered put a 2 at revision 2 with the previous value 7, but it was 1"),
    ([event(1, "a", 1, create=False)], {}, "watch-create",
     "watch #6 delivered put a 1 at revision 1 as an update, but before it the key held nothing"),
    ([event(1, "a", 1), event(2, "a", 2, create=True)], {}, "watch-create",
     "watch #6 delivered put a 2 at revision 2 as a creation, but before it the key held 1"),
    ([ALL_EVENTS[0]], {"key": "b"}, "watch-filter", "watch #6 delivered put a 1 at revision 1, which it was not asked for"),
    ([ALL_EVENTS[0]], {"prefix": "x/"}, "watch-filter", "watch #6 delivered put a 1 at revision 1, which it was not asked for"),
    ([ALL_EVENTS[2]], {"kinds": ["put"]}, "watch-filter", "watch #6 delivered delete a at revision 3, which it was not asked for"),
    ([event(1, "a", 9)], {}, "watch-wrong-event", "watch #6 delivered put a 9 at revision 1, but #0 shows that it was put 1"),
    ([event(1, "a", 1.0)], {}, "watch-wrong-event", "watch #6 delivered put a 1.0 at revision 1, but #0 shows that it was put 1"),
    ([*ALL_EVENTS, event(4, "a", 5)], {}, "watch-phantom-event",
     "watch #6 delivered put a 5 at revision 4, but no write that can have taken effect explains it"),
])  # fmt: skip
def test_each_rule_violation_is_reported(deliveries, asked, type_, message):
    verdict = judge(three_writes().watch(*deliveries, **asked), expected="sequential")
    assert verdict.valid is False
    assert message in [anomaly.message for anomaly in verdict.anomalies if anomaly.type == type_]


def test_revision_must_be_delivered_atomically():
    both = HistoryBuilder().txn(1, ["put", "a", 1], ["put", "b", 2], ["delete", "c"])
    assert judge(both.watch([event(1, "a", 1), event(1, "b", 2)])).valid is True
    apart = HistoryBuilder().txn(1, ["put", "a", 1], ["put", "b", 2]).watch([event(1, "a", 1)], [event(1, "b", 2)])
    assert [a.message for a in judge(apart).anomalies] == [
        "watch #2 delivered put b 2 at revision 1 separately from put a 1 at revision 1: a revision must be delivered atomically"
    ]
    half = HistoryBuilder().txn(1, ["put", "a", 1], ["put", "b", 2]).watch([event(1, "a", 1)])
    assert judge(half).counts == {"watch-split": 1}
    assert judge(HistoryBuilder().txn(1, ["put", "a", 1], ["put", "b", 2]).watch([event(1, "a", 1)], key="a")).valid is True


def test_crashed_write_may_have_any_free_revision_but_streams_must_agree():
    assert judge(HistoryBuilder().crashed("a", 1).watch(event(1, "a", 1))).valid is True
    assert judge(HistoryBuilder().crashed("a", 1).watch(event(1, "a", 1)).watch(event(2, "a", 1))).counts == {
        "watch-phantom-event": 1,
        "watch-resume": 1,
    }
    shown = HistoryBuilder().crashed("a", 1).put("b", 2, 2).watch(event(1, "a", 1), event(2, "b", 2)).watch(event(2, "b", 2))
    assert judge(shown).counts == {"watch-resume": 1}
    assert judge(HistoryBuilder().crashed("a", 7).put("a", 2, 2).watch(event(2, "a", 2, prev=7))).valid is True
    assert judge(HistoryBuilder().crashed("a", 7).put("a", 2, 1).watch(event(1, "a", 2, prev=7))).counts == {
        "watch-prev": 1
    }  # no revision is free
    assert judge(HistoryBuilder().crashed("a", 7).put("a", 2, 2).watch(event(2, "a", 2, create=False))).valid is True
    assert judge(HistoryBuilder().watch(event(1, "a", 1)).crashed("a", 1)).counts == {
        "watch-phantom-event": 1
    }  # it began after the stream had ended


def test_crashed_write_with_known_revision_explains_no_other_value():
    mops = [["put", "a", 1], ["put", "b", 2]]
    half = HistoryBuilder().add("invoke", "txn", mops, process=9).add("info", "txn", mops, process=9).put("a", 2, 2).put("a", 3, 4)
    shown = [event(1, "a", 1), event(1, "b", 2)]
    assert judge(half.watch(shown, event(2, "a", 2), event(4, "a", 3, prev=1))).counts == {"watch-prev": 1}


def test_revisions_follow_real_time_and_belong_to_one_write():
    back = HistoryBuilder().put("a", 1, 2).put("b", 1, 1).watch(event(1, "b", 1), event(2, "a", 1))
    verdict = judge(back)
    assert [a.message for a in verdict.anomalies] == [
        "put #2 got revision 1, though put #0, which had completed at #1 before it began, got 2"
    ]
    assert (verdict.not_models, judge(back, "sequential").valid) == (["linearizable"], True)
    shared = judge(HistoryBuilder().put("a", 1, 1).put("b", 1, 1).watch([event(1, "a", 1), event(1, "b", 1)]))
    assert [a.message for a in shared.anomalies] == ["put #0 and put #2 were both acknowledged with revision 1"]


@pytest.mark.parametrize(("ops", "error"), [
    (HistoryBuilder().add("invoke", "cas", 1), "op 0: 'cas' is not watch, put, delete, txn or read"),
    (HistoryBuilder().add("invoke", "put", 1), "op 0: a put of '1' names no key"),
    (HistoryBuilder().add("invoke", "txn", [1]), "op 0: .* is not a list of puts and deletes"),
    (HistoryBuilder().watch({"key": "a"}), "op 1: .* is not an event of a watch"),
    (HistoryBuilder().watch({"progress": "x"}), "op 1: the progress mark 'x' is not a whole number"),
    (HistoryBuilder().put("a", 1, "x"), "op 1: the revision 'x' is not a whole number"),
])  # fmt: skip
def test_malformed_ops_are_rejected(ops, error):
    with pytest.raises(HistoryError, match=error):
        judge(ops)


def test_gap_in_a_large_stream_is_detected():
    ops = HistoryBuilder()
    for n in range(1, 3001):
        ops.put(f"k{n % 7}", n, n)
    events = [event(n, f"k{n % 7}", n, prev=n - 7 if n > 7 else None) for n in range(1, 3001)]
    whole = HistoryBuilder()
    whole.ops = list(ops.ops)
    assert judge(whole.watch(*events)).valid is True
    verdict = judge(ops.watch(*events[:1500], *events[1501:]))
    assert (verdict.valid, verdict.counts) == (False, {"watch-gap": 1})


def test_event_of_a_later_write_is_a_phantom():
    early = HistoryBuilder().watch(event(1, "a", 1)).put("a", 1, 1)
    assert judge(early).counts == {"watch-phantom-event": 1}
    running = HistoryBuilder().add("invoke", "watch", {"from": 0}).put("a", 1, 1)
    running.ops[1].process = running.ops[2].process = 1
    assert judge(running.add("ok", "watch", [event(1, "a", 1)])).valid is True


def half_seen_txn(revision):
    """Build a history with a txn of unknown outcome, one of whose two puts a stream shows at this revision."""
    both = [["put", "a", 2], ["put", "b", 3]]
    return HistoryBuilder().add("invoke", "txn", both, process=7).put("a", 4, 2).watch(event(revision, "a", 2), event(2, "a", 4), key="a")


def test_changes_of_a_crashed_write_share_one_revision():
    seen = half_seen_txn(1).put("b", 5, 3)
    assert judge(seen.watch(event(3, "b", 5, prev=3, create=False), start=2)).valid is True
    wrong = half_seen_txn(1).put("b", 5, 3).watch(event(3, "b", 5, prev=None), start=2)
    assert judge(wrong).counts == {"watch-prev": 1}
    torn = half_seen_txn(1).watch([event(1, "a", 2)], [event(2, "a", 4)])
    assert judge(torn).counts == {"watch-split": 1}
    elsewhere = half_seen_txn(1).watch([event(1, "a", 2), event(1, "b", 9)], [event(2, "a", 4)])
    assert judge(elsewhere).counts == {"watch-wrong-event": 1}
    assert judge(half_seen_txn(1).watch(event(3, "b", 3), start=2)).counts == {"watch-phantom-event": 1}


def ambiguous_event_history():
    """Build `half_seen_txn(1)` plus a put of unknown outcome that explains the same event."""
    ops = half_seen_txn(1).add("invoke", "put", {"key": "a", "value": 2}, process=8)
    ops.ops.insert(1, ops.ops.pop())
    for place, op in enumerate(ops.ops):
        op.index = place
    return ops


@pytest.mark.parametrize("before", [{"prev": 3, "create": False}, {"prev": None, "create": True}], ids=["the txn", "the put"])
def test_event_with_two_possible_writes_leaves_other_keys_unknown(before):
    assert judge(ambiguous_event_history().put("b", 5, 3).watch(event(3, "b", 5, **before), start=2)).valid is True


def test_two_placed_crashed_writes_explain_no_other_value():
    ops = (
        ambiguous_event_history()
        .put("a", 8, 4)
        .put("a", 9, 6)
        .watch(event(3, "a", 2), event(4, "a", 8), event(6, "a", 9, prev=2), start=2, key="a")
    )
    assert judge(ops).counts == {"watch-prev": 1}
