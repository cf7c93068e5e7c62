"""A weak model that a target promises does not excuse a register whose latest write is on no node."""

import pytest

import splitbrain as sb
from splitbrain.harness.report.summary import describe_headline
from testkit.checkers.histories_availability import store_register_run


@pytest.mark.parametrize("model", ["sequential", "causal"])
def test_the_loss_fails_although_the_model_holds(tmp_path, model):
    results = sb.check(store_register_run(tmp_path, [1, 1, 1], promised=model)).results
    assert (results.valid, results.broken, results.incomplete) == (False, ["lost-write"], [])
    assert "lost" in describe_headline(results)[1]


@pytest.mark.parametrize("final_values", [[2, 2, 2], [2, 1, 1]])
def test_a_write_that_some_node_has_is_not_lost(tmp_path, final_values):
    assert sb.check(store_register_run(tmp_path, final_values, promised="sequential")).results.broken == []


def test_a_model_of_the_users_choice_may_order_the_writes_otherwise(tmp_path):
    assert sb.check(store_register_run(tmp_path / "run", [1, 1, 1], consistency="sequential")).results.broken == []
    assert sb.check(store_register_run(tmp_path / "check", [1, 1, 1], promised="causal"), consistency="sequential").results.broken == []
