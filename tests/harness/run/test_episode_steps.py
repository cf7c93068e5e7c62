"""Tests of which nodes single episodes cut off, and when. These are whole runs against a fake system, in virtual time."""

import asyncio

import pytest

from splitbrain.harness.core.protocols.snapshots import SnapshotLogs
from testkit import virtual_time
from tests.harness.run.failing_over import FailingOver, PartitioningBackend, run_faults

S = 1_000_000_000
SNAPSHOT_AT_S = 8.0


class Steady(FailingOver):
    """n1 stays the primary, and all nodes serve."""

    async def primaries(self, site):
        return ["n1"]

    async def ready(self, access):
        return None

    def snapshot_logs(self):
        return SnapshotLogs("saved snapshot", "installed snapshot")


@pytest.fixture
def cuts(monkeypatch):
    """The (source, destination) pairs of each partition, in order."""
    noted, cut = [], PartitioningBackend.cut

    async def note_cut(backend, token, pairs):
        noted.append(set(pairs))
        return await cut(backend, token, pairs)

    async def undo(backend, token):
        return {"exercised": True, "in_place": True}

    monkeypatch.setattr(PartitioningBackend, "cut", note_cut)
    monkeypatch.setattr(PartitioningBackend, "undo", undo, raising=False)
    return noted


def list_links(node):
    others = {"n1", "n2", "n3"} - {node}
    return {(node, other) for other in others} | {(other, node) for other in others}


def play(folder, episode, time_limit):
    """Return the faults of an episode, during which n1 logs another line and then a snapshot."""
    schedule, log = folder / "drill.toml", folder / "logs" / "n1" / "service.log"
    schedule.write_text(f'[[episode]]\nschedule = "{episode}"\n')
    log.parent.mkdir(parents=True)

    async def work():
        loop = asyncio.get_running_loop()
        with log.open("wb", buffering=0) as file:
            loop.call_later(SNAPSHOT_AT_S / 2, file.write, b"installed snapshot\n")
            loop.call_later(SNAPSHOT_AT_S, file.write, b"saved snapshot\n")
            faults, _ = await run_faults(folder, Steady, failover_s=1, time_limit=time_limit, schedule=str(schedule))
        return faults

    return virtual_time.run(work)


@pytest.mark.costly
def test_a_follower_returns_after_the_snapshot_and_then_the_others_are_cut_off(tmp_path, cuts):
    away, *_ = play(tmp_path, "snapshot-and-lead", 13)
    assert SNAPSHOT_AT_S + 0.9 <= away.end / S <= SNAPSHOT_AT_S + 1.5
    assert list_links("n2") in cuts[:2] and list_links("n3") in cuts[:2]
    assert cuts[2] == list_links("n1")


def test_the_primary_can_still_send_before_it_is_isolated(tmp_path, cuts):
    deaf, isolated = play(tmp_path, "unanswered-writes", 2)
    assert cuts == [{("n2", "n1"), ("n3", "n1")}, list_links("n1")]
    assert deaf.start < isolated.start <= deaf.end


@pytest.mark.costly
def test_a_follower_is_isolated_twice_for_longer_than_a_failover(tmp_path, cuts):
    first, second, *_ = play(tmp_path, "disruptive-follower", 8)
    assert all(cut in (list_links("n2"), list_links("n3")) for cut in cuts)
    assert min(first.end - first.start, second.start - first.end, second.end - second.start) > S
