"""A weak model that a target promises does not excuse a register whose latest write is on no node."""

import json

import pytest

import splitbrain as sb
from splitbrain.checkers.staleness.checker import Staleness
from splitbrain.harness.core.verdicts.write_doubts import INCOMPLETE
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


def add_event(folder, event):
    with (folder / "events.jsonl").open("a") as file:
        file.write(json.dumps({"time": 0} | event) + "\n")
    return folder


@pytest.mark.parametrize(
    "event",
    [
        {"event": "stray-load", "address": "elsewhere", "writes": 3},
        {"event": "figures", "node": "n1", "figures": {"explains_loss": True, "warning": "evicted keys"}},
        {"event": "data-discarded", "node": "n1", "says": "n1 lost its emptyDir"},
        {"event": "recreation-doubt", "says": "a job failed"},
    ],
    ids=lambda event: event["event"],
)
def test_what_puts_any_other_loss_in_doubt_does_so_for_a_lost_key(tmp_path, event):
    results = sb.check(add_event(store_register_run(tmp_path, [1, 1, 1], promised="sequential"), event)).results
    assert (results.valid, results.broken, results.incomplete) == ("unknown", [], [])


def test_keys_that_incomplete_reads_lack_are_in_doubt(tmp_path):
    event = {"event": "writes-in-doubt", "kind": INCOMPLETE, "says": "n1 was still loading"}
    results = sb.check(add_event(store_register_run(tmp_path, [1, 1, 1], promised="sequential"), event)).results
    assert results.checkers["lost-keys"]["valid"] == "unknown" and "still loading" in results.reason


def test_keys_that_could_not_be_compared_are_in_doubt(tmp_path, monkeypatch):
    def fail(*arguments):
        raise MemoryError

    folder = store_register_run(tmp_path, [2, 2, 2], promised="sequential")
    assert "lost-keys" not in sb.check(folder).results.checkers
    monkeypatch.setattr(Staleness, "check", fail)
    assert sb.check(folder).results.checkers["lost-keys"]["valid"] == "unknown"
