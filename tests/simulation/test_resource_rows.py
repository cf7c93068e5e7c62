"""The rows `clock-step` and `disk-full` pass only on evidence that they have reached the server."""

from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.run.recovery.full_disk_restart import FullDiskRestart
from splitbrain.harness.store.events import read_events
from splitbrain.nemeses.clock import NOT_FOLLOWED
from testkit.simulation.faults import SimulatedFaults
from testkit.simulation.running import run
from testkit.simulation.servers import FULL
from testkit.simulation.stores import STUCK_LINE, Store
from testkit.simulation.target import SimulatedStore, get_world


def get_omission(assessment, failure):
    (part,) = [part for part in assessment.results.assessed.not_played if part.failure == failure]
    return part.not_played


@pytest.mark.costly
def test_rows_that_do_not_reach_the_server_are_not_played(tmp_path):
    assessment = run(tmp_path, Store(nodes=1, obeys_skew=False, needs_space=False), "--nemesis", "assess,clock-step,disk-full")
    assert (assessment.rows, assessment.results.valid) == ({}, "unknown")
    assert get_omission(assessment, "clock-step") == NOT_FOLLOWED
    assert "neither reported a lack of space nor exited" in get_omission(assessment, "disk-full")


@pytest.mark.costly
@pytest.mark.parametrize(
    ("lapse", "verdict"),
    [pytest.param({}, True, marks=pytest.mark.costly), ({"unverified": "n1 writes to /srv, which is on no disk"}, "unknown")],
)
def test_a_full_disk_that_missed_the_data_is_a_gap_unlike_one_that_is_not_needed(tmp_path, monkeypatch, lapse, verdict):
    undo = SimulatedFaults.undo

    async def undo_with_lapse(plane, token):
        effect = plane._world.conditions.effects.get(token)
        return await undo(plane, token) | (lapse if effect is not None and effect.kind == FULL else {})

    monkeypatch.setattr(SimulatedFaults, "undo", undo_with_lapse)
    assessment = run(tmp_path, Store(nodes=1, needs_space=False), "--nemesis", "assess,primary-kill,disk-full")
    assert assessment.results.valid == verdict


@pytest.mark.costly
@pytest.mark.parametrize(("is_overloaded", "verdict"), [(False, False), pytest.param(True, "unknown", marks=pytest.mark.costly)])
def test_a_server_that_a_full_disk_breaks_silently_keeps_its_row(tmp_path, monkeypatch, is_overloaded, verdict):
    actions, broken, ready = SimulatedStore.full_disk_actions(None), set(), SimulatedStore.ready

    async def press(access):
        world = get_world(access.site)
        if any(shard.lacks_space(world.servers[access.node.name]) for shard in world.shards):
            broken.add(access.node.name)  # only in the row's own process

    async def refuse_if_broken(target, access):
        return "login refused" if access.node.name in broken else await ready(target, access)

    monkeypatch.setattr(SimulatedStore, "full_disk_actions", lambda _: actions._replace(press=press))
    monkeypatch.setattr(SimulatedStore, "ready", refuse_if_broken)
    assessment = run(tmp_path, Store(overloaded=is_overloaded), "--nemesis", "assess,replica-restart,disk-full", "--rate", "10")
    assert (assessment.rows["disk-full"].valid, assessment.results.valid) == (verdict, verdict)


@pytest.mark.costly
def test_a_server_that_cannot_tell_its_time_gets_the_step(tmp_path, monkeypatch):
    monkeypatch.setattr(SimulatedStore, "read_clock", AsyncMock(return_value=None))
    assessment = run(tmp_path, Store(nodes=1), "--nemesis", "assess,clock-step")
    assert assessment.rows["clock-step"].valid is True


@pytest.mark.costly
def test_work_that_lacked_space_is_resumed_once_there_is_some(tmp_path, monkeypatch):
    actions, resumed = SimulatedStore.full_disk_actions(None), tmp_path / "resumed"

    async def resume(access):
        await actions.press(access)  # this fails while the disk is full
        resumed.touch()  # the row has a process of its own

    monkeypatch.setattr(SimulatedStore, "full_disk_actions", lambda _: actions._replace(resume=resume))
    run(tmp_path, Store(nodes=1), "--nemesis", "assess,disk-full")
    assert resumed.exists()


@pytest.mark.costly
def test_a_single_server_takes_a_few_seconds(tmp_path):
    assessment = run(tmp_path, Store(nodes=1), "--nemesis", "assess,clock-step,disk-full")
    assert [(row.valid, row.fault_s < 5) for row in assessment.rows.values()] == [(True, True)] * 2
    assert assessment.rows["disk-full"].down_until_healed


@pytest.mark.costly
def test_the_aftermath_of_a_step_is_not_waited_for_twice(tmp_path):
    assessment = run(tmp_path, Store(), "--nemesis", "assess,clock-step", "-o", "T=20")
    events = read_events(assessment.get_part("clock-step").folder / "events.jsonl").for_users()
    began_s = {event["phase"]: event["time"] / 1e9 for event in events if event["event"] == "phase"}
    assert assessment.rows["clock-step"].fault_s > 25
    assert began_s["final"] - began_s["heal"] < 5


@pytest.mark.costly
def test_a_lease_that_runs_out_after_the_jump_back_belongs_to_the_row(tmp_path):
    assessment = run(tmp_path, Store(waits_for_replicas=False, steady_timers=False), "--nemesis", "assess,clock-step")
    row = assessment.rows["clock-step"]
    assert row.new_primary
    assert row.two_primaries_s > 0
    assert [fix.action for fix in assessment.results.fixes] == ["Set waits_for_replicas"]


@pytest.mark.costly
def test_a_loss_on_a_full_disk_can_be_accepted(tmp_path):
    accepted = tmp_path / "accepted.toml"
    store, words = Store(nodes=1, checks_space=False), ("--nemesis", "assess,disk-full")
    (finding,) = run(tmp_path / "first", store, *words).rows["disk-full"].findings
    accepted.write_text(f'accept."{finding.name}" = "known"\n')
    assert run(tmp_path / "second", store, *words, "--accept", str(accepted)).exit_code == 0


@pytest.mark.costly
@pytest.mark.parametrize("nodes", [1, pytest.param(3, marks=pytest.mark.costly)])
def test_a_server_that_cannot_start_after_a_full_disk_fails_the_row(tmp_path, nodes):
    part = run(tmp_path, Store(nodes=nodes, keeps_files=False), "--nemesis", "assess,disk-full").get_part("disk-full")
    (anomaly,) = [anomaly for anomaly in part.results.anomalies if anomaly.type == "not-recovered"]
    assert (part.results.broken, [anomaly.witness["node"]]) == (["not-recovered"], part.truth.stuck)
    assert STUCK_LINE in anomaly.message


def test_a_server_that_restarts_without_its_writes_fails_the_row(tmp_path):
    assessment = run(tmp_path, Store(nodes=1, keeps_saving=False), "--nemesis", "assess,disk-full")
    row = assessment.rows["disk-full"]
    assert (row.valid, row.lost) == (False, len(assessment.get_part("disk-full").truth.lost))


@pytest.mark.costly
@pytest.mark.parametrize("nodes", [1, pytest.param(3, marks=pytest.mark.costly)])
def test_the_restart_adds_nothing_to_the_row(tmp_path, monkeypatch, nodes):
    """Under load, it would lose the writes that this store has not replicated yet."""
    store = Store(nodes=nodes, waits_for_replicas=False, hands_over=False)
    restarted = run(tmp_path / "with", store, "--nemesis", "assess,disk-full")
    monkeypatch.setattr(FullDiskRestart, "play", AsyncMock(return_value=frozenset()))
    untouched = run(tmp_path / "without", store, "--nemesis", "assess,disk-full")
    assert (len(restarted.get_part("disk-full").truth.absences), len(untouched.get_part("disk-full").truth.absences)) == (1, 0)
    assert replace(restarted.rows["disk-full"], part="") == replace(untouched.rows["disk-full"], part="")
    assert restarted.exit_code == 0


def test_a_restart_that_is_refused_earns_no_valid(tmp_path, monkeypatch):
    monkeypatch.setattr(SimulatedFaults, "stop", AsyncMock(side_effect=Unsupported("a sidecar would be stopped too")))
    assessment = run(tmp_path, Store(nodes=1), "--nemesis", "assess,disk-full")
    assert assessment.results.valid == "unknown"
    assert [reason.code for reason in assessment.rows["disk-full"].reasons] == ["recovery-undecided"]
