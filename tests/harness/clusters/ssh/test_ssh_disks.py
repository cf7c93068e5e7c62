"""Tests nodes' own disks on ssh hosts: what a power fault on all hosts loses, and that no device remains, however a run ends."""

import json
import os
import signal
from pathlib import Path

import pytest

from splitbrain.harness.clusters.backends.disks import EFFECTS_NEEDING_VOLUME
from splitbrain.harness.clusters.ssh.cluster import SshCluster
from splitbrain.harness.core.protocols.cluster import ClusterSpec, Ssh
from splitbrain.harness.core.protocols.site import Node
from testkit.harness.docker_target import Echo
from testkit.harness.ssh_hosts import Hosts, run_until_output
from testkit.nemeses.disk_lab import skip_reason as why_no_disk
from tests.harness.runs import splitbrain, start_command, wait_for_phase, wait_until_false
from tests.harness.ssh_clusters import ALL, KILL_ALL, check_docker, run_doctor

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timing,
    pytest.mark.docker,
    pytest.mark.skipif(bool(check_docker() or why_no_disk()), reason=check_docker() or why_no_disk() or "Docker, loop devices"),
]
POWER = """
[[line]]
at = "1s"
fault = "power"
target = "all"
for = "0.5s"
"""


@pytest.fixture(scope="module")
def hosts(tmp_path_factory):
    made = Hosts(tmp_path_factory.mktemp("home"), disks=ALL.split(","))
    yield made
    made.close()


def run_on(hosts, node="n1"):
    """Return the id of the only run that has a directory on a host."""
    (folder,) = run_until_output(hosts.run, node, "ls -d /var/tmp/splitbrain-*", "/var/tmp/splitbrain-").split()
    return folder.rpartition("-")[2]


def devices(run, node=""):
    """Return a run's loop devices as this machine sees them; the hosts are its containers."""
    found = []
    for file in Path("/sys/block").glob("loop*/loop/backing_file"):
        try:
            found += [file.parts[3]] if f"splitbrain-{run}-{node}" in file.read_text() else []
        except OSError:
            continue
    return found


@pytest.mark.slow
def test_power_fault_on_all_hosts_exposes_missing_fsync(hosts, tmp_path):
    (tmp_path / "schedule.toml").write_text(POWER)
    done = splitbrain("run", "quorum_store", "-o", "fsync=never", "--ssh-hosts", ALL, "--schedule", tmp_path / "schedule.toml",
                      "--healthy", 1, "--time-limit", 3, "--seed", 5, "--store", tmp_path / "store", "--json", env=hosts.env)  # fmt: skip
    results = json.loads(done.stdout)
    assert results["valid"] is False, results["reason"]
    assert results["coverage"]["faults"]["power"]["exercised"]
    assert hosts.left() == []


@pytest.mark.slow
async def test_disk_faults_are_refused_naming_the_host_without_loop_devices(hosts, tmp_path, monkeypatch):
    for name, value in hosts.env.items():
        monkeypatch.setenv(name, value)
    nodes = [Node("n1", 0), Node("n2", 1)]
    spec = ClusterSpec(
        Echo({}), {}, nodes, f"l{os.getpid()}", tmp_path, tmp_path, lambda *_: None, print, ssh=Ssh((ALL,)), needs=EFFECTS_NEEDING_VOLUME
    )
    cluster = SshCluster(spec)
    hosts.run("n2", "mv /dev/loop-control /dev/away")
    try:
        said, code = run_doctor(hosts, "--ssh-hosts", "n1,n2")
        await cluster.up()
        mechanisms = await cluster.plane.mechanisms()
    finally:
        await cluster.down()
        hosts.run("n2", "mv /dev/away /dev/loop-control")
    assert code == 0 and "n1: disk:power FS_IOC_SHUTDOWN, ext4 on a loop device" in said, said
    why = "loop devices cannot be used: /dev/loop-control: No such file or directory"
    assert f"n2: disk:power {why}" in said, said
    assert {mechanisms[effect].why for effect in ("disk:power", "disk:eio", "disk:full")} == {f"n2: {why}"}
    assert mechanisms["disk:damage"].works and hosts.left() == []


LEFT_BEHIND = """
read keeper started </var/tmp/splitbrain-RUN/keeper
exec nsenter --mount=/proc/$keeper/ns/mnt env SPLITBRAIN_RUN=RUN sh -c 'cd /var/tmp/splitbrain-RUN/disk && exec sleep 600'
"""


@pytest.mark.slow
def test_no_disk_remains_after_kill_9_and_heal_kills_remaining_holders(hosts, tmp_path):
    faults = ["--nemesis", "power,disk_full", "--interval", 1, "--time-limit", 60, "--healthy", 0.5, "--rate", 20, "--seed", 3]
    process = start_command("run", "quorum_store", "--ssh-hosts", ALL, *faults, "--store", tmp_path / "store", env=hosts.env)
    wait_for_phase(tmp_path / "store", "fault")
    run = run_on(hosts)
    assert len(devices(run)) == 3 and "/disk" not in hosts.run("n1", "cat /proc/mounts")  # nobody else on the host sees it
    hosts.containers["n1"].exec_run(["sh", "-c", LEFT_BEHIND.replace("=RUN", f"={run}").replace("-RUN/", f"-{run}/")], detach=True)
    assert wait_until_false(lambda: "sleep" not in hosts.run("n1", "cat /proc/[0-9]*/comm"), 5)
    process.send_signal(signal.SIGTSTP)  # so that it replaces no agent
    for node in ("n1", "n2"):
        hosts.python(node, KILL_ALL)
    assert wait_until_false(lambda: devices(run, "n2"), 10), "its keeper, its agent and its service are dead"
    process.kill()
    process.communicate()
    assert wait_until_false(lambda: devices(run, "n3"), 10), "its keeper ended it"
    assert len(devices(run, "n1")) == 1
    done = splitbrain("heal", "--ssh-hosts", ALL, env=hosts.env)
    assert done.returncode == 0 and f"ssh, n1: run {run}: process " in done.stdout, done.stdout
    assert wait_until_false(lambda: devices(run), 5) and hosts.left() == []
