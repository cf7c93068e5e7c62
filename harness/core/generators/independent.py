"""Independent keys: one generator per key, with several keys active at a time.

Linearizability is checked per key. Short histories with few processes keep that check cheap, and many keys at once keep the load up.

Client threads form groups of n: threads 0..n-1 are the first group, and so on. A group works on one key until that key's generator is
exhausted, then takes the next unused key. Values are wrapped as {"key": key, "value": value}.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from typing import Any

from splitbrain.harness.core.generators.basic import EXHAUSTED, LOG, SLEEP, lift
from splitbrain.harness.core.generators.core import PENDING, Answer, Context, Generator, Thread
from splitbrain.harness.core.generators.rng import mix64
from splitbrain.harness.core.op import Op

Key = Hashable
KeyOf = Callable[[int], Any]  # the n-th key, or None when there are no more
GeneratorOfKey = Callable[[Any], Any]  # the generator of a key


def _unwrap_key(event: Op) -> Op:
    """Return the event with its value unwrapped, as the key's own generator expects it."""
    return Op(event.index, event.time, event.process, event.type, event.f, event.value.get("value"), event.error, event.node, event.ext)


class Sequential(Generator):
    """Runs one key after the other on all threads.

    `key_of(n)` returns the n-th key, and `of_key(key)` its generator. `n` counts the keys used so far; `key` and `child` are the current
    key and its generator.
    """

    __slots__ = ("child", "key", "key_of", "n", "of_key")

    def __init__(self, key_of: KeyOf, of_key: GeneratorOfKey, n: int = 0, key: Any = None, child: Generator | None = None) -> None:
        self.key_of, self.of_key, self.n, self.key, self.child = key_of, of_key, n, key, child

    def op(self, ctx: Context) -> Answer:
        n, key, child = self.n, self.key, self.child
        while True:
            if child is not None:
                op, successor = child.op(ctx)
                if op is PENDING:
                    return PENDING, Sequential(self.key_of, self.of_key, n, key, child)
                if op is not None:
                    if op.type not in (SLEEP, LOG):
                        op.value = {"key": key, "value": op.value}
                    return op, Sequential(self.key_of, self.of_key, n, key, successor)
            key = self.key_of(n)
            if key is None:
                return None, None
            n, child = n + 1, lift(self.of_key(key))

    def update(self, ctx: Context, event: Op) -> Generator:
        if self.child is None or not (isinstance(event.value, dict) and event.value.get("key") == self.key):
            return self
        updated = self.child.update(ctx, _unwrap_key(event))
        return self if updated is self.child else Sequential(self.key_of, self.of_key, self.n, self.key, updated)


class Group:
    """A group of threads, its current key, and that key's generator (`child`).

    `answer` caches the result of `child.op`. It is valid until the group's next event, and only while `ctx.idled` equals `idled`.
    """

    __slots__ = ("answer", "child", "idled", "key", "threads")

    def __init__(self, threads: frozenset[Thread], key: Any, child: Generator | None, answer: Answer | None = None, idled: int = 0) -> None:
        self.threads, self.key, self.child, self.answer, self.idled = threads, key, child, answer, idled


class Concurrent(Generator):
    """Runs several keys at once, each on a group of `per_key` threads.

    `key_of`, `of_key` and `n` are as in Sequential. `of_thread` maps a thread to the index of its group, and `turn` counts the ops so far,
    to seed the tie-breaking. Each group's answer is cached until its next event, since asking all groups for each op is expensive.
    """

    __slots__ = ("groups", "key_of", "n", "of_key", "of_thread", "per_key", "turn")

    def __init__(
        self,
        per_key: int,
        key_of: KeyOf,
        of_key: GeneratorOfKey,
        n: int = 0,
        groups: tuple[Group, ...] = (),
        of_thread: Any = None,
        turn: int = 0,
    ) -> None:
        self.per_key, self.key_of, self.of_key, self.n, self.groups = per_key, key_of, of_key, n, groups
        self.of_thread: dict[Thread, int] = of_thread
        self.turn = turn

    def _create_groups(self, ctx: Context) -> None:
        """Split the client threads into groups, and give each its first key."""
        threads = sorted(t for t in ctx.threads if isinstance(t, int))
        assert len(threads) % self.per_key == 0, f"{len(threads)} threads cannot be split into groups of {self.per_key}"
        groups, n = [], 0
        for start in range(0, len(threads), self.per_key):
            key = self.key_of(n)
            n += key is not None
            groups.append(Group(frozenset(threads[start : start + self.per_key]), key, None if key is None else lift(self.of_key(key))))
        self.groups, self.n = tuple(groups), n  # fixed at the first call, and the same for every caller
        self.of_thread = {thread: i for i, group in enumerate(groups) for thread in group.threads}

    def op(self, ctx: Context) -> Answer:
        if not self.groups:
            self._create_groups(ctx)
        n, best_index, tie_count = self.n, -1, 0
        groups: list[Group] | None = None  # a copy of self.groups, made when the first group changes
        best: Any = None  # the earliest op; `pick_soonest` is inlined, since this loop dominates the cost of keyed loads
        for i, group in enumerate(self.groups):
            if group.child is None:
                continue
            answer = group.answer
            if answer is None or group.idled != ctx.idled:
                answer, group, n = self._ask_group(ctx, group, n)
                if groups is None:
                    groups = list(self.groups)
                groups[i] = group
            op = answer[0]
            if op is None or op is PENDING:
                continue
            if best is None or op.time < best.time:
                best, best_index, tie_count = op, i, 1
            elif op.time == best.time:
                tie_count += 1
                # Reservoir sampling: the k-th of several simultaneous ops replaces the choice with probability 1/k.
                if mix64(self.turn * 31 + op.time + tie_count) % tie_count == 0:
                    best, best_index = op, i
        current_groups = self.groups if groups is None else tuple(groups)
        if best is None:
            has_keys_left = any(group.child is not None for group in current_groups)
            return (PENDING, self._with(current_groups, n, 0)) if has_keys_left else (None, None)
        # Advance only the winning group, which drops its cached answer. The others keep theirs.
        group = current_groups[best_index]
        assert group.answer is not None
        successor = group.answer[1]
        new_groups = (
            *current_groups[:best_index],
            Group(group.threads, group.key, successor if successor is not None else EXHAUSTED),
            *current_groups[best_index + 1 :],
        )
        time = best.time if best.time > ctx.time else ctx.time  # a copy, since the answer stays cached if this op is not taken
        value = best.value if best.type in (SLEEP, LOG) else {"key": group.key, "value": best.value}
        return Op(-1, time, best.process, best.type, best.f, value, None, best.node, best.ext), self._with(new_groups, n, 1)

    def _ask_group(self, ctx: Context, group: Group, n: int) -> tuple[Answer, Group, int]:
        """Ask a group's generator for an op, moving on to new keys while it is exhausted.

        Return its answer, the updated group, and the number of keys used so far.
        """
        child, key = group.child, group.key
        group_ctx = ctx.only(group.threads)
        while child is not None:
            op, successor = child.op(group_ctx)
            if op is not None:
                answer = (op, successor)
                # Do not cache PENDING while a thread is free: the answer may then change without any event in this group.
                return answer, Group(group.threads, key, child, None if op is PENDING and group_ctx.free else answer, ctx.idled), n
            key = self.key_of(n)
            if key is None:
                child = None
            else:
                n, child = n + 1, lift(self.of_key(key))
        return (None, None), Group(group.threads, None, None), n

    def _with(self, groups: tuple[Group, ...], n: int, turn_increment: int) -> Concurrent:
        return Concurrent(self.per_key, self.key_of, self.of_key, n, groups, self.of_thread, self.turn + turn_increment)

    def update(self, ctx: Context, event: Op) -> Generator:
        i = self.of_thread.get(ctx.thread_of(event)) if self.groups else None
        if i is None:
            return self
        group = self.groups[i]
        if group.child is None:
            return self
        child = group.child
        if isinstance(event.value, dict) and event.value.get("key") == group.key:
            child = child.update(ctx.only(group.threads), _unwrap_key(event))
        new_groups = (*self.groups[:i], Group(group.threads, group.key, child), *self.groups[i + 1 :])
        return self._with(new_groups, self.n, 0)


def sequential_keys(key_of: KeyOf, of_key: GeneratorOfKey) -> Generator:
    """Run one key after the other. key_of(n) returns the n-th key (None to end), and of_key(key) its generator."""
    return Sequential(key_of, of_key)


def concurrent_keys(per_key: int, key_of: KeyOf, of_key: GeneratorOfKey) -> Generator:
    """Run several keys at once, each on `per_key` client threads. The number of client threads must be a multiple of that."""
    return Concurrent(per_key, key_of, of_key)
