"""The consequences of a running RabbitMQ's alarms, policies and limits for a run.

An alarm blocks all publishers, including the owner's. A policy may drop a run's messages, or federate its queues to other brokers. A limit
on connections or queues is shared with the owner's application. All of these come from the management plugin, which shows each only to
users with a certain tag.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.targets.rabbitmq.client import QUEUE_TYPES
from splitbrain.targets.rabbitmq.topology import QUEUE_PREFIX

MIB = 1 << 20
WARN_BELOW_BYTES = 128 * MIB
HOUR_MS = 3_600_000
MIN_SAFE_POLICY_VALUES: Mapping[str, int] = {  # policy key that drops messages -> the value below which a run is refused; else a warning
    "message-ttl": HOUR_MS,
    "expires": HOUR_MS,
    "max-age": HOUR_MS,
    "max-length": 100_000,
    "max-length-bytes": 16 * MIB,
    "delivery-limit": 0,
}
AGE_UNITS_MS = {"s": 1000, "m": 60_000, "h": HOUR_MS, "D": 24 * HOUR_MS, "M": 30 * 24 * HOUR_MS, "Y": 365 * 24 * HOUR_MS}
QUEUE_KEYS = "message-ttl|expires|max-length(-bytes)?|overflow|dead-letter-(exchange|routing-key)|consumer-timeout"
SUPPORTED_KEYS = {  # queue type -> the pattern of the policy keys that it has
    "classic": f"{QUEUE_KEYS}|ha-.*|queue-(mode|version|master-locator)",
    "quorum": f"{QUEUE_KEYS}|delivery-limit|dead-letter-strategy|max-in-memory-.*|queue-leader-locator|target-group-size",
    "stream": "max-length-bytes|max-age|stream-.*|initial-cluster-size|queue-leader-locator",
}
REJECTING = {"classic": ("reject-publish", "reject-publish-dlx"), "quorum": ("reject-publish",)}  # any other overflow drops messages
POLICY_HINT = f"exclude names that begin with {QUEUE_PREFIX} from the policy's pattern, or use a virtual host without it: -o vhost=NAME"
SAMPLE_NAMES = [f"{QUEUE_PREFIX}{run}-{name}" for run in ("012345", "abcdef") for name in ("set", "queue", "q0", ".names")]
MIN_FREE_QUEUES = 20  # most workloads use fewer than half of these
DROP_CONSEQUENCE = "if it drops any of the run's messages, a violation is reported as UNKNOWN"
LOSS_CONSEQUENCE = "messages that it drops would count as lost"  # for streams, which cannot show that they have dropped any
ApiRecords = Sequence[Mapping[str, Any]]


class BrokerState(NamedTuple):
    """The management plugin's lists. None stands for one that it does not show to this user."""

    nodes: ApiRecords | None = None
    queues: ApiRecords | None = None
    policies: ApiRecords | None = None
    operator_policies: ApiRecords | None = None
    vhosts: ApiRecords | None = None
    vhost_limits: ApiRecords | None = None
    user_limits: ApiRecords | None = None
    connections: ApiRecords | None = None


def add_limits(survey: Survey, state: BrokerState, options: Mapping[str, Any], access_hint: str) -> Survey:
    """Return the survey with alarms, policies, limits and the firehose added. `access_hint` says how to reach the management plugin."""
    vhost, user, members = options["vhost"] or "/", options["user"] or "guest", state.nodes or ()
    queue_type = QUEUE_TYPES[options["queue"]]
    consequence = LOSS_CONSEQUENCE if queue_type == "stream" else DROP_CONSEQUENCE
    for member in members:
        if member.get("mem_alarm") or member.get("disk_free_alarm"):
            resource = "memory" if member.get("mem_alarm") else "disk"
            trouble = f"{member['name']} has a {resource} alarm, which blocks all publishers"
            return survey._replace(trouble=trouble, way_out=f"free {resource} there, or change the limit")
    survey = survey._replace(
        warnings=tuple(message for member in members for message in _describe_watermarks(member)),
        hidden=_list_hidden(state, consequence, access_hint),
        free_connections=_count_free_connections(state, vhost, user),
        connections_per_client=2,  # a read of a whole queue, or of a stream, has its own
    )
    if any(each["name"] == vhost and each.get("tracing") for each in state.vhosts or ()):
        survey = survey._replace(reaches=("the firehose is on: queues bound to amq.rabbitmq.trace get copies of a run's messages",))
    for kind in (queue_type, "quorum"):  # a run's list of queues is always a quorum queue
        for policy in select_policies(state.policies or (), vhost, kind):
            if any(key.startswith("federation-upstream") for key in policy["definition"]):
                harm = "the upstream brokers would get queues that a run cannot remove"
                return survey._replace(unsafe=f"the policy {policy['name']} would federate a run's queues: {harm}", way_out=POLICY_HINT)
    # At most one of the users' policies applies, and one of the operator's, whose overflow takes precedence.
    users, operators = (select_policies(each or (), vhost, queue_type) for each in (state.policies, state.operator_policies))
    imposed = {each["definition"]["overflow"] for each in operators if "overflow" in each["definition"]}
    for policy in (*users, *operators):
        rejects = {policy["definition"].get("overflow"), *imposed} <= set(REJECTING.get(queue_type, ()))
        survey = _add_policy(survey, policy, queue_type, rejects, consequence)
    return survey if survey.unsafe else _add_queue_limit(survey, state, vhost)


def may_drop_messages(survey: Survey) -> bool:
    """Return whether the survey found a policy that could drop a run's messages, or could not rule one out."""
    return any(DROP_CONSEQUENCE in text for text in (*survey.warnings, *survey.hidden))


def _list_hidden(state: BrokerState, consequence: str, access_hint: str) -> tuple[str, ...]:
    """Return a sentence for each question that the lists leave open."""
    policy = f"a policy may federate a run's queues, which leaves empty ones on the upstream brokers, or limit them ({consequence})"
    if all(each is None for each in state):
        return (f"policies, alarms, the firehose and limits on connections and queues are unknown: {policy}; {access_hint}",)
    questions = {
        f"the policies are unknown without the tag policymaker: {policy}": state.policies is None or state.operator_policies is None,
        "alarms and other users' connections are unknown without the tag monitoring": state.nodes is None,
        "alarms and the number of connections are unknown, since the management plugin has no statistics": bool(state.nodes)
        and not any("mem_alarm" in member for member in state.nodes or ()),
        "the virtual host's limits on connections and queues are unknown without the tag administrator": state.vhost_limits is None,
        "this user's limit on connections is unknown without the tag administrator": state.user_limits is None,
    }
    return tuple(text for text, is_open in questions.items() if is_open)


def _add_policy(survey: Survey, policy: Mapping[str, Any], queue_type: str, rejects: bool, consequence: str) -> Survey:
    """Return the survey with the limits that a policy sets for a run's queues. If a full queue `rejects` messages, it drops none."""
    for key, minimum in MIN_SAFE_POLICY_VALUES.items():
        given = policy["definition"].get(key, -1)  # a negative delivery-limit also means that there is none
        value = int(given[:-1]) * AGE_UNITS_MS[given[-1]] if isinstance(given, str) else given
        if value < 0 or not re.fullmatch(SUPPORTED_KEYS[queue_type], key) or (rejects and key.startswith("max-length")):
            continue
        setting = f"the policy {policy['name']} sets {key}={given} for a run's queues"
        if value < minimum:
            return survey._replace(unsafe=f"{setting}: {LOSS_CONSEQUENCE}", way_out=POLICY_HINT)
        survey = survey._replace(warnings=(*survey.warnings, f"{setting}: {consequence}"))
    return survey


def _add_queue_limit(survey: Survey, state: BrokerState, vhost: str) -> Survey:
    limit = _find_limit(state.vhost_limits, "vhost", vhost, "max-queues")
    if limit is None:
        return survey
    free = max(0, limit - sum(queue.get("vhost") == vhost for queue in state.queues or ()))
    message = f"the virtual host {vhost} allows {free} more of {limit} queues (max-queues): if a run takes them, others can declare none"
    if free < MIN_FREE_QUEUES:
        return survey._replace(unsafe=message, way_out=f"raise the limit until {MIN_FREE_QUEUES} are free, or use another: -o vhost=NAME")
    return survey._replace(warnings=(*survey.warnings, message))


def _count_free_connections(state: BrokerState, vhost: str, user: str) -> int | None:
    """Return how many connections the tightest limit leaves: the virtual host's, the user's, or a node's sockets."""
    free = [each["sockets_total"] - each["sockets_used"] for each in state.nodes or () if _has_sockets(each)]
    for limits, field, name, key, used_field in (
        (state.vhost_limits, "vhost", vhost, "max-connections", ""),
        (state.user_limits, "user", user, "max-connections", ""),
        (state.user_limits, "user", user, "max-channels", "channels"),  # each of a run's connections has one channel
    ):
        if (limit := _find_limit(limits, field, name, key)) is not None:
            free.append(limit - sum(each.get(used_field, 1) for each in state.connections or () if each.get(field) == name))
    return max(0, min(free)) if free else None


def _has_sockets(member: Mapping[str, Any]) -> bool:
    return _has_numbers(member, "sockets_total", "sockets_used") and member["sockets_total"] > 0  # RabbitMQ 4 reports 0


def _find_limit(limits: ApiRecords | None, field: str, name: str, key: str) -> int | None:
    """Return a limit of the virtual host or user with this name, or None if it has none, which a negative value also means."""
    limit = next(((each["value"] or {}).get(key, -1) for each in limits or () if each[field] == name), -1)  # no limits: []
    return limit if limit >= 0 else None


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


def select_policies(policies: ApiRecords, vhost: str, queue_type: str) -> list[Mapping[str, Any]]:
    """Return the policies that may apply to a run's queues: the one with the highest priority, or all candidates if that is uncertain."""
    kind = {"quorum": "quorum_queues", "stream": "streams"}.get(queue_type, "classic_queues")
    candidates, certain_priorities = [], []
    for policy in policies:
        if policy["vhost"] != vhost or policy["apply-to"] not in ("all", "queues", kind):
            continue
        matches = _match_sample_names(policy["pattern"])
        if any(matches):
            candidates.append(policy)
        # RabbitMQ passes over a policy with a key that the queue's type lacks, and applies the next one.
        if all(matches) and all(re.fullmatch(SUPPORTED_KEYS[queue_type], key) for key in policy["definition"]):
            certain_priorities.append(policy["priority"])
    # Among policies of equal priority, RabbitMQ's choice is undefined.
    return [policy for policy in candidates if all(policy["priority"] >= priority for priority in certain_priorities)]


def _match_sample_names(pattern: str) -> list[bool]:
    """Return whether the pattern matches each of some typical names. One with PCRE syntax that Python lacks may or may not."""
    try:
        return [re.search(pattern, name) is not None for name in SAMPLE_NAMES]
    except re.error:
        return [True, False]
