"""Creates Docker clusters for tests and benchmarks, and finds what they leave behind."""

import asyncio
import contextlib
import time
from pathlib import Path

import docker
import pytest

from splitbrain.harness.clusters.docker.cluster import DockerCluster
from splitbrain.harness.core.protocols.cluster import ClusterSpec
from splitbrain.harness.core.protocols.site import Node
from testkit.harness.docker_target import Echo
from testkit.harness.stored_events import to_pair

TOP = Path(__file__).parents[2]


def docker_unavailable_reason():
    """Return why Docker is unavailable here, or "" if it is available."""
    try:
        docker.from_env(timeout=5).close()
    except Exception as error:
        return f"no Docker Engine: {error}"
    return ""


@pytest.fixture(scope="module", autouse=True)
def images():
    DockerCluster.prepare(Echo({}), False, print)


def make_cluster(tmp, run_id, target=None, **more):
    """Return a cluster that is not up yet, and that collects its events in `.events`."""
    events = []
    nodes = [] if more.get("attach") else [Node(f"n{i + 1}", i) for i in range(3)]

    def emit(event):
        events.append(to_pair(event))

    cluster = DockerCluster(ClusterSpec(target or Echo({}), {}, nodes, run_id, tmp / "logs", tmp / "work", emit, events.append, **more))
    cluster.events = events
    return cluster


async def until(condition, seconds):
    """Wait until the condition holds, and return how long that took."""
    start = time.monotonic()
    while True:
        with contextlib.suppress(OSError, TimeoutError, TypeError):
            found = condition()
            if await found if asyncio.iscoroutine(found) else found:
                return time.monotonic() - start
        assert time.monotonic() - start < seconds, f"not within {seconds} s"
        await asyncio.sleep(0.02)


def leftovers_of(client, run_id):
    """Return the names of the objects that have a run's label."""
    wanted = {"label": f"splitbrain.run={run_id}"}
    kinds = (client.containers.list(all=True, filters=wanted), client.networks.list(filters=wanted), client.volumes.list(filters=wanted))
    return [thing.name for kind in kinds for thing in kind]
