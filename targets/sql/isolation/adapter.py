"""What a database supplies for its isolation table: sessions whose waits can be observed, a table, and the promises of its manual."""

from __future__ import annotations

from collections.abc import Sequence
from typing import ClassVar, NamedTuple, Protocol

from splitbrain.harness.core.protocols.isolation import Level
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.sql.client import Connection

TABLE = "probe"  # after the run's prefix


class Profile(NamedTuple):
    """A server's product and version, its default level, its manual's promises for its settings, and notes on those settings."""

    system: str
    default: str
    levels: Sequence[Level]
    notes: Sequence[str] = ()


class Session(Connection, Protocol):
    """A connection whose statements wait for locks as long as necessary."""

    async def is_blocked(self, observer: Connection) -> bool:
        """Return True if the server has reported, since the previous call, that the running statement waits for a lock."""
        ...


class Adapter(Protocol):
    """The statements and errors of one database. Errors are named by the start of their message.

    CONFLICTS    the server aborted the transaction because of another one
    UNSUPPORTED  the server does not offer the level
    NO_TABLE     the table does not exist
    CREATE_SQL   creates the table {t}
    """

    CONFLICTS: ClassVar[tuple[str, ...]]
    UNSUPPORTED: ClassVar[tuple[str, ...]]
    NO_TABLE: ClassVar[tuple[str, ...]]
    CREATE_SQL: ClassVar[str]

    async def connect(self, access: Access) -> Connection:
        """Open a connection for statements that never wait for a session."""
        ...

    async def open_session(self, access: Access, name: str) -> Session:
        """Open the session A or B."""
        ...

    async def read_profile(self, connection: Connection) -> Profile:
        """Describe the server."""
        ...

    async def create_table(self, connection: Connection, access: Access) -> str:
        """Create the table, in the run's schema or database if it has one, and return its name for later connections."""
        ...

    def format_begin(self, level: str) -> list[str]:
        """Return the statements that begin a transaction at a level, such as "read committed"."""
        ...
