"""Capabilities: the methods that workloads call and that the clients of targets implement.

A workload names the capability that it needs, and a target's client implements those that its system offers. So every target works with
every matching workload.

Each method may be async or blocking; blocking ones run in a thread. How a method ends decides how the operation completes:

    it returns                                                   ok
    it raises `Definite` or an exception in its `ErrorTable`     fail: the operation certainly had no effect
    it raises `Indefinite` or any other exception                info: the effect is unknown

Automatic retries in client libraries must be turned off.

Every method takes `ext`, the operation's extra data, such as a consistency level ("ONE", "QUORUM"). A client can attach extra data to the
completion by returning `Result(value, ext)`.

Two capabilities may have methods of the same name (`Set.add`, `Counter.add`). A client with both renames one of its methods and declares
that: `capability_methods = {Counter: {"add": "increase"}}`.
"""

from __future__ import annotations

import inspect
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from functools import cache
from typing import Any, ClassVar, NamedTuple, Protocol, TypeAlias, TypeVar, runtime_checkable

from splitbrain.harness.core.errors import UsageError

T = TypeVar("T")
Answer: TypeAlias = Awaitable[T] | T  # async or blocking
Ext = Mapping[str, Any] | None
MicroOp = Sequence[Any]  # ["append", k, v] | ["r", k, [...] | None] | ["w", k, v]


class Result(NamedTuple):
    """A return value together with extra data for the completion's `ext`, such as a revision, a fencing token or a causal link."""

    value: Any
    ext: Any = None


class ErrorTable(NamedTuple):
    """The exception types which show that an operation certainly had no effect (`fail`). Any other exception gives `info`."""

    definite: tuple[type[BaseException], ...] = (ConnectionRefusedError,)


@runtime_checkable
class Client(Protocol):
    """The connection of one process to one node. `open` and `close` may be async or blocking; `close` must not raise.

    A client that may connect to another node instead, such as the primary, sets `chooses_server`. After a lost connection it then continues
    as a new process.
    """

    errors: ClassVar[ErrorTable]

    def open(self) -> Answer[None]: ...

    def close(self) -> Answer[None]: ...


@runtime_checkable
class Register(Protocol):
    """Keys that each hold one value. Reading a key that was never written returns None."""

    def read(self, key: str, ext: Ext = None) -> Answer[Any]: ...

    def write(self, key: str, value: Any, ext: Ext = None) -> Answer[Any]: ...


@runtime_checkable
class CasRegister(Register, Protocol):
    """A register with compare-and-set. `cas` returns False if the old value differed; the op then completes `fail`."""

    def cas(self, key: str, old: Any, new: Any, ext: Ext = None) -> Answer[bool]: ...


@runtime_checkable
class Transactions(Protocol):
    """Transactions of micro-ops. `txn` returns the micro-ops with the results of reads filled in."""

    def txn(self, micro_ops: Sequence[MicroOp], ext: Ext = None) -> Answer[Any]: ...


@runtime_checkable
class RegisterTransactions(Protocol):
    """Transactions of ["r", k, None] and ["w", k, v]. `rw_txn` returns them with reads filled in (None if unwritten)."""

    def rw_txn(self, micro_ops: Sequence[MicroOp], ext: Ext = None) -> Answer[Any]: ...


class OpenTransaction(Protocol):
    """The handle that `transaction` passes to its body, which reads and writes through it before the commit."""

    def get(self, key: str) -> Answer[Any]: ...

    def put(self, key: str, value: Any) -> Answer[None]: ...

    def append(self, key: str, value: Any) -> Answer[None]: ...


@runtime_checkable
class InteractiveTransactions(Protocol):
    """Interactive transactions: `transaction` runs `body(txn)`, commits, and returns the body's result.

    An abort raises Definite. txn has `get(key)` and `put(key, value)`, and for lists also `append(key, value)`.
    """

    def transaction(self, body: Callable[[OpenTransaction], Answer[T]], ext: Ext = None) -> Answer[T]: ...


@runtime_checkable
class Bank(Protocol):
    """Accounts that start at 0 and may be overdrawn.

    `transfer` reads two balances and writes both, in one transaction. `balances` reads all of them in one transaction, and may omit
    accounts that were never used.
    """

    def transfer(self, source: str, target: str, amount: int, ext: Ext = None) -> Answer[Any]: ...

    def balances(self, accounts: Sequence[str], ext: Ext = None) -> Answer[Mapping[str, int]]: ...


@runtime_checkable
class PredicateInserts(Protocol):
    """Two tables of rows (id, key).

    In one transaction, `insert_if_none` searches both for rows with this key (by a query, not by id). If there are none, it inserts the row
    `row` into table 0 or 1. Otherwise it returns False.
    """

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
    """A set that is queried one element at a time. `remove` returns whether the element was present, or None if that is unknown."""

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
    """A queue whose deliveries are acknowledged. `dequeue` returns Result(value, {"delivery": token}).

    Unacknowledged elements must be delivered again after the client's connection is closed; `drain` waits for that, and acknowledges what
    it returns. `ack` raises Definite for a delivery that no longer belongs to this client.
    """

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
    """A counter that starts at 0."""

    def add(self, name: str, amount: int, ext: Ext = None) -> Answer[Any]: ...

    def value(self, name: str, ext: Ext = None) -> Answer[int]: ...


@runtime_checkable
class Increments(Protocol):
    """A number that starts at 0 and only grows. `increment` returns the new value, or Result(n, {"ts": the database's timestamp})."""

    def increment(self, name: str, ext: Ext = None) -> Answer[int]: ...

    def current(self, name: str, ext: Ext = None) -> Answer[int]: ...


@runtime_checkable
class Lock(Protocol):
    """A lock. `acquire` may return Result(True, {"token": fencing token}). `release` raises Definite if this client has lost the lock."""

    def acquire(self, name: str, ext: Ext = None) -> Answer[Any]: ...

    def release(self, name: str, ext: Ext = None) -> Answer[Any]: ...


@runtime_checkable
class LeasedLock(Lock, Protocol):
    """A lock that expires. `holds` returns whether this client still has it, as far as it knows."""

    def holds(self, name: str, ext: Ext = None) -> Answer[bool]: ...


@runtime_checkable
class GuardedLock(LeasedLock, Protocol):
    """A lock that protects a number: `use` reads it, does some work, writes the next number, and returns that."""

    def use(self, name: str, ext: Ext = None) -> Answer[int]: ...


@runtime_checkable
class Log(Protocol):
    """Append-only logs, one per topic, as in Kafka.

    `send` returns the offset. `poll` continues at this client's position and returns {topic: [[offset, value], ...]}; {} means that there
    is nothing more, not that the request failed. `assign` sets the topics that this client reads alone, and `subscribe` those that it
    shares with the consumer group ext["group"]. After a rebalance, `poll` reports the changed topics: Result(..., {"rebalanced": [topic]}).
    `seek` with offset 0 goes to the beginning. The polls after the load have ext["final"].
    """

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
    """An endless stream of the changes to keys with a prefix, after a revision.

    Each item is an event {revision, key, kind: put | delete, value, prev?, create?}, a list of events delivered together, or {"progress":
    revision}, which says that all events up to there were delivered. A blocking client returns an iterator that yields None about every
    tenth of a second between items. `watch` raises Compacted if those changes are gone.
    """

    def watch(self, prefix: str, from_revision: int, ext: Ext = None) -> AsyncIterator[Any] | Iterator[Any]: ...


@runtime_checkable
class WatchedKeys(Watch, Protocol):
    """Keys that can be watched. `put` and `delete` return Result(None, {"revision": r}); r is None if nothing changed."""

    def put(self, key: str, value: Any, ext: Ext = None) -> Answer[Any]: ...

    def delete(self, key: str, ext: Ext = None) -> Answer[Any]: ...


@runtime_checkable
class UniqueIds(Protocol):
    """A generator of ids. `next_id` must never return the same id twice."""

    def next_id(self, ext: Ext = None) -> Answer[Any]: ...


@runtime_checkable
class Echo(Protocol):
    """A service that returns the value that it is sent."""

    def echo(self, value: Any, ext: Ext = None) -> Answer[Any]: ...


@runtime_checkable
class Orders(Protocol):
    """A shop. An offer has a number of units and a closing time (seconds since 1970). An order takes one unit, and carries a text."""

    def offer(self, offer: str, units: int, closes: float, ext: Ext = None) -> Answer[Any]: ...

    def order(self, offer: str, order: str, ext: Ext = None) -> Answer[int]: ...

    def change(self, offer: str, order: str, text: Any, ext: Ext = None) -> Answer[Any]: ...

    def orders(self, offers: Sequence[str], ext: Ext = None) -> Answer[Mapping[str, Any]]: ...


@runtime_checkable
class Replica(Protocol):
    """A node that can return its own data without asking other nodes. `dump` returns key -> value (JSON)."""

    def dump(self, prefix: str = "", ext: Ext = None) -> Answer[Mapping[str, Any]]: ...


@runtime_checkable
class ReplicatedRegister(Register, Replica, Protocol):
    """A register whose nodes can each return their own data."""


@runtime_checkable
class Directed(Protocol):
    """A node whose messages, background work and clock are controlled by commands, for directed runs (steps.py).

    The commands, with their fields and results:

        hold {ops, away}
        deliver {requests, kind, to?, value?}  -> how many were delivered
        round {what, reach}                    -> {what it counted: times}
        advance {seconds}
        settle {}                              -> {came: how many requests arrived, unanswered: their numbers}

    The node numbers client requests from 1, in order of arrival.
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
    """Return the names of a capability's methods."""
    return list(_find_methods(capability))


@cache
def _find_methods(capability: type) -> tuple[str, ...]:
    return tuple(name for name in dir(capability) if not name.startswith("_"))


def missing(client: type, capability: type) -> list[str]:
    """Return the methods of `capability` that the client class lacks; [] if it has the capability."""
    return [name for name in methods(capability) if not callable(getattr(client, own_name(client, capability, name), None))]


def own_name(client: type, capability: type, method: str) -> str:
    """Return the client class's name for a method of the capability. Raise UsageError if its `capability_methods` is invalid."""
    table = getattr(client, "capability_methods", {})
    renames: Mapping[str, str] = next((table[base] for base in capability.__mro__ if method in table.get(base, ())), {})
    name = renames.get(method, method)
    if method in renames and not callable(getattr(client, name, None)):
        message = f"{client.__name__}.capability_methods has {name!r} for {capability.__name__}.{method}, and there is no such method"
        raise UsageError(message, way_out=f"name a method of {client.__name__}")
    for declared_capability, declared_renames in table.items():
        if unknown := sorted(declared_renames.keys() - set(methods(declared_capability))):
            message = f"{client.__name__}.capability_methods names {unknown[0]!r}, which is not a method of {declared_capability.__name__}"
            raise UsageError(message, way_out=f"its methods: {', '.join(methods(declared_capability))}")
    return name


def client_of(client: Any, capability: type) -> Any:
    """Return the client, wrapped if necessary so that its methods have the capability's names."""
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
    """Return whether the client class has no coroutines, so that its calls must run in threads."""
    return not any(inspect.iscoroutinefunction(method) for _, method in inspect.getmembers(client))
