"""PRAM on lists: each process has a view, an order of all appends and its own reads that keeps every process's order.

The reads fix the order of the appends that they contain, and precede the other appends to their key. So a view exists exactly if these
steps and process order have no cycle. Only the stretch of the history in which a cycle can lie is visited.

Source: Lipton & Sandberg, PRAM: a scalable shared memory, 1988.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator
from graphlib import CycleError, TopologicalSorter
from itertools import pairwise

from splitbrain.checkers.list_append.session_guarantees import MicroOps
from splitbrain.checkers.list_append.session_steps import Place, Step, find_path, get_mop, merge_steps
from splitbrain.checkers.transactions.txns import APPEND
from splitbrain.harness.core.op import OK


def find_view_violations(ops: MicroOps) -> Iterator[list[Step]]:
    """Yield a cycle for each process that has no view."""
    previous: dict[Place, Place] = {}
    latest: dict[int, Place] = {}
    for place in ops.places:
        txn = ops.txns[place[0]]
        if txn.process in latest:
            previous[place] = latest[txn.process]
        if txn.outcome == OK:
            latest[txn.process] = place
    reads_by_process: dict[int, list[Place]] = {}
    for read in ops.reads:
        reads_by_process.setdefault(ops.txns[read[0]].process, []).append(read)
    for reads in reads_by_process.values():
        if cycle := View(ops, previous, reads).find_cycle():
            yield cycle


class View:
    """The order that the reads of one process force. `previous` is each micro-op's predecessor in its process."""

    def __init__(self, ops: MicroOps, previous: dict[Place, Place], reads: list[Place]) -> None:
        self._ops, self._previous, self._last_read = ops, previous, reads[-1]
        self._steps_to: dict[Place, dict[Place, Step]] = {}
        self._sources: set[Place] = set()
        self._latest: dict[Hashable, tuple[Place, set[Hashable]]] = {}  # key -> its latest read, with the elements
        for read in reads:
            self._add_read(read)

    def _add_read(self, read: Place) -> None:
        mop = get_mop(self._ops.txns, read)
        appends = self._ops.appends[mop.key]
        elements = set(mop.value)
        known = 0  # how many elements the previous read has put in order
        if mop.key in self._latest:
            earlier, earlier_elements = self._latest[mop.key]
            for element in mop.value:
                if element not in earlier_elements:
                    self._add(Step(earlier, "rw", appends[element]))
            if mop.value[: len(earlier_elements)] == get_mop(self._ops.txns, earlier).value:
                known = len(earlier_elements)
        for first, second in pairwise(mop.value[max(0, known - 1) :]):
            self._add(Step(appends[first], "ww", appends[second], read))
        for element in mop.value[known:]:
            self._add(Step(appends[element], "wr", read))
        self._latest[mop.key] = read, elements

    def _add(self, step: Step) -> None:
        self._sources.add(step.source)
        self._steps_to.setdefault(step.target, {}).setdefault(step.source, step)

    def _list_steps_to(self, place: Place) -> dict[Place, Step]:
        steps = dict(self._steps_to.get(place, {}))
        if place in self._previous:
            steps[self._previous[place]] = Step(self._previous[place], "process", place)
        mop = get_mop(self._ops.txns, place)
        if mop.kind == APPEND and mop.key in self._latest:
            read, elements = self._latest[mop.key]
            if mop.value not in elements:
                steps[read] = Step(read, "rw", place)
        return steps

    def _find_floor(self) -> Place:
        """Return the earliest place that a cycle can have: the target of a step that leads back in the history."""
        targets = [target for target, steps in self._steps_to.items() if max(steps) > target]
        for key, (_, elements) in self._latest.items():
            for element, append in self._ops.appends[key].items():
                # No step leaves an append with unknown outcome that the process never saw.
                can_lead_on = self._ops.txns[append[0]].outcome == OK or append in self._sources
                if element not in elements and can_lead_on:
                    targets.append(append)
                    break
        return min(targets, default=self._last_read)

    def find_cycle(self) -> list[Step]:
        """Return a cycle, or [] if the process has a view."""
        graph: dict[Place, dict[Place, Step]] = {}
        floor = self._find_floor()
        waiting = [self._last_read]
        while waiting:
            place = waiting.pop()
            if place not in graph:
                graph[place] = self._list_steps_to(place) if place >= floor else {}
                waiting += graph[place]
        try:
            TopologicalSorter(graph).prepare()
        except CycleError as error:
            start = min(error.args[1])
            path = find_path(start, start, graph.__getitem__)
            return merge_steps(graph[target][source] for source, target in pairwise(path))
        return []
