"""Histories shaped like real runs under faults, for bench/peers.py and bench/sizes.py.

The lines are as `json.dumps` writes them, with nodes, errors, a nemesis and string keys. Timeouts come in bursts while a partition lasts.
Half of these operations take effect, some only after the client gave up, and the client's process number then grows, as in Jepsen. A
history is valid by construction. Its invalid twin differs only in the answers that the system has falsified.
"""

from __future__ import annotations

import json
import random
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

KEYS_AT_ONCE, OPS_PER_KEY = 4, 120
APPENDS_PER_KEY = 32
NODES = 5
FAULT_PERIOD_OPS = 2000  # a partition lasts for half of these
HEALTHY_TIMEOUTS = 0.005
ERRORS = {"fail": ', "error": "conflict"', "info": ', "error": "timeout"'}
REFUSED, TRUTHFUL = object(), object()
Request = tuple[str, Any]  # f, value


class WithExt(NamedTuple):
    """An answer that also has extra data, such as a revision."""

    value: Any
    ext: dict[str, Any]


class System(ABC):
    """A correct system that executes one operation at a time, and what its clients ask of it."""

    failures = 0.02

    @abstractmethod
    def draw(self, rng: random.Random, process: int) -> Request:
        """Return the next operation of a process."""

    @abstractmethod
    def apply(self, f: str, value: Any, process: int) -> Any:
        """Execute an operation, and return its answer, or REFUSED if it fails."""

    @abstractmethod
    def falsify(self, f: str, answer: Any, process: int) -> Any:
        """Return an impossible answer to the operation that was just executed, or TRUTHFUL if it does not lend itself to one."""

    def falsify_refusal(self, f: str, value: Any) -> Any:
        """Return an impossible answer to the operation that was just refused, or TRUTHFUL."""
        return TRUTHFUL

    def list_final_requests(self) -> Iterable[Request]:
        """Return what is asked after the load, each of the next node."""
        return ()


class CasRegisters(System):
    """Registers with reads, writes and compare-and-set of five values or, if `unique`, of values that are written once."""

    def __init__(self, unique: bool = False) -> None:
        self.unique, self.store, self.versions, self.written = unique, dict[str, str](), dict[str, int](), 0
        self.keys, self.used = list(range(KEYS_AT_ONCE)), [0] * KEYS_AT_ONCE

    def _draw_value(self, rng: random.Random) -> str:
        self.written += 1
        return f"value-{self.written}" if self.unique else f"v{rng.randrange(5)}"

    def draw(self, rng: random.Random, process: int) -> Request:
        group = process % KEYS_AT_ONCE
        if self.used[group] >= OPS_PER_KEY:
            self.keys[group], self.used[group] = max(self.keys) + 1, 0
        self.used[group] += 1
        key, f = f"user:{self.keys[group]}", rng.choice(("read", "read", "write", "cas"))
        if f == "cas":
            return f, [key, [self.store.get(key, "none") if self.unique else self._draw_value(rng), self._draw_value(rng)]]
        return f, [key, self._draw_value(rng) if f == "write" else None]

    def apply(self, f: str, value: Any, process: int) -> Any:
        key, argument = value
        if f == "read":
            return [key, self.store.get(key)]
        if f == "cas" and self.store.get(key) != argument[0]:
            return REFUSED
        self.store[key], self.versions[key] = argument[1] if f == "cas" else argument, self.versions.get(key, 0) + 1
        return value

    def falsify(self, f: str, answer: Any, process: int) -> Any:
        return [answer[0], None] if f == "read" and self.versions.get(answer[0], 0) > 12 else TRUTHFUL


class AppendLists(System):
    """Transactions of one to four reads and appends on ten lists at a time, some of which are used far more than others."""

    failures = 0.10

    def __init__(self) -> None:
        self.store, self.keys, self.used = dict[str, list[int]](), list(range(10)), [0] * 10

    def draw(self, rng: random.Random, process: int) -> Request:
        mops: list[list[Any]] = []
        for _ in range(rng.randint(1, 4)):
            at = min(9, int(rng.expovariate(0.5)))
            if rng.random() < 0.5:
                mops.append(["r", f"cart:{self.keys[at]}", None])
                continue
            if self.used[at] >= APPENDS_PER_KEY:
                self.keys[at], self.used[at] = max(self.keys) + 1, 0
            self.used[at] += 1
            mops.append(["append", f"cart:{self.keys[at]}", self.used[at]])
        return "txn", mops

    def apply(self, f: str, value: Any, process: int) -> Any:
        done = []
        for action, key, element in value:
            if action == "append":
                self.store.setdefault(key, []).append(element)
            done.append([action, key, element if action == "append" else list(self.store.get(key, ())) or None])
        return done

    def falsify(self, f: str, answer: Any, process: int) -> Any:
        action, key, elements = answer[0]
        return [["r", key, elements[:1]]] if len(answer) == 1 and action == "r" and len(elements or ()) > 22 else TRUTHFUL


@dataclass(slots=True)
class _Call:
    """An operation in progress. `outcome` is empty until it has taken effect or been lost."""

    f: str
    value: Any
    process: int
    outcome: str = ""
    falsified: Any = TRUTHFUL


class Run:
    """A simulated run, in which the share `timeouts` of the operations has an unknown outcome."""

    def __init__(self, system: System, seed: int, clients: int, timeouts: float) -> None:
        self.system, self.rng, self.clients, self.timeouts = system, random.Random(seed), clients, timeouts
        self.index = self.now = 0
        self.is_partitioned = False
        self.late: list[_Call] = []

    def generate_lines(self, count: int, falsify_every: int) -> Iterator[tuple[str, str]]:
        """Yield each line of the valid history and of its twin, whose second half has a false answer in `falsify_every` operations."""
        rng, processes = self.rng, list(range(self.clients))
        calls: list[_Call | None] = [None] * self.clients
        started, running, falsify_after = 0, 0, count // 2
        # Each step moves one client on: it invokes, its operation takes effect, or it completes.
        while started < count or running:
            if self.late and rng.random() < 0.02:
                late = self.late.pop(0)
                self.system.apply(late.f, late.value, late.process)
            client = rng.randrange(self.clients)
            call = calls[client]
            if call is None and started < count:
                if self.is_partitioned != (started % FAULT_PERIOD_OPS >= FAULT_PERIOD_OPS // 2):
                    yield from self._switch_partition()
                started, running = started + 1, running + 1
                call = calls[client] = _Call(*self.system.draw(rng, processes[client]), processes[client])
                yield self._format_lines(call, "invoke")
            elif call is not None and not call.outcome:
                self._attempt(call, may_falsify=started > falsify_after)
                if call.falsified is not TRUTHFUL:
                    falsify_after += falsify_every
            elif call is not None:
                yield self._format_lines(call, call.outcome)
                if call.outcome == "info":
                    processes[client] += self.clients
                calls[client], running = None, running - 1
        for process, (f, value) in zip(processes, self.system.list_final_requests(), strict=False):
            call = _Call(f, value, process)
            yield self._format_lines(call, "invoke")
            self._execute(call, may_falsify=True)
            yield self._format_lines(call, call.outcome)

    def _switch_partition(self) -> Iterator[tuple[str, str]]:
        self.is_partitioned = not self.is_partitioned
        f = "start-partition" if self.is_partitioned else "stop-partition"
        for _ in range(2):
            line = f'{self._begin_line()}"process": "nemesis", "type": "info", "f": "{f}", "value": null}}\n'
            yield line, line

    def _attempt(self, call: _Call, may_falsify: bool) -> None:
        luck = self.rng.random()
        healthy_timeouts = min(HEALTHY_TIMEOUTS, self.timeouts)
        if luck < (2 * self.timeouts - healthy_timeouts if self.is_partitioned else healthy_timeouts):
            call.outcome, fate = "info", self.rng.random()
            if fate < 0.35:
                self.system.apply(call.f, call.value, call.process)
            elif fate < 0.5:
                self.late.append(call)
        elif luck > 1 - self.system.failures:
            call.outcome = "fail"
        else:
            self._execute(call, may_falsify)

    def _execute(self, call: _Call, may_falsify: bool) -> None:
        answer = self.system.apply(call.f, call.value, call.process)
        if answer is REFUSED:
            call.outcome = "fail"
            call.falsified = self.system.falsify_refusal(call.f, call.value) if may_falsify else TRUTHFUL
        else:
            call.outcome, call.value = "ok", answer
            call.falsified = self.system.falsify(call.f, answer, call.process) if may_falsify else TRUTHFUL

    def _begin_line(self) -> str:
        self.index, self.now = self.index + 1, self.now + self.rng.randrange(1000, 900_000)
        return f'{{"index": {self.index - 1}, "time": {self.now}, '

    def _format_lines(self, call: _Call, type_: str) -> tuple[str, str]:
        head = self._begin_line()
        line = head + self._format_rest(call, type_, call.value)
        return line, line if call.falsified is TRUTHFUL else head + self._format_rest(call, "ok", call.falsified)

    def _format_rest(self, call: _Call, type_: str, value: Any) -> str:
        text = f'{json.dumps(value.value)}, "ext": {json.dumps(value.ext)}' if type(value) is WithExt else json.dumps(value)
        more = f', "node": "n{call.process % self.clients % NODES + 1}"{ERRORS.get(type_, "")}'
        return f'"process": {call.process}, "type": "{type_}", "f": "{call.f}", "value": {text}{more}}}\n'


def write_run(path: Path, system: System, count: int, *, stale: bool, clients: int = 20, timeouts: float = 0.07) -> None:
    """Write `count` operations, of which the share `timeouts` has an unknown outcome. With `stale`, a read near the middle is stale."""
    pairs = Run(system, 7, clients, timeouts).generate_lines(count, falsify_every=count)
    with path.open("w", buffering=1 << 20) as file:
        file.writelines(twin if stale else line for line, twin in pairs)
