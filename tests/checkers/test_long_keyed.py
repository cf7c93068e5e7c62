"""The shortcuts for long histories give the verdicts of the plain paths and of the oracles."""

import random
from collections import Counter

import pytest

from splitbrain.checkers import key_batches
from splitbrain.checkers.causal_reverse.arrays import select_sample
from splitbrain.checkers.objects import checker as objects
from splitbrain.checkers.objects import depth_first, machine
from splitbrain.checkers.objects.partition import get_vocabulary, partition_history
from splitbrain.checkers.objects.search import search_model
from splitbrain.checkers.sequential import checker as sequential
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.witnesses.verify import check_and_verify
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History
from testkit.checkers import oracle_objects
from testkit.checkers.compare_keyed import compare, generate, make_checker
from testkit.checkers.tables import with_table


def generate_registers(dice, keys):
    """Return calls on registers with unique values, whose reads are sometimes stale."""
    written = Counter()

    def choose(key):
        if dice.random() < 0.5:
            written[key] += 1
            return "write", written[key], written[key], None
        return "read", None, max(0, written[key] - dice.choice([0] * 5 + [1, 2])) or None, None

    return generate(dice, keys, 6, choose)


@pytest.mark.parametrize("is_forgetful", [False, True])
@pytest.mark.parametrize("name", oracle_objects.ORACLE_OBJECTS)
def test_each_search_of_objects_matches_the_oracle(name, is_forgetful, monkeypatch, sample):
    if is_forgetful:
        monkeypatch.setattr(machine, "MAX_CACHE_SIZE", 0)
        monkeypatch.setattr(depth_first, "MAX_CHOICES", 2)
        monkeypatch.setattr(depth_first, "MAX_CRASHED", 1)
    definition, model_name, settings = oracle_objects.ORACLE_OBJECTS[name]
    checker, seen = objects.Linearizable(model_name, **settings), Counter()
    for i in range(sample(400, quick=40)):
        history = oracle_objects.random_history(random.Random(f"depth first {name} {i}"), name)
        is_valid = oracle_objects.linearizable(oracle_objects.operations(history, ("cas",) if "failed_cas" in settings else ()), definition)
        parts = partition_history(history, get_vocabulary(checker.model), checker.model, checker.keyed, checker.failed_cas).values()
        assert all(search_model(part, checker.model) is None for part in parts) == is_valid, i
        seen[is_valid, all(depth_first.finds_order(part, checker.model, 1000) for part in parts)] += 1
    assert not seen[False, True] and seen[True, True] > seen[True, False], seen


def test_violations_beyond_those_that_are_explained_are_counted(monkeypatch):
    history = History(generate_registers(random.Random(1), 60))
    whole = objects.Linearizable().check(history, CheckContext())
    monkeypatch.setattr(objects, "MAX_EXPLAINED", 2)
    capped = objects.Linearizable().check(history, CheckContext())
    assert (capped.counts, len(capped.anomalies)) == (whole.counts, 2) and whole.counts["nonlinearizable"] > 2


@pytest.mark.parametrize(
    ("name", "options"),
    [("linearizable", {}), ("linearizable", {"nil": "unknown"}), ("monotonic-reads", {}), ("read-your-writes", {"nil": "unknown"}),
     ("staleness", {"max_versions": 0, "nil": "unknown"})],
)  # fmt: skip
def test_registers_in_batches_get_the_same_result(name, options, monkeypatch, sample):
    monkeypatch.setattr(key_batches, "BATCH_CALLS", 5)
    dice, seen = random.Random(2), Counter()
    for _ in range(sample(200, quick=40)):
        compare(make_checker(name, **options), generate_registers(dice, dice.choice([2, 6])), CheckContext(), seen)
    assert seen[True] and seen[False], seen


@pytest.mark.parametrize("name", ["set-full", "causal-reverse", "set-object"])
def test_sets_in_batches_get_the_same_result(name, monkeypatch, sample):
    monkeypatch.setattr(key_batches, "BATCH_CALLS", 5)
    dice, seen, added = random.Random(3), Counter(), Counter()

    def choose(key):
        if name == "set-object":
            return dice.choice(["add", "remove", "contains"]), (element := dice.randrange(3)), [element, dice.random() < 0.5], None
        if dice.random() < 0.6:
            added[key] += 1
            return "add", added[key], added[key], None
        return "read", None, [element for element in range(1, added[key] + 1) if dice.random() < 0.95], None

    for _ in range(sample(200, quick=60)):
        added.clear()
        compare(make_checker(name), generate(dice, dice.choice([2, 4]), 3, choose), CheckContext(), seen)
    assert seen[True] and seen[False], seen


@pytest.mark.parametrize("outcome", ["fail", "info"])
def test_the_answer_of_an_unsuccessful_call_is_no_observation(outcome):
    ops = [Op(0, 0, 0, "invoke", "contains", 1), Op(1, 0, 0, outcome, "contains", [1, False])]
    assert make_checker("set-object").check(with_table(History(ops)), CheckContext()).valid == "unknown"


def test_tables_may_have_the_same_rows():
    lines = [(key, type_) for key in "ab" for type_ in ("invoke", "ok")]
    ops = [Op(index, 0, 0, type_, "write", {"key": key, "value": 1}) for index, (key, type_) in enumerate(lines)]
    ops += [Op(4, 0, 0, "invoke", "read", {"key": "b", "value": None}), Op(5, 0, 0, "ok", "read", {"key": "b", "value": [1]})]
    assert select_sample(with_table(History(ops))) is not None


@pytest.mark.parametrize(
    ("name", "model"),
    [("sessions", ""), ("sessions", "causal"), ("sessions", "PRAM"), ("sessions", "monotonic-reads"),
     *(("linearizable-register", model) for model in ("sequential", "causal", "PRAM"))],
)  # fmt: skip
def test_weak_models_of_large_registers_get_the_same_verdict(name, model, sample):
    dice, seen = random.Random(4), Counter()
    for i in range(sample(300, quick=50)):
        ops = generate_registers(dice, dice.choice([2, 4]))
        large, plain = (
            check_and_verify(make_checker(name), each, CheckContext(model)) for each in (with_table(History(ops)), History(ops))
        )
        assert large.valid == plain.valid, i
        seen[plain.valid] += 1
    assert seen[True] and seen[False], seen


def test_a_history_that_is_too_large_for_clocks_is_not_decoded(monkeypatch):
    monkeypatch.setattr(sequential, "MIN_LINES_TO_SPLIT", 0)
    monkeypatch.setattr(sequential, "MAX_CLOCK_ENTRIES", 100)
    large = with_table(History(generate_registers(random.Random(5), 20)))
    verdict = sequential.CausalRegister().check(large, CheckContext())
    assert verdict.valid == "unknown" and "memory limit" in verdict.reason and not large.is_decoded


def test_many_sound_keys_do_not_confirm_the_number_of_permits():
    calls = [(key, process) for key in range(300) for process in range(3 if key == 0 else 2)]
    events = [(process, kind, {"key": key, "value": None}) for key, process in calls for kind in ("invoke", "ok")]
    history = History([Op(index, index, process, kind, "acquire", value) for index, (process, kind, value) in enumerate(events)])
    checker = objects.Linearizable("semaphore", permits=2)
    (other,) = checker.otherwise(history, checker.check(history, CheckContext()))
    assert objects.Linearizable("semaphore", **other.options).check(history, CheckContext()).valid is True
