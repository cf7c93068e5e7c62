"""Tests of the condition `snapshot-taken`, and of the runs that play the episode with it."""

import pytest

from splitbrain.harness.core.decisions.hazards import Hazards
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.experiments.search.composition import discover_moves
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.run.watchers.snapshot_watcher import MAX_READ_BYTES, SnapshotWatcher
from splitbrain.harness.store.plan import Plan

EPISODE = "snapshot-and-lead"


def append(logs, node, data):
    (logs / node).mkdir(exist_ok=True)
    with (logs / node / "service.log").open("ab") as file:
        file.write(data)


def test_each_new_snapshot_counts_once(tmp_path):
    append(tmp_path, "n1", b"saved snapshot 1\n")
    watcher = SnapshotWatcher(tmp_path, ["checkpoint", "saved snapshot"])
    assert not watcher.poll()
    append(tmp_path, "n1", b"saved snapshot 2\n")
    append(tmp_path, "n2", b"\xff checkpoint\n")
    assert watcher.poll()
    assert not watcher.poll()


def test_a_line_may_arrive_in_parts(tmp_path):
    watcher = SnapshotWatcher(tmp_path, ["saved snapshot"])
    append(tmp_path, "n1", b"started\nsaved snap")
    assert not watcher.poll()
    append(tmp_path, "n1", b"shot 1\n")
    assert watcher.poll()


def test_a_huge_line_hides_no_later_one(tmp_path):
    watcher = SnapshotWatcher(tmp_path, ["saved snapshot"])
    append(tmp_path, "n1", b"x" * (MAX_READ_BYTES + 5) + b"\nsaved snapshot\n")
    assert [watcher.poll(), watcher.poll()] == [False, True]


@pytest.mark.costly
@pytest.mark.parametrize(
    ("target", "limit", "is_played"),
    [
        ("etcd", {"round_limit": 300}, True),
        ("etcd", {"time_limit": 600}, True),
        ("etcd", {"time_limit": 60}, False),
        ("postgres", {"round_limit": 300}, False),
        ("nats", {"round_limit": 300}, False),
    ],
)
def test_only_a_long_run_waits_for_a_snapshot_that_a_follower_could_install(target, limit, is_played):
    driver = set_up(Plan(target=target, nemesis=["default"], **limit)).schedule(["n1", "n2", "n3"], hazards=Hazards(), elections=True)
    assert (EPISODE in driver.episodes) is is_played
    assert (("snapshot-taken", "") in driver.facts()) is is_played
    assert EPISODE not in driver.left_out_episodes


@pytest.mark.costly
def test_the_short_runs_of_a_search_do_not_wait_for_a_snapshot():
    assert EPISODE not in discover_moves(Plan(target="etcd", nemesis=["default"])).episodes


def test_the_condition_is_refused_if_no_log_line_could_meet_it():
    set_up(Plan(target="etcd", schedule=EPISODE))
    with pytest.raises(UsageError, match="snapshot_logs"):
        set_up(Plan(target="quorum_store", schedule=EPISODE))


@pytest.mark.parametrize(("files", "is_played"), [([], False), (["compose.yaml"], True)], ids=["running", "copy"])
def test_the_default_keeps_no_node_of_a_running_system_away_until_a_snapshot(files, is_played):
    setup = set_up(Plan(target="etcd", nemesis=["default"], round_limit=300))
    setup.plan.compose, setup.plan.compose_files = "shop", files
    driver = setup.schedule(["n1", "n2", "n3"], hazards=Hazards(), elections=True)
    assert (EPISODE in driver.episodes) is is_played


def test_a_quiet_node_does_not_hide_the_snapshot_of_another(tmp_path):
    watcher = SnapshotWatcher(tmp_path, ["saved snapshot"])
    append(tmp_path, "n1", b"saved snapshot\n")
    append(tmp_path, "n2", b"started\n")
    assert watcher.poll()
