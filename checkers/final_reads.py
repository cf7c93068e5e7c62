"""Finds the final reads of a history file: the reads by which replicas must have caught up, under every model.

A run knows its final phase, but a file does not. Without final reads, data that a replica never received would pass as a stale read. They
are recognised by Maelstrom's and Jepsen's mark `:final? true` or, if only convergence is promised, by a pause before the last reads.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Protocol, TypeVar

from splitbrain.checkers.models import load_model_table
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.rules.unsettled_file import PRINTED_HINT
from splitbrain.harness.core.verdicts.verdict import Reason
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
    @property
    def node(self) -> str | None: ...


R = TypeVar("R", bound=Read)


def is_eventual(expected: str) -> bool:
    """Return whether the promised model is eventual consistency, under any of its names."""
    return load_model_table().names.get(expected.lower()) == "eventual-consistency"


def find_final_reads(history: History, reads: Sequence[R], writes: Iterable[int], expected: str) -> list[R]:
    """Return the last final read of each process, in order of invocation.

    `reads` are the reads of one object, and `writes` the positions of its other operations.
    """
    ordered = sorted(reads, key=lambda read: read.call)
    final = [read for read in ordered if isinstance(ext := history.read_ext(read.ret), dict) and ext.get("final?") is True]
    if not final and is_eventual(expected) and (last_write := max(writes, default=None)) is not None:
        final = _keep_after_pause(history, [read for read in ordered if read.call > last_write], last_write)
    return sorted({read.process: read for read in final}.values(), key=lambda read: read.call)


def needs_final_reads(context: CheckContext) -> bool:
    """Return whether a file without final reads must show by its last reads that the replicas converged.

    That is all that eventual consistency promises. Under other models it matters only if the file's format has dropped the marks.
    """
    return not context.is_run and not context.phases and (context.is_printed or is_eventual(context.expected))


def find_closing_reads(reads: Sequence[R], writes: Iterable[int]) -> list[R]:
    """Return the reads that could be final: the last of each node or process, if it follows all writes or overlaps the very last read."""
    ordered = sorted(reads, key=lambda read: read.call)
    last_write = max(writes, default=-1)
    return keep_last_of_each([read for read in ordered if read.call > last_write or read.ret > ordered[-1].call])


def keep_last_of_each(reads: Sequence[R]) -> list[R]:
    """Return the last read of each node, or of each process if the reads name no nodes."""
    ordered = sorted(reads, key=lambda read: read.call)
    return list({str(read.process if read.node is None else read.node): read for read in ordered}.values())


def doubt_closing_read(observation: str, context: CheckContext) -> Reason:
    """Return the reason why a closing read that is behind leaves the verdict unknown."""
    headline, detail = f"{observation}, but may only be stale", "a final read is missing"
    if context.is_printed:
        return Reason("no-final-read", headline, f"{detail}; this file lacks the marks `:final? true`", PRINTED_HINT)
    return Reason(
        "no-final-read", headline, detail, f"mark final reads with `:final? true`, or pause for {PAUSE_NS // 10**9} s before them"
    )


def _keep_after_pause(history: History, reads: list[R], last_write: int) -> list[R]:
    """Return the reads after the last pause, or none if there is no pause."""
    first_final, previous_time = len(reads), history.ops[last_write].time
    for number, read in enumerate(reads):
        began = history.ops[read.call].time
        if began - previous_time >= PAUSE_NS:
            first_final = number
        previous_time = began
    return reads[first_final:]
