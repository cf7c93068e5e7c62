"""Rows on several copies at once: who gets which row, and how the lanes end."""

import contextlib
import json
import multiprocessing
import os
import signal
import time
from functools import partial
from pathlib import Path

import pytest

from splitbrain.harness.cli.main import main
from splitbrain.harness.clusters.docker.copies.isolation import subnet_ties
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.copies import FixedSubnets
from splitbrain.harness.core.records.addressing import Addressing
from splitbrain.harness.experiments import copy_series
from splitbrain.harness.experiments.assessment import admission, lane_state, order, player, room, side_by_side
from splitbrain.harness.run.preparation import addressing
from splitbrain.harness.store.assessment import Part
from tests.harness.experiments.assessment import imitated_assessment, imitated_lanes
from tests.harness.experiments.assessment.imitated_assessment import ALONE, BROKEN, COPY, LOSS, ROWS, RUNNING, read_omissions, read_results
from tests.harness.experiments.assessment.imitated_lanes import SECOND, THREE, await_condition, list_copies, list_runs, read_journal, record

project, lanes = imitated_assessment.project, imitated_lanes.lanes
GB = 1 << 30


@pytest.fixture
def movable(project, monkeypatch):
    """Let `new-address` apply too."""
    project.applicable.add("new-address")
    monkeypatch.setattr(addressing, "_describe_servers", lambda *_, **__: Addressing(has_callers=True))


def hang():
    time.sleep(60)


@pytest.mark.costly
def test_each_row_is_played_once_and_shown_in_its_place(lanes, capfd):
    lanes.outcomes = {"primary-kill": LOSS}
    assert main(["run", *THREE]) == 1
    assert sorted(run["failure"] for run in read_journal("run")) == sorted(ROWS)
    assert list_runs(ROWS[1])[0]["copy"] != list_runs(ROWS[2])[0]["copy"]
    assert max(run["copies"] for run in read_journal("run")) <= 3
    rows = read_results()["assessment"]
    assert [(row["failure"], row["lost"]) for row in rows] == [(name, 7 if name == "primary-kill" else 0) for name in ROWS]
    progress = capfd.readouterr().err
    assert all(progress.count(f"{row['says']}: ") == 1 for row in rows)


@pytest.mark.costly
@pytest.mark.parametrize("jobs", ["1", "2"])
def test_a_copy_with_another_primary_goes_only_to_a_row_in_sequence(lanes, monkeypatch, jobs):
    heir, lanes.company = "restart-while-away", 0
    lanes.applicable.add(heir)
    monkeypatch.setattr(player, "list_fixed_primaries", lambda _: ["another"] if len(read_journal("run")) > 1 else [])
    main(["run", *COPY, *ALONE, "--jobs", jobs])
    runs = read_journal("run")[1:]
    assert sorted(run["failure"] for run in runs) == sorted([*ROWS[1:], heir])
    others = [run["copy"] for run in runs if run["failure"] != heir]
    assert len(set(others)) == len(others) and list_runs(heir)[0]["copy"] in others


@pytest.mark.costly
@pytest.mark.parametrize("outcome", [{}, BROKEN])
def test_no_row_follows_on_a_broken_copy_and_the_episodes_get_a_sound_one(lanes, outcome):
    lanes.outcomes = {ROWS[1]: {"broken_containers": {"web": "it has exited"}}} if outcome else {}
    main(["run", *COPY, "--jobs", "2"])
    first, (episodes,) = list_runs(ROWS[1])[0]["copy"], list_runs("")
    assert (episodes["is_in_lane"], episodes["copies"], episodes["copy"] == first) == (False, 1, not outcome)
    if outcome:
        assert [run["failure"] for run in read_journal("run") if run["copy"] == first] == ROWS[:2]


def outlast_others():
    """Wait until the other lane has been told that there is no further row for it."""
    await_condition(lambda: read_journal("dismissal"))


@pytest.mark.costly
@pytest.mark.parametrize("jobs", ["1", "2"])
def test_a_new_address_follows_the_power_cut_on_its_copy(lanes, movable, monkeypatch, jobs):
    send = side_by_side.Lane.send

    def send_and_record(lane, order):
        send(lane, order)
        if order is None:
            record("dismissal")

    monkeypatch.setattr(side_by_side.Lane, "send", send_and_record)
    lanes.company = 0
    if jobs != "1":  # the other lane runs out of rows meanwhile
        lanes.during = {
            ROWS[1]: lambda: await_condition(lambda: list_runs("power-cut")),
            "power-cut": outlast_others,
        }
    main(["run", *COPY, *ALONE, "--jobs", jobs])
    (move,) = list_runs("new-address")
    assert [run["failure"] for run in read_journal("run") if run["copy"] == move["copy"]][-2:] == ["power-cut", "new-address"]
    assert len(read_journal("copy")) == int(jobs)


@pytest.mark.costly
def test_a_new_address_gets_another_copy_if_the_power_cut_has_broken_its_own(lanes, movable):
    lanes.outcomes = {"power-cut": BROKEN}
    assert main(["run", *COPY, *ALONE, "--jobs", "2"]) == 1
    (cut,), (move,) = list_runs("power-cut"), list_runs("new-address")
    assert cut["copy"] != move["copy"]
    assert cut["copy"] == read_journal("copy")[1]["id"]  # so it did not run beside the start of that copy
    assert read_journal("run").index(cut) < read_journal("run").index(list_runs(ROWS[2])[0])


@pytest.mark.parametrize(("service", "is_sequel"), [("db", True), ("queue", False)])
def test_a_new_address_follows_only_the_power_cut_of_its_own_service(service, is_sequel):
    assert order.is_sequel(Part(service, "new-address", ""), Part("db", "power-cut", "")) == is_sequel


@pytest.mark.costly
def test_a_lane_that_is_killed_loses_neither_its_row_nor_its_copy(lanes):
    lanes.during = {"primary-kill": lambda: os.kill(os.getpid(), signal.SIGKILL)}
    assert (main(["run", *THREE]), len(read_results()["assessment"])) == (0, len(ROWS))
    (orphan,) = read_journal("orphan")
    assert "primary-kill" in orphan["unfinished"]


@pytest.mark.costly
def test_a_bug_in_a_lane_leaves_its_row_to_the_command(lanes):
    lanes.during = {"primary-kill": lambda: 1 / 0}
    assert (main(["run", *THREE]), len(read_results()["assessment"])) == (0, len(ROWS))
    assert not read_journal("orphan")


def refuse_start():
    raise SetupError("the disk is full")


@pytest.mark.costly
@pytest.mark.parametrize(("change", "why"), [({"start_twin": refuse_start}, "disk is full"), ({"twin_devices": {}}, "loop devices")])
def test_the_rows_stay_on_the_first_copy_if_another_is_no_equal(lanes, monkeypatch, capfd, change, why):
    def stop_and_record(period, reason, stop=side_by_side.SideBySide._stop_starting):
        stop(period, reason)
        record("refusal")

    monkeypatch.setattr(side_by_side.SideBySide, "_stop_starting", stop_and_record)
    vars(lanes).update(change, company=0)
    lanes.during = {ROWS[1]: lambda: await_condition(lambda: read_journal("refusal"))}  # or the rows might end before it is told
    assert main(["run", *THREE]) == 0
    assert [run["copy"] for run in read_journal("run")] == [read_journal("copy")[0]["id"]] * len(ROWS)
    assert why in capfd.readouterr().err


@pytest.mark.costly
def test_only_further_copies_leave_a_fixed_subnet(lanes, monkeypatch):
    monkeypatch.setattr(subnet_ties, "find_subnet_tie", lambda *_: "")
    lanes.fixed_subnets = FixedSubnets(("10.9.0.0/24",))
    assert main(["run", *THREE]) == 0
    assert {(copy["is_twin"], copy["moves_subnets"]) for copy in read_journal("copy")} == {(False, False), (True, True)}


@pytest.mark.costly
def test_a_copy_that_would_come_too_late_is_not_waited_for(lanes):
    lanes.start_twin, lanes.company, began = hang, 0, time.monotonic()
    lanes.during = {ROWS[1]: lambda: await_condition(lambda: len(list_copies()) >= 2)}
    assert main(["run", *THREE]) == 0
    assert time.monotonic() - began < 50 and not read_journal("orphan")


@pytest.mark.costly
def test_a_lane_that_misses_its_interruption_still_leaves(lanes):
    def start_deafly():
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        signal.alarm(20)  # or it might wait for an order for ever
        with contextlib.suppress(KeyboardInterrupt):  # as Python does in a finalizer
            record("starting")
            hang()

    lanes.start_twin, lanes.company = start_deafly, 0
    lanes.during = {ROWS[1]: lambda: await_condition(lambda: read_journal("starting"))}
    assert main(["run", *THREE]) == 0
    assert not read_journal("orphan")


def test_stop_on_anomaly_lets_the_running_rows_end_and_begins_no_other(lanes):
    lanes.outcomes = {ROWS[2]: LOSS}
    lanes.during = {ROWS[1]: lambda: await_condition(lambda: len(list_copies()) == 1 and list_runs(ROWS[2]))}
    assert main(["run", *COPY, *ALONE, "--jobs", "2", "--stop-on-anomaly"]) == 1
    assert ([row["failure"] for row in read_results()["assessment"]], list(read_omissions())) == (ROWS[:3], ROWS[3:])


@pytest.mark.costly
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL])
def test_the_end_of_the_command_ends_all_lanes_and_their_copies(lanes, number):
    def run_command():
        lanes.command = os.getpid()
        signal.signal(signal.SIGINT, signal.default_int_handler)
        os._exit(main(["run", *THREE]))

    lanes.during = dict.fromkeys(ROWS, hang)
    command = multiprocessing.get_context("fork").Process(target=run_command)
    command.start()
    await_condition(lambda: len(read_journal("run")) == 4)
    assert len(list_copies()) == 3
    os.kill(command.pid, number)
    command.join()
    await_condition(lambda: not list_copies())
    assert not read_journal("orphan")
    if number != signal.SIGKILL:
        assert (command.exitcode, read_results()["valid"], list(read_omissions())) == (130, "unknown", ROWS[1:])


def test_an_error_of_the_command_ends_all_lanes(lanes, monkeypatch):
    def fail(*_):
        raise SetupError("the store cannot be written")

    lanes.during = {ROWS[1]: hang}
    monkeypatch.setattr(side_by_side, "explain_disturbance", fail)
    assert main(["run", *THREE]) == 2
    assert not read_journal("orphan")


def test_a_violation_that_a_lane_reports_after_an_error_of_the_command_counts(lanes, monkeypatch):
    def fail_once(*_):
        monkeypatch.setattr(side_by_side, "explain_disturbance", lambda *_: "")
        raise SetupError("unforeseen")

    def outlast_interruption():
        with contextlib.suppress(KeyboardInterrupt):
            record("waiting")
            hang()

    lanes.during = dict.fromkeys(ROWS, lambda: await_condition(lambda: read_journal("waiting"))) | {ROWS[1]: outlast_interruption}
    lanes.outcomes, lanes.company = {ROWS[1]: LOSS}, 0
    monkeypatch.setattr(side_by_side, "explain_disturbance", fail_once)
    assert main(["run", *THREE]) == 1


@pytest.mark.costly
@pytest.mark.parametrize(
    ("words", "subnets", "why"),
    [
        (["--jobs", "1"], None, ""),
        (["--keep"], None, "--keep"),
        (["--jobs", "3"], FixedSubnets(("10.9.0.0/24",), tie="etcd names 10.9.0.2"), "10.9.0.2"),
    ],
)
def test_what_forces_one_row_at_a_time(lanes, monkeypatch, capfd, words, subnets, why):
    monkeypatch.setattr(room.RoomMeter, "_count_fitting_copies", lambda _: 3)
    lanes.fixed_subnets = subnets
    assert main(["run", *COPY, *ALONE, *words]) == 0
    assert not any(run["is_in_lane"] for run in read_journal("run"))
    assert why in capfd.readouterr().err


@pytest.mark.costly
@pytest.mark.parametrize("is_measurable", [True, False])
def test_the_measured_room_counts_only_on_the_machine_of_the_engine(lanes, monkeypatch, is_measurable):
    monkeypatch.setattr(room.RoomMeter, "_count_fitting_copies", lambda _: 2)
    monkeypatch.setattr(copy_series, "is_engine_measurable", lambda: is_measurable)
    assert main(["run", *COPY, *ALONE]) == 0
    assert len(read_journal("copy")) == (2 if is_measurable else 1)


@pytest.mark.costly
def test_starts_and_rows_take_turns_on_a_small_machine(lanes, monkeypatch):
    def start_twin():
        record("start", rows=len(list(Path().glob("playing.*"))))
        Path("starting").touch()
        time.sleep(0.2)
        Path("starting").unlink()

    def play(failure):
        others = [path.name.partition(".")[2] for path in Path().glob("playing.*")]
        record("row", failure=failure, others=others, is_disturbed=Path("starting").exists())
        Path(f"playing.{failure}").touch()
        time.sleep(0.1)
        Path(f"playing.{failure}").unlink()

    monkeypatch.setattr(room.RoomMeter, "estimate_room", lambda *_: room.Room(2, row_busy=0.95))
    lanes.start_twin, lanes.during = start_twin, {failure: partial(play, failure) for failure in ROWS}
    lanes.company, lanes.outcomes[ROWS[2]] = 0, BROKEN
    assert main(["run", *COPY, *ALONE]) == 1
    assert {start["rows"] for start in read_journal("start")} == {0}
    assert [row["is_disturbed"] for row in read_journal("row")] == [False] * (len(ROWS) - 1)
    groups = [{row["failure"], *row["others"]} for row in read_journal("row")]
    assert [group for group in groups if "power-cut" in group] == [{"power-cut"}]


@pytest.mark.costly
def test_a_restart_of_the_project_keeps_its_room_only_until_its_nodes_are_started(lanes, monkeypatch):
    def cut_power():
        time.sleep(0.3)
        before = len(read_journal("run"))
        (run,) = Path().glob("store/2*/parts/*power-cut*")
        (run / "events.jsonl").write_text(json.dumps({"time": SECOND, "event": "rejoining", "nodes": ["n1"], "of": 1}) + "\n")
        await_condition(lambda: len(read_journal("run")) > before)
        record("restart", last=read_journal("run")[before - 1]["failure"])

    monkeypatch.setattr(room.RoomMeter, "estimate_room", lambda *_: room.Room(2, row_busy=0.6))
    monkeypatch.setattr(room.WorkMeter, "measure", lambda _: (1.0, 0.0))
    for module in (admission, lane_state):
        monkeypatch.setattr(module, "SHOWN_AFTER_S", 0.05)
    monkeypatch.setattr(side_by_side, "choose_row_of_lane", lambda rows, *_: max(rows, key=order.restarts_project))
    lanes.company, lanes.during = 0, {"power-cut": cut_power}
    assert main(["run", *COPY, *ALONE]) == 0
    assert [entry["last"] for entry in read_journal("restart")] == ["power-cut"]


def test_a_running_project_gets_one_row_at_a_time_on_any_machine(project, monkeypatch):
    monkeypatch.setattr(room.RoomMeter, "_count_fitting_copies", lambda _: 4)
    assert main(["run", *RUNNING, *ALONE]) == 0
    assert imitated_assessment.list_played(project) == ROWS[:-2]


@pytest.mark.parametrize("words", [[*RUNNING, "--jobs", "2"], [*COPY, "--jobs", "0"], [*COPY, "--time-limit", "5", "--jobs", "2"]])
def test_jobs_that_make_no_sense_are_refused_before_any_start(project, words):
    assert (main(["run", *words]), project.started) == (254, 0)


@pytest.mark.parametrize(
    ("busy", "before_gb", "now_gb", "copies"),
    [(0.05, 24, 23, 4), (0.4, 24, 23, 4), (0.5, 24, 23, 1), (0.05, 8, 4, 1), (0.05, 8, 6, 2), (0.0, 1, 0.1, 1)],
)
def test_how_many_copies_fit(busy, before_gb, now_gb, copies):
    assert room.count_fitting_copies(busy, [64 * GB, before_gb * GB], [63 * GB, now_gb * GB]) == copies
