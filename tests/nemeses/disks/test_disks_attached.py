"""Tests of disk faults on attached containers: files can be damaged and disks slowed, but volumes are never shut down or filled."""

import os
import signal
from random import Random

import pytest
import pytest_asyncio

from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.nemesis.fault import View
from splitbrain.harness.core.protocols.cluster import Attach, ClusterSpec
from splitbrain.nemeses.bit_flip import BitFlip
from splitbrain.nemeses.disk_eio import DiskEio
from splitbrain.nemeses.disk_full import DiskFull
from splitbrain.nemeses.disk_slow import DiskSlow
from splitbrain.nemeses.power import Power
from testkit.nemeses.disk_clusters import DiskWriter, no_primaries
from testkit.nemeses.disk_lab import WRITER
from tests.nemeses.docker_marks import no_docker

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timing,
    pytest.mark.docker,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(bool(no_docker()), reason=no_docker() or "Docker"),
]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def attached(tmp_path_factory):
    """A cluster attached to three ordinary containers, each with its own volume."""
    import docker

    from splitbrain.harness.clusters.docker.cluster import DockerCluster
    from splitbrain.harness.clusters.docker.engine.images import recipe_tag

    folder = tmp_path_factory.mktemp("attached")
    DiskWriter.program = folder / "writer.py"
    DiskWriter.program.write_text(WRITER)
    target = DiskWriter({})
    DockerCluster.prepare(target, False, print)
    client, names, made = docker.from_env(), [f"sbtest-disk-{os.getpid()}-{i}" for i in (1, 2, 3)], []
    cluster = None
    try:
        for name in names:
            volumes = {f"{name}-v": {"bind": "/data", "mode": "rw"}}
            command = ["python3", "-I", "-u", "-c", WRITER, "/data"]
            image = recipe_tag(target, target.recipe())
            made.append(client.containers.run(image, command, name=name, detach=True, volumes=volumes, cap_drop=["ALL"]))
        emit = lambda event: None  # noqa: E731
        spec = ClusterSpec(target, {}, [], f"da{os.getpid()}", folder / "logs", folder / "work", emit, print)
        cluster = DockerCluster(spec._replace(attach=Attach(containers=tuple(names))))
        await cluster.up()
        yield cluster
    finally:
        if cluster is not None:
            await cluster.down()
        for container in made:
            container.remove(force=True)
        for name in names:
            client.volumes.get(f"{name}-v").remove()
        client.close()


def view():
    return View(["n1", "n2", "n3"], {}, no_primaries, Random(3), 1.0)


async def test_a_bit_of_an_attached_container_is_flipped_while_it_is_down(attached):
    table = bytes(4096)
    await attached.put("n3", "/data/table", table)
    outcome = await BitFlip().inject(attached.plane, "1", ["n3"], {**BitFlip.params, "files": "table", "count": 2}, view())
    assert outcome.result == "injected", outcome.why
    now = await attached.get("n3", "/data/table")
    assert sum(bin(a ^ b).count("1") for a, b in zip(table, now, strict=True)) == 2
    assert not (await attached.status("n3")).running
    assert (await BitFlip().heal(attached.plane, "1")).result == "healed"
    assert (await attached.status("n3")).running and await attached.get("n3", "/data/table") == now


async def write_synced(cluster, node):
    await cluster.exec(node, ["dd", "if=/dev/zero", "of=/data/block", "bs=4096", "count=1", "conv=fsync"])


async def test_a_slow_disk_that_only_others_use_is_not_exercised(attached):
    pid = (await attached.status("n2")).pids[0]
    os.kill(pid, signal.SIGSTOP)
    try:
        outcome = await DiskSlow().inject(attached.plane, "4", ["n2"], {**DiskSlow.params, "kib_per_s": 0, "ops_per_s": 8}, view())
        await write_synced(attached, "n1")
        healed = await DiskSlow().heal(attached.plane, "4")
    finally:
        os.kill(pid, signal.SIGCONT)
    assert (outcome.result, healed.result, healed.evidence["exercised"]) == ("injected", "healed", False)


async def test_slow_disk_is_exercised_by_the_containers_own_writes(attached):
    params = {**DiskSlow.params, "kib_per_s": 0, "ops_per_s": 8}
    outcome = await DiskSlow().inject(attached.plane, "2", ["n1"], params, view())
    assert outcome.result == "injected", outcome.why
    shown = outcome.evidence["nodes"]["n1"]
    assert shown["write_ms"] > 2 * shown["before_ms"]
    await write_synced(attached, "n1")
    healed = await DiskSlow().heal(attached.plane, "2")
    assert healed.result == "healed" and healed.evidence["exercised"]
    assert await attached.plane.traces() == []


@pytest.mark.parametrize("fault", [Power(), DiskFull(), DiskEio()], ids=lambda fault: fault.name)
async def test_disks_that_others_use_are_never_shut_down_or_filled(attached, fault):
    with pytest.raises(Unsupported, match="your own disks"):
        await fault.inject(attached.plane, "3", ["n1"], fault.params, view())
