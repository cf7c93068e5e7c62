"""Looks for lost writes that a cache hides from the final reads, once those are over.

On a copy, the application is restarted and read again: what is missing then is lost. A cache may also outlive that, so two other sources
are asked: the application's own list, and the database's probe. If either contradicts the reads, the writes in question are undecided.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, NamedTuple

from splitbrain.harness.core.decisions.system_files import FileTarget
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.events.recovery import WritesInDoubt
from splitbrain.harness.core.events.run import Untested
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.protocols.cluster import Say
from splitbrain.harness.core.util.deadlines import Deadline, scale_limit
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdicts.write_doubts import CONFLICT, INCOMPLETE, WriteDoubt
from splitbrain.harness.history.keys import has_named_key
from splitbrain.harness.run.applications.application import Application
from splitbrain.harness.run.applications.probe_losses import ProbeLoss
from splitbrain.harness.run.clients.write_sampler import Written
from splitbrain.harness.run.workers.client_worker import ClientWorker
from splitbrain.harness.run.workers.interpreter import SECOND
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.plan import Plan

CONTROL_WRITES = 10  # the last ones, which no fault can have lost. If they are gone after a restart, then that has destroyed data
CONTROL_LIMIT_S, CONTROL_PAUSE_S = 10.0, 0.5
ONSET_NS = SECOND  # later in a loss, the application may have moved to a new primary while the probe has not
COPY_HINT = "test a copy (--compose FILE), where the application is restarted and read again"
CACHE_HINT = "switch the cache off for the test, or read through a route without one"


class _Add(NamedTuple):
    """An acknowledged add. Times are in ns."""

    written: Written
    start: int
    end: int


class Reader(NamedTuple):
    """How the load's nodes are read: by workers outside the history, or by all final reads once more."""

    nodes: Sequence[str]
    make_workers: Callable[[], Sequence[ClientWorker]]
    read_again: Callable[[], Awaitable[None]]


class HiddenLosses:
    """Call `observe` with each op, and `search` after the final reads."""

    def __init__(self, plan: Plan, loaded: Running, application: Application | None, events: EventLog, say: Say) -> None:
        self._plan, self._loaded, self._application = plan, loaded, application
        self._events, self._say = events, say
        self._invoked_at: dict[Any, int] = {}  # by process
        self._adds: list[_Add] = []
        self._final_reads: dict[tuple[str, str | None], Any] = {}  # (key, node) -> the latest answer
        self._is_uncached = False  # every service that may have a cache was restarted

    def observe(self, op: Op, is_final: bool) -> None:
        """Take note of a recorded op of a workload whose adds and reads are those of a set."""
        if self._application is None or not op.is_client:
            return
        key, value = (op.value["key"], op.value["value"]) if has_named_key(op.value) else (None, op.value)
        if op.type == INVOKE:
            self._invoked_at[op.process] = op.time
        elif (op.type, op.f) == (OK, "add"):
            self._adds.append(_Add(Written(op.index, op.f, key, value), self._invoked_at[op.process], op.time))
        elif (op.type, op.f) == (OK, "read") and is_final:
            self._final_reads[str(key), op.node] = value

    async def search(self, reader: Reader, stop: asyncio.Event) -> None:
        """Read again without caches where that is possible, and record each doubt that remains."""
        application, losses = self._application, list[ProbeLoss]()
        if application is not None:
            losses = await application.find_database_losses()
            troubled_at = max([application.get_last_database_failure(), *(loss.writes[-1].end for loss in losses)])
            if self._plan.compose_files and troubled_at and not stop.is_set():
                await self._read_after_restart(application, reader, troubled_at)
        has_conflict = await self._compare_with_list(reader.nodes, 0.0 if stop.is_set() else self._plan.final_wait)
        if application is not None and losses and not has_conflict and not self._shows_loss():
            self._compare_with_probe(application.name, losses)

    async def _read_after_restart(self, application: Application, reader: Reader, troubled_at: int) -> None:
        controls = [add.written for add in self._adds[-CONTROL_WRITES:] if add.start > troubled_at]
        if not controls or not await _are_shown(controls, reader):  # a restart would drop a backlog that is kept in memory
            return
        self._say(f"restarting {application.name} in the copy and reading again, so that no cache hides a loss")
        try:
            problem = await application.restart()
        except SplitbrainError as error:
            problem = error.seen
        deadline = Deadline(CONTROL_LIMIT_S)
        while not problem and not await _are_shown(controls, reader):
            if not deadline.left():
                problem = "it does not show the writes that came after the last fault"
            await asyncio.sleep(CONTROL_PAUSE_S)
        if problem:
            says = f"a cache could hide lost writes, since {application.name} could not be read after a restart: {problem}"
            self._events.emit(Untested(says=says))
            return
        await reader.read_again()
        self._is_uncached = not application.layout.other_stores

    async def _compare_with_list(self, nodes: Sequence[str], limit_s: float) -> bool:
        """Return whether the list contradicts the reads."""
        target = self._loaded.target
        if not isinstance(target, FileTarget):
            return False
        if reason := target.explain_incomplete_reads():
            self._record(WriteDoubt(INCOMPLETE, reason))
        unlisted = await target.find_unlisted([self._loaded.access(node) for node in nodes], limit_s)
        if unlisted:
            says = f"`list` lacks {format_count(len(unlisted), 'item')} that `read` still finds, probably in a cache"
            self._record(WriteDoubt(CONFLICT, says, f"{self._choose_hint()}; without `read`, the list decides", list(unlisted)))
        return bool(unlisted)

    def _shows_loss(self) -> bool:
        """Return whether some final read lacks an acknowledged add."""
        added = defaultdict(set)
        for add in self._adds:
            added[str(add.written.key)].add(str(add.written.value))
        answers = ((key, found) for (key, _), found in self._final_reads.items() if isinstance(found, list | tuple | set))
        return any(not added[key].issubset(map(str, found)) for key, found in answers)

    def _compare_with_probe(self, name: str, losses: Sequence[ProbeLoss]) -> None:
        count = format_count(sum(len(loss.writes) for loss in losses), "write")
        observed = f"the database lost {count} that Splitbrain had sent to it directly"
        suspects = [add for loss in losses for add in self._list_suspects(loss)]
        if not suspects or not self._final_reads:
            self._events.emit(Untested(says=f"{observed}, so the same faults could lose writes of {name}"))
            return
        says = f"{observed}, but {name} still shows its own from that time, probably from a cache"
        hint = f"{self._choose_hint()}; if {name} writes more safely than the probe, tell the probe with -o database.OPTION=VALUE"
        keys = dict.fromkeys(add.written.key for add in suspects if add.written.key is not None)
        self._record(WriteDoubt(CONFLICT, says, hint, list(keys)))

    def _list_suspects(self, loss: ProbeLoss) -> list[_Add]:
        """Return the adds that may have been lost with these writes. If no cache is known to be left, only those between them."""
        first, last = loss.writes[0], loss.writes[-1]
        if self._is_uncached:
            suspects = [add for add in self._adds if first.end < add.start and add.end < last.start]
        else:
            suspects = [add for add in self._adds if loss.kept_until < add.end and add.start < last.end]
        return suspects if any(add.end < first.end + ONSET_NS for add in suspects) else []

    def _choose_hint(self) -> str:
        return CACHE_HINT if self._plan.compose_files or self._application is None else f"{COPY_HINT}, or {CACHE_HINT}"

    def _record(self, doubt: WriteDoubt) -> None:
        self._events.emit(WritesInDoubt(doubt))


async def _are_shown(writes: Sequence[Written], reader: Reader) -> bool:
    """Return whether every node shows all these writes."""
    workers = reader.make_workers()
    try:
        with contextlib.suppress(TimeoutError, TypeError):  # the checker reports an answer of the wrong shape
            async with asyncio.timeout(scale_limit(CONTROL_LIMIT_S)):
                reads = [(write, await worker.invoke(write.make_read(worker.node))) for worker in workers for write in writes]
            return all(read.type == OK and write.is_shown_by(read) for write, read in reads)
        return False
    finally:
        await asyncio.gather(*(worker.close() for worker in workers))
