"""Tests of the log checker on hand-written histories: each rule, what is allowed, and large histories with one fault."""

import json

import pytest

from splitbrain.checkers.log import Log, verify_witness
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.errors import HistoryError, UsageError
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History

POLL_REQUEST = '[["poll"]]'


def history(*lines):
    """Build a history from lines such as `0 invoke send [["send","a",1]]`. A value has no spaces, and an ext may follow it."""
    ops = []
    for line in lines:
        process, type_, f, value, ext = [*line.split(maxsplit=4), *["null"] * 2][:5]
        ops.append(Op(len(ops), len(ops) * 10**9, int(process), type_, f, json.loads(value), None, None, json.loads(ext)))
    return History(ops)


def compact(value):
    return json.dumps(value).replace(" ", "")


def send(process, *values, key="a", outcome="ok"):
    """Return the lines of a send of these (value, offset) pairs."""
    asked = compact([["send", key, value] for value, _ in values])
    return [f"{process} invoke send {asked}", f"{process} {outcome} send {compact([['send', key, [o, v]] for v, o in values])}"]


def poll(process, *values, key="a", outcome="ok", ext="null"):
    shown = {key: [[offset, value] for value, offset in values]} if values else {}
    return [f"{process} invoke poll {POLL_REQUEST}", f"{process} {outcome} poll {compact([['poll', shown]])} {ext}"]


def assign(process, keys='["a"]', f="assign", ext="null"):
    return [f"{process} invoke {f} {keys}", f"{process} ok {f} {keys} {ext}"]


def judge(lines, expected="strict-serializable", **options):
    ops = lines if isinstance(lines, History) else history(*lines)
    verdict = Log(**options).check(ops, CheckContext(expected=expected))
    assert all(verify_witness(ops, anomaly) for anomaly in verdict.anomalies), verdict.anomalies
    return verdict


def three_sends():
    return [*send(0, (1, 0)), *send(0, (2, 3)), *send(0, (3, 4))]  # gaps are legal: markers of transactions


def test_a_log_that_is_polled_in_order_is_valid():
    verdict = judge([*three_sends(), *poll(1, (1, 0), (2, 3)), *poll(1, (3, 4))])
    assert (verdict.valid, verdict.counts) == (True, {})
    facts = {name: verdict.facts[name] for name in ("ops", "keys", "values", "acknowledged", "unseen", "consumed")}
    assert facts == {"ops": 5, "keys": 1, "values": 3, "acknowledged": 3, "unseen": 0, "consumed": {"1": 3}}


@pytest.mark.parametrize(("lines", "type_", "message"), [
    ([*poll(1, (1, 0)), *poll(2, (9, 0)), *send(3, (9, 0))], "inconsistent-offsets",
     "a: offset 0 has 1 (send #0 of process 0) and 9 (poll #8 of process 2)"),
    ([*poll(1, (1, 0), (2, 3), (3, 4), (1, 7))], "duplicate",
     "a: 1, which was sent at most once, is at offset 0 (send #0 of process 0) and at offset 7 (poll #6 of process 1)"),
    ([*send(5, (8, 9), outcome="fail"), *poll(1, (1, 0), (2, 3), (3, 4), (8, 9))], "G1a",
     "a: poll #8 of process 1 polled 8, but its send #6 failed"),
    ([*poll(1, (1, 0), (2, 3), (3, 4), (8, 9))], "garbage-read", "a: poll #6 of process 1 polled 8, though it was never sent"),
    ([*poll(1, (1, 0)), *assign(1, ext='{"seek_to_beginning":true}'), *poll(1, (3, 4))], "lost-write",
     "a: 2 was sent (#2, acknowledged at #3) and no successful operation polled it, though #10 polled 3, which is after it"),
    ([*poll(1, (1, 0), (3, 4)), *poll(2, (2, 3))], "int-poll-skip",
     "a: poll #6 of process 1 polled 1 and next 3, though 1 other value is between them"),
    ([*poll(1, (1, 0), (3, 4), (2, 3))], "int-nonmonotonic-poll",
     "a: poll #6 of process 1 polled 3 and next 2, which does not come after it in the log"),
    ([*poll(1, (1, 0)), *poll(1, (3, 4)), *poll(2, (2, 3))], "poll-skip",
     "a: process 1 polled 1 last in #6 and 3 first in #8, though 1 other value is between them"),
    ([*poll(1, (1, 0), (2, 3), (3, 4)), *poll(1, (2, 3))], "nonmonotonic-poll",
     "a: process 1 polled 3 last in #6 and 2 first in #8, which does not come after it in the log"),
    ([*send(0, (4, 1)), *poll(1, (1, 0), (4, 1), (2, 3), (3, 4))], "nonmonotonic-send",
     "a: process 0 sent 3 last in #4 and 4 first in #6, which does not come after it in the log"),
    ([*send(7, (5, 9), (6, 8)), *poll(1, (1, 0), (2, 3), (3, 4), (6, 8), (5, 9))], "int-nonmonotonic-send",
     "a: send #6 of process 7 sent 5 and next 6, which does not come after it in the log"),
    ([*assign(1, ext='{"seek_to_beginning":true}'), *poll(1)], "unseen",
     "a: 1 was sent (#0, acknowledged at #1) and no successful operation ever polled it, though poll #8 of process 1, "
     "whose consumer had not reached it yet, began later and returned nothing"),
])  # fmt: skip
def test_each_rule_violation_is_reported(lines, type_, message):
    verdict = judge([*three_sends(), *lines])
    assert verdict.valid is False
    assert message in [anomaly.message for anomaly in verdict.anomalies if anomaly.type == type_]


def test_a_transaction_must_not_poll_its_own_value():
    own = ['0 invoke txn [["send","a",1],["poll"]]', '0 ok txn [["send","a",[0,1]],["poll",{"a":[[0,1]]}]]']
    verdict = judge(own)
    assert verdict.counts == {"precommitted-read": 1}
    assert "which it sent itself: that must not be visible before it has committed" in verdict.anomalies[0].message


def test_two_transactions_that_poll_each_other_are_a_g1c():
    lines = [
        '0 invoke txn [["send","a",1],["poll"]]', '1 invoke txn [["send","b",2],["poll"]]',
        '0 ok txn [["send","a",[0,1]],["poll",{"b":[[0,2]]}]]', '1 ok txn [["send","b",[0,2]],["poll",{"a":[[0,1]]}]]',
    ]  # fmt: skip
    verdict = judge(lines)
    assert (verdict.counts, verdict.not_models) == ({"G1c": 1}, ["read-committed"])
    assert judge(lines, "linearizable").valid is False  # which is what the workload promises
    assert verdict.anomalies[0].message == (
        "T1 = txn #0 of process 0; T2 = txn #1 of process 1. "
        "T2 polled 1 of a, which T1 sent; T1 polled 2 of b, which T2 sent: a contradiction"
    )
    early = [*poll(1, (1, 0)), *send(0, (1, 0))]
    assert judge(early).counts == {"G1c-realtime": 1}
    assert judge(early, "serializable").valid is True


def test_sends_of_transactions_may_interleave():
    lines = [
        '0 invoke send [["send","a",1],["send","a",2]]', '1 invoke send [["send","a",3],["send","b",4]]',
        '0 ok send [["send","a",[0,1]],["send","a",[2,2]]]', '1 ok send [["send","a",[1,3]],["send","b",[0,4]]]',
        *poll(2, (1, 0), (3, 1), (2, 2)), *poll(2, (4, 0), key="b"),
    ]  # fmt: skip
    verdict = judge(lines)
    assert (verdict.valid, verdict.counts) == (True, {"G0": 1, "int-send-skip": 1})
    assert "strict-serializable allows what was found" in verdict.reason


def test_reassignment_may_move_a_consumer():
    back = [*three_sends(), *assign(1, f="subscribe"), *poll(1, (1, 0), (2, 3), (3, 4)), *poll(1, (2, 3))]
    assert (judge(back).valid, judge(back).counts) == (True, {"nonmonotonic-poll": 1})
    again = [*three_sends(), *assign(1), *poll(1, (1, 0), (2, 3), (3, 4)), *assign(1, ext='{"seek_to_beginning":true}'), *poll(1, (1, 0))]
    assert judge(again).counts == {}
    kept = [*three_sends(), *assign(1), *poll(1, (1, 0), (2, 3), (3, 4)), *assign(1), *poll(1, (1, 0))]
    assert judge(kept).counts == {"nonmonotonic-poll": 1}
    dropped = [*three_sends(), *assign(1), *poll(1, (1, 0), (2, 3), (3, 4)), *assign(1, '["b"]'), *assign(1), *poll(1, (1, 0))]
    assert judge(dropped).counts == {}
    moved = [*three_sends(), *poll(1, (1, 0), (3, 4), ext='{"rebalanced":["a"]}'), *poll(2, (2, 3))]
    assert judge(moved).counts == {}
    crashed = [*three_sends(), *poll(1, (1, 0), (2, 3), (3, 4)), "1 invoke crash", "1 ok crash", *poll(1, (1, 0))]
    assert judge(crashed).counts == {}


def test_failed_polls_count_and_polled_crashed_sends_are_committed():
    shown = [*three_sends(), *poll(1, (1, 0), (2, 3), outcome="fail"), *poll(1, (1, 0), (2, 3), (3, 4))]
    assert judge(shown).valid is True
    both = '4 invoke send [["send","a",6],["send","a",7]]'
    crashed = [both, '4 info send [["send","a",[5,6]],["send","a",[6,7]]]', *send(0, (8, 7)), *poll(1, (6, 5)), *poll(2, (8, 7))]
    verdict = judge(crashed)
    assert verdict.counts == {"lost-write": 1}
    assert "committed, since another of its values was polled" in verdict.anomalies[0].message


def test_integer_key_equals_its_string_form():
    lines = ['0 invoke send [["send",1,5]]', '0 ok send [["send",1,[0,5]]]', *poll(1, (5, 0), key="1")]
    assert judge(lines).valid is True


def test_unpolled_value_is_unknown_until_shown_missing():
    open_ = judge([*three_sends(), *poll(1, (1, 0))])
    assert (open_.valid, open_.facts["unseen"]) == ("unknown", 2)
    assert open_.reason == "2 acknowledged values were never polled (first 2 of a, #2), and no poll went past them"
    assert judge([*three_sends(), *poll(1, (1, 0))], final=True).counts == {"unseen": 2}
    assert judge(three_sends()).valid == "unknown"
    early = [*assign(1, ext='{"seek_to_beginning":true}'), *poll(1), *three_sends(), *poll(2, (1, 0))]
    assert judge(early).valid == "unknown"  # the empty poll came before the sends
    subscribed = [*three_sends(), *poll(2, (1, 0)), *assign(1, f="subscribe", ext='{"seek_to_beginning":true}'), *poll(1)]
    assert judge(subscribed).valid == "unknown"  # perhaps it was given no key
    behind = [*three_sends(), *assign(1), *poll(1, (1, 0)), *poll(1)]
    assert judge(behind).counts == {"unseen": 2}


def test_a_value_that_is_sent_twice_has_no_known_writer():
    verdict = judge([*three_sends(), *send(5, (1, 9)), *poll(1, (1, 0), (2, 3), (3, 4), (1, 9))])
    assert (verdict.valid, verdict.reason) == ("unknown", "1 is sent to a twice (#0 and #6): a poll of it cannot be traced to one send")


def test_value_at_two_offsets_has_no_certain_position():
    hidden = [*send(0, (5, None)), *send(0, (6, 4)), *poll(1, (6, 4), (5, 6)), *poll(2, (5, 9), outcome="fail")]
    assert judge(hidden).counts == {"duplicate": 1}  # it is unknown whether 6 follows 5
    perhaps = [*three_sends(), *poll(2, (2, 3), (2, 20), outcome="fail"), *poll(1, (1, 0)), *assign(1), *poll(1, (3, 4))]
    assert "lost-write" not in judge(perhaps).counts  # a consumer may still reach its second offset


def test_lag_is_measured_from_when_the_next_value_was_known():
    facts = judge([*three_sends(), *poll(1, (1, 0)), *poll(2, (1, 0), (2, 3), (3, 4))]).facts
    assert facts["worst_lag"] == {"ms": 3000.0, "key": "a", "op": 6, "process": 1}
    assert facts["lag_ms"]["0"] == 0.0
    assert facts["unseen_over_time"][-1] == [9000.0, 0]


@pytest.mark.parametrize(("lines", "error"), [
    (["0 invoke write 1"], "op 0: 'write' is not a log operation"),
    (['0 invoke assign "a"'], "op 0: assign of 'a', not a list of keys"),
    (["0 invoke send 1"], "op 0: its value is '1', not a list"),
    (['0 invoke send [["w","a",1]]'], "op 0: .* is not a log micro-op"),
    (['0 invoke send [["send","a",1]]', '0 ok send [["send","a",[0,2]]]'], r"op 1: it sent '1' but completed '\[0, 2\]'"),
    (['0 invoke send [["send","a",1]]', '0 ok send [["send","a",["x",1]]]'], "op 1: the offset 'x' is not a whole number"),
    ([f"0 invoke poll {POLL_REQUEST}", '0 ok poll [["poll",[1]]]'], r"op 1: a poll returned '\[1\]', not a map"),
    ([f"0 invoke poll {POLL_REQUEST}", '0 ok poll [["poll",{"a":[1]}]]'], "op 1: a poll returned '1' for a, not"),
    ([f"0 invoke poll {POLL_REQUEST}", "0 ok poll []"], "op 0: it requested 1 micro-ops but completed 0"),
])  # fmt: skip
def test_malformed_ops_are_rejected(lines, error):
    with pytest.raises(HistoryError, match=error):
        judge(lines)


def test_invalid_final_option_is_rejected():
    with pytest.raises(UsageError, match="set final to true or false"):
        Log(final="yes")


def large(values=3000, keys=5):
    """Build a history of round-robin sends to several keys, which two consumers poll in batches."""
    lines = [line for p in (8, 9) for line in assign(p, compact([f"k{k}" for k in range(keys)]), ext='{"seek_to_beginning":true}')]
    logs = {f"k{k}": [] for k in range(keys)}
    for n in range(values):
        key = f"k{n % keys}"
        logs[key].append([len(logs[key]) * 2, n])
        lines += send(n % 4, (n, logs[key][-1][0]), key=key)
        if n % 100 == 99:
            for process in (8, 9):
                shown = {key: log[-20:] for key, log in logs.items()}
                lines += [f"{process} invoke poll {POLL_REQUEST}", f"{process} ok poll {compact([['poll', shown]])}"]
    return history(*lines)


@pytest.mark.costly
def test_a_large_log_is_valid_and_each_planted_fault_is_named():
    assert judge(large()).valid is True
    skipped = large()
    for op in [op for op in skipped.ops if op.f == "poll" and op.type == "ok"][20:22]:
        del op.value[0][1]["k2"][5]
    assert judge(skipped).counts == {"int-poll-skip": 2, "lost-write": 1}
    doubled = large()
    [op for op in doubled.ops if op.f == "poll" and op.type == "ok"][-1].value[0][1]["k1"].append([9999, 1])
    assert judge(doubled).counts == {"duplicate": 1}


def test_value_also_sent_by_another_op_is_not_a_precommitted_read():
    mixed = [
        '1 invoke txn [["poll"],["send","a",1]]',
        '1 ok txn [["poll",{"a":[[0,1]]}],["send","a",[%d,1]]]',
    ]
    other = [mixed[0], mixed[1] % 1]
    verdict = judge([*send(0, (1, 0)), *other])
    assert (verdict.valid, verdict.counts) == ("unknown", {})
    assert judge(other).counts == {"duplicate": 1, "precommitted-read": 1}
    assert "precommitted-read" in judge([*send(0, (1, 5)), mixed[0], mixed[1] % 0]).counts
    twice = [
        '1 invoke txn [["poll"],["send","a",1],["send","a",1]]',
        '1 ok txn [["poll",{"a":[[0,1]]}],["send","a",[0,1]],["send","a",[7,1]]]',
    ]
    assert "precommitted-read" in judge([*send(0, (1, 5)), *twice]).counts  # by the first of its own two sends


def test_repeated_value_without_offset_has_no_position():
    sends = ['0 invoke send [["send","a",1]]', '0 ok send [["send","a",1]]'] * 2
    verdict = judge([*sends, *send(1, (2, 1)), *poll(2, (1, 0), (2, 1))])
    assert (verdict.valid, verdict.counts) == ("unknown", {})


def test_repeated_value_does_not_show_that_others_are_lost():
    sends = ['0 invoke send [["send","a",2]]', '0 ok send [["send","a",2]]', *send(1, (7, 3)), *send(1, (2, 4))]
    verdict = judge([*sends, "2 invoke poll " + POLL_REQUEST, '2 ok poll [["poll",{"a":[[null,2]]}]]'])
    assert (verdict.valid, verdict.counts) == ("unknown", {})


def test_a_poll_that_failed_may_have_moved_the_consumer():
    blind = [f"1 invoke poll {POLL_REQUEST}", f"1 fail poll {POLL_REQUEST}"]
    start = [*assign(1, ext='{"seek_to_beginning":true}'), *three_sends(), *poll(1, (1, 0))]
    assert judge([*start, *poll(1, (3, 4)), *poll(2, (2, 3))]).counts == {"poll-skip": 1}
    assert judge([*start, *blind, *poll(1, (3, 4)), *poll(2, (2, 3))]).counts == {}
    gone = [*start, *poll(2, (2, 3)), *poll(1, (2, 3), (3, 4), outcome="fail")]
    assert judge([*gone, *poll(1)]).valid is True
    assert judge([*gone, *poll(1)], final=True).counts == {"unseen": 1}
    assert judge([*start, *poll(2, (2, 3)), *blind, *poll(1)]).counts == {}
    assert judge([*start, *poll(2, (2, 3)), *poll(1)]).counts == {"unseen": 1}


def test_values_that_a_failed_poll_may_have_returned_are_not_lost():
    start = [*assign(1, ext='{"seek_to_beginning":true}'), *three_sends(), *poll(1, (1, 0))]
    blind = [f"1 invoke poll {POLL_REQUEST}", f"1 fail poll {POLL_REQUEST}"]
    assert judge([*start, *poll(1, (2, 3), outcome="fail"), *poll(1, (3, 4))]).valid is True
    assert judge([*start, *blind, *poll(1, (3, 4))]).valid == "unknown"
    twice = [*start, *blind, *poll(1, (2, 3)), *send(0, (9, 5)), *send(0, (8, 6)), *blind, *poll(1, (8, 6))]
    assert judge(twice).valid == "unknown"
    assert judge([*start, *poll(1, (3, 4))]).counts == {"lost-write": 1, "poll-skip": 1}
    assert judge([*blind, *start, *poll(1, (3, 4))]).counts == {"lost-write": 1, "poll-skip": 1}
    assert judge([*start, *poll(1, (2, 3)), *blind, *send(0, (4, 5)), *send(0, (5, 6)), *poll(1, (3, 4)), *poll(1, (5, 6))]).counts == {
        "lost-write": 1,
        "poll-skip": 1,
    }
