"""Measures link faults between ssh hosts from outside, and adds rows to the table of faults.

`./dev bench ssh_faults` starts three containers with sshd, each with its own fault agent. It needs root, because it enters the hosts'
network namespaces.
"""

from __future__ import annotations

import asyncio
import os
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

from fault_table import add_fault_row
from link_rows import BOTH_WAYS, LinkRows
from validation import TOP

sys.path.insert(0, str(TOP))

from splitbrain.harness.clusters.ssh.cluster import SshCluster
from splitbrain.harness.core.protocols.cluster import ClusterSpec, Ssh
from splitbrain.harness.core.protocols.target import Node
from testkit.harness.docker_target import Echo
from testkit.harness.ssh_hosts import Hosts
from testkit.nemeses.link_scripts import TALK
from testkit.nemeses.link_talk import EchoServer, measure_link

NAMES = ("n1", "n2", "n3")
IDLE_CONNECTIONS = 20


async def measure_links(cluster: SshCluster, hosts: Hosts) -> None:
    """Measure every kind of link fault between two hosts."""
    plane, address = cluster.plane, hosts.addresses["n2"]
    near, far = (hosts.enter(name) for name in ("n1", "n2"))
    rows = LinkRows("ssh", plane, near, address)
    with EchoServer(far, address):
        pairs = [(a, b) for a in NAMES for b in NAMES if a != b]
        found = await plane.cut("1", pairs)
        spread_ms = (max(found["applied"].values()) - min(found["applied"].values())) / 1e6
        summary = f"of 100 datagrams; all hosts within {spread_ms:.1f} ms"
        await rows.measure_fault("partition, all links of 3 nodes", found, 100, lambda s: f"{s['came']} {summary}")
        await rows.measure_degraded_links()
        await measure_forwarding(plane, near, address)
        await measure_resets(plane, near, address, rows.describe_link)


async def measure_forwarding(plane: Any, near: list[str], address: str) -> None:
    """Measure the forwarding overhead: the throughput of a link that passes through our process without a real fault."""
    fast = (await asyncio.to_thread(measure_link, near, address, "bulk", 200_000_000))["kbit"] / 1e6
    assert (await plane.shape("1", BOTH_WAYS, delay_ms=0.001))["in_place"]
    slow = (await asyncio.to_thread(measure_link, near, address, "bulk", 30_000_000))["kbit"] / 1e6
    await plane.undo("1")
    add_fault_row("a link that is carried, not worsened", "ssh", "userspace", f"{slow:.2f} Gbit/s of TCP", f"{fast:.2f} Gbit/s of TCP")


async def measure_resets(plane: Any, near: list[str], address: str, whole: Any) -> None:
    """Reset idle connections between two hosts, and measure how soon they fail. `whole()` describes the healed link."""
    command = [*near, sys.executable, "-I", "-c", TALK.format(address, 9100)]
    clients = [await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE) for _ in range(IDLE_CONNECTIONS)]
    for client in clients:
        assert client.stdout is not None
        await client.stdout.readline()
    start = time.monotonic()
    found = await plane.reset("1", BOTH_WAYS)
    errors = {(await client.communicate())[0].strip() for client in clients}
    late_ms = (time.monotonic() - start) * 1e3
    assert found["in_place"] and errors == {b"ConnectionResetError"}, (found, errors)
    add_fault_row(
        "reset", "ssh", found["mechanism"], f"{IDLE_CONNECTIONS} idle connections: ECONNRESET within {late_ms:.0f} ms", await whole()
    )


async def measure() -> None:
    """Start three hosts, and run all measurements on them."""
    with tempfile.TemporaryDirectory() as temporary:
        hosts = Hosts(Path(temporary) / "home")
        os.environ.update(hosts.env)
        nodes = [Node(name, i) for i, name in enumerate(NAMES)]
        folders = (Path(temporary) / "logs", Path(temporary) / "work")
        spec = ClusterSpec(Echo({}), {}, nodes, f"sf{os.getpid()}", *folders, lambda *_: None, print, ssh=Ssh((",".join(NAMES),)))
        cluster = SshCluster(spec)
        try:
            await cluster.up()
            await cluster.start(list(NAMES))
            await measure_links(cluster, hosts)
            assert await cluster.plane.traces() == []
        finally:
            await cluster.down()
            assert hosts.left() == []
            hosts.close()


if __name__ == "__main__":
    asyncio.run(measure())
