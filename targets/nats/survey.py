"""The preflight check of a running NATS: its servers, existing streams, and the faults that could damage them.

A run in a user's project must not damage existing data, and must not begin if the system is already broken. Only INFO messages and
JetStream API requests that change nothing are used.
"""

from __future__ import annotations

import asyncio
import re
import socket
from collections.abc import Collection, Mapping
from typing import Any

from splitbrain.harness.busy import stretch
from splitbrain.harness.errors import Definite, Indefinite, SetupError, UsageError
from splitbrain.harness.systems.facts import Survey
from splitbrain.harness.target import Access, Node, Site
from splitbrain.harness.words import counted
from splitbrain.targets.database import display_name, serving_nodes
from splitbrain.targets.nats import streams
from splitbrain.targets.nats.places import PORT, greeted, wire
from splitbrain.targets.nats.wire import Refused
from splitbrain.targets.refusals import UNTOUCHED, AccessError, explain_silence
from splitbrain.targets.tls import CERTIFICATE_HINT, diagnose_tls, uses_tls

ASK_S = 3.0
DOWN_KINDS = ("kill", "restart", "stop", "memory", "power")  # after these a server has only the data on its disk
MIB = 1 << 20
RESERVE_SHARE, MAX_RESERVE, WARN_BELOW = 0.25, 32 * MIB, 256 * MIB
CAS_FIXED_IN = (2, 9, 21)
NAMELESS = 10056  # the error code for a create request whose name differs from its subject's; nothing is created


async def survey(site: Site, options: Mapping[str, Any]) -> Survey:
    """Query all servers. Raise UsageError for a refused login, several systems or no JetStream; SetupError if a node does not answer."""
    nodes = serving_nodes(site)
    said = dict(zip([node.name for node in nodes], await asyncio.gather(*(_greeting(node, site, options) for node in nodes)), strict=True))
    _one_system(nodes, said)
    _check_tls(display_name(nodes[0]), said[nodes[0].name], options)
    existing, account = await _streams(nodes[0], site, options)
    found = [each for each in existing if streams.run_of(each["config"]["name"]) is None]
    if wide := [each["config"]["name"] for each in found if any(map(streams.meets_ours, each["config"].get("subjects") or ()))]:
        seen = f"the stream {wide[0]} takes messages of subjects that a run needs, so a run can make no stream of its own"
        raise UsageError(seen, "nothing was touched", "log in to another account of the same servers: -o user=NAME -o password=env:NAME")
    full = [each for each in found if each["state"]["messages"]]
    losing = _losing(full)
    surveyed = Survey(
        roles=dict.fromkeys(said, "server"),
        versions={name: each["version"] for name, each in said.items()},
        holds=f"{counted(sum(each['state']['messages'] for each in full), 'message')} in {counted(len(full), 'stream')}" if full else "",
        losing=losing,
        trouble=_trouble(found, {each["server_name"] for each in said.values()}),
        faults=tuple(kind for kind in ("partition", "pause", "kill") if kind not in losing),
    )
    surveyed = surveyed._replace(warnings=list_version_warnings(surveyed.versions.values()))
    return _add_limits(surveyed, account, streams.replicas(site, options))


def list_version_warnings(versions: Collection[str]) -> tuple[str, ...]:
    """Return a warning if a cluster has a server whose compare-and-set is not atomic, since the anomaly then looks like something else."""
    affected = [version for version in versions if tuple(map(int, re.findall(r"\d+", version)[:3])) < CAS_FIXED_IN]
    if not affected or len(versions) == 1:
        return ()
    return (
        f"NATS {affected[0]} can accept two concurrent compare-and-sets of one revision, and confirmed reads use them, so this can also "
        "show as a stale read. Fixed in 2.9.21: https://github.com/nats-io/nats-server/issues/4320",
    )


def _check_tls(called: str, greeting: Mapping[str, Any], options: Mapping[str, Any]) -> None:
    """Raise AccessError if the TLS options do not fit what the server's INFO message requires."""
    if greeting.get("tls_required") and greeting.get("tls_verify") and not options.get("cert"):
        raise AccessError(f"{called} wants a client certificate", UNTOUCHED, CERTIFICATE_HINT)
    if greeting.get("tls_required") and not uses_tls(options):
        raise AccessError(f"{called} accepts only TLS connections", UNTOUCHED, "add -o tls=true")
    if uses_tls(options) and not greeting.get("tls_required") and not greeting.get("tls_available"):
        raise AccessError(f"{called} does not speak TLS on this port", UNTOUCHED, "leave out the options tls, cert, key and ca")


def _add_limits(found: Survey, account: Mapping[str, Any], replicas: int) -> Survey:
    """Return the survey with the consequences of the account's limits added. An account has one set, or one per replica count."""
    tier = (account.get("tiers") or {}).get(f"R{replicas}", account)
    limits = tier.get("limits", {})
    way_out = "raise the account's limit, or log in to another account: -o user=NAME -o password=env:NAME"
    if 0 < limits.get("max_streams", -1) <= tier.get("streams", 0):
        return found._replace(unsafe=f"the account has all {limits['max_streams']} streams that it may have (max_streams)", way_out=way_out)
    if limits.get("max_bytes_required"):
        return found._replace(unsafe="the account requires max_bytes of each stream, and a run's streams have none", way_out=way_out)
    quota = limits.get("max_storage", -1)
    free = quota - tier.get("storage", 0)
    if quota <= 0 or free >= WARN_BELOW:
        return found
    says = (
        f"the account has {max(free, 0) / MIB:.1f} of {quota / MIB:.1f} MiB left (max_file): if a run's messages fill that, "
        "other clients' messages are refused until its streams are removed"
    )
    if free < min(RESERVE_SHARE * quota, MAX_RESERVE):
        return found._replace(unsafe=says, way_out=way_out)
    return found._replace(warnings=(*found.warnings, says))


def _skip_greeting(connection: socket.socket) -> None:
    """Skip the INFO line that a server sends in plain text before the TLS handshake."""
    with connection.makefile("rb", buffering=0) as lines:
        lines.readline()


async def _greeting(node: Node, site: Site, options: Mapping[str, Any]) -> dict[str, Any]:
    access, called = Access(node, site, options, stretch(ASK_S)), display_name(node)
    try:
        return await greeted(access)
    except (OSError, ValueError, Definite) as error:
        found = await explain_silence(access._replace(options={}), node.port("client", PORT), error)
        if isinstance(found, AccessError):
            seen = f"{called} expects the TLS handshake before its greeting, which this target does not support"
            raise AccessError(seen, UNTOUCHED, "set handshake_first: auto in its tls block, and add -o tls=true") from error
        raise found from error


def _one_system(nodes: list[Node], said: Mapping[str, Mapping[str, Any]]) -> None:
    """Raise UsageError if the servers belong to different clusters, or lack JetStream."""
    names = [display_name(node) for node in nodes]
    if len({each.get("cluster") or each["server_id"] for each in said.values()}) > 1:
        seen = f"{', '.join(names)} belong to different clusters, or to none"
        raise UsageError(seen, "nothing was touched", "test one: --service")
    if without := [name for name, each in zip(names, said.values(), strict=True) if not each.get("jetstream")]:
        seen = f"{', '.join(without)} has no JetStream, and without it NATS keeps no messages"
        raise UsageError(seen, "nothing was touched", "start it with -js, or choose the servers that have it: --service")


async def _streams(node: Node, site: Site, options: Mapping[str, Any]) -> tuple[list[dict[str, Any]], dict[str, Any]]:
    """Return all streams, and the account's usage and limits. Raise AccessError if this user may not log in or create streams."""
    called, port = display_name(node), node.port("client", PORT)
    try:
        async with wire(Access(node, site, options, stretch(ASK_S))) as asked:
            try:
                # This request is invalid on purpose: it tests the permission to create streams without creating one.
                await asked.api("STREAM.CREATE.splitbrain-check", {"name": "another"})
            except Refused as error:
                if error.code != NAMELESS:
                    raise
            return await streams.everything(asked), await asked.api("INFO")
    except (OSError, Definite, Indefinite) as error:
        if not any(word in str(error).lower() for word in ("authorization", "permissions", "not enabled for account")):
            if uses_tls(options) and (tls := await diagnose_tls(called, site.endpoint(node, port), options, _skip_greeting)):
                raise AccessError(tls.seen, UNTOUCHED, tls.way_out) from error
            raise SetupError(f"JetStream does not answer at {called}: {error}", "nothing was touched", f"docker logs {called}") from error
        known = options["password"] or options["token"]
        seen = (
            f"{called} refuses the login: {error}"
            if known
            else f"{called} needs a login that may make streams, and none was found: {error}"
        )
        way_out = "export NATS_PASSWORD=…; add -o user=NAME -o password=env:NATS_PASSWORD (a token: -o token=env:NAME)"
        raise AccessError(seen, "nothing was touched", way_out) from error


def _losing(full: list[dict[str, Any]]) -> dict[str, str]:
    """Return kind of fault -> the damage that it could do to existing messages."""
    memory = [each["config"]["name"] for each in full if each["config"]["storage"] == "memory"]
    found = dict.fromkeys(DOWN_KINDS, f"{', '.join(memory)} is kept in memory only") if memory else {}
    if full:
        found["power"] = "servers sync messages to disk every two minutes, unless sync_interval says otherwise"
    return found


def _trouble(found: list[dict[str, Any]], here: Collection[str]) -> str:
    """Return why the system is already broken, or "" if it is healthy.

    `running` names the servers that answered. It is needed because a stream's leader takes ten seconds to notice a missing replica.
    """
    for each in found:
        if not (group := each.get("cluster")):  # a single server
            continue
        name, leader = each["config"]["name"], group.get("leader")
        if not leader:
            return f"the stream {name} has no leader"
        members = [{"name": leader}, *(group.get("replicas") or [])]
        if away := [member["name"] for member in members if member.get("offline") or member["name"] not in here]:
            return f"{', '.join(away)} of the stream {name} is offline"
    return ""
