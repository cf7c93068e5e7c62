"""Crashed operations in the search: counts how many of each kind a configuration has used, and compares configurations by what is left.

search.py defines configurations, pending operations and the beam search.

A crashed operation may take effect at any later time or never, so each one doubles the number of configurations unless the redundant ones
are recognised. It never has to take effect, so a configuration with more of them left can do everything that one with fewer can. Three
reductions follow:

- Symmetry. Crashed operations with equal function and arguments are one *kind*, with a count.
- Subsumption. Used counts U are no worse than V if the operations left in U can do everything that those left in V can. A write of b can
  replace a cas from any a to b. By Hall's theorem, U is therefore no worse exactly if, for each b and each set A of old values, U used no
  more writes of b and cas from A to b together than V did. These sums are bit fields of one integer, so one subtraction compares them all.
- Shortest chains. A chain of crashed operations without a read in between is useless if a single operation does the same: should that
  operation be needed later, the chain can replace it. (A write does more than a cas: pending writes can go unobserved right before it.)

Example: `write 2` and `cas 1->2` have both crashed, and a read of 2 must be explained from state 1. The configuration that used the cas
subsumes the one that used the write, because the write that it has left works from any state.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from itertools import combinations
from typing import Any

from splitbrain.checkers.linearizable.operations import CAS, WRITE, Operation

Uses = int  # crashed ops used, in fields of `width` bits: first the sums that are compared, then the count of each kind
MAX_GROUPED_CAS_KINDS = 6  # with more kinds of cas to one value, each kind is compared separately, which prunes less


class CrashedOps:
    """The kinds of crashed operations of one search, and the layout of their counters in a `Uses` integer.

    kinds         kind -> one operation of that kind
    writes        (value, kind) of each kind of write; `write_of` has the same as a dict
    cas           old value -> (new value, kind) of each kind of cas from it; `cas_of` maps (old, new) to the kind
    width         the bits per field, including a guard bit
    available     kind -> how many have been invoked so far
    increment     kind -> what using one adds to a `Uses`
    counts_shift  the bit at which the counts per kind begin
    guard         the top bit of each compared field
    truncated     whether the beam limit dropped a configuration
    """

    def __init__(self, kinds: Sequence[Operation], crashed_count: int, *, boundless: bool = False, beam: int = 0) -> None:
        """Lay out the counters for `crashed_count` crashed operations in all.

        If `boundless`, operations are never used up. `beam`, unless 0, limits the number of configurations kept per state.
        """
        self.beam, self.truncated = beam, False
        self.kinds, self.available = kinds, [0] * len(kinds)
        self.writes = [(op.a, kind) for kind, op in enumerate(kinds) if op.f == WRITE]
        self.cas: dict[Any, list[tuple[Any, int]]] = {}
        for kind, op in enumerate(kinds):
            if op.f == CAS:
                self.cas.setdefault(op.a, []).append((op.b, kind))
        self.write_of, self.cas_of = dict(self.writes), {(op.a, op.b): kind for kind, op in enumerate(kinds) if op.f == CAS}
        self.width = crashed_count.bit_length() + 1
        compared = self._list_compared_sets()
        self.counts_shift = len(compared) * self.width
        self.increment = [1 << self.counts_shift + kind * self.width for kind in range(len(kinds))]
        # Using an op adds 1 to the count of its kind, and to every compared sum that includes its kind.
        for field, members in enumerate(compared):
            for kind in members:
                self.increment[kind] += 1 << field * self.width
        # With increments of 0, using an op leaves no trace, so the supply never runs out.
        if boundless:
            self.increment = [0] * len(kinds)
        self.guard = sum(1 << field * self.width + self.width - 1 for field in range(len(compared)))

    def _list_compared_sets(self) -> list[tuple[int, ...]]:
        """Return the sets of kinds whose sums of used operations are compared."""
        sets: list[tuple[int, ...]] = []
        grouped: set[int] = set()
        for value, write in self.writes:
            cas = [kind for (_, new), kind in self.cas_of.items() if new == value]
            if cas and len(cas) <= MAX_GROUPED_CAS_KINDS:
                # Hall's condition: the write together with each subset of the cas to the same value.
                sets += [(write, *subset) for size in range(len(cas) + 1) for subset in combinations(cas, size)]
                grouped.update([write, *cas])
        return sets + [(kind,) for kind in range(len(self.kinds)) if kind not in grouped]

    def find_remaining(self, used: Uses) -> list[bool]:
        """Return for each kind whether an unused operation is left."""
        counts, field = used >> self.counts_shift, (1 << self.width) - 1
        return [(counts >> kind * self.width) & field < count for kind, count in enumerate(self.available)]

    def new_table(self) -> ConfigTable:
        """Return an empty table of configurations."""
        return ConfigTable(self)

    def may_need(self, value: Any, strings: bool) -> bool:
        """Return whether a crashed operation may depend on the register holding this value. `strings`: the key has appends."""
        return value in self.cas or (strings and bool(self.kinds))

    def find_chains(self, state: Any, used: Uses, unseen: bool) -> list[tuple[Any, Uses, bool]]:
        """Return (value, uses afterwards, whether a write was used) for each useful chain of crashed operations from the state.

        A chain is a cas or a write, followed by any number of cas. `unseen` means that a pending write could take effect unobserved right
        before a write, so that even a chain back to the same state is useful.
        """
        remaining = self.find_remaining(used)

        def is_available(kind: int | None) -> bool:
            return kind is not None and remaining[kind]

        chains: list[tuple[Any, Uses, bool]] = []
        paths: deque[tuple[tuple[Any, ...], Uses, bool]] = deque()  # short chains first
        # A path lists the values that the register goes through. It starts with a cas from the state, or with any write.
        for value, kind in self.cas.get(state, ()):
            if value != state and remaining[kind]:
                paths.append(((state, value), used + self.increment[kind], False))
        for value, kind in self.writes:
            if (unseen or value != state) and remaining[kind]:
                paths.append(((state, value), used + self.increment[kind], True))
        # Report each path, then extend it by one cas. It is never extended by a write, which could as well start the chain.
        while paths:
            path, after, wrote = paths.popleft()
            chains.append((path[-1], after, wrote))
            for value, kind in self.cas.get(path[-1], ()):
                # Skip a cas that revisits a value, is used up, or leads to a value that a single write could have set.
                if value in path[wrote and unseen :] or not remaining[kind] or (wrote and is_available(self.write_of.get(value))):
                    continue
                # Skip it also if a cas from an earlier value of the chain is a shortcut.
                if not any(is_available(self.cas_of.get((earlier, value))) for earlier in path[wrote:-1]):
                    paths.append(((*path, value), after + self.increment[kind], wrote))
        return chains


class ConfigTable:
    """A set of configurations (state, applied, satisfied, used) in which none subsumes another one with the same state."""

    def __init__(self, crashed: CrashedOps) -> None:
        self.crashed = crashed
        self.by_state: dict[Any, list[tuple[Any, int, int, Uses]]] = {}

    def keep(self, config: tuple[Any, int, int, Uses]) -> bool:
        """Add a configuration and drop those that it subsumes. Return False if it is subsumed itself, or the beam is full.

        A configuration subsumes another if its satisfied ops are a superset, its applied ops a subset, and it used no more crashed ops.
        """
        _, applied, satisfied, used = config
        same_state = self.by_state.setdefault(config[0], [])
        guard = self.crashed.guard
        guarded = used | guard  # a field's guard bit survives a subtraction exactly if that field is at least the subtracted one
        # Is the new configuration subsumed? `not a & ~b` says that mask a is a subset of mask b.
        for _, other_applied, other_satisfied, other_used in same_state:
            if not satisfied & ~other_satisfied and not other_applied & ~applied and (guarded - other_used) & guard == guard:
                return False
        if self.crashed.beam and len(same_state) >= self.crashed.beam:
            self.crashed.truncated = True
            return False
        # The same test in the other direction: keep only the configurations that the new one does not subsume.
        same_state[:] = [
            other for other in same_state if other[2] & ~satisfied or applied & ~other[1] or ((other[3] | guard) - used) & guard != guard
        ]
        same_state.append(config)
        return True

    def contains(self, config: tuple[Any, int, int, Uses]) -> bool:
        """Return whether the configuration is still in the table."""
        return config in self.by_state[config[0]]

    def all(self) -> list[tuple[Any, int, int, Uses]]:
        """Return all configurations."""
        return [config for chain in self.by_state.values() for config in chain]
