"""Final reads on every node: after healing and settling, at least one thread reads from each node, whatever the concurrency is.

A write that is missing on one node is found only by reading from that node, so all final phases are built with these functions. The
operations name their node, and the client worker connects to it. If a thread is already on that node, it does the read.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from splitbrain.harness.core.generators import Generator, Thread, any_of, lift, limit, on_threads, repeat, time_limit, until_ok

MAX_TRIES = 20  # a node that refuses is retried for about 15 s (the worker backs off to a second), then it has no final read
FINAL_READS_LIMIT_S = 45.0  # below the run's own limit for its final phase, so that reads made until then are kept


def on_every_node(nodes: Sequence[str], concurrency: int, ops_of: Callable[[str], Sequence[Any]]) -> Generator:
    """Return a generator that runs `ops_of(node)` in sequence for each node, on one thread per node.

    With fewer threads than nodes, a thread serves several nodes.
    """
    threads = min(len(nodes), concurrency)
    work: list[list[Any]] = [[] for _ in range(threads)]
    for i, node in enumerate(nodes):
        work[i % threads].extend(ops_of(node))
    return time_limit(FINAL_READS_LIMIT_S, any_of(*(on_threads(_match_thread(i), lift(ops)) for i, ops in enumerate(work))))


def insist(fields: dict[str, Any], tries: int = MAX_TRIES) -> Generator:
    """Return a generator that retries an operation until it succeeds, at most `tries` times."""
    return until_ok(limit(tries, repeat(fields)))


def _match_thread(thread: int) -> Callable[[Thread], bool]:
    return lambda other: other == thread
