"""Tests on a real Engine that attached containers are restored, running and at their addresses, whatever stopped them."""

import contextlib
import os
import signal
import subprocess
import sys
from pathlib import Path

import docker
import pytest

from splitbrain.harness.clusters.docker.cluster import DockerCluster
from splitbrain.harness.clusters.docker.engine.images import BASE
from splitbrain.harness.core.protocols.cluster import Attach
from testkit.harness.docker_clusters import TOP, docker_unavailable_reason, leftovers_of, make_cluster, until
from testkit.harness.docker_target import Echo

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timing,
    pytest.mark.docker,
    pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker"),
]
OWN_CODE = ["sh", "-c", "trap 'exit 5' TERM; while :; do sleep 0.05; done"]


@pytest.fixture(scope="module")
def client():
    DockerCluster.prepare(Echo({}), False, print, attach=True)
    made = docker.from_env()
    yield made
    made.close()


@pytest.fixture
def theirs(client):
    """Start four containers on two networks, in a different address order on each. An earlier container has freed a lower address."""
    name = f"back{os.getpid()}"
    networks = [client.networks.create(f"{name}_{each}") for each in ("front", "back")]
    run = {"detach": True, "network": networks[0].name, "restart_policy": {"Name": "unless-stopped"}}
    once = client.containers.run(BASE, ["true"], detach=True, network=networks[0].name, name=f"{name}-once")
    made = [client.containers.run(BASE, OWN_CODE, name=f"{name}-{i}", **run) for i in range(4)]
    once.start()
    for container in reversed(made):
        networks[1].connect(container, aliases=[f"alias-{container.name}"])
    yield made
    for container in [once, *made]:
        container.remove(force=True)
    for network in networks:
        network.remove()


def state(container):
    """Return everything that the container's owner sees of it, except what changes at each start."""
    container.reload()
    shown = container.attrs
    networks = {name: {**each, "EndpointID": ""} for name, each in shown["NetworkSettings"]["Networks"].items()}
    return [shown["State"]["Status"], shown["Id"], shown["Config"], shown["HostConfig"], shown["Mounts"], networks]


async def test_containers_killed_together_get_their_own_addresses_back(tmp_path, client, theirs):
    before = [state(each) for each in theirs]
    made = make_cluster(tmp_path, f"h{os.getpid()}", attach=Attach(containers=tuple(each.name for each in theirs)))
    try:
        await made.up()
        nodes = [node.name for node in made.nodes]
        await made.plane.kill("1", nodes[:3])
        await made.plane.stop("2", nodes[3:], 5.0)
        healed = await made.plane.heal()
        assert healed["healed"] and [state(each) for each in theirs] == before
        assert not [event for event in made.events if event[0] == "address-changed"]
        await made.plane.kill("3", nodes)  # and nobody starts them again before the end
    finally:
        await made.down()
    assert [state(each) for each in theirs] == before and leftovers_of(client, made.run_id) == []


async def test_address_taken_by_another_container_is_reported(tmp_path, client, theirs):
    made = make_cluster(tmp_path, f"i{os.getpid()}", attach=Attach(containers=(theirs[0].name,)))
    network = f"{theirs[0].name.partition('-')[0]}_front"
    try:
        await made.up()
        was = state(theirs[0])[-1][network]["IPAddress"]
        await made.plane.kill("1", ["n1"])
        for _ in range(3):  # takes the exited container's address, then ours
            thief = client.containers.run(BASE, ["sleep", "60"], detach=True, network=network, labels={"thief": made.run_id})
            if state(thief)[-1][network]["IPAddress"] == was:
                break
        else:
            raise AssertionError(f"nobody got {was}")
        healed = await made.plane.undo("1")
        assert healed["in_place"] and f"instead of {was} on the network {network}" in healed["nodes"]["n1"]["moved"]
        (told,) = [event[1]["says"] for event in made.events if event[0] == "address-changed"]
        assert told.startswith(f"{theirs[0].name} has ") and told == healed["nodes"]["n1"]["moved"]
        made.events.clear()
    finally:
        await made.down()
        for each in client.containers.list(filters={"label": f"thief={made.run_id}"}):
            each.remove(force=True)
    assert ("address-changed", {"node": "n1", "says": told}) in made.events  # also in the final report


async def test_container_stopped_by_its_owner_is_no_finding_and_stays_down(tmp_path, client, theirs):
    made = make_cluster(tmp_path, f"j{os.getpid()}", attach=Attach(containers=tuple(each.name for each in theirs)))
    try:
        await made.up()
        theirs[1].stop(timeout=5)
        await until(lambda: [event for event in made.events if event[0] == "exit-by-others"], 5)
        assert not [event for event in made.events if event[0] == "unexpected-exit"]
        healed = await made.plane.heal()
        assert healed["left"] == ["n2 did not start"] and healed["ours"] == []
        assert "docker stop" in next(event[1]["says"] for event in made.events if event[0] == "start-failed")
        theirs[2].stop(timeout=5)
        theirs[2].start()  # and one that is up again is a node like all others
        await until(lambda: len([event for event in made.events if event[0] == "exit-by-others"]) == 2, 5)
        await made.plane.kill("1", ["n3"])
    finally:
        await made.down()
    assert [state(each)[0] for each in theirs] == ["running", "exited", "running", "running"]


HARNESS = """
import asyncio, sys
from pathlib import Path
sys.path.insert(0, {top!r})
from splitbrain.harness.core.protocols.cluster import Attach
from testkit.harness.docker_clusters import make_cluster
async def main():
    cluster = make_cluster(Path(sys.argv[1]), sys.argv[2], attach=Attach(containers=tuple(sys.argv[3].split(","))))
    await cluster.up()
    await cluster.plane.stop("1", ["n1", "n3"], 5.0)
    await cluster.plane.kill("2", ["n2"])
    print("broken", flush=True)
    await asyncio.sleep(60)
asyncio.run(main())
"""


def run_pids(run_id, word):
    """Return the pids of the run's processes whose command contains this word."""
    found = []
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            command = path.read_bytes().decode(errors="replace")
            found += [int(path.parent.name)] if run_id in command and word in command else []
    return found


def test_heal_restarts_gracefully_stopped_containers_after_the_whole_run_was_killed(tmp_path, client, theirs):
    run_id = f"l{os.getpid()}"
    before = [state(each) for each in theirs]
    command = [sys.executable, "-P", "-c", HARNESS.format(top=str(TOP)), str(tmp_path), run_id, ",".join(each.name for each in theirs)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout.readline() == "broken\n"
            assert [(state(each)[0], each.attrs["State"]["ExitCode"]) for each in theirs[:3]] == [
                ("exited", 5),
                ("exited", 137),
                ("exited", 5),
            ]
        finally:
            process.send_signal(signal.SIGSTOP)  # else it would replace the process that we kill now
            for pid in run_pids(run_id, "docker.pipe"):
                os.kill(pid, signal.SIGKILL)
            process.kill()
    theirs[3].stop(timeout=5)  # by its owner, who wants it so
    said = []
    DockerCluster.heal_leftovers(False, said.append)
    assert [state(each) for each in theirs[:3]] == before[:3]
    assert state(theirs[3])[0] == "exited"
    assert [f"{theirs[3].name} stays down" in line for line in said].count(True) == 1
    assert [f"{theirs[0].name} had been down since the run, and was restarted" in line for line in said].count(True) == 1
    assert leftovers_of(client, run_id) == []
