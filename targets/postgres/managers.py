"""Describes the program that promotes a standby: how long it needs, and whether the old primary rejoins afterwards."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from typing import Any, NamedTuple

from splitbrain.harness.core.protocols.site import Access, Site
from splitbrain.harness.core.settings.urls import is_by_url
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.targets.database import REQUEST_ERRORS, serving_nodes
from splitbrain.targets.postgres import auto_failover, patroni, repmgr
from splitbrain.targets.postgres.topology import ask

QUERY_TIMEOUT_S = 3.0
TITLES = {patroni.MANAGER: "Patroni", repmgr.MANAGER: "repmgr", auto_failover.MANAGER: "pg_auto_failover", "stolon-keeper": "Stolon"}
SESSIONS_SQL = "select distinct application_name from pg_stat_activity where datid is not null"  # every user sees these columns
SESSION_NAMES = {
    **dict.fromkeys(("Patroni", "Patroni heartbeat", "Patroni restapi"), patroni.MANAGER),
    "repmgr": repmgr.MANAGER,
}
LIBRARIES_SQL = "select setting from pg_settings where name = 'shared_preload_libraries'"  # no row without pg_read_all_settings
LIBRARIES = {"repmgr": repmgr.MANAGER, "pgautofailover": auto_failover.MANAGER}
PAUSED_WARNING = "Patroni is paused, so it replaces no primary; `patronictl resume` ends that"
ASSUMED = "so the failover time is that of the defaults (-o T=SECONDS sets it)"
NO_REJOIN_WARNING = (
    "repmgrd does not demote a former primary, so after a failover you must repair it with `repmgr node rejoin`; "
    "outside an assessment, --schedule abandoned-primary tests a failover anyway"
)


class FailoverManager(NamedTuple):
    """A system's failover manager. Its `name` is "" if there is none.

    failover_s        None if this manager's settings are never read
    rejoins           a former primary becomes a standby by itself
    hidden, warnings  as in `Survey`
    members           the addresses of the servers that it manages, if it tells
    """

    name: str
    failover_s: float | None = None
    rejoins: bool = False
    hidden: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    members: tuple[str, ...] = ()

    @property
    def title(self) -> str:
        """Its usual name."""
        return TITLES.get(self.name, self.name)


async def inspect_manager(site: Site, options: Mapping[str, Any]) -> FailoverManager:
    """Return the manager that runs beside the servers or has a session on one, with its settings."""
    nodes = serving_nodes(site)
    instances = [node.instance for node in nodes if node.instance is not None]
    name = next((instance.role for instance in instances if instance.role), "")
    if not name and not is_by_url(options):  # no fault reaches a server that is given by URL
        name = await _find_manager_session(site, options)
        if not name:
            return FailoverManager("", warnings=await _warn_of_missing_manager(site, options))
    if name == patroni.MANAGER:
        return await _inspect_patroni(site)
    if name == auto_failover.MANAGER:
        failover_s = await auto_failover.read_failover_s(site, options)
        hidden = () if failover_s else (f"the monitor's timeouts, {ASSUMED}",)
        return FailoverManager(name, failover_s or auto_failover.DEFAULT_FAILOVER_S, rejoins=True, hidden=hidden)
    if name == repmgr.MANAGER:
        failover_s = max((instance.failover_s for instance in instances if instance.failover_s), default=None)
        hidden = () if failover_s else (f"repmgr.conf, {ASSUMED}",)
        return FailoverManager(name, failover_s or repmgr.compute_failover_s(""), hidden=hidden, warnings=(NO_REJOIN_WARNING,))
    return FailoverManager(name)


async def _find_manager_session(site: Site, options: Mapping[str, Any]) -> str:
    """Return the manager that is logged in to a server, or "". Its process may have any name, or run in another container."""
    for node in serving_nodes(site):
        with contextlib.suppress(*REQUEST_ERRORS):
            for (session,) in await ask(Access(node, site, options, scale_limit(QUERY_TIMEOUT_S)), SESSIONS_SQL):
                if session in SESSION_NAMES:
                    return SESSION_NAMES[session]
    return ""


async def _warn_of_missing_manager(site: Site, options: Mapping[str, Any]) -> tuple[str, ...]:
    """Return a warning if the servers are set up for a manager, of which there is no other sign."""
    try:
        rows = await ask(Access(serving_nodes(site)[0], site, options, scale_limit(QUERY_TIMEOUT_S)), LIBRARIES_SQL)
    except REQUEST_ERRORS:
        return ()
    loaded = [library for library in LIBRARIES for (setting,) in rows if library in setting]
    return tuple(f"it loads the library {each}, but no running {LIBRARIES[each]} was found, so no failover is tested" for each in loaded)


async def _inspect_patroni(site: Site) -> FailoverManager:
    settings = await patroni.ask_any_member(site, "/config")
    if settings is None:
        hidden = f"Patroni's settings, since its REST API does not answer plain HTTP, {ASSUMED}"
        return FailoverManager(patroni.MANAGER, patroni.compute_failover_s({}), hidden=(hidden,))
    return FailoverManager(
        patroni.MANAGER,
        patroni.compute_failover_s(settings),
        patroni.can_rejoin(settings),
        warnings=(PAUSED_WARNING,) if settings.get("pause") else (),
        members=await patroni.list_members(site),
    )
