"""The preflight check of a running RabbitMQ: its nodes, existing queues, and the faults that could lose their messages.

A run in a user's project must not lose existing messages, and must not begin if the system is already broken. Queues and settings come from
the management plugin. Without it the existing data is unknown, so no faults are chosen by default. No request changes anything.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import math
import posixpath
import re
from collections.abc import Mapping, Sequence
from http import HTTPStatus
from typing import Any
from urllib.parse import SplitResult, urlsplit

from splitbrain.harness.core.error_words import reword_op_error
from splitbrain.harness.core.errors import Definite, Indefinite, UsageError
from splitbrain.harness.core.protocols.consequences import FAILOVER_CAUSES, Consequence
from splitbrain.harness.core.protocols.containers import DEFAULT_FAULTS, Survey
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.settings.urls import SERVER_NAME, Server, is_by_url
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.http_request import send_request
from splitbrain.targets.database import display_name, display_names, serving_nodes
from splitbrain.targets.membership import is_address_of, list_absent_members
from splitbrain.targets.memory_limit import MemoryBudget
from splitbrain.targets.preflight_errors import NOTHING_TOUCHED, AccessError, diagnose_no_answer, login_hint
from splitbrain.targets.rabbitmq.connection import LimitReached
from splitbrain.targets.rabbitmq.limits import ApiRecords, BrokerState, add_limits
from splitbrain.targets.rabbitmq.topology import PORT, QUEUE_PREFIX, connect
from splitbrain.targets.tls import build_context

QUERY_TIMEOUT_S = 3.0
MAX_FAULT_FAILOVER_TIMES = 4  # a run partitions or pauses a node for up to about this many times the failover time
FIRST_WITHOUT_MNESIA = (4, 3)  # https://github.com/rabbitmq/rabbitmq-server/blob/main/release-notes/4.3.0.md
REPLICATED_QUEUE_TYPES = ("quorum", "stream")
NODES_PATH = (
    "/api/nodes?columns=name,running,partitions,net_ticktime,mem_alarm,disk_free_alarm,mem_used,mem_limit,disk_free,disk_free_limit"
    ",sockets_used,sockets_total,db_dir"
)
POLICY_PATHS = ("/api/policies", "/api/operator-policies")
QUEUES_PATH = "/api/queues?columns=name,vhost,type,durable,auto_delete,exclusive,messages,messages_persistent,state"
LIMIT_PATHS = ("/api/vhosts?columns=name,tracing", "/api/vhost-limits", "/api/user-limits", "/api/connections?columns=user,vhost,channels")
MANAGEMENT_HINT = "to find out, add -o management=http://HOST:15672, the address of the management plugin"
PLUGIN_HINT = "to find out, enable the management plugin and log in as a user with the tag administrator"
PERMISSIONS_HINT = "use a user who may configure and read the queues splitbrain.*, and write to amq.default"
QUEUE_LIMIT = "queue_limit"  # added to a server's properties if it refuses further queues
HTTP_ERRORS = (OSError, ValueError)
ApiResponse = list[dict[str, Any]]


async def inspect_rabbitmq(site: Site, options: Mapping[str, Any], failover_s: float) -> Survey:
    """Query all nodes. Raise UsageError for a refused login or several clusters, and SetupError if a node does not answer."""
    nodes = serving_nodes(site)
    properties = dict(
        zip([node.name for node in nodes], await asyncio.gather(*(_inspect_server(node, site, options) for node in nodes)), strict=True)
    )
    versions = {name: each["version"] for name, each in properties.items()}
    if is_by_url(options) and len({each.get("cluster_name", "") for each in properties.values()}) > 1:
        raise UsageError(f"{display_names(nodes)} belong to different clusters", "nothing was touched", "test each on its own")
    if options.get("management"):
        await _check_management_option(options, properties[nodes[0].name].get("cluster_name", ""))
    clusters = await _query_management_api(nodes, site, options, NODES_PATH)
    if len({frozenset(each["name"] for each in members) for members in clusters}) > 1:
        message = f"{display_names(nodes)} belong to different clusters"
        raise UsageError(message, "nothing was touched", "select one with --service")
    managed = _choose_managed_node(nodes)
    answers = await asyncio.gather(
        *(_query_management_api(managed, site, options, path) for path in (QUEUES_PATH, *POLICY_PATHS, *LIMIT_PATHS))
    )
    state = BrokerState(*(next(iter(each), None) for each in (clusters, *answers)))
    if state.nodes is not None and state.queues is not None:
        survey = _describe_queues(versions, state.nodes, state.queues, failover_s)
    elif is_by_url(options):  # no fault reaches its servers
        survey = Survey(versions=versions)
    else:
        survey = Survey(
            versions=versions,
            holds="an unknown number of queues (the management plugin does not answer or rejects this user)",
            endangered_by=dict.fromkeys(FAILOVER_CAUSES, "the contents of its queues are unknown"),
            faults=DEFAULT_FAULTS,
        )
    if state.nodes is not None and not is_by_url(options):
        survey = _add_members(survey, state.nodes, nodes)
    if limit := properties[nodes[0].name].get(QUEUE_LIMIT):
        survey = survey._replace(unsafe=limit, way_out="raise max-queues, or use another virtual host: -o vhost=NAME")
    return add_limits(survey, state, options, MANAGEMENT_HINT if is_by_url(options) else PLUGIN_HINT)


def _choose_managed_node(nodes: Sequence[Node]) -> Sequence[Node]:
    """Return one node, with the management plugin if any has it."""
    return [node for node in nodes if node.port("management", 0)][:1] or nodes[:1]


async def read_queues_and_policies(site: Site, options: Mapping[str, Any]) -> tuple[ApiRecords | None, ApiRecords | None]:
    """Return the existing queues, and the users' and the operator's policies; None for what the management plugin does not show."""
    managed = _choose_managed_node(serving_nodes(site))
    queues, users, operators = await asyncio.gather(
        *(_query_management_api(managed, site, options, path) for path in (QUEUES_PATH, *POLICY_PATHS))
    )
    policies = [*users[0], *operators[0]] if users and operators else None
    return next(iter(queues), None), policies


def _add_members(survey: Survey, members: ApiRecords, nodes: Sequence[Node]) -> Survey:
    """Return the survey with the absent members and the data folders. A node's feature flags are beside its `db_dir`."""
    own_folders = {
        node.name: member["db_dir"]
        for member in members
        for node in nodes
        if member.get("db_dir") and (len(members) == 1 or is_address_of(member["name"], node))
    }
    return survey._replace(
        absent_members=list_absent_members([each["name"] for each in members], nodes),
        data_folders={node: (posixpath.dirname(folder),) for node, folder in own_folders.items()},
        data_paths={node: {f"{folder}/": ""} for node, folder in own_folders.items()},
    )


def parse_management_url(text: str) -> SplitResult:
    """Return the parts of the option `management`. Raise UsageError unless it is an HTTP or HTTPS address without a login."""
    with contextlib.suppress(ValueError):
        url = urlsplit(text)
        if url.scheme in ("http", "https") and url.hostname and url.port != 0 and re.fullmatch(r"[\w:/.\[\]%~-]+", text, re.ASCII):
            return url
    raise UsageError("the option management is not an address without a login", way_out="write -o management=http://HOST:15672")


async def _check_management_option(options: Mapping[str, Any], cluster_name: str) -> None:
    """Raise AccessError unless the option `management` names this cluster's plugin, and that accepts the user."""
    url = options["management"]
    try:
        overview = await asyncio.to_thread(_get_json, parse_management_url(url), options, "/api/overview?columns=cluster_name")
    except PermissionError as error:
        hint = "give the user the tag monitoring or administrator, or omit -o management"
        raise AccessError(f"the management plugin at {url} rejects this user", NOTHING_TOUCHED, hint) from error
    except HTTP_ERRORS as error:
        raise AccessError(f"no management plugin answers at {url}: {error}", NOTHING_TOUCHED, "correct or omit -o management") from error
    if not isinstance(overview, dict) or overview.get("cluster_name") != cluster_name:
        raise AccessError(f"{url} does not manage the cluster {cluster_name}", NOTHING_TOUCHED, "correct or omit -o management")


def _describe_queues(versions: Mapping[str, str], members: ApiRecords, queues: ApiRecords, failover_s: float) -> Survey:
    """Return a survey with the existing queues, and the faults that spare them."""
    user_queues = [queue for queue in queues if not queue["name"].startswith(QUEUE_PREFIX)]
    tick_s = min(float(each.get("net_ticktime") or 0) for each in members)  # 0: unknown
    may_split = tick_s < MAX_FAULT_FAILOVER_TIMES * failover_s and len(members) > 1 and any(map(_handles_partitions, versions.values()))
    destructive = _find_destructive_faults(user_queues, may_split, tick_s)
    return Survey(
        versions=versions,
        holds=_describe_existing_data(user_queues),
        endangered_by=destructive,
        trouble=_find_problem(members, user_queues),
        faults=DEFAULT_FAULTS,
    )


async def check_login(access: Access, port: str) -> None:
    """Raise AccessError unless this user may log in and use queues."""
    await _inspect_server(access.node, access.site, access.options)


async def _inspect_server(node: Node, site: Site, options: Mapping[str, Any]) -> Mapping[str, str]:
    """Check that the user may log in and use queues, and return the server's properties."""
    node_name = display_name(node)
    try:
        async with connect(Access(node, site, options, scale_limit(QUERY_TIMEOUT_S))) as connection:
            try:
                refusal = await connection.find_refusal(f"{QUEUE_PREFIX}check")
            except LimitReached as error:  # not raised, since `heal` must still be able to remove a run's queues
                return {**connection.server, QUEUE_LIMIT: str(error)}
            if refusal:
                hint = "export RABBITMQ_PASSWORD=…; add -o user=NAME -o password=env:RABBITMQ_PASSWORD for a user with that permission"
                hint = PERMISSIONS_HINT if is_by_url(options) else hint
                raise AccessError(f"this user may not {refusal} on {node_name}", "nothing was touched", hint)
            return connection.server
    except LimitReached as error:
        hint = "raise that limit, or use another user or virtual host: -o user=NAME, -o vhost=NAME"
        raise AccessError(f"{node_name}: {str(error).removeprefix('not sent: ')}", NOTHING_TOUCHED, hint) from error
    except (Definite, Indefinite) as error:
        text = reword_op_error(str(error).removeprefix("not sent: "))
        if "ACCESS_REFUSED" in text:
            hint = login_hint(options, "export RABBITMQ_PASSWORD=…; add -o user=NAME -o password=env:RABBITMQ_PASSWORD")
            raise AccessError(f"{node_name} rejects the login: {text}", "nothing was touched", hint) from error
        if "virtual host" in text:
            raise AccessError(f"{node_name}: {text}", "nothing was touched", "add -o vhost=NAME") from error
        raise await diagnose_no_answer(
            Access(node, site, options, scale_limit(QUERY_TIMEOUT_S)), node.port("client", PORT), error
        ) from error


async def read_memory_budget(access: Access) -> MemoryBudget | None:
    """Return the memory at which the brokers block publishers, or None if the management plugin does not tell."""
    clusters = await _query_management_api([access.node], access.site, access.options, NODES_PATH)
    # The plugin does not say which member has answered, so only the lowest watermark is certain to be reached here.
    sizes = [member["mem_limit"] for members in clusters for member in members if isinstance(member.get("mem_limit"), int)]
    return MemoryBudget("vm_memory_high_watermark", min(sizes), "publishers are blocked sooner") if sizes else None


async def _query_management_api(nodes: Sequence[Node], site: Site, options: Mapping[str, Any], path: str) -> list[ApiResponse]:
    """Request a path from every node that has the management plugin, and return the successful responses."""
    if options.get("management"):
        urls = [parse_management_url(options["management"])]
    else:
        addresses = [site.endpoint(node, port) for node in nodes if (port := node.port("management", 0))]
        urls = [urlsplit(f"http://{Server(*address).label}") for address in addresses]

    def get_list(url: SplitResult) -> Any:
        with contextlib.suppress(*HTTP_ERRORS):
            return _get_json(url, options, path)

    answers = await asyncio.gather(*(asyncio.to_thread(get_list, url) for url in urls))
    return [answer for answer in answers if isinstance(answer, list)]


def _get_json(url: SplitResult, options: Mapping[str, Any], path: str) -> Any:
    """Return the JSON at this path. Raise PermissionError if the user may not read it, and one of HTTP_ERRORS for any other failure."""
    login = base64.b64encode(f"{options['user'] or 'guest'}:{options['password'] or 'guest'}".encode()).decode()
    host, tls = url.hostname or "", None
    if url.scheme == "https":
        verify = "none" if options.get("verify") == "none" else "full"
        tls = build_context({**options, "tls": True, "verify": verify, SERVER_NAME: host})
    address = host, url.port or (443 if tls else 80)
    answer = send_request(address, url.path.rstrip("/") + path, QUERY_TIMEOUT_S, headers={"Authorization": f"Basic {login}"}, tls=tls)
    if answer.status != HTTPStatus.OK:
        raise (PermissionError if answer.status in (401, 403) else OSError)(f"status {answer.status}")
    return json.loads(answer.body)


def _describe_existing_data(queues: ApiRecords) -> str:
    messages = sum(queue.get("messages", 0) for queue in queues)
    queue_count = f"{len(queues)} queue{'s' * (len(queues) > 1)}"
    if any("messages" not in queue for queue in queues):
        return queue_count
    return f"{queue_count} with {messages} message{'s' * (messages != 1)}" if queues else ""


def _handles_partitions(version: str) -> bool:
    """Return whether this version may have Mnesia, whose sides diverge in a partition. An unknown one may."""
    return tuple(map(int, re.findall(r"\d+", version)[:2])) < FIRST_WITHOUT_MNESIA


def _find_destructive_faults(queues: ApiRecords, may_split: bool, tick_s: float) -> dict[str, str]:
    """Return consequence of a fault -> the damage that it could do.

    `tick_s` is net_ticktime, after which a node considers a silent one down. `may_split` means that a fault can last that long.
    """
    damage: dict[str, str] = {}
    if temporary := [queue["name"] for queue in queues if queue.get("auto_delete") or queue.get("exclusive")]:
        reason = f"the queue {temporary[0]} is auto-delete or exclusive: it is deleted with its messages when its consumer is disconnected"
        damage = dict.fromkeys(FAILOVER_CAUSES, reason)
    if may_split:
        reason = (
            f"nodes that lose contact for {f'{tick_s:g} s' if tick_s else 'an unknown time'} declare a partition; depending on "
            "cluster_partition_handling, one side then discards its data, or the nodes stay partitioned until they are restarted"
        )
        damage[Consequence.ISOLATES_NODE] = reason
    classic = [queue for queue in queues if queue["type"] not in REPLICATED_QUEUE_TYPES]
    if any("messages_persistent" not in queue for queue in classic):
        damage[Consequence.ENDS_PROCESS] = "some of its queues have no statistics, so their messages may not be persistent"
    if any(not queue["durable"] for queue in queues):
        damage[Consequence.ENDS_PROCESS] = "some of its queues are not durable: they are lost when their node restarts"
    if any(queue.get("messages", 0) > queue.get("messages_persistent", math.inf) for queue in classic):
        damage[Consequence.ENDS_PROCESS] = "some of its messages are not persistent: they are lost when their node restarts"
    return damage


def _find_problem(members: ApiRecords, queues: ApiRecords) -> str:
    """Return why the system is already broken, or "" if it is healthy."""
    if down := [each["name"] for each in members if not each.get("running")]:
        return f"{', '.join(down)} is down"
    if partitioned := [each["name"] for each in members if each.get("partitions")]:
        return f"{', '.join(partitioned)} is still partitioned from other nodes and must be restarted"
    if down := [queue["name"] for queue in queues if queue.get("state") in ("down", "crashed")]:
        return f"the queue {down[0]} is down"
    return ""
