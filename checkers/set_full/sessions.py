"""Checks stale elements against each process's own operations, because models without real time forbid some stale reads too.

Without a promise of real time a stale read is allowed, but not by the client that added the element or had read it before. The rules, for a
successful read r by process p that misses e:

    read-your-writes  a successful add of e by p had completed before r was invoked
    monotonic-reads   a successful read by p that has e had completed before r was invoked

Elements that may have been removed are ignored.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable
from typing import Any, NamedTuple

from splitbrain.checkers.set_full.operations import Read, SetOperations

READ_YOUR_WRITES, MONOTONIC_READS = "read-your-writes", "monotonic-reads"


class SessionViolation(NamedTuple):
    """The first read that violates a guarantee for an element. `before` is the invocation of the add or read that it contradicts."""

    guarantee: str
    read: Read
    before: int


def find_session_violations(set_ops: SetOperations, elements: Collection[Hashable]) -> dict[Hashable, list[SessionViolation]]:
    """Map each element to the guarantees that it violates, with one read for each. The cost is linear in the size of all reads."""
    wanted = frozenset(element for element in elements if element not in set_ops.removes)
    violations: dict[Hashable, dict[str, SessionViolation]] = {}
    adds: dict[Any, list[tuple[float, int, Hashable]]] = {}
    for element in wanted:
        for add in set_ops.adds.get(element, ()):
            adds.setdefault(add.process, []).append((add.ret, add.call, element))
    reads: dict[Any, list[Read]] = {}
    for read in set_ops.reads:  # in order of completion, which for one process is also the order of invocation
        reads.setdefault(read.process, []).append(read)
    for process, process_reads in reads.items():
        own_adds = sorted(adds.get(process, ()), key=lambda add: add[:2])
        # Replay the process. `added` and `seen` map what it has added, and read, so far to the invocation that did so.
        added: dict[Hashable, int] = {}
        seen: dict[Hashable, int] = {}
        next_add = 0
        for read in process_reads:
            while next_add < len(own_adds) and own_adds[next_add][0] < read.call:
                added.setdefault(own_adds[next_add][2], own_adds[next_add][1])
                next_add += 1
            present = wanted.intersection(read.elements)
            for guarantee, required in ((READ_YOUR_WRITES, added), (MONOTONIC_READS, seen)):
                for element in required.keys() - present:
                    by_guarantee = violations.setdefault(element, {})
                    if guarantee not in by_guarantee or read.call < by_guarantee[guarantee].read.call:
                        by_guarantee[guarantee] = SessionViolation(guarantee, read, required[element])
            # Later reads must have these too, except for an element that was read before any add of it began.
            for element in present:
                if set_ops.adds[element][0].call < read.ret:
                    seen.setdefault(element, read.call)
    return {element: [by_guarantee[name] for name in sorted(by_guarantee)] for element, by_guarantee in violations.items()}
