"""Tests of resource limits on containers, including a read-only one that runs as another user without capabilities."""

import asyncio
import os
import time
from pathlib import Path

import docker
import pytest
import pytest_asyncio

from splitbrain.harness.clusters.docker.engine.images import recipe_tag
from splitbrain.harness.core.protocols.cluster import Attach
from splitbrain.nemeses.agent.limits import cgroups
from testkit.harness.docker_clusters import docker_unavailable_reason, images, make_cluster, until  # noqa: F401  (images: a fixture)
from testkit.harness.docker_target import Echo, query_node

MB = 1 << 20
NAMES = ("sbt-limits-a", "sbt-limits-b")
CONFIG = '{"me": "x", "peers": {}, "data": "/tmp"}'
SPIN = """
import time
begin, used = time.monotonic(), time.process_time()
while time.monotonic() - begin < 0.6: pass
print((time.process_time() - used) / (time.monotonic() - begin))
"""
TAKE = "b = bytearray(64 << 20); b[::4096] = b'x' * len(b[::4096]); print('taken')"

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timing,
    pytest.mark.docker,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker"),
]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(tmp_path_factory, images):  # noqa: F811
    """Two attached containers: one locked down as far as possible, and one that already has its own limits."""
    client = docker.from_env()
    tag = recipe_tag(Echo({}), Echo({}).recipe())
    made = []
    try:
        hard = {"user": "65532:65532", "cap_drop": ["ALL"], "read_only": True, "tmpfs": {"/tmp": ""}, "security_opt": ["no-new-privileges"]}
        own = {"cpu_period": 50000, "cpu_quota": 40000, "mem_limit": 512 * MB}
        for name, how in zip(NAMES, (hard, own), strict=True):
            command = ["sh", "-c", f"echo '{CONFIG}' > /tmp/node.json; exec python3 -I -u /splitbrain/files/node.py /tmp/node.json"]
            made.append(client.containers.run(tag, command, name=name, detach=True, working_dir="/tmp", ports={}, **how))
        cluster = make_cluster(tmp_path_factory.mktemp("limits"), "limd", attach=Attach(containers=NAMES))
        await cluster.up()
        cluster.containers = {node.name: client.containers.get(node.label) for node in cluster.nodes}
        try:
            yield cluster
        finally:
            await cluster.down()
    finally:
        for container in made:
            container.remove(force=True)
        client.close()


async def run(cluster, node, program):
    done = await cluster.exec(node, ["python3", "-c", program])
    return done.code, done.stdout.strip()


def pid_of(cluster, node):
    cluster.containers[node].reload()
    return cluster.containers[node].attrs["State"]["Pid"]


def group_file(cluster, node, controller, file):
    tree = cgroups.find_hierarchy(controller)
    return cgroups.read(f"{cgroups.group_of(pid_of(cluster, node), controller, tree)}/{file}")


def limits_text(cluster, node):
    return Path(f"/proc/{pid_of(cluster, node)}/limits").read_text()


def is_cgroup_v1(controller):
    tree = cgroups.find_hierarchy(controller)
    return tree is not None and tree.version == 1


async def test_cpu_limit_uses_and_restores_the_containers_group(cluster):
    plane = cluster.plane
    found = await plane.limit("1", ["n1", "n2"], cpu=10)
    assert found["in_place"] and found["mechanism"].startswith("cgroup"), found
    assert float((await run(cluster, "n1", SPIN))[1]) < 0.25
    evidence = await plane.undo("1")
    assert evidence["in_place"] and evidence["exercised"], evidence
    if is_cgroup_v1("cpu"):
        assert group_file(cluster, "n1", "cpu", "cpu.cfs_quota_us") == "-1"
        assert [group_file(cluster, "n2", "cpu", f"cpu.cfs_{name}_us") for name in ("quota", "period")] == ["40000", "50000"]
    shares = await asyncio.gather(*(run(cluster, node, SPIN) for node in ("n1", "n2")))
    assert float(shares[0][1]) > float(shares[1][1]) / 2  # of what a busy machine has left


@pytest.mark.smoke
async def test_memory_limit_kills_until_lifted(cluster):
    plane = cluster.plane
    before = group_file(cluster, "n2", "memory", "memory.limit_in_bytes") if is_cgroup_v1("memory") else None
    assert (await plane.limit("1", ["n1", "n2"], memory=16 * MB))["in_place"]
    assert (await run(cluster, "n1", TAKE))[0] == 137
    evidence = await plane.undo("1")
    assert evidence["in_place"] and evidence["exercised"] and evidence["nodes"]["n1"]["killed"] >= 1, evidence
    assert (await run(cluster, "n1", TAKE)) == (0, "taken")
    if before is not None:
        assert group_file(cluster, "n2", "memory", "memory.limit_in_bytes") == before == str(512 * MB)


async def serves(cluster):
    """Return True if four clients at once get answers. A single one might just reuse a closed descriptor."""
    try:
        return all(await asyncio.wait_for(asyncio.gather(*(query_node(cluster, cluster.nodes[0]) for _ in range(4))), 1))
    except (TimeoutError, OSError):
        return False


async def test_descriptor_limit_applies_to_another_users_process(cluster):
    plane, before = cluster.plane, limits_text(cluster, "n1")
    await until(lambda: serves(cluster), 5)
    assert (await plane.limit("1", ["n1"], fds=0))["in_place"]
    assert not await serves(cluster)
    evidence = await plane.undo("1")
    assert evidence["in_place"] and evidence["exercised"], evidence
    await until(lambda: serves(cluster), 5)  # this service exits on EMFILE, and has been restarted
    assert limits_text(cluster, "n1") == before


async def test_scheduling_noise_reaches_containers_and_is_undone(cluster):
    plane, pid = cluster.plane, pid_of(cluster, "n1")
    assert (await plane.limit("1", ["n1"], scheduling={"seed": 1, "every_s": 0.1, "idle": 0.5}))["in_place"]
    seen = set()
    for _ in range(8):
        seen.add((os.sched_getscheduler(pid), os.getpriority(os.PRIO_PROCESS, pid)))
        await asyncio.sleep(0.1)
    assert len(seen) > 2
    assert (await plane.undo("1"))["in_place"]
    assert (os.sched_getscheduler(pid), os.getpriority(os.PRIO_PROCESS, pid)) == (0, 0)


async def test_next_helper_removes_the_limits_of_a_killed_one(cluster):
    plane, pid, before = cluster.plane, pid_of(cluster, "n1"), limits_text(cluster, "n1")
    for token, what in enumerate(({"cpu": 10}, {"memory": 64 * MB}, {"fds": 0}, {"scheduling": {"seed": 1}})):
        assert (await plane.limit(str(token), ["n1"], **what))["in_place"]
    assert limits_text(cluster, "n1") != before
    client = docker.from_env()
    (helper,) = client.containers.list(filters={"label": [f"splitbrain.run={cluster.run_id}", "splitbrain.role=helper"]})
    helper.kill()  # agent and watchdog at once
    client.close()

    async def is_restored():
        priority = (os.sched_getscheduler(pid), os.getpriority(os.PRIO_PROCESS, pid))
        quota = group_file(cluster, "n1", "cpu", "cpu.cfs_quota_us") if is_cgroup_v1("cpu") else "-1"
        return limits_text(cluster, "n1") == before and priority == (0, 0) and quota == "-1"

    await until(is_restored, 8)
    assert not (await plane.undo("0"))["exercised"]
    assert (await plane.heal())["healed"]


async def test_container_that_ignores_its_stop_signal_is_killed(cluster):
    start = time.monotonic()
    found = await cluster.plane.stop("1", ["n2"], 1.0)  # a container's first process has no default for SIGTERM: python ignores it there
    assert found["nodes"]["n2"]["was_up"] and not (await cluster.status("n2")).running
    assert not found["in_place"] and "n2 did not exit within 1 s of SIGTERM, and was killed" in found["why"]
    assert 1 <= time.monotonic() - start < 4
    assert (await cluster.plane.undo("1"))["in_place"]
    assert (await cluster.status("n2")).running
    assert not [event for event in cluster.events if event[0] == "unexpected-exit" and event[1]["node"] == "n2"]
