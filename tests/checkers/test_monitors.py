"""The monitors of queues, stacks, priority queues and sets: their messages, planted anomalies, and unusual histories."""

import msgspec
import pytest

from splitbrain.checkers.monitors import PriorityQueue, Queue, SetObject, Stack, verify_witness
from splitbrain.checkers.monitors.deadlines import match_deadlines
from splitbrain.checkers.objects import Linearizable
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.errors import HistoryError, UsageError
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.history import History
from tests.checkers.histories_monitors import Simulated
from tests.checkers.history_lines import history as written

CONTEXT = CheckContext(expected="linearizable")
CHECKERS = {"queue": Queue, "stack": Stack, "priority-queue": PriorityQueue, "set-object": SetObject}


def history(*lines):
    """Build a history from (process, type, f, value)."""
    return History([Op(i, i, *line) for i, line in enumerate(lines)])


def steps(*done):
    """Build a sequential history from (f, request, response)."""
    lines = []
    for f, asked, answered in done:
        lines += [(0, "invoke", f, asked), (0, "ok", f, answered)]
    return history(*lines)


def check_and_verify(kind, made, **options):
    verdict = CHECKERS[kind](**options).check(made, CONTEXT)
    for anomaly in verdict.anomalies:
        assert verify_witness(made, anomaly), anomaly.message
    return verdict


@pytest.mark.parametrize(
    ("kind", "ops", "found", "says"),
    [
        ("queue", [("enqueue", 1, 1), ("enqueue", 2, 2), ("dequeue", None, 2)], "order", "1 was never removed"),
        ("queue", [("enq", 1, 1), ("enq", 2, 2), ("deq", None, 2), ("deq", None, 1)], "order", "was invoked only after that"),
        ("queue", [("enqueue", 1, 1), ("enqueue", 2, 2), ("peek", None, 2)], "order", "1 is in front of 2"),
        ("queue", [("enqueue", 1, 1), ("dequeue", None, None)], "empty", "1 was there from when"),
        ("queue", [("dequeue", None, 7)], "fresh", "7 was never added to the queue"),
        ("queue", [("enqueue", 1, 1), ("dequeue", None, 1), ("dequeue", None, 1)], "repeat", "removed twice"),
        ("queue", [("enqueue", 1, 1), ("dequeue", None, 1), ("peek", None, 1)], "repeat", "had already been removed"),
        ("stack", [("push", 1, 1), ("push", 2, 2), ("pop", None, 1)], "order", "so 2 was above 1"),
        ("stack", [("push", 1, 1), ("push", 2, 2), ("peek", None, 1)], "order", "2 was never removed"),
        ("stack", [("push", 1, 1), ("peek", None, None)], "empty", "peek, which found nothing"),
        (
            "priority-queue",
            [("insert", 2, 2), ("insert", 1, 1), ("poll", None, 1)],
            "order",
            "a larger value was in the queue throughout that operation: 2",
        ),
        (
            "priority-queue",
            [("insert", 2, 2), ("insert", 1, 1), ("peek", None, 1)],
            "order",
            "a larger value was in the queue throughout that operation: 2",
        ),
        ("set-object", [("add", 1, True), ("contains", 1, False)], "lost", "was in the set from before its call"),
        (
            "set-object",
            [("add", 1, 1), ("remove", 1, True), ("remove", 1, True)],
            "order",
            "no order of these operations is valid for a set",
        ),
        ("set-object", [("add", 1, True), ("remove", 1, True), ("contains", 1, True)], "repeat", "it had already been removed"),
        ("set-object", [("contains", 1, True)], "fresh", "1 was never added to the set"),
    ],
)
def test_each_rule_has_its_kind_and_message(kind, ops, found, says):
    verdict = check_and_verify(kind, steps(*ops))
    assert verdict.valid is False and verdict.anomalies[0].kind == found and says in verdict.anomalies[0].message
    assert verdict.not_models == ["linearizable", "strict-serializable"] and verdict.counts == {"nonlinearizable": 1}
    weaker = CHECKERS[kind]().check(steps(*ops), CheckContext(expected="sequential"))
    assert weaker.valid == "unknown" and "sequential" in weaker.reason


@pytest.mark.parametrize(
    ("kind", "ops"),
    [
        (
            "queue",
            [("enqueue", 1, 1), ("enqueue", 2, 2), ("peek", None, 1), ("dequeue", None, 1), ("dequeue", None, 2), ("peek", None, None)],
        ),
        ("queue", [("enqueue", 1, 1), ("enqueue", True, True), ("enqueue", 1.0, 1.0), ("dequeue", None, 1), ("dequeue", None, True)]),
        ("stack", [("push", 1, 1), ("push", "1", "1"), ("pop", None, "1"), ("peek", None, 1), ("pop", None, 1), ("pop", None, None)]),
        ("priority-queue", [("insert", 1, 1), ("insert", 2.5, 2.5), ("poll", None, 2.5), ("poll", None, 1), ("poll", None, None)]),
        ("set-object", [("add", 1, True), ("add", 1, False), ("contains", 1, [1, True]), ("remove", 1, True), ("add", 1, True)]),
        ("set-object", [("remove", 1, False), ("add", 1, 1), ("remove", 1, 1), ("contains", 1, False), ("add", [2], True)]),
    ],
)
def test_correct_histories_are_valid(kind, ops):
    verdict = check_and_verify(kind, steps(*ops))
    assert verdict.valid is True and verdict.holds == ["linearizable"]


def test_priority_queue_with_smallest_first():
    ops = steps(("insert", 2, 2), ("insert", 1, 1), ("poll", None, 1))
    assert check_and_verify("priority-queue", ops, first="smallest").valid is True
    verdict = check_and_verify("priority-queue", steps(("insert", 2, 2), ("insert", 1, 1), ("poll", None, 2)), first="smallest")
    assert verdict.valid is False and "a smaller value was in the queue throughout that operation: 1" in verdict.anomalies[0].message


def test_failed_op_has_no_effect_and_crashed_op_may_take_effect_late():
    lost = [(0, "invoke", "enqueue", 1), (0, "fail", "enqueue", 1), (0, "invoke", "dequeue", None), (0, "ok", "dequeue", 1)]
    assert check_and_verify("queue", history(*lost)).anomalies[0].kind == "fresh"
    lost[1] = (0, "info", "enqueue", 1)
    assert check_and_verify("queue", history(*lost[:2], *((1, *line[1:]) for line in lost[2:]))).valid is True
    empty = [
        (0, "invoke", "push", 1),
        (0, "ok", "push", 1),
        (1, "invoke", "pop", None),
        (1, "info", "pop", None),
        (0, "invoke", "pop", None),
    ]
    assert check_and_verify("stack", history(*empty, (0, "ok", "pop", None))).valid is True
    after = [*empty[:2], (0, "invoke", "pop", None), (0, "ok", "pop", None), *empty[2:4]]
    assert check_and_verify("stack", history(*after)).anomalies[0].kind == "empty"


def test_history_without_observations_is_unknown():
    for made in (history(), steps(("enqueue", 1, 1)), history((0, "invoke", "dequeue", None), (0, "info", "dequeue", None))):
        verdict = check_and_verify("queue", made)
        assert verdict.valid == "unknown" and verdict.reason.startswith("no successful operation shows the content of the")
    assert check_and_verify("set-object", steps(("add", 1, 1), ("remove", 1, 1))).valid == "unknown"


def test_keys_are_checked_separately():
    def keyed(f, key, asked, answered):
        return f, {"key": key, "value": asked}, {"key": key, "value": answered}

    good = [keyed("push", "a", 1, 1), keyed("push", "b", 1, 1), keyed("pop", "a", None, 1), keyed("pop", "b", None, 1)]
    verdict = check_and_verify("stack", steps(*good))
    assert verdict.valid is True and verdict.facts == {"keys": 2, "by_monitor": 2, "by_search": 0}
    bad = check_and_verify("stack", steps(*good, keyed("pop", "b", None, 1)))
    assert bad.anomalies[0].key == "b" and bad.anomalies[0].kind == "repeat"
    tuples = steps(("enqueue", ["a", 1], ["a", 1]), ("dequeue", ["a", None], ["a", 1]), ("dequeue", ["b", None], ["b", None]))
    assert check_and_verify("queue", tuples).facts["keys"] == 2


@pytest.mark.parametrize(
    ("kind", "lines", "says"),
    [
        ("queue", [(0, "invoke", "pop", None)], "op 0: a queue has no operation 'pop'"),
        ("queue", [(0, "invoke", "enqueue", None), (0, "ok", "enqueue", None)], "op 0: enqueue of null"),
        ("set-object", [(0, "invoke", "contains", 1), (0, "ok", "contains", 2)], "op 1: contains of 1 answers 2"),
        ("set-object", [(0, "invoke", "contains", 1), (0, "ok", "contains", None)], "op 1: contains of 1 answers None"),
        ("set-object", [(0, "invoke", "contains", True), (0, "ok", "contains", True)], "op 1: contains of True answers True"),
        ("set-object", [(0, "invoke", "add", 1), (0, "ok", "add", [2, True])], "op 1: add of 1 answers [2, True]"),
        ("stack", [(0, "invoke", "pop", {"key": 1}), (0, "ok", "pop", {"key": 2, "value": 1})], "op 1: it completes for key 2"),
    ],
)
def test_malformed_op_is_named_in_the_error(kind, lines, says):
    with pytest.raises(HistoryError) as caught:
        CHECKERS[kind]().check(history(*lines), CONTEXT)
    assert says in str(caught.value)


@pytest.mark.slow
@pytest.mark.parametrize("kind", CHECKERS)
def test_an_anomaly_planted_in_a_large_history_is_found_and_named(kind):
    simulated = Simulated(kind, 1500, 1)
    made, at = simulated.history, simulated.quiet
    assert check_and_verify(kind, made).valid is True

    def planted(*done):
        """Return the history with these operations, on separate values, inserted half way."""
        inner = []
        for f, asked, answered in done:
            inner += [(900, "invoke", f, asked), (900, "ok", f, answered)]
        ops = [*made.ops[:at], *(Op(0, 0, *line) for line in inner), *made.ops[at:]]
        return History([msgspec.structs.replace(op, index=i) for i, op in enumerate(ops)])

    add, remove = {
        "queue": ("enqueue", "dequeue"),
        "stack": ("push", "pop"),
        "priority-queue": ("insert", "poll"),
        "set-object": ("add", "remove"),
    }[kind]
    if kind == "set-object":
        plants = {
            "fresh": [("contains", -1, True)],
            "lost": [(add, -1, True), ("contains", -1, False)],
            "repeat": [(add, -1, True), (remove, -1, True), ("contains", -1, True)],
            "order": [(add, -1, True), (add, -1, True)],
        }
    else:
        low, high = (10**15, 10**15 + 1) if kind == "priority-queue" else (-1, -2)
        first, second = (high, low) if kind == "queue" else (low, high)  # `first` goes out first though `second` should
        plants = {
            "fresh": [(remove, None, -9)],
            "repeat": [(add, low, low), (remove, None, low), (remove, None, low)],
            "order": [(add, second, second), (add, first, first), (remove, None, first), (remove, None, second)],
            "empty": [(add, low, low), (remove, None, None), (remove, None, low)],
        }
        if kind == "stack":
            plants["order"] = [(add, low, low), (add, high, high), (remove, None, low), (remove, None, high)]
    for name, done in plants.items():
        verdict = check_and_verify(kind, planted(*done))
        assert verdict.valid is False, name
        assert name in {anomaly.kind for anomaly in verdict.anomalies}, (name, verdict.anomalies)
        assert all(len(anomaly.witness["acts"]) <= 8 for anomaly in verdict.anomalies if anomaly.kind == name)


def test_repeated_values_are_left_to_the_complete_search():
    right = [("enqueue", 1, 1), ("enqueue", 1, 1), ("dequeue", None, 1), ("dequeue", None, 1), ("dequeue", None, None)]
    verdict = check_and_verify("queue", steps(*right))
    assert verdict.valid is True and verdict.facts == {"keys": 1, "by_monitor": 0, "by_search": 1}
    assert check_and_verify("queue", steps(*right, ("dequeue", None, 1))).valid is False
    stack = [("push", 1, 1), ("push", 2, 2), ("push", 1, 1), ("pop", None, 1), ("pop", None, 1)]
    assert check_and_verify("stack", steps(*stack)).valid is False
    ties = [("insert", 1, 1), ("insert", 1.0, 1.0), ("poll", None, 1.0), ("poll", None, 1)]
    assert check_and_verify("priority-queue", steps(*ties)).valid is True
    assert check_and_verify("priority-queue", steps(*ties, ("poll", None, 1)), first="smallest").valid is False
    assert check_and_verify("priority-queue", steps(("insert", "b", "b"), ("insert", "a", "a"), ("poll", None, "b"))).valid is True


def test_a_search_beyond_its_budget_is_unknown_and_says_so():
    twice = [("enqueue", 1, 1), ("enqueue", 1, 1), ("dequeue", None, 1), ("dequeue", None, 1)]
    verdict = Queue(budget=0).check(steps(*twice), CONTEXT)
    assert verdict.valid == "unknown" and "did not decide 1 object within its budget" in verdict.reason
    again = [("add", 1, True), ("remove", 1, True), ("add", 1, True)]
    assert SetObject(budget=0).check(steps(*again), CONTEXT).valid == "unknown"
    for options in ({"keyed": "no"}, {"first": "last"}):
        with pytest.raises(UsageError):
            PriorityQueue(**options)


def test_more_missing_values_than_crashed_removes_is_reported():
    made = [(f"{n}", "enqueue", n) for n in (1, 2, 3)]
    lines = [(0, type_, f, value) for _, f, value in made for type_ in ("invoke", "ok")]
    lines += [(1, "invoke", "dequeue", None), (1, "info", "dequeue", None), (0, "invoke", "dequeue", None), (0, "ok", "dequeue", 3)]
    verdict = check_and_verify("queue", history(*lines))
    assert verdict.anomalies[0].witness["rule"] == "crowded"
    assert "these 2 values" in verdict.anomalies[0].message
    assert "only 1 remove of unknown outcome had been invoked by then (#6)" in verdict.anomalies[0].message
    forged = verdict.anomalies[0]
    forged.witness["due"] = forged.witness["due"][:1]  # one value can have been taken by the one remove
    assert not verify_witness(history(*lines), forged)
    assert check_and_verify("queue", history(*lines[:-2], (2, "invoke", "dequeue", None), *lines[-2:])).valid is True


def test_later_peek_sets_an_earlier_deadline():
    # 23 was looked at after 17 was in, and polled by #10: so 2 and 17, which are smaller, were gone by then; one remove can have taken one
    lines = [(2, "invoke", "poll", None), (2, "info", "poll", None)]
    lines += [(3, type_, "insert", value) for value in (23, 2) for type_ in ("invoke", "ok")]
    lines += [(4, "invoke", "poll", None), (0, "invoke", "insert", 17), (0, "ok", "insert", 17), (0, "invoke", "peek", None)]
    lines += [(4, "ok", "poll", 23), (0, "ok", "peek", 23)]
    verdict = check_and_verify("priority-queue", history(*lines), first="smallest")
    assert verdict.valid is False and verdict.anomalies[0].witness["rule"] == "crowded"
    assert "peek 23 (#9-#11), hence before process 4: poll 23 (#6-#10)" in verdict.anomalies[0].message
    forged = verdict.anomalies[0]
    forged.witness["due"][0]["until"] = 7  # so early it need not have been gone
    assert not verify_witness(history(*lines), forged)


def test_verifier_requires_all_changes_of_a_quoted_value():
    made = steps(("enqueue", 1, 1), ("enqueue", 2, 2), ("dequeue", None, 1), ("dequeue", None, 2))
    forged = Anomaly("nonlinearizable", "", witness={"object": "queue", "keyed": "auto", "rule": "order", "until": 7, "acts": [0, 2, 6]})
    assert not verify_witness(made, forged)  # 2 went out before 1, if nobody knew that 1 had gone
    forged.witness["acts"] = [0, 2, 4, 6]
    assert not verify_witness(made, forged)


def test_an_empty_answer_is_disproved_by_the_fewest_values():
    lines = []
    for process, value in enumerate((1, 2, 3)):
        lines += [(process, "invoke", "push", value), (process, "ok", "push", value)]
    lines += [(9, "invoke", "pop", None), (0, "invoke", "pop", None), (0, "ok", "pop", 3), (1, "invoke", "pop", None), (1, "ok", "pop", 2)]
    lines += [(9, "ok", "pop", None), (2, "invoke", "pop", None), (2, "ok", "pop", 1)]
    assert len(check_and_verify("stack", history(*lines)).anomalies[0].witness["acts"]) == 3  # 1 alone was inside all the time


def test_incomparable_priorities_are_rejected():
    with pytest.raises(HistoryError):
        PriorityQueue().check(steps(("insert", "a", "a"), ("insert", 1, 1), ("poll", None, 1)), CONTEXT)


def test_crashed_remove_after_the_deadline_is_not_matched():
    assert match_deadlines([9, 3], [1, 4]) == ([1, 0], 2)
    assert match_deadlines([3], [4]) == ([0], 0)
    assert match_deadlines([5, 4], [1]) == ([1, 0], 1)


@pytest.mark.parametrize("expected", ["", "Linearizable", "strict-serializable", "PL-SS", "strong-serializable"])
def test_the_strictest_models_are_decided_by_each_of_their_names(expected):
    history = written("0 invoke enqueue 1", "0 ok enqueue 1", "0 invoke dequeue", "0 ok dequeue null")
    for checker in (Queue(), Linearizable(model="queue")):
        assert checker.check(history, CheckContext(expected=expected)).valid is False
        assert checker.check(history, CheckContext(expected="sequential")).valid == "unknown"
