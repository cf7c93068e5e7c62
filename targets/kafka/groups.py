"""A member of a consumer group, in the classic protocol, which Kafka 3 and 4 both have.

A rebalance can take longer than an operation may. So a background task joins and sends heartbeats, on connections of its own.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from kafka.protocol.consumer import (
    HeartbeatRequest,
    JoinGroupRequest,
    LeaveGroupRequest,
    OffsetCommitRequest,
    OffsetFetchRequest,
    SyncGroupRequest,
)
from kafka.protocol.consumer.metadata import ConsumerProtocolAssignment, ConsumerProtocolSubscription

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.kafka.brokers import GROUP_COORDINATOR, Brokers
from splitbrain.targets.kafka.connection import Connection
from splitbrain.targets.kafka.errors import REQUEST_ERRORS, BrokerError, check_code, name_error

SESSION_TIMEOUT_S = 6.0  # the default of group.min.session.timeout.ms
REBALANCE_TIMEOUT_S = 3.0
HEARTBEAT_S = 0.3
LEAVE_TIMEOUT_S = 0.8
MUST_REJOIN = ("REBALANCE_IN_PROGRESS", "ILLEGAL_GENERATION", "UNKNOWN_MEMBER_ID", "MEMBER_ID_REQUIRED")


@dataclass
class Assignment:
    """A member's topics in one generation of its group, each with the next offset to poll, and the one that the coordinator has."""

    generation: int
    positions: dict[str, int]
    committed: dict[str, int]


class Member:
    """Keeps a client in a group until `leave`."""

    def __init__(self, access: Access, group: str, topics: Sequence[str]) -> None:
        self.group, self.topics = group, sorted(topics)
        self._brokers = Brokers(access)
        self._coordinator = -1
        self._id = ""
        self._assignment: Assignment | None = None
        self._failure = ""  # why the member is out of its group, unless that is just a rebalance
        self._task = asyncio.create_task(self._stay_in_group())

    def get_assignment(self) -> Assignment | None:
        """Return the member's topics, or None during a rebalance. Raise Definite if the group does not work."""
        if self._task.done():
            self._task.result()
        if self._failure:
            raise Definite(f"not in the group: {self._failure}")
        return self._assignment

    async def commit(self, assignment: Assignment, brokers: Brokers) -> None:
        """Commit the positions that have changed. It uses the caller's connections, since the member's may be waiting to join."""
        topic_data = OffsetCommitRequest.OffsetCommitRequestTopic
        topics = [
            topic_data(name=topic, partitions=[topic_data.OffsetCommitRequestPartition(partition_index=0, committed_offset=position)])
            for topic, position in assignment.positions.items()
            if position != assignment.committed[topic]
        ]
        if not topics:
            return
        request = OffsetCommitRequest(
            group_id=self.group, generation_id_or_member_epoch=assignment.generation, member_id=self._id, topics=topics
        )
        connection = await brokers.connect(self._coordinator)
        for result in (await connection.ask(request)).topics:
            check_code(result.partitions[0].error_code, allowed=MUST_REJOIN)  # the next owner then polls those records again
        assignment.committed = dict(assignment.positions)

    async def leave(self) -> None:
        """Leave the group. If the coordinator does not hear of it, the session expires."""
        self._task.cancel()
        with contextlib.closing(self._brokers), contextlib.suppress(*REQUEST_ERRORS):
            await asyncio.wait([self._task])
            if self._id:
                await self._ask(LeaveGroupRequest(group_id=self.group, member_id=self._id), LEAVE_TIMEOUT_S)

    async def _stay_in_group(self) -> None:
        while True:
            try:
                await self._serve_generation()
            except REQUEST_ERRORS as error:
                self._assignment = None
                name = error.name if isinstance(error, BrokerError) else ""
                if name == "UNKNOWN_MEMBER_ID":
                    self._id = ""
                if name not in MUST_REJOIN:
                    self._failure = str(error) or "timed out"
                    await asyncio.sleep(HEARTBEAT_S)

    async def _serve_generation(self) -> None:
        """Join, and send heartbeats until one is refused."""
        async with asyncio.timeout(SESSION_TIMEOUT_S):
            self._coordinator = await self._brokers.find_coordinator(GROUP_COORDINATOR, self.group)
        generation, topics = await self._join()
        async with asyncio.timeout(SESSION_TIMEOUT_S):
            committed = await read_committed_offsets(await self._brokers.connect(self._coordinator), self.group, topics)
        self._assignment = Assignment(generation, dict(committed), committed)
        self._failure = ""
        while True:
            await asyncio.sleep(HEARTBEAT_S)
            answer = await self._ask(HeartbeatRequest(group_id=self.group, generation_id=generation, member_id=self._id))
            check_code(answer.error_code)

    async def _join(self) -> tuple[int, list[str]]:
        """Take part in a rebalance. Return the new generation, and this member's topics."""
        subscription = ConsumerProtocolSubscription(version=0, topics=self.topics, user_data=b"")
        request = JoinGroupRequest(
            group_id=self.group,
            session_timeout_ms=int(SESSION_TIMEOUT_S * 1000),
            rebalance_timeout_ms=int(REBALANCE_TIMEOUT_S * 1000),
            member_id=self._id,
            protocol_type="consumer",
            protocols=[JoinGroupRequest.JoinGroupRequestProtocol(name="splitbrain", metadata=subscription.encode())],
        )
        joined = await self._ask(request, SESSION_TIMEOUT_S + REBALANCE_TIMEOUT_S)
        if name_error(joined.error_code) in ("", "MEMBER_ID_REQUIRED"):
            self._id = joined.member_id
        check_code(joined.error_code)
        generation = joined.generation_id
        shares = _divide_topics(joined.members, generation) if joined.leader == self._id else []
        synced = await self._ask(SyncGroupRequest(group_id=self.group, generation_id=generation, member_id=self._id, assignments=shares))
        check_code(synced.error_code)
        if not synced.assignment:
            return generation, []
        return generation, [share.topic for share in ConsumerProtocolAssignment.decode(bytes(synced.assignment)).assigned_partitions]

    async def _ask(self, request: Any, timeout_s: float = SESSION_TIMEOUT_S) -> Any:
        async with asyncio.timeout(timeout_s):
            connection = await self._brokers.connect(self._coordinator)
            return await connection.ask(request)


async def read_committed_offsets(coordinator: Connection, group: str, topics: Sequence[str]) -> dict[str, int]:
    """Return where the group goes on in each topic: at the beginning, if it has committed nothing."""
    if not topics:
        return {}
    wanted = [OffsetFetchRequest.OffsetFetchRequestTopic(name=topic, partition_indexes=[0]) for topic in topics]
    answer = await coordinator.ask(OffsetFetchRequest(group_id=group, topics=wanted))
    check_code(answer.error_code)
    for topic in answer.topics:
        check_code(topic.partitions[0].error_code)
    return {topic.name: max(0, topic.partitions[0].committed_offset) for topic in answer.topics}


def _divide_topics(members: Sequence[Any], generation: int) -> list[Any]:
    """Give each topic to one of its subscribers. They take turns by generation, so that a rebalance moves the topics."""
    subscribed = {member.member_id: ConsumerProtocolSubscription.decode(bytes(member.metadata)).topics for member in members}
    shares: dict[str, list[Any]] = {member: [] for member in subscribed}
    all_topics = sorted({topic for topics in subscribed.values() for topic in topics})
    for turn, topic in enumerate(all_topics, start=generation):
        candidates = sorted(member for member, topics in subscribed.items() if topic in topics)
        owner = candidates[turn % len(candidates)]
        shares[owner].append(ConsumerProtocolAssignment.TopicPartition(topic=topic, partitions=[0]))
    assignments = []
    for member, share in shares.items():
        encoded = ConsumerProtocolAssignment(version=0, assigned_partitions=share, user_data=b"").encode()
        assignments.append(SyncGroupRequest.SyncGroupRequestAssignment(member_id=member, assignment=encoded))
    return assignments
