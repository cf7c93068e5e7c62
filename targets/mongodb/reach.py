"""Says what a run's collection reaches beside the primary: other members, the oplog and change streams; and how many clients fit.

Only commands that read are sent. Most need the role clusterMonitor; what stays unknown without it is reported as hidden.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from splitbrain.harness.core.protocols.cluster import Caps
from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.settings.urls import is_by_url
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.targets.mongodb import collection, concerns
from splitbrain.targets.mongodb.connection import STANDALONE, MongoConnection, ask_if_allowed

MB = 1_000_000
MAX_LAG_S = 60  # an idle primary writes every 10 s, so a healthy member or majority is never this far behind
SECONDARY_STATE = 2
WRITES_BLOCKED = 2  # as repl.userWriteBlockMode in serverStatus
DRIVER_CONNECTIONS = 2  # of each MongoConnection, also this check's: one for commands, and one on which PyMongo monitors the server
NEEDS_ROLE = "the role clusterMonitor would show"


class ServerFacts(NamedTuple):
    """What one server says about itself. A reply is {} if this user may not send the command.

    hello, status  the replies to isMaster and serverStatus
    streams        its open change streams and oplog readers that would get a run's writes
    sees_all       False if `streams` has only those of this user
    free_bytes     the free space on its disk; None if unknown
    """

    name: str
    hello: Mapping[str, Any]
    status: Mapping[str, Any]
    streams: list[str]
    sees_all: bool
    free_bytes: float | None = None


async def read_facts(connection: MongoConnection, name: str) -> ServerFacts:
    """Query one server."""
    hello, status = await connection.ask("admin", {"isMaster": 1}), await ask_if_allowed(connection, {"serverStatus": 1, "oplog": 1})
    # dbStats visits every collection, so a small database is asked. A member that is recovering refuses it.
    disk = await ask_if_allowed(connection, {"dbStats": 1}) if hello.get("ismaster") or hello.get("secondary") else {}
    free_bytes = disk["fsTotalSize"] - disk["fsUsedSize"] if disk.get("fsTotalSize", 0) > 0 else None
    facts = ServerFacts(name, hello, status, [], False, free_bytes)
    database, _ = collection.locate(connection.options, connection.run_id)
    places = {
        f"{database}.$cmd.aggregate": f"a change stream on the database {database}",
        "admin.$cmd.aggregate": "a change stream on all databases",
        "local.oplog.rs": "a reader of the oplog",
    }
    # A secondary reads the oplog too, but only a member sends its term.
    tailing = {"ns": {"$in": list(places)}, "cursor.tailable": True, "cursor.originatingCommand.term": {"$exists": False}}
    for sees_all in (True, False):
        pipeline = [{"$currentOp": {"allUsers": sees_all, "idleCursors": True}}, {"$match": tailing}, {"$group": {"_id": "$ns"}}]
        if reply := await ask_if_allowed(connection, {"aggregate": 1, "pipeline": pipeline, "cursor": {}}):
            return facts._replace(streams=sorted(places[each["_id"]] for each in reply["cursor"]["firstBatch"]), sees_all=sees_all)
    return facts


async def add_reach(survey: Survey, primary: MongoConnection, facts: Mapping[Node, ServerFacts], primary_node: Node) -> Survey:
    """Return the survey with what a run's writes reach, and with the free connections."""
    own, servers = facts[primary_node], list(facts.values())
    found = await (_inspect_standalone(primary, own) if primary.role == STANDALONE else _inspect_replica_set(primary, own, servers))
    unsafe, way_out = await _find_write_stop(primary, own, servers) or (found.unsafe, found.way_out)
    hidden = [*found.hidden, *(["the free disk space"] if own.free_bytes is None else [])]
    if not own.status:
        hidden.append("the connection limit, a write block, and whether this is a shard of a cluster")
    hidden = [f"{'; '.join(hidden)} ({NEEDS_ROLE} that)"] if hidden else []
    if _count_visible_members(own) > len(servers):
        hidden.append("change streams on the members that are not among the servers to test")
    free = [each.status["connections"]["available"] + DRIVER_CONNECTIONS for each in servers if "connections" in each.status]
    return survey._replace(
        unsafe=unsafe,
        way_out=way_out or survey.way_out,
        risk=found.risk,
        reaches=found.reaches,
        warnings=found.warnings,
        hidden=tuple(hidden),
        free_connections=min(free, default=None),
        connections_per_client=DRIVER_CONNECTIONS * (2 if primary.options["reads"] == "any" else 1),
    )


async def inspect_router(router: MongoConnection, name: str) -> Survey:
    """Return what a router tells about its whole cluster: change streams, blocked writes and the default write concern."""
    facts = await read_facts(router, name)
    unsafe, way_out = await _find_write_stop(router, facts, [facts]) or ("", "")
    blocks = await ask_if_allowed(router, {"count": "user_writes_critical_sections"}, "config")
    if blocks.get("n"):
        unsafe, way_out = _explain_write_block(name)
    return Survey(
        unsafe=unsafe,
        way_out=way_out,
        risk=_describe_streams([facts]),
        hidden=() if facts.sees_all else (f"other users' change streams ({NEEDS_ROLE} that)",),
        warnings=tuple(await _compare_write_concern(router)),
        free_connections=facts.status.get("connections", {}).get("available"),
    )


def _describe_streams(servers: list[ServerFacts]) -> str:
    """Return the risk to the servers' change streams, or "" if there are none."""
    streams = " and ".join(dict.fromkeys(stream for each in servers for stream in each.streams))
    return streams and f"{streams} would get the run's documents and the drop of their collection, and may copy them or fail"


def _explain_write_block(name: str) -> tuple[str, str]:
    problem = f"{name} blocks user writes (setUserWriteBlockMode), as during a migration by mongosync"
    return problem, "try again when the block has been lifted"


async def _find_write_stop(primary: MongoConnection, own: ServerFacts, servers: list[ServerFacts]) -> tuple[str, str] | None:
    """Return why nothing may be written now, and a hint; None if there is no such reason."""
    if (await ask_if_allowed(primary, {"currentOp": 1, "$ownOps": True})).get("fsyncLock"):
        problem = f"{own.name} is locked for a backup (fsyncLock): a run's write would wait, and other clients' reads may wait behind it"
        return problem, "try again after db.fsyncUnlock()"
    if own.status.get("repl", {}).get("userWriteBlockMode") == WRITES_BLOCKED:  # the roles root and restore bypass the block
        return _explain_write_block(own.name)
    for each in servers:
        if each.free_bytes is not None and each.free_bytes < Caps().megabytes * MB:
            problem = f"{each.name} has only {each.free_bytes / MB:.0f} MB of free disk space, which a run's writes could fill"
            return problem, f"make {Caps().megabytes:g} MB free there"
    return None


async def _inspect_standalone(server: MongoConnection, own: ServerFacts) -> Survey:
    """A member that was restarted without --replSet, for maintenance, still has its set's configuration."""
    reply = await ask_if_allowed(server, {"find": "system.replset", "singleBatch": True}, "local")
    if not reply:
        return Survey(hidden=("whether this is a replica set's member that was started without --replSet",))
    for config in reply["cursor"]["firstBatch"]:
        problem = f"{own.name} is a member of the replica set {config['_id']}, started without --replSet: writes there bypass replication"
        return Survey(unsafe=problem, way_out="restart it as a member; if it has left the set for good, drop its database local")
    return Survey()


async def _inspect_replica_set(primary: MongoConnection, own: ServerFacts, servers: list[ServerFacts]) -> Survey:
    members = (await ask_if_allowed(primary, {"replSetGetStatus": 1})).get("members", ())
    config = (await ask_if_allowed(primary, {"replSetGetConfig": 1})).get("config", {}).get("members", ())
    oplog = Oplog.from_replies(await ask_if_allowed(primary, {"collStats": "oplog.rs"}, "local"), own.status)
    lags = _measure_lags(members, config, own.hello["lastWrite"]["lastWriteDate"]) if "lastWrite" in own.hello else {}
    others = (len(config) or _count_visible_members(own)) - 1
    reaches = [f"{format_count(others, 'other member')} of the replica set {own.hello['setName']}"] if others else []
    reaches += [f"{host}, which is {lag_s:.0f} s behind, gets the run's collection later" for host, lag_s in lags.items()]
    reaches += [f"the oplog ({oplog}): the run's writes shorten the time in which a member or consumer can resume"] if oplog else []
    hidden = [] if members and config and oplog else ["the oplog's window, and delayed or lagging members"]
    hidden += [] if all(each.sees_all for each in servers) else ["other users' change streams"]
    unsafe, way_out = _find_obstacle(own, servers, lags, oplog, is_by_url(primary.options))
    return Survey(
        unsafe=unsafe,
        way_out=way_out,
        reaches=tuple(reaches),
        hidden=tuple(hidden),
        risk=_describe_streams(servers),
        warnings=tuple(await _compare_write_concern(primary)),
    )


class Oplog(NamedTuple):
    """The primary's oplog: its size limit and use in bytes, and the seconds between its first and last entry."""

    limit: int
    used: int
    window_s: int

    @classmethod
    def from_replies(cls, stats: Mapping[str, Any], status: Mapping[str, Any]) -> Oplog | None:
        """Build it from collStats and serverStatus; None if one is missing."""
        if "maxSize" not in stats or "oplog" not in status:
            return None
        return cls(stats["maxSize"], stats["size"], status["oplog"]["latestOptime"].time - status["oplog"]["earliestOptime"].time)

    def estimate_spare(self, lag_s: float) -> float:
        """Return how many more bytes fit before the oldest entry that a member with this lag needs is overwritten."""
        return self.limit - self.used * min(1.0, lag_s / max(1, self.window_s))

    def __str__(self) -> str:
        return f"{self.used / MB:.0f} of {self.limit / MB:.0f} MB, {self.window_s / 3600:.1f} h"


def _measure_lags(members: Any, config: Any, newest: Any) -> dict[str, float]:
    """Return host -> seconds behind the primary, for each member with data that is delayed, lags or is not replicating."""
    delays = {each["host"]: _get_delay(each) for each in config if not each.get("arbiterOnly")}
    lags = {}
    for each in (each for each in members if each["name"] in delays and not each.get("self")):
        # A member that is down reports no position, except for the last one that the primary knows.
        applied = each.get("lastAppliedWallTime") or each.get("optimeDate") or newest
        lag_s = max((newest - applied).total_seconds(), delays[each["name"]], 0)
        if lag_s > MAX_LAG_S or delays[each["name"]] or each["state"] != SECONDARY_STATE:
            lags[each["name"]] = lag_s
    return lags


def _count_visible_members(server: ServerFacts) -> int:
    """Return how many members an application can read from."""
    return len(server.hello.get("hosts", ())) + len(server.hello.get("passives", ()))


def _get_delay(member: Mapping[str, Any]) -> int:
    return int(member.get("secondaryDelaySecs") or member.get("slaveDelay") or 0)


def _find_obstacle(
    own: ServerFacts, servers: list[ServerFacts], lags: Mapping[str, float], oplog: Oplog | None, by_url: bool
) -> tuple[str, str]:
    """Return why no run may begin, and a hint; ("", "") if one may."""
    for each in servers:
        if delay_s := _get_delay(each.hello):
            problem = f"{each.name} is a delayed member ({delay_s} s), so it would seem to have lost a run's writes"
            return problem, "omit it from the URL" if by_url else "select the other members with --service"
    last = own.hello.get("lastWrite", {})  # FerretDB names a replica set, but has none
    if "majorityWriteDate" in last and (behind_s := (last["lastWriteDate"] - last["majorityWriteDate"]).total_seconds()) > MAX_LAG_S:
        problem = f"no majority has had a write for {behind_s:.0f} s, so a run's writes would pile up in the cache of {own.name}"
        return problem, "repair the members that are down or behind (rs.status() in mongosh); a delayed member should have no vote"
    for host, lag_s in lags.items():
        if oplog and oplog.estimate_spare(lag_s) < Caps().megabytes * MB:
            problem = f"{host} is delayed or behind, and a run's writes could push what it still needs out of the oplog ({oplog})"
            return problem, f"enlarge the oplog by {Caps().megabytes:g} MB with replSetResizeOplog, or let that member catch up"
    return "", ""


async def _compare_write_concern(primary: MongoConnection) -> list[str]:
    """Warn if applications that set no write concern get another one than the run."""
    default, sent = await concerns.read_defaults(primary), primary.options["w"]
    if not default.is_confirmed or sent in ("", default.w):  # a run that follows the project sends the default
        return []
    hint = f"; -o w={default.w} tests the default" if default.w in ("1", "majority") else ""
    return [f"the server's default write concern is w={default.w}, but a run sends w={sent}{hint}"]
