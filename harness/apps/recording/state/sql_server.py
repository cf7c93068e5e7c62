"""What PostgreSQL and MySQL each do in their own way so that `sql.SqlState` can save and restore them."""

from __future__ import annotations

from collections.abc import Collection, Generator, Iterable, Mapping
from contextlib import AbstractContextManager
from pathlib import Path
from typing import NamedTuple, Protocol

from splitbrain.harness.apps.recording.state.restorable import RestoreError
from splitbrain.harness.apps.recording.state.timeline import Difference, TableId
from splitbrain.harness.apps.scenarios.stores.changes import Store
from splitbrain.harness.apps.scenarios.stores.ledger import Images, Ledger, Name

Counters = dict[Name, tuple[int, bool]]  # a sequence or an AUTO_INCREMENT -> its value, and whether that has been used
COPY_TIMEOUT_S = 600


class Schema(NamedTuple):
    """What a server holds. `objects` maps (database, a phrase such as "the index a") to a digest, for all else that DDL can change."""

    databases: frozenset[str]
    tables: dict[Name, TableId]
    objects: dict[Name, str]


class Refusal(NamedTuple):
    """Why a server must not be restored, as a clause that follows the service's name, and a hint."""

    problem: str
    hint: str


class Rejected(RestoreError):
    """The server does not take some rows back, or not unchanged."""


class Blocked(Exception):
    """A transaction of the application is in the way. Nothing has been written."""


class Conflict(Exception):
    """A table does not hold a row that was to be deleted. Nothing has been written to its database."""

    def __init__(self, table: TableId) -> None:
        self.table = table


class SqlServer(Protocol):
    """A server with its observer. Its methods raise OSError while it is unavailable, and RestoreError if it rejects a statement."""

    product: str
    images: Images

    @property
    def store(self) -> Store:
        """The observer."""

    @property
    def ledger(self) -> Ledger:
        """The observer's changes. Use it only inside `hold`."""

    def follow(self) -> None:
        """Find the server's address again, for the next connection."""

    def hold(self) -> AbstractContextManager[Schema]:
        """Bring `images` up to now, and keep that snapshot for `sum_rows` and `read_rows` until the block ends."""

    def sum_rows(self, table: TableId) -> tuple[int, int]:
        """Return the number of a table's rows, and the sum of their digests."""

    def read_rows(self, table: TableId) -> Generator[bytes, None, None]:
        """Yield the images of a table's rows."""

    def digest(self, image: bytes) -> int:
        """Return the number that `sum_rows` adds up for a row."""

    def name_table(self, name: Name) -> str:
        """Return the name of a table or a counter for the user, without its database."""

    def read_counters(self) -> Counters:
        """Return the counters of all databases."""

    def is_ahead(self, name: Name, counter: tuple[int, bool], other: tuple[int, bool]) -> bool:
        """Return True if a counter would give a later id next than it would with the other value."""

    def format_csv(self, image: bytes) -> bytes:
        """Return a row as CSV. NULL is an empty field without quotes."""

    def save_details(self) -> None:
        """Write to the journal's folder what neither the images nor a dump hold."""

    def restore_details(self) -> list[str]:
        """Put that back once the rows are right, and return a clause for what stays different."""

    def find_obstacle(self) -> Refusal | None:
        """Return what could not be restored, or which privilege is missing."""

    def list_data_paths(self) -> list[str]:
        """Return the folders of its container that hold its data."""

    def find_outsider(self) -> Refusal | None:
        """Return a client, replica or source of the server that is not known to be part of the project."""

    def use_folder(self, folder: Path) -> None:
        """Note the journal's folder, for what `write` must record ahead."""

    def list_repairs(self) -> list[str]:
        """Return a line for each thing that `exclude_writers` or `restore_details` would put right."""

    def exclude_writers(self, databases: Collection[str]) -> AbstractContextManager[None]:
        """Raise Blocked if a transaction has written and not ended. Keep new ones from writing, if the server can, until `write`."""

    def end_transactions(self, min_age_s: float) -> None:
        """End the sessions of the application whose transactions are in the way, and at least this old."""

    def write(self, surplus: Difference, counters: Counters, present: Counters) -> None:
        """Delete the rows with a positive count and insert the others, in one transaction per database, and set the counters.

        No trigger, rule or cascade fires. The inserted rows are read back before the commit. Raise Blocked or Conflict to be called again.
        """

    def write_script(self, database: str, surplus: Difference, counters: Mapping[Name, tuple[int, bool]]) -> Iterable[bytes]:
        """Yield the lines of a script for the server's own client that does the same as `write` in one database."""

    def close(self) -> None:
        """Close all connections."""
