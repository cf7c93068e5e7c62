"""What every observed database offers: the rows that have changed since it was last asked."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any, Literal, NamedTuple, Protocol, runtime_checkable

Row = dict[str, Any]  # column -> a value that JSON could hold (queries.convert_value)
MAX_CHANGED_ROWS = 10_000  # of one table between two calls


@dataclass(frozen=True)
class RowChange:
    """A row, document or key that was added (`before` is None), removed (`after` is None) or changed. Its values are not masked.

    table    as the application names it, with its schema or database only if that is not the usual one; for Redis, the key's pattern
    key      the values of its primary key, or of all its columns if it has none
    expires  the server will remove it by itself, like a Redis key with a TTL
    has_key  its table has a primary key, so `key` is an id and not its data; the tracker sets this
    """

    table: str
    key: tuple[Any, ...]
    before: Row | None
    after: Row | None
    expires: bool = False
    has_key: bool = True


@dataclass(frozen=True)
class Table:
    """What a schema says about a table. `references` maps a column to the table whose primary key it holds.

    `kind` says which names the schema fixes: those of a SQL "table" and its columns, only that of a "collection", and none of "keys".
    """

    key: tuple[str, ...] = ()
    references: dict[str, str] = field(default_factory=dict)
    kind: Literal["table", "collection", "keys"] = "table"


class Role(NamedTuple):
    """A server's place in replication. Servers with the same `group`, unless that is "", hold the same data."""

    is_primary: bool
    group: str = ""


class Store(Protocol):
    """One database server. Its methods block, are called by one thread at a time, and hold no lock that the application could wait for.

    `unseen` maps a table, a database or "" (the whole server) to the reason why some of its changes were missed. It only grows.
    """

    service: str
    unseen: dict[str, str]
    views: set[str]  # names, in lower case and without a schema, that show rows written under another name

    def take_changes(self) -> list[RowChange]:
        """Return the committed net changes since the previous call, or since it was opened. Raise OSError if the server is unavailable.

        After an OSError, the next call reconnects, and either returns all that has changed meanwhile or adds to `unseen`.
        """

    def describe_table(self, table: str) -> Table:
        """Return the keys of a table that `take_changes` has named, without asking the server."""

    def close(self) -> None:
        """Close its connections. Nothing of it remains on the server, also if this process is killed."""


@runtime_checkable
class LockReporter(Protocol):
    """A `Store` whose server can say whether its sessions block each other."""

    def has_lock_waiter(self) -> bool:
        """Return True if a session waits for a lock right now. Raise OSError if the server is unavailable."""
