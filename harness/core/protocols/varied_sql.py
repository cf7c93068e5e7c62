"""What the harness needs from a target whose transactions draw their schema and statements from the seed.

A *variant* is one way to store, read or write a key, such as `secondary-index` or `merge`. The target's option `sql` selects them, and the
run's plan stores the ones that were drawn.

The run's event `sql` lists all statements that the clients may send (`SqlCatalog`). A completion's `ext` refers to that list:
{"sql": [[order, statement's position in the list, value of $1, value of $2, ...], ...]}. `order` counts the responses of all clients.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple, Protocol, runtime_checkable

from splitbrain.harness.core.events.subject import SqlCatalog
from splitbrain.harness.core.protocols.site import Access

SQL = "sql"  # the name of the option, and of the key in `ext`
RANDOM, FIXED = "random", "fixed"  # values of the option: draw variants from the seed; use one schema with one statement per micro-op


class DrawnSql(NamedTuple):
    """The value of the option `sql` for one run ("" if its workload has no variants), and the workload options that this implies."""

    option: str
    workload_options: Mapping[str, Any] = {}


@runtime_checkable
class HasVariedSql(Protocol):
    """A target with the option `sql`."""

    def draw_sql(self, seed: int, workload: str) -> DrawnSql:
        """Resolve the option for this seed and workload. Raise UsageError if it names an unknown variant."""
        ...

    async def prepare_sql(self, access: Access) -> SqlCatalog | None:
        """Leave out the variants that the server lacks, and return the run's SQL, or None if that is fixed."""
        ...

    def simplify_sql(self) -> Sequence[tuple[str, str]]:
        """Return (description, value of the option) for sets with fewer variants than the current one, the smallest first."""
        ...
