"""The phases of a load, and the ways in which it ends early."""

import asyncio

import pytest

from splitbrain.harness.core.events.faults import TracerLost
from splitbrain.harness.core.events.run import Warned
from splitbrain.harness.core.op import INVOKE, NEMESIS, OK, Op
from splitbrain.harness.run.load.phases import LoadStop, Phases
from splitbrain.harness.run.recovery.heal_worker import AWAIT_RECOVERY, HEAL_ALL
from splitbrain.harness.store.events import EventLog


@pytest.fixture
def events(tmp_path):
    return EventLog(tmp_path / "events.jsonl")


def make_stop(events, phase, is_single_failure=False):
    phases = Phases(events)
    phases.enter(phase)
    return LoadStop(phases, events, print, is_single_failure)


def count_caps(events):
    return sum(event["event"] == "capped" for event in events.log.for_users())


def test_a_timer_that_comes_late_cannot_go_back_to_the_fault_phase(events):
    phases = Phases(events)
    for phase in ("healthy", "heal", "fault", "heal"):
        phases.enter(phase)
    assert [event["phase"] for event in events.log.for_users() if event["event"] == "phase"] == ["healthy", "heal"]


def test_only_the_final_heal_moves_the_phases_on(events):
    phases, seen = Phases(events), []
    steps = [(f"{NEMESIS}:0", INVOKE, HEAL_ALL), (NEMESIS, INVOKE, HEAL_ALL), (NEMESIS, OK, HEAL_ALL), (NEMESIS, INVOKE, AWAIT_RECOVERY)]
    for process, kind, step in steps:
        phases.follow_heal(Op(0, 0, process, kind, "heal", step["value"]), has_recovery_ended=False)
        seen.append(phases.current)
    phases.follow_heal(Op(0, 0, NEMESIS, OK, "heal", AWAIT_RECOVERY["value"]), has_recovery_ended=True)
    assert [*seen, phases.current] == ["", "heal", "heal", "recover", "settle"]


@pytest.mark.parametrize(
    ("phase", "is_single_failure", "is_ended", "caps"), [("fault", False, True, 1), ("fault", True, True, 0), ("heal", False, False, 0)]
)
def test_ending_the_faults_is_recorded_once_and_only_if_some_are_left(events, phase, is_single_failure, is_ended, caps):
    stop = make_stop(events, phase, is_single_failure)
    stop.end_faults("n1 is broken")
    stop.end_faults("n2 is broken")
    assert (stop.event.is_set(), count_caps(events)) == (is_ended, caps)


@pytest.mark.parametrize(("phase", "caps"), [("fault", 1), ("settle", 0)])
async def test_the_cap_on_traffic_ends_the_load_in_any_phase(events, phase, caps):
    stop, reached = make_stop(events, phase), asyncio.Event()
    reached.set()
    await stop.stop_at_cap(reached, 10.0)
    assert stop.event.is_set() and count_caps(events) == caps


def test_the_load_ends_with_the_tracer(events):
    stop = make_stop(events, "fault")
    stop.on_event(Warned(""))
    assert not stop.event.is_set()
    stop.on_event(TracerLost(""))
    assert stop.event.is_set()
