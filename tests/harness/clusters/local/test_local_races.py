"""Tests overlapping starts and kills of one node: a process that the run killed is never reported as an unexpected exit."""

import subprocess
import sys

import pytest

from splitbrain.harness.clusters.local.sandbox import sandbox_unavailable_reason

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

SCRIPT = """
import asyncio, pathlib, sys
from splitbrain.harness.clusters.local.cluster import LocalCluster
from splitbrain.harness.core.protocols.cluster import ClusterSpec
from splitbrain.harness.core.protocols.target import Node, Recipe, Service, Target

class Sleeper(Target):
    name, ports = "sleeper", {"client": 7099}
    def recipe(self): return Recipe(python=True)
    def service(self, node, site): return Service(["/bin/sh", "-c", "trap 'sleep 0.3; exit 0' TERM; sleep 60 & wait"])

async def overlap(folder):
    told = []
    emit = lambda event: told.append(to_pair(event))
    spec = ClusterSpec(Sleeper({}), {}, [Node("n1", 0)], "races", folder / "logs", folder / "work", emit, print)
    cluster = LocalCluster(spec)
    await cluster.up()
    for turn in range(15):
        await cluster.start(["n1"])
        await cluster.kill(["n1"])
        await asyncio.gather(*(step(["n1"]) for step in (cluster.start, cluster.kill, cluster.start, cluster.kill)))
    assert not (await cluster.status("n1")).running
    await cluster.start(["n1"])
    await cluster.plane.pause("stands still", ["n1"])
    stopping = asyncio.create_task(cluster.plane.stop("told to end", ["n1"], 20.0))
    await asyncio.sleep(0.2)  # the signal waits in the kernel
    for token in ("stands still", "told to end"):  # as the heal of everything does when it has waited for long enough
        await cluster.plane.undo(token)
    await stopping
    print("comes back:", (await cluster.status("n1")).running)
    await cluster.down()
    print("unexpected:", sum(kind == "unexpected-exit" for kind, _ in told))
    return 0

sys.exit(LocalCluster.enclose(lambda: asyncio.run(overlap(pathlib.Path(sys.argv[1])))))
"""


@pytest.mark.slow
@pytest.mark.skipif(bool(sandbox_unavailable_reason()), reason=f"no namespaces: {sandbox_unavailable_reason()}")
def test_overlapping_starts_and_kills_cause_no_unexpected_exit(tmp_path):
    done = subprocess.run([sys.executable, "-P", "-c", SCRIPT, tmp_path], capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stderr
    assert done.stdout.strip().endswith("comes back: True\nunexpected: 0"), done.stdout
