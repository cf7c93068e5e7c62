"""The isolation table: which anomalies a SQL database shows at each isolation level, beside what its manual promises.

A target that implements `MeasuresIsolation` supports `splitbrain run --isolation-table`. The types are plain data; `--json` prints them.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Literal, Protocol, runtime_checkable

import msgspec

from splitbrain.harness.core.protocols.site import Site

TABLE_CONNECTIONS = 4  # two sessions, an observer and a status query
ISOLATION_TABLE_NOTE = "`splitbrain run` with --isolation-table lists the anomalies at each isolation level"

# prevented: the sessions attempted the interleaving, and the server made one wait, aborted one, or answered from a snapshot
# not-seen: a race that no interleaving can force did not occur
# not-applicable: there is nothing to test, such as a stale read without a replica
# unknown: the attempt failed
Outcome = Literal["occurred", "prevented", "not-seen", "not-applicable", "unknown"]


class Statement(msgspec.Struct):
    """A statement as a session sent it.

    result  the values that it returned; None if it is not a query
    waited  the server reported that it was waiting for a lock
    error   the server's message if it aborted the transaction
    """

    session: str
    sql: str
    result: list[int] | None = None
    waited: bool = False
    error: str = ""


class Cell(msgspec.Struct):
    """One anomaly at one level.

    ruled_out   the manual promises that it does not occur
    detail      how it was prevented, how often it occurred, or why there is no answer
    statements  in the order in which they were sent
    """

    anomaly: str
    level: str
    outcome: Outcome
    ruled_out: bool = False
    detail: str = ""
    statements: list[Statement] = []

    @property
    def breaks_promise(self) -> bool:
        """True if the anomaly occurred although the manual rules it out."""
        return self.ruled_out and self.outcome == "occurred"


class Row(msgspec.Struct):
    """An anomaly: its name, its title in the table, and what it means."""

    name: str
    title: str
    about: str


class Level(msgspec.Struct):
    """An isolation level: the manual's words about it, their source, and the anomalies that they rule out."""

    name: str
    quote: str
    source: str
    rules_out: list[str]


class IsolationTable(msgspec.Struct):
    """The result of the measurement.

    system             the product and its version
    default            the level of a session that sets none
    set_up, tear_down  the statements before and after an example
    notes              settings and circumstances that the result depends on
    """

    system: str
    default: str
    levels: list[Level]
    rows: list[Row]
    cells: list[Cell]
    set_up: list[str]
    tear_down: list[str]
    notes: list[str]

    def find_cell(self, anomaly: str, level: str) -> Cell:
        """Return the cell of an anomaly at a level."""
        return next(cell for cell in self.cells if (cell.anomaly, cell.level) == (anomaly, level))

    @property
    def exit_code(self) -> int:
        """1 if the server broke a promise of its manual, else 2 if a cell is unknown, else 0."""
        return 1 if any(cell.breaks_promise for cell in self.cells) else 2 if any(cell.outcome == "unknown" for cell in self.cells) else 0


@runtime_checkable
class MeasuresIsolation(Protocol):
    """A target that can measure its isolation table."""

    async def measure_isolation(self, site: Site, chosen: Collection[str], say: Callable[[str], None]) -> IsolationTable:
        """Measure the table, writing only what `tidy` removes. `chosen` names the options that the user set; `say` prints progress."""
        ...
