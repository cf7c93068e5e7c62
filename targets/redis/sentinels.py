"""Asks the Sentinels why they have not replaced a primary, and whether they keep one.

A failover needs the quorum to agree that the primary is down, a majority of all known Sentinels to elect a leader, and a usable replica.
After an attempt that failed, as by a split vote, a Sentinel waits for twice its failover-timeout.
https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/
"""

from __future__ import annotations

import asyncio
import ipaddress
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from msgspec.structs import replace

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.events.primaries import Diagnosis
from splitbrain.harness.core.protocols.failover_managers import NO_FAILOVER
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.records.coordination import Coordination
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdicts.fixes import Change, Fix
from splitbrain.targets.announced_addresses import explain_outside_hosts
from splitbrain.targets.database import REQUEST_ERRORS
from splitbrain.targets.redis.connection import RedisConnection
from splitbrain.targets.redis.topology import connect, parse_info, read_info, read_monitored_primary, sentinel_nodes

QUERY_TIMEOUT_S = 2.0
ELECTION_S = 2.0  # after Sentinels agree that the primary is down; measured: 1.3 to 1.8 s
RETRIES, RETRY_JITTER_S = 2, 1.0  # one split vote may be chance, and so may a second
TILT_S = 30.0  # a Sentinel whose timers have jumped does nothing for this long
MIN_SENTINELS = 3
PING_S = 1.2  # a Sentinel pings at least once a second, give or take a tick of its timer
LOG_MARKS = ("-failover-abort", "+tilt", "Failed to resolve", "Next failover delay", "+odown", "+sdown")
IN_OWN_FILE = Change(obstacle="each Sentinel keeps its settings in a file that it rewrites")
Fields = Mapping[str, str]


class View(NamedTuple):
    """What one Sentinel knows. `no_quorum` is its refusal of SENTINEL CKQUORUM, or ""."""

    primary: Fields
    replicas: Sequence[Fields]
    peers: Sequence[Fields]
    no_quorum: str
    is_tilted: bool


class Sentinels:
    """The Sentinels of one primary. `settings` has what each reported about it while all was well."""

    def __init__(self, site: Site, options: Mapping[str, Any], settings: Sequence[Fields]) -> None:
        self._site, self._options, self._settings = site, options, settings

    async def explain_no_failover(self, primary: str) -> Diagnosis:
        """Ask the Sentinels that are outside the primary's container."""
        nodes = sentinel_nodes(self._site, self._options)
        outside = [node for node in nodes if node.name != primary]
        views = await asyncio.gather(*map(self._read_view, outside))
        diagnosis = diagnose(self._settings, dict(zip([node.name for node in outside], views, strict=True)), len(nodes))
        unreached = [member["ip"] for view in views if view is not None for member in (*view.replicas, *view.peers) if _is_down(member)]
        return replace(diagnosis, doubt=explain_outside_hosts(unreached, self._site))

    async def advise_on_demotion(self) -> None:
        """Advise nothing, since a primary does not depend on its Sentinels."""

    async def confirm_primary(self, primary: str, calm_s: float) -> bool:
        """Return whether every Sentinel gets a new answer from this server, and has nothing to change about it."""
        began = clock.monotonic()
        await asyncio.sleep(PING_S)
        (node,) = [node for node in self._site.nodes if node.name == primary]
        run_id = (await read_info(Access(node, self._site, self._options, QUERY_TIMEOUT_S), "server"))["run_id"]
        elapsed_s = clock.monotonic() - began
        views = await asyncio.gather(*map(self._read_view, sentinel_nodes(self._site, self._options)))
        return is_confirmed(views, run_id, elapsed_s)

    async def _read_view(self, node: Node) -> View | None:
        name = self._settings[0]["name"]
        try:
            async with connect(Access(node, self._site, self._options, QUERY_TIMEOUT_S), sentinel=True) as connection:
                primary = _to_fields(await connection.ask("SENTINEL", "MASTER", name))
                replicas = list(map(_to_fields, await connection.ask("SENTINEL", "SLAVES", name)))
                peers = list(map(_to_fields, await connection.ask("SENTINEL", "SENTINELS", name)))
                is_tilted = parse_info(await connection.ask("INFO", "sentinel")).get("sentinel_tilt") == "1"
                return View(primary, replicas, peers, await _check_quorum(connection, name), is_tilted)
        except REQUEST_ERRORS:
            return None


async def _check_quorum(connection: RedisConnection, name: str) -> str:
    try:
        await connection.ask("SENTINEL", "CKQUORUM", name)
    except Definite as refusal:
        _, code, text = str(refusal).partition("NOQUORUM")
        return code + text
    return ""


def describe_coordination(site: Site, options: Mapping[str, Any]) -> Coordination:
    """Return the Sentinels among the nodes as the system's coordinators."""
    names = tuple(node.name for node in sentinel_nodes(site, options))
    return Coordination(names, are_monitors=True, manager="Sentinel") if names else Coordination(usual_manager="three Sentinels")


async def inspect_sentinels(site: Site, options: Mapping[str, Any]) -> Sentinels | None:
    """Return the Sentinels, or None if none reports a primary."""
    replies = await asyncio.gather(*(read_monitored_primary(site, options, node) for node in sentinel_nodes(site, options)))
    settings = [reply for reply in replies if reply is not None]
    return Sentinels(site, options, settings) if settings else None


def is_confirmed(views: Sequence[View | None], run_id: str, within_s: float) -> bool:
    """Return whether all Sentinels follow the process with this id, and have had a valid reply from it within this time.

    Such a reply restarts down-after-milliseconds, and a failover that is under way shows in the flags.
    """
    for view in views:
        if view is None or len(view.peers) >= len(views):  # a Sentinel outside the run may think otherwise
            return False
        if not _is_as_expected(view.primary, "master") or view.primary["runid"] != run_id:
            return False
        if int(view.primary["last-ok-ping-reply"]) / 1000 >= within_s:
            return False
        # A Sentinel that also knows the primary as a replica, by another address, will turn it into one.
        if not all(_is_as_expected(replica, "slave") and replica["runid"] not in ("", run_id) for replica in view.replicas):
            return False
    return bool(views)


def _is_as_expected(member: Fields, role: str) -> bool:
    return member["flags"] == role and member["role-reported"] == role


def diagnose(settings: Sequence[Fields], views: Mapping[str, View | None], running: int) -> Diagnosis:
    """Return why nobody is promoted. `views` has those of the `running` Sentinels that outlive the primary, with None for a silent one."""
    answers = [view for view in views.values() if view is not None]
    refusal = next((f'SENTINEL CKQUORUM answers "{view.no_quorum}"' for view in answers if view.no_quorum), "")
    if len(settings) == running and all(_lacks_votes(each, running, len(views)) for each in settings):
        cause = refusal or "too few Sentinels outlive the primary"
        return Diagnosis(cause=cause, is_certain=True, fix=_advise_quorum(settings[0], running, len(views)))
    first_attempt_s = max(int(each["down-after-milliseconds"]) for each in settings) / 1000 + ELECTION_S
    obstacle_s = 2 * first_attempt_s  # no retry gets past an obstacle
    retry_s = 2 * max(int(each["failover-timeout"]) for each in settings) / 1000 + RETRY_JITTER_S
    retries_s = obstacle_s + RETRIES * retry_s + TILT_S
    if any(view.is_tilted for view in answers):  # its view is not kept up to date
        fix = _advise_addresses() if any(map(_has_host_name, settings)) else None
        return Diagnosis(cause="a Sentinel is in TILT mode, as something blocks it for over 2 s", needs_s=retries_s, fix=fix)
    if answers and len(answers) == len(views):  # any single Sentinel may lead the failover, so an obstacle must stop them all
        if all(map(_has_only_barred_replicas, answers)):
            return Diagnosis(cause="every replica has replica-priority 0", is_certain=True, fix=_advise_priority())
        if all(view.no_quorum for view in answers):
            return Diagnosis(cause=refusal, needs_s=obstacle_s, fix=_advise_quorum(answers[0].primary, running, len(views)))
        if not any(_is_usable(replica) for view in answers for replica in view.replicas):
            return Diagnosis(cause=_describe_replicas(answers[0]), needs_s=obstacle_s, fix=_advise_reachable_replicas())
    return Diagnosis(needs_s=retries_s, log_nodes=tuple(views), log_marks=LOG_MARKS)


def _lacks_votes(settings: Fields, running: int, surviving: int) -> bool:
    """Return whether a Sentinel cannot be elected even if it gets all votes but those from the primary's container."""
    known = max(int(settings["num-other-sentinels"]) + 1, running)  # it may yet discover the others
    failed = running - surviving
    return known - failed < max(int(settings["quorum"]), known // 2 + 1)


def _has_host_name(settings: Fields) -> bool:
    try:
        ipaddress.ip_address(settings["ip"])
    except ValueError:
        return True
    return False


def _to_fields(reply: Sequence[str]) -> Fields:
    return dict(zip(reply[::2], reply[1::2], strict=False))


def _is_barred(replica: Fields) -> bool:
    return replica.get("slave-priority") == "0"


def _is_down(member: Fields) -> bool:
    return not {"s_down", "disconnected"}.isdisjoint(member["flags"].split(","))


def _is_usable(replica: Fields) -> bool:
    return not _is_barred(replica) and not _is_down(replica)


def _has_only_barred_replicas(view: View) -> bool:
    return bool(view.replicas) and all(map(_is_barred, view.replicas))


def _describe_replicas(view: View) -> str:
    states = [f"{replica['name']} as down" if _is_down(replica) else f"{replica['name']} with priority 0" for replica in view.replicas]
    return f"the Sentinels have no replica to promote: they see {', and '.join(states)}" if states else "the Sentinels know no replica"


def _advise_quorum(settings: Fields, running: int, surviving: int) -> Fix:
    """Return the fix for NOQUORUM. `running` Sentinels answered before the failure, and `surviving` are outside the primary's container."""
    name, quorum = settings["name"], int(settings["quorum"])
    known = int(settings["num-other-sentinels"]) + 1
    if quorum > surviving:
        says = f"the quorum is {quorum}, but a failed primary leaves only {format_count(surviving, 'Sentinel')}"
        majority = max(running, MIN_SENTINELS) // 2 + 1
        action = (
            f"Run at least {MIN_SENTINELS} Sentinels in containers of their own, with a quorum no larger than their majority: "
            f"{majority} in `sentinel monitor`, and on running Sentinels SENTINEL SET {name} quorum {majority}"
        )
        cost = "further containers if you have too few, and with a lower quorum fewer Sentinels must agree that the primary is down"
        return Fix(says, action, NO_FAILOVER, cost=cost, change=IN_OWN_FILE)
    if known > running:
        says = f"the Sentinels remember {known} of their kind, and need a majority of those, but only {running} run"
        action = (  # a reset also forgets the replicas, and only the primary can name them again
            f"While all servers are up, run SENTINEL RESET {name} on each Sentinel, 30 s apart, "
            "and keep each Sentinel's file in a volume so that it keeps its id"
        )
        cost = "after its reset, a Sentinel needs some seconds to find the replicas and the other Sentinels again"
        return Fix(says, action, NO_FAILOVER, cost=cost, change=IN_OWN_FILE)
    return _advise_more_sentinels(f"without the primary's container, too few of the {running} Sentinels reach each other")


def _advise_more_sentinels(says: str) -> Fix:
    action = f"Run at least {MIN_SENTINELS} Sentinels that reach each other, in containers of their own"
    return Fix(says, action, NO_FAILOVER, cost="more containers to run", change=Change(obstacle="it needs further services"))


def _advise_addresses() -> Fix:
    says = "the Sentinels look up the failed primary's host name, and block while the resolver is slow"
    action = "Monitor a fixed IP address, and set `sentinel resolve-hostnames no`"
    cost = "each server needs a fixed address, which you must keep track of; adding a subnet for those stops all services on the network"
    return Fix(says, action, NO_FAILOVER, cost=cost, change=IN_OWN_FILE)


def _advise_priority() -> Fix:
    says = "the Sentinels never promote a replica with that priority"
    action = "Give at least one replica a replica-priority above 0"
    cost = "that replica must be fit to be the primary, and a failover to it loses the writes that it lacks"
    return Fix(says, action, NO_FAILOVER, cost=cost, change=Change(obstacle="only you know which replica may become the primary"))


def _advise_reachable_replicas() -> Fix:
    says = "the Sentinels promote only a replica that they reach, and whose replica-priority is above 0"
    action = "Let each replica announce an address that they reach (replica-announce-ip and -port), and accept their auth-pass"
    cost = "each replica needs settings of its own, which must follow its address"
    return Fix(says, action, NO_FAILOVER, cost=cost, change=Change(obstacle="it depends on your addresses and passwords"))
