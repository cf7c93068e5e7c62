"""Monotonic writes: every process sees the writes of a process in the order in which it made them.

A process's reads of a key must fit an order of versions that keeps the order of every process's own writes. Reads that contradict each
other by themselves (a, b, a) do not concern this guarantee. If they conflict only with the order in which some process wrote, the reader
saw that process's writes in another order. A reader that went back to an older version looks the same from outside, so monotonic reads is
then reported as violated too. The verdict is `unknown` if no process wrote a key twice, or none read it twice.

Source: Terry et al., PDIS 1994 (see monotonic_reads.py); "all processes observe w1 before w2".
"""

from __future__ import annotations

from collections.abc import Iterator

from splitbrain.checkers.sessions.cycles import find_version_cycle
from splitbrain.checkers.sessions.guarantee import Violation
from splitbrain.checkers.sessions.versions import REVISION, KeyVersions

NAME = "monotonic-writes"


def find_violations(key_versions: KeyVersions, one_order: bool) -> Iterator[Violation]:
    """Yield the violations on one key: a cycle for each reader, or a single one if all must agree on the order (`one_order`)."""
    # The group None has the reads of all processes. If even those have no cycle, then no single reader's have one.
    groups = {None: [edge for edges in key_versions.reads.values() for edge in edges]}
    write_order = [*key_versions.order, *key_versions.session]
    if find_version_cycle([*write_order, *groups[None]]) is None:
        return
    if (cycle := find_version_cycle(write_order)) is not None:  # the target's revisions contradict a process's order of writes
        yield Violation(NAME, None, key_versions.key, cycle)
        return
    for process, edges in (groups if one_order else key_versions.reads).items():
        if key_versions.unsure if process is None else process in key_versions.unsure:
            continue  # its reads may contradict each other, which does not concern this guarantee
        # Blame this guarantee only if the cycle needs the order of a process's own writes.
        if find_version_cycle([*key_versions.order, *edges]) is None and (cycle := find_version_cycle([*write_order, *edges])) is not None:
            yield Violation(NAME, process, key_versions.key, cycle)


def count_pairs(key_versions: KeyVersions) -> int:
    """Count the pairs of writes by one process that could have been seen out of order."""
    return len(key_versions.session) if any(key_versions.reads.values()) or any(edge.rule == REVISION for edge in key_versions.order) else 0
