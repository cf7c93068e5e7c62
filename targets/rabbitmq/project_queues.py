"""Finds out what queues a project's application has or would get, so that a run's own are no safer. No request changes anything."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.targets.database import serving_nodes
from splitbrain.targets.rabbitmq import preflight
from splitbrain.targets.rabbitmq.limits import ApiRecords, select_policies
from splitbrain.targets.rabbitmq.topology import QUEUE_PREFIX, connect

STREAMS_UNTESTED = "the project uses streams, which can lose confirmed messages in a power cut; -o queue=stream tests them"
QUEUES_CHANGED = "the run used classic queues, but the project has declared replicated ones since; -o queue=quorum tests quorum queues"
MIRRORS_UNKNOWN = (
    "it is not known whether a policy mirrors classic queues, so a failure may have missed their node; a queue without mirrors is down for "
    "as long as its node is. To find out, enable the management plugin and log in as an administrator"
)


class ProjectQueues(NamedTuple):
    """The queues that a run gets in a project.

    kind     the value of the option `queue`
    home     the node that has their only copy; "" if they are replicated, or it is not certain
    caveats  what the verdict must say about the project's other queues
    """

    kind: str
    home: str = ""
    caveats: tuple[str, ...] = ()


async def inspect_queues(access: Access) -> ProjectQueues:
    """Ask the servers, and return the run's queues. Raise the errors of the preflight check if this user cannot use them."""
    await preflight.check_login(access, "client")
    async with connect(access) as connection:
        version = connection.server["version"]
        default_type = await connection.find_default_type(f"{QUEUE_PREFIX}check")
    queues, policies = await preflight.read_queues_and_policies(access.site, access.options)
    chosen = choose_type(default_type, queues or ())
    if chosen.kind != "classic":
        return chosen
    nodes = [node.name for node in serving_nodes(access.site)]
    if len(nodes) == 1:
        return chosen._replace(home=nodes[0])
    if policies is None and has_mirroring(version):
        return chosen._replace(caveats=(*chosen.caveats, MIRRORS_UNKNOWN))
    return _place(chosen, nodes[0], policies or (), access.options["vhost"] or "/")


def has_mirroring(version: str) -> bool:
    """Return whether a policy can mirror the classic queues of this version."""
    return version.startswith("3.")


def choose_type(default_type: str, queues: ApiRecords) -> ProjectQueues:
    """Return the least safe type of the queues that are meant to last, or the default type if there are none."""
    lasting = [queue for queue in queues if _is_lasting(queue)]
    types = {queue["type"] for queue in lasting} or {default_type}
    caveats = [STREAMS_UNTESTED] if "stream" in types else []  # they need other workloads
    if transient := [queue["name"] for queue in queues if not queue["durable"] and not _is_temporary(queue)]:
        caveats.append(f"the run's queues are durable, but {transient[0]} is not, so it is lost with its messages when its node restarts")
    if "classic" not in types:
        return ProjectQueues("quorum", caveats=tuple(caveats))
    if "quorum" in types:
        classic = [queue["name"] for queue in lasting if queue["type"] == "classic"]
        reason = f"the project has {format_count(len(classic), 'classic queue')}, such as {classic[0]}, so the run used that type"
        caveats.append(f"{reason}; -o queue=quorum tests its quorum queues")
    return ProjectQueues("classic", caveats=tuple(caveats))


def _is_lasting(queue: Mapping[str, Any]) -> bool:
    return bool(queue["durable"]) and not _is_temporary(queue)


def _is_temporary(queue: Mapping[str, Any]) -> bool:
    """Return whether it is a run's, or ends with its consumers, as those for replies do. Nobody expects those to survive a failure."""
    return bool(queue["name"].startswith(QUEUE_PREFIX) or queue.get("auto_delete") or queue.get("exclusive"))


def _place(chosen: ProjectQueues, node: str, policies: ApiRecords, vhost: str) -> ProjectQueues:
    """Return the classic queues with this node as their home, unless a policy mirrors or places them."""
    keys = {key for policy in select_policies(policies, vhost, "classic") for key in policy["definition"]}
    if "ha-mode" in keys:
        return chosen
    if mirroring := [policy["name"] for policy in policies if "ha-mode" in policy["definition"]]:
        caveat = f"the policy {mirroring[0]} mirrors some queues, but not the run's, so the verdict is only about queues without mirrors"
        chosen = chosen._replace(caveats=(*chosen.caveats, caveat))
    if not keys.isdisjoint(("queue-leader-locator", "queue-master-locator")):
        caveat = "a policy chooses the node of each queue, so a failure may have missed it; a classic queue is down as long as its node is"
        return chosen._replace(caveats=(*chosen.caveats, caveat))
    return chosen._replace(home=node)
