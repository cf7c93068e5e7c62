"""Tells a primary's standbys from the other receivers of its WAL, such as archivers and logical subscribers.

synchronous_standby_names selects receivers by their application_name, and `*` selects any. A standby takes that name from its
primary_conninfo, or else from its cluster_name, or else it is `walreceiver`.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable
from typing import NamedTuple

from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.database import REQUEST_ERRORS, require_primaries, serving_nodes
from splitbrain.targets.postgres import topology

RECEIVERS_SQL = "select application_name from pg_stat_replication where application_name <> 'pg_basebackup'"  # a backup confirms nothing
# Only the name leaves the server, since primary_conninfo may have a password. pg_settings hides that row from ordinary users.
OWN_NAME_SQL = """select coalesce(
(select btrim(substring(setting from 'application_name *= *(''[^'']*''|[^ &]+)'), '''') from pg_settings where name = 'primary_conninfo'),
nullif(current_setting('cluster_name'), ''), 'walreceiver')"""
PLAIN_NAME = re.compile(r"(?!(any|first)$)[a-z_][a-z0-9_]*", re.IGNORECASE)
NODE_NAME = re.compile(r"n\d+")


class Receivers(NamedTuple):
    """The names of those that receive a primary's WAL.

    connected  one name for each connection
    standbys   one name for each standby among the run's nodes, as far as its settings show it
    """

    connected: list[str]
    standbys: list[str]

    @property
    def are_distinguishable(self) -> bool:
        """Whether each standby is connected under its name, and nothing else has such a name."""
        return Counter(name for name in self.connected if name in self.standbys) == Counter(self.standbys)

    def lets_others_confirm(self, setting: str) -> bool:
        """Return whether this value of synchronous_standby_names is seen to select a receiver that is none of the standbys."""
        listed = {word.strip('"') for word in re.findall(r'"[^"]*"|[^\s,()]+', setting.lower())}
        selected = [name for name in self.connected if "*" in listed or name.lower() in listed]
        if self.are_distinguishable:
            return any(name not in self.standbys for name in selected)
        return len(selected) > len(self.standbys)


async def read_receivers(access: Access) -> Receivers:
    """Ask the primary for its receivers, and each other server for its name. If one refuses, no name is known."""
    servers = [access._replace(node=node) for node in serving_nodes(access.site)]
    try:
        primary = (await require_primaries(topology.find_primaries(access.site, access.options)))[0]
        connected = sorted(row[0] for row in await topology.ask(access._replace(node=primary), RECEIVERS_SQL))
        standbys = [(await topology.ask(server, OWN_NAME_SQL))[0][0] for server in servers if server.node.name != primary.name]
    except REQUEST_ERRORS:  # this server's other risks must still be reported
        return Receivers([], [""] * (len(servers) - 1))
    return Receivers(connected, standbys)


def format_names(names: Iterable[str]) -> str:
    """Return names as a list within the quotes of synchronous_standby_names."""
    return ", ".join(map(_format_name, sorted(set(names))))


def _format_name(name: str) -> str:
    if NODE_NAME.fullmatch(name):  # a verdict would replace n2 by that node's label, and PostgreSQL ignores the case
        return name.upper()
    if PLAIN_NAME.fullmatch(name):
        return name
    escaped = name.replace('"', '""').replace("'", "''")
    return f'"{escaped}"'
