"""The consequences of a running RabbitMQ's alarms and policies for a run.

An alarm blocks all publishers, including the owner's, and a policy that drops a run's messages would look like lost writes. Both come from
the management plugin's lists of nodes and policies. A user who may not read policies gets no warning about them.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.targets.rabbitmq.topology import QUEUE_PREFIX

MIB = 1 << 20
WARN_BELOW_BYTES = 128 * MIB
HOUR_MS = 3_600_000
MIN_SAFE_POLICY_VALUES: Mapping[
    str, int
] = {  # policy key that drops messages -> the value below which a run is refused; above it, a warning
    "message-ttl": HOUR_MS,
    "expires": HOUR_MS,
    "max-length": 100_000,
    "max-length-bytes": 16 * MIB,
    "delivery-limit": 0,
}
ApiRecords = Sequence[Mapping[str, Any]]


def add_limits(survey: Survey, members: ApiRecords, policies: Sequence[ApiRecords], options: Mapping[str, Any]) -> Survey:
    """Return the survey with alarms, nearly reached watermarks and policies added.

    `policies` has two lists, the users' and the operator's; at most one policy from each applies.
    """
    warnings = [message for member in members for message in _describe_watermarks(member)]
    for member in members:
        if member.get("mem_alarm") or member.get("disk_free_alarm"):
            resource = "memory" if member.get("mem_alarm") else "disk"
            trouble = f"{member['name']} has a {resource} alarm, which blocks all publishers"
            return survey._replace(trouble=trouble, way_out=f"free {resource} there, or change the limit")
    for policy in filter(None, (_select_policy(listed, options) for listed in policies)):
        definition = policy["definition"]
        rejects = str(definition.get("overflow")).startswith("reject")  # then a full queue confirms nothing, and drops nothing
        for key in (key for key in MIN_SAFE_POLICY_VALUES if key in definition and not (rejects and key.startswith("max-length"))):
            message = (
                f"the policy {policy['name']} sets {key}={definition[key]} for a run's queues: messages that it drops would count as lost"
            )
            if definition[key] < MIN_SAFE_POLICY_VALUES[key]:
                return survey._replace(unsafe=message, way_out="use a virtual host without that policy: -o vhost=NAME")
            warnings.append(message)
    return survey._replace(warnings=tuple(warnings))


def _describe_watermarks(member: Mapping[str, Any]) -> list[str]:
    free = {
        "memory": member["mem_limit"] - member["mem_used"] if _has_numbers(member, "mem_limit", "mem_used") else WARN_BELOW_BYTES,
        "disk": member["disk_free"] - member["disk_free_limit"]
        if _has_numbers(member, "disk_free", "disk_free_limit")
        else WARN_BELOW_BYTES,
    }
    return [
        f"{member['name']} is {free_bytes / MIB:.0f} MiB from its {resource} alarm: if a run's messages raise it, all "
        "publishers are blocked"
        for resource, free_bytes in free.items()
        if free_bytes < WARN_BELOW_BYTES
    ]


def _has_numbers(member: Mapping[str, Any], *names: str) -> bool:
    """Return whether these fields are numbers. A node that is down omits them, and one that cannot measure them reports text."""
    return all(isinstance(member.get(name), int) for name in names)


def _select_policy(policies: ApiRecords, options: Mapping[str, Any]) -> Mapping[str, Any] | None:
    """Return the policy with the highest priority among those that match a run's queues."""
    kind = {"quorum": "quorum_queues", "stream": "streams"}.get(options["queue"], "classic_queues")
    matching = [
        policy
        for policy in policies
        if policy["vhost"] == (options["vhost"] or "/")
        and policy["apply-to"] in ("all", "queues", kind)
        and _matches_run_queues(policy["pattern"])
    ]
    return max(matching, key=lambda policy: policy["priority"], default=None)


def _matches_run_queues(pattern: str) -> bool:
    try:
        return re.search(pattern, f"{QUEUE_PREFIX}0-set") is not None
    except re.error:  # PCRE syntax that Python lacks
        return False
