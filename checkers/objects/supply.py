"""Counts the crashed operations of each kind that a configuration has used, and compares configurations by what they have left.

A crashed operation may take effect at any later time, but never has to. So equal ones are one kind with a count, and a configuration that
used no more of any kind can do everything that another can.
"""

from __future__ import annotations

Table = dict[tuple[int, int], list[int]]  # (state, mask of applied ops) -> counts of used crashed ops, none subsuming another


class CrashedSupply:
    """The crashed operations available to a search, and the layout of the integer that counts their use.

    That integer has a field of `width` bits per kind. The top bit of each field is a guard, so that one subtraction compares all fields.
    `available` counts the operations of each kind that have been invoked so far.
    `increment` is what using one of each kind adds to it, and `truncated` tells whether the beam limit dropped a configuration.
    """

    def __init__(self, kind_count: int, crashed_count: int, *, boundless: bool = False, beam: int = 0) -> None:
        """Lay out the counters for `crashed_count` crashed operations in all.

        If `boundless`, operations are never used up. `beam`, unless 0, limits the number of counts kept per table entry.
        """
        self.beam, self.truncated, self.boundless = beam, False, boundless
        self.available = [0] * kind_count
        self.width = crashed_count.bit_length() + 1
        self.increment = [0 if boundless else 1 << kind * self.width for kind in range(kind_count)]
        self.guard = sum(1 << kind * self.width + self.width - 1 for kind in range(kind_count))

    def find_remaining(self, used: int) -> list[bool]:
        """Return for each kind whether an unused operation is left."""
        field = (1 << self.width) - 1
        return [(used >> kind * self.width) & field < count for kind, count in enumerate(self.available)]

    def keep(self, table: Table, key: tuple[int, int], used: int) -> bool:
        """Add a count to table[key] and drop those that it subsumes. Return False if it is subsumed itself, or the beam is full."""
        counts = table.get(key)
        if counts is None:
            table[key] = [used]
            return True
        guard = self.guard
        guarded = used | guard  # a field's guard bit survives a subtraction exactly if that field is at least the subtracted one
        # The new count is subsumed if an existing one used no more of any kind.
        for other in counts:
            if (guarded - other) & guard == guard:
                return False
        if self.beam and len(counts) >= self.beam:
            self.truncated = True
            return False
        counts[:] = [other for other in counts if ((other | guard) - used) & guard != guard]
        counts.append(used)
        return True
