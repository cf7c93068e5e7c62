"""Tests of setting the machine's real clock, using a fake clock, and that it is refused in containers."""

import os
import time

import pytest

from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.protocols.fault_backend import ClockChange
from splitbrain.nemeses.agent.clock import machine
from splitbrain.nemeses.agent.clock.machine import INITIAL_PID_NAMESPACE, RealClock, real_clock_mechanism, shared_clock_reason
from splitbrain.nemeses.agent.undo.ledger import Ledger
from splitbrain.nemeses.clock import Clock

pytestmark = pytest.mark.cluster

SECOND = 1_000_000_000


@pytest.fixture
def clock(monkeypatch):
    """A fake wall clock, 1000 s ahead of the monotonic one. The real clock is never set."""
    state = {"apart": 1000 * SECOND, "set": 0}

    def set_clock_difference(nanoseconds):
        state.update(apart=nanoseconds, set=state["set"] + 1)

    monkeypatch.setattr(machine, "clock_difference", lambda: state["apart"])
    monkeypatch.setattr(machine, "set_clock_difference", set_clock_difference)
    return state


@pytest.fixture
def ledger(tmp_path):
    """A function that creates ledgers for runs that share one record."""

    def make(run="r1"):
        made = Ledger()
        made.apply_record({"note": "run", "details": [run, 8.0, str(tmp_path / "record")]})
        return made

    yield make
    assert not (tmp_path / "record").exists()


def test_bumps_add_up_and_end_separately(clock, ledger):
    real_clock = RealClock(ledger())
    first = real_clock.bump("1", {"n1": {"offset_ns": 5 * SECOND}})
    assert first["in_place"] and first["nodes"]["n1"]["offset_ns"] == 5 * SECOND and clock["apart"] == 1005 * SECOND
    assert real_clock.bump("2", {"n1": {"offset_ns": -2 * SECOND}})["in_place"] and clock["apart"] == 1003 * SECOND
    assert real_clock.describe_active()
    assert real_clock.undo("1")["exercised"] and clock["apart"] == 998 * SECOND
    assert real_clock.undo("2")["in_place"] and clock["apart"] == 1000 * SECOND
    assert real_clock.describe_active() == [] and real_clock.undo("2") == {"exercised": False, "in_place": True, "nodes": {}}


@pytest.mark.parametrize("first_ends_first", [True, False])
def test_last_harness_restores_true_time(clock, ledger, first_ends_first):
    one, other = RealClock(ledger("one")), RealClock(ledger("other"))
    assert one.bump("1", {"n1": {"offset_ns": 5 * SECOND}})["in_place"]
    second = other.bump("1", {"n1": {"offset_ns": 3 * SECOND}})
    assert second["in_place"] and clock["apart"] == 1008 * SECOND and "run one" in second["nodes"]["n1"]["note"]
    ending = [(one, 3), (other, 0)] if first_ends_first else [(other, 5), (one, 0)]
    for real_clock, left in ending:
        evidence = real_clock.undo("1")
        assert evidence["exercised"] and evidence["in_place"] and clock["apart"] == (1000 + left) * SECOND, evidence


def test_a_clock_that_somebody_else_sets_back_is_not_exercised(clock, ledger):
    real_clock = RealClock(ledger())
    real_clock.bump("1", {"n1": {"offset_ns": 5 * SECOND}})
    clock["apart"] = 1000 * SECOND  # NTP was faster
    evidence = real_clock.undo("1")
    assert not evidence["exercised"] and evidence["in_place"] and clock["apart"] == 1000 * SECOND


def test_watchdog_restores_true_time_from_the_record(clock, ledger):
    RealClock(ledger()).bump("1", {"n1": {"offset_ns": 5 * SECOND}})
    assert ledger().undo() == [] and clock["apart"] == 1000 * SECOND


def test_only_a_uniform_bump_is_accepted(clock, ledger):
    real_clock = RealClock(ledger())
    for requests in ({"n1": {"rate": 1.5}}, {"n1": {"strobe_ns": 5}}, {"n1": {"offset_ns": 1}, "n2": {"offset_ns": 2}}):
        assert "only be bumped" in real_clock.bump("1", requests)["why"]
    assert clock["set"] == 0 and real_clock.fault_ids == []


def test_containers_are_detected_by_marker_files_and_namespace(tmp_path):
    assert "cannot detect whether it is a container" in shared_clock_reason(str(tmp_path))
    (tmp_path / ".dockerenv").touch()
    assert "(/.dockerenv)" in shared_clock_reason(str(tmp_path))
    ours = os.stat("/proc/self/ns/pid").st_ino == INITIAL_PID_NAMESPACE
    marked = any(os.path.exists(marker) for marker in machine.CONTAINER_MARKERS)
    found = real_clock_mechanism()
    assert found["works"] or "container" in found["why"] or "CAP_SYS_TIME" in found["why"]
    assert not (found["works"] and (marked or not ours))


def test_clock_difference_is_accurate():
    assert abs(machine.clock_difference() - (time.time_ns() - time.monotonic_ns())) < SECOND // 100


async def test_real_parameter_requests_the_real_clock_for_bumps_only():
    requests = []

    class Plane:
        async def skew(self, token, clocks):
            requests.append(clocks)
            return {"in_place": True, "nodes": {"n1": {"pids": [], "in_place": True}}}

    params = {**Clock.params, "offset": 2.0}
    await Clock().inject(Plane(), "1", ["n1"], {**params, "real": True}, None)
    assert requests == [{"n1": ClockChange(offset_ns=2 * SECOND, real=True)}]
    outcome = await Clock().inject(Plane(), "1", ["n1"], {**params, "real": True, "shape": "drift"}, None)
    assert outcome.result == "failed" and "only be bumped" in outcome.why and len(requests) == 1
    assert not ClockChange().real and Mechanism("clock:real").works
