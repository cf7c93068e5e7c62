"""Notices which settings of a server have changed during a run, since no restore puts them back. Their values may be secrets."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable

from splitbrain.harness.apps.scenarios import queries
from splitbrain.harness.apps.scenarios.queries import Server
from splitbrain.harness.core.util.formatting import format_name_list

Settings = dict[str, object]

# The files also have what ALTER SYSTEM has set, but no reload has applied yet. Of several lines, the last counts.
POSTGRES_SETTINGS = "SELECT name, setting FROM pg_file_settings WHERE name IS NOT NULL ORDER BY seqno"
# Positions in the data, and what a recreated container takes from its new host name.
MYSQL_NO_SETTINGS = re.compile(
    r"gtid_(\w+_pos|binlog_state|executed|purged|owned)|wsrep_(start_position|node_name)|server_uu?id|hostname|pid_file|log_error"
    r"|(general|slow_query)_log_file|log_slow_query_file|relay_log|(relay_log|log_bin)_(basename|index)"
)


class SettingsWatch:
    """The settings that a server has now. `target` is the name of its system; those without a reader are not watched."""

    def __init__(self, target: str, service: str, locate: Callable[[], Server]) -> None:
        self._target, self._service, self._locate = target, service, locate
        self._before = self._read()

    def describe_changes(self) -> list[str]:
        """Return a clause if settings differ from the earlier ones, or can no longer be read."""
        if (before := self._before) is None:
            return []
        if (after := self._read()) is None:
            return [f"the settings of {self._service} may have changed: they can no longer be read"]
        changed = sorted(name for name in before.keys() | after.keys() if before.get(name) != after.get(name))
        return [f"settings of {self._service} have changed, and are not put back: {format_name_list(changed)}"] if changed else []

    def _read(self) -> Settings | None:
        if self._target not in READERS:
            return None
        try:
            return READERS[self._target](self._locate())
        except Exception:  # each driver has its own errors, and none of them may keep the data from being put back
            return None


def _read_postgres(server: Server) -> Settings:
    with contextlib.closing(queries.connect_postgres(server, server.options.get("database", ""))) as connection:
        return dict(connection.execute(POSTGRES_SETTINGS).fetchall())


def _read_mysql(server: Server) -> Settings:
    with contextlib.closing(queries.connect_mysql(server, "", queries.TIMEOUT_S)) as connection, connection.cursor() as cursor:
        cursor.execute("SHOW GLOBAL VARIABLES")
        return {name: value for name, value in cursor if not MYSQL_NO_SETTINGS.fullmatch(name)}


def _read_redis(server: Server) -> Settings:
    from splitbrain.harness.apps.scenarios.stores.redis import Link  # its driver is optional

    with contextlib.closing(Link(server)) as link:
        config, users = (reply or [] for reply in link.call_all([("CONFIG", "GET", "*"), ("ACL", "LIST")]))  # either may be refused
    settings: Settings = {name.decode(errors="replace"): value for name, value in zip(config[::2], config[1::2], strict=True)}
    return settings | {f"the user {rule.split()[1].decode(errors='replace')}": rule for rule in users}


READERS = {"postgres": _read_postgres, "mariadb": _read_mysql, "redis": _read_redis}
