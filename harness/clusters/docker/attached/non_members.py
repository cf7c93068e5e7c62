"""Finds attached containers that are not members of the target: it does not recognise them, or nothing listens on its client port.

`--compose shop` selects the databases, but also web servers, Sentinels and exporters, and users should not have to sort them by hand. A
service is expected to listen within the target's `ready_timeout` of its container's start, so only younger containers are waited for.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Collection, Mapping, Sequence

from splitbrain.harness.clusters.docker.attached.proxy_backends import read_calls
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.facts.facts import inspect_containers
from splitbrain.harness.clusters.docker.network.endpoints import Endpoints
from splitbrain.harness.clusters.survey.detection import assign_instances, can_detect
from splitbrain.harness.clusters.survey.services import classify_other_services
from splitbrain.harness.core.protocols.cluster import Say
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.util.deadlines import scale_limit

MAX_STARTUP_WAIT_S, POLL_INTERVAL_S = 60.0, 0.5


async def find_non_members(
    endpoints: Endpoints,
    starts: Mapping[str, float],
    container_name: Callable[[str], str],
    ports: Sequence[int],
    limit_s: float,
    say: Say,
) -> dict[str, str]:
    """Return node -> why no client connects to it. Return {} if no node listens at all, which a later step reports as an error.

    `starts` has the time at which each node's container started, on our clock.
    """

    async def listens(node: str) -> bool:
        return any(await asyncio.gather(*(endpoints.is_listening(node, port) for port in ports)))

    async def find_not_listening(nodes: Sequence[str]) -> list[str]:
        listening = await asyncio.gather(*(listens(node) for node in nodes))
        return [node for node, is_listening in zip(nodes, listening, strict=True) if not is_listening]

    not_listening = await find_not_listening(sorted(starts, key=lambda node: (len(node), node)))
    if len(not_listening) == len(starts):
        return {}
    ports_text = f"port {' or '.join(map(str, ports))}"
    announced, startup_s = False, scale_limit(min(limit_s, MAX_STARTUP_WAIT_S))
    while starting := [node for node in not_listening if time.time() - starts[node] < startup_s]:
        if not announced:
            say(f"{', '.join(map(container_name, starting))} just started and nothing listens on {ports_text} yet; waiting")
        announced = True
        await asyncio.sleep(POLL_INTERVAL_S)
        still_not_listening = await find_not_listening(starting)
        not_listening = [node for node in not_listening if node not in starting or node in still_not_listening]
    return dict.fromkeys(not_listening, f"nothing listens on {ports_text} there")


def classify_non_members(engine: Engine, nodes: Sequence[Node], non_members: Collection[str]) -> tuple[list[str], set[str]]:
    """Inspect the containers, and return the result of `classify_other_services`."""
    containers = inspect_containers(engine, nodes)
    return classify_other_services(containers, read_calls(engine, nodes, containers), non_members)


def detect_members(engine: Engine, target: Target, nodes: Sequence[Node]) -> tuple[list[Node], dict[str, str]]:
    """Inspect the containers if the target can detect its instances, and return the result of `assign_instances`."""
    return assign_instances(target, nodes, inspect_containers(engine, nodes)) if can_detect(target) else (list(nodes), {})
