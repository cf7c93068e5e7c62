"""Rules that could show neither a missing nor a doubled effect."""

import copy
from types import SimpleNamespace

import pytest

from splitbrain.harness.apps.scenarios.observer import OpenTrial
from splitbrain.harness.apps.scenarios.scenario import Scenario, Trial
from splitbrain.harness.apps.scenarios.sensitivity import double_change, find_blind_rules


@pytest.mark.parametrize(
    ("before", "after", "doubled"),
    [
        (
            {"balance": 5, "paid": False, "state": "new"},
            {"balance": 6, "paid": True, "state": "paid"},
            {"balance": 7, "paid": True, "state": "paid"},
        ),
        (0.3, 0.2, 0.1),
        ("10.50", "9.00", "7.50"),
        (None, "1", "2"),
        (None, {"id": 3}, {"id": 3}),
        (["a"], ["b", "a"], ["b", "a", "b"]),
        ([{"quantity": 1}], [{"quantity": 2}], [{"quantity": 3}]),
        ([{"id": 1, "n": 1}], [{"id": 2, "n": 1}, {"id": 1, "n": 2}], [{"id": 2, "n": 1}, {"id": 1, "n": 3}, {"id": 2, "n": 1}]),
        ([(1, 5)], [(1, 4)], [(1, 3)]),
        ([1, 2], [], []),
    ],
)
def test_a_change_is_doubled(before, after, doubled):
    assert double_change(before, after) == doubled


@pytest.mark.parametrize(
    ("rule", "ok", "is_blind"),
    [
        ("ok <= len(orders) <= ok + unsure", 1, False),
        ("ok <= len(orders) <= ok + 2 * unsure", 0, True),
        ("len(orders) <= 1", 1, False),
        ("len(orders) >= ok", 1, False),
        ("len(orders) <= 5", 1, True),
        ("orders[0].total == 3", 1, False),
        ("serial", 1, False),
        (lambda trial: len(trial.orders) <= 1, 1, False),
        (lambda trial: trial.orders.clear(), 1, True),
        (lambda trial: True, 1, False),  # it may have asked the application
    ],
)
def test_a_rule_is_blind_if_it_passes_both(rule, ok, is_blind):
    before, after, own = {"orders": []}, {"orders": [{"total": 3}]}, Trial("u", None)
    own.values = {"ok": ok, "unsure": 1 - ok, **after}
    values = copy.deepcopy(own.values)
    trial = OpenTrial(Scenario("buy", {"x": "POST /x"}, see={"orders": "GET /o"}, rule={"r": rule}), SimpleNamespace(trial=own), None, [])
    assert find_blind_rules(trial, before, after) == ["r"] * is_blind
    assert own.values == values and (before, after) == ({"orders": []}, {"orders": [{"total": 3}]})
