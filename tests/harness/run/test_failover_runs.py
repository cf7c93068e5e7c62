"""Runs against a system that fails over: when faults end, when nodes rejoin, and whom `primary` selects."""

import pytest

from splitbrain.harness.core.decisions import readiness
from tests.harness.run.failing_over import FailingOver, run_schedule

CUT = '[[line]]\nname = "cut"\nat = "0s"\nfault = "partition"\ntarget = "primary"\n'


def measure_rejoins(fault, events):
    rejoined = [event for event in events if event["event"] == "rejoined" and event["of"] == fault.invoked]
    return {event["node"]: (event["time"] - fault.end) / 1e9 for event in rejoined}


def test_wait_for_recovery_is_no_part_of_the_fault(tmp_path, monkeypatch):
    class Rewinding(FailingOver):
        ready_s, steps_down_s = 1.5, 0.2

    monkeypatch.setattr(readiness, "ANNOUNCE_AFTER_S", 0.2, raising=False)
    monkeypatch.setattr(readiness, "ANNOUNCE_EVERY_S", 0.1)
    [fault], events = run_schedule(tmp_path, Rewinding, CUT)
    assert fault.end - fault.start < 1.2e9
    assert [event["phase"] for event in events if "phase" in event] == ["healthy", "fault", "heal", "recover", "settle", "final"]
    [awaited] = [event["says"] for event in events if event["event"] == "awaiting"]
    assert awaited.startswith("waiting for n1 (") and awaited.endswith("10 s): it is rewinding")
    rejoins = measure_rejoins(fault, events)
    assert max(rejoins["n2"], rejoins["n3"]) < 1 < rejoins["n1"] < 2.5


def test_deposed_primary_rejoins_only_when_it_steps_down(tmp_path):
    class Stubborn(FailingOver):
        steps_down_s = 0.7

    [fault], events = run_schedule(tmp_path, Stubborn, CUT, time_limit=1)
    rejoins = measure_rejoins(fault, events)
    assert rejoins["n2"] < 0.6 < rejoins["n1"]


@pytest.mark.slow
@pytest.mark.parametrize("ending", ["steps down", "keeps its claim", "poll fails"])
def test_a_rejoin_just_before_the_end_is_seen(tmp_path, ending):
    class LastMoment(FailingOver):
        async def primaries(self, site):
            if site.plane.cut_at is None:
                return ["n1"]
            is_ending = '"final"' in (tmp_path / "events.jsonl").read_text()
            if is_ending and ending == "poll fails":
                raise ConnectionError
            return ["n2"] if is_ending and ending == "steps down" else ["n1", "n2"]

    [fault], events = run_schedule(tmp_path, LastMoment, CUT, time_limit=1)
    assert ("n1" in measure_rejoins(fault, events)) is (ending == "steps down")


def test_primary_that_is_deposed_after_the_heal_rejoins_again(tmp_path):
    class Slow(FailingOver):
        steps_down_s = 0.8

        async def primaries(self, site):
            return ["n2"] if site.plane.is_healed_for(self.steps_down_s) else ["n1"]

        async def ready(self, access):
            is_rewinding = access.site.plane.is_healed_for(self.steps_down_s) and not access.site.plane.is_healed_for(1.8)
            return "it is rewinding" if is_rewinding else None

    [fault], events = run_schedule(tmp_path, Slow, CUT)
    assert measure_rejoins(fault, events)["n1"] > 1.5


@pytest.mark.slow
@pytest.mark.parametrize(
    ("selector", "nodes"),
    [("primary", ["n2"]), ("primary-or-one", ["n2"]), ("primary of others of cut", ["n2"]), ("all-primaries", ["n1", "n2"])],
)
def test_primary_is_the_newest_claimant(tmp_path, selector, nodes):
    second = f'[[line]]\nwhen = "primary-changed"\nfault = "partition"\ntarget = "{selector}"\n'
    faults, events = run_schedule(tmp_path, FailingOver, CUT + second, time_limit=0.7)
    assert [fault.value["nodes"] for fault in faults] == [["n1"], nodes]
    assert [event["primaries"] for event in events if event["event"] == "primary-changed"][:2] == [["n1"], ["n1", "n2"]]


def test_missed_polls_do_not_skip_the_fault(tmp_path):
    class Busy(FailingOver):
        polls = 0

        async def primaries(self, site):
            self.polls += 1
            return [] if 2 <= self.polls <= 4 else ["n1"]

    [fault], _ = run_schedule(tmp_path, Busy, CUT, time_limit=1)
    assert fault.in_place and fault.value["nodes"] == ["n1"]


def test_poll_that_timed_out_is_reported_as_such(tmp_path, monkeypatch):
    class Mute(FailingOver):
        async def primaries(self, site):
            raise TimeoutError

    monkeypatch.setattr("splitbrain.nemeses.schedule.node_selectors.MIN_PRIMARY_WAIT_S", 0.1, raising=False)
    [fault], _ = run_schedule(tmp_path, Mute, CUT, time_limit=0.7)
    assert fault.skipped and fault.why.startswith("the poll for the primary timed out")
