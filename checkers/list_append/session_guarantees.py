"""The four session guarantees on lists, key by key. A list shows every append that its reader saw, so nothing has to be inferred.

    guarantee            what a process has...   must be in...
    read-your-writes     appended                its later reads
    monotonic-reads      read                    its later reads
    monotonic-writes     appended                every list that has one of its later appends, before that one
    writes-follow-reads  read                    the same

Only acknowledged transactions make demands, and only their reads count. The time is linear in the size of the lists.

Source: Terry et al., Session guarantees for weakly consistent replicated data, PDIS 1994.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Sequence

from splitbrain.checkers.list_append.session_steps import Place, Step, get_mop
from splitbrain.checkers.transactions.txns import APPEND, READ, Txn
from splitbrain.harness.core.op import FAIL, INFO, OK

# The kind of micro-op that makes a demand, and the kind that inherits it.
KINDS = {
    "read-your-writes": (APPEND, READ),
    "monotonic-reads": (READ, READ),
    "monotonic-writes": (APPEND, APPEND),
    "writes-follow-reads": (READ, APPEND),
}


class MicroOps:
    """The appends that did not fail and the acknowledged reads, in order of invocation. `appends` maps key -> element -> place."""

    def __init__(self, txns: Sequence[Txn]) -> None:
        self.txns = txns
        self.places: list[Place] = []
        self.reads: list[Place] = []
        self.appends: dict[Hashable, dict[Hashable, Place]] = {}
        for txn in txns:
            for at, mop in enumerate(txn.mops):
                if txn.outcome == FAIL or (txn.outcome == INFO and mop.kind == READ):
                    continue
                place = (txn.number, at)
                self.places.append(place)
                appends = self.appends.setdefault(mop.key, {})
                if mop.kind == READ:
                    self.reads.append(place)
                else:
                    appends[mop.value] = place


class Past:
    """The elements of one key that one process has appended or read, in order, and the micro-op that first did so."""

    def __init__(self) -> None:
        self.elements: list[Hashable] = []
        self.origins: dict[Hashable, Place] = {}

    def extend(self, elements: Sequence[Hashable], origin: Place) -> None:
        """Add those of the elements that are new."""
        for element in elements:
            if element not in self.origins:
                self.origins[element] = origin
                self.elements.append(element)


class GuaranteeCheck:
    """Checks one guarantee. `demands` maps a micro-op to its process's past, and to the length that this had at the time."""

    def __init__(self, ops: MicroOps, guarantee: str) -> None:
        self._ops = ops
        earlier_kind, self._later_kind = KINDS[guarantee]
        self.demands: dict[Place, tuple[Past, int]] = {}
        pasts: dict[tuple[int, Hashable], Past] = {}
        for place in ops.places:
            txn, mop = ops.txns[place[0]], get_mop(ops.txns, place)
            past = pasts.get((txn.process, mop.key))
            if mop.kind == self._later_kind and past is not None:
                self.demands[place] = past, len(past.elements)
            if mop.kind == earlier_kind and txn.outcome == OK:
                past = pasts[txn.process, mop.key] = past or Past()
                past.extend(mop.value if mop.kind == READ else [mop.value], place)

    def find_violations(self) -> Iterator[list[Step]]:
        """Yield a cycle for each read that violates the guarantee."""
        check = self._check_own_read if self._later_kind == READ else self._check_order
        return filter(None, map(check, self._ops.reads))

    def _check_own_read(self, read: Place) -> list[Step]:
        if read not in self.demands:
            return []
        past, length = self.demands[read]
        present = set(get_mop(self._ops.txns, read).value)
        for position in range(length):
            if past.elements[position] not in present:
                steps = self._explain_demand(past.elements[position], read)
                return [*steps, Step(read, "rw", steps[0].source)]
        return []

    def _check_order(self, read: Place) -> list[Step]:
        mop = get_mop(self._ops.txns, read)
        earlier: set[Hashable] = set()
        checked: dict[Past, int] = {}
        for element in mop.value:
            append = self._ops.appends[mop.key][element]
            if append in self.demands:
                past, length = self.demands[append]
                for position in range(checked.get(past, 0), length):
                    if past.elements[position] not in earlier:
                        return self._explain_order(past.elements[position], append, read)
                    checked[past] = position + 1
            earlier.add(element)
        return []

    def _explain_order(self, demanded: Hashable, append: Place, read: Place) -> list[Step]:
        steps = self._explain_demand(demanded, append)
        first = steps[0].source
        if first == append:  # the process read its own later append
            return steps
        if demanded in get_mop(self._ops.txns, read).value:
            return [*steps, Step(append, "ww", first, read)]
        return [*steps, Step(append, "wr", read), Step(read, "rw", first)]

    def _explain_demand(self, element: Hashable, heir: Place) -> list[Step]:
        """Return the steps from an element's append to the micro-op that has it in its past."""
        append = self._ops.appends[get_mop(self._ops.txns, heir).key][element]
        origin = self.demands[heir][0].origins[element]
        if origin == append:
            return [Step(append, "process", heir)]
        return [Step(append, "wr", origin), Step(origin, "process", heir)]
