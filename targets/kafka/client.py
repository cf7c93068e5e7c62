"""The Kafka client of the workloads `log` and `set`.

Positions move only when an operation succeeds, and a group learns of them at the next poll. So no consumer goes past a record that the
history does not show as polled. Final polls and reads of a set fail rather than end early.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, ClassVar

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.capabilities import ErrorTable, Ext, MicroOp, Result
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.kafka.brokers import Brokers
from splitbrain.targets.kafka.errors import BrokerError, fail_definitely, retry
from splitbrain.targets.kafka.groups import Member
from splitbrain.targets.kafka.partitions import WAIT_SHARE, Partitions
from splitbrain.targets.kafka.records import Fetched, encode_batch
from splitbrain.targets.kafka.transactions import Transactions

RETRY_SHARE = 0.75  # of an operation's time limit, for reads that must be complete
END_NOT_READABLE = "the end of the log is not readable yet: it is not replicated, or a transaction is open"

Polled = dict[str, list[list[Any]]]


class KafkaClient:
    """The client of one process. It asks its own broker for leaders and coordinators."""

    errors: ClassVar[ErrorTable] = ErrorTable(())

    def __init__(self, access: Access) -> None:
        self.access = access
        self._brokers = Brokers(access)
        self._partitions = Partitions(self._brokers)
        self._transactions = Transactions(self._brokers, self._partitions)
        self._member: Member | None = None
        self._positions: dict[str, int] = {}  # topic -> the next offset to poll; in a group, the dict of the member's assignment
        self._rebalanced: set[str] = set()  # the topics gained or lost since the last successful poll
        self._patience_s = access.timeout_s * RETRY_SHARE

    async def open(self) -> None:
        """Connect to this client's broker."""
        await self._brokers.connect_own()

    async def close(self) -> None:
        """Close the connections, and leave the group."""
        self._brokers.close()
        await self._leave_group()

    async def send(self, topic: str, value: Any, ext: Ext = None) -> int:
        """Append a value, and return its offset."""
        return await self._partitions.append(topic, encode_batch(value), str(self.access.options["acks"]))

    async def assign(self, topics: Sequence[str], ext: Ext = None) -> None:
        """Read these topics alone from now on, each from this client's current position."""
        await self._leave_group()
        self._positions = {topic: self._positions.get(topic, 0) for topic in topics}

    async def subscribe(self, topics: Sequence[str], ext: Ext = None) -> None:
        """Begin to join a consumer group. As in Kafka's own consumer, repeating a subscription changes nothing."""
        group = (ext or {})["group"]
        if self._member is not None and (self._member.group, self._member.topics) == (group, sorted(topics)):
            return
        await self._leave_group()
        self._member = Member(self.access, group, topics)

    async def seek(self, topic: str, offset: int, ext: Ext = None) -> None:
        """Continue reading a topic at this offset."""
        self._positions[topic] = offset

    async def poll(self, ext: Ext = None) -> Any:
        """Return the next committed records. A final poll is empty only at the end of the current leaders' logs."""
        if ext and ext.get("final"):
            async with fail_definitely(None):
                return await retry(self._poll_or_confirm_end, self._patience_s)
        async with fail_definitely(self.access.timeout_s * WAIT_SHARE):
            await self._follow_group()
            positions = dict(self._positions)
            polled = await self._poll_from(positions)
        return self._deliver(polled, positions)

    async def log_txn(self, micro_ops: Sequence[MicroOp], ext: Ext = None) -> Any:
        """Send and poll in one transaction. If it fails, the consumer stays where it was."""
        topics = sorted({micro_op[1] for micro_op in micro_ops if micro_op[0] == "send"})
        done: list[list[Any]] = []
        async with fail_definitely(self.access.timeout_s * WAIT_SHARE):
            await self._follow_group()
            positions = dict(self._positions)
            producer = await self._transactions.begin(topics) if topics else None
            for kind, *arguments in micro_ops:
                if kind == "poll":
                    done.append([kind, await self._poll_from(positions)])
                    continue
                assert producer is not None
                topic, value = arguments
                offset = await self._transactions.send(producer, topic, value)
                done.append([kind, topic, [offset, value]])
        if producer is not None:
            await self._transactions.commit(producer)
        return self._deliver(done, positions)

    async def add(self, name: str, element: Any, ext: Ext = None) -> None:
        """Add an element by appending it to the set's topic."""
        await self.send(name, element)

    async def elements(self, name: str, ext: Ext = None) -> list[Any]:
        """Return all elements of a set. It appends a marker with acks=all: each earlier add precedes that, or is lost."""
        elements: list[Any] = []
        position = 0
        async with fail_definitely(None):
            marker = await retry(partial(self._partitions.append, name, encode_batch(None), "all"), self._patience_s)
            while position <= marker:
                records, position = await retry(partial(self._fetch_more, name, position), self._patience_s)
                elements += [value for _, value in records if value is not None]
        return elements

    async def _fetch_more(self, topic: str, position: int) -> Fetched:
        fetched = await self._fetch(topic, position)
        if fetched.position == position:
            raise Definite(END_NOT_READABLE)
        return fetched

    async def _poll_or_confirm_end(self) -> Polled:
        positions = dict(self._positions)
        polled = await self._poll_from(positions)
        if not polled:
            for topic, position in positions.items():
                if position < await self._partitions.read_end(topic):
                    raise Definite(END_NOT_READABLE)
        self._positions.update(positions)
        return polled

    async def _poll_from(self, positions: dict[str, int]) -> Polled:
        """Fetch from each topic, and advance the given positions."""
        polled = {}
        for topic in positions:
            records, positions[topic] = await self._fetch(topic, positions[topic])
            if records:
                polled[topic] = records
        return polled

    async def _fetch(self, topic: str, position: int) -> Fetched:
        """Fetch until there is a record or nothing more, since a whole answer may consist of aborted transactions."""
        while True:
            try:
                fetched = await self._partitions.fetch(topic, position)
            except BrokerError as error:
                if error.name != "OFFSET_OUT_OF_RANGE":
                    raise
                position = await self._reset_position(topic, position)
                continue
            if fetched.records or fetched.position == position:
                return fetched
            position = fetched.position

    async def _reset_position(self, topic: str, position: int) -> int:
        """Return where to go on from a position outside the log. Raise Definite if a jump would look like an anomaly."""
        start = await self._partitions.read_start(topic)
        if position < start:
            if not self.access.workload_options.get("retention"):
                raise Definite("the broker's retention has deleted the beginning of the log")
            return start
        if self._member is None or position == start:
            raise Definite("OFFSET_OUT_OF_RANGE")
        self._rebalanced.add(topic)  # the log was truncated, and nothing else would ever move the group back
        return start

    async def _follow_group(self) -> None:
        """Adopt the member's current assignment, and commit what earlier polls have returned."""
        if self._member is None:
            return
        assignment = self._member.get_assignment()
        positions = {} if assignment is None else assignment.positions
        if positions is not self._positions:
            self._rebalanced.update(self._positions, positions)
            self._positions = positions
        if assignment is not None:
            await self._member.commit(assignment, self._brokers)

    def _deliver(self, value: Any, positions: Mapping[str, int]) -> Any:
        """Move the consumer, and return an operation's result with the topics that were rebalanced."""
        self._positions.update(positions)
        rebalanced, self._rebalanced = sorted(self._rebalanced), set()
        return Result(value, {"rebalanced": rebalanced}) if rebalanced else value

    async def _leave_group(self) -> None:
        member, self._member = self._member, None
        self._rebalanced.clear()
        if member is not None:
            await member.leave()
