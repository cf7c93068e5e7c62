"""The part of the version order that reads establish: a transaction that reads a key and then writes it writes the next version.

Under snapshot isolation and stronger models, no version comes between the one that a transaction read and the one that it wrote. Two such
transactions on one version are a lost update. These links form chains. The chains of a key cannot interleave, so ordering them orders all
its versions. Most keys have one chain, which leaves nothing to decide.

Example: A writes x = 1, B reads 1 and writes 2, and C writes 3 without reading. The chains are (A, B) and (C).
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import NamedTuple

from splitbrain.checkers.polygraph.problem import START, Finding, Problem


class Chain(NamedTuple):
    """The writers of consecutive versions of a key, in order.

    number   its index in `Chains.all`
    members  the writers, as transaction numbers
    initial  whether the first writer read the initial null
    readers  the transactions that certainly read the last version and do not write the key
    """

    number: int
    key: Hashable
    members: tuple[int, ...]
    initial: bool
    readers: tuple[int, ...]

    @property
    def head(self) -> int:
        """The writer of its first version."""
        return self.members[0]

    @property
    def last(self) -> int:
        """The writer of its last version."""
        return self.members[-1]


class Chains:
    """All chains of a problem, built in O(reads + writes).

    findings   the lost updates
    of         (key, writer) -> its chain
    by_key     key -> its chains
    after      (key, writer or START) -> the writer that certainly comes next
    seen_by    (key, writer or START) -> the transactions that certainly read that version and do not write the key
    ambiguous  transaction -> the indices of its uncertain reads: they have several possible writers, or the reader is optional
    """

    def __init__(self, problem: Problem) -> None:
        self.problem = problem
        self.findings: list[Finding] = []
        self.after: dict[tuple[Hashable, int], int] = {}
        self.seen_by: dict[tuple[Hashable, int], list[int]] = {}
        self.ambiguous: dict[int, list[int]] = {}
        self._classify_reads()
        self.all: list[Chain] = []
        self.of: dict[tuple[Hashable, int], Chain] = {}
        self.by_key: dict[Hashable, list[Chain]] = {}
        for key, writers in problem.writers.items():
            self._link(key, writers)

    def _classify_reads(self) -> None:
        """Record each read in `ambiguous`, `seen_by` or `after`, and find the lost updates."""
        bodies, optional = self.problem.bodies, self.problem.optional
        rival_updaters: dict[tuple[Hashable, int], list[int]] = {}
        for number in self.problem.taken:
            for read_index, read in enumerate(self.problem.reads[number]):
                if number in optional or len(read.sources) > 1:
                    self.ambiguous.setdefault(number, []).append(read_index)
                    continue
                version = (read.key, read.sources[0])
                if read.key not in bodies[number].writes:
                    self.seen_by.setdefault(version, []).append(number)
                elif version in self.after:
                    rival_updaters.setdefault(version, [self.after[version]]).append(number)
                else:
                    self.after[version] = number
        for (key, source), updaters in rival_updaters.items():
            value = None if source == START else bodies[source].writes[key]
            self.findings.append(Finding("lost-update", tuple(updaters), key, value))

    def _link(self, key: Hashable, writers: list[int]) -> None:
        """Build the chains of a key: the initial one first, then by the number of their first writer.

        Writers that read from each other in a cycle each become a chain of their own.
        """
        if len(writers) == 1:
            self._add(key, tuple(writers), self.after.get((key, START)) == writers[0])
            return
        # A chain begins at each writer that follows no other version, and at the one that overwrote the initial null.
        has_predecessor = {self.after[key, writer] for writer in (START, *writers) if (key, writer) in self.after}
        heads = [writer for writer in writers if writer not in has_predecessor]
        initial_head = self.after.get((key, START))
        linked: set[int] = set()
        for head in ([] if initial_head is None else [initial_head]) + heads:
            members = [head]
            while (key, members[-1]) in self.after:
                members.append(self.after[key, members[-1]])
            linked.update(members)
            self._add(key, tuple(members), head == initial_head)
        for writer in writers:
            if writer not in linked:
                self._add(key, (writer,), False)

    def _add(self, key: Hashable, members: tuple[int, ...], initial: bool) -> None:
        readers = tuple(self.seen_by.get((key, members[-1]), ()))
        chain = Chain(len(self.all), key, members, initial, readers)
        self.all.append(chain)
        self.by_key.setdefault(key, []).append(chain)
        for member in members:
            self.of[key, member] = chain
