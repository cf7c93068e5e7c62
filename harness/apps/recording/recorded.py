"""What a recording holds. It has passwords and personal data, so it stays in memory; only `route`, `shape` and `problem` are logged."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from typing import NamedTuple

from splitbrain.harness.apps.scenarios.tracker import Ledger
from splitbrain.harness.steps.answers import Answer
from splitbrain.harness.store.trials import Message, normalize_table

Headers = list[tuple[bytes, bytes]]


class UsedTable(NamedTuple):
    """A table, collection or pattern of keys in a service, spelled by `normalize_table`. "*" stands for any."""

    service: str
    table: str


@dataclass(eq=False, repr=False)
class RecordedRequest:
    """A request that entered the application.

    number      its position among all requests, from 1
    route       without ids and values, such as `POST /basket/add/*/` or `POST /graphql (createOrder)`
    data        in HTTP/1 all its bytes, and in HTTP/2 its body
    headers     with names in lower case; in HTTP/2 also `:method` and the like
    before      the checkpoint before it; `after` is the one after its late work
    ledger      its changes, also the late ones
    messages    between the services; times are seconds since it was let in
    late        the tables that changed after its answer
    late_s      how long after its answer the last of its changes or messages came; 0 if it had no late work
    is_refused  it changed nothing, although other requests on its route write
    is_query    its protocol, such as GraphQL, says that it only reads, whatever its method
    embedded_stores  those that it may have used without any message, such as SQLite
    problem     a clause that says why it cannot be sent again, or ""
    """

    number: int
    service: str
    port: int
    method: str
    target: str
    route: str
    data: bytes = b""
    headers: Headers = field(default_factory=list)
    is_http2: bool = False
    answer: Answer = field(default_factory=lambda: Answer("unsure", "no answer"))
    shape: str = ""
    duration_s: float = 0.0
    before: int = 0
    after: int = 0
    ledger: Ledger = field(default_factory=lambda: Ledger(given=None))
    messages: list[Message] = field(default_factory=list)
    late: set[str] = field(default_factory=set)
    late_s: float = 0.0
    is_refused: bool = False
    is_query: bool = False
    embedded_stores: set[str] = field(default_factory=set)
    problem: str = ""

    def list_read_tables(self) -> set[UsedTable]:
        """Return the tables that it may have read."""
        named = {UsedTable(message.point.receiver, normalize_table(table)) for message in self.messages for table in message.reads}
        return named | {UsedTable(store, "*") for store in self.embedded_stores}

    def list_written_tables(self) -> set[UsedTable]:
        """Return the tables that its messages may have written, and those in which rows did change, as by a trigger."""
        named = {UsedTable(message.point.receiver, normalize_table(table)) for message in self.messages for table in message.writes}
        return named | {UsedTable(service, normalize_table(table)) for service, table, _ in self.ledger.rows}


@dataclass(repr=False)
class Recording:
    """The recorded requests, in their order.

    requests   those that write, and those that were refused on a route that writes
    reads      the others that can be sent again: pages, queries, and refusals on routes that never wrote
    others     how many are not among `requests`, by kind: "read", "static", "without an effect", "stream" and so on
    exit_code  of the command; None for a browser
    notes      clauses for the report, such as that the command failed
    """

    requests: list[RecordedRequest] = field(default_factory=list)
    reads: list[RecordedRequest] = field(default_factory=list)
    others: Counter[str] = field(default_factory=Counter)
    exit_code: int | None = None
    notes: list[str] = field(default_factory=list)

    def list_all(self) -> list[RecordedRequest]:
        """Return `requests` and `reads`, in the order in which they arrived."""
        return sorted([*self.requests, *self.reads], key=lambda request: request.number)
