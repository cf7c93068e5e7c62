"""The settings that a PostgreSQL server keeps with its data: in its files, and for a database or a role.

https://www.postgresql.org/docs/current/config-setting.html
"""

from __future__ import annotations

import posixpath
import re
import shlex
from collections.abc import Collection, Iterator
from fnmatch import fnmatchcase
from functools import partial

from splitbrain.harness.core.protocols.original_settings import Files, LiveSetting, StoredSettings
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.postgres.patroni_settings import DYNAMIC_SETTINGS
from splitbrain.targets.postgres.topology import ask

MAIN_FILE, SYSTEM_FILE, RULES_FILE = "postgresql.conf", "postgresql.auto.conf", "pg_hba.conf"
PATRONI_BASE_FILE = "postgresql.base.conf"  # Patroni moves the main file there, and generates its own
GENERATED_FILES = ("postgresql-auto-failover*", "postgresql.stolon*")
SETTING = re.compile(r"\s*([\w.$]+)\s*=?\s*('(?:[^'\\]|''|\\.)*'|[^\s#']+)")
# Whom the server follows, and what depends on addresses or on files that the copy lacks.
OWN_SETTINGS = re.compile(
    r"primary_(conninfo|slot_name)|recovery_target.*|listen_addresses|ssl.*|data_directory|(hba|ident|external_pid)_file"
)
TRUSTING_RULE = re.compile(r"^host all all (?:all|0\.0\.0\.0/0) trust$", re.MULTILINE)
START_OF_CARRIED_RULES = "# The original's rules:"
END_OF_CARRIED_RULES = "# The copy's own rules, for its own addresses:"
DECISIVE = ["fsync", "full_page_writes", "synchronous_commit", "default_transaction_isolation"]
FILES_SQL = "select name, reset_val from pg_settings where name = any(%s) and source = 'configuration file'"
SCOPED_SQL = """select quote_ident(datname), quote_ident(rolname), split_part(setting, '=', 1), split_part(setting, '=', 2)
from pg_db_role_setting left join pg_database d on d.oid = setdatabase left join pg_roles r on r.oid = setrole, unnest(setconfig) setting
where split_part(setting, '=', 1) = any(%s)"""


def _choose_main_file(files: Files) -> str:
    return PATRONI_BASE_FILE if PATRONI_BASE_FILE in files else MAIN_FILE


def _read_line(line: str) -> tuple[str, str]:
    """Return the name and the quoted value of a line's setting, if any. The name of an `include` has its path, as there may be several."""
    if (match := SETTING.match(line)) is None:
        return "", ""
    name, value = match[1].lower(), match[2] if match[2].startswith("'") else f"'{match[2]}'"
    return f"{name} {value}" if name.startswith("include") else name, value


def _list_lines(files: Files, name: str, seen: set[str]) -> Iterator[tuple[str, str, str]]:
    """Yield the file, name and value of each setting in a file and in those that it includes from the same folder, in their order.

    An `include` of another place counts as a setting: the copy has the same image and mounts, or else fails with it.
    """
    if name in seen or any(fnmatchcase(name, pattern) for pattern in GENERATED_FILES):
        return
    seen.add(name)
    for setting, value in map(_read_line, files.get(name, "").splitlines()):
        path = posixpath.normpath(posixpath.join(posixpath.dirname(name), value[1:-1]))
        if not setting.startswith("include") or path.startswith(("/", "../")):
            yield name, setting, value
            continue
        included = sorted(each for each in files if posixpath.dirname(each) == path) if setting.startswith("include_dir") else [path]
        for each in included:
            yield from _list_lines(files, each, seen)


def read_file_settings(is_main: bool, files: Files) -> dict[str, str]:
    """Return the settings of the main file, or else those of ALTER SYSTEM, which override them."""
    lines = _list_lines(files, _choose_main_file(files) if is_main else SYSTEM_FILE, set())
    return {name: value for _, name, value in lines if name and not OWN_SETTINGS.fullmatch(name)}


def write_file_settings(is_main: bool, own: Files, original: Files, names: Collection[str]) -> Files:
    """Remove the copy's lines for these settings, and append the original's in their order."""
    file, wanted = _choose_main_file(own) if is_main else SYSTEM_FILE, read_file_settings(is_main, original)
    written = {}
    for each in {file, *(source for source, _, _ in _list_lines(own, file, set()))}:
        lines = [line for line in own.get(each, "").splitlines() if _read_line(line)[0] not in names]
        lines += [f"{name.partition(' ')[0]} = {value}" for name, value in wanted.items() if name in names and each == file]
        written[each] = "".join(f"{line}\n" for line in lines)
    return written


def _list_rules(text: str) -> str:
    return "\n".join(filter(None, (" ".join(line.partition("#")[0].split()) for line in text.splitlines())))


def read_rules(files: Files) -> dict[str, str]:
    """Return the rules for logins, as one setting."""
    return {"pg_hba": _list_rules(files[RULES_FILE].rpartition(START_OF_CARRIED_RULES)[2].partition(END_OF_CARRIED_RULES)[0])}


def write_rules(own: Files, original: Files, names: Collection[str]) -> Files:
    """Put the original's rules before the copy's, since the first that matches counts. The copy has another subnet."""
    if not names:
        return {RULES_FILE: own[RULES_FILE]}
    trusting = TRUSTING_RULE.findall(_list_rules(own[RULES_FILE]))  # the copy then lacks the passwords that the original may ask for
    parts = [*trusting, START_OF_CARRIED_RULES, _list_rules(original[RULES_FILE]), END_OF_CARRIED_RULES, own[RULES_FILE]]
    return {RULES_FILE: "\n".join(parts)}


async def read_live_settings(access: Access) -> dict[str, LiveSetting]:
    """Return the settings of databases and roles, and those from files, since some may be in the container's own file system."""
    if access.node.instance is not None and not access.node.instance.serves:
        return {}
    settings = {}
    for name, value in await ask(access, FILES_SQL, DECISIVE):
        settings[name] = LiveSetting(value, f"add `-c {shlex.quote(f'{name}={value}')}` to the command of {{service}}")
    for database, role, name, value in await ask(access, SCOPED_SQL, DECISIVE):
        owner = f"ROLE {role or 'ALL'}{f' IN DATABASE {database}' if database else ''}" if role or not database else f"DATABASE {database}"
        statement = f"ALTER {owner} SET {name} = '{value}'"
        remedy = f"give the copy that too, by --set-up or by a script in /docker-entrypoint-initdb.d of {{service}}: {statement}"
        scope = " in ".join(filter(None, [role and f"the role {role}", database and f"the database {database}"])) or "all roles"
        settings[f"{name} of {scope}"] = LiveSetting(value, remedy, is_stored=True)
    return settings


STORED_SETTINGS = (
    StoredSettings((MAIN_FILE,), ("*.conf", "*/*.conf"), partial(read_file_settings, True), partial(write_file_settings, True)),
    StoredSettings((SYSTEM_FILE,), (), partial(read_file_settings, False), partial(write_file_settings, False)),
    StoredSettings((RULES_FILE,), (), read_rules, write_rules),
    DYNAMIC_SETTINGS,
)
