"""Asks Patroni why it has not replaced a primary, or has demoted one while its coordination service is away, and whether it keeps one.

https://patroni.readthedocs.io/en/latest/dynamic_configuration.html
https://patroni.readthedocs.io/en/latest/dcs_failsafe_mode.html
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any
from urllib.parse import urlsplit

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.events.primaries import Diagnosis
from splitbrain.harness.core.protocols.failover_managers import NO_COORDINATOR, NO_FAILOVER
from splitbrain.harness.core.protocols.optional import SiteDefaults, with_defaults
from splitbrain.harness.core.protocols.site import Node, Site
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.verdicts.fixes import Change, Fix
from splitbrain.targets.announced_addresses import explain_outside_hosts
from splitbrain.targets.database import serving_nodes
from splitbrain.targets.http_get import get_json_object
from splitbrain.targets.membership import is_address_of
from splitbrain.targets.postgres import patroni
from splitbrain.targets.postgres.fixes import BOOTSTRAP_CAUTION, PATRONI_ENABLED

DEFAULT_LOOP_WAIT_S, DEFAULT_START_TIMEOUT_S, DEFAULT_MAX_LAG = 10, 300, 1_048_576
DEFAULT_RETRY_TIMEOUT_S = 10
STATUS_EVERY_S = 0.5
CYCLE_STARTS = 2  # a whole cycle lies between them
WITHOUT_RENEWAL = ("cluster_unlocked", "failsafe_mode_is_active", "pause")  # with these, a primary may run without a renewed key
FAILSAFE_VERSION = 3  # the first major version with failsafe_mode
SYNCHRONOUS_ROLES = ("sync_standby", "quorum_standby")
RACE_MARKS = ("DCS is not accessible", "Watchdog", "replication lag", "cluster timeline", "pre_promote", "still alive", "is ahead of")
FAILSAFE_COST = "while the coordination service is away, the primary calls every member in each cycle, and steps down if one is silent"
ENABLE_FAILSAFE = "patronictl edit-config --force --set failsafe_mode=true"
OWN_CHOICE = Change(obstacle="only you know why it was set")
Json = Mapping[str, Any]


class Patroni:
    """One cluster, with what cannot be read without its coordination service.

    settings   its /config
    version    Patroni's, or ""
    api_hosts  those at which the members call each other
    """

    def __init__(self, site: Site, settings: Json, version: str, api_hosts: Sequence[str]) -> None:
        self._site, self._settings, self._version, self._api_hosts = site, settings, version, api_hosts

    async def explain_no_failover(self, primary: str) -> Diagnosis:
        """Ask the other members for the cluster's state."""
        (failed,) = [node for node in serving_nodes(self._site) if node.name == primary]
        others = [node for node in serving_nodes(self._site) if node != failed]
        answers = await asyncio.gather(*(_ask_member(self._site, node, "/cluster") for node in others))
        cluster = next(filter(None, answers), None)
        names = tuple(node.name for node in others)
        if cluster is None:
            return diagnose_without_cluster(self._settings, names)
        members = [each for each in cluster["members"] if each.get("role") == "leader" or not is_address_of(each.get("host") or "", failed)]
        if len(members) < len(others):  # a member that has not renewed its key may return, and be promoted
            return diagnose_without_cluster(self._settings, names)
        return diagnose_cluster(self._settings, {**cluster, "members": members}, names)

    async def advise_on_demotion(self) -> Fix:
        """Return how to enable failsafe_mode, or why it has not helped."""
        major = self._version.partition(".")[0]
        if major.isdecimal() and int(major) < FAILSAFE_VERSION:
            return _advise_upgrade(self._version)
        if _is_on(self._settings.get("failsafe_mode")):
            return _advise_reachable_members(explain_outside_hosts(self._api_hosts, self._site))
        return _advise_failsafe([node.name for node in serving_nodes(self._site)], with_defaults(self._site, SiteDefaults).is_copy)

    async def confirm_primary(self, primary: str, calm_s: float) -> bool:
        """Return whether the primary's Patroni completes a whole cycle of its loop, and the server is still primary afterwards.

        Each cycle begins by reading the cluster, which sets `dcs_last_seen`. It then renews the leader key, or stops the server before
        it ends (`_run_cycle` in Patroni's ha.py). So no other member can take the key for another ttl.
        """
        (node,) = [node for node in serving_nodes(self._site) if node.name == primary]
        # Somebody's GET /cluster also sets `dcs_last_seen`, while the loop may still hang in a call from the time of the fault.
        earliest = clock.monotonic() + float(self._settings.get("retry_timeout") or DEFAULT_RETRY_TIMEOUT_S) - calm_s
        terms, readings = set(), set()
        while True:
            status = await _ask_member(self._site, node, "/patroni")
            if status is None or not _is_leading(status):
                return False
            terms.add((status.get("timeline"), status.get("postmaster_start_time")))
            readings.add(status["dcs_last_seen"])
            if len(terms) > 1:
                return False
            if len(readings) > CYCLE_STARTS and clock.monotonic() >= earliest:
                return True
            await asyncio.sleep(STATUS_EVERY_S)


def _is_leading(status: Json) -> bool:
    """Return whether this /patroni is that of a running primary which depends on its key. Before 2.1.2, it shows no cycles."""
    if status.get("state") != "running" or status.get("role") not in ("primary", "master"):
        return False
    return "dcs_last_seen" in status and not any(map(status.get, WITHOUT_RENEWAL))


async def inspect_patroni(site: Site) -> Patroni | None:
    """Return the cluster, or None if no Patroni tells its settings."""
    settings = await patroni.ask_any_member(site, "/config")
    if settings is None:
        return None
    status = await patroni.ask_any_member(site, "/patroni") or {}
    cluster = await patroni.ask_any_member(site, "/cluster") or {}
    api_hosts = [urlsplit(member.get("api_url") or "").hostname or "" for member in cluster.get("members", ())]
    return Patroni(site, settings, str(status.get("patroni", {}).get("version", "")), api_hosts)


async def _ask_member(site: Site, node: Node, path: str) -> Json | None:
    try:
        return await get_json_object(site.endpoint(node, node.port(patroni.MANAGER, patroni.PORT)), path)
    except (Definite, OSError):
        return None


def diagnose_without_cluster(settings: Json, others: tuple[str, ...]) -> Diagnosis:
    """Return the diagnosis if no member shows /cluster, as when the coordination service has failed with the primary."""
    if settings.get("pause"):
        return _blame_pause()
    return Diagnosis(needs_s=_compute_race_s(settings), log_nodes=others, log_marks=RACE_MARKS)


def diagnose_cluster(settings: Json, cluster: Json, others: tuple[str, ...]) -> Diagnosis:
    """Return why nobody is promoted. `cluster` is /cluster without the failed member, unless that still holds the leader key."""
    if cluster.get("pause"):
        return _blame_pause()
    members: Sequence[Json] = cluster["members"]
    if leader := next((member for member in members if member.get("role") == "leader"), None):
        # Patroni first tries to restart the leader's own server.
        start_s = settings.get("primary_start_timeout", settings.get("master_start_timeout", DEFAULT_START_TIMEOUT_S))
        return Diagnosis(cause=f"{leader['name']} still holds the leader key", needs_s=float(start_s) + _compute_race_s(settings))
    if members and (obstacle := _find_obstacle(settings, members)) is not None:
        return obstacle
    return Diagnosis(needs_s=_compute_race_s(settings), log_nodes=others, log_marks=RACE_MARKS)


def _compute_race_s(settings: Json) -> float:
    """Return by when a replica must have taken the leader key. If etcd has to elect a leader too, the key's ttl begins anew."""
    return 2 * float(settings.get("ttl") or patroni.DEFAULT_TTL_S) + float(settings.get("loop_wait") or DEFAULT_LOOP_WAIT_S)


def _find_obstacle(settings: Json, members: Sequence[Json]) -> Diagnosis | None:
    """Return the setting that forbids the promotion of every member, or None if one may be promoted."""
    candidates = [member for member in members if not _is_barred(member.get("tags") or {})]
    if not candidates:
        action = "Remove it from at least one replica, and reload that member"
        fix = _advise("Patroni promotes no member with such a tag", action, cost="that replica must be fit to be the primary")
        return Diagnosis(cause="every replica has the tag nofailover, or failover_priority 0", is_certain=True, fix=fix)
    if _is_on(settings.get("synchronous_mode")):
        candidates = [member for member in candidates if member.get("role") in SYNCHRONOUS_ROLES]
        if not candidates:  # another replica may lack acknowledged writes
            cause = "synchronous_mode is on, and no replica that may be promoted was synchronous"
            action = "For a failover, keep a replica streaming that has neither of the tags nosync and nofailover"
            fix = _advise(cause, action, cost="commits wait for that replica")
            return Diagnosis(cause=cause, is_intended=True, fix=fix)
    max_lag = int(settings.get("maximum_lag_on_failover", DEFAULT_MAX_LAG))
    if all(isinstance(member.get("lag"), int) and member["lag"] > max_lag for member in candidates):
        cause = f"every candidate lags by more than maximum_lag_on_failover ({max_lag:,} bytes)"
        action = "Let the replicas keep up, or raise that limit with patronictl edit-config"
        fix = _advise("Patroni promotes no replica beyond that limit", action, cost="with a higher limit, a failover may lose more writes")
        return Diagnosis(cause=cause, needs_s=_compute_race_s(settings), fix=fix)
    return None


def _is_barred(tags: Json) -> bool:
    if "nofailover" in tags:  # it overrides the priority
        return bool(tags["nofailover"])
    return int(tags.get("failover_priority", 1)) <= 0


def _is_on(value: object) -> bool:
    return str(value).lower() in PATRONI_ENABLED


def _blame_pause() -> Diagnosis:
    cost = "Patroni starts, stops and promotes the servers again, so finish any maintenance first"
    fix = _advise("a paused Patroni replaces no primary", "Run patronictl resume", cost)
    return Diagnosis(cause="it is paused", is_certain=True, fix=fix)


def _advise(says: str, action: str, cost: str) -> Fix:
    return Fix(says, action, NO_FAILOVER, cost=cost, change=OWN_CHOICE)


def _advise_upgrade(version: str) -> Fix:
    says = f"Patroni {version} has no failsafe_mode, so it demotes the primary while its coordination service is away"
    action = f"Upgrade all members to Patroni {FAILSAFE_VERSION} or later, and run {ENABLE_FAILSAFE}"
    return Fix(says, action, NO_COORDINATOR, cost=f"an upgrade; {FAILSAFE_COST}", change=Change(obstacle="it needs another image"))


def _advise_reachable_members(doubt: str) -> Fix:
    says = "failsafe_mode is on, but keeps the primary only while every member accepts its POST /failsafe within 2 s"
    action = "Give each member a restapi.connect_address that the others reach, and the same restapi authentication and allowlist"
    change = Change(obstacle="it depends on your addresses and passwords")
    cost = "each member's REST API must be open to the others"
    return Fix(f"{says}; {doubt}" if doubt else says, action, NO_COORDINATOR, cost=cost, change=change)


def _advise_failsafe(nodes: Sequence[str], is_copy: bool) -> Fix:
    says = "failsafe_mode is off, so Patroni demotes the primary while its coordination service is away"
    action = f"Run {ENABLE_FAILSAFE}"
    if is_copy:  # that command stores the setting with the data, and a copy starts without any
        action += ", and for new clusters set it under bootstrap.dcs"
    change = Change("patroni", ("bootstrap.dcs.failsafe_mode=true",), BOOTSTRAP_CAUTION)
    return Fix(says, action, NO_COORDINATOR, cost=FAILSAFE_COST, nodes=list(nodes), change=change)
