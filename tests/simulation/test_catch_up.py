"""A follower that returns must catch up under the leader that it finds."""

import pytest

from splitbrain.harness.core.events.faults import EpisodeBegan, EpisodesEnded
from splitbrain.harness.run.recovery import catch_up_watcher
from splitbrain.harness.store.events import read_events
from testkit.consensus.raft.node import Raft
from testkit.consensus.simulated.running import run
from testkit.consensus.simulated.targets import SimulatedRaft

pytestmark = pytest.mark.costly
RESTART = """
[[line]]
at = "0s"
fault = "kill"
target = "one of others of primary"
for = "0.5s"
"""


class StallingLeader(Raft):
    """After a broken connection, it sends that follower only heartbeats for a while, or until the next term."""

    stall_s = 1e6

    def begin_term(self):
        self.stalled_until = {}
        super().begin_term()

    def on_peer_lost(self, peer):
        if self.is_primary():
            self.stalled_until[peer] = self.env.monotonic() + self.stall_s

    def send_entries(self, peer, progress):
        if self.env.monotonic() >= self.stalled_until.get(peer, 0):
            super().send_entries(peer, progress)
        elif self.round % 4 == 0 or not progress.is_probing:
            self.send(peer, "append", round=self.round, entries=[], commit=0, previous=0, previous_term=0)


class SlowLeader(StallingLeader):
    stall_s = 6.0


def play(folder, monkeypatch, core, episodes, seconds, limit_s=5):
    monkeypatch.setattr(SimulatedRaft, "core", core)
    (folder / "restart.toml").write_text(RESTART)
    (folder / "faults.toml").write_text("".join(f'[[episode]]\nschedule = "{name}"\n' for name in episodes))
    options = f"--rate 30 --healthy 1 --time-limit {seconds} -o ready_timeout={limit_s} -o T=0.7 --final-wait 1"
    return run(folder / "store", "raft", "none", "--schedule", str(folder / "faults.toml"), *options.split())


def list_beginnings(played):
    return [(event.name, event.time / 1e9) for event in read_events(played.folder / "events.jsonl").select(EpisodeBegan)]


@pytest.mark.parametrize("episodes", [["./restart.toml", "isolate-primary"], ["catch-up-and-lead"]])
def test_no_change_of_leader_hides_a_follower_that_stays_behind(tmp_path, monkeypatch, episodes):
    played = play(tmp_path, monkeypatch, StallingLeader, episodes, seconds=20)
    assert played.results.broken == ["not-recovered"], played.printed
    assert "did not catch up within 5 s without any fault" in played.printed
    assert len(list_beginnings(played)) == 1


def test_a_slow_follower_is_awaited_and_is_no_finding(tmp_path, monkeypatch):
    monkeypatch.setattr(catch_up_watcher, "PATIENCE_S", 0.5)
    played = play(tmp_path, monkeypatch, SlowLeader, ["./restart.toml"], seconds=15, limit_s=10)
    assert played.results.valid is True, played.printed
    first, second, third, *_ = (time for _, time in list_beginnings(played))
    assert second - first > SlowLeader.stall_s > third - second  # the first wait uses up the patience


@pytest.mark.parametrize(("lags_from_s", "is_reported"), [(2.0, True), (0.0, False)])
def test_in_sync_counts_only_if_it_has_held_under_load(tmp_path, monkeypatch, lags_from_s, is_reported):
    async def in_sync(self, access):
        return "it lacks entries" if lags_from_s <= access.site.simulation.now < 12 else None

    monkeypatch.setattr(SimulatedRaft, "in_sync", in_sync)
    played = play(tmp_path, monkeypatch, Raft, ["./restart.toml"], seconds=10)
    assert played.results.valid is not False, played.printed
    assert ("without any fault (n" in played.printed) is is_reported
    assert (len(list_beginnings(played)) > 1) is not is_reported


@pytest.mark.costly
def test_a_lasting_fault_does_not_hold_up_a_line_that_awaits_the_followers(tmp_path):
    file = tmp_path / "faults.toml"
    file.write_text('[[line]]\nat = "0s"\nfault = "delay"\ntarget = "all"\ndelay = "2ms"\n[[episode]]\nschedule = "catch-up-and-lead"\n')
    options = "--rate 30 --healthy 1 --time-limit 25 -o T=0.7"
    played = run(tmp_path / "store", "raft", "none", "--schedule", str(file), *options.split())
    assert played.results.valid is True
    assert "catch-up-and-lead" in read_events(played.folder / "events.jsonl").last(EpisodesEnded).played
