"""Keeps the triggers of MySQL and MariaDB from firing. No session can switch them off, so they are dropped, and created again as they were.

Their definitions are written to the journal first. Whoever finds that file creates those that are missing.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.apps.recording.state.journal import create_private, sync_file
from splitbrain.harness.apps.scenarios.stores.ledger import Name
from splitbrain.harness.apps.scenarios.stores.mysql_table import fetch, quote

DROPPED = "dropped-triggers"
NAMES = """SELECT trigger_name FROM information_schema.triggers WHERE event_object_schema = {} AND event_object_table = {}
ORDER BY action_order"""
SESSION = "SET NAMES utf8mb4, sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES'"  # in which rows are written


class Trigger(NamedTuple):
    """A trigger with the statement that created it, and the settings of that session."""

    table: Name
    name: str
    statement: bytes
    sql_mode: str
    charset: str
    collation: str

    @property
    def removal(self) -> str:
        """The statement that drops it."""
        return f"DROP TRIGGER {quote(self.table[0])}.{quote(self.name)}"

    @property
    def creation(self) -> list[bytes]:
        """The statements that create it."""
        settings = f"sql_mode = '{self.sql_mode}', character_set_client = {self.charset}, collation_connection = {self.collation}"
        return [f"USE {quote(self.table[0])}".encode(), f"SET {settings}".encode(), self.statement, SESSION.encode()]


def read_triggers(connection: Any, tables: Iterable[Name]) -> list[Trigger]:
    """Return the triggers of some tables, in the order in which they fire."""
    triggers = []
    for table in tables:
        for name in _list_names(connection, table):
            connection.query("SET character_set_results = binary")
            connection.use_unicode = False
            try:
                _, mode, statement, charset, collation, *_ = fetch(connection, f"SHOW CREATE TRIGGER {quote(table[0])}.{quote(name)}")[0]
            finally:
                connection.use_unicode = True
            connection.query(SESSION)
            triggers.append(Trigger(table, name, statement, mode.decode(), charset.decode(), collation.decode()))
    return triggers


def record_dropped(folder: Path, triggers: Sequence[Trigger]) -> None:
    """Write to the journal that these triggers are about to be dropped."""
    with create_private(draft := folder / f"{DROPPED}.new") as file:
        file.write(msgspec.msgpack.encode(triggers))
    sync_file(draft)
    draft.rename(folder / DROPPED)
    sync_file(folder)


def list_missing(connection: Any, folder: Path) -> list[Trigger]:
    """Return the triggers that were dropped, and not created again."""
    if not (folder / DROPPED).exists():
        return []
    triggers = msgspec.msgpack.decode((folder / DROPPED).read_bytes(), type=list[Trigger])
    return [trigger for trigger in triggers if trigger.name not in _list_names(connection, trigger.table)]


def create_missing(connection: Any, folder: Path) -> None:
    """Create the triggers that were dropped. They are dropped last first, so this keeps their order."""
    for trigger in list_missing(connection, folder):
        for statement in trigger.creation:
            connection.query(statement)
    (folder / DROPPED).unlink(missing_ok=True)


def _list_names(connection: Any, table: Name) -> list[str]:
    return [name for (name,) in fetch(connection, NAMES.format(*map(connection.escape, table)))]
