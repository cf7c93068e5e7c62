"""Which rows that were played beside others are played again, and what still counts of their first try."""

import os
import signal
from pathlib import Path

import pytest

from splitbrain.harness.cli.main import main
from splitbrain.harness.core.verdicts.fault_costs import LOSS_NOT_ACCEPTED, FaultCost, Outage
from splitbrain.harness.core.verdicts.verdict import Anomaly, Reason
from splitbrain.harness.experiments.assessment import room, side_by_side
from splitbrain.harness.store.results import Results
from testkit.harness.decisions import add_rulings
from tests.harness.experiments.assessment import imitated_assessment, imitated_lanes
from tests.harness.experiments.assessment.imitated_assessment import ALONE, BROKEN, COPY, LOSS, ROWS, read_results
from tests.harness.experiments.assessment.imitated_lanes import SECOND, THREE, list_runs

project, lanes = imitated_assessment.project, imitated_lanes.lanes
OVERLOAD = {"time": 9 * SECOND, "event": "overloaded", "since": 5 * SECOND, "lacks": "CPU"}
STALL = {"time": 9 * SECOND, "event": "stalled", "since": 7 * SECOND}
SETTLE = {"time": 4 * SECOND, "event": "phase", "phase": "settle"}
CRASH = {"valid": False, "counts": {"unexpected-exit": 1}, "broken": ["unexpected-exit"]}
STUCK = {**BROKEN, "anomalies": [Anomaly("not-recovered", "n1 never served again", witness={"line": "no base backup"})]}
TOO_LONG = {"valid": False, "counts": {"outage-too-long": 1}, "broken": ["outage-too-long"]}


@pytest.mark.costly
@pytest.mark.parametrize(
    ("first_try", "events"),
    [
        (BROKEN, [OVERLOAD]),
        pytest.param(BROKEN, [SETTLE, OVERLOAD], marks=pytest.mark.costly),
        (BROKEN, [STALL]),
        (TOO_LONG, []),
        (None, []),
        ({}, [OVERLOAD]),
    ],
)
def test_a_figure_or_a_timeout_counts_only_as_played_alone(lanes, first_try, events):
    lanes.first_try, lanes.events = {"primary-kill": first_try}, {"primary-kill": events}
    assert main(["run", *THREE]) == 0
    _, again = list_runs("primary-kill")
    assert (again["is_in_lane"], again["copies"]) == (False, 1)
    assert [row["valid"] for row in read_results()["assessment"]] == [True] * len(ROWS)
    assert any("set aside" in note for note in read_results()["notes"]) == (first_try is not None)


@pytest.mark.costly
@pytest.mark.parametrize(("bound", "code", "runs"), [("max_outage = 1", 0, 2), ("max_count = 1", 1, 1)])
def test_load_can_excuse_the_outage_of_an_accepted_loss_but_not_its_size(lanes, bound, code, runs):
    Path("accepted.toml").write_text(f'accept."lost-write: primary-kill in shop_n" = {{ reason = "known", {bound} }}')
    lanes.first_try = {"primary-kill": LOSS}
    assert (main(["run", *THREE, "--accept", "accepted.toml"]), len(list_runs("primary-kill"))) == (code, runs)


@pytest.mark.costly
def test_a_finding_that_recurs_alone_stands(lanes):
    lanes.outcomes, lanes.events = {"primary-kill": BROKEN}, {"primary-kill": [OVERLOAD]}
    assert main(["run", *THREE]) == 1
    assert len(list_runs("primary-kill")) == 2


@pytest.mark.costly
@pytest.mark.parametrize(
    "first_try",
    [
        pytest.param(LOSS, marks=pytest.mark.costly),
        {**LOSS, "reasons": [Reason(LOSS_NOT_ACCEPTED, "it exceeds --max-loss")]},
        CRASH,
        STUCK,
        {"valid": False, "counts": {"nonlinearizable": 1}, "broken": ["nonlinearizable"]},
    ],
)
def test_what_load_cannot_explain_stands_without_a_second_try(lanes, first_try):
    lanes.first_try, lanes.events = {"primary-kill": first_try}, {"primary-kill": [OVERLOAD]}
    assert (main(["run", *THREE]), len(list_runs("primary-kill"))) == (1, 1)


@pytest.mark.costly
@pytest.mark.parametrize(
    ("second_try", "broken"), [({}, {"unexpected-exit"}), pytest.param(LOSS, {"unexpected-exit", "lost-write"}, marks=pytest.mark.costly)]
)
def test_a_crash_stands_in_a_row_that_is_played_again_for_its_timeout(lanes, capfd, second_try, broken):
    lanes.first_try = {"primary-kill": {"valid": False, "broken": ["unexpected-exit", "not-recovered"]}}
    lanes.events, lanes.outcomes = {"primary-kill": [OVERLOAD]}, {"primary-kill": second_try}
    assert (main(["run", *THREE]), len(list_runs("primary-kill"))) == (1, 2)
    assert set(read_results()["broken"]) == broken
    printed = capfd.readouterr()
    assert "crashes in 1 of 6 failures" in " ".join(printed.out.split()) or second_try
    assert "(first try)" in printed.out and "(first try): invalid" in printed.err


@pytest.mark.costly
def test_a_timeout_without_an_overload_stands_beside_an_excused_figure(lanes):
    lanes.first_try = {"primary-kill": {"valid": False, "broken": ["outage-too-long", "not-recovered"]}}
    assert (main(["run", *THREE]), read_results()["broken"]) == (1, ["not-recovered"])


@pytest.mark.parametrize(
    "end_lane", [pytest.param(lambda: os.kill(os.getpid(), signal.SIGKILL), marks=pytest.mark.costly), lambda: 1 / 0], ids=["killed", "bug"]
)
def test_what_the_run_of_a_dead_lane_has_seen_stands(lanes, monkeypatch, end_lane):
    monkeypatch.setattr(side_by_side, "check_path", lambda path, _: add_rulings(Results(1, str(path), **CRASH)))
    lanes.during = {"primary-kill": end_lane}
    assert (main(["run", *THREE]), len(list_runs("primary-kill"))) == (1, 2)


@pytest.mark.costly
@pytest.mark.parametrize(("since_s", "until_s", "runs"), [(20, 24, 1), (20, 32, 2), (8, 12, 2)], ids=["short", "long", "in the failure"])
def test_a_failed_wait_for_recovery_is_repeated_only_if_an_overload_can_explain_it(lanes, since_s, until_s, runs):
    wait = [
        {"time": 10 * SECOND, "event": "phase", "phase": "recover"},
        OVERLOAD | {"since": since_s * SECOND, "time": until_s * SECOND},
        {"time": 40 * SECOND, "event": "not-recovered", "node": "n1", "waited_s": 30, "says": "n1 did not recover"},
        SETTLE | {"time": 41 * SECOND},
    ]
    lanes.first_try, lanes.events = {"primary-kill": BROKEN}, {"primary-kill": wait}
    assert (main(["run", *THREE]), len(list_runs("primary-kill"))) == (int(runs == 1), runs)


@pytest.mark.costly
def test_a_valid_row_is_repeated_after_an_overload_between_its_outage_and_its_recovery(lanes):
    cost = FaultCost("n1 killed", [1], 5.0, 10.0, writes=Outage(5.0, 12.0, 7.0, 0.1), rejoined_s=6.0)
    events = [OVERLOAD | {"since": 20 * SECOND, "time": 24 * SECOND}, SETTLE | {"time": 32 * SECOND}]
    lanes.first_try, lanes.events = {"primary-kill": {"availability": [cost]}}, {"primary-kill": events}
    assert (main(["run", *THREE]), len(list_runs("primary-kill"))) == (0, 2)


@pytest.mark.costly
def test_load_after_the_recovery_costs_a_valid_row_no_repetition(lanes):
    lanes.events = {"primary-kill": [SETTLE, OVERLOAD]}
    assert (main(["run", *THREE]), len(list_runs("primary-kill"))) == (0, 1)


@pytest.mark.costly
def test_a_row_that_overloads_the_machine_beside_an_idle_copy_is_not_played_again(lanes, monkeypatch):
    monkeypatch.setattr(room.RoomMeter, "estimate_room", lambda *_: room.Room(2, row_busy=0.95))
    lanes.applicable.add("reboot")  # the other copy is kept for it
    lanes.company, lanes.events = 0, {"power-cut": [OVERLOAD]}
    assert main(["run", *COPY, *ALONE]) == 0
    assert [(run["is_in_lane"], run["copies"]) for run in list_runs("power-cut")] == [(True, 2)]


@pytest.mark.costly
def test_an_idle_copy_may_have_overloaded_a_row_that_restarts_little(lanes, monkeypatch):
    monkeypatch.setattr(room.RoomMeter, "estimate_room", lambda *_: room.Room(2, row_busy=0.95))
    lanes.company, lanes.events = 0, {ROWS[2]: [OVERLOAD]}
    assert main(["run", *COPY, *ALONE]) == 0
    assert [run["is_in_lane"] for run in list_runs(ROWS[2])] == [True, False]
