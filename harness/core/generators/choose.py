"""Combinators that choose between children: by earliest op, at random, or in turn.

When several generators run concurrently, the soonest op wins. An exhausted child loses to anything, PENDING loses to an op, and of two ops
the earlier wins. Ties are broken at random in proportion to weights, and the winner gets the sum of both weights, so that pairwise
comparison chooses uniformly among n children. Otherwise the first child would starve the others.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from splitbrain.harness.core.generators.basic import lift
from splitbrain.harness.core.generators.core import PENDING, Answer, Context, Generator
from splitbrain.harness.core.generators.rng import mix64
from splitbrain.harness.core.op import Op


class Candidate:
    """A child's op in a comparison. `tag` tells the caller which child it came from; `weight` and `seed` break ties."""

    __slots__ = ("op", "seed", "tag", "weight")

    def __init__(self, op: Any, tag: Any, weight: int = 1, seed: int = 0) -> None:
        self.op, self.tag, self.weight, self.seed = op, tag, weight, seed


def pick_soonest(a: Candidate | None, b: Candidate) -> Candidate:
    """Return the candidate that wins by the rule at the top of this file."""
    if a is None or a.op is None:
        return b
    if b.op is None:
        return a
    if a.op is PENDING:
        return b
    if b.op is PENDING:
        return a
    if a.op.time != b.op.time:
        return a if a.op.time < b.op.time else b
    total = a.weight + b.weight
    winner = a if mix64(b.seed * 31 + a.op.time + total) % total < a.weight else b
    return Candidate(winner.op, winner.tag, total, b.seed)


class AnyOf(Generator):
    """Asks all children, takes the soonest op, and advances only that child. Updates go to all.

    It ends when all children have ended, or with `shortest` when one has.

    `turn` counts the ops so far, and seeds the tie-breaking.
    """

    __slots__ = ("children", "shortest", "turn")

    def __init__(self, children: tuple[Generator, ...], shortest: bool = False, turn: int = 0) -> None:
        self.children, self.shortest, self.turn = children, shortest, turn

    def op(self, ctx: Context) -> Answer:
        best: Candidate | None = None
        for i, child in enumerate(self.children):
            op, successor = child.op(ctx)
            if op is None and self.shortest:
                return None, None
            best = pick_soonest(best, Candidate(op, (i, successor), 1, self.turn))
        if best is None or best.op is None:
            return None, None
        if best.op is PENDING:
            return PENDING, self
        i, successor = best.tag
        # Keep the ended child as an exhausted generator, so that the next call ends the whole.
        if successor is None and self.shortest:
            successor = lift(None)
        rest = (successor,) if successor is not None else ()
        return best.op, AnyOf((*self.children[:i], *rest, *self.children[i + 1 :]), self.shortest, self.turn + 1)

    def update(self, ctx: Context, event: Op) -> Generator:
        updated = tuple([child.update(ctx, event) for child in self.children])
        unchanged = all(a is b for a, b in zip(updated, self.children, strict=True))
        return self if unchanged else AnyOf(updated, self.shortest, self.turn)


def any_of(*children: Any) -> Generator:
    """Run the children concurrently, always taking the soonest op, until all have ended."""
    return AnyOf(tuple(map(lift, children)))


def shortest_any(*children: Any) -> Generator:
    """Run the children concurrently, always taking the soonest op, until one has ended."""
    return AnyOf(tuple(map(lift, children)), shortest=True)


class Mix(Generator):
    """Samples a child by weight for each op. If that one is PENDING the others are tried. Exhausted children are removed."""

    __slots__ = ("children", "seed", "weights")

    def __init__(self, children: tuple[Generator, ...], weights: tuple[int, ...], seed: int) -> None:
        self.children, self.weights, self.seed = children, weights, seed

    def op(self, ctx: Context) -> Answer:
        order = self._order()
        pending = False
        exhausted: set[int] = set()
        for i in order:
            op, successor = self.children[i].op(ctx)
            if op is None:
                exhausted.add(i)
            elif op is PENDING:
                pending = True
            else:
                return op, self._successor(exhausted, i, successor)
        return (PENDING, self) if pending else (None, None)

    def _order(self) -> list[int]:
        """Return the indexes of the children to try: the sampled one first, then the others in rotation."""
        n = len(self.children)
        if n == 0:
            return []
        # Sample a point in the total weight, and find the child whose share contains it.
        sample = mix64(self.seed) % sum(self.weights)
        first = 0
        while sample >= self.weights[first]:
            sample -= self.weights[first]
            first += 1
        return [(first + k) % n for k in range(n)]

    def _successor(self, exhausted: set[int], chosen: int, successor: Generator | None) -> Generator:
        """Return the next Mix: child `chosen` is replaced by `successor`, and exhausted children are removed."""
        if not exhausted and successor is not None:
            children = (*self.children[:chosen], successor, *self.children[chosen + 1 :])
            return Mix(children, self.weights, self.seed + 1)
        remaining = [
            (successor if i == chosen else child, weight)
            for i, (child, weight) in enumerate(zip(self.children, self.weights, strict=True))
            if i not in exhausted
        ]
        remaining = [(child, weight) for child, weight in remaining if child is not None]
        return Mix(tuple(child for child, _ in remaining), tuple(weight for _, weight in remaining), self.seed + 1)  # type: ignore[misc]

    def update(self, ctx: Context, event: Op) -> Generator:
        updated = tuple([child.update(ctx, event) for child in self.children])
        unchanged = all(a is b for a, b in zip(updated, self.children, strict=True))
        return self if unchanged else Mix(updated, self.weights, self.seed)


def mix(*children: Any, seed: int = 0) -> Generator:
    """Take each op from a child chosen uniformly at random."""
    return Mix(tuple(map(lift, children)), (1,) * len(children), seed << 20)


def weighted(*pairs: tuple[int, Any], seed: int = 0) -> Generator:
    """Mix children with weights: weighted((3, reads), (1, writes))."""
    return Mix(tuple(lift(child) for _, child in pairs), tuple(weight for weight, _ in pairs), seed << 20)


class FlipFlop(Generator):
    """Takes one op from each child in turn: a, b, a, b, ... Ends when the child whose turn it is is exhausted.

    `due` is the index of that child.
    """

    __slots__ = ("children", "due")

    def __init__(self, children: tuple[Generator | None, ...], due: int = 0) -> None:
        self.children, self.due = children, due

    def op(self, ctx: Context) -> Answer:
        child = self.children[self.due]
        if child is None:
            return None, None
        op, successor = child.op(ctx)
        if op is None or op is PENDING:
            return op, (self if op is PENDING else None)
        children = (*self.children[: self.due], successor, *self.children[self.due + 1 :])
        return op, FlipFlop(children, (self.due + 1) % len(children))

    def update(self, ctx: Context, event: Op) -> Generator:
        updated = tuple([None if child is None else child.update(ctx, event) for child in self.children])
        unchanged = all(a is b for a, b in zip(updated, self.children, strict=True))
        return self if unchanged else FlipFlop(updated, self.due)


def flip_flop(*children: Any) -> Generator:
    """Take one op from each child in turn."""
    return FlipFlop(tuple(map(lift, children)))


class Mapped(Generator):
    """Applies a function to each op. PENDING, exhaustion and updates pass through unchanged."""

    __slots__ = ("change", "child")

    def __init__(self, change: Callable[[Op], Op], child: Any) -> None:
        self.change, self.child = change, lift(child)

    def op(self, ctx: Context) -> Answer:
        op, successor = self.child.op(ctx)
        wrapped = None if successor is None else Mapped(self.change, successor)
        return (op if op is None or op is PENDING else self.change(op)), wrapped

    def update(self, ctx: Context, event: Op) -> Generator:
        updated = self.child.update(ctx, event)
        return self if updated is self.child else Mapped(self.change, updated)


def map_ops(change: Callable[[Op], Op], child: Any) -> Generator:
    """Apply `change` to each op of the child."""
    return Mapped(change, child)


def f_map(names: Mapping[str, str], child: Any) -> Generator:
    """Rename the `f` of the child's ops according to `names`."""

    def rename(op: Op) -> Op:
        op.f = names.get(op.f, op.f)
        return op

    return Mapped(rename, child)
