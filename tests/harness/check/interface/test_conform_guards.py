"""Each call of a history fits its checker's signature, is rewritten to it, or is reported with its lines and the expected shape."""

from pathlib import PurePosixPath

import pytest

from splitbrain.harness.check.interface.observed import has_observations
from splitbrain.harness.check.interface.op_names import suggest_renaming
from splitbrain.harness.check.interface.signature import VALUE, Operation, Signature, list_of
from splitbrain.harness.check.witnesses.retyped import restore_types
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.history import History
from tests.harness.check.interface.conform_cases import OPERATIONS, SIGNATURE, TXN, build, conform, named

TRANSACTIONS = Signature({"read": OPERATIONS["read"]}, others=TXN, keys="")


def refuse(*calls, **options):
    with pytest.raises(HistoryError) as raised:
        conform(*calls, **options)
    return raised.value


def list_values(history):
    return [op.value for op in history.ops]


@pytest.mark.parametrize(
    "calls",
    [
        [],
        *([("add", 1, "ok", answer)] for answer in (1, None, True, [1, True])),
        [("add", "one", "fail", "anything"), ("unheard", 1, "fail", None)],
        [("add", 1, "info", "timeout"), ("add", 2), ("read", "ignored", "info", None), ("write", None)],
        [("add", 1, "ok", 1, "")],
        [("read", [1, {"a": 2.0}], "ok", [1, {"a": 2.0}])],
        [("read", None, "ok", {"key": 1, "other": 2})],
        [("has", 1, "ok", 1), ("has", 1, "ok", False), ("has", 1, "ok", [1, True])],
        [("take", {"id": 1}, "ok", {"got": 2}), ("take", {"id": 1}, "ok", {"id": 1, "got": 2})],
        [("sum", 1, "ok", 2)],
        [("add", ["a", 1], "ok", ["a", 1]), ("read", ["a", None], "ok", 1)],
        [("add", named("a", 1), "ok", None), ("read", {"key": "a"}, "ok", named("a", 1)), ("read", named("a"), "ok", {"b": 1})],
        [("txn", ["a", [["w", 1, 2]]], "ok", ["a", [["w", 1, 2]]])],
    ],
)
def test_calls_in_their_declared_form_are_left_alone(calls):
    history = conform(*calls)
    assert (history.ops, history.notes) == (build(*calls).ops, [])


SHAPE, IGNORED, CONTRADICTION = "its argument has another shape", "the checker would ignore its", "its result contradicts its argument"


@pytest.mark.parametrize(
    ("calls", "problem"),
    [
        ([("add", "1", "ok", None)], SHAPE),
        ([("add", "1", "ok", True)], SHAPE),
        ([("add", "1", "info", None)], SHAPE),
        ([("add", None)], SHAPE),
        ([("put", "1")], SHAPE),
        ([("txn", None)], SHAPE),
        ([("sum", "1")], SHAPE),
        ([("sum", "1", "ok", 1)], SHAPE),
        ([("add", 1, "ok", 2)], f"{IGNORED} result"),
        ([("add", 1, "ok", 1.0)], f"{IGNORED} result"),
        ([("add", 1, "ok", [2, True])], f"{IGNORED} result"),
        ([("add", None, "ok", 1)], f"{IGNORED} result"),
        ([("put", None, "ok", "1")], f"{IGNORED} result"),
        ([("write", None, "ok", True)], f"{IGNORED} result"),
        ([("write", 1, "ok", 2)], f"{IGNORED} result"),
        ([("write", [1], "ok", [True])], f"{IGNORED} result"),
        ([("write", {"a": 1, "b": 1.0}, "ok", {"b": 1, "a": 1.0})], f"{IGNORED} result"),
        ([("read", 1, "ok", 2)], f"{IGNORED} argument"),
        ([("count", None, "ok", "1")], "its result has another shape"),
        ([("has", 1, "ok", 2)], "its result has another shape"),
        ([("take", {"id": 1}, "ok", {"id": 1})], "its result has another shape"),
        ([("has", 1, "ok", [2, True])], CONTRADICTION),
        ([("take", {"id": 1}, "ok", {"id": 2, "got": 2})], CONTRADICTION),
        ([("add", 1, "fail", 1, "write")], "it completes as 'write'"),
        ([("add", 1, "ok", 1, "unheard")], "it completes as 'unheard'"),
        ([("add", 1), ("read", named("a"))], "it has no key, but others do"),
        ([("add", 1), ("read", ["a", None])], "its value is not [key, value]"),
        ([("add", ["a", 1], "ok", ["b", 1]), ("read", ["a", None])], "it completes for another key"),
        ([("add", named(1, 1), "ok", named(True, 1))], "it completes for another key"),
        ([("read", named("a"), "ok", {"key": "a", "more": 1})], 'its completion has more than "key" and "value"'),
        # A read's argument is its key only if all updates have one.
        ([("read", "a", "ok", 1), ("write", 1)], f"{IGNORED} argument"),
        ([("read", "a", "ok", 1), ("cas", ["a", 1])], f"{IGNORED} argument"),
        ([("read", 1.5, "ok", 1), ("write", ["a", 1])], f"{IGNORED} argument"),
    ],
)
def test_a_call_that_does_not_fit_is_reported(calls, problem):
    error = refuse(*calls)
    assert error.seen.startswith(f"op 0 invokes {calls[0][0]} with ") and error.seen.endswith(f": {problem}")


ADD = "add takes an integer and completes with its argument, null, true, or false if it was refused"
OF_RUN, OF_FILE = "check what the client returns", "check what the client recorded, or select another model with --as"


@pytest.mark.parametrize(
    ("calls", "is_run", "seen", "hint"),
    [
        ([("add", "a")], True, f'add with "a", and it never completes: {SHAPE}', f"{ADD}; {OF_RUN}"),
        ([("add", PurePosixPath("a"))], False, f'add with "a", and it never completes: {SHAPE}', f"{ADD}; {OF_FILE}"),
        (
            [("count", ["a", None], "ok", ["a", "b"])],
            True,
            'count with ["a",null], and op 1 completes it as ok with ["a","b"]: its result has another shape',
            f"count takes null and completes with an integer, each as the v of [k, v]; {OF_RUN}",
        ),
        (
            [("add", {"key": 1})],
            True,
            f'add with {{"key":1}}, and it never completes: {SHAPE}',
            f'{ADD}, each as the v of {{"key": k, "value": v}}; {OF_RUN}',
        ),
        (
            [("add", 1, "info", 2, "put")],
            True,
            "add with 1, and op 1 completes it as info with 2: it completes as 'put'",
            "a completion must have the f of its invocation, or none",
        ),
    ],
)
def test_the_report_quotes_both_lines_and_says_what_was_expected(calls, is_run, seen, hint):
    error = refuse(*calls, is_run=is_run)
    assert (error.seen, error.way_out) == (f"op 0 invokes {seen}", hint)


@pytest.mark.parametrize(("length", "is_whole"), [(58, True), (59, False)])
def test_a_value_is_quoted_up_to_sixty_characters(length, is_whole):
    assert (f'"{"a" * length}"' in refuse(("add", "a" * length)).seen) is is_whole


@pytest.mark.parametrize(("is_run", "advice"), [(True, ""), (False, f"; {suggest_renaming('pop')}")])
def test_an_unknown_operation_is_reported_with_the_known_ones(is_run, advice):
    error = refuse(("pop", None), signature=Signature({"add put": OPERATIONS["add"]}), is_run=is_run)
    assert error.seen == "op 0: this model has no operation 'pop'"
    assert error.way_out == f"available operations: add, put{advice}; or select another model with --as"


@pytest.mark.parametrize(
    ("f", "is_run", "advice"),
    [("pop", False, suggest_renaming("pop")), ("pop", True, OF_RUN), ("txn", False, OF_FILE), ("", False, OF_FILE)],
)
def test_an_operation_that_was_taken_for_a_transaction_may_need_another_name(f, is_run, advice):
    assert refuse((f, 1), signature=TRANSACTIONS, is_run=is_run).way_out.endswith(f"[any value, …]; {advice}")


def test_a_transaction_may_complete_under_another_name_unless_that_is_an_operation():
    assert conform(("txn", [], "ok", [], "commit"), signature=TRANSACTIONS).notes == []
    assert refuse(("txn", [], "ok", [], "read"), signature=TRANSACTIONS).seen.endswith("it completes as 'read'")


@pytest.mark.parametrize("answer", [False, [2, False]])
def test_an_update_that_is_answered_with_false_becomes_a_fail(answer):
    history = conform(("add", 1, "ok", 1), ("add", 2, "ok", answer), ("add", "any", "ok", False))
    assert history.ops[3] == Op(3, 3, 1, "fail", "add", 2, "answered with false")
    assert history.notes == ["an update that completed as ok with false was read as refused, like a fail (2 in all, first #2)"]
    assert history.interpretations == []


@pytest.mark.parametrize("wrap", [lambda value: value, lambda value: ["a", value], lambda value: named("a", value)])
def test_an_update_of_null_gets_the_value_of_its_completion(wrap):
    history = conform(("read", wrap(None)), ("write", wrap(None), "ok", wrap(1)), ("write", wrap(None), "info", wrap(6)))
    assert list_values(history) == [wrap(value) for value in (None, 1, 1, 6, 6)]
    assert history.interpretations == ["an update that was invoked with null was given the value of its completion (2 in all, first #1)"]


UNKNOWN = "its value is unknown, as such values are recorded only on completion"
AMBIGUOUS = "its result may be the value or an acknowledgement, as others are invoked with their values"
HINTS = {
    UNKNOWN: "record the value in the invocation, since an indeterminate operation may have taken effect",
    AMBIGUOUS: "record the value in the invocation, or complete a write of null with null",
}
LATE, NULL_WRITE, WRITE = ("write", None, "ok", 5), [["w", "x", None]], [["w", "x", 1]]


@pytest.mark.parametrize(
    ("calls", "signature", "problem"),
    [
        ([("write", None), LATE], SIGNATURE, UNKNOWN),
        ([("write", None, "info", "timeout"), LATE], SIGNATURE, UNKNOWN),
        ([("write", None, "info", 5)], SIGNATURE, UNKNOWN),
        ([("write", None, "ok", 0), ("write", 7)], SIGNATURE, AMBIGUOUS),
        ([("write", None, "ok", 1), ("write", 7)], SIGNATURE, AMBIGUOUS),
        ([("write", None, "ok", "OK"), ("write", 7)], SIGNATURE, AMBIGUOUS),
        ([("write", None, "ok", 2), ("write", 7)], SIGNATURE, None),
        ([("write", None, "ok", 1), ("add", 7)], SIGNATURE, None),
        *(([("txn", [[f, "x", None]]), ("txn", NULL_WRITE, "ok", WRITE)], SIGNATURE, UNKNOWN) for f in ("w", "write", "append")),
        ([("txn", [["r", "x", None]]), ("txn", NULL_WRITE, "ok", WRITE)], SIGNATURE, None),
        ([("txn", WRITE), ("txn", NULL_WRITE, "ok", WRITE)], SIGNATURE, None),
        ([("txn", NULL_WRITE), ("txn", NULL_WRITE, "ok", NULL_WRITE)], SIGNATURE, None),
        ([("txn", NULL_WRITE), ("txn", NULL_WRITE, "fail", WRITE)], SIGNATURE, None),
        ([("txn", NULL_WRITE, "info", "timeout")], SIGNATURE, None),
        ([("txn", NULL_WRITE, "info", WRITE)], SIGNATURE, UNKNOWN),
        # The checkers of transactions take the values of an info.
        ([("txn", NULL_WRITE, "info", WRITE), ("txn", NULL_WRITE, "ok", WRITE)], TRANSACTIONS, None),
        ([("txn", NULL_WRITE), ("txn", NULL_WRITE, "info", WRITE)], TRANSACTIONS, None),
        ([("txn", NULL_WRITE), ("txn", NULL_WRITE, "ok", WRITE)], TRANSACTIONS, UNKNOWN),
        ([("txn", NULL_WRITE, "info", NULL_WRITE), ("txn", NULL_WRITE, "ok", WRITE)], TRANSACTIONS, UNKNOWN),
    ],
)
def test_a_write_of_null_is_reported_if_its_value_is_not_certain(calls, signature, problem):
    if problem is None:
        assert len(conform(*calls, signature=signature)) == len(build(*calls))
    else:
        error = refuse(*calls, signature=signature)
        assert (error.seen[:5], error.seen.rpartition(": ")[2], error.way_out) == ("op 0 ", problem, HINTS[problem])


@pytest.mark.parametrize(("key", "result", "paired"), [("a", 1, ["a", 1]), (3, [3, 1], [3, 1]), ("a", ["b", "a"], ["a", ["b", "a"]])])
def test_the_argument_of_a_read_is_its_key_if_all_updates_have_one(key, result, paired):
    history = conform(("cas", [key, [1, 2]]), ("read", key, "ok", result), ("read", key, "info", None), ("write", [key, 1]))
    assert list_values(history) == [[key, [1, 2]], [key, None], paired, [key, None], None, [key, 1]]
    assert history.interpretations == ["the argument of a read was taken as its key (2 in all, first #1)"]


@pytest.mark.parametrize(
    ("keys", "keyed", "value", "fits"),
    [
        ("tuples", "tuple", ["a", 1], True),
        ("tuples", "auto", ["a", 1], False),
        ("named", "tuple", ["a", 1], True),
        ("named", "tuple", named("a", 1), True),
        ("", "tuple", ["a", 1], False),
        ("", "auto", named("a", 1), False),
    ],
)
def test_a_value_has_a_key_only_in_a_form_that_the_signature_allows(keys, keyed, value, fits):
    options = {"signature": Signature(OPERATIONS, keys=keys), "keyed": keyed}
    if fits:
        assert list_values(conform(("add", value), **options)) == [value]
    else:
        assert refuse(("add", value), **options).seen.endswith(SHAPE)


def test_pairs_are_no_keys_if_only_named_keys_are_allowed():
    assert refuse(("add", ["a", 1]), ("read", ["a", None]), signature=Signature(OPERATIONS, keys="named")).seen.endswith(SHAPE)


def test_reads_that_share_one_key_and_return_plain_elements_have_no_key():
    options, plain = {"signature": Signature(OPERATIONS, keys="results")}, ("read", [0, None], "ok", [1, 2, 3])
    assert conform(("add", 1), plain, ("read", [0, None], "ok", [1, 2]), **options).notes == []
    assert conform(("add", [0, 1]), ("read", [0, None], "ok", [0, [1]]), **options).notes == []
    for other in (("read", [1, None], "info", None), ("read", [0, None], "ok", [0, [1]])):
        assert refuse(other, plain, **options).seen == (
            "op 2 invokes read with [0,null], and op 3 completes it as ok with [1,2,3]: its result is not [key, value]"
        )


def retype(*calls, quoted=(), signature=SIGNATURE, **attributes):
    return restore_types(type("Checker", (), attributes)(), signature, build(*calls), [Anomaly("stale", "", list(quoted))])


@pytest.mark.parametrize(
    ("written", "returned", "description"),
    [
        (7, "7", '"7" (a string) in op 2 where 7 (an integer)'),
        (7, 7.0, "7.0 (a float) in op 2 where 7 (an integer)"),
        (7, [7], "[7] (a list) in op 2 where 7 (an integer)"),
        (1, True, "true (a boolean) in op 2 where 1 (an integer)"),
        ("true", True, 'true (a boolean) in op 2 where "true" (a string)'),
        (True, "True", '"True" (a string) in op 2 where true (a boolean)'),
        (False, "False", '"False" (a string) in op 2 where false (a boolean)'),
        (1.5, "1.5", '"1.5" (a string) in op 2 where 1.5 (a float)'),
        (71, "b'71'", "\"b'71'\" (a string) in op 2 where 71 (an integer)"),
        (7, "Nw==", '"Nw==" (a string) in op 2 where 7 (an integer)'),
        ([1, 2], ["1", "2"], '["1","2"] (a list) in op 2 where [1,2] (a list)'),
        ({"a": 1}, {"a": "1"}, '{"a":"1"} (a map) in op 2 where {"a":1} (a map)'),
        ([1], "[1]", '"[1]" (a string) in op 2 where [1] (a list)'),
        (10**70, str(10**70), f'"1{"0" * 58} (a string) in op 2 where 1{"0" * 59} (an integer)'),
    ],
)
def test_a_written_value_in_another_type_is_restored_and_described(written, returned, description):
    history, said = retype(("write", written), ("read", None, "ok", returned))
    assert (repr(history.ops[2].value), said) == (repr(written), f"the client returned {description} was written")


@pytest.mark.parametrize(
    "calls",
    [
        [("write", 7), ("read", None, "ok", 7)],
        *([("write", 7), ("read", None, "ok", other)] for other in ("8", 7.5, [7, 7], "b'77", "N w==")),
        [("write", 7, "fail", 7), ("read", None, "ok", "7")],
        [("write", 7), ("write", "7"), ("read", None, "ok", "7"), ("read", None, "ok", 1.5)],
        [("write", "7"), ("read", None, "ok", "Nw=="), ("read", None, "ok", 1.5)],
        [("write", {"a": 1, "b": 2}), ("read", None, "ok", {"b": 2, "a": 1})],
        [("write", {"a": 1}), ("read", None, "ok", {"b": "1"})],
        [("write", 7), ("unheard", None, "ok", "7")],
    ],
)
def test_other_values_are_not_restored(calls):
    assert retype(*calls) is None


@pytest.mark.parametrize(
    ("wrap", "options"),
    [
        (lambda value: value, {}),
        (lambda value: ["a", value], {}),
        (lambda value: ["a", value], {"signature": Signature(OPERATIONS, keys="results")}),
        (lambda value: ["a", value], {"signature": Signature(OPERATIONS, keys="named"), "keyed": "tuple"}),
        (lambda value: named("a", value), {}),
    ],
)
def test_all_observed_values_are_restored_and_counted(wrap, options):
    reads = [("read", wrap(None), "ok", wrap(value), "") for value in ("7", "None", "null", "nil", "0")]
    history, said = retype(("write", wrap(7)), *reads, ("cas", wrap(["7", 8])), starts=0, **options)
    assert list_values(history)[::2] + list_values(history)[-1:] == [wrap(value) for value in (7, 7, None, None, None, 0, [7, 8])]
    assert said == 'the client returned "7" (a string) in op 2 where 7 (an integer) was written, and likewise for 2 more'


@pytest.mark.parametrize(("index", "quoted", "is_found"), [(99, [], True), (100, [], False), (100, [100], True), (100, [101], False)])
def test_types_are_sampled_from_the_first_hundred_lines_and_those_of_the_anomalies(index, quoted, is_found):
    assert bool(retype(*[("write", 7)] * (index - 1), ("read", None, "ok", "7"), quoted=quoted)) is is_found


def test_another_type_is_found_at_the_end_of_a_long_read():
    signature = Signature({"write": Operation(VALUE), "read": Operation(result=list_of(VALUE))})
    history, _ = retype(("write", 7), ("read", None, "ok", [*range(100, 300), "7"]), signature=signature)
    assert history.ops[2].value == [*range(100, 300), 7]


@pytest.mark.parametrize(
    ("call", "options", "is_observed"),
    [
        (("write", 1, "ok", None), {}, True),
        (("write", 1, "info", 1), {}, False),
        (("write", 1, "fail", 1), {"refusals": True}, False),
        (("cas", [1, 2], "fail", None), {}, False),
        (("cas", [1, 2], "fail", None), {"refusals": True}, True),
        (("cas", [1, 2], "info", None), {"refusals": True}, False),
        (("write", 1, "ok", 1), {"telling": {"read"}}, False),
        (("read", None, "ok", 1), {"telling": {"read"}}, True),
        (("read", None, "ok", 5), {"start": 5}, False),
        (("read", None, "ok", 5.0), {"start": 5}, True),
        (("read", None, "ok", {"a": 5, "b": None}), {"start": 5}, False),
        (("read", None, "ok", {"a": 6, "b": None}), {"start": 5}, True),
        *(((f, None, "ok", None), {}, False) for f in ("r", "get", "txn")),
        (("read", None, "ok", named("a")), {}, False),
        (("read", None, "ok", named("a", 1)), {}, True),
        (("read", None, "ok", ["a", None]), {}, False),
        (("read", None, "ok", [None, 1]), {}, True),
        (("txn", None, "ok", [["r", "x", None], ["r"]]), {}, False),
        (("txn", None, "ok", [["r", "x", None], ["w", "x", None]]), {}, True),
        (("txn", None, "ok", [["r", 1]]), {}, True),
        (("txn", None, "ok", [["r", "x", 5]]), {"start": 5}, False),
        (("txn", None, "ok", {"x": 5}), {"start": 5}, False),
        (("txn", None, "ok", {"x": 5}), {}, True),
    ],
)
def test_only_a_success_that_changed_or_found_something_is_an_observation(call, options, is_observed):
    assert has_observations(build(call), **options) is is_observed


@pytest.mark.parametrize("index", [0, 1023, 1024, 3071, 3072])
@pytest.mark.parametrize("required", [("read", None, "ok", None), ("cas", [1, 2], "fail", None)])
def test_an_observation_and_a_required_operation_may_be_far_apart(index, required):
    ops = [Op(number, 0, "nemesis", "ok", "kill", None) for number in range(4000)]
    ops[2000] = build(required).ops[1]
    assert not has_observations(History(list(ops)), telling={"read"})
    ops[index] = Op(index, 0, 0, "ok", "write", 1)
    assert has_observations(History(ops), telling={"read"})
