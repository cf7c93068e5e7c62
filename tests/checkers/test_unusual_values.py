"""Histories whose values are in another form than Splitbrain writes: each is understood, or the verdict is unknown and says why."""

import base64

import msgspec
import pytest

from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.interface.signature import get_signature
from splitbrain.harness.check.jobs.case import CheckRequest, read_case
from splitbrain.harness.check.shrink import shrink
from splitbrain.harness.history.history import History
from splitbrain.harness.report.summary import build_summary_parts
from tests.checkers.model_checks import KEYS, check, make_main_checker, read_as_arrays
from tests.checkers.tight_histories import CALLS, build_ops

FAILS, CRASHES = {"type": "fail"}, {"type": "info", "process": 5}


@pytest.fixture
def check_file(tmp_path):
    def check_calls(*calls, wrap=KEYS["plain"], **request):
        path = tmp_path / "history.jsonl"
        path.write_bytes(msgspec.json.Encoder().encode_lines(build_ops(calls, wrap)))
        return check_path(path, CheckRequest(**request))

    return check_calls


def summarize(results):
    return dict(build_summary_parts(results))


@pytest.mark.parametrize("form", KEYS)
@pytest.mark.parametrize(
    ("model", "before", "update", "query", "without", "with_it"),
    [
        ("cas-register", ("write", 1), ("cas", [1, 2]), "read", 1, 2),
        ("register", ("write", 1), ("write", 2), "read", 1, 2),
        ("set-full", ("add", 1), ("add", 2), "read", [1], [1, 2]),
        ("set-full", ("add", 1), ("remove", 1), "read", [1], []),
        ("counter", ("add", 1), ("add", 2), "read", 1, 3),
        ("stack", ("push", 1), ("push", 2), "pop", 1, 2),
        ("total-queue", ("enqueue", 1), ("enqueue", 2), "drain", [1], [1, 2]),
    ],
)
def test_update_that_is_answered_false_was_refused(model, before, update, query, without, with_it, form):
    for read in (History, read_as_arrays):
        for answer in (False, [update[1], False]):
            correct, broken = (read(build_ops([before, (*update, answer), (query, None, seen)], KEYS[form])) for seen in (without, with_it))
            assert (check(model, correct).valid, check(model, broken).valid) == (True, False)
            assert correct.notes == ["an update that completed as ok with false was read as refused, like a fail (1 in all, first #2)"]


def test_false_can_be_written(check_file):
    assert check_file(("write", 1), ("write", False), ("read", None, False)).valid is True


def test_refused_cas_observes_if_asked_to(check_file):
    calls = ("write", 1), ("cas", [1, 2], False), ("read", None, 1)
    assert (check_file(*calls).valid, check_file(*calls, failed_cas="observes").valid) == (True, False)


@pytest.mark.parametrize("form", KEYS)
def test_value_that_only_the_completion_has(check_file, form):
    assert check_file(("write", None, 5), ("read", None, 5), wrap=KEYS[form]).valid is True
    assert check_file(("write", None, 5), ("read", None, None), wrap=KEYS[form]).valid is False
    assert check_file(("add", None, {"row": 1}), ("read", None, [{"row": 1}]), wrap=KEYS[form]).valid is True
    assert check_file(("write", None, 5), ("write", None, 6, CRASHES), ("read", None, 6), wrap=KEYS[form]).valid is True


@pytest.mark.parametrize(
    "calls",
    [
        [("write", None, 5), ("write", None, None, CRASHES), ("read", None, 6)],
        [("write", None, 5), ("write", None, "timed out", CRASHES), ("read", None, 6)],
        [("txn", [["w", 1, None]], [["w", 1, 5]]), ("txn", [["w", 1, None]], None, CRASHES), ("txn", [["r", 1, None]], [["r", 1, 6]])],
    ],
)
def test_indeterminate_write_of_an_unknown_value_blames_nobody(calls):
    for read in (History, read_as_arrays):
        verdict = check("rw-register" if calls[0][0] == "txn" else "register", read(build_ops(calls)))
        assert verdict.valid == "unknown" and "op 2 invokes" in verdict.reason and "its value is unknown" in verdict.reason


def check_both(model, calls, wrap=KEYS["plain"]):
    """Return the verdict, which must be the same on the array path."""
    plain, large = (check(model, read(build_ops(calls, wrap))) for read in (History, read_as_arrays))
    assert (plain.valid, plain.reason) == (large.valid, large.reason)
    return plain


@pytest.mark.parametrize(("model", "form"), [("rw-register", "plain"), ("multi-register", "plain"), ("multi-register", "named")])
@pytest.mark.parametrize("number", [int, float])
def test_transaction_of_an_unknown_value_is_found_among_other_indeterminate_ones(model, form, number):
    known, late = [["w", 2, number(8)]], [["w", 1, None]]
    calls = [("txn", known), ("txn", known, known, {**CRASHES, "process": 6}), ("txn", late, [["w", 1, number(5)]])]
    read = ("txn", [["r", 1, None]], [["r", 1, number(6)]])
    assert "its value is unknown" in check_both(model, [*calls, ("txn", late, late, CRASHES), read], KEYS[form]).reason
    assert check_both(model, [*calls, ("txn", late, [["w", 1, number(6)]], CRASHES), read], KEYS[form]).valid is not False
    deleted = ("txn", [["r", 1, None]], [["r", 1, None]])
    assert check_both(model, [("txn", [["w", 1, number(5)]]), ("txn", late, late, CRASHES), deleted], KEYS[form]).valid is True


@pytest.mark.parametrize(("model", "f", "seen"), [("register", "write", 5), ("set-full", "add", [1, 5])])
def test_only_an_indeterminate_update_has_its_value_in_the_completion(model, f, seen):
    assert "op 2 invokes" in check_both(model, [(f, 1), (f, None, 5, CRASHES), ("read", None, seen)]).reason


@pytest.mark.parametrize("answer", ["OK", 0, 1])
def test_answer_to_a_write_of_null_is_not_taken_for_its_value(answer):
    verdict = check_both("register", [("write", 5), ("write", None, answer), ("read", None, None)])
    assert verdict.valid == "unknown" and "may be the value or an acknowledgement" in verdict.reason
    assert check_both("register", [("write", None, answer), ("read", None, answer)]).valid is True
    assert check_both("register", [("write", 5), ("write", None, 6), ("read", None, 6)]).valid is True


@pytest.mark.parametrize("answer", [True, False])
def test_boolean_after_null_may_be_the_value_or_the_answer(answer):
    assert check_both("register", [("write", None, answer), ("read", None, answer)]).valid == "unknown"


@pytest.mark.parametrize(
    ("model", "calls"),
    [
        ("register", [("write", 1.5), ("read", 1.5, 1.50), ("read", 2.5, 1.5)]),
        ("register", [("write", {"a": 1, "b": 2}), *(("read", {"b": b, "a": 1}, {"a": 1, "b": 2}) for b in (2, 3))]),
        ("set-full", [*(("add", n) for n in (1, 2, 3)), *(("read", [key, None], [1, 2, 3]) for key in (8, 9))]),
        ("set-full", [*(("add", [7, n]) for n in (1, 2, 3)), *(("read", [7, None], [key, [1, 2, 3]]) for key in (7, 8))]),
        ("versioned-register", [*CALLS["versioned-register"], ("cas", [7, [None, [4, 5]]], [7, ["3", [4, 5]]])]),
    ],
)
def test_odd_call_is_found_after_a_regular_one_of_its_class(model, calls):
    assert check_both(model, calls).reason.startswith("op ")


def test_invalid_verdict_says_how_values_were_read(check_file):
    assert "was given the value of its completion" in summarize(check_file(("write", None, 5), ("read", None, None)))["warning"]
    assert "was taken as its key" in summarize(check_file(("write", ["a", 1]), ("read", "a", None)))["warning"]


def test_ignored_value_is_reported_with_its_line_and_the_expected_shape(check_file):
    results = check_file(("write", 1), ("write", 2, [2, 7]), ("read", None, 2))
    assert results.valid == "unknown"
    assert results.reason.startswith(
        "op 2 invokes write with 2, and op 3 completes it as ok with [2,7]: the checker would ignore its result"
    )
    assert "write takes any value and completes with its argument, null, true, or false if it was refused" in results.reason
    results = check_file(("write", 1), ("read", "a", 1), ("read", "b", 1))
    assert results.valid == "unknown" and "would ignore its argument" in results.reason and "read takes null" in results.reason


def test_one_odd_call_among_many_is_found_without_decoding_them():
    calls = [call for number in range(300) for call in (("write", number), ("read", None, number))]
    regular, odd = (read_as_arrays(build_ops(each, KEYS["named"])) for each in (calls, [*calls[:401], ("read", 3, 200), *calls[402:]]))
    assert check("register", regular).valid is True
    assert check("register", odd).reason.startswith("op 802 invokes read")
    assert not regular.is_decoded and not odd.is_decoded


@pytest.mark.parametrize(
    ("wrong", "valid"), [({"b": 2, "a": 1}, True), ({"b": 1, "a": 1}, "unknown"), ({"a": 1, "b": 2, "c": 3}, "unknown")]
)
def test_maps_are_compared_in_every_call_of_a_large_history(wrong, valid):
    value, reordered = {"a": 1, "b": 2}, {"b": 2, "a": 1}
    ops = build_ops([("write", value), ("write", value, reordered), ("write", value, wrong), ("read", None, value)])
    assert check("register", read_as_arrays(ops)).valid == check("register", History(ops)).valid == valid


@pytest.mark.parametrize("answer", [lambda key, value: [key, value], lambda key, value: value])
def test_read_whose_argument_is_the_key(check_file, answer):
    writes = ("write", ["a", 1]), ("write", ["b", 2]), ("cas", ["b", [2, 3]])
    assert check_file(*writes, ("read", "a", answer("a", 1)), ("read", "b", answer("b", 3))).valid is True
    stale = check_file(*writes, ("read", "a", answer("a", 1)), ("read", "b", answer("b", 2)))
    assert (stale.valid, stale.anomalies[0].key) == (False, "b")


def test_read_that_is_invoked_with_its_result_names_no_key(check_file):
    assert check_file(("cas", [None, 1]), ("read", 1, 1), ("cas", [1, 2]), ("read", 2, 2)).valid is True


def test_key_may_equal_the_value_that_is_read():
    assert check_both("register", [("write", [1, 1]), ("write", [2, 2]), ("read", 1, 1), ("read", 2, 2)]).valid is True
    assert check_both("register", [("write", [1, 1]), ("write", [1, 2]), ("read", 1, 1)]).valid is False


def test_set_with_keys_whose_reads_lack_them():
    """Pairs that were added are then the elements, as in the recorded history set_full.edn of elle-cli."""
    assert check_both("set-full", [*(("add", [0, n]) for n in (1, 2, 3)), ("read", [0, None], [1, 2, 3])]).valid is False
    assert check_both("set-full", [*(("add", n) for n in (1, 2, 3)), ("read", [0, None], [1, 2, 3])]).valid is True


def test_read_of_subkeys_is_not_taken_for_a_register(check_file):
    """The shape of the workload `sequential` of Jepsen's tests of CockroachDB."""
    assert check_file(("write", 1), ("read", 1, [1, ["1_1", "1_0"]])).valid == "unknown"


def test_versioned_register_of_etcd(check_file):
    calls = [("read", [7, [None, None]]), *CALLS["versioned-register"], ("read", [8, [None, None]])]
    correct = check_file(*calls)
    assert correct.valid is True and correct.guess.startswith("versioned-register")
    for wrong in ([1, 3], [1, 4], [3, 4], [2, 3], [None, None]):
        assert check_file(*calls, ("read", [7, [None, None]], [7, wrong])).valid is False, wrong
    assert check_file(*calls, ("write", [7, [None, 1]], [7, [2, 1]])).valid is False
    assert check_file(*calls, ("write", [7, [None, 4]], None, CRASHES), ("read", [7, [None, None]], [7, [3, 4]])).valid is True
    forced = check_file(*calls, as_model="cas-register")
    assert forced.valid == "unknown" and forced.reason.endswith("its operations look like --as versioned-register")


def test_versioned_cas_needs_the_old_value(check_file):
    assert check_file(*CALLS["versioned-register"], ("cas", [7, [None, [3, 5]]], [7, [3, [3, 5]]])).valid is False


def test_register_of_pairs_is_not_taken_for_a_versioned_one(check_file):
    assert check_file(("write", [7, [5, 6]]), ("read", [7, [None, None]], [7, [5, 6]])).valid == "unknown"


def test_versioned_update_without_its_value(check_file):
    calls = CALLS["versioned-register"]
    crashed = check_file(*calls, ("write", [7, [None, None]], None, CRASHES), ("read", [7, [None, None]], [7, [3, 9]]))
    assert crashed.valid == "unknown" and "its value is unknown" in crashed.reason
    refused = check_file(*calls, ("cas", [7, [None, 4]], None, FAILS), failed_cas="observes")
    assert refused.valid == "unknown" and "[version, [old, new]]" in refused.reason


@pytest.mark.parametrize("as_model", ["", "multi-register"])
def test_several_registers_of_one_key(check_file, as_model):
    """The shape of the workload `multi-key-acid` of Jepsen's tests of YugabyteDB."""
    writes = ("write", [7, [["w", 0, 1], ["w", 1, 2]]]), ("write", [7, [["w", 0, 3], ["w", 1, 4]]]), ("write", [8, [["w", 0, 5]]])
    request = [7, [["r", 0, None], ["r", 1, None]]]
    assert check_file(*writes, ("read", request, [7, [["r", 0, 3], ["r", 1, 4]]]), as_model=as_model).valid is True
    assert check_file(*writes, ("read", request, [7, [["r", 0, 3], ["r", 1, 2]]]), as_model=as_model).valid is False


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(
    "calls",
    [
        [*CALLS["versioned-register"], ("read", [7, [None, None]], [7, [1, 3]])],
        [("write", [7, [["w", 0, 1], ["w", 1, 2]]]), ("read", [7, [["r", 0, None], ["r", 1, None]]], [7, [["r", 0, 1], ["r", 1, None]]])],
    ],
)
def test_minimal_history_keeps_the_writes_of_compound_registers(check_file, tmp_path, calls):
    anomaly = check_file(*calls).anomalies[0]
    shrunk = shrink(read_case(tmp_path / "history.jsonl", CheckRequest()), anomaly, CheckRequest())
    assert [call.invoke.f for call in shrunk.history.calls()] == [*(f for f, *_ in calls if f != "read"), "read"]


def test_guessed_model_is_named_with_the_one_that_changes_the_verdict(check_file):
    calls = CALLS["unordered-queue"]
    summary = summarize(check_file(*calls))
    assert summary["model"] == "queue, guessed from the operations; with --as unordered-queue it is VALID"
    assert summary["assumption"] == "the model is queue; if it has no order: --as unordered-queue"
    assert "fix the system" not in summary["next step"]
    assert "model" not in summarize(check_file(*calls, as_model="queue"))
    certain = summarize(check_file(("enqueue", 1), ("dequeue", None, 7)))
    assert certain["model"] == "queue, guessed from the operations" and "assumption" not in certain


def test_rival_that_was_not_tried_is_named(check_file, monkeypatch):
    monkeypatch.setattr("splitbrain.harness.check.safeguards.assumptions.MAX_RIVAL_LINES", 4)
    assert "if it has no order: --as unordered-queue (not tried)" in check_file(*CALLS["unordered-queue"]).guess


def test_valid_guess_names_a_stricter_model_that_is_violated(check_file):
    results = check_file(("add", 2, 2, CRASHES), ("add", 2), ("read", None, 3))
    assert results.valid is True and "with --as counter-linearizable it is INVALID" in results.guess


def test_rows_that_are_overwritten_are_not_taken_for_inserts(check_file):
    calls = [("write", 0), ("read", None, [0, 0, 0]), ("write", 1), ("read", None, [1, 1, 1])]
    results = check_file(*calls)
    assert results.valid == "unknown" and "lists the row 0 3 times" in results.reason and results.guess.startswith("causal-reverse")
    assert "lists the row 0 3 times" in check("causal-reverse", read_as_arrays(build_ops(calls, KEYS["named"]))).reason


def retype_results(model, convert):
    """Return the model's valid history with `convert` applied to every stored value that an operation returned."""
    signature, ops = get_signature(make_main_checker(model)), build_ops(CALLS[model])
    for op in ops:
        if op.type == "ok" and (shape := signature.by_name().get(op.f, signature.others).result) is not None and "txn" not in op.f:
            op.value = shape.convert(op.value, convert) if model != "versioned-register" else op.value
        elif op.type == "ok" and op.f == "txn":
            op.value = [shape.convert([mop], convert)[0] if mop[0] == "r" else mop for mop in op.value]
    return ops


RETURN_STORED_VALUES = """register cas-register sessions staleness linearizable rw-register serial long-fork list-append set set-full queue
unordered-queue stack priority-queue deque total-queue causal causal-reverse""".split()  # noqa: SIM905
CONVERSIONS = {"str": str, "float": float, "row": lambda n: [n], "bytes": lambda n: base64.b64encode(str(n).encode()).decode()}
CONVERSIONS["str-of-bytes"] = lambda n: str(str(n).encode())


@pytest.mark.parametrize("conversion", CONVERSIONS)
@pytest.mark.parametrize("model", RETURN_STORED_VALUES)
def test_written_values_in_another_type_point_at_the_client(model, conversion):
    ops = retype_results(model, lambda value: CONVERSIONS[conversion](value) if type(value) is int else value)
    for history in (History(ops), read_as_arrays(ops)):
        verdict = check(model, history)
        assert (
            verdict.valid == "unknown" and verdict.reason.startswith("the client returned") and "(an integer) was written" in verdict.reason
        )


@pytest.mark.parametrize(
    ("model", "old", "new"),
    [
        ("log", "[[0,10],[1,11]]", '[[0,"10"],[1,"11"]]'),
        ("watch", '"value":5,"prev":1', '"value":"5","prev":"1"'),
        ("orders", '"unit":0,"text":1', '"unit":0,"text":"1"'),
        ("multi-register", '[["r","y",4]]', '[["r","y","4"]]'),
        ("versioned-register", '"read","value":[7,[2,4]]', '"read","value":[7,[2,"4"]]'),
        ("echo", '"ok","f":"echo","value":1', '"ok","f":"echo","value":"1"'),
    ],
)
def test_values_in_another_type_within_larger_results(model, old, new):
    ops = build_ops(CALLS[model])
    changed = msgspec.json.decode(msgspec.json.encode(ops).decode().replace(old, new), type=list[type(ops[0])])
    for history in (History(changed), read_as_arrays(changed)):
        assert check(model, history).reason.startswith("the client returned")


def test_value_that_was_never_written_stays_invalid(check_file):
    assert check_file(("write", 1), ("read", None, "7")).valid is False
    assert check_file(("write", 1), ("read", None, "")).valid is False
    assert check_file(("write", 1), ("write", 2, 2, FAILS), ("read", None, "2")).valid is False
    mixed = check_file(("add", 1), ("add", 2), ("read", None, ["1", "2", "7"]))
    assert (mixed.valid, mixed.counts) == (False, {"phantom-element": 1})
    assert 'the client returned "1" (a string) in op 5 where 1 (an integer) was written' in mixed.anomalies[0].message


def test_value_in_another_type_late_in_a_history():
    calls = [call for number in range(60) for call in (("write", number), ("read", None, number))]
    assert check_both("register", [*calls, ("read", None, "59")]).reason.startswith("the client returned")


def test_cas_from_a_value_in_another_type_points_at_the_client(check_file):
    assert check_file(("write", 1), ("read", None, "1"), ("cas", ["1", 2]), ("read", None, "2")).valid == "unknown"


def test_explanation_names_the_value_that_the_register_really_held(check_file):
    calls = [("write", 1), ("write", 1), ("read", None, 1), ("cas", [2, 3]), ("write", 2)]
    assert "leaves the register at 1, not 2" in check_file(*calls).anomalies[0].message
    message = check_file(*[("write", 1)] * 40, *calls).anomalies[0].message
    assert "no valid order of the earlier operations leaves the register at 2" in message and "at null" not in message


@pytest.mark.parametrize(
    ("last", "hint"),
    [(("cas", 5), "cas takes [old, new]"), (("compact", None), "available operations: "), (("read", None, "1"), "make the client convert")],
)
def test_the_whole_hint_is_the_next_step(check_file, last, hint):
    results = check_file(("write", 1), last, as_model="cas-register")
    parts = summarize(results)
    assert parts["next step"].startswith(hint) and results.reason.endswith(parts["next step"])
    assert "also" not in parts and not parts["UNKNOWN"].endswith("hint")


def test_early_event_is_not_called_a_missed_one(check_file):
    change = {"key": "a", "value": 2}
    results = check_file(
        ("put", change, change, {"ext": {"revision": 3}}), ("watch", {"from": 9}, [{"revision": 3, "kind": "put", **change}])
    )
    assert "received an event from before" in summarize(results)["INVALID"]


def test_explanation_says_that_other_elements_were_left_out(check_file):
    results = check_file(*(("push_back", n) for n in range(1, 7)), ("pop_front", None, 2))
    message = results.anomalies[0].message
    assert "holds [1, 2]" in message and "leaving aside the operations that are not listed" in message


def test_finding_does_not_rest_on_an_initial_value_that_it_never_read(check_file):
    results = check_file(
        ("txn", [["w", 1, 7]], [["w", 1, 7]], FAILS),
        ("txn", [["r", 1, None], ["w", 1, 5]], [["r", 1, 7], ["w", 1, 5]]),
        ("txn", [["r", 2, None]], [["r", 2, 4]]),
        ("txn", [["w", 2, 4]], [["w", 2, 4]], FAILS),
        ("txn", [["w", 3, 4]]),
        ("txn", [["r", 3, None]], [["r", 3, 4]]),
    )
    assert [anomaly.type for anomaly in results.anomalies if anomaly.key == 1 and not anomaly.rests_on] != []
    assert [anomaly.type for anomaly in results.anomalies if anomaly.key == 1 and anomaly.rests_on] == []
    assert "assumption" not in " ".join(map(" ".join, build_summary_parts(results)))


def poll(first, last, f="txn", **fields):
    return f, [["poll"]], [["poll", {"a": [[offset, 10 + offset] for offset in range(first, last + 1)]}]], fields


SENT = [("assign", ["a"]), *(("send", [["send", "a", 10 + offset]], [["send", "a", [offset, 10 + offset]]]) for offset in range(5))]
BLIND = [["poll"]], [["poll"]], FAILS


@pytest.mark.parametrize(
    ("polls", "counts", "if_not_rewound"),
    [
        ([poll(0, 0), poll(1, 2, **FAILS), poll(1, 4)], {}, {}),
        ([poll(0, 0), poll(1, 2, **FAILS), poll(3, 4)], {"poll-skip": 1}, {}),
        ([poll(0, 2, **FAILS), poll(3, 4)], {"poll-skip": 1}, {}),
        ([poll(0, 0), ("txn", *BLIND), poll(3, 4)], {"poll-skip": 1}, {}),
        ([poll(0, 0), poll(1, 1, **FAILS), poll(3, 4)], {"poll-skip": 1}, {"poll-skip": 1}),
        ([poll(0, 1), poll(2, 2, **FAILS), poll(0, 4)], {"nonmonotonic-poll": 1}, {"nonmonotonic-poll": 1}),
        ([poll(0, 0, "poll"), poll(1, 2, "poll", **FAILS), poll(3, 4, "poll")], {}, {}),
        ([poll(0, 0, "poll"), poll(1, 1, "poll", **FAILS), poll(3, 4, "poll")], {"poll-skip": 1}, {"poll-skip": 1}),
        ([poll(0, 0), poll(1, 2, **FAILS, ext={"rebalanced": ["a"]}), poll(3, 4)], {}, {}),
        ([poll(0, 2, **FAILS), ("assign", ["b"]), ("assign", ["a"]), poll(3, 4)], {}, {}),
    ],
)
def test_position_of_a_consumer_after_a_failure(check_file, polls, counts, if_not_rewound):
    calls = [*SENT, *polls, poll(0, 4, "poll", process=2)]
    results, lenient = check_file(*calls), check_file(*calls, options={"rewinds": False})
    assert (results.valid, results.counts, lenient.counts) == (not counts, counts, if_not_rewound)
    assert any("-o rewinds=false" in says for anomaly in results.anomalies for says in anomaly.rests_on) == (counts != if_not_rewound)


@pytest.mark.parametrize("first", [0, 2, 3])
def test_poll_with_unknown_result_may_leave_a_consumer_anywhere(first):
    seeks = ("assign", ["a"], ["a"], {"ext": {"seek_to_beginning": True}})
    ops = build_ops([seeks, *SENT[1:], poll(0, 1, "poll"), ("poll", *BLIND), poll(first, 4, "poll"), poll(0, 4, "poll", process=2)])
    large = read_as_arrays(ops)
    assert check("log", large).counts == check("log", History(ops)).counts == {}
    assert not large.is_decoded


def test_text_file_with_a_result_that_its_method_cannot_have(tmp_path):
    (tmp_path / "queue.txt").write_text("# queue\n0 1 2 ENQ 5 0\n0 3 4 DEQ -1\n")
    assert "line 2: ENQ has the result 0" in check_path(tmp_path / "queue.txt", CheckRequest()).error


def test_example_format_skips_blank_lines(tmp_path, request):
    (tmp_path / "client.log").write_text("1 > write 3\n1 < ok 3\n\n  \n2 > read\n2 < ok 3\n\n")
    example = request.config.rootpath / "examples" / "extend" / "client_log.py"
    assert check_path(tmp_path / "client.log", CheckRequest(format=str(example))).valid is True
