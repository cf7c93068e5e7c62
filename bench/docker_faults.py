"""Measures link faults and clock changes on three containers from outside, and adds rows to the table of faults.

    ./dev bench docker_faults [links|updates]

The parts run one after the other on one cluster. It needs root, because it enters the containers' namespaces.
"""

from __future__ import annotations

import asyncio
import os
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from statistics import median
from typing import Any

from fault_table import add_fault_row
from link_rows import BOTH_WAYS, LinkRows
from validation import TOP

sys.path.insert(0, str(TOP))

from splitbrain.harness.clusters.docker.cluster import DockerCluster
from splitbrain.harness.core.protocols.fault_backend import ClockChange
from testkit.harness.docker_clusters import make_cluster
from testkit.harness.docker_target import PORT, Echo
from testkit.harness.docker_target import query_node as say
from testkit.nemeses.link_scripts import RESOLVE, TALK
from testkit.nemeses.link_talk import EchoServer

NS_PER_S = 1_000_000_000
UPDATES = 50
NO_ANSWER_ERRORS = (TimeoutError, OSError)


@asynccontextmanager
async def start_cluster(folder: Path) -> AsyncIterator[DockerCluster]:
    """Start a cluster of three containers, and yield it once all nodes answer."""
    DockerCluster.prepare(Echo({}), False, print)
    cluster = make_cluster(folder, f"df{os.getpid()}", Echo({}))
    try:
        await cluster.up()
        await cluster.start(["n1", "n2", "n3"])
        for node in cluster.nodes:
            await query_node(cluster, node)
        yield cluster
    finally:
        await cluster.down()


async def query_node(cluster: DockerCluster, node: Any) -> Mapping[str, Any]:
    """Return a node's status report, retrying for up to 10 s."""
    deadline = time.monotonic() + 10
    while True:
        try:
            if found := await say(cluster, node):
                return dict(found)
        except NO_ANSWER_ERRORS:
            if time.monotonic() > deadline:
                raise
        await asyncio.sleep(0.05)


async def links(cluster: DockerCluster) -> None:
    """Measure every kind of link fault between two containers."""
    plane, address = cluster.plane, cluster.address(cluster.nodes[1])
    near, far = [["nsenter", "--net=" + (await cluster.place(name)).netns] for name in ("n1", "n2")]
    rows = LinkRows("docker", plane, near, address)
    with EchoServer(far, address):
        pairs = [(a, b) for a in ("n1", "n2", "n3") for b in ("n1", "n2", "n3") if a != b]
        found = await plane.cut("1", pairs)
        took = f"applied in {found['took_ms']:.1f} ms"
        await rows.measure_fault("partition, all links of 3 nodes", found, 100, lambda s: f"{s['came']} of 100 datagrams; {took}")
        await rows.measure_degraded_links()
        await measure_resets(cluster, near, rows.describe_link)
    await measure_dns(cluster)


async def measure_resets(cluster: DockerCluster, near: list[str], whole: Any) -> None:
    """Reset 20 idle connections of n1, and measure how soon they fail. `whole()` describes the healed link."""
    talk = TALK.format(cluster.address(cluster.nodes[1]), PORT)
    argv = [*near, sys.executable, "-I", "-c", talk]
    clients = [await asyncio.create_subprocess_exec(*argv, stdout=asyncio.subprocess.PIPE) for _ in range(20)]
    for client in clients:
        assert client.stdout is not None
        await client.stdout.readline()
    start = time.monotonic()
    found = await cluster.plane.reset("1", BOTH_WAYS)
    errors = {(await client.communicate())[0].strip() for client in clients}
    late_ms = (time.monotonic() - start) * 1e3
    assert found["in_place"] and errors == {b"ConnectionResetError"}, (found, errors)
    add_fault_row("reset", "docker", found["mechanism"], f"20 idle connections: ECONNRESET within {late_ms:.0f} ms", await whole())


async def measure_dns(cluster: DockerCluster) -> None:
    """Measure the DNS fault against Docker's own resolver."""

    async def resolve() -> str:
        done = await cluster.exec("n1", ["python3", "-c", RESOLVE])
        return "an answer" if done.stdout.strip() == "True" else done.stdout.strip()

    found = await cluster.plane.dns("1", ["n1"])
    assert found["in_place"], found
    measured = await resolve()
    assert measured == "TimeoutError" and (await cluster.plane.undo("1"))["in_place"]
    add_fault_row("dns", "docker", found["mechanism"], f"a container's name: {measured}", f"the same question: {await resolve()}")


async def updates(cluster: DockerCluster) -> None:
    """Measure how long a clock change takes, without the agent's verification, and what offset the node then reports."""
    plane, node = cluster.plane, cluster.nodes[0]
    await plane.skew("0", {"n1": ClockChange(offset_ns=NS_PER_S)})
    took = [(await plane.skew("1", {"n1": ClockChange(offset_ns=i * NS_PER_S)}))["took_ms"] for i in range(UPDATES)]
    seen = (await query_node(cluster, node))["skew_ns"] / NS_PER_S
    for fault_id in ("1", "0"):
        await plane.undo(fault_id)
    figures = f"median {median(took):.2f} ms, at most {max(took):.2f} ms"
    measured = f"{UPDATES} updates of a node: {figures}; the last shows {seen:.3f} s of {UPDATES} s"
    add_fault_row("clock (update)", "docker", "vDSO patch", measured, f"{(await query_node(cluster, node))['skew_ns'] / NS_PER_S:.4f} s")


async def measure(parts: list[str]) -> None:
    """Run the requested parts."""
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        folder.chmod(0o755)  # containers that run as another user must read it
        chosen = [each for each in (links, updates) if each.__name__ in parts]
        if chosen:
            async with start_cluster(folder) as cluster:
                for each in chosen:
                    await each(cluster)
                    assert await cluster.plane.traces() == []


if __name__ == "__main__":
    asyncio.run(measure(sys.argv[1:] or ["links", "updates"]))
