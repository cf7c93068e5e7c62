"""Checks pairs of elements: finds reads that no order of the adds explains, although each element is fine by itself.

It may be called only if no element has a finding. An element is *known* once an add of it was acknowledged or a read
returned it. There are two rules:

    order  a read has f and misses e, although e was known before the first add of f that may have happened was invoked
    fork   one read has a and misses b, and another has b and misses a

With these the checker is complete for sets without removes. If neither applies, sorting the reads by inclusion and then by invocation gives
an order that respects real time. Each add goes right before the first read that has it, and whatever would forbid that is one of the rules
here or in sweep.py. testkit/checkers/compare_set_full.py compares this with a search of all orders.

Elements that may have been removed are ignored, so with removes the rules are sound but not complete.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Hashable
from itertools import pairwise
from typing import NamedTuple

from splitbrain.checkers.set_full.operations import Read, SetOperations
from splitbrain.checkers.set_full.sweep import Sweep


class Contradiction(NamedTuple):
    """A violated rule, with its reads and two elements: (e, f) and the position from which e was known, or (a, b) for `fork`."""

    rule: str
    reads: tuple[Read, ...]
    elements: tuple[Hashable, Hashable]
    known: int = 0


def find_contradiction(set_ops: SetOperations, sweep: Sweep) -> Contradiction | None:
    """Return the first contradiction, or None."""
    return _find_misordered(set_ops, sweep) or _find_fork(set_ops, sweep)


def _find_misordered(set_ops: SetOperations, sweep: Sweep) -> Contradiction | None:
    """Apply the rule `order`. Only adds invoked during the read, and elements that became known during it, can show a violation."""
    # Sort the elements by the call of their first add, and by when they became known, so that a read finds its ranges by bisection.
    first, last = min((read.call for read in set_ops.reads), default=0), max((read.ret for read in set_ops.reads), default=0)
    adds_by_call = sorted(
        (adds[0].call, number, element) for number, (element, adds) in enumerate(set_ops.adds.items()) if first < adds[0].call < last
    )
    if not adds_by_call:
        return None
    known = [(moment, element) for element, moment in sweep.known.items() if element not in set_ops.removes]
    known.sort(key=lambda pair: pair[0])
    add_calls, known_positions = [each[0] for each in adds_by_call], [each[0] for each in known]
    for read in set_ops.reads:
        adds_during_read = adds_by_call[bisect_right(add_calls, read.call) : bisect_left(add_calls, read.ret)]
        if not adds_during_read:
            continue
        present = frozenset(read.elements)
        # Of the adds that the read shows, the one invoked last demands the most: the read took effect after that call.
        newest = next(((call, element) for call, _, element in reversed(adds_during_read) if element in present), None)
        if newest is None:
            continue
        call, newest_element = newest
        # So it must have all that was known by then. The sweep has checked what was known before the read began.
        for moment, element in known[bisect_right(known_positions, read.call) : bisect_left(known_positions, call)]:
            if element not in present:
                return Contradiction("order", (read,), (element, newest_element), moment)
    return None


def _find_fork(set_ops: SetOperations, sweep: Sweep) -> Contradiction | None:
    """Apply the rule `fork`: sorted by size, each read must include the one before it."""
    removable = set_ops.removes.keys()
    contents = [(read, [e for e in read.elements if e not in removable] if removable else read.elements) for read in set_ops.reads]
    contents.sort(key=lambda pair: len(pair[1]))
    # Inclusion is transitive, so comparing neighbours is enough.
    for (smaller, smaller_elements), (larger, larger_elements) in pairwise(contents):
        if not frozenset(larger_elements).issuperset(smaller_elements):
            first = _pick_earliest(frozenset(smaller_elements).difference(larger_elements), sweep)
            second = _pick_earliest(frozenset(larger_elements).difference(smaller_elements), sweep)
            return Contradiction("fork", (smaller, larger), (first, second))
    return None


def _pick_earliest(elements: frozenset[Hashable], sweep: Sweep) -> Hashable:
    return min(elements, key=lambda element: sweep.known[element])
