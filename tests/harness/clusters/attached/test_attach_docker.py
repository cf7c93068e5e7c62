"""Tests attaching to a typical project on a real Engine: a sidecar, a container on the host's network, a job, and a stopped node."""

import asyncio
import os
from pathlib import Path

import docker
import pytest

from splitbrain.harness.clusters.docker.cluster import DockerCluster
from splitbrain.harness.clusters.docker.engine.images import recipe_tag
from splitbrain.harness.core.protocols.cluster import Attach
from splitbrain.nemeses.agent.clock.clocks import is_patched
from testkit.harness.docker_clusters import docker_unavailable_reason, make_cluster
from testkit.harness.docker_target import Echo
from tests.harness.manual_faults import CONNECT, manual_fault, until

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timing,
    pytest.mark.docker,
    pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker"),
]
SERVE = """echo '{"me": "x", "peers": {}, "data": "/tmp"}' > /tmp/c; exec python3 -I -u /splitbrain/files/node.py /tmp/c"""


@pytest.fixture(scope="module")
def client():
    made = docker.from_env()
    yield made
    made.close()


@pytest.fixture
def project(client):
    """Start a, b and c on a network, `side` in a's network and pid namespaces, and `host` on the host's network."""
    DockerCluster.prepare(Echo({}), False, print)
    image, mark = recipe_tag(Echo({}), Echo({}).recipe()), f"project{os.getpid()}"
    network, made = client.networks.create(mark), {}

    def run(name, command, **more):
        labels = {"com.docker.compose.project": mark, "com.docker.compose.service": name, "com.docker.compose.oneoff": "False"}
        made[name] = client.containers.run(image, command, name=f"{mark}_{name}_1", labels=labels, detach=True, **more)

    for name in "abc":
        run(name, ["sh", "-c", SERVE], network=mark)
    shared = f"container:{made['a'].id}"
    run("side", ["python3", "-c", "import time; time.sleep(600)"], network_mode=shared, pid_mode=shared)
    run("host", ["python3", "-c", "import time; time.sleep(600)"], network_mode="host")
    made["run"] = lambda name, command, network=mark: run(name, command, network=network)
    yield made
    made.pop("run")
    for each in reversed(made.values()):
        each.remove(force=True)
    network.remove()


def state(container):
    container.reload()
    pid = container.attrs["State"]["Pid"]
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] if pid else ""
    except FileNotFoundError:  # it has ended, and the Engine has not heard of it yet
        return ""


def reaches(source, destination):
    destination.reload()
    (address,) = [each["IPAddress"] for each in destination.attrs["NetworkSettings"]["Networks"].values()]
    return source.exec_run(["python3", "-c", CONNECT, address]).exit_code == 0


def containers(project):
    return [project[name] for name in ("a", "b", "c", "side", "host")]


def pid(container):
    container.reload()
    return container.attrs["State"]["Pid"]


async def test_process_fault_affects_only_the_selected_sidecar(project):
    for kind, struck in (("pause", lambda container: state(container) == "T"), ("clock", lambda container: is_patched(pid(container)))):
        one = manual_fault(containers(project), kind, 60.0, nodes=["side"])
        running = asyncio.ensure_future(one.run())
        assert await until(lambda one=one: one.result.in_place)
        assert (struck(project["side"]), struck(project["a"])) == (True, False)
        one.stop.set()
        assert (await running).exit_code == 0


async def test_partition_reports_co_affected_and_skipped_containers(project):
    a, b, side = project["a"], project["b"], project["side"]
    for name, network in (("far", "bridge"), ("alone", "none")):
        project["run"](name, ["sleep", "600"], network)
    one = manual_fault([*containers(project), project["far"], project["alone"]], "partition", 60.0, shape="split", nodes=["a"])
    running = asyncio.ensure_future(one.run())
    assert await until(lambda: one.result.in_place)
    names = {label.split("_")[1]: node for node, label in one.result.nodes.items()}
    assert set(one.result.evidence["left_whole"]) == {names["host"], names["alone"]}  # `far` has no link to it
    assert one.result.evidence["along"] == {names["a"]: [names["side"]]}
    assert not await asyncio.to_thread(reaches, side, b) and await asyncio.to_thread(reaches, project["c"], b)
    one.stop.set()
    assert (await running).exit_code == 0 and reaches(a, b)


async def test_node_that_is_down_during_a_partition_comes_back_isolated(project, tmp_path):
    a, b, c = (project[name] for name in "abc")
    cluster = make_cluster(tmp_path, f"away{os.getpid()}", attach=Attach(containers=(a.name, b.name, c.name)))
    try:
        await cluster.up()
        await cluster.kill(["n2"])  # it has no address now
        evidence = await cluster.plane.cut("1", [("n1", "n2"), ("n2", "n1"), ("n1", "n3"), ("n3", "n1")])
        assert evidence["in_place"], evidence
        assert {pair["dst"] for pair in evidence["pairs"] if pair.get("waits") and pair["src"] == "n1"} == {"n2"}
        assert not await asyncio.to_thread(reaches, a, c)
        b.start()  # as its owner might
        assert await until(lambda: not reaches(a, b)) and await asyncio.to_thread(reaches, c, b)
        assert (await cluster.plane.undo("1"))["in_place"] and await asyncio.to_thread(reaches, a, b)
    finally:
        await cluster.down()


async def test_dependent_container_is_reported_and_restarted(project):
    told = await manual_fault(containers(project), "kill", nodes=["a"]).run()
    assert told.exit_code == 0, told
    names = {label.split("_")[1]: node for node, label in told.nodes.items()}
    assert set(told.evidence["nodes"]) == {names["a"], names["side"]}
    assert state(project["side"]) == "S" and reaches(project["side"], project["b"])
    told = await manual_fault([project["a"], project["b"]], "kill", nodes=["a"]).run()  # the sidecar is none of the nodes: it is spared
    assert not told.in_place and "it is not a node" in told.why and state(project["side"]) == "S"


async def test_job_that_finishes_during_a_fault_is_not_restarted(project):
    project["run"]("job", ["python3", "-c", "import time; time.sleep(4)"])
    one = manual_fault([project["b"], project["job"]], "pause", 60.0, nodes=["b"])
    running = asyncio.ensure_future(one.run())
    assert await until(lambda: one.result.in_place)
    assert await until(lambda: state(project["job"]) == "")
    began = project["job"].attrs["State"]["StartedAt"]
    await asyncio.sleep(0.5)  # the Engine's event is on its way
    one.stop.set()
    assert (await running).exit_code == 0, one.result
    assert state(project["job"]) == "" and project["job"].attrs["State"]["StartedAt"] == began
