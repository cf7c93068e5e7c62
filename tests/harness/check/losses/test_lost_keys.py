"""A weak model that a target promises does not excuse a register whose latest write is on no node."""

import pytest

import splitbrain as sb
from splitbrain.harness.report.summary import describe_headline
from testkit.checkers.histories_availability import NODES, SimulatedRun


def store_run(folder, final_values, **plan):
    """Two clients write 1 and then 2 to a key. Others read it at the end, one on each node."""
    run = SimulatedRun()
    for value in (1, 2):
        run.add_call(value, value + 0.1, value, "write", {"key": "k", "value": value}, "n1")
    for process, (node, value) in enumerate(zip(NODES, final_values, strict=True), 10):
        run.add_call(33.1, 33.2, process, "read", {"key": "k", "value": None}, node, result={"key": "k", "value": value})
    return run.store_as("register", folder / "run", **plan)


@pytest.mark.parametrize("model", ["sequential", "causal"])
def test_the_loss_fails_although_the_model_holds(tmp_path, model):
    results = sb.check(store_run(tmp_path, [1, 1, 1], promised=model)).results
    assert (results.valid, results.broken, results.incomplete) == (False, ["lost-write"], [])
    assert "lost" in describe_headline(results)[1]


@pytest.mark.parametrize("final_values", [[2, 2, 2], [2, 1, 1]])
def test_a_write_that_some_node_has_is_not_lost(tmp_path, final_values):
    assert sb.check(store_run(tmp_path, final_values, promised="sequential")).results.broken == []


def test_a_model_of_the_users_choice_may_order_the_writes_otherwise(tmp_path):
    assert sb.check(store_run(tmp_path / "run", [1, 1, 1], consistency="sequential")).results.broken == []
    assert sb.check(store_run(tmp_path / "check", [1, 1, 1], promised="causal"), consistency="sequential").results.broken == []
