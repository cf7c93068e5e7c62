"""The object models on hand-written histories (verdicts and messages), and on large ones with a planted violation."""

import msgspec
import pytest

from splitbrain.checkers.objects import Linearizable, verify_witness
from splitbrain.checkers.objects import search as searching
from splitbrain.checkers.objects import window as shrinking
from splitbrain.checkers.objects.models.users import UserModel
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.errors import HistoryError, UsageError
from splitbrain.harness.history.history import History
from testkit.checkers import histories_objects as made
from tests.checkers.object_examples import LINEARIZABLE, check, get_only_anomaly, history


def get_explanation(anomaly):
    """Return the model's explanation. For a lock, the message itself is a simpler one."""
    return anomaly.witness.get("story", anomaly.message)


def test_message_gives_the_state_and_why_the_next_op_is_illegal():
    text = """
    0 invoke enqueue 1
    0 ok enqueue 1
    0 invoke enqueue 2
    0 ok enqueue 2
    1 invoke dequeue
    1 ok dequeue 2
    """
    anomaly = get_only_anomaly(check(text, "queue"))
    assert anomaly.message == (
        "process 1: dequeue -> 2 (#4-#5) is impossible: every valid order of the earlier operations leaves a queue that holds [1, 2], "
        "but the operation returned 2, and 1 comes first. At the start the queue is empty. Operations involved: "
        "process 0: enqueue 1 (#0-#1); process 0: enqueue 2 (#2-#3); process 1: dequeue -> 2 (#4-#5)."
    )
    assert anomaly.ops == [0, 1, 2, 3, 4, 5]
    assert anomaly.witness["next"] == [
        {"call": 4, "possible": [], "impossible": [{"state": "holds [1, 2]", "why": "the operation returned 2, and 1 comes first"}]}
    ]


def test_window_start_records_pending_ops_already_applied(monkeypatch):
    monkeypatch.setattr(shrinking, "SMALL_WINDOW_OPS", 0)
    text = """
    0 invoke add 1
    1 invoke add-and-get 1
    1 ok add-and-get 2
    2 invoke read
    0 ok add 1
    2 ok read 5
    """
    witness = get_only_anomaly(check(text, "counter")).witness
    assert (witness["begin"], witness["starts"]) == (2, [{"state": "is 2", "acted": [0]}])
    assert [state["state"] for state in witness["next"][0]["impossible"]] == ["is 2"]


def test_success_of_the_unlimited_pass_is_not_conclusive(monkeypatch):
    monkeypatch.setattr(searching, "FIRST_PASS_BUDGET", 0)
    monkeypatch.setattr(searching, "BEAM_WIDTHS", (1,))  # 2 is reached by 1 + 1 and by 2: one of them is cut
    crashed = "".join(f"{process} invoke add {n}\n{process} info add {n}\n" for process, n in enumerate((1, 1, 2)))
    assert check(crashed + "4 invoke read\n4 ok read 2\n4 invoke read\n4 ok read 4", "counter").valid is True
    assert check(crashed + "4 invoke read\n4 ok read 2\n4 invoke read\n4 ok read 5", "counter").valid is False


def test_window_keeps_ops_that_change_all_parts(tmp_path, monkeypatch):
    monkeypatch.setattr(UserModel, "part", lambda self, act: self.wrapped.part(act))  # none of ours has parts and changes all of them
    path = tmp_path / "board.py"
    path.write_text(BOARD)
    marked = "".join(f"0 invoke mark {n}\n0 ok mark {n}\n" for n in range(5))
    anomaly = get_only_anomaly(check(f"{marked}1 invoke wipe\n1 ok wipe\n2 invoke look 9\n2 ok look true", f"{path}:Board"))
    assert anomaly.witness["parts"] is None


BOARD = """
class Board:
    initial = frozenset()

    def step(self, state, act):
        if act.f == "wipe":
            return [frozenset()]
        if act.f == "mark":
            return [state | {act.argument}]
        return [state] if act.answers(act.argument in state) else []

    def reads(self, act):
        return act.f == "look"

    def part(self, act):
        return None if act.f == "wipe" else act.argument
"""


def test_witness_quoting_a_nonexistent_op_is_rejected():
    recorded = history("0 invoke read\n0 ok read 1")
    (anomaly,) = Linearizable("register").check(recorded, LINEARIZABLE).anomalies
    assert verify_witness(recorded, anomaly)
    quoted = anomaly.witness["operations"]
    assert len(quoted) == 1
    anomaly.witness["operations"] = [*quoted, {**quoted[0], "call": 7}]
    assert not verify_witness(recorded, anomaly)


def test_message_covers_states_reached_by_pending_ops():
    text = """
    0 invoke decr
    1 invoke incr
    2 invoke decr
    1 ok incr
    0 ok decr 1
    2 ok decr 1
    """
    anomaly = get_only_anomaly(check(text, "semaphore"))
    assert "every valid order of the earlier operations leaves a semaphore that has 0 permits, but it needs 1" in get_explanation(anomaly)


@pytest.mark.parametrize(
    ("model", "text", "why"),
    [
        ("mutex", "0 invoke acquire\n0 ok acquire\n1 invoke acquire\n1 ok acquire", "it must be free"),
        ("mutex", "0 invoke acquire\n0 ok acquire\n1 invoke release\n1 ok release", "another process holds it"),
        ("mutex", "0 invoke release\n0 ok release", "it is not held"),
        ("mutex", "0 invoke acquire\n0 ok acquire false", "it was refused as if it were held"),
        (
            "fenced-mutex",
            "0 invoke acquire\n0 ok acquire 5\n0 invoke release\n0 ok release\n1 invoke acquire\n1 ok acquire 5",
            "it got token 5",
        ),
        ("counter", "0 invoke add 2\n0 ok add 2\n0 invoke read\n0 ok read 1", "the operation returned 1"),
        ("counter", "0 invoke add-and-get 2\n0 ok add-and-get 3", "the operation returned 3"),
        ("set", "0 invoke add 1\n0 ok add 1\n0 invoke read\n0 ok read []", "the read lacks 1"),
        ("set", "0 invoke add 1\n0 ok add 1\n0 invoke read\n0 ok read [1, 1]", "but the read returned an element twice."),
        (
            "set",
            "0 invoke read\n0 ok read [1, 1]",
            "the read returned 1, 1, which is not in the set and the read returned an element twice",
        ),
        ("set", "0 invoke contains 1\n0 ok contains true", "the operation returned True, but 1 is not in the set"),
        (
            "stack",
            "0 invoke push 1\n0 ok push 1\n0 invoke push 2\n0 ok push 2\n0 invoke pop\n0 ok pop 1",
            "the operation returned 1, and 2 comes first",
        ),
        (
            "priority-queue",
            "0 invoke insert 1\n0 ok insert 1\n0 invoke insert 2\n0 ok insert 2\n0 invoke poll\n0 ok poll 1",
            "2 comes first",
        ),
        (
            "deque",
            "0 invoke push_front 1\n0 ok push_front 1\n0 invoke pop_back\n0 ok pop_back null",
            "the operation returned nothing, and 1 comes first",
        ),
        ("unordered-queue", "0 invoke dequeue\n0 ok dequeue 1", "the operation returned an element that is not in the queue"),
        ("register", "0 invoke read\n0 ok read 1", "the operation read 1"),
        ("cas-register", "0 invoke cas [1, 2]\n0 ok cas [1, 2]", "it needs 1"),
        ("multi-register", '0 invoke txn [["r", "x", null]]\n0 ok txn [["r", "x", 1]]', "it read 'x' as 1"),
        ("multi-register", '0 invoke read {"x": null, "y": null}\n0 ok read {"x": 1, "y": 2}', "it read 'x' as 1, 'y' as 2"),
    ],
)
def test_each_model_explains_why_an_op_is_illegal(model, text, why):
    assert why in get_explanation(get_only_anomaly(check(text, model)))


@pytest.mark.parametrize(
    ("model", "options", "text"),
    [
        ("mutex", {}, "0 invoke acquire\n0 info acquire\n1 invoke acquire\n1 ok acquire"),
        ("mutex", {}, "0 invoke acquire\n0 ok acquire\n0 invoke release\n0 info release\n1 invoke acquire\n1 ok acquire"),
        ("mutex", {"holder": "anyone"}, "0 invoke acquire\n0 ok acquire\n1 invoke release\n1 ok release"),
        (
            "fenced-mutex",
            {},
            '0 invoke acquire\n0 ok acquire {"token": 5}\n0 invoke release\n0 ok release\n1 invoke acquire\n1 ok acquire 7',
        ),
        ("fenced-mutex", {}, '0 invoke acquire\n0 ok acquire null ext {"fence": 5}'),
        (  # the crashed one got 6, the only token between
            "fenced-mutex",
            {"holder": "anyone"},
            "0 invoke acquire\n0 ok acquire 5\n0 invoke release\n0 ok release\n1 invoke acquire\n1 info acquire\n"
            "2 invoke release\n2 ok release\n2 invoke acquire\n2 ok acquire 7",
        ),
        (
            "semaphore",
            {"permits": 1},
            "0 invoke acquire\n0 ok acquire\n1 invoke acquire\n1 ok acquire false\n0 invoke release\n0 ok release",
        ),
        ("semaphore", {"permits": 3}, "0 invoke acquire 2\n0 ok acquire 2\n1 invoke acquire 2\n1 ok acquire 0"),
        ("counter", {"initial": 5}, "0 invoke decrement\n0 info decrement\n1 invoke read\n1 ok read 5\n1 invoke read\n1 ok read 4"),
        ("counter", {}, "0 invoke get-and-add 2\n0 ok get-and-add 0\n1 invoke add-and-get -1\n1 ok add-and-get 1"),
        (
            "priority-queue",
            {"smallest_first": True},
            "0 invoke insert 2\n0 ok insert 2\n0 invoke insert 1\n0 ok insert 1\n0 invoke poll\n0 ok poll 1",
        ),
        ("multi-register", {"initial": {"x": 1}}, '0 invoke read ["x", "y"]\n0 ok read {"x": 1, "y": null}'),
        (  # the crashed one came before the other, which overwrote half of it
            "multi-register",
            {},
            '0 invoke txn [["w", "y", 1], ["w", "z", 1]]\n0 info txn [["w", "y", 1], ["w", "z", 1]]\n1 invoke write {"z": 2}\n'
            '1 ok write {"z": 2}\n1 invoke read {"y": null, "z": null}\n1 ok read {"y": 1, "z": 2}',
        ),
        (  # it came before the last push, and what is under it was seen
            "stack",
            {},
            "0 invoke push 1\n0 ok push 1\n0 invoke push 2\n0 ok push 2\n1 invoke pop\n1 info pop\n0 invoke push 3\n0 ok push 3\n"
            "0 invoke pop\n0 ok pop 3\n0 invoke pop\n0 ok pop 1",
        ),
        (
            "set",
            {},
            "0 invoke add 1\n0 ok add [1, true]\n0 invoke contains 1\n0 ok contains [1, true]\n0 invoke add 1\n0 ok add [1, false]",
        ),
        ("set", {}, "0 invoke add 1\n0 ok add 1\n1 invoke remove 1\n1 info remove 1\n0 invoke read\n0 ok read []"),
        ("set", {}, "0 invoke add 1\n0 ok add true\n1 invoke add true\n1 ok add true\n0 invoke read\n0 ok read [true, 1]"),
    ],
)
def test_correct_histories_are_valid(model, options, text):
    assert check(text, model, **options).valid is True


def test_keys_are_checked_separately_and_the_bad_one_is_named():
    text = "\n".join(
        f'0 invoke enqueue {{"key": "{key}", "value": 1}}\n0 ok enqueue {{"key": "{key}", "value": 1}}\n'
        f'0 invoke dequeue {{"key": "{key}", "value": null}}\n0 ok dequeue {{"key": "{key}", "value": {got}}}'
        for key, got in (("a", 1), ("b", 2))
    )
    anomaly = get_only_anomaly(check(text, "queue"))
    assert anomaly.key == "b"
    tuples = "0 invoke push [1, 7]\n0 ok push [1, 7]\n0 invoke pop [1, null]\n0 ok pop [1, 8]"
    assert get_only_anomaly(check(tuples, "stack")).key == 1


def test_history_without_observations_is_unknown():
    assert "no successful operation shows the state of the queue" in check("0 invoke enqueue 1\n0 ok enqueue 1", "queue").reason
    assert check(History([]), "mutex").valid == "unknown"
    assert check("0 invoke acquire\n0 info acquire", "mutex").valid == "unknown"
    assert check("0 invoke acquire\n0 ok acquire", "mutex").valid is True


def test_a_spent_budget_is_unknown_with_the_count():
    verdict = check(made.crashed("counter", 40, 12, 1), "counter", budget=20)
    assert verdict.valid == "unknown" and "1 of 1 objects need more than 20 configurations" in verdict.reason


def test_a_weaker_model_than_linearizable_is_not_decided_here():
    recorded = history("0 invoke read\n0 ok read 1")
    verdict = Linearizable("register").check(recorded, CheckContext(expected="sequential"))
    assert verdict.valid == "unknown" and "whether it is sequential" in verdict.reason


def test_unread_crashed_write_may_explain_a_failed_cas():
    write = "0 invoke write 0\n0 ok write 0\n1 invoke write 7\n1 info write 7\n"
    refused = "0 invoke cas [0, 1]\n0 fail cas [0, 1]\n"
    assert check(write + refused + "2 invoke read\n2 ok read 0", "cas-register").valid is True
    assert check(write + refused + "2 invoke read\n2 ok read 7", "cas-register", failed_cas="observes").valid is True
    # 7 was there when it was refused, and nobody can have written 0 again.
    assert check(write + refused + "2 invoke read\n2 ok read 0", "cas-register", failed_cas="observes").valid is False
    without = "0 invoke write 0\n0 ok write 0\n" + refused
    assert "was refused, though it found 0" in get_only_anomaly(check(without, "cas-register", failed_cas="observes")).message


@pytest.mark.parametrize(
    ("model", "text", "error"),
    [
        ("queue", "0 invoke push 1", "op 0: a queue has no operation 'push'"),
        ("queue", "0 invoke enqueue null", "op 0: enqueue of null"),
        (
            "queue",
            '0 invoke enqueue {"key": "a", "value": 1}\n0 ok enqueue {"key": "b", "value": 1}',
            "op 1: it completes for key 'b', but was invoked for 'a' at op 0",
        ),
        ("counter", '0 invoke add "1"', "op 0: the argument of add is '1', not a whole number"),
        ("counter", "0 invoke read\n0 ok read 1.5", "op 1: the result of read is 1.5"),
        ("fenced-mutex", "0 invoke acquire\n0 ok acquire", "op 1: acquire without a token"),
        ("semaphore", "0 invoke acquire", "op 0: the initial number of permits is unknown"),
        ("mutex", '0 invoke acquire "a"\n0 ok acquire\n1 invoke acquire "b"\n1 ok acquire', "op 3: acquire of 'b', and earlier of 'a'"),
        ("set", "0 invoke contains 1\n0 ok contains 1", "op 1: contains returned 1"),
        ("set", "0 invoke read\n0 ok read 1", "op 1: read returned 1"),
        ("priority-queue", '0 invoke insert 1\n0 ok insert 1\n0 invoke insert "a"', "op 2: 'a' cannot be compared with the other elements"),
        ("multi-register", "0 invoke txn [1]", "op 0: [1] is not a list of micro-ops"),
        ("multi-register", '0 invoke txn [["w", "x", 1]]\n0 ok txn []', "op 1: the micro-ops of its completion differ"),
        ("multi-register", "0 invoke write 1", "op 0: 1 is not an object of keys and values"),
        ("cas-register", "0 invoke cas 1", "op 0: invalid cas value 1"),
    ],
)
def test_bad_shapes_are_errors_that_name_the_op(model, text, error):
    with pytest.raises(HistoryError) as raised:
        check(text, model)
    assert error in str(raised.value)


@pytest.mark.parametrize(
    ("model", "settings", "error"),
    [
        ("que", {}, "unknown model 'que'"),
        ("queue", {"permits": 1}, "the model queue has no setting 'permits'"),
        ("mutex", {"holder": "me"}, "holder = 'me'"),
        ("semaphore", {"permits": -1}, "permits = -1"),
        ("multi-register", {"initial": 1}, "initial = 1"),
    ],
)
def test_wrong_settings_are_errors(model, settings, error):
    with pytest.raises(UsageError) as raised:
        Linearizable(model, **settings)
    assert error in str(raised.value)


def test_a_model_whose_reads_change_something_is_named(tmp_path):
    path = tmp_path / "liar.py"
    step = "def step(self, n, act):\n        return [n + 1]"
    path.write_text(f"class Liar:\n    initial = 0\n\n    {step}\n\n    def reads(self, act):\n        return True\n")
    with pytest.raises(UsageError) as raised:
        check("0 invoke go\n0 ok go", f"{path}:Liar")
    assert "`reads` declares the operation read-only, but step turns 0 into 1" in str(raised.value)


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("model", made.PLANTED)
def test_violation_planted_in_a_large_history_is_found(model):
    recorded = made.valid(model, 600, 5, 7)
    settings = made.SETTINGS.get(model, {})
    verdict = Linearizable(model, **settings).check(recorded, LINEARIZABLE)
    assert verdict.valid is True, verdict
    broken, at = made.plant(model, recorded)
    anomaly = get_only_anomaly(check(broken, model, **settings))
    assert at in anomaly.ops and len(anomaly.witness["operations"]) <= 30, anomaly


@pytest.mark.parametrize("model", sorted(made.PLANTED))
def test_verdict_is_deterministic(model):
    recorded, _ = made.plant(model, made.valid(model, 150, 4, 3))
    settings = made.SETTINGS.get(model, {})
    one, two = (msgspec.json.encode(Linearizable(model, **settings).check(recorded, LINEARIZABLE)) for _ in range(2))
    assert one == two
