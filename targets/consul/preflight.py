"""Inspects a running Consul before a run: its agents' roles and settings, the token's permissions, and whether it has a leader.

A run shares an agent's limits with the owner's application, and its writes trigger the watches on its folder. An agent shows its limits and
the number of its watches to a token with agent:read; what is watched is never visible.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import Mapping, Sequence
from http import HTTPStatus
from typing import Any, NamedTuple

from splitbrain.harness.core.errors import Indefinite
from splitbrain.harness.core.protocols.consequences import FAILOVER_CAUSES, Consequence
from splitbrain.harness.core.protocols.containers import DEFAULT_FAULTS, Survey
from splitbrain.harness.core.protocols.site import Access, Site
from splitbrain.harness.core.settings.urls import is_by_url
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.targets.consul.connection import PORT, Denied, get_run_folder, use_agent
from splitbrain.targets.database import REQUEST_ERRORS, display_as_subject, display_name, display_names
from splitbrain.targets.local_connections import count_local_connections
from splitbrain.targets.membership import list_absent_members
from splitbrain.targets.preflight_errors import NOTHING_TOUCHED, AccessError, diagnose_no_answer

QUERY_TIMEOUT_S = 3.0
TOKEN_HINT = "export CONSUL_HTTP_TOKEN=…; add -o token=env:CONSUL_HTTP_TOKEN"
IMPOSSIBLE_INDEX = 1 << 62
ENFORCING, UNLIMITED_RATE = 2, 1e9  # the mode of `request_limits` that refuses requests; no limit is shown as -1 or a huge number
DEV_MODE_REASON = "an agent in -dev mode keeps its data only in memory"
BLOCKING_QUERIES = "Consul does not show blocking queries: a consul-template or consul-replicate that watches all keys also gets a run's"


class _Agent(NamedTuple):
    """What an agent reports. `about` is {} if the token may not read it; `peers` is empty if it has no leader.

    `session_risk` says which sessions of others a fault may end.
    """

    about: Mapping[str, Any]
    peers: frozenset[str] = frozenset()
    has_keys: bool = False
    may_lock: bool = True
    session_risk: str = ""


async def inspect_consul(site: Site, options: Mapping[str, Any]) -> Survey:
    """Query all agents. Raise AccessError for a refused token or several clusters, and SetupError if an agent does not answer."""
    agents = await asyncio.gather(*(_inspect_agent(Access(node, site, options, scale_limit(QUERY_TIMEOUT_S))) for node in site.nodes))
    clusters = [agent.peers for agent in agents if agent.peers]
    if any(peers.isdisjoint(clusters[0]) for peers in clusters):  # each datacenter has its own keys
        hint = "name the agents of one" if is_by_url(options) else "select the agents of one with --service"
        raise AccessError(f"{display_names(site.nodes)} belong to different clusters or datacenters", NOTHING_TOUCHED, hint)
    about = {node.name: agent.about for node, agent in zip(site.nodes, agents, strict=True) if agent.about}
    leaderless = [node for node, agent in zip(site.nodes, agents, strict=True) if not agent.peers]
    servers = [each["DebugConfig"] for each in about.values() if each["Config"]["Server"]]
    possible_servers = [node for node in site.nodes if node.name not in about or about[node.name]["Config"]["Server"]]
    folders = {name: str(each.get("DebugConfig", {}).get("DataDir")) for name, each in about.items()}
    session_risk = next((agent.session_risk for agent in agents if agent.session_risk), "")
    hazards: dict[str, str] = dict.fromkeys(FAILOVER_CAUSES, session_risk) if session_risk else {}
    hazards[Consequence.ENDS_PROCESS] = _explain_restart_loss(servers) or session_risk
    survey = Survey(
        roles={name: "primary" if is_leader(each) else "replica" if each["Config"]["Server"] else "client" for name, each in about.items()},
        without_data=tuple(name for name, each in about.items() if not each["Config"]["Server"]),
        versions={name: str(each["Config"]["Version"]) for name, each in about.items()},
        failover_s=max(filter(None, map(_estimate_failover, servers)), default=None),
        holds="keys" if any(agent.has_keys for agent in agents) else "",
        endangered_by=hazards,
        trouble=f"{display_as_subject(leaderless)} without a leader" if leaderless else "",
        faults=DEFAULT_FAULTS,
        hidden=(BLOCKING_QUERIES,),
        absent_members=() if is_by_url(options) else list_absent_members(frozenset().union(*clusters), possible_servers),
        data_folders={name: (folder,) for name, folder in folders.items() if folder.startswith("/")},
    )
    if not all(agent.may_lock for agent in agents):
        survey = survey._replace(warnings=("this token may not write sessions, which the workload lock needs",))
    for node, agent in zip(site.nodes, agents, strict=True):
        survey = _add_settings(survey, Access(node, site, options, 0), agent.about.get("DebugConfig"))
    return survey


def _add_settings(survey: Survey, access: Access, settings: Mapping[str, Any] | None) -> Survey:
    """Return the survey with the consequences of an agent's watches and limits added."""
    name = display_name(access.node)
    if settings is None:
        message = f"the watches of {name} and its limits on connections and requests are unknown without agent:read"
        return survey._replace(hidden=(*survey.hidden, message))
    if (limit := settings.get("HTTPMaxConnsPerClient", 0)) > 0:
        free = max(0, limit - count_local_connections(*access.endpoint(access.node.port("client", PORT))))
        survey = survey._replace(free_connections=free if survey.free_connections is None else min(free, survey.free_connections))
    if watches := settings.get("Watches"):
        message = f"{name} has {format_count(len(watches), 'watch', 'watches')} but hides the keys: a handler for all keys gets a run's too"
        survey = survey._replace(hidden=(*survey.hidden, message))
    rates = [settings.get("RPCRateLimit")]
    if settings.get("RequestLimitsMode") == ENFORCING:
        rates += [settings.get("RequestLimitsReadRate"), settings.get("RequestLimitsWriteRate")]
    if rate := min((each for each in rates if isinstance(each, int | float) and 0 < each < UNLIMITED_RATE), default=0):
        return survey._replace(risk=f"{name} allows {rate:g} requests per second in all, so a run can get other clients' requests refused")
    return survey


def is_leader(about: Mapping[str, Any]) -> bool:
    """Return whether an agent's description of itself says that it is the leader."""
    return bool(about["Stats"]["consul"].get("leader") == "true")


def _explain_restart_loss(servers: Sequence[Mapping[str, Any]]) -> str:
    """Return what a restart could lose, given the settings of the servers that show them; "" if nothing."""
    if not servers:
        return "no server shows this token whether it keeps its data on disk; that needs agent:read"
    return DEV_MODE_REASON if any(settings.get("DevMode") for settings in servers) else ""


def _estimate_failover(settings: Mapping[str, Any]) -> float:
    """Return T in seconds, or 0 if it is unknown. A follower waits for one to two timeouts, and then needs votes."""
    match = re.fullmatch(r"([\d.]+)s", str(settings.get("ConsulRaftElectionTimeout")))
    return 2 * float(match[1]) + 0.5 if match else 0.0


async def check_login(access: Access, port: str) -> None:
    """Raise AccessError unless this token may write a run's keys."""
    await _inspect_agent(access)


async def _inspect_agent(access: Access) -> _Agent:
    name, folder = display_name(access.node), get_run_folder(access, access.site.run_id or "check")
    try:
        return await use_agent(access, lambda agent: _query_agent(agent, folder))
    except Denied as error:
        who = "this token" if access.connection_options["token"] else "a client without a token"
        problem = "rejects the token" if "not found" in str(error) else f"does not let {who} write to {folder.rsplit('/', 2)[0]}/"
        raise AccessError(f"{name} {problem}", NOTHING_TOUCHED, TOKEN_HINT) from error
    except REQUEST_ERRORS as error:
        raise await diagnose_no_answer(access, access.node.port("client", PORT), error) from error


def _query_agent(agent: Any, folder: str) -> _Agent:
    from consul.exceptions import ACLPermissionDenied, ConsulException

    about, has_keys = {}, False
    with contextlib.suppress(ACLPermissionDenied):  # an application's token rarely has this permission
        about = agent.agent.self()
    try:
        leader = agent.status.leader()
    except ConsulException as error:
        if "No known Consul servers" not in str(error) and "No cluster leader" not in str(error):
            raise
        leader = ""
    if leader is None:
        raise Indefinite("this is not Consul's HTTP API")
    if not leader:
        return _Agent(about)
    may_lock = _check_permissions(agent, folder, about.get("Config", {}).get("NodeName"))
    with contextlib.suppress(ACLPermissionDenied):
        has_keys = bool(agent.kv.get("", keys=True, separator="/")[1])
    return _Agent(about, frozenset(agent.status.peers()), has_keys, may_lock, _explain_session_risk(agent, folder))


def _explain_session_risk(agent: Any, folder: str) -> str:
    """Return why a fault could end a session that is not a run's, or "". A session ends with its node's health, or without renewals."""
    runs_folder = f"{folder.rsplit('/', 2)[0]}/"
    if sessions := [each for each in agent.session.list()[1] or () if not each["Name"].startswith(runs_folder)]:
        return f"it has {format_count(len(sessions), 'session')}, and a session that ends releases or deletes the keys that it locks"
    response = _ask_authorizer(agent, [{"Resource": "session", "Segment": "", "Access": "read"}])
    if _has_no_acls(response) or (response.status_code == HTTPStatus.OK and response.json()[0]["Allow"]):
        return ""
    return "it may have sessions that lock keys, which it shows only to a token with session:read"


def _ask_authorizer(agent: Any, questions: Sequence[Mapping[str, str]]) -> Any:
    """Return the response about the token's permissions. Consul's own UI asks this way, which writes nothing."""
    http, timeout_s = agent.http, scale_limit(QUERY_TIMEOUT_S)
    return http.session.post(http.uri("/v1/internal/acl/authorize"), json=questions, verify=http.verify, cert=http.cert, timeout=timeout_s)


def _has_no_acls(response: Any) -> bool:
    return bool(response.status_code == HTTPStatus.UNAUTHORIZED and "ACL support disabled" in response.text)


def _check_permissions(agent: Any, folder: str, node: str | None) -> bool:
    """Raise Denied unless the token may write to the folder. Return False if it certainly may not write sessions on the agent's node."""
    questions = [
        {"Resource": kind, "Segment": name, "Access": "write"} for kind, name in (("key", folder), ("session", node)) if name is not None
    ]
    response = _ask_authorizer(agent, questions)
    if _has_no_acls(response):
        return True
    if response.status_code == HTTPStatus.FORBIDDEN and "not found" in response.text:
        raise Denied(response.text)
    if response.status_code != HTTPStatus.OK:  # before 1.7, or behind a proxy that forwards only the public API
        agent.kv.put(f"{folder}permission", "", cas=IMPOSSIBLE_INDEX)  # it is authorised, and then fails its condition
        return True
    answers = [bool(each["Allow"]) for each in response.json()]
    if not answers[0]:
        raise Denied("permission denied")
    return answers[-1]
