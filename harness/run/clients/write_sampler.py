"""Reads a few old and recent acknowledged writes after each fault, so that a report can tell when lost ones disappeared.

The reads use connections of their own, and nothing waits for them. They are stored as events, not in the history: they date a loss that a
checker has found, and are never themselves a stale read or a part of an outage.

A read may repair what it finds, and so hide a bug. Unless the target declares `passive_reads`, seven keys of eight are therefore never
sampled, and neither is a load's only key.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import threading
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple, TypeVar

import msgspec

from splitbrain.harness.core.events.load import WritesSampled
from splitbrain.harness.core.op import INFO, INVOKE, OK, Op
from splitbrain.harness.core.protocols.workload import Workload
from splitbrain.harness.core.records.write_samples import WriteSample
from splitbrain.harness.history.keys import split_named_key
from splitbrain.harness.run.workers.client_worker import ClientWorker
from splitbrain.harness.store.events import EventLog

log = logging.getLogger(__name__)
SAMPLED_WORKLOADS = frozenset(f"splitbrain.workloads.{name}" for name in ("set", "write_once", "register", "list_append"))
KEYS_PER_SAMPLED_KEY = 8
OLD_WRITES, RECENT_WRITES, EXPOSED_WRITES = 6, 6, 4  # in one round
MAX_REMEMBERED = 4096  # writes, and keys
MAX_ELEMENTS = 20_000  # a larger set is not read
MAX_ROUNDS, ROUND_PAUSE_S = 4, 0.25  # a round is repeated if no node answers, or if they disagree
MAX_REJOIN_WAIT_S, POLL_S = 5.0, 0.01
Item = TypeVar("Item")


class Written(NamedTuple):
    """An acknowledged write. `f` is add, append or write."""

    index_of_ack: int
    f: str
    key: Any
    value: Any

    def make_read(self, node: str) -> Op:
        """Return the invocation that reads its key."""
        if self.f == "append":
            return Op(-1, 0, 0, INVOKE, "txn", [["r", self.key, None]], None, node)
        return Op(-1, 0, 0, INVOKE, "read", None if self.key is None else {"key": self.key, "value": None}, None, node)

    def is_shown_by(self, read: Op) -> bool:
        """Return whether a successful read of its key shows it."""
        found = read.value[0][2] if self.f == "append" else split_named_key(read.value)[1]
        return bool(found == self.value) if self.f == "write" else self.value in (found or ())


def can_sample(workload: Workload) -> bool:
    """Return whether the workload's operations are known to mean what this module assumes. Those of a subclass are not."""
    return type(workload).__module__ in SAMPLED_WORKLOADS


class WritePool:
    """Remembers a bounded number of acknowledged writes, and chooses those of the next sample."""

    def __init__(self, lasting_prefix: str, has_passive_reads: bool) -> None:
        self._lasting_prefix, self._has_passive_reads = lasting_prefix, has_passive_reads
        self._old: list[Written] = []  # those of the last sample: only a write that is read twice has a narrow window
        self._recent: list[Written] = []
        self._exposed: list[Written] = []  # the last before each injection, which a crash takes first
        self._sizes: dict[Any, int] = {}  # key -> its acknowledged adds
        self._changed: dict[Any, int] = {}  # register -> the index at which its latest change was sent
        self._unsettled: dict[Any, list[Any]] = {}  # register -> the values of its changes of unknown outcome
        self._removed: set[int] = set()  # elements are unique across a run's sets

    def observe(self, op: Op) -> None:
        """Take note of a recorded op."""
        if not op.is_client:
            if op.type == INVOKE and op.f != "heal":
                self._exposed = [*self._exposed, *self._recent[-2:]][-MAX_REMEMBERED:]
        elif op.type == INVOKE:
            self._note_change(op)
        elif op.type == INFO and (write := self._parse_write(op)) is not None and write.f == "write":
            self._unsettled.setdefault(write.key, []).append(write.value)
        elif op.type == OK and (write := self._parse_write(op)) is not None and self._may_read(write.key):
            self._remember(write)

    def choose(self) -> list[Written]:
        """Return the writes of the next sample."""
        shares = ((self._old, OLD_WRITES), (self._recent, RECENT_WRITES), (self._exposed, EXPOSED_WRITES))
        chosen = {write for writes, count in shares for write in _spread(list(filter(self.is_readable, writes)), count)}
        self._old, self._recent, self._exposed = sorted(chosen), [], []
        return self._old

    def is_readable(self, write: Written) -> bool:
        """Return False if the write may have been overwritten or deleted, or if its set has grown too large."""
        if write.f == "write":
            return self._changed.get(write.key, 0) < write.index_of_ack
        return write.value not in self._removed and self._sizes.get(write.key, 0) <= MAX_ELEMENTS

    def is_overtaken(self, write: Written, read: Op) -> bool:
        """Return whether a read of a write's register shows a change of unknown outcome. That may land at any time, so nothing is lost."""
        return split_named_key(read.value)[1] in self._unsettled.get(write.key, ())

    def _note_change(self, request: Op) -> None:
        key, value = split_named_key(request.value)
        if request.f == "remove":
            self._removed.add(value)
        elif request.f not in ("read", "add", "txn") and self._is_lasting(key):
            self._changed[key] = request.index

    def _remember(self, write: Written) -> None:
        if len(self._recent) == MAX_REMEMBERED:
            del self._recent[::2]
        self._recent.append(write)
        self._sizes[write.key] = self._sizes.pop(write.key, 0) + 1
        if len(self._sizes) > MAX_REMEMBERED:
            del self._sizes[next(iter(self._sizes))]

    def _may_read(self, key: Any) -> bool:
        if self._has_passive_reads:
            return True
        # The workloads number their keys. A load's only set has no number.
        number = str(key)[len(str(key).rstrip("0123456789")) :]
        return bool(number) and int(number) % KEYS_PER_SAMPLED_KEY == KEYS_PER_SAMPLED_KEY - 1

    def _is_lasting(self, key: Any) -> bool:
        """Return whether a register has one writer at a time. Of concurrent writes, either may be the one that stays."""
        return bool(self._lasting_prefix) and str(key).startswith(self._lasting_prefix)

    def _parse_write(self, op: Op) -> Written | None:
        if op.f == "txn":  # the index must stand for a single append
            appends = [step for step in op.value if step[0] == "append"]
            return Written(op.index, *appends[0]) if len(appends) == 1 else None
        key, value = split_named_key(op.value)
        if op.f == "add":
            return Written(op.index, "add", key, value)
        if op.f in ("write", "cas") and self._is_lasting(key):
            return Written(op.index, "write", key, value[1] if op.f == "cas" else value)
        return None


class WriteSampler:
    """Takes a sample in the background whenever one is requested. `make_workers` returns a new worker for each node."""

    def __init__(self, pool: WritePool, make_workers: Callable[[], Sequence[ClientWorker]], events: EventLog, timeout_s: float) -> None:
        self.pool, self._make_workers, self._events, self._timeout_s = pool, make_workers, events, timeout_s
        self._is_due = asyncio.Event()

    def request(self) -> None:
        """Ask for a sample. Requests that come before it begins are merged."""
        self._is_due.set()

    async def watch(self, has_absent_nodes: Callable[[], bool]) -> None:
        """Serve the requests until cancelled, each once the nodes are back."""
        try:
            while True:
                await self._is_due.wait()
                await self._serve_request(has_absent_nodes)
        except Exception:  # nothing awaits this task, and the verdict does not need it
            log.exception("no more writes are sampled")

    async def _serve_request(self, has_absent_nodes: Callable[[], bool]) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(MAX_REJOIN_WAIT_S):
                while has_absent_nodes():
                    await asyncio.sleep(POLL_S)
        self._is_due.clear()
        is_early = has_absent_nodes()
        writes = self.pool.choose()
        for _ in range(1 if is_early else MAX_ROUNDS):
            writes = await self.read_round(writes)
            await asyncio.sleep(ROUND_PAUSE_S)
            if not writes or self._is_due.is_set():
                break
        if is_early:  # one more sample follows: a deposed primary discards its writes only when it rejoins
            while has_absent_nodes() and not self._is_due.is_set():
                await asyncio.sleep(POLL_S)
            self.request()

    async def read_round(self, writes: Sequence[Written]) -> list[Written]:
        """Read the writes on every node, and record the result. Return those that are still undecided."""
        if not writes:
            return []
        began = self._events.now()
        by_node = await asyncio.gather(*(self._read_keys(worker, writes) for worker in self._make_workers()))
        answers = [reads for reads in by_node if reads]
        if not answers:
            return list(writes)
        ended = max(read.time for reads in answers for read in reads.values())
        sample, undecided = WriteSample(began, ended, [], [], len(answers) == len(by_node)), []
        for write in filter(self.pool.is_readable, writes):
            shown = [write.is_shown_by(reads[write.key]) for reads in answers]
            if all(shown):
                sample.present.append(write.index_of_ack)
            elif any(shown):
                undecided.append(write)
            elif not any(self.pool.is_overtaken(write, reads[write.key]) for reads in answers):
                sample.missing.append(write.index_of_ack)
        self._events.emit(WritesSampled(sample))
        return undecided

    async def _read_keys(self, worker: ClientWorker, writes: Sequence[Written]) -> Mapping[Any, Op]:
        """Return key -> its read on the worker's node; nothing unless the node answered for all."""
        requests = {write.key: write.make_read(worker.node) for write in writes}
        try:
            async with asyncio.timeout(self._timeout_s):
                reads = await (self._read_in_thread if worker.blocking else self._read)(worker, list(requests.values()))
        except Exception:  # a timeout, or an answer of the wrong shape, which the load's own reads report
            return {}
        finally:
            await worker.close()
        return dict(zip(requests, reads, strict=True)) if len(reads) == len(requests) else {}

    async def _read(self, worker: ClientWorker, requests: Sequence[Op]) -> list[Op]:
        """Return the completions up to the first failure."""
        reads = []
        for request in requests:
            if (read := await worker.invoke(request)).type != OK:
                break
            reads.append(msgspec.structs.replace(read, time=self._events.now()))
        return reads

    async def _read_in_thread(self, worker: ClientWorker, requests: Sequence[Op]) -> list[Op]:
        """Do the same with a blocking client. Its thread is a daemon, so that a call that hangs cannot keep the run alive."""
        reads: list[Op] = []

        def read_all() -> None:
            with contextlib.suppress(Exception):
                for request in requests:
                    is_abandoned = worker.generation > 0
                    if is_abandoned or (read := worker.invoke(request)).type != OK:
                        break
                    reads.append(msgspec.structs.replace(read, time=self._events.now()))

        thread = threading.Thread(target=read_all, daemon=True)
        thread.start()
        while thread.is_alive():
            await asyncio.sleep(POLL_S)
        return reads


def _spread(items: Sequence[Item], count: int) -> Sequence[Item]:
    """Return at most `count` evenly spaced items, with the first and the last."""
    if len(items) <= count:
        return items
    return [items[step * (len(items) - 1) // (count - 1)] for step in range(count)]
