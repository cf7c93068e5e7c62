"""Simulated systems for the models that are checked for linearizability or a weaker order (bench/realistic_histories.py runs them)."""

from __future__ import annotations

import random
from bisect import insort
from collections import defaultdict
from collections.abc import Callable
from typing import Any

from realistic_histories import KEYS_AT_ONCE, REFUSED, TRUTHFUL, Request, System

PERMITS = 3


class Keys(System):
    """Independent systems, a few at a time, each of which is retired after `lifetime` operations."""

    def __init__(self, make: Callable[[], System], lifetime: int = 200) -> None:
        self.systems, self.lifetime, self.used = defaultdict[str, System](make), lifetime, [0] * KEYS_AT_ONCE

    def draw(self, rng: random.Random, process: int) -> Request:
        group = process % KEYS_AT_ONCE
        key = f"key-{self.used[group] // self.lifetime * KEYS_AT_ONCE + group}"
        self.used[group] += 1
        f, value = self.systems[key].draw(rng, process)
        return f, {"key": key, "value": value}

    def apply(self, f: str, value: Any, process: int) -> Any:
        answer = self.systems[value["key"]].apply(f, value["value"], process)
        return answer if answer is REFUSED else {"key": value["key"], "value": answer}

    def falsify(self, f: str, answer: Any, process: int) -> Any:
        falsified = self.systems[answer["key"]].falsify(f, answer["value"], process)
        return falsified if falsified is TRUTHFUL else {"key": answer["key"], "value": falsified}


class Numbering(System):
    """A system whose clients never write a value twice."""

    last_number = 0

    def draw_number(self) -> int:
        self.last_number += 1
        return self.last_number


class Register(Numbering):
    """The false answer misses the process's own write, which every model forbids."""

    def __init__(self) -> None:
        self.value, self.writers = None, set[int]()

    def draw(self, rng: random.Random, process: int) -> Request:
        return ("write", self.draw_number()) if rng.random() < 0.4 else ("read", None)

    def apply(self, f: str, value: Any, process: int) -> Any:
        if f == "write":
            self.value = value
            self.writers.add(process)
        return self.value

    def falsify(self, f: str, answer: Any, process: int) -> Any:
        return None if f == "read" and process in self.writers and self.last_number > 40 else TRUTHFUL


class VersionedRegister(System):
    """etcd's register. The false answer is a read of the first version."""

    def __init__(self) -> None:
        self.versions: list[int] = []

    def draw(self, rng: random.Random, process: int) -> Request:
        f = rng.choice(("read", "write", "cas"))
        return f, [None, {"read": None, "write": rng.randrange(5), "cas": [rng.randrange(5), rng.randrange(5)]}[f]]

    def apply(self, f: str, value: Any, process: int) -> Any:
        if f == "read":
            return [len(self.versions), self.versions[-1]] if self.versions else [None, None]
        if f == "cas" and self.versions[-1:] != value[1][:1]:
            return REFUSED
        self.versions.append(value[1][1] if f == "cas" else value[1])
        return [len(self.versions), value[1]]

    def falsify(self, f: str, answer: Any, process: int) -> Any:
        return [1, self.versions[0]] if f == "read" and len(self.versions) > 20 else TRUTHFUL


class Container(Numbering):
    """A container of unique numbers. The false answer delivers an element again."""

    def __init__(self, puts: tuple[str, ...], takes: tuple[str, ...]) -> None:
        self.puts, self.takes, self.items, self.taken = puts, takes, list[int](), list[int]()

    def draw(self, rng: random.Random, process: int) -> Request:
        if rng.random() < 0.5:
            return rng.choice(self.takes), None
        return rng.choice(self.puts), rng.randrange(1000) * 10**7 + self.draw_number()

    def apply(self, f: str, value: Any, process: int) -> Any:
        if f == "insert":
            insort(self.items, value)
        elif f in self.puts:
            self.items.insert(0 if f == "push_front" else len(self.items), value)
        elif self.items:
            self.taken.append(value := self.items.pop(0 if f in ("dequeue", "pop_front") else -1))
        return value

    def falsify(self, f: str, answer: Any, process: int) -> Any:
        return self.taken[-20] if f in self.takes and len(self.taken) >= 20 else TRUTHFUL


class SetObject(System):
    """A set of twenty possible elements. The false answer finds another."""

    def __init__(self) -> None:
        self.elements: set[int] = set()

    def draw(self, rng: random.Random, process: int) -> Request:
        f = rng.choice(("add", "remove", "contains"))
        return f, rng.randrange(21 if f == "contains" else 20)

    def apply(self, f: str, value: Any, process: int) -> Any:
        is_present = value in self.elements
        if f == "add":
            self.elements.add(value)
        elif f == "remove":
            self.elements.discard(value)
        return [value, not is_present if f == "add" else is_present]

    def falsify(self, f: str, answer: Any, process: int) -> Any:
        return [20, True] if answer[0] == 20 else TRUTHFUL


class Counter(System):
    """The false answer is half of the count."""

    def __init__(self) -> None:
        self.count = 0

    def draw(self, rng: random.Random, process: int) -> Request:
        return ("add", rng.randint(1, 5)) if rng.random() < 0.6 else ("read", None)

    def apply(self, f: str, value: Any, process: int) -> Any:
        self.count += value or 0
        return value or self.count

    def falsify(self, f: str, answer: Any, process: int) -> Any:
        return answer // 2 if f == "read" and answer > 150 else TRUTHFUL


class Lock(Numbering):
    """A mutex, whose grants have tokens if it `is_fenced`. The false answer grants it to a second process."""

    def __init__(self, is_fenced: bool = False) -> None:
        self.is_fenced = is_fenced
        self.holder: int | None = None

    def draw(self, rng: random.Random, process: int) -> Request:
        return "release" if self.holder == process else "acquire", None

    def apply(self, f: str, value: Any, process: int) -> Any:
        if f == "release":
            self.holder = None
            return None
        if self.holder is not None:
            return False
        self.holder = process
        token = self.draw_number()
        return token if self.is_fenced else True

    def falsify(self, f: str, answer: Any, process: int) -> Any:
        if answer is not False or self.last_number > 3:  # later, a process that timed out may hold it for good
            return TRUTHFUL
        return self.last_number if self.is_fenced else True


class Lease(Numbering):
    """A lock that anyone may take over. The false answer is the first number again."""

    def __init__(self) -> None:
        self.holder: int | None = None

    def draw(self, rng: random.Random, process: int) -> Request:
        return rng.choice(("use", "use", "holds", "release") if self.holder == process else ("acquire", "holds", "holds")), None

    def apply(self, f: str, value: Any, process: int) -> Any:
        if f == "acquire":
            self.holder = process
        if self.holder != process:
            return False if f == "holds" else REFUSED
        if f == "release":
            self.holder = None
        return self.draw_number() if f == "use" else True

    def falsify(self, f: str, answer: Any, process: int) -> Any:
        return 0 if f == "use" and answer > 4 else TRUTHFUL


class Semaphore(System):
    """The false answer grants more permits than there are."""

    def __init__(self) -> None:
        self.holders, self.refused = set[int](), 0

    def draw(self, rng: random.Random, process: int) -> Request:
        if process in self.holders:
            return "release", 1
        return "acquire", 1 if rng.random() < 0.98 else 10 * PERMITS

    def apply(self, f: str, value: Any, process: int) -> Any:
        if f == "release":
            self.holders.discard(process)
        elif len(self.holders) + value <= PERMITS:
            self.holders.add(process)
        else:
            self.refused = value
            return False
        return value

    def falsify(self, f: str, answer: Any, process: int) -> Any:
        return self.refused if answer is False and self.refused > PERMITS else TRUTHFUL


class RegisterTransactions(Numbering):
    """Transactions on ten registers at a time, which are retired after `lifetime` transactions.

    The false answer is a read-only transaction that sees only one of another's writes.
    """

    failures = 0.05

    def __init__(self, lifetime: int = 300) -> None:
        self.lifetime, self.drawn, self.store, self.writers = lifetime, 0, dict[int, int](), dict[int, Any]()

    def draw(self, rng: random.Random, process: int) -> Request:
        self.drawn += 1
        first = self.drawn // self.lifetime * 10
        keys = rng.sample(range(first, first + 10), rng.randint(1, 4))
        return "txn", [["r", key, None] if rng.random() < 0.6 else ["w", key, self.draw_number()] for key in keys]

    def apply(self, f: str, value: Any, process: int) -> Any:
        for action, key, number in value:
            if action == "w":
                self.store[key], self.writers[key] = number, value
        return [[action, key, self.store.get(key)] for action, key, _ in value]

    def falsify(self, f: str, answer: Any, process: int) -> Any:
        writers = [self.writers.get(key) for _, key, _ in answer]
        is_suitable = all(mop[0] == "r" for mop in answer) and writers[0] is not None and writers[0] in writers[1:]
        return [["r", answer[0][1], None], *answer[1:]] if is_suitable else TRUTHFUL
