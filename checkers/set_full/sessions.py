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


def find_session_violations(calls: SetOperations, elements: Collection[Hashable]) -> dict[Hashable, list[SessionViolation]]:
    """Map each element to the guarantees that it violates, with one read for each. The cost is linear in the size of all reads."""
    wanted = frozenset(element for element in elements if element not in calls.removes)
    found: dict[Hashable, dict[str, SessionViolation]] = {}
    adds: dict[Any, list[tuple[float, int, Hashable]]] = {}
    for element in wanted:
        for add in calls.adds.get(element, ()):
            adds.setdefault(add.process, []).append((add.ret, add.call, element))
    reads: dict[Any, list[Read]] = {}
    for read in calls.reads:  # in order of completion, which for one process is also the order of invocation
        reads.setdefault(read.process, []).append(read)
    for process, of_process in reads.items():
        own = sorted(adds.get(process, ()), key=lambda add: add[:2])
        # Replay the process. `added` and `seen` map what it has added, and read, so far to the invocation that did so.
        added: dict[Hashable, int] = {}
        seen: dict[Hashable, int] = {}
        at = 0
        for read in of_process:
            while at < len(own) and own[at][0] < read.call:
                added.setdefault(own[at][2], own[at][1])
                at += 1
            present = wanted.intersection(read.elements)
            for guarantee, known in ((READ_YOUR_WRITES, added), (MONOTONIC_READS, seen)):
                for element in known.keys() - present:
                    of_element = found.setdefault(element, {})
                    if guarantee not in of_element or read.call < of_element[guarantee].read.call:
                        of_element[guarantee] = SessionViolation(guarantee, read, known[element])
            # Later reads must have these too, except for an element that was read before any add of it began.
            for element in present:
                if calls.adds[element][0].call < read.ret:
                    seen.setdefault(element, read.call)
    return {element: [of_element[name] for name in sorted(of_element)] for element, of_element in found.items()}
