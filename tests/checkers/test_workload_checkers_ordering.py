"""Tests of the causal, monotonic, replicas and exceptions checkers on hand-written histories, and of inferring a file's model."""

import json

import pytest

from splitbrain.checkers.causal import Causal
from splitbrain.checkers.exceptions import Exceptions
from splitbrain.checkers.monotonic import Monotonic
from splitbrain.checkers.replicas import Replicas
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.jobs.infer import infer_model
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History
from tests.checkers.history_lines import check_lines, done, history, list_messages, put

# causal


def step(f, value, link, position, process=0):
    keyed = f'{{"key":"x","value":{value}}}'
    asked = keyed if f == "write" else '{"key":"x","value":null}'
    return done(process, f, keyed, asked, json.dumps({"link": link, "position": position}))


def test_consistent_causal_chain_is_valid():
    chain = [
        *step("read-init", 0, "init", 1),
        *step("write", 1, 1, 2),
        *step("read", 1, 2, 3),
        *step("write", 2, 3, 4),
        *step("read", "null", 4, 5),
    ]
    assert check_lines(Causal(), chain).valid is True


@pytest.mark.parametrize(("chain", "type_", "message"), [
    ([*step("read-init", 1, "init", 1)], "causal-read",
     "x: read-init #0 returned 1, but the register held 0 after the operation that it follows"),
    ([*step("write", 1, "init", 1), *step("read", 0, 1, 2)], "causal-read",
     "x: read #2 returned 0, but the register held 1 after the operation that it follows"),
    ([*step("write", 2, "init", 1)], "causal-write", "x: write #0 wrote 2, but the last write before it was 0"),
    ([*step("write", 1, "init", 1), *step("read", 1, 9, 2)], "causal-link",
     "x: read #2 follows position 9, but the previous operation was at 1"),
])  # fmt: skip
def test_broken_causal_chain_names_the_wrong_op(chain, type_, message):
    verdict = check_lines(Causal(), chain)
    assert (verdict.valid, verdict.counts, list_messages(verdict)) == (False, {type_: 1}, [message])
    assert verdict.not_models == ["PRAM" if type_ == "causal-read" else "causal"]
    of_others = [line.replace("0 ", f"{n // 2 + 1} ", 1) for n, line in enumerate(chain)]
    assert check_lines(Causal(), of_others, expected="PRAM").valid is (True if len(chain) > 2 else type_ != "causal-read")
    assert check_lines(Causal(), chain, expected="PRAM").valid is (type_ != "causal-read")


def test_crashed_write_may_take_effect_after_the_next_write():
    late = ['0 invoke write {"key":"x","value":1}', *step("write", 2, "init", 1, process=1)]
    for value in (1, 2):
        assert check_lines(Causal(), [*late, *step("read", value, "init", 2, process=1)]).valid is True
    assert check_lines(Causal(), [*late, *step("read", 1, "init", 2, process=1), *step("read", 2, "init", 3, process=1)]).valid is False


def test_a_crashed_write_may_have_happened_and_a_failed_one_is_left_out():
    write = ['0 invoke write {"key":"x","value":1}']
    crashed = [*write, '0 info write {"key":"x","value":1}']
    for value in (0, 1):
        assert check_lines(Causal(), [*crashed, *step("read", value, "init", 5, process=9)]).valid is True
    back = [*crashed, *step("read", 1, "init", 5, process=9), *step("read", 0, 5, 6, process=9)]
    assert check_lines(Causal(), back).counts == {"causal-read": 1}
    failed = [*write, '0 fail write {"key":"x","value":1}', *step("write", 2, "init", 1)]
    assert check_lines(Causal(), failed).valid is True
    again = [*write, '0 fail write {"key":"x","value":1}', *step("write", 1, "init", 1)]
    assert check_lines(Causal(), again).valid is True


def test_the_number_of_a_write_is_the_next_one_that_did_not_fail():
    def failing(n):
        return [f'0 invoke write {{"key":"x","value":{n}}}', f'0 fail write {{"key":"x","value":{n}}}']

    assert check_lines(Causal(), [*step("write", 1, "init", 1), *step("write", 1, 1, 2)]).counts == {"causal-write": 1}
    assert check_lines(Causal(), [*failing(5), *step("write", 2, "init", 1)]).counts == {"causal-write": 1}
    late = ['1 invoke write {"key":"x","value":1}', '1 info write {"key":"x","value":1}']  # takes effect after the second write
    chain = [*step("write", 2, "init", 1), *step("read", 1, "init", 2), *step("write", 3, "init", 3)]
    assert check_lines(Causal(), [*failing(1), *late, *chain]).valid is True


def test_ops_of_a_key_that_overlap_have_no_known_order():
    lines = ['0 invoke write {"key":"x","value":1}', *step("read", 1, "init", 1, process=1), '0 ok write {"key":"x","value":1}']
    verdict = check_lines(Causal(), lines)
    assert (verdict.valid, verdict.reason) == ("unknown", "x: operations #0 and #1 overlap, so their order is unknown")
    assert check_lines(Causal(), []).valid == "unknown"
    many = [line for n in range(12) for line in (f"{n} invoke write {n + 1}", f"{n} info write {n + 1}")]
    assert "more than 10,000 possible states" in check_lines(Causal(), [*many, *done(99, "read", 3)]).reason
    with pytest.raises(HistoryError, match="is not one of read-init, read, write"):
        check_lines(Causal(), put(0, "cas", 1))


# monotonic


@pytest.mark.parametrize(("first", "second", "model"), [
    ("read", "read", "monotonic-reads"), ("inc", "read", "read-your-writes"), ("inc", "inc", "monotonic-writes"),
    ("read", "inc", "writes-follow-reads"),
])  # fmt: skip
def test_one_process_that_goes_back_breaks_the_guarantee_of_that_pair(first, second, model):
    verdict = check_lines(Monotonic(), [*done(0, first, 5), *done(0, second, 4)])
    assert (verdict.valid, verdict.counts, verdict.not_models) == (False, {"nonmonotonic-value": 1}, [model])
    assert list_messages(verdict) == [
        f"{first} #0 (process 0) returned 5; {second} #2 of the same process, which began after that had completed, returned 4"
    ]
    other = check_lines(Monotonic(), [*done(0, first, 5), *done(1, second, 4)], expected="sequential")
    assert (other.valid, other.not_models) == (True, ["linearizable"])


def test_inc_must_return_a_new_higher_value():
    twice = check_lines(Monotonic(), ["0 invoke inc", "1 invoke inc", "0 ok inc 1", "1 ok inc 1"])
    assert list_messages(twice) == ["inc #0 (process 0) returned 1, and inc #1 (process 1) returned 1 too: one increment was lost"]
    assert {"sequential", "cursor-stability", "update-atomic"} <= set(twice.not_models)
    assert check_lines(Monotonic(), [*done(0, "read", 1), *done(1, "inc", 1)]).valid is False
    assert check_lines(Monotonic(), [*done(0, "inc", 1), *done(1, "read", 1)]).valid is True


def test_timestamp_order_must_match_value_order():
    lines = [*done(0, "inc", 2, ext='{"ts":"10.5"}'), *done(1, "inc", 3, ext='{"ts":10.25}')]
    verdict = check_lines(Monotonic(), lines, expected="PRAM")
    assert list_messages(verdict) == ["inc #2 (process 1) returned 3 at timestamp 10.25, and inc #0 returned 2 at the later timestamp 10.5"]
    assert (verdict.valid, verdict.counts) == (False, {"nonmonotonic-timestamp": 1})
    with pytest.raises(HistoryError, match="the timestamp 'noon' is not a number"):
        check_lines(Monotonic(), done(0, "inc", 2, ext='{"ts":"noon"}'))
    with pytest.raises(HistoryError, match="the timestamp 'NaN' is not a number"):
        check_lines(Monotonic(), [*done(0, "inc", 2, ext='{"ts":"NaN"}'), *done(0, "inc", 3, ext='{"ts":1}')])
    assert check_lines(Monotonic(), done(0, "read", 1)).valid == "unknown"
    with pytest.raises(HistoryError, match="neither `read` nor `inc`"):
        check_lines(Monotonic(), put(0, "add", 2))


# replicas


def dump_lines(**nodes):
    return [
        line for n, (node, value) in enumerate(nodes.items()) for line in done(f"{n}@{node}", "dump", json.dumps(value).replace(" ", ""))
    ]


def test_differing_keys_are_reported_with_their_nodes():
    verdict = check_lines(Replicas(), dump_lines(n1={"a": 1, "b": 2}, n2={"a": 1}, n3={"a": 1, "b": 3}))
    assert list_messages(verdict) == ["b is 2 on n1 (#0); absent on n2 (#2); 3 on n3 (#4)"]
    assert verdict.facts == {"nodes": {"n1": 2, "n2": 1, "n3": 2}, "differing": 1, "unsettled": 0}
    assert check_lines(Replicas(), dump_lines(n1={"a": 1}, n2={"a": 1})).valid is True
    assert check_lines(Replicas(), dump_lines(n1={"a": 1}, n2={"a": True})).valid is False
    assert list_messages(check_lines(Replicas(), dump_lines(n1=["x", "y"], n2=["x"]))) == ["1 is y on n1 (#0); absent on n2 (#2)"]


def test_write_between_dumps_makes_its_key_unknown():
    crashed = ['7 invoke write {"key":"a","value":1}', '7 info write {"key":"a","value":1}']
    verdict = check_lines(Replicas(), [*crashed, *dump_lines(n1={"a": 1}, n2={})])
    assert (verdict.valid, verdict.reason) == (
        "unknown", "1 key differs, and writes to them may have come between the dumps (the first is write #0)"
    )  # fmt: skip
    assert check_lines(Replicas(), [*crashed, *dump_lines(n1={"b": 1}, n2={})]).valid is False
    assert check_lines(Replicas(), ["7 invoke add 1", *dump_lines(n1={"b": 1}, n2={})]).valid == "unknown"
    assert check_lines(Replicas(), ["7 invoke add 1", "7 ok add 1", *dump_lines(n1={"b": 1}, n2={})]).valid is False
    assert (
        check_lines(Replicas(), [*dump_lines(n1={"b": 1}, n2={}), *put(7, "write", '{"key":"b","value":2}')]).valid is False
    )  # it came later
    assert check_lines(Replicas(), ["7 invoke read", *dump_lines(n1={"b": 1}, n2={})]).valid is False


def test_the_last_dump_counts_and_every_node_must_have_one():
    assert check_lines(Replicas(), [*dump_lines(n1={"a": 1}, n2={"a": 0}), *done("5@n2", "dump", '{"a":1}')]).valid is True
    assert check_lines(Replicas(), dump_lines(n1={"a": 1})).reason == "1 node has a successful dump; a comparison needs two"
    assert check_lines(Replicas(), dump_lines(n1={"a": 1}, n2={"a": 1}), nodes=["n1", "n2", "n3"]).reason == "no dump of n3 succeeded"
    assert check_lines(Replicas(), dump_lines(n1={}, n2={})).reason == "all dumps are empty, so nothing was compared"
    for value, error in (("5", "neither a map nor a list"),):
        with pytest.raises(HistoryError, match=error):
            check_lines(Replicas(), [*done("0@n1", "dump", value), *done("1@n2", "dump", value)])
    with pytest.raises(HistoryError, match="a dump names no node"):
        check_lines(Replicas(), done(0, "dump", "{}"))


# exceptions


def test_errors_are_grouped_by_class_the_most_frequent_first():
    errors = ["timeout: 5 s", {"type": "Unavailable", "text": "x"}, ["Closed", 3], "timeout: 7 s", None, ":net-error"]
    ops = []
    for n, error in enumerate(errors):
        ops += [Op(2 * n, 0, n, "invoke", "read"), Op(2 * n + 1, 0, n, "info", "read", error=error)]
    verdict = Exceptions().check(History(ops), CheckContext())
    assert verdict.valid is True
    assert [(c["class"], c["count"], c["example"]) for c in verdict.facts["classes"]] == [
        ("timeout", 2, 1), ("Closed", 1, 5), ("Unavailable", 1, 3), ("net-error", 1, 11), ("no error was recorded", 1, 9)
    ]  # fmt: skip
    assert Exceptions().check(History([]), CheckContext()).valid == "unknown"


# model inference


@pytest.mark.parametrize(("lines", "model"), [
    (put(0, "transfer", '{"from":0,"to":1,"amount":2}'), "bank"),
    (done(0, "read", '{"0":10,"1":3}'), "bank"),
    (done(0, "read", "3"), "register"),
    (done(0, "read", '{"key":1,"value":3}', '{"key":1,"value":null}'), "register"),
    ([*put(0, "add", 1), *put(0, "add", 1)], "counter"),
    ([*put(0, "add", 1), *done(0, "read", 1)], "counter"),
    ([*put(0, "add", 1), *done(0, "read", "[1]")], "set-full"),
    ([*put(0, "enqueue", 1), *done(0, "drain", "[1]")], "total-queue"),
    (done(0, "generate", 1), "unique-ids"),
    ([*put(0, "write", '[["w",1,1]]'), *done(0, "read", '[["r",1,1],["r",2,null]]', '[["r",1,null],["r",2,null]]')], "long-fork"),
    ([*put(0, "write", 5), *done(0, "read", "[5]")], "causal-reverse"),
    ([*put(0, "write", 5), *done(0, "read", "5")], "register"),
    (step("read-init", 0, "init", 1), "causal"),
    (done(0, "inc", 1), "monotonic"),
    (put(0, "insert", "[1,[2,null]]"), "predicate-g2"),
    (dump_lines(n1={}, n2={}), "replicas"),
    (done(0, "watch", "[]", '{"from":0}'), "watch"),
    (done(0, "send", '[["send",1,[0,5]]]', '[["send",1,5]]'), "log"),
])  # fmt: skip
def test_model_is_inferred_from_the_ops(lines, model):
    assert infer_model(history(*lines)) == model
