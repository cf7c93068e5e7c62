"""Says what a run's keys reach beside the primary: replicas, subscribers of keyspace notifications and modules; and how many clients fit.

Only commands that read are sent. Search indexes need no check: they cover hashes and JSON documents, and the client writes neither.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, NamedTuple

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.targets.database import display_name
from splitbrain.targets.redis.memory import MIB
from splitbrain.targets.redis.topology import ask

SETTINGS = ("notify-keyspace-events", "maxclients", "min-replicas-to-write", "stop-writes-on-bgsave-error", "save", "dir")
FILE_SETTINGS = ("dbfilename", "appenddirname", "appendfilename")
REPLICA_SETTINGS = ("replica-ignore-maxmemory",)
RUN_EVENTS = frozenset("Ag$lszno")  # the classes of keyspace events that a run causes: all, generic, by type, new or overwritten key
TRIGGER_MODULES = re.compile(r"module:name=(rg|redisgears\w*),")
MAX_REPLICA_LAG_S = 10
SYNCED_STATES = ("online", "stable_sync", None)  # of a replica in Redis, Dragonfly and Kvrocks; only the first counts its lag in seconds


class ServerFacts(NamedTuple):
    """What one server says about itself.

    config    the values of SETTINGS; None if this user may not read them
    channels  its subscribed channels of keyspace notifications; None if this user may not list them
    triggers  its modules that run code when keys change
    """

    name: str
    info: Mapping[str, str]
    config: Mapping[str, str] | None
    channels: list[str] | None
    triggers: list[str]


async def read_facts(access: Access, info: Mapping[str, str]) -> ServerFacts:
    """Query a server whose INFO is known."""

    async def ask_if_allowed(*words: Any) -> Any:
        try:
            return await ask(access, *words)
        except (Definite, Indefinite):  # denied or renamed; a proxy closes the connection instead
            return None

    config: dict[str, str] | None = {}
    for name in (*SETTINGS, *FILE_SETTINGS, *REPLICA_SETTINGS * (info["role"] != "master")):  # before Redis 7, one at a time
        if config is not None:
            reply = await ask_if_allowed("CONFIG", "GET", name)
            config = None if reply is None else config | dict(zip(reply[::2], reply[1::2], strict=True))
    channels = await ask_if_allowed("PUBSUB", "CHANNELS", "__key*") if info.get("pubsub_channels") != "0" else []
    triggers = TRIGGER_MODULES.findall(await ask_if_allowed("INFO", "modules") or "") if "module" in info else []
    return ServerFacts(display_name(access.node), info, config, channels, triggers)


def add_reach(survey: Survey, servers: list[ServerFacts], database: str) -> Survey:
    """Return the survey with what a run's keys reach on these servers, and with their free connections."""
    reaches, hidden, risks, warnings, troubles = [], [], [], list(survey.warnings), [survey.trouble]
    for server in servers:
        if replicas := _list_replicas(server):
            backlog = f"{int(server.info.get('repl_backlog_size', 0)) / MIB:.1f} MiB"
            reaches.append(
                f"{format_count(len(replicas), 'replica')} of {server.name}; one that is disconnected while more than {backlog} are "
                "written (repl-backlog-size) needs a full resync"
            )
        for replica in replicas:  # the primary buffers all writes for such a replica, and drops it at client-output-buffer-limit
            whose = f"the replica {replica.get('ip')}:{replica.get('port')} of {server.name}"
            if replica.get("state") not in SYNCED_STATES:
                troubles.append(f"{whose} is in a full resync, which more writes can make start over")
            elif replica.get("state") == "online" and int(replica.get("lag", 0)) > MAX_REPLICA_LAG_S:
                warnings.append(f"{whose} has not answered for {replica['lag']} s: a run's writes add to its output buffer")
        troubles.append(_find_write_stop(server))
        listeners, flags = _describe_listeners(server, database), (server.config or {}).get("notify-keyspace-events", "")
        if listeners and server.config is None:
            hidden.append(f"whether {server.name} sends keyspace notifications to {listeners}; that needs CONFIG GET")
        elif listeners and {"K", "E"} & set(flags) and RUN_EVENTS & set(flags):
            risks.append(f"{server.name} announces a run's keys to {listeners} (notify-keyspace-events {flags}), which may act on them")
        elif listeners and {"K", "E"} & set(flags) and {"x", "m"} & set(flags):
            reaches.append(f"{listeners} of {server.name} may be told of a run's expired or missing keys (notify-keyspace-events {flags})")
        if server.info.get("tracking_total_prefixes", "0") != "0":
            reaches.append(f"clients of {server.name} that cache by key prefix (CLIENT TRACKING BCAST) may be told of a run's keys")
        risks += [f"the module {module} of {server.name} may run triggers on a run's keys" for module in server.triggers]
    free = [_count_free_connections(server) for server in servers]
    hidden += [
        f"the connection limit of {each.name}; that needs CONFIG GET" for each, count in zip(servers, free, strict=True) if count is None
    ]
    hidden += _list_unknown_limits(servers)
    trouble = next(filter(None, troubles), "")
    return survey._replace(
        reaches=(*survey.reaches, *reaches),
        hidden=(*survey.hidden, *hidden),
        risk="; ".join(risks),
        warnings=tuple(warnings),
        trouble=trouble,
        way_out=survey.way_out or ("try again when that has ended" if trouble != survey.trouble else ""),
        free_connections=min((count for count in free if count is not None), default=None),
    )


def _list_unknown_limits(servers: list[ServerFacts]) -> list[str]:
    """Return the memory limits that a run cannot watch. A replica has its own, and sends its own keyspace notifications."""
    unknown = [f"the memory limit of {each.name}, which its INFO omits" for each in servers if "maxmemory" not in each.info]
    if sum(len(_list_replicas(each)) for each in servers) > sum(each.info["role"] != "master" for each in servers):
        unknown.append("the memory limits and subscribers of the replicas that are not among the servers to test")
    return unknown


def _list_replicas(server: ServerFacts) -> list[dict[str, str]]:
    """Return the fields of each replica that is connected, from lines such as `slave0:ip=…,port=…,state=online,offset=…,lag=0`."""
    lines = (text for name, text in server.info.items() if re.fullmatch(r"slave\d+", name))
    return [dict(re.findall(r"(\w+)=([^,]*)", text)) for text in lines]


def _find_write_stop(server: ServerFacts) -> str:
    """Return why a server refuses all writes, as far as its settings show, or ""."""
    info, config = server.info, server.config or {}
    if info.get("loading") == "1":
        return f"{server.name} is loading its data (LOADING)"
    if info["role"] != "master":
        return ""
    if info.get("paused_actions", "none") != "none" or info.get("master_failover_state", "no-failover") != "no-failover":
        return f"{server.name} has paused writes (CLIENT PAUSE or FAILOVER)"
    if "min_slaves_good_slaves" in info and int(info["min_slaves_good_slaves"]) < int(config.get("min-replicas-to-write", 1)):
        return f"{server.name} accepts no writes: it has fewer replicas than min-replicas-to-write (NOREPLICAS)"
    stops_for_snapshots = config.get("save") and config.get("stop-writes-on-bgsave-error") == "yes"
    if info.get("aof_last_write_status") == "err" or (stops_for_snapshots and info.get("rdb_last_bgsave_status") == "err"):
        return f"{server.name} accepts no writes: it cannot write to its disk (MISCONF)"
    return ""


def _describe_listeners(server: ServerFacts, database: str) -> str:
    """Describe the subscriptions that may receive events about a run's keys, or return "". No command lists the patterns."""
    patterns = int(server.info.get("pubsub_patterns", 0))
    if server.channels is None:
        return "its subscribers"
    channels = [f"the channel {name}" for name in sorted(server.channels) if name.startswith(f"__keyevent@{database}__:")]
    return " and ".join([*channels[:2], *([format_count(patterns, "pattern subscription")] if patterns else [])])


def _count_free_connections(server: ServerFacts) -> int | None:
    """Return how many more clients the server admits. Replicas and the cluster bus count too, but not the connection that asked."""
    if not (limit := server.info.get("maxclients") or (server.config or {}).get("maxclients")):
        return None
    used = sum(int(server.info.get(name, 0)) for name in ("connected_clients", "connected_slaves", "cluster_connections"))
    return max(0, int(limit) - used + 1)
