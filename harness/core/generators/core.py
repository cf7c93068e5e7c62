"""The generator protocol: an immutable value that returns the next op and its own successor.

Schedules must replay from a seed and be testable without threads or sleeping, so generators are pure: `op` and `update` return successors
and change nothing. The result of `op` may be discarded. That does not disturb later random choices, because the RNG state is part of the
value.

The caller must pass completions to `update` before it asks for new ops, and must ask again later if an op's time is in the future.

Times are in ns since the start of the run. Threads are ints for clients, and "nemesis" or "nemesis:<line>" for faults, where <line> names a
line of the fault schedule. A thread runs one process at a time; a client's process is replaced after an `info`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from splitbrain.harness.core.op import Op

Thread = int | str


class Pending:
    """The type of PENDING, which means that a generator has no op until some event happens."""

    __slots__ = ()

    def __repr__(self) -> str:
        return "PENDING"


PENDING: Final = Pending()


class Context:
    """The input of a generator: the time, its threads, which of them are free, and which process each one runs.

    `free` is in fair order: the thread that has been free for longest comes first. `idled` counts changes of `free` without an `update` (a
    sleep or log op began or ended): a generator that caches answers must drop them when it changes.

    `clients` is the number of client threads in the whole run.
    """

    __slots__ = ("_all", "_free", "clients", "idled", "process_of", "threads", "time")

    def __init__(
        self,
        time: int,
        threads: frozenset[Thread],
        free: tuple[Thread, ...],
        process_of: Mapping[Thread, int | str],
        clients: int,
        idled: int = 0,
    ) -> None:
        self.time, self.threads, self.process_of, self.clients, self.idled = time, threads, process_of, clients, idled
        self._all = free  # the free threads before `only` restricted them
        self._free: tuple[Thread, ...] | None = free

    @property
    def free(self) -> tuple[Thread, ...]:
        """The idle threads."""
        if self._free is None:  # filtered on demand: most updated generators never need it
            own_threads = self.threads
            self._free = tuple([t for t in self._all if t in own_threads])
        return self._free

    @free.setter
    def free(self, free: tuple[Thread, ...]) -> None:
        self._all = self._free = free

    def only(self, threads: frozenset[Thread]) -> Context:
        """Return the context restricted to these threads."""
        restricted = Context(self.time, threads, self._all, self.process_of, self.clients, self.idled)
        restricted._free = None
        return restricted

    def at(self, time: int) -> Context:
        """Return a copy of the context at another time."""
        return Context(time, self.threads, self.free, self.process_of, self.clients, self.idled)

    def thread_of(self, event: Op) -> Thread:
        """Return the thread that runs an event's process (process = thread + k * clients)."""
        process = event.process
        return process if isinstance(process, str) else process % self.clients

    @property
    def all_free(self) -> bool:
        return len(self.free) == len(self.threads)


Answer = tuple[Any, Any]  # (Op | PENDING | None, next generator)


class Generator:
    """The base class of all generators. Subclasses keep their state in slots and never modify it."""

    __slots__ = ()

    def op(self, ctx: Context) -> Answer:
        """Return (op, successor), (PENDING, successor) if there is no op yet, or (None, None) if exhausted."""
        raise NotImplementedError(type(self).__name__)

    def update(self, ctx: Context, event: Op) -> Generator:
        """Return the generator's successor after an invocation or completion on one of its threads."""
        return self
