"""Writes follow reads: every process sees a write as newer than what its writer had read before.

A read followed by a write of the same key demands that the version read is no newer than the version written. A successful cas has read its
old value. These demands must have no cycle with the known order (the initial version first, each process's writes in its own order), nor
with that and any one process's reads. A reader whose reads already contradict each other or the known order does not concern this
guarantee. The verdict is `unknown` if no process wrote a key after reading it.

Source: Terry et al., PDIS 1994 (see monotonic_reads.py).
"""

from __future__ import annotations

from collections.abc import Iterator

from splitbrain.checkers.sessions.cycles import find_version_cycle
from splitbrain.checkers.sessions.guarantee import Violation
from splitbrain.checkers.sessions.versions import KeyVersions

NAME = "writes-follow-reads"


def find_violations(key_versions: KeyVersions, one_order: bool) -> Iterator[Violation]:
    """Yield the violations on one key: a cycle of the writes alone, or one for each reader (for all together with `one_order`)."""
    # The group None has the reads of all processes. If even those have no cycle, then no single reader's have one.
    groups = {None: [edge for edges in key_versions.reads.values() for edge in edges]}
    demanded = [*key_versions.given, *key_versions.follows]
    if find_version_cycle([*demanded, *groups[None]]) is None:
        return
    if (cycle := find_version_cycle(demanded)) is not None:
        yield Violation(NAME, None, key_versions.key, cycle)
        return
    for process, edges in (groups if one_order else key_versions.reads).items():
        if key_versions.unsure if process is None else process in key_versions.unsure:
            continue  # its reads may contradict each other, which does not concern this guarantee
        # Blame this guarantee only if the cycle needs an edge from a read to a later write.
        if find_version_cycle([*key_versions.given, *edges]) is None and (cycle := find_version_cycle([*demanded, *edges])) is not None:
            yield Violation(NAME, process, key_versions.key, cycle)


def count_pairs(key_versions: KeyVersions) -> int:
    """Count the pairs of a read and a later write by one process that are checked."""
    return len(key_versions.follows)
