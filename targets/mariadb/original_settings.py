"""The settings that SET GLOBAL makes in a running MariaDB or MySQL, and that MySQL's SET PERSIST saves in the data folder.

https://dev.mysql.com/doc/refman/8.4/en/persisted-system-variables.html
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterator, Mapping
from typing import Any

from splitbrain.harness.core.protocols.original_settings import Files, LiveSetting, StoredSettings
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.mariadb.topology import connect
from splitbrain.targets.mariadb.variables import is_on, read_variables

PERSISTED_FILE, IDENTITY_FILE = "mysqld-auto.cnf", "auto.cnf"
NOTHING_PERSISTED = '{"Version": 1, "mysql_server": {}}'
# Positions in the data, and what a server takes from its host's name.
NO_SETTINGS = re.compile(
    r"gtid_(slave_pos|binlog_state|executed|purged|owned)|server_uuid|hostname|report_host|pid_file|log_error|(general|slow_query)_log_file"
    r"|relay_log|(relay_log|log_bin)_(basename|index)|group_replication_local_address"
)
ROLE_VARIABLES = ("read_only", "super_read_only")
# The server's identity and peers, and what depends on files that the copy lacks.
OWN_SETTINGS = re.compile(
    r"server_id|bind_address|ssl_.*|group_replication_(group_(name|seeds)|view_change_uuid|ip_.*list|bootstrap_group)"
)
DECISIVE = re.compile(
    r"innodb_(flush_log_at_trx_commit|doublewrite|snapshot_isolation)|sync_binlog|transaction_isolation|tx_isolation"
    r"|rpl_semi_sync_(master|source)_(enabled|timeout|wait_point)|wsrep_sync_wait|group_replication_consistency"
)
SEMI_SYNC_PLUGINS = {"rpl_semi_sync_master_enabled": "semisync_master.so", "rpl_semi_sync_source_enabled": "semisync_source.so"}
Path = tuple[str, ...]  # the keys that lead to a variable in the file, whose sections differ between versions


def _list_variables(section: Mapping[str, Any], path: Path = ()) -> Iterator[tuple[Path, Mapping[str, Any]]]:
    for key, entry in section.items():
        if isinstance(entry, dict) and "Value" in entry:
            yield (*path, key), entry
        elif isinstance(entry, dict):
            yield from _list_variables(entry, (*path, key))


def _load(files: Files) -> dict[str, Any]:
    document = json.loads(files.get(PERSISTED_FILE, NOTHING_PERSISTED))
    if not isinstance(document, dict):
        raise ValueError(f"{PERSISTED_FILE} has no object")
    return document


def read_persisted_file(files: Files) -> dict[str, str]:
    """Return the persisted variables."""
    variables = {path[-1]: str(entry["Value"]) for path, entry in _list_variables(_load(files))}
    own = [name for name in variables if name in ROLE_VARIABLES or NO_SETTINGS.fullmatch(name) or OWN_SETTINGS.fullmatch(name)]
    return {name: value for name, value in variables.items() if name not in own}


def write_persisted_file(own: Files, original: Files, names: Collection[str]) -> Files:
    """Return a file with the original's entries for these variables, and the copy's for all others."""
    entries = [(path, entry) for path, entry in _list_variables(_load(own)) if path[-1] not in names]
    entries += [(path, entry) for path, entry in _list_variables(_load(original)) if path[-1] in names]
    if not entries:
        return {PERSISTED_FILE: NOTHING_PERSISTED}
    document: dict[str, Any] = {"Version": 1 if entries[0][0][0] == "mysql_server" else 2}
    for path, entry in entries:
        section = document
        for key in path[:-1]:
            section = section.setdefault(key, {})
        section[path[-1]] = entry
    return {PERSISTED_FILE: json.dumps(document)}


async def read_live_settings(access: Access) -> dict[str, LiveSetting]:
    """Return the global variables that decide what a failure costs, or what a transaction sees."""
    if access.node.instance is not None and not access.node.instance.serves:
        return {}
    async with connect(access) as connection:
        variables = await read_variables(connection, "%")
    return select_decisive(variables)


def select_decisive(variables: Mapping[str, str]) -> dict[str, LiveSetting]:
    """Semi-synchronous replication that is switched off equals none, which in MySQL has no variables at all."""
    values = dict.fromkeys(SEMI_SYNC_PLUGINS, "OFF") | {name: value for name, value in variables.items() if DECISIVE.fullmatch(name)}
    if "transaction_isolation" in values:
        values.pop("tx_isolation", None)
    if not any(is_on(values[name]) for name in SEMI_SYNC_PLUGINS):
        values = {name: value for name, value in values.items() if name in SEMI_SYNC_PLUGINS or not name.startswith("rpl_semi_sync_")}
    return {name: LiveSetting(value, _describe_remedy(name, value, variables)) for name, value in values.items()}


def _describe_remedy(name: str, value: str, variables: Mapping[str, str]) -> str:
    option = f"--{name.replace('tx_', 'transaction_').replace('_', '-')}={value}"
    if name in SEMI_SYNC_PLUGINS and is_on(value) and "mariadb" not in variables.get("version", "").lower():
        option = f"--plugin-load-add={SEMI_SYNC_PLUGINS[name]} {option}"
    return f"add `{option}` to the command of {{service}}"


STORED_SETTINGS = StoredSettings((IDENTITY_FILE,), (PERSISTED_FILE,), read_persisted_file, write_persisted_file)
