"""Tests what is done with a schedule's episodes before a run starts, when it is not known yet whether they will be played."""

import pytest

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.experiments.parcel import Parcel
from splitbrain.harness.run.orchestrator import _list_effects
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.run.preflight.commands import announce_commands
from splitbrain.harness.store.plan import Plan

COMMAND = '[[line]]\nat = 0\nfault = "command"\nwhere = "beside"\nrun = "echo promote"\n'
ISOLATE = '[[episode]]\nschedule = "isolate-primary"\n'
WITH_COMMANDS = ['otherwise = "mix"\n[[episode]]\nschedule = "command.toml"\n', 'otherwise = "command.toml"\n' + ISOLATE]


def write_schedule(folder, text):
    (folder / "command.toml").write_text(COMMAND)
    (folder / "schedule.toml").write_text(text)
    return str(folder / "schedule.toml")


@pytest.mark.parametrize("where", [{}, {"compose": "shop"}])
@pytest.mark.parametrize("text", [*WITH_COMMANDS, COMMAND + ISOLATE])
def test_a_command_needs_consent_whichever_part_of_the_schedule_the_cluster_gets(tmp_path, capsys, text, where):
    setup = set_up(Plan("etcd", cluster="docker", schedule=write_schedule(tmp_path, text), **where))
    with pytest.raises(UsageError, match="its commands are not run"):
        announce_commands(setup, allowed=False)
    assert capsys.readouterr().err.count("echo promote") == 1


def test_a_crash_point_beside_episodes_is_refused_on_an_attached_system(tmp_path):
    text = 'otherwise = "mix"\n[[line]]\nwhen = "before sync"\nfault = "kill"\nfor = "1s"\n' + ISOLATE
    with pytest.raises(UsageError, match="crash points need nodes that the run starts"):
        set_up(Plan("etcd", cluster="docker", compose="shop", schedule=write_schedule(tmp_path, text)))


@pytest.mark.slow
@pytest.mark.parametrize(("allowed", "kills"), [([], True), (["partition", "pause"], False)])
def test_an_attached_cluster_is_told_whether_the_episodes_restart_its_nodes(allowed, kills):
    for seed in range(5):  # with this failover time, a mix has room for only a few faults
        plan = Plan("etcd", cluster="docker", compose="shop", nemesis=["default"], seed=seed, target_options={"T": 10.0})
        plan.allowed_faults = allowed
        assert ("process" in _list_effects(set_up(plan))) is kills


def test_a_worker_gets_the_files_that_a_schedule_names(tmp_path):
    (tmp_path / "own").mkdir()
    (tmp_path / "shared.toml").write_text(COMMAND)
    text = 'otherwise = "command.toml"\n[[episode]]\nschedule = "../shared.toml"\n' + ISOLATE
    parcel = Parcel(["etcd", "--schedule", write_schedule(tmp_path / "own", text)], pytest.fail)
    for name, data in parcel.files.items():
        (tmp_path / "worker" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "worker" / name).write_bytes(data)
    setup = set_up(Plan("etcd", cluster="docker", schedule=str(tmp_path / "worker" / parcel.arguments[-1])))
    assert [driver.episodes for driver in setup.list_possible_schedules()] == [[], ["shared", "isolate-primary"]]
