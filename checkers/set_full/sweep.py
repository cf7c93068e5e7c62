"""One sweep over a set's reads in real-time order, which finds missing elements and elements that must not be there.

An element is *known* from the completion of its first successful add, or of the first successful read that has it, whichever is earlier.
The rules, for an element and a successful read r:

    missing      it was known before r was invoked, is not in r, and no remove of it that may have happened was invoked before r completed
    phantom      it is in r, and no add of it that may have happened was invoked before r completed
    duplicate    it is in r more than once
    resurrected  it is in r, a successful remove of it completed before r was invoked, and every add of it that may have happened and was
                 invoked before r completed had completed before that remove was invoked

The sweep visits the invocations and completions of reads. Invariant: `_known_order` lists the elements known so far, in the order in which
they became known. So what a read must contain is a prefix of that list, whose length is noted at its invocation. The comparison is then a
few set operations even for 100,000 elements, and only elements with a finding are handled one by one.

Example:

    add 1  |---|                       1 is known from here on
    add 2    |------------...          outcome unknown
    read          |---|  {1, 2}        2 is known from here on
    read                   |---|  {1}  misses 2

Source: Jepsen's set-full; see the package's docstring for the differences.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Hashable, Sequence, Set
from operator import itemgetter
from typing import NamedTuple

from splitbrain.checkers.set_full.operations import INFINITY, Change, Read, SetOperations


class Miss(NamedTuple):
    """The reads that miss a known element: the one invoked first, the one invoked last, and their number."""

    first: Read
    last: Read
    times: int


class Sweep:
    """Runs the sweep on construction, and holds its results by element.

    known                 element -> the position from which it must be present
    missing               element -> the reads that miss it
    phantoms, duplicates  element -> the first read that shows the problem
    resurrected           element -> the read that shows the problem and was invoked last
    seen                  the known elements that are in some read
    gone                  the removed elements that are absent from some read that began later
    calls                 the set's operations
    first_remove          element -> the invocation of its first remove that may have happened
    """

    def __init__(self, set_ops: SetOperations) -> None:
        self.calls = set_ops
        self.known: dict[Hashable, int] = {}
        self.missing: dict[Hashable, Miss] = {}
        self.phantoms: dict[Hashable, Read] = {}
        self.duplicates: dict[Hashable, Read] = {}
        self.resurrected: dict[Hashable, Read] = {}
        self.seen: set[Hashable] = set()
        self.gone: set[Hashable] = set()
        self._unseen: set[Hashable] = set()  # acknowledged, but in no read so far
        self._missed: list[tuple[Read, list[Hashable]]] = []  # each read, and the required elements that it lacks
        self._known_order: list[Hashable] = []  # known elements, in the order in which they were known
        self._first_call = {element: adds[0].call for element, adds in set_ops.adds.items()}
        self.first_remove = {element: removes[0].call for element, removes in set_ops.removes.items()}
        # element -> its successful removes
        self._removed = {element: done for element, changes in set_ops.removes.items() if (done := _keep_completed(changes))}
        self._sweep()

    def _sweep(self) -> None:
        acks = [(change.ret, element) for element, changes in self.calls.adds.items() for change in changes if change.ret < INFINITY]
        acks.sort(key=itemgetter(0))
        reads = self.calls.reads
        begins = [(read.call, number, True) for number, read in enumerate(reads)]
        ends = [(read.ret, number, False) for number, read in enumerate(reads)]
        known_before: dict[int, int] = {}
        next_ack = 0
        for position, number, is_invocation in sorted(begins + ends):
            # First register the adds that were acknowledged before this event.
            acks_end = bisect_left(acks, position, next_ack, key=itemgetter(0))
            self._acknowledge(acks[next_ack:acks_end])
            next_ack = acks_end
            # At its invocation, note how many elements the read must have. Check it at its completion, because the
            # elements that it reveals are known only from then on.
            if is_invocation:
                known_before[number] = len(self._known_order)
            else:
                self._check_read(reads[number], known_before.pop(number))
        self._acknowledge(acks[next_ack:])
        self._group_misses()

    def _acknowledge(self, acks: Sequence[tuple[float, Hashable]]) -> None:
        """Mark the elements of these acknowledged adds as known."""
        known, known_count = self.known, len(self._known_order)
        for ret, element in acks:
            if element not in known:
                known[element] = int(ret)
                self._known_order.append(element)
        self._unseen.update(self._known_order[known_count:])

    def _check_read(self, read: Read, known_before: int) -> None:
        """Check a read at its completion. It must have the first `known_before` known elements."""
        present = frozenset(read.elements)
        required = self._known_order[:known_before]
        # One set operation decides the usual case, in which nothing is missing.
        has_all = present.issuperset(required)
        if not has_all:
            missed = [element for element in required if element not in present]
            # An element may be absent if a remove of it was invoked before the read completed.
            if self.first_remove:
                missed = [element for element in missed if self.first_remove.get(element, INFINITY) > read.ret]
            self._missed.append((read, missed))
        # Elements that are not yet known become known now, or are phantoms. There are none if the read equals the prefix.
        for element in _sort_elements(present.difference(self.known)) if len(present) > len(required) or not has_all else ():
            if self._first_call.get(element, INFINITY) < read.ret:
                self.known[element] = read.ret
                self._known_order.append(element)
                self.seen.add(element)
            else:
                self.phantoms.setdefault(element, read)
        # Track `seen` through the elements that no read has had yet, which are usually few.
        if self._unseen:
            newly_seen = self._unseen & present
            self._unseen -= newly_seen
            self.seen |= newly_seen
        # The set is smaller than the list only if some element is there twice.
        if len(present) < len(read.elements):
            for element, count in Counter(read.elements).items():
                if count > 1:
                    self.duplicates.setdefault(element, read)
        if self._removed:
            self._check_removed(present, read)

    def _group_misses(self) -> None:
        """Convert the misses per read to misses per element, in bulk: a database that lost everything misses each element in every read."""
        self._missed.sort(key=lambda pair: pair[0].call)
        first: dict[Hashable, Read] = {}
        last: dict[Hashable, Read] = {}
        times: Counter[Hashable] = Counter()
        # Later updates overwrite earlier ones, so a forward pass leaves the last read of each element, and a backward pass
        # the first.
        for read, elements in self._missed:
            last.update(dict.fromkeys(elements, read))
            times.update(elements)
        for read, elements in reversed(self._missed):
            first.update(dict.fromkeys(elements, read))
        self.missing = {element: Miss(first[element], last[element], times[element]) for element in self._known_order if element in times}

    def count_reads_missing(self, elements: Set[Hashable]) -> int:
        """Count the reads that miss one of these elements although they must have it."""
        return sum(not elements.isdisjoint(missed) for _, missed in self._missed)

    def _check_removed(self, present: frozenset[Hashable], read: Read) -> None:
        """Check a read for elements whose removal had completed before it began."""
        for element, removes in self._removed.items():
            completed_removes = [remove for remove in removes if remove.ret < read.call]
            if not completed_removes:
                continue
            if element not in present:
                self.gone.add(element)
                continue
            # The element is there although it was removed. The remove that was invoked last comes after the most adds.
            last_remove_call = max(remove.call for remove in completed_removes)
            adds = [add for add in self.calls.adds.get(element, ()) if add.call < read.ret]
            recorded = self.resurrected.get(element)
            # An add that had not completed before that remove began may have put the element back.
            if adds and all(add.ret < last_remove_call for add in adds) and (recorded is None or read.call > recorded.call):
                self.resurrected[element] = read

    def find_last_seen(self, elements: frozenset[Hashable]) -> dict[Hashable, int]:
        """Map each of these elements that some read has to the latest completion of such a read."""
        last_seen: dict[Hashable, int] = {}
        for read in self.calls.reads:
            last_seen.update(dict.fromkeys(elements.intersection(read.elements), read.ret))
        return last_seen


def _sort_elements(elements: Set[Hashable]) -> list[Hashable]:
    """Sort elements, so that the examples in a verdict do not depend on hash order."""
    return sorted(elements, key=lambda element: (type(element).__name__, element))


def _keep_completed(changes: list[Change]) -> list[Change]:
    return [change for change in changes if change.ret < INFINITY]
