"""Generators that limit and pace another: by count, time, rate or a stop condition.

The wrapped generator is called the child; core.py defines PENDING and successors. Rates and limits apply to all threads together. PENDING
changes no counter. An op whose time is in the future is requested again later, and its successor is discarded until the op is actually
taken.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from splitbrain.harness.core.generators.basic import LOG, SLEEP, Once, lift
from splitbrain.harness.core.generators.core import PENDING, Answer, Context, Generator
from splitbrain.harness.core.generators.rng import mix64
from splitbrain.harness.core.op import INVOKE, OK, Op

SECOND = 1_000_000_000
MAX_WINDOWS = 10_000  # how far cycle_times looks ahead for a window in which the child has an op


class Limit(Generator):
    """Yields at most n ops of its child."""

    __slots__ = ("child", "n")

    def __init__(self, n: int, child: Any) -> None:
        self.n, self.child = n, lift(child)

    def op(self, ctx: Context) -> Answer:
        if self.n <= 0:
            return None, None
        op, successor = self.child.op(ctx)
        if op is None or op is PENDING:
            return op, (Limit(self.n, successor) if successor is not None else None)
        return op, (Limit(self.n - 1, successor) if successor is not None and self.n > 1 else None)

    def update(self, ctx: Context, event: Op) -> Generator:
        updated = self.child.update(ctx, event)
        return self if updated is self.child else Limit(self.n, updated)


def limit(n: int, child: Any) -> Generator:
    """Yield at most n ops of the child."""
    return Limit(n, child)


def once(child: Any) -> Generator:
    """Yield one op of the child."""
    return Limit(1, child)


class TimeLimit(Generator):
    """Yields ops until `span` ns after the first one. Ops in flight still finish.

    An op beyond the cutoff ends it at once only if no thread is busy, since a completion may still make an earlier op possible.
    """

    __slots__ = ("child", "cutoff", "span")

    def __init__(self, span: int, child: Any, cutoff: int | None = None) -> None:
        self.span, self.child, self.cutoff = span, lift(child), cutoff

    def op(self, ctx: Context) -> Answer:
        op, successor = self.child.op(ctx)
        if op is None:
            return None, None
        if op is PENDING:
            return (None, None) if self.cutoff is not None and ctx.time >= self.cutoff else (PENDING, self._with(successor, self.cutoff))
        cutoff = self.cutoff if self.cutoff is not None else op.time + self.span
        if op.time >= cutoff:
            return (None, None) if ctx.time >= cutoff or ctx.all_free else (PENDING, self)
        return op, (TimeLimit(self.span, successor, cutoff) if successor is not None else None)

    def _with(self, child: Generator, cutoff: int | None) -> Generator:
        return self if child is self.child else TimeLimit(self.span, child, cutoff)

    def update(self, ctx: Context, event: Op) -> Generator:
        updated = self.child.update(ctx, event)
        return self if updated is self.child else TimeLimit(self.span, updated, self.cutoff)


def time_limit(seconds: float, child: Any) -> Generator:
    """Yield the child's ops for this many seconds, counted from its first one."""
    return TimeLimit(round(seconds * SECOND), child)


class ProcessLimit(Generator):
    """Ends once its threads have run more than n processes in total, whether or not they got an op. So all threads stop at once.

    `seen` holds the processes so far.
    """

    __slots__ = ("child", "n", "seen")

    def __init__(self, n: int, child: Any, seen: frozenset[int | str] = frozenset()) -> None:
        self.n, self.child, self.seen = n, lift(child), seen

    def op(self, ctx: Context) -> Answer:
        seen = self.seen.union([ctx.process_of[t] for t in ctx.threads])
        if len(seen) > self.n:
            return None, None
        op, successor = self.child.op(ctx)
        return op, (ProcessLimit(self.n, successor, seen) if successor is not None else None)

    def update(self, ctx: Context, event: Op) -> Generator:
        updated = self.child.update(ctx, event)
        return self if updated is self.child else ProcessLimit(self.n, updated, self.seen)


def process_limit(n: int, child: Any) -> Generator:
    """Yield the child's ops until more than n processes could have taken part."""
    return ProcessLimit(n, child)


class Stagger(Generator):
    """Paces ops over all threads: each is due a uniformly random [0, 2 dt) after the previous. A late one is sent at once.

    `dt` is in ns. `due` is the earliest time of the next op; None before the first. Later ops make up for a delay of up to `slack` ns.
    """

    __slots__ = ("child", "dt", "due", "seed", "slack")

    def __init__(self, dt: int, child: Any, seed: int = 0, due: int | None = None, slack: int = 0) -> None:
        self.dt, self.child, self.seed, self.due, self.slack = dt, lift(child), seed, due, slack

    def op(self, ctx: Context) -> Answer:
        op, successor = self.child.op(ctx)
        if op is None:
            return None, None
        if op is PENDING:
            return PENDING, (self if successor is self.child else Stagger(self.dt, successor, self.seed, self.due, self.slack))
        due = self.due if self.due is not None else ctx.time
        if op.time < due:
            op.time = due
        if successor is None:
            return op, None
        next_due = max(due, op.time - self.slack) + mix64(self.seed) % max(1, 2 * self.dt)
        return op, Stagger(self.dt, successor, self.seed + 1, next_due, self.slack)

    def update(self, ctx: Context, event: Op) -> Generator:
        updated = self.child.update(ctx, event)
        return self if updated is self.child else Stagger(self.dt, updated, self.seed, self.due, self.slack)


def stagger(seconds: float, child: Any, seed: int = 0) -> Generator:
    """Yield the child's ops at random times, on average this many seconds apart over all threads."""
    return Stagger(round(seconds * SECOND), child, seed << 20)


class Delay(Generator):
    """Keeps ops at least dt apart. It does not catch up after a late one.

    `dt` is in ns, and `due` is the earliest time of the next op.
    """

    __slots__ = ("child", "dt", "due")

    def __init__(self, dt: int, child: Any, due: int = 0) -> None:
        self.dt, self.child, self.due = dt, lift(child), due

    def op(self, ctx: Context) -> Answer:
        op, successor = self.child.op(ctx)
        if op is None:
            return None, None
        if op is PENDING:
            return PENDING, self
        op.time = max(op.time, self.due)
        return op, (Delay(self.dt, successor, op.time + self.dt) if successor is not None else None)

    def update(self, ctx: Context, event: Op) -> Generator:
        updated = self.child.update(ctx, event)
        return self if updated is self.child else Delay(self.dt, updated, self.due)


def delay(seconds: float, child: Any) -> Generator:
    """Yield the child's ops at least this many seconds apart."""
    return Delay(round(seconds * SECOND), child)


def sleep(seconds: float) -> Generator:
    """Make one thread idle for this many seconds. This is not recorded in the history."""
    return Once({"f": SLEEP, "type": SLEEP, "value": seconds})


def log(message: str) -> Generator:
    """Print a line for the user. This is not recorded in the history."""
    return Once({"f": LOG, "type": LOG, "value": message})


class Until(Generator):
    """Yields the child's ops until one of them completes ok. `mine` holds the processes that are running one of these ops."""

    __slots__ = ("child", "done", "mine")

    def __init__(self, child: Any, mine: frozenset[int | str] = frozenset(), done: bool = False) -> None:
        self.child, self.mine, self.done = lift(child), mine, done

    def op(self, ctx: Context) -> Answer:
        if self.done:
            return None, None
        op, successor = self.child.op(ctx)
        if op is None:
            return None, None
        if op is PENDING:
            return PENDING, (self if successor is self.child else Until(successor, self.mine))
        mine = self.mine if op.type in (SLEEP, LOG) else self.mine | {op.process}  # these have no completion
        return op, Until(successor, mine)

    def update(self, ctx: Context, event: Op) -> Generator:
        updated = self.child.update(ctx, event)
        if event.type == INVOKE or event.process not in self.mine:
            return self if updated is self.child else Until(updated, self.mine, self.done)
        return Until(updated, self.mine - {event.process}, self.done or event.type == OK)


def until_ok(child: Any) -> Generator:
    """Yield the child's ops until one of them completes ok."""
    return Until(child)


class Cycle(Generator):
    """Restarts the original generator whenever it is exhausted, forever or n times."""

    __slots__ = ("current", "n", "original")

    def __init__(self, original: Generator, n: int, current: Generator | None) -> None:
        self.original, self.n, self.current = original, n, current

    def op(self, ctx: Context) -> Answer:
        if self.current is not None:
            op, successor = self.current.op(ctx)
            if op is not None:
                return op, Cycle(self.original, self.n, successor)
        if self.n == 0:
            return None, None
        op, successor = self.original.op(ctx)
        return (None, None) if op is None else (op, Cycle(self.original, self.n - 1, successor))

    def update(self, ctx: Context, event: Op) -> Generator:
        if self.current is None:
            return self
        updated = self.current.update(ctx, event)
        return self if updated is self.current else Cycle(self.original, self.n, updated)


def cycle(child: Any, n: int = -1) -> Generator:
    """Run the child to its end n times, or forever by default."""
    original = lift(child)
    return Cycle(original, n, None)


class Filter(Generator):
    """Yields only the ops that satisfy `passes`, advancing the child until one does."""

    __slots__ = ("child", "passes")

    def __init__(self, passes: Callable[[Op], bool], child: Any) -> None:
        self.passes, self.child = passes, lift(child)

    def op(self, ctx: Context) -> Answer:
        child: Generator | None = self.child
        while child is not None:
            op, successor = child.op(ctx)
            if op is None or op is PENDING or self.passes(op):
                return op, (Filter(self.passes, successor) if successor is not None else None)
            child = successor
        return None, None

    def update(self, ctx: Context, event: Op) -> Generator:
        updated = self.child.update(ctx, event)
        return self if updated is self.child else Filter(self.passes, updated)


def filter_ops(passes: Callable[[Op], bool], child: Any) -> Generator:
    """Yield only the child's ops for which `passes` is true."""
    return Filter(passes, child)


class CycleTimes(Generator):
    """Gives each child a time window in turn; children keep their state. Ends when the current child is exhausted.

    `spans` are the lengths of the windows in ns. `start` is the time at which the first op was requested.
    """

    __slots__ = ("children", "spans", "start")

    def __init__(self, spans: tuple[int, ...], children: tuple[Generator, ...], start: int | None = None) -> None:
        self.spans, self.children, self.start = spans, children, start

    def op(self, ctx: Context) -> Answer:
        start = self.start if self.start is not None else ctx.time
        total = sum(self.spans)
        # Find the current window: `i` is its child, and `window_start` its start time.
        time_in_window = (ctx.time - start) % total
        window_start = ctx.time - time_in_window
        i = 0
        while time_in_window >= self.spans[i]:
            time_in_window -= self.spans[i]
            window_start += self.spans[i]
            i += 1
        window_ctx = ctx
        for _ in range(MAX_WINDOWS):  # if the child's op falls after its window, ask the next child as of its window's start
            op, successor = self.children[i].op(window_ctx)
            if op is None:
                return None, None
            if op is PENDING:
                return PENDING, CycleTimes(self.spans, self.children, start)
            if op.time < window_start + self.spans[i]:
                if successor is None:
                    successor = lift(None)
                return op, CycleTimes(self.spans, (*self.children[:i], successor, *self.children[i + 1 :]), start)
            window_start += self.spans[i]
            window_ctx = ctx.at(window_start)
            i = (i + 1) % len(self.children)
        return PENDING, CycleTimes(self.spans, self.children, start)

    def update(self, ctx: Context, event: Op) -> Generator:
        updated = tuple([child.update(ctx, event) for child in self.children])
        same = all(a is b for a, b in zip(updated, self.children, strict=True))
        return self if same else CycleTimes(self.spans, updated, self.start)


def cycle_times(*args: Any) -> Generator:
    """Alternate between generators by time: cycle_times(5, a, 10, b) runs a for 5 seconds, then b for 10, and repeats."""
    spans = tuple(round(seconds * SECOND) for seconds in args[::2])
    assert args and len(args) % 2 == 0 and min(spans) > 0, "cycle_times takes pairs of (seconds, generator)"
    return CycleTimes(spans, tuple(map(lift, args[1::2])))


class OnUpdate(Generator):
    """Calls `handle(child, ctx, event)` at each event of its threads, and continues with the generator that it returns."""

    __slots__ = ("child", "handle")

    def __init__(self, handle: Callable[[Generator, Context, Op], Generator], child: Any) -> None:
        self.handle, self.child = handle, lift(child)

    def op(self, ctx: Context) -> Answer:
        op, successor = self.child.op(ctx)
        return op, (OnUpdate(self.handle, successor) if successor is not None else None)

    def update(self, ctx: Context, event: Op) -> Generator:
        updated = self.handle(self.child.update(ctx, event), ctx, event)
        return self if updated is self.child else OnUpdate(self.handle, updated)
