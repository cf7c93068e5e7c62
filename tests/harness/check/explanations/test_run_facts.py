"""What a run's events add to its results, and which anomaly the example shows."""

import json

import pytest

from splitbrain.harness.check.checking import check_run
from splitbrain.harness.check.explanations.run_facts import add_run_facts
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.verdicts.verdict import Anomaly, AtEnd, Example
from splitbrain.harness.report.summary import build_summary_parts
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.run.preflight.promised import update_promise
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results
from testkit.harness.stored_runs import write_stored_run


def check_with_events(folder, *events):
    write_stored_run(folder, 1002)
    with (folder / "events.jsonl").open("a") as file:
        file.writelines(json.dumps({"time": 0, **event}) + "\n" for event in events)
    results = check_run(folder, CheckRequest())[1]
    assert results.valid is False
    return results


def test_defect_that_the_target_saw_is_in_the_results(tmp_path):
    figures = {"warning": "ignores If-Match", "explains": "upgrade it"}
    results = check_with_events(tmp_path / "run", {"event": "figures", "node": "n1", "figures": figures})
    assert results.tested["defect"] == {"says": "n1 ignores If-Match", "hint": "upgrade it"} and results.warnings == []


@pytest.mark.parametrize(
    ("fields", "event", "warned"),
    [
        ({}, {"event": "primary-changed", "before": [], "primaries": ["n1"]}, False),
        ({}, {"event": "primary-changed", "before": ["n2"], "primaries": ["n1"]}, True),
        ({}, {"event": "unexpected-exit", "node": "n1"}, True),
        ({}, {"event": "exit-by-others", "node": "n1"}, True),
        ({}, {"event": "overrides"}, True),
        ({"tested": {"urls": ["postgres://db"]}}, {"event": "start"}, True),
        ({"coverage": {"faults": {"kill": {}}}}, {"event": "start"}, True),
        ({"example": Example("G2", (1, 2), of=2, before=1)}, {"event": "start"}, True),
        ({"example": Example("G2", (1, 2), of=2, before=2)}, {"event": "start"}, False),
        ({"coverage": {}}, {"event": "start"}, True),
    ],
)
async def test_waived_durability_is_no_excuse_in_an_undisturbed_run(tmp_path, fields, event, warned):
    events, results = [{"time": 0, **event}], Results(1, "x", False, **{"coverage": {"faults": {}}, **fields})
    setup = set_up(Plan("opensearch", workload="register", target_options={"durability": "async"}))
    await update_promise(setup, None, events.append)
    add_run_facts(results, Events(events), tmp_path)
    assert ["-o durability=request" in text for text in results.warnings] == [True] * warned


@pytest.mark.parametrize(("type_", "suffix"), [("lost-update", " (an example of lost-update)"), ("lost-write", "")])
def test_example_of_another_anomaly_than_the_lost_data_is_named(type_, suffix):
    results = Results(1, "x", False, counts={type_: 1}, anomalies=[Anomaly(type_, "why")])
    results.at_end = [AtEnd("appends", acknowledged=10, on_no_node=2)]
    parts = dict(build_summary_parts(results))
    assert "2 of 10" in parts["INVALID"] and parts["example"] == f"why{suffix}"
