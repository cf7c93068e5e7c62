"""What a recording holds. It has passwords and personal data, so it stays in memory; only `route`, `shape` and `problem` are logged."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field

from splitbrain.harness.scenarios.answers import Answer
from splitbrain.harness.scenarios.tracker import Ledger
from splitbrain.harness.store.trials import Message

Headers = list[tuple[bytes, bytes]]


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
    is_refused  it changed only bookkeeping, if anything, although other requests on its route write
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
    problem: str = ""


@dataclass(repr=False)
class Recording:
    """The requests that count, in their order.

    others     how many do not count, by kind: "read", "static", "bookkeeping", "without an effect", "stream", "WebSocket", "repeated"
    exit_code  of the command; None for a browser
    notes      clauses for the report, such as that the command failed
    """

    requests: list[RecordedRequest] = field(default_factory=list)
    others: Counter[str] = field(default_factory=Counter)
    exit_code: int | None = None
    notes: list[str] = field(default_factory=list)
