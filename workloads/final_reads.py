"""Final reads on every node: after healing and settling, at least one thread reads from each node, whatever the concurrency is.

A write that is missing on one node is found only by reading from that node, so all final phases are built with these functions. The
operations name their node, and the client worker connects to it. If a thread is already on that node, it does the read.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any

from splitbrain.harness.core.generators import (
    PENDING,
    Context,
    Generator,
    Thread,
    any_of,
    lift,
    limit,
    on_threads,
    repeat,
    time_limit,
    until_ok,
)
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.records.not_leader import is_not_leader

MAX_TRIES = 20  # a node that refuses is retried for about 15 s (the worker backs off to a second), then it has no final read
FINAL_READS_LIMIT_S = 45.0  # below the run's own limit for its final phase, so that reads made until then are kept
PATIENCE_NS = 20_000_000_000  # a node that answers no read for this long is not asked for the remaining keys
SLOWEST_READ_S = 1.0  # the time limit of a final phase with many keys allows this much for each read


def on_every_node(nodes: Sequence[str], concurrency: int, ops_of: Callable[[str], Sequence[Any]], extra_s: float = 0.0) -> Generator:
    """Return a generator that runs `ops_of(node)` in sequence for each node, on one thread per node.

    With fewer threads than nodes, a thread serves several nodes. `extra_s` extends the time limit, as `estimate_final_s` does.
    """
    threads = min(len(nodes), concurrency)
    work: list[list[Any]] = [[] for _ in range(threads)]
    for i, node in enumerate(nodes):
        work[i % threads].extend(ops_of(node))
    return time_limit(FINAL_READS_LIMIT_S + extra_s, any_of(*(on_threads(_match_thread(i), lift(ops)) for i, ops in enumerate(work))))


def insist(fields: dict[str, Any], tries: int = MAX_TRIES) -> Generator:
    """Return a generator that retries an operation until it succeeds, at most `tries` times."""
    return until_ok(limit(tries, repeat(fields)))


def read_keys_on_every_node(nodes: Sequence[str], concurrency: int, keys: Sequence[str], tries: int, max_failures: int) -> Generator:
    """Return a generator that reads many keys on each node, in order. The threads of one node share its keys.

    A read is attempted `tries` times. After `max_failures` in a row, or 20 s of failures, a thread gives up on its node.
    """
    shares = max(1, concurrency // len(nodes))
    readers = [_KeyReads(node, keys[share::shares], tries, max_failures) for share in range(shares) for node in nodes]
    threads = min(concurrency, len(readers))
    return any_of(*(on_threads(_match_thread(thread), lift(readers[thread::threads])) for thread in range(threads)))


@dataclass(frozen=True, slots=True)
class _KeyReads(Generator):
    """Reads keys on one node with one thread. `position` is that of the current key, and `failures` counts those in a row."""

    node: str
    keys: Sequence[str]
    tries: int
    max_failures: int
    position: int = 0
    failures: int = 0
    failing_since: int | None = None

    def op(self, ctx: Context) -> tuple[Any, Any]:
        if not ctx.free:
            return PENDING, self
        if self.position == len(self.keys) or self.failures >= self.max_failures:
            return None, None
        if self.failing_since is not None and ctx.time - self.failing_since > PATIENCE_NS:
            return None, None
        value = {"key": self.keys[self.position], "value": None}
        return Op(-1, ctx.time, ctx.process_of[ctx.free[0]], INVOKE, "read", value, None, self.node), self

    def update(self, ctx: Context, event: Op) -> Generator:
        if event.type == INVOKE:
            return self
        if event.type == OK or is_not_leader(event.error):  # the node may still lead the next key's group
            return replace(self, position=self.position + 1, failures=0, failing_since=None)
        failures = self.failures + 1
        position = self.position if failures % self.tries else self.position + 1
        since = event.time if self.failing_since is None else self.failing_since
        return replace(self, position=position, failures=failures, failing_since=since)


def _match_thread(thread: int) -> Callable[[Thread], bool]:
    return lambda other: other == thread
