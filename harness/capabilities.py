"""Capabilities: the methods that workloads call, and targets' clients implement.

Why it exists  a workload names the capability that it needs, a target's client implements those that its system has; so every target works
               with every matching workload.
Relies on      each method may be async or blocking (blocking ones get a thread). It returns the result, or raises `Definite` (certainly
               no effect: the op completes `fail`), `Indefinite` (unknown: `info`), or an exception in the client's error table; every other
               exception is `info`. Retries of client libraries must be off.

Every method takes `ext`, the op's extra object (a level such as "ONE" or "QUORUM" goes there); a client can return one with `Result(value,
ext)`.

Two capabilities may have methods with the same name (`Set.add`, `Counter.add`). A client with both renames one of its methods, and declares
it: `capability_methods = {Counter: {"add": "increase"}}`.
"""

from __future__ import annotations

import inspect
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from typing import Any, ClassVar, NamedTuple, Protocol, TypeAlias, TypeVar, runtime_checkable

from splitbrain.harness.errors import UsageError

T = TypeVar("T")
Answer: TypeAlias = Awaitable[T] | T  # async or blocking
Ext = Mapping[str, Any] | None
MicroOp = Sequence[Any]  # ["append", k, v] | ["r", k, [...] | None] | ["w", k, v]


class Result(NamedTuple):
    """A result with an `ext` for the completion (a revision, a fencing token, a causal link)."""

    value: Any
    ext: Any = None


class ErrorTable(NamedTuple):
    """What each exception proves: types whose ops certainly had no effect. Everything else is `info`."""

    definite: tuple[type[BaseException], ...] = (ConnectionRefusedError,)


@runtime_checkable
class Client(Protocol):
    """One connection of one process to one node. `open` and `close` may be async or blocking; `close` never fails."""

    errors: ClassVar[ErrorTable]

    def open(self) -> Answer[None]: ...

    def close(self) -> Answer[None]: ...


@runtime_checkable
class Register(Protocol):
    """Keys that each hold one value; unwritten: None."""

    def read(self, key: str, ext: Ext = None) -> Answer[Any]: ...

    def write(self, key: str, value: Any, ext: Ext = None) -> Answer[Any]: ...


@runtime_checkable
class CasRegister(Register, Protocol):
    """A register with compare-and-set; False: the old value differed (the op completes `fail`)."""

    def cas(self, key: str, old: Any, new: Any, ext: Ext = None) -> Answer[bool]: ...


@runtime_checkable
class Transactions(Protocol):
    """Transactions of micro-ops; returns them with the results of reads filled in."""

    def txn(self, micro_ops: Sequence[MicroOp], ext: Ext = None) -> Answer[Any]: ...


@runtime_checkable
class RegisterTransactions(Protocol):
    """Transactions over registers: ["r", k, None] and ["w", k, v], returns them with the results of reads filled in (unwritten: None)."""

    def rw_txn(self, micro_ops: Sequence[MicroOp], ext: Ext = None) -> Answer[Any]: ...


class OpenTransaction(Protocol):
    """Inside `transaction(body)`: the body reads, decides and writes before the commit."""

    def get(self, key: str) -> Answer[Any]: ...

    def put(self, key: str, value: Any) -> Answer[None]: ...

    def append(self, key: str, value: Any) -> Answer[None]: ...


@runtime_checkable
class InteractiveTransactions(Protocol):
    """Open transactions: run `body(txn)`, commit, return its result; an abort raises Definite. txn has `get(key)` and
    `put(key, value)`; for lists also `append(key, value)`."""

    def transaction(self, body: Callable[[OpenTransaction], Answer[T]], ext: Ext = None) -> Answer[T]: ...


@runtime_checkable
class Bank(Protocol):
    """Accounts that begin with 0 and may be overdrawn. `transfer` reads two balances and writes both, in one transaction; `balances` reads
    all of them in one, and may omit accounts that were never used."""

    def transfer(self, source: str, target: str, amount: int, ext: Ext = None) -> Answer[Any]: ...

    def balances(self, accounts: Sequence[str], ext: Ext = None) -> Answer[Mapping[str, int]]: ...


@runtime_checkable
class PredicateInserts(Protocol):
    """Two tables of rows (id, key). In one transaction, look in both for rows with this key (by a query, not by id); if there are none,
    insert the row `row` into table 0 or 1. False: there was one."""

    def insert_if_none(self, key: str, table: int, row: int, ext: Ext = None) -> Answer[bool]: ...


@runtime_checkable
class Set(Protocol):
    """A set of unique elements, identified by `name`."""

    def add(self, name: str, element: Any, ext: Ext = None) -> Answer[Any]: ...

    def elements(self, name: str, ext: Ext = None) -> Answer[Sequence[Any]]: ...


@runtime_checkable
class RemovableSet(Set, Protocol):
    """A set whose elements can be removed."""

    def remove(self, name: str, element: Any, ext: Ext = None) -> Answer[Any]: ...


@runtime_checkable
class ElementSet(Protocol):
    """A set that is asked for single elements. `remove` says whether the element was there; None: it does not know."""

    def add(self, name: str, element: Any, ext: Ext = None) -> Answer[Any]: ...

    def remove(self, name: str, element: Any, ext: Ext = None) -> Answer[bool | None]: ...

    def contains(self, name: str, element: Any, ext: Ext = None) -> Answer[bool]: ...


@runtime_checkable
class Queue(Protocol):
    """A queue; `dequeue` returns None if it is empty; `drain` returns all remaining elements."""

    def enqueue(self, name: str, value: Any, ext: Ext = None) -> Answer[Any]: ...

    def dequeue(self, name: str, ext: Ext = None) -> Answer[Any]: ...

    def drain(self, name: str, ext: Ext = None) -> Answer[Sequence[Any]]: ...


@runtime_checkable
class AckQueue(Queue, Protocol):
    """A queue whose deliveries are acknowledged; `dequeue` returns Result(value, {"delivery": token}). Unacknowledged elements must be
    delivered again after the client's connection is closed: `drain` waits for that, and acknowledges what it returns. `ack` raises Definite
    for a delivery that is not this client's any more."""

    def ack(self, name: str, delivery: Any, ext: Ext = None) -> Answer[Any]: ...


@runtime_checkable
class Stack(Protocol):
    """A stack; `pop` returns None if it is empty."""

    def push(self, name: str, value: Any, ext: Ext = None) -> Answer[Any]: ...

    def pop(self, name: str, ext: Ext = None) -> Answer[Any]: ...


@runtime_checkable
class PriorityQueue(Protocol):
    """A queue of numbers whose largest comes first; `take_largest` returns None if it is empty."""

    def insert(self, name: str, value: int, ext: Ext = None) -> Answer[Any]: ...

    def take_largest(self, name: str, ext: Ext = None) -> Answer[int | None]: ...


@runtime_checkable
class Counter(Protocol):
    """A counter, from 0."""

    def add(self, name: str, amount: int, ext: Ext = None) -> Answer[Any]: ...

    def value(self, name: str, ext: Ext = None) -> Answer[int]: ...


@runtime_checkable
class Increments(Protocol):
    """A number that only grows, from 0. `increment` returns the new value; a timestamp of the database goes into Result(n, {"ts": t})."""

    def increment(self, name: str, ext: Ext = None) -> Answer[int]: ...

    def current(self, name: str, ext: Ext = None) -> Answer[int]: ...


@runtime_checkable
class Lock(Protocol):
    """A lock; `acquire` may give Result(True, {"token": fencing token}). `release` raises Definite if this client has lost
    it."""

    def acquire(self, name: str, ext: Ext = None) -> Answer[Any]: ...

    def release(self, name: str, ext: Ext = None) -> Answer[Any]: ...


@runtime_checkable
class LeasedLock(Lock, Protocol):
    """A lock that expires. `holds`: whether this client still has it, as far as it knows."""

    def holds(self, name: str, ext: Ext = None) -> Answer[bool]: ...


@runtime_checkable
class GuardedLock(LeasedLock, Protocol):
    """A lock that protects a number: `use` reads it, works, writes the next one, and returns that."""

    def use(self, name: str, ext: Ext = None) -> Answer[int]: ...


@runtime_checkable
class Log(Protocol):
    """Logs by topic. `send` returns the offset. `poll` continues at this client's position and returns {topic: [[offset, value], ...]}; {}
    means that there is nothing more, not that the request failed. `assign`: the topics that only this client reads; `subscribe`: those that
    it shares with a group, whose name is ext["group"]; after a rebalance, poll adds the changed topics: Result(.., {"rebalanced":
    [topic]}). `seek` with offset 0 goes to the beginning."""

    def send(self, topic: str, value: Any, ext: Ext = None) -> Answer[int]: ...

    def poll(self, ext: Ext = None) -> Answer[Mapping[str, Sequence[Sequence[Any]]]]: ...

    def assign(self, topics: Sequence[str], ext: Ext = None) -> Answer[Any]: ...

    def subscribe(self, topics: Sequence[str], ext: Ext = None) -> Answer[Any]: ...

    def seek(self, topic: str, offset: int, ext: Ext = None) -> Answer[Any]: ...


@runtime_checkable
class TransactionalLog(Log, Protocol):
    """A log with transactions of ["send", k, v] and ["poll"] micro-ops."""

    def log_txn(self, micro_ops: Sequence[MicroOp], ext: Ext = None) -> Answer[Any]: ...


@runtime_checkable
class Watch(Protocol):
    """An endless stream of changes below a prefix after a revision. Each item is an event {revision, key, kind: put | delete, value, prev?,
    create?}, a list of events delivered together, or {"progress": revision}: all events up to there were delivered. A blocking client
    returns an iterator that yields None about every tenth of a second between items. Raises Compacted if those changes are gone."""

    def watch(self, prefix: str, from_revision: int, ext: Ext = None) -> AsyncIterator[Any] | Iterator[Any]: ...


@runtime_checkable
class WatchedKeys(Watch, Protocol):
    """Keys that can be watched. `put` and `delete` return Result(None, {"revision": r}); r is None if nothing changed."""

    def put(self, key: str, value: Any, ext: Ext = None) -> Answer[Any]: ...

    def delete(self, key: str, ext: Ext = None) -> Answer[Any]: ...


@runtime_checkable
class UniqueIds(Protocol):
    """Unique ids."""

    def next_id(self, ext: Ext = None) -> Answer[Any]: ...


@runtime_checkable
class Echo(Protocol):
    """Sends back what it gets."""

    def echo(self, value: Any, ext: Ext = None) -> Answer[Any]: ...


@runtime_checkable
class Orders(Protocol):
    """A shop: an offer has so many units and closes at a time (seconds since 1970); an order takes one unit, and carries a text."""

    def offer(self, offer: str, units: int, closes: float, ext: Ext = None) -> Answer[Any]: ...

    def order(self, offer: str, order: str, ext: Ext = None) -> Answer[int]: ...

    def change(self, offer: str, order: str, text: Any, ext: Ext = None) -> Answer[Any]: ...

    def orders(self, offers: Sequence[str], ext: Ext = None) -> Answer[Mapping[str, Any]]: ...


@runtime_checkable
class Replica(Protocol):
    """The data of this node alone, without coordination: key -> value (JSON)."""

    def dump(self, prefix: str = "", ext: Ext = None) -> Answer[Mapping[str, Any]]: ...


@runtime_checkable
class ReplicatedRegister(Register, Replica, Protocol):
    """A register whose nodes can each return their own data."""


@runtime_checkable
class Directed(Protocol):
    """A node whose messages, background work and clock are controlled by commands (harness/run/steps.py), for directed runs.

    hold {ops, away}; deliver {requests, kind, to?, value?} -> how many; round {what, reach} -> {what it counted: times}; advance {seconds};
    settle {} -> {came: how many requests, unanswered: their numbers}. The node numbers client requests from 1, in order of arrival.
    """

    def direct(self, command: str, **fields: Any) -> Awaitable[Any]: ...


CAPABILITIES: Mapping[str, type] = {
    "Register": Register,
    "CasRegister": CasRegister,
    "Transactions": Transactions,
    "RegisterTransactions": RegisterTransactions,
    "InteractiveTransactions": InteractiveTransactions,
    "Bank": Bank,
    "PredicateInserts": PredicateInserts,
    "Set": Set,
    "RemovableSet": RemovableSet,
    "ElementSet": ElementSet,
    "Queue": Queue,
    "AckQueue": AckQueue,
    "Stack": Stack,
    "PriorityQueue": PriorityQueue,
    "Counter": Counter,
    "Increments": Increments,
    "Lock": Lock,
    "LeasedLock": LeasedLock,
    "GuardedLock": GuardedLock,
    "Log": Log,
    "TransactionalLog": TransactionalLog,
    "Watch": Watch,
    "WatchedKeys": WatchedKeys,
    "UniqueIds": UniqueIds,
    "Echo": Echo,
    "Orders": Orders,
    "Replica": Replica,
    "ReplicatedRegister": ReplicatedRegister,
}


def methods(capability: type) -> list[str]:
    """Names of a capability's methods."""
    return [name for name in dir(capability) if not name.startswith("_")]


def missing(client: type, capability: type) -> list[str]:
    """Methods of `capability` that the client class lacks; empty if it has the capability."""
    return [name for name in methods(capability) if not callable(getattr(client, own_name(client, capability, name), None))]


def own_name(client: type, capability: type, method: str) -> str:
    """The client class's name for a method of the capability. UsageError if it does not exist."""
    table = getattr(client, "capability_methods", {})
    named: Mapping[str, str] = next((table[base] for base in capability.__mro__ if method in table.get(base, ())), {})
    name = named.get(method, method)
    if method in named and not callable(getattr(client, name, None)):
        seen = f"{client.__name__}.capability_methods has {name!r} for {capability.__name__}.{method}, and there is no such method"
        raise UsageError(seen, way_out=f"name a method of {client.__name__}")
    for known, own in table.items():
        if unknown := sorted(own.keys() - set(methods(known))):
            seen = f"{client.__name__}.capability_methods names {unknown[0]!r}, which is not a method of {known.__name__}"
            raise UsageError(seen, way_out=f"its methods: {', '.join(methods(known))}")
    return name


def client_of(client: Any, capability: type) -> Any:
    """The client with its methods under the capability's names."""
    if not getattr(type(client), "capability_methods", None):
        return client
    return _Renamed(client, {name: own_name(type(client), capability, name) for name in methods(capability)})


class _Renamed:
    """A client with some methods renamed; everything else is passed through."""

    def __init__(self, client: Any, names: Mapping[str, str]) -> None:
        self._client, self._names = client, names

    def __getattr__(self, name: str) -> Any:
        return getattr(self._client, self._names.get(name, name))


def is_blocking(client: type) -> bool:
    """True for a client class without coroutines, whose calls run in threads."""
    return not any(inspect.iscoroutinefunction(method) for _, method in inspect.getmembers(client))
