"""A history of one object gets the same model and verdict when it is put under a key, in each notation for keys."""

import random

import msgspec
import pytest

from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.jobs.case import known_models
from splitbrain.harness.check.jobs.infer import infer_model
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.history.history import History
from testkit.checkers import oracle_set_full, special_purpose
from testkit.checkers.histories_agreement import object_history
from tests.checkers.history_lines import history as written

KEY_NOTATIONS = {"named": lambda key, value: {"key": key, "value": value}, "tuples": lambda key, value: [key, value]}


def make_special_purpose_generator(name):
    return lambda rng: special_purpose.case(name).random_history(rng)[0]


def make_object_generator(name):
    return lambda rng: object_history(rng, name)


HISTORIES = {
    **{
        name.replace("_", "-"): make_special_purpose_generator(name)
        for name in ("counter", "total_queue", "unique_ids", "monotonic", "causal_reverse")
    },
    **{name: make_object_generator(name) for name in ("register", "queue", "stack", "priority-queue")},
    "set-full": lambda rng: oracle_set_full.random_history(rng)[0],
}


def keyed(history, way, key):
    ops = [msgspec.structs.replace(op, value=way(key, op.value)) if op.is_client else op for op in history.ops]
    return History(ops)


def check_as(history, name):
    [spec] = known_models()[name].checkers
    verdict = find("checkers", spec.name)(**spec.options).check(history, CheckContext(expected=known_models()[name].consistency))
    return verdict.valid, verdict.counts


@pytest.mark.costly
@pytest.mark.parametrize("way", KEY_NOTATIONS)
@pytest.mark.parametrize("name", HISTORIES)
def test_a_key_changes_no_verdict(name, way):
    tried = 0
    for seed in range(60):
        history = HISTORIES[name](random.Random(seed))
        if any(isinstance(op.value, dict) for op in history.ops) or infer_model(history) != name:
            continue  # it already has keys, or too few ops to infer its model
        tried += 1
        under_key = keyed(history, KEY_NOTATIONS[way], "k")
        assert infer_model(under_key) == name, seed
        assert check_as(under_key, name) == check_as(history, name), seed
    assert tried > 20


@pytest.mark.parametrize(
    ("name", "lines"),
    [
        ("register", ["0 invoke put [1,5]", "0 ok put", "0 invoke put [2,6]", "0 ok put", "1 invoke get [1,null]", "1 ok get [1,5]"]),
        ("kv", ['0 invoke put [1,"x"]', "0 ok put", '0 invoke put [2,"y"]', "0 ok put", "1 invoke get [1,null]", '1 ok get [1,"x"]']),
        ("cas-register", ["0 invoke write [1,5]", "0 ok write [1,5]", "0 invoke cas [1,[5,6]]", "0 ok cas [1,[5,6]]"]),
        ("counter", ["0 invoke add [1,5]", "0 ok add", "0 invoke add [2,6]", "0 ok add", "1 invoke read [1,null]", "1 ok read [1,5]"]),
        ("counter-linearizable", ["0 invoke add [1,5]", "0 ok add", "1 invoke read [1,null]", "1 ok read [1,5]"]),
        ("set", ["0 invoke add [1,5]", "0 ok add", "0 invoke add [2,6]", "0 ok add", "1 invoke read [2,null]", "1 ok read [2,[6]]"]),
    ],
)
def test_tuples_are_recognised_as_keys_from_read_invocations(name, lines):
    """As one object these would be invalid: another key's value came last, or nobody wrote such a pair."""
    assert check_as(written(*lines), name)[0] is True


def test_pairs_are_values_if_no_read_names_a_key():
    assert check_as(written("0 invoke cas [null,[1,2]]", "0 ok cas", "0 invoke cas [[1,2],[3,4]]", "0 ok cas"), "cas-register")[0] is True
    assert check_as(written("0 invoke add [1,5]", "0 ok add", "1 invoke read", "1 ok read [[1,5]]"), "set-full")[0] is True


PUT_FUNCTIONS = {"register": "write", "counter": "add", "set": "add", "queue": "enqueue", "unordered-queue": "enqueue"}


@pytest.mark.parametrize(("name", "puts"), PUT_FUNCTIONS.items())
def test_read_may_omit_the_value_but_not_the_key(name, puts):
    gets = "dequeue" if puts == "enqueue" else "read"
    answer = "[5]" if name == "set" else "5"
    named = [f'0 invoke {puts} {{"key":1,"value":5}}', f"0 ok {puts}", f'1 invoke {gets} {{"key":1}}']
    assert check_as(written(*named, f'1 ok {gets} {{"key":1,"value":{answer}}}'), name)[0] is True
    with pytest.raises(HistoryError, match=f"op 2: {gets} of 1 has no key, but others do"):
        check_as(written(*named[:2], f"1 invoke {gets} 1", f"1 ok {gets} {answer}"), name)


def test_sends_and_polls_are_inferred_as_a_log():
    assert infer_model(written('0 invoke txn [["send",1,5]]', '0 ok txn [["send",1,[0,5]]]', '0 invoke txn [["poll"]]')) == "log"
    assert infer_model(written('0 invoke poll [["poll"]]', '0 ok poll [["poll",{"1":[[0,5]]}]]')) == "log"


def test_increments_without_results_are_inferred_as_a_counter():
    """For the monotonic checker, a read of 1 after two increments would be valid."""
    lines = ["0 invoke inc", "0 ok inc", "0 invoke inc", "0 ok inc", "1 invoke read", "1 ok read 1"]
    assert infer_model(written(*lines)) == "counter-linearizable" and check_as(written(*lines), "counter-linearizable")[0] is False
    assert infer_model(written("0 invoke inc 1", "0 ok inc 1", "0 invoke inc 1", "0 ok inc 1")) == "counter-linearizable"
    assert infer_model(written("0 invoke inc", "0 ok inc 1", "1 invoke read", "1 ok read 1")) == "monotonic"
