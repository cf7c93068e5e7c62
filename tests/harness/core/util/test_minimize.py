"""Tests delta debugging, which the witness shrinkers, `explain --minimize` and the exploration of orders share."""

import random

from splitbrain.harness.core.util.minimize import minimize


def test_a_few_needed_items_are_found_in_few_attempts():
    attempts = []
    assert minimize(range(1000), lambda rest: attempts.append(rest) or {3, 700} <= set(rest), lambda: True) == [3, 700]
    assert len(attempts) < 60


def test_no_single_item_can_be_dropped_even_if_failing_is_not_monotonic():
    for seed in range(200):

        def fails(rest, seed=seed):
            return len(rest) == 12 or random.Random(f"{seed} {rest}").random() < 0.3

        kept = minimize(range(12), fails, lambda: True)
        assert fails(kept) and not any(fails([other for other in kept if other != item]) for item in kept)


def test_an_item_is_dropped_only_once_it_is_free():
    def list_droppable(kept):  # only the last one, as if each item had observed the one before
        return kept[-1:]

    assert minimize(range(9), lambda rest: 4 in rest, lambda: True, list_droppable) == [0, 1, 2, 3, 4]


def test_dependents_are_dropped_with_their_item():
    def add_dependents(chunk):  # 7 needs 2
        return {*chunk, *([7] if 2 in chunk else [])}

    assert minimize(range(9), lambda rest: 7 in rest, lambda: True, add_dependents=add_dependents) == [2, 7]


def test_the_last_failing_items_are_returned_when_the_budget_ends():
    attempts = []
    kept = minimize(range(64), lambda rest: attempts.append(rest) or 63 in rest, lambda: len(attempts) < 2)
    assert len(attempts) == 2 and kept == list(range(32, 64))
