"""Clients for Maelstrom nodes: one class for each Maelstrom workload, translating capability methods into its requests.

Maelstrom's error codes decide whether a failure is definite. Splitbrain's keys end in a number, and nodes get only that number, as they
would from Maelstrom.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any, ClassVar

from splitbrain.harness.core.message import NO_KEY, PRECONDITION_FAILED
from splitbrain.harness.core.protocols.capabilities import ErrorTable, Ext, MicroOp
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.maelstrom.caller import Caller, ClientNetwork, Refused

_NUMBER = re.compile(r"\d+$")


class MaelstromClient:
    """One client of one node."""

    errors: ClassVar[ErrorTable] = ErrorTable(())

    def __init__(self, access: Access, network: ClientNetwork) -> None:
        self.node, self._network = access.node.name, network

    def begin(self) -> None:
        """Join the network under a new client name."""
        self.caller = Caller(self._network)

    async def open(self) -> None:
        """Join the network."""
        self.begin()

    async def close(self) -> None:
        """Leave the network."""
        self.caller.close()

    async def ask(self, do: str, **fields: Any) -> dict[str, Any]:
        """Send a request of type `do` to the client's node, and return the reply's body."""
        return await self.caller.ask(self.node, {"type": do, **fields})

    async def get(self, do: str, field: str, kind: Any, **fields: Any) -> Any:
        """Send a request of type `do`, and return one field of the reply, which must have the type `kind`."""
        body = {"type": do, **fields}
        return self.caller.field(self.node, body, await self.caller.ask(self.node, body), field, kind)


class Echo(MaelstromClient):
    """The client for Maelstrom's workload echo."""

    async def echo(self, value: Any, ext: Ext = None) -> Any:
        return await self.get("echo", "echo", Any, echo=value)


class UniqueIds(MaelstromClient):
    """The client for Maelstrom's workload unique-ids."""

    async def next_id(self, ext: Ext = None) -> Any:
        return await self.get("generate", "id", Any)


class Broadcast(MaelstromClient):
    """The client for Maelstrom's workload broadcast, which is checked as a set."""

    async def add(self, name: str, element: Any, ext: Ext = None) -> None:
        await self.ask("broadcast", message=element)

    async def elements(self, name: str, ext: Ext = None) -> Sequence[Any]:
        found: Sequence[Any] = await self.get("read", "messages", list)
        return found


class GSet(MaelstromClient):
    """The client for Maelstrom's workload g-set."""

    async def add(self, name: str, element: Any, ext: Ext = None) -> None:
        await self.ask("add", element=element)

    async def elements(self, name: str, ext: Ext = None) -> Sequence[Any]:
        found: Sequence[Any] = await self.get("read", "value", list)
        return found


class Counter(MaelstromClient):
    """The client for Maelstrom's workloads g-counter and pn-counter."""

    async def add(self, name: str, amount: int, ext: Ext = None) -> None:
        await self.ask("add", delta=amount)

    async def value(self, name: str, ext: Ext = None) -> int:
        found: int = await self.get("read", "value", int)
        return found


class LinKv(MaelstromClient):
    """The client for Maelstrom's workload lin-kv."""

    async def read(self, key: str, ext: Ext = None) -> Any:
        """Return the key's value, or None if it does not exist."""
        try:
            return await self.get("read", "value", Any, key=key_number(key))
        except Refused as error:
            if error.code == NO_KEY:
                return None
            raise

    async def write(self, key: str, value: Any, ext: Ext = None) -> None:
        await self.ask("write", key=key_number(key), value=value)

    async def cas(self, key: str, old: Any, new: Any, ext: Ext = None) -> bool:
        """Compare and set. Return False if the key has another value or does not exist."""
        try:
            await self.ask("cas", key=key_number(key), **{"from": old, "to": new})
        except Refused as error:
            if error.code in (NO_KEY, PRECONDITION_FAILED):
                return False
            raise
        return True


class Txn(MaelstromClient):
    """The client for Maelstrom's workloads txn-list-append and txn-rw-register."""

    async def txn(self, micro_ops: Sequence[MicroOp], ext: Ext = None) -> Sequence[MicroOp]:
        """Execute a transaction, and return its micro-ops with the values read."""
        request = [[f, key_number(key), value] for f, key, value in micro_ops]
        completed: list[list[Any]] = await self.get("txn", "txn", list[list[Any]], txn=request)
        if [mop[:2] for mop in completed] != [mop[:2] for mop in request] or any(len(mop) != 3 for mop in completed):
            raise self.caller.report_wrong_reply(self.node, {"type": "txn"}, repr(completed).encode(), f"the operations of {request}")
        return [[f, key, value] for (f, key, _), (_, _, value) in zip(micro_ops, completed, strict=True)]

    rw_txn = txn


class Kafka(MaelstromClient):
    """The client for Maelstrom's workload kafka. It tracks the offsets that it reads from, and commits what it has read."""

    def __init__(self, access: Access, network: ClientNetwork) -> None:
        super().__init__(access, network)
        self.topics: dict[str, str] = {}  # the node's name of a log -> ours
        self.next_offsets: dict[str, int] = {}

    def _register_topic(self, topic: str) -> str:
        name = str(key_number(topic))
        self.topics[name] = topic
        return name

    async def send(self, topic: str, value: Any, ext: Ext = None) -> int:
        """Append a value to a log, and return its offset."""
        offset: int = await self.get("send", "offset", int, key=self._register_topic(topic), msg=value)
        return offset

    async def poll(self, ext: Ext = None) -> Mapping[str, Sequence[Sequence[Any]]]:
        """Return the next records of the assigned logs, and commit their offsets."""
        answer = await self.get("poll", "msgs", dict[str, list[tuple[int, Any]] | None], offsets=self.next_offsets)
        records: dict[str, list[tuple[int, Any]]] = {name: pairs for name, pairs in answer.items() if pairs}
        last_offsets = {name: max(offset for offset, _ in pairs) for name, pairs in records.items()}
        if last_offsets:
            await self.ask("commit_offsets", offsets=last_offsets)
        self.next_offsets |= {name: max(last + 1, self.next_offsets.get(name, 0)) for name, last in last_offsets.items()}
        return {self.topics.get(name, name): pairs for name, pairs in records.items()}

    async def assign(self, topics: Sequence[str], ext: Ext = None) -> None:
        """Read these logs from now on, starting at their committed offsets."""
        names = [self._register_topic(topic) for topic in topics]
        committed = await self.get("list_committed_offsets", "offsets", dict[str, int], keys=names)
        self.next_offsets = {name: committed.get(name, 0) for name in names}

    async def subscribe(self, topics: Sequence[str], ext: Ext = None) -> None:
        """Assign the logs; Maelstrom has no consumer groups."""
        await self.assign(topics)

    async def seek(self, topic: str, offset: int, ext: Ext = None) -> None:
        self.next_offsets[self._register_topic(topic)] = offset


def key_number(key: str) -> int:
    """Return the number at the end of a key."""
    match = _NUMBER.search(key)
    assert match is not None, f"{key} has no number"
    return int(match[0])
