"""Compares each checker with its definition on more small random histories than its own tests do.

After a change to a checker, raise SPLITBRAIN_HISTORIES, the number of histories in each case. 200000 takes hours for all of them.
"""

import os
from collections import Counter
from random import Random

import pytest

from splitbrain.checkers.list_append import fast_verdict
from splitbrain.checkers.list_append.checker import check_list_txns
from splitbrain.checkers.transactions.txns import read_list_txns
from splitbrain.checkers.weak_isolation import fast
from testkit.checkers import (
    agreement,
    compare_linearizable,
    compare_list_append,
    compare_monitors,
    compare_objects,
    compare_rw_register,
    compare_sequential,
    compare_serial,
    compare_sessions,
    compare_set_full,
    compare_staleness,
    compare_weak_isolation,
    oracle_linearizable,
    oracle_list_append,
    oracle_memory,
    oracle_monitors,
    oracle_objects,
    oracle_rw_register,
    oracle_serial,
    oracle_set_full,
    special_purpose,
)
from testkit.checkers.histories_list_append import valid_history

HISTORIES = int(os.environ.get("SPLITBRAIN_HISTORIES", "2000"))
SEEDS = range(10**9, 10**9 + HISTORIES)  # apart from those of the other tests
# Averages per history. Histories that are short, valid and free of crashes would show little.
MINIMUMS = {"invalid": 0.3, "crashed": 0.2, "ops": 6.0}

pytestmark = [pytest.mark.long, pytest.mark.timeout(max(600, HISTORIES))]


def compare_all(compare, *properties):
    """Assert that `compare(seed)` finds no difference for any seed, and that its named properties reach their minimums."""
    totals = Counter()
    for seed in SEEDS:
        compared = compare(seed)
        assert not compared.differences, f"seed {seed}"
        for name in properties:
            totals[name] += getattr(compared, name)
    for name in properties:
        assert totals[name] / HISTORIES >= MINIMUMS[name], name


@pytest.mark.parametrize("kind", oracle_linearizable.KINDS)
def test_registers(kind):
    compare_all(lambda seed: compare_linearizable.compare(oracle_linearizable.random_history(Random(seed), kind), kind), *MINIMUMS)


@pytest.mark.parametrize("model", list(oracle_objects.ORACLE_OBJECTS))
def test_objects(model):
    compare_all(lambda seed: compare_objects.compare(oracle_objects.random_history(Random(seed), model), model), *MINIMUMS)


@pytest.mark.parametrize("kind", oracle_monitors.KINDS)
def test_monitors(kind):
    def compare(seed):
        smallest_first = kind == "priority-queue" and seed % 4 == 0
        return compare_monitors.compare(oracle_monitors.random_history(Random(seed), kind, smallest_first), kind, smallest_first)

    compare_all(compare, *MINIMUMS)


def test_list_append():
    compare_all(lambda seed: compare_list_append.compare(oracle_list_append.random_history(Random(seed))), "invalid", "crashed")


def make_list_history(seed):
    """A third of the histories have up to 120 transactions, and half are corrupted in ways that the generator does not produce."""
    rng = Random(seed)
    if seed % 3:
        history = oracle_list_append.random_history(rng)
    else:
        size = rng.randint(1, rng.choice([30, 120]))
        history = valid_history(size, seed, rng.randint(2, 6), rng.randint(1, 4), rng.choice([3, 24]), rng.choice([0, 0.05, 0.2, 0.5]))
    return compare_list_append.corrupt_history(history, rng) if seed % 2 else history


def test_list_append_with_arrays(monkeypatch):
    monkeypatch.setattr(fast_verdict, "MAX_PLAIN_SHARE", 1.0)  # use arrays however much of a small history is relevant
    for seed in SEEDS:
        history = make_list_history(seed)
        verdict = check_list_txns(read_list_txns(history), "strict-serializable")
        assert not compare_list_append.diff_paths(history, verdict), f"seed {seed}"
        if seed % 4 == 0:
            assert not compare_list_append.diff_paths(compare_list_append.with_file_columns(history), verdict), f"seed {seed}"


def test_rw_register():
    def compare(seed):
        rng = Random(seed)
        return compare_rw_register.compare(oracle_rw_register.random_history(rng), rng)

    compare_all(compare, "invalid", "crashed")


def test_rw_register_with_arrays():
    for seed in SEEDS:
        rng = Random(seed)
        history = oracle_rw_register.random_history(rng)
        if seed % 3 == 0:
            history = compare_rw_register.corrupt_history(history, rng)
        difference, _ = compare_rw_register.diff_paths(history)
        assert difference is None, f"seed {seed}"


def test_sets():
    compare_all(lambda seed: compare_set_full.compare(*oracle_set_full.random_history(Random(seed))), "crashed")


@pytest.mark.parametrize("pruning", list(compare_serial.PRUNING_MODES))
def test_serial_orders(pruning):
    compare_all(lambda seed: compare_serial.compare(oracle_serial.random_history(Random(seed)), pruning), "crashed")


def test_weak_isolation():
    def compare(seed):
        return compare_weak_isolation.compare(*compare_weak_isolation.sample_history(seed), thorough=seed % 4 == 0)

    compare_all(compare, "crashed")


@pytest.mark.parametrize("causal_order", ["vector clocks", "passes"])
def test_weak_isolation_with_arrays(causal_order, monkeypatch):
    if causal_order == "passes":
        monkeypatch.setattr(fast, "MAX_CLOCK_ENTRIES", 0)
    for seed in SEEDS[::5]:
        difference, _ = compare_weak_isolation.diff_paths_on_seed(seed)
        assert not difference, f"seed {seed}"


@pytest.mark.parametrize("kind", oracle_memory.KINDS)
def test_sequential_and_causal_registers(kind):
    compare_all(lambda seed: compare_sequential.compare(oracle_memory.random_history(Random(seed), kind), kind))


@pytest.mark.parametrize("kind", compare_sessions.KINDS)
def test_session_guarantees(kind):
    def compare(seed):
        options = compare_sessions.OPTION_SETS[seed % len(compare_sessions.OPTION_SETS)]
        return compare_sessions.compare(oracle_memory.random_history(Random(seed), kind), kind, options)

    compare_all(compare)


@pytest.mark.parametrize("kind", compare_sessions.KINDS)
def test_bounded_staleness(kind):
    for seed in SEEDS:
        differences, _ = compare_staleness.compare(oracle_memory.random_history(Random(seed), kind), seed % 2)
        assert not differences, f"seed {seed}"


@pytest.mark.parametrize("checker", list(special_purpose.CASES))
def test_special_purpose_checkers(checker):
    totals, _, differences = special_purpose.distribution(checker, SEEDS)
    assert not differences
    assert totals["n"] == HISTORIES


@pytest.mark.parametrize("unique_values", [True, False])
@pytest.mark.parametrize("pair", list(agreement.PAIRS))
def test_checkers_of_the_same_question_agree(pair, unique_values):
    agreement.assert_agreement(agreement.PAIRS[pair], unique_values, SEEDS)


@pytest.mark.parametrize("unique_values", [True, False])
def test_strong_models_imply_weak_ones(unique_values):
    agreement.assert_implications(unique_values, SEEDS)
