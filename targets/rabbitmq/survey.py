"""The preflight check of a running RabbitMQ: its nodes, existing queues, and the faults that could lose their messages.

A run in a user's project must not lose existing messages, and must not begin if the system is already broken. Queues and settings come from
the management plugin. Without it the existing data is unknown, so no faults are chosen by default.
"""

from __future__ import annotations

import asyncio
import base64
import http.client
import json
from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.harness.busy import stretch
from splitbrain.harness.errors import Definite, Indefinite, UsageError
from splitbrain.harness.systems.facts import Survey
from splitbrain.harness.target import Access, Node, Site
from splitbrain.targets.database import display_name, display_names, serving_nodes
from splitbrain.targets.rabbitmq.limits import add_limits
from splitbrain.targets.rabbitmq.places import OURS, PORT, wire
from splitbrain.targets.refusals import AccessError, explain_silence

ASK_S = 3.0
ENDS = ("kill", "restart", "stop", "memory", "power")
CUTS = ("partition", "pause")
LONGEST = 4  # a run partitions or pauses a node for up to about this many times the failover time
RAFT = ("quorum", "stream")
NODES = "/api/nodes?columns=name,running,partitions,net_ticktime,mem_alarm,disk_free_alarm,mem_used,mem_limit,disk_free,disk_free_limit"
POLICIES = ("/api/policies", "/api/operator-policies")
QUEUES = "/api/queues?columns=name,type,durable,messages,messages_persistent,state"
Asked = list[dict[str, Any]]


async def survey(site: Site, options: Mapping[str, Any], failover_s: float) -> Survey:
    """Query all nodes. Raise UsageError for a refused login or several clusters, and SetupError if a node does not answer."""
    nodes = serving_nodes(site)
    properties = dict(
        zip([node.name for node in nodes], await asyncio.gather(*(_server(node, site, options) for node in nodes)), strict=True)
    )
    versions = {name: each["version"] for name, each in properties.items()}
    clusters, queues = await _managed(nodes, site, options, NODES), await _managed(nodes, site, options, QUEUES)
    if len({frozenset(each["name"] for each in members) for members in clusters}) > 1:
        message = f"{display_names(nodes)} are clusters of their own, which know nothing of each other"
        raise UsageError(message, "nothing was touched", "test one: --service")
    if not clusters or not queues:
        existing_data = "queues that only its management plugin could count, which does not answer or refuses this user"
        return Survey(versions=versions, holds=existing_data, losing=dict.fromkeys((*CUTS, *ENDS), "nobody knows what is in its queues"))
    members, user_queues = clusters[0], [queue for queue in queues[0] if not queue["name"].startswith(OURS)]
    tick_s = min(float(each.get("net_ticktime") or 0) for each in members)
    destructive = _losing(user_queues, tick_s < LONGEST * failover_s and len(members) > 1, tick_s)
    found = Survey(
        versions=versions,
        holds=_holds(user_queues),
        losing=destructive,
        trouble=_trouble(members, user_queues),
        faults=tuple(kind for kind in ("partition", "pause", "kill") if kind not in destructive),
    )
    policies = [next(iter(await _managed(nodes[:1], site, options, path)), []) for path in POLICIES]
    return add_limits(found, members, policies, options)


async def _server(node: Node, site: Site, options: Mapping[str, Any]) -> Mapping[str, str]:
    """Check that the user may log in and declare queues, and return the server's properties."""
    node_name = display_name(node)
    try:
        async with wire(Access(node, site, options, stretch(ASK_S))) as connection:
            if not await connection.may_declare(f"{OURS}check"):
                hint = "export RABBITMQ_PASSWORD=…; add -o user=NAME -o password=env:RABBITMQ_PASSWORD of somebody who may"
                raise AccessError(f"{node_name} lets this user make no queue", "nothing was touched", hint)
            return connection.server
    except (Definite, Indefinite) as error:
        text = str(error).removeprefix("not sent: ")
        if "ACCESS_REFUSED" in text:
            hint = "export RABBITMQ_PASSWORD=…; add -o user=NAME -o password=env:RABBITMQ_PASSWORD"
            raise AccessError(f"{node_name} refuses the login: {text}", "nothing was touched", hint) from error
        if "virtual host" in text:
            raise AccessError(f"{node_name}: {text}", "nothing was touched", "add -o vhost=NAME") from error
        raise await explain_silence(Access(node, site, options, stretch(ASK_S)), node.port("client", PORT), error) from error


async def _managed(nodes: Sequence[Node], site: Site, options: Mapping[str, Any], path: str) -> list[Asked]:
    """Request a path from every node that has the management plugin, and return the successful responses."""
    addresses = [site.endpoint(node, port) for node in nodes if (port := node.port("management", 0))]
    answers = await asyncio.gather(*(asyncio.to_thread(_get, address, options, path) for address in addresses))
    return [answer for answer in answers if answer is not None]


def _get(address: tuple[str, int], options: Mapping[str, Any], path: str) -> Asked | None:
    """Return the JSON list at this path, or None if the request fails or is refused."""
    login = base64.b64encode(f"{options['user'] or 'guest'}:{options['password'] or 'guest'}".encode()).decode()
    connection = http.client.HTTPConnection(*address, timeout=stretch(ASK_S))
    try:
        connection.request("GET", path, headers={"Authorization": f"Basic {login}"})
        response = connection.getresponse()
        found = json.loads(response.read()) if response.status == http.client.OK else None
    except (OSError, http.client.HTTPException, ValueError):
        return None
    finally:
        connection.close()
    return found if isinstance(found, list) else None


def _holds(queues: Asked) -> str:
    messages = sum(queue.get("messages", 0) for queue in queues)
    queue_count = f"{len(queues)} queue{'s' * (len(queues) > 1)}"
    return f"{queue_count} with {messages} message{'s' * (messages != 1)}" if queues else ""


def _losing(queues: Asked, splits: bool, tick_s: float) -> dict[str, str]:
    """Return kind of fault -> the damage that it could do. `splits`: a fault lasts long enough for nodes to consider each other down."""
    found: dict[str, str] = {}
    if splits:
        reason = (
            f"nodes that do not hear of each other for {tick_s:g} s go separate ways; by cluster_partition_handling one side then forgets "
            "what it had, or all stay apart until they are restarted"
        )
        found = dict.fromkeys(CUTS, reason)
    if any(not queue["durable"] for queue in queues):
        found |= dict.fromkeys(ENDS, "some of its queues are not durable: they are gone when their node restarts")
    if any(queue.get("messages", 0) > queue.get("messages_persistent", 0) for queue in queues if queue["type"] not in RAFT):
        found |= dict.fromkeys(ENDS, "some of its messages are not persistent: they are gone when their node restarts")
    return found


def _trouble(members: Asked, queues: Asked) -> str:
    """Return why the system is already broken, or "" if it is healthy."""
    if down := [each["name"] for each in members if not each.get("running")]:
        return f"{', '.join(down)} is down"
    if partitioned := [each["name"] for each in members if each.get("partitions")]:
        return f"{', '.join(partitioned)} is cut off from other nodes since a partition, and has to be restarted"
    if down := [queue["name"] for queue in queues if queue.get("state") in ("down", "crashed")]:
        return f"the queue {down[0]} is down"
    return ""
