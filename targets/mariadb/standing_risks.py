"""The setting with which MariaDB or MySQL fills its disk one day: a binary log that nothing purges, as is MariaDB's default.

https://mariadb.com/kb/en/using-and-maintaining-the-binary-log/
"""

from __future__ import annotations

from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.verdicts.fixes import Risk
from splitbrain.targets.database import REQUEST_ERRORS
from splitbrain.targets.mariadb import topology
from splitbrain.targets.mariadb.variables import is_on, read_session_variables, read_status

# Each product and version has only some of these. The last is Percona's.
LIMITS = ("binlog_expire_logs_seconds", "expire_logs_days", "max_binlog_total_size", "binlog_space_limit")
REPLICAS_NEEDED = "slave_connections_needed_for_purge"  # from MariaDB 11.4, where it is 1 in many releases: no limit applies with fewer


async def read_standing_risks(access: Access) -> list[Risk]:
    """Return the risk of a server that keeps its binary logs for ever."""
    if access.node.instance is None:  # the run has set the server up itself
        return []
    try:
        async with topology.connect(access) as connection:
            settings = await read_session_variables(connection, "log_bin", REPLICAS_NEEDED, *LIMITS)
            needed = int(settings.get(REPLICAS_NEEDED) or 0)
            status = await read_status(connection, "slaves_connected") if needed else {}
    except REQUEST_ERRORS:  # an arbitrator answers no query
        return []
    limits = [name for name in LIMITS if name in settings]
    if not is_on(settings.get("log_bin")) or not limits:
        return []
    causes, changes = [], []
    if not any(float(settings[name] or 0) for name in limits):
        causes.append(f"{limits[0]} is 0")
        changes.append(f"{limits[0]} to a time that is longer than that between two backups")
    if int(status.get("slaves_connected", 0)) < needed:
        causes.append(f"{REPLICAS_NEEDED} is {needed}, but fewer replicas are connected")
        changes.append(f"{REPLICAS_NEEDED} to 0")
    if not causes:
        return []
    says = f"log_bin is on and {' and '.join(causes)}, so the binary logs grow until the disk is full"
    action = f"Unless a job purges them, set {', and '.join(changes)}"
    return [Risk((), says, action, cost="a replica that is away for longer must be rebuilt")]
