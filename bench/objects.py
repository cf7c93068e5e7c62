"""Generates large histories of one register, queue, stack, set or priority queue, with concurrent clients and unique values."""

from __future__ import annotations

import heapq
import json
import random
from collections import deque
from collections.abc import Iterator
from pathlib import Path
from typing import Any

LINE = '{"index":%d,"time":%d,"process":%d,"type":"%s","f":"%s","value":%s,"error":null,"node":"n%d","ext":null}\n'
FUNCTIONS = {
    "queue": ("enqueue", "dequeue"),
    "stack": ("push", "pop"),
    "set-object": ("add", "remove"),
    "priority-queue": ("insert", "poll"),
}


class SequentialObject:
    """The sequential object on which the operations take effect."""

    def __init__(self, name: str, rng: random.Random) -> None:
        self.name, self.rng, self.count = name, rng, 0
        self.items: deque[int] = deque()
        self.heap: list[int] = []
        self.current: int | None = None

    def new_value(self) -> int:
        """Return a value that has not been used before."""
        self.count += 1
        return self.rng.randrange(1 << 40) * 1000 + self.count % 1000 if self.name == "priority-queue" else self.count

    def add(self, value: int) -> None:
        if self.name == "priority-queue":
            heapq.heappush(self.heap, -value)
        else:
            self.items.append(value)

    def remove(self) -> int | None:
        if self.name == "priority-queue":
            return -heapq.heappop(self.heap) if self.heap else None
        if not self.items:
            return None
        return self.items.pop() if self.name == "stack" else self.items.popleft()


def generate_operations(name: str, count: int, clients: int, seed: int) -> Iterator[tuple[int, str, str, Any]]:
    """Yield (process, type, f, value) in order. Each operation takes effect at a moment between its invocation and its completion."""
    rng = random.Random(f"{name} {clients} {seed}")
    state = SequentialObject(name, rng)
    open_: list[tuple[str, Any, bool] | None] = [None] * clients
    started = live = 0
    while started < count or live:
        client = rng.randrange(clients)
        running = open_[client]
        if running is None:
            if started == count:
                continue
            started, live = started + 1, live + 1
            f, value = _sample_operation(state)
            yield client, "invoke", f, value
            open_[client] = (f, value, False)
        elif not running[2]:
            open_[client] = (running[0], _execute(state, *running[:2]), True)
        else:
            yield client, "ok", running[0], running[1]
            open_[client], live = None, live - 1


def _sample_operation(state: SequentialObject) -> tuple[str, Any]:
    if state.name == "register":
        return ("write", state.new_value()) if state.rng.random() < 0.5 else ("read", None)
    add, remove = FUNCTIONS[state.name]
    if state.name == "set-object" and state.items and state.rng.random() < 0.5:
        return remove, state.items.popleft()
    return (remove, None) if state.name != "set-object" and state.rng.random() < 0.5 else (add, state.new_value())


def _execute(state: SequentialObject, f: str, value: Any) -> Any:
    if state.name == "register":
        state.current = value if f == "write" else state.current
        return state.current
    add, _ = FUNCTIONS[state.name]
    if f == add:
        state.add(value)
    if state.name == "set-object":
        return [value, True]
    return value if f == add else state.remove()


def make_conflict(name: str) -> list[tuple[str, Any, Any]]:
    """Return (f, argument, result) of operations that are not linearizable, whatever else the object holds. They use their own values."""
    low, middle, high = -3, -2, -1
    if name == "register":
        return [("write", low, low), ("write", high, high), ("read", None, low)]
    add, remove = FUNCTIONS[name]
    if name == "set-object":
        return [(add, low, [low, True]), (remove, low, [low, True]), (remove, low, [low, True])]
    return [(add, low, low), (add, middle, middle), (add, high, high), (remove, None, middle), (remove, None, low), (remove, None, high)]


def write_history(path: Path, name: str, count: int, clients: int, wrong: bool, seed: int = 1) -> None:
    """Write a history in our format. With `wrong`, a conflict is planted halfway."""
    index = 0
    with path.open("w", buffering=1 << 20) as file:
        file.write('{"splitbrain":1}\n')
        for process, type_, f, value in generate_operations(name, count, clients, seed):
            if wrong and index >= count:
                for planted, argument, result in make_conflict(name):
                    for kind, what in (("invoke", argument), ("ok", result)):
                        file.write(LINE % (index, index * 1000, clients, kind, planted, json.dumps(what, separators=(",", ":")), 0))
                        index += 1
                wrong = False
            file.write(LINE % (index, index * 1000, process, type_, f, json.dumps(value, separators=(",", ":")), process % 3))
            index += 1
