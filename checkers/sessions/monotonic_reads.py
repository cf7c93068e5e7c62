"""Monotonic reads: once a process has read a version, it reads no older one.

Each read of a key demands that its version is no newer than that of the process's next read. The guarantee holds for a process exactly if
these demands have no cycle with the known order: the initial version first, and each process's writes in the order in which it made them.
The verdict is `unknown` if no process read a key twice.

Source: Terry, Demers, Petersen, Spreitzer, Theimer, Welch, Session guarantees for weakly consistent replicated data, PDIS 1994. Each
process may have its own order of versions, as in Brzezinski, Sobaniec, Wawrzyniak, From session causality to causal consistency, 2004.
"""

from __future__ import annotations

from collections.abc import Iterator

from splitbrain.checkers.sessions.cycles import find_version_cycle
from splitbrain.checkers.sessions.guarantee import Violation
from splitbrain.checkers.sessions.versions import KeyVersions

NAME = "monotonic-reads"


def find_violations(key_versions: KeyVersions, one_order: bool) -> Iterator[Violation]:
    """Yield the violations on one key: a cycle for each process, or a single one if all must agree on the order (`one_order`)."""
    # If the demands of all processes together have no cycle, then no single process's demands have one.
    all_demands = [edge for edges in key_versions.reads.values() for edge in edges]
    if (cycle := find_version_cycle([*key_versions.given, *all_demands])) is None:
        return
    if one_order:
        yield Violation(NAME, None, key_versions.key, cycle)
        return
    for process, edges in key_versions.reads.items():
        if (cycle := find_version_cycle([*key_versions.given, *edges])) is not None:
            yield Violation(NAME, process, key_versions.key, cycle)


def count_pairs(key_versions: KeyVersions) -> int:
    """Count the pairs of consecutive reads by one process that are checked."""
    return sum(map(len, key_versions.reads.values()))
