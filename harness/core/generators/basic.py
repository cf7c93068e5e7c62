"""Basic generators, and `lift`, which converts plain Python objects into generators.

None         is exhausted
a mapping    yields that operation once
an iterable  runs each element in turn
a function   is called (with the context, if it takes one) and its result is run; this repeats until it returns None
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from splitbrain.harness.core.generators.core import PENDING, Answer, Context, Generator
from splitbrain.harness.core.generators.rng import Dice
from splitbrain.harness.core.op import INVOKE, Op

SLEEP, LOG = "sleep", "log"  # operation types that a worker executes but the history does not record


def make_op(ctx: Context, fields: Mapping[str, Any]) -> Any:
    """Build an op from a mapping, taking a missing time or process from the context. Return PENDING if no thread is free."""
    process = fields.get("process")
    if process is None:
        if not ctx.free:
            return PENDING
        process = ctx.process_of[ctx.free[0]]
    time = fields.get("time", ctx.time)
    return Op(-1, time, process, fields.get("type", INVOKE), fields["f"], fields.get("value"), None, fields.get("node"), fields.get("ext"))


class Once(Generator):
    """Yields the op that a mapping describes, once."""

    __slots__ = ("fields",)

    def __init__(self, fields: Mapping[str, Any]) -> None:
        self.fields = fields

    def op(self, ctx: Context) -> Answer:
        op = make_op(ctx, self.fields)
        return (op, self) if op is PENDING else (op, None)


class CachedIterator:
    """Caches the elements of an iterator, which may be endless, since a generator may be asked for the same element again."""

    __slots__ = ("drawn", "source")

    def __init__(self, source: Iterable[Any]) -> None:
        self.source, self.drawn = iter(source), list[Any]()  # `drawn` holds the elements that were read so far

    def element_at(self, index: int) -> Any:
        """Return the element at `index`, reading it from the iterator if it is the next one. Raise IndexError after the last."""
        if index == len(self.drawn):
            try:
                self.drawn.append(next(self.source))
            except StopIteration:
                raise IndexError(index) from None
        return self.drawn[index]


class Chain(Generator):
    """Runs a sequence of generators in turn, each until it is exhausted. Updates go to the current one only.

    `current` is the running generator. `element(i)` returns the i-th of the sequence, and `at` is the index of the next one.
    """

    __slots__ = ("at", "current", "element")

    def __init__(self, current: Generator | None, element: Callable[[int], Any], at: int = 0) -> None:
        self.current, self.element, self.at = current, element, at  # element(i) raises IndexError after the last one

    def op(self, ctx: Context) -> Answer:
        current, at = self.current, self.at
        while True:
            if current is not None:
                op, successor = current.op(ctx)
                if op is not None:
                    return op, Chain(successor, self.element, at)
            try:
                current, at = lift(self.element(at)), at + 1
            except IndexError:
                return None, None

    def update(self, ctx: Context, event: Op) -> Generator:
        if self.current is None:
            return self
        updated = self.current.update(ctx, event)
        return self if updated is self.current else Chain(updated, self.element, self.at)


class Fn(Generator):
    """Calls a function for a new generator whenever the last is exhausted. Ends when it returns None or an empty generator."""

    __slots__ = ("call", "current")

    def __init__(self, call: Callable[[Context], Any], current: Generator | None = None) -> None:
        self.call, self.current = call, current

    def op(self, ctx: Context) -> Answer:
        current = self.current
        if current is not None:
            op, successor = current.op(ctx)
            if op is not None:
                return op, Fn(self.call, successor)
        if not ctx.free:
            return PENDING, self  # call the function only when its op can be sent
        result = self.call(ctx)
        if result is None:
            return None, None
        if type(result) is dict:  # the most frequent case
            return make_op(ctx, result), Fn(self.call)
        op, successor = lift(result).op(ctx)
        return (op, Fn(self.call, successor)) if op is not None else (None, None)

    def update(self, ctx: Context, event: Op) -> Generator:
        if self.current is None:
            return self
        updated = self.current.update(ctx, event)
        return self if updated is self.current else Fn(self.call, updated)


class Drawn(Generator):
    """Yields random ops: `make(dice, n)` returns the n-th as a mapping, or None to end. PENDING does not advance n."""

    __slots__ = ("make", "n", "seed")

    def __init__(self, seed: int, make: Callable[[Dice, int], Mapping[str, Any] | None], n: int = 0) -> None:
        self.seed, self.make, self.n = seed, make, n

    def op(self, ctx: Context) -> Answer:
        if not ctx.free:
            return PENDING, self
        fields = self.make(Dice(self.seed, self.n), self.n)
        if fields is None:
            return None, None
        return make_op(ctx, fields), Drawn(self.seed, self.make, self.n + 1)


class Repeat(Generator):
    """Asks the same generator each time without advancing it, forever or n times."""

    __slots__ = ("generator", "n")

    def __init__(self, generator: Any, n: int = -1) -> None:
        self.generator, self.n = lift(generator), n

    def op(self, ctx: Context) -> Answer:
        if self.n == 0:
            return None, None
        op, _ = self.generator.op(ctx)
        if op is None or op is PENDING:
            return op, (self if op is PENDING else None)
        return op, (self if self.n < 0 else Repeat(self.generator, self.n - 1))

    def update(self, ctx: Context, event: Op) -> Generator:
        updated = self.generator.update(ctx, event)
        return self if updated is self.generator else Repeat(updated, self.n)


EXHAUSTED = Chain(None, ().__getitem__)


def lift(thing: Any) -> Generator:
    """Convert a Python object into a generator, by the rules at the top of this file."""
    if isinstance(thing, Generator):
        return thing
    if thing is None:
        return EXHAUSTED
    if isinstance(thing, Mapping):
        return Once(thing)
    if callable(thing):
        parameter_count = len(inspect.signature(thing).parameters)
        return Fn(thing if parameter_count else lambda _: thing())
    if isinstance(thing, list | tuple):
        return Chain(None, tuple(thing).__getitem__)
    if isinstance(thing, Iterable) and not isinstance(thing, str | bytes):
        return Chain(None, CachedIterator(thing).element_at)
    raise TypeError(f"{thing!r} is not a generator: give a mapping, a function, an iterable or a generator")
