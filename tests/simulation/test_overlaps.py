"""A line that waits for another fault to begin overlaps it, or the run says that it did not."""

import tomllib

import pytest

from splitbrain.harness.check.timeline.intervals import fault_intervals, list_turns
from splitbrain.harness.history.read import read_history
from testkit.simulation.running import play, run
from testkit.simulation.stores import Store

ROLL = {"name": "roll", "at": 1, "fault": "rolling", "target": "all", "pause": 2}
CUT = {"name": "cut", "fault": "partition", "target": "n3", "for": 1}


def read_faults(played):
    return {fault.kind: fault for fault in fault_intervals(read_history(played.folder / "history.jsonl"))}


def list_codes(played):
    return [reason.code for reason in played.results.reasons]


@pytest.mark.parametrize(("condition", "turn"), [("roll begins", 0), ("roll stops n2", 1)])
def test_a_cut_comes_while_a_node_of_a_rolling_restart_is_down(tmp_path, condition, turn):
    played = play(tmp_path, Store(), [ROLL, {**CUT, "when": condition}], None)
    faults = read_faults(played)
    down = list_turns(faults["rolling"])[turn]
    assert down.start <= faults["partition"].certain[0] < down.end
    assert played.results.valid is True
    assert played.results.coverage["faults"]["partition"]["asked"] == 1


def test_the_recorded_schedule_repeats_the_overlap(tmp_path):
    played = play(tmp_path / "first", Store(), [ROLL, {**CUT, "when": "roll begins"}], None)
    faults = read_faults(run(tmp_path / "again", Store(), "--schedule", str(played.folder / "schedule.toml")))
    assert faults["rolling"].start <= faults["partition"].start < list_turns(faults["rolling"])[0].end


def test_a_line_that_waits_for_the_end_follows(tmp_path):
    played = play(tmp_path, Store(), [ROLL, {**CUT, "when": "roll ends"}], None)
    faults = read_faults(played)
    assert faults["partition"].start >= faults["rolling"].end
    assert played.results.valid is True


def test_a_selector_knows_the_nodes_of_a_line_that_is_under_way(tmp_path):
    lines = [{**ROLL, "target": ["n1", "n2"]}, {**CUT, "when": "roll begins", "target": "others of roll"}]
    assert read_faults(play(tmp_path, Store(), lines, None))["partition"].value["nodes"] == ["n3"]


@pytest.mark.parametrize(
    ("first", "timing"),
    [
        (ROLL, {"when": "roll begins", "after": 20}),
        ({**ROLL, "pause": 8}, {"when": "roll stops n2", "after": 4}),
        ({**ROLL, "fault": "kill", "target": "n2", "pause": None, "until": "ops acknowledged > 3"}, {"when": "roll begins", "after": 4}),
    ],
)
def test_a_run_that_missed_its_overlap_does_not_pass(tmp_path, first, timing):
    lines = [{key: value for key, value in first.items() if value is not None}, {**CUT, **timing}]
    played = play(tmp_path, Store(), lines, None)
    assert (played.results.valid, list_codes(played)) == ("unknown", ["overlap-missed"])


@pytest.mark.parametrize("timing", [{"when": "down begins", "after": 3}, {"when": ["down begins", "down done"], "after": 0.9, "times": 1}])
def test_a_schedule_may_put_a_line_after_the_fault_for_which_it_waits(tmp_path, timing):
    down = {"name": "down", "at": 1, "fault": "kill", "target": "n2", "for": 1, "until": "ops acknowledged > 3"}
    assert play(tmp_path, Store(), [down, {**CUT, **timing}], None).results.valid is True


def test_a_node_that_is_slow_to_return_is_the_first_reason_and_has_a_row(tmp_path):
    later = {"when": "roll ends", "fault": "clock", "target": "n2", "offset": "-30s", "for": 1}
    played = play(tmp_path, Store(), [{**ROLL, "target": ["n2", "n3"], "limit": 0.2}, {**CUT, "when": "roll begins"}, later], 8)
    first = played.results.reasons[0]
    assert played.results.valid == "unknown"
    assert "rolling" in first.headline and "n2 was not serving" in first.detail and 'limit = "0.6s"' in first.hint
    assert "doctor" not in played.printed
    assert any("roll" in row.names for row in played.results.availability)
    recorded = tomllib.loads((played.folder / "schedule.toml").read_text())["line"]
    assert [line["fault"] for line in recorded] == ["rolling", "partition"]
