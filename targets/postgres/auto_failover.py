"""pg_auto_failover: tells its monitor from its data nodes, and reads how long a failover takes.

The monitor is a PostgreSQL server of its own, with none of the users' data. A run needs no login there. Its timeouts are read as the data
nodes' user `autoctl_node`, if that may log in without a password; otherwise the defaults are assumed, and the user is told.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from splitbrain.harness.core.protocols.containers import Container, find_option_value
from splitbrain.harness.core.protocols.site import Access, Site
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.targets.database import REQUEST_ERRORS
from splitbrain.targets.postgres.topology import ask

MANAGER, MONITOR_ROLE = "pg_autoctl", "monitor"
MONITOR_LOGIN = {"user": "autoctl_node", "password": "", "database": "pg_auto_failover"}
MONITOR_TITLES = ("pg_autoctl: monitor listener", "pg_autoctl create monitor", "postgres: pg_auto_failover monitor")
QUERY_TIMEOUT_S = 3.0
# The monitor first waits until the primary counts as unhealthy, and then until it must have demoted itself.
TIMEOUTS_SQL = """select sum(setting::bigint) from pg_settings
where name in ('pgautofailover.node_considered_unhealthy_timeout', 'pgautofailover.primary_demote_timeout')"""
PROMOTION_S = 5.0  # the nodes poll the monitor for each step
DEFAULT_FAILOVER_S = 20.0 + 30.0 + PROMOTION_S


def is_monitor(container: Container) -> bool:
    """Return whether the container runs the monitor. Only its process titles tell, if it was started by `pg_autoctl run`."""
    return any(" ".join(argv).startswith(MONITOR_TITLES) for argv in container.processes)


def find_login(container: Container) -> dict[str, str]:
    """Return the user and database that `pg_autoctl create` was given: it opens pg_hba.conf for these."""
    words = [*container.words(), *(container.process(MANAGER) or ())]
    login = {"user": find_option_value(words, "--username"), "database": find_option_value(words, "--dbname")}
    return {name: value for name, value in login.items() if value}


async def read_failover_s(site: Site, options: Mapping[str, Any]) -> float | None:
    """Return the failover time, or None if the monitor is not among the nodes or refuses the query."""
    for node in site.nodes:
        if node.instance is not None and node.instance.role == MONITOR_ROLE:
            try:
                ((timeouts_ms,),) = await ask(Access(node, site, {**options, **MONITOR_LOGIN}, scale_limit(QUERY_TIMEOUT_S)), TIMEOUTS_SQL)
            except REQUEST_ERRORS:
                return None
            return None if timeouts_ms is None else float(timeouts_ms) / 1000 + PROMOTION_S
    return None
