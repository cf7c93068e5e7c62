"""Reads the sets of a row's load while that load runs, as the system's clients would, to measure how stale reads get.

Each node's reader is an ordinary client: it takes the load's route, lets the target's client choose the server, and keeps its connection
until an error. So it stays with a deposed primary that still answers, and asks a replica only if the load's clients would.

The reads are stored as events, and not in the history. They take nothing from the load's rate, and are no part of an outage or of a loss.
"""

from __future__ import annotations

import asyncio
import itertools
import logging
from collections.abc import Callable, Sequence
from typing import Any

from splitbrain.harness.core.events.load import SideReadDone, SideReadersBegan
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.records.row_events import SideRead
from splitbrain.harness.core.util.user_code import call_in_thread
from splitbrain.harness.history.keys import has_named_key
from splitbrain.harness.run.workers.client_worker import ClientWorker
from splitbrain.harness.store.events import EventLog

log = logging.getLogger(__name__)
PAUSE_S = 0.2
PAUSE_PER_ELEMENT_S = 1e-4  # a reader gets at most 10,000 elements a second, however large a set grows


class SideReaders:
    """One reader for each of `workers`. `is_promised` says whether the system promises that their reads are current."""

    def __init__(self, workers: Sequence[ClientWorker], events: EventLog, timeout_s: float, is_promised: bool) -> None:
        self.workers, self._events, self._timeout_s, self._is_promised = workers, events, timeout_s, is_promised
        self._sets: dict[Any, int] = {}  # key -> the index of its first acknowledged add; a load's only set has the key None

    def observe(self, op: Op) -> None:
        """Learn the sets from the load's recorded ops."""
        if op.is_client and op.type == OK and op.f == "add":
            self._sets.setdefault(op.value["key"] if has_named_key(op.value) else None, op.index)

    async def watch(self, is_loading: Callable[[], bool]) -> None:
        """Read from the first acknowledged write until the load ends."""
        self._events.emit(SideReadersBegan(self._is_promised))
        while not self._sets:
            await asyncio.sleep(PAUSE_S)
        await asyncio.gather(*(self._keep_reading(number, is_loading) for number in range(len(self.workers))))

    async def _keep_reading(self, number: int, is_loading: Callable[[], bool]) -> None:
        worker = self.workers[number]
        previous: dict[Any, frozenset[int]] = {}
        await asyncio.sleep(PAUSE_S * number / len(self.workers))  # so that the readers take turns
        try:
            for turn in itertools.count(number):
                if not is_loading():
                    return
                key = list(self._sets)[turn % len(self._sets)]
                began = self._events.now()
                elements = await self._read(worker, key)
                # Once the load has ended, a read might meet the final reads, which may repair or reconnect.
                if elements is not None and is_loading():
                    self._record(worker.node, key, began, previous.get(key, frozenset()), elements)
                    previous[key] = elements
                await asyncio.sleep(PAUSE_S + PAUSE_PER_ELEMENT_S * len(elements or ()))
        except Exception:  # an answer of the wrong shape, which the final reads report
            log.exception("the reader of %s has stopped", worker.node)
        finally:
            await worker.close()

    async def _read(self, worker: ClientWorker, key: Any) -> frozenset[int] | None:
        """Return the elements of a set, or None if the read failed."""
        request = Op(-1, 0, 0, INVOKE, "read", None if key is None else {"key": key, "value": None}, None, worker.node)
        try:
            async with asyncio.timeout(self._timeout_s):
                read: Op = await (call_in_thread(worker.invoke, request) if worker.blocking else worker.invoke(request))
        except TimeoutError:
            worker.retire()
            return None
        if read.type != OK:
            return None
        elements = read.value if key is None else read.value["value"]
        if not all(isinstance(element, int) for element in elements):  # it would seem to miss every write
            raise TypeError("a read returned an element that is not an integer")
        return frozenset(elements)

    def _record(self, node: str, key: Any, began: int, before: frozenset[int], elements: frozenset[int]) -> None:
        read = SideRead(node, self._sets[key], began, sorted(elements - before), sorted(before - elements))
        self._events.emit(SideReadDone(read))
