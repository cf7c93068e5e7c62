"""Finds the final reads of a history file: the reads by which replicas must have caught up, under every model.

A run knows its final phase, but a file does not. Without final reads, data that a replica never received would pass as a stale read. They
are recognised by Maelstrom's and Jepsen's mark `:final? true` or, if only convergence is promised, by a pause before the last reads.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Protocol, TypeVar

from splitbrain.checkers.models import load_model_table
from splitbrain.harness.history.history import History

PAUSE_NS = 5_000_000_000  # Maelstrom waits 10 s before its final reads


class Read(Protocol):
    """A successful read: the positions of its invocation and completion."""

    @property
    def call(self) -> int: ...
    @property
    def ret(self) -> int: ...
    @property
    def process(self) -> int | str | None: ...


R = TypeVar("R", bound=Read)


def is_eventual(expected: str) -> bool:
    """Return whether the promised model is eventual consistency, under any of its names."""
    return load_model_table().names.get(expected.lower()) == "eventual-consistency"


def find_final_reads(history: History, reads: Sequence[R], writes: Iterable[int], expected: str) -> list[R]:
    """Return the last final read of each process, in order of invocation.

    `reads` are the reads of one object, and `writes` the positions of its other operations.
    """
    ordered = sorted(reads, key=lambda read: read.call)
    final = [read for read in ordered if isinstance(ext := history.ops[read.ret].ext, dict) and ext.get("final?") is True]
    if not final and is_eventual(expected) and (last_write := max(writes, default=None)) is not None:
        final = _keep_after_pause(history, [read for read in ordered if read.call > last_write], last_write)
    return sorted({read.process: read for read in final}.values(), key=lambda read: read.call)


def _keep_after_pause(history: History, reads: list[R], last_write: int) -> list[R]:
    """Return the reads after the last pause, or none if there is no pause."""
    first_final, previous_time = len(reads), history.ops[last_write].time
    for number, read in enumerate(reads):
        began = history.ops[read.call].time
        if began - previous_time >= PAUSE_NS:
            first_final = number
        previous_time = began
    return reads[first_final:]
