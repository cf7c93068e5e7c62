"""What a run's events add to its results, and which anomaly the example shows."""

import json

import pytest

from splitbrain.harness.check.case import CheckRequest
from splitbrain.harness.check.checking import check_run
from splitbrain.harness.core.verdict import Anomaly, AtEnd
from splitbrain.harness.report.summary import build_summary_parts
from splitbrain.harness.store.results import Results
from testkit.harness.stored_runs import write_stored_run


def check_with_events(folder, *events, over_s=28):
    """Check a run whose stale read comes after half of `over_s`. Its partition begins after 5 s."""
    write_stored_run(folder, 1002, over_s)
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
    ("over_s", "loses_writes", "is_attached", "warned"),
    [(28, True, False, True), (6, True, False, False), (6, False, False, True), (6, True, True, True)],
    ids=["during a fault", "before any fault", "not about durability", "servers that may restart unseen"],
)
def test_waived_durability_does_not_excuse_a_violation_that_needed_no_fault(tmp_path, over_s, loses_writes, is_attached, warned):
    events = [{"event": "waived", "says": "a crash loses commits", "loses_writes": loses_writes}]
    events += [{"event": "overrides", "settings": []}] if is_attached else []
    assert check_with_events(tmp_path / "run", *events, over_s=over_s).warnings == ["a crash loses commits"] * warned


@pytest.mark.parametrize(("type_", "suffix"), [("lost-update", " (an example of lost-update)"), ("lost-write", "")])
def test_example_of_another_anomaly_than_the_lost_data_is_named(type_, suffix):
    results = Results(1, "x", False, counts={type_: 1}, anomalies=[Anomaly(type_, "it went wrong")])
    results.at_end = [AtEnd("appends", acknowledged=10, on_no_node=2)]
    parts = dict(build_summary_parts(results))
    assert "2 of 10" in parts["INVALID"] and parts["example"] == f"it went wrong{suffix}"
