"""Tests two harnesses attached to the same containers: a heal leaves the other's killed nodes down, and reports its faults."""

import asyncio
import contextlib
import os

import docker
import pytest
import pytest_asyncio

from splitbrain.harness.clusters.docker import pipe
from splitbrain.harness.clusters.docker.cluster import DockerCluster
from splitbrain.harness.clusters.docker.engine.engine import Engine, run_labels
from splitbrain.harness.clusters.docker.engine.images import BASE
from splitbrain.harness.core.protocols.cluster import Attach
from testkit.harness.docker_clusters import docker_unavailable_reason, make_cluster
from testkit.harness.docker_target import Echo

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timing,
    pytest.mark.docker,
    pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker"),
]


@pytest_asyncio.fixture
async def two(tmp_path):
    """Attach two clusters to the same two containers."""
    DockerCluster.prepare(Echo({}), False, print, attach=True)
    client, made, name = docker.from_env(), [], f"beside{os.getpid()}"
    network = client.networks.create(name)
    try:
        for i in (1, 2):
            made.append(client.containers.run(BASE, ["sleep", "600"], name=f"{name}-{i}", network=name, init=True, detach=True))
        attach = Attach(containers=tuple(each.name for each in made))
        clusters = [make_cluster(tmp_path / each, f"{each}{os.getpid()}", attach=attach) for each in ("one", "two")]
        async with contextlib.AsyncExitStack() as stack:
            for each in clusters:
                await each.up()
                stack.push_async_callback(each.down)
            yield clusters
    finally:
        for each in made:
            each.remove(force=True)
        network.remove()
        client.close()


async def test_a_heal_starts_no_node_that_another_harness_holds_down(two):
    one, other = (cluster.plane for cluster in two)
    assert (await one.kill("1", ["n1"]))["in_place"]
    healed = await other.heal()
    assert healed["healed"] and not (await two[1].status("n1")).running
    assert (await other.kill("1", ["n1"]))["nodes"]["n1"]["was_up"] is False
    container = two[0].container("n1")
    stranger, own = (run_labels(run, 0, "helper") for run in ("nobody", two[0].run_id))
    assert pipe._stopped_by_other_runs(Engine(), stranger) == {container} == pipe._stopped_by_other_runs(Engine(), own)
    figures = await one.undo("1")
    assert figures["in_place"] and figures["exercised"] and two[1].run_id in figures["nodes"]["n1"]["note"], figures
    assert not (await two[0].status("n1")).running
    assert (await other.undo("1"))["in_place"] and (await two[0].status("n1")).running
    assert pipe._stopped_by_other_runs(Engine(), stranger) == set()


async def test_heal_reports_faults_of_another_harness(two):
    one, other = (cluster.plane for cluster in two)
    assert (await one.pause("1", ["n1"]))["in_place"] and (await one.cut("2", [("n1", "n2")]))["in_place"]
    assert (await one.limit("3", ["n2"], cpu=10))["in_place"]
    healed = await other.heal()
    run = f"another harness (run {two[0].run_id})"
    assert healed["healed"] and set(healed["others"]) == {
        f"{run} {what}" for what in ("pauses n1", "blocks links of n1", "blocks links of n2", "slows n2")
    }
    await asyncio.gather(*(one.undo(token) for token in "123"))
    assert (await other.heal())["others"] == []
