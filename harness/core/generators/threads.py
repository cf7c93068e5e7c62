"""Assigns generators to threads: filters, copies per thread or process, reservations, and barriers.

Clients and faults share one generator, and each part of it must see only its own threads. An update must reach every child whose threads
include the event's, with the context restricted to that child's threads; otherwise barriers deadlock.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from splitbrain.harness.core.generators.basic import lift
from splitbrain.harness.core.generators.choose import Candidate, pick_soonest
from splitbrain.harness.core.generators.core import PENDING, Answer, Context, Generator, Thread
from splitbrain.harness.core.op import NEMESIS, Op


class OnThreads(Generator):
    """Restricts the child to the threads that satisfy `passes`.

    `seen` is the last context's thread set, and `threads` caches those of its threads that pass.
    """

    __slots__ = ("child", "passes", "seen", "threads")

    def __init__(self, passes: Callable[[Thread], bool], child: Any, seen: Any = None, threads: Any = None) -> None:
        self.passes, self.child, self.seen, self.threads = passes, lift(child), seen, threads

    def _select_threads(self, ctx: Context) -> frozenset[Thread]:
        if ctx.threads is not self.seen:  # filtered once for each set of threads
            self.seen, self.threads = ctx.threads, frozenset(filter(self.passes, ctx.threads))
        selected: frozenset[Thread] = self.threads
        return selected

    def op(self, ctx: Context) -> Answer:
        op, successor = self.child.op(ctx.only(self._select_threads(ctx)))
        return op, (None if successor is None else OnThreads(self.passes, successor, self.seen, self.threads))

    def update(self, ctx: Context, event: Op) -> Generator:
        if ctx.thread_of(event) not in self._select_threads(ctx):
            return self
        updated = self.child.update(ctx.only(self._select_threads(ctx)), event)
        return self if updated is self.child else OnThreads(self.passes, updated, self.seen, self.threads)


def is_client(thread: Thread) -> bool:
    """Return whether this is a client thread."""
    return isinstance(thread, int)


def is_nemesis(thread: Thread) -> bool:
    """Return whether the thread is "nemesis" or "nemesis:<line>"."""
    return isinstance(thread, str) and thread.split(":")[0] == NEMESIS


def on_threads(passes: Callable[[Thread], bool], child: Any) -> Generator:
    """Run the child only on the threads for which `passes` is true."""
    return OnThreads(passes, child)


def clients(child: Any) -> Generator:
    """Run the child on client threads only."""
    return OnThreads(is_client, child)


def nemesis(child: Any, thread: str = "") -> Generator:
    """Run the child on nemesis threads only, or only on the named one."""
    return OnThreads(is_nemesis if not thread else lambda t: t == thread, child)


class EachThread(Generator):
    """Runs an independent copy for each thread, which sees only that thread. Ends when all copies have, and no thread is busy.

    `copies` maps a thread to the state of its copy: None if that is exhausted. A thread without an entry starts from `original`.
    """

    __slots__ = ("copies", "original")

    def __init__(self, original: Any, copies: Mapping[Thread, Generator | None] | None = None) -> None:
        self.original, self.copies = lift(original), copies or {}

    def _key(self, ctx: Context, thread: Thread) -> int | str:
        return thread

    def op(self, ctx: Context) -> Answer:
        best: Candidate | None = None
        for thread in ctx.free:
            key = self._key(ctx, thread)
            copy = self.copies.get(key, self.original)
            if copy is None:
                continue
            op, successor = copy.op(ctx.only(frozenset((thread,))))
            if op is None:
                successor = None
            best = pick_soonest(best, Candidate(op, (key, successor)))
        if best is not None and best.op is not None:
            key, successor = best.tag
            return best.op, (self if best.op is PENDING else type(self)(self.original, {**self.copies, key: successor}))
        return (None, None) if ctx.all_free else (PENDING, self)

    def update(self, ctx: Context, event: Op) -> Generator:
        thread = ctx.thread_of(event)
        key = self._key(ctx, thread)
        copy = self.copies.get(key, self.original)
        if copy is None:
            return self
        updated = copy.update(ctx.only(frozenset((thread,))), event)
        return self if updated is copy else type(self)(self.original, {**self.copies, key: updated})


class EachProcess(EachThread):
    """Runs an independent copy for each process. A crash creates a new copy, so with crashing clients it never ends."""

    __slots__ = ()

    def _key(self, ctx: Context, thread: Thread) -> int | str:
        return ctx.process_of[thread]


def each_thread(child: Any) -> Generator:
    """Run an independent copy of the child on each thread."""
    return EachThread(child)


def each_process(child: Any) -> Generator:
    """Run an independent copy of the child for each process."""
    return EachProcess(child)


class Synchronize(Generator):
    """A barrier: it is PENDING until every thread of its context is free, and then becomes the child."""

    __slots__ = ("child",)

    def __init__(self, child: Any) -> None:
        self.child = lift(child)

    def op(self, ctx: Context) -> Answer:
        return self.child.op(ctx) if ctx.all_free else (PENDING, self)

    def update(self, ctx: Context, event: Op) -> Generator:
        updated = self.child.update(ctx, event)
        return self if updated is self.child else Synchronize(updated)


def synchronize(child: Any) -> Generator:
    """Wait until all threads are free, then run the child."""
    return Synchronize(child)


def phases(*children: Any) -> Generator:
    """Run the children one after the other, waiting before each until all threads are free."""
    return lift([Synchronize(child) for child in children])


class Reserve(Generator):
    """Gives the first n threads to the first child, the next m to the second, and so on; the last child gets the rest.

    The soonest op wins, with ties weighted by the number of threads. `seen` is the last context's thread set, and `sets` caches its split.
    `turn` counts the ops so far, and seeds the tie-breaking.
    """

    __slots__ = ("children", "counts", "seen", "sets", "turn")

    def __init__(
        self, counts: tuple[int, ...], children: tuple[Generator | None, ...], turn: int = 0, seen: Any = None, sets: Any = None
    ) -> None:
        self.counts, self.children, self.turn, self.seen, self.sets = counts, children, turn, seen, sets

    def _split_threads(self, ctx: Context) -> tuple[frozenset[Thread], ...]:
        if ctx.threads is not self.seen:
            ordered = sorted(t for t in ctx.threads if isinstance(t, int))
            assert sum(self.counts) <= len(ordered), f"{len(ordered)} client threads are too few to reserve {self.counts} of them"
            sets, start = [], 0
            for count in self.counts:
                sets.append(frozenset(ordered[start : start + count]))
                start += count
            rest = frozenset(ordered[start:]) | frozenset(t for t in ctx.threads if isinstance(t, str))
            self.seen, self.sets = ctx.threads, (*sets, rest)
        thread_sets: tuple[frozenset[Thread], ...] = self.sets
        return thread_sets

    def op(self, ctx: Context) -> Answer:
        best: Candidate | None = None
        for i, (threads, child) in enumerate(zip(self._split_threads(ctx), self.children, strict=True)):
            if child is not None:
                op, successor = child.op(ctx.only(threads))
                best = pick_soonest(best, Candidate(op, (i, successor), len(threads), self.turn))
        if best is None or best.op is None:
            return None, None
        if best.op is PENDING:
            return PENDING, self
        i, successor = best.tag
        children = (*self.children[:i], successor, *self.children[i + 1 :])
        return best.op, Reserve(self.counts, children, self.turn + 1, self.seen, self.sets)

    def update(self, ctx: Context, event: Op) -> Generator:
        thread = ctx.thread_of(event)
        for i, threads in enumerate(self._split_threads(ctx)):
            child = self.children[i]
            if thread in threads and child is not None:
                updated = child.update(ctx.only(threads), event)
                if updated is not child:
                    return Reserve(self.counts, (*self.children[:i], updated, *self.children[i + 1 :]), self.turn, self.seen, self.sets)
        return self


def reserve(*args: Any) -> Generator:
    """Reserve threads for generators: in reserve(5, reads, 2, writes, rest), 5 threads read, 2 write, and the others run `rest`."""
    assert len(args) % 2 == 1, "reserve takes pairs of (count, generator) and a default"
    counts, children = tuple(args[:-1:2]), tuple(lift(child) for child in (*args[1:-1:2], args[-1]))
    return Reserve(counts, children)
