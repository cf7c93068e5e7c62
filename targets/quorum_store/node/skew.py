"""The skew monitor: nodes measure each other's wall clocks, report errors, and may refuse to use their own clock when it is wrong.

Patterns that trust clocks fail if one is wrong, and the answers do not show it. `bound` is the error that a wall clock is allowed, in
seconds. The monitor assumes that monotonic clocks are correct, and that a majority of nodes started with a wall clock that was right within
`bound` / 4.

A node's timeline ("line") is its wall clock at its start plus the monotonic time since (lines.py). Nodes measure the offsets between their
timelines. These never jump, so no jump of a wall clock between two measurements is missed. Each timeline gives an interval for true time:
its offset, widened by the measurement error and the allowed error at a start. True time lies where a majority of these intervals overlap.
With the setting "refuse", each reading of the wall clock is compared with that, and is not used if it may be off by more than `bound`.

If a majority started with the same wrong time, only clients notice. They measure this node with their ordinary requests and send it the
result, which is shown and raises an alarm. Each client decides for itself which node to refuse.

Source: Cristian: Probabilistic clock synchronization, 1989; Marzullo: Maintaining the time in a distributed system, 1984.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from typing import Any

from splitbrain.targets.quorum_runtime.intervals import Interval, agreed_interval
from splitbrain.targets.quorum_runtime.node import Message, Node
from splitbrain.targets.quorum_runtime.peer import Unreachable
from splitbrain.targets.quorum_runtime.quorum import Failure, majority

from .fields import interval_field
from .lines import Measurement, Offset, Timeline

MEASURE_INTERVAL_S, MEASURE_TIMEOUT_S = 0.2, 0.4
MAX_CLIENT_MEASUREMENTS = 100  # number of latest requests whose clients' measurements are used, by majority


class Monitor:
    """This node's knowledge about all clocks, including its own."""

    def __init__(self, node: Node, bound: float) -> None:
        self.node, self.bound = node, bound
        self.line = Timeline()
        self.seen: dict[str, Measurement] = {}  # peer -> its best measurement
        self.by_clients: deque[Offset] = deque(maxlen=MAX_CLIENT_MEASUREMENTS)  # how far this node's timeline is ahead of theirs
        self.alarms: set[str] = set()  # active alarms

    def agreed(self, offsets: list[Interval], clock_count: int) -> Interval | None:
        """Return the span on which a majority of `clock_count` timelines agrees, or None. Each offset is widened by the allowed error at a
        start.
        """
        return agreed_interval([line.wider(self.bound / 4) for line in offsets], majority(clock_count))

    def true_time(self) -> Interval | None:
        """Return the offset of true time from this node's timeline, or None if no majority agrees."""
        # This node's own timeline votes too, with offset 0.
        return self.agreed([Interval(0.0, 0.0), *(seen.line.now() for seen in self.seen.values())], len(self.node.config["peers"]))

    def offset(self, name: str) -> Interval | None:
        """Return how far a node's wall clock is from true time, or None if that is unknown."""
        true_offset = self.true_time()
        if true_offset is None or (name != self.node.name and name not in self.seen):
            return None
        clock = self.line.jumped()[1] if name == self.node.name else self.seen[name].clock()
        # Both are offsets from our timeline, so their difference is the clock's error. The bounds pair opposite ends.
        return Interval(clock.low - true_offset.high, clock.high - true_offset.low)

    def offset_for_clients(self) -> Interval | None:
        """Return how far this node's wall clock is from its clients' time, or None if most of them do not agree."""
        ahead = self.agreed([line.now() for line in self.by_clients], len(self.by_clients))
        _, jumped = self.line.jumped()
        # (timeline - clients' time) + (wall clock - timeline) = wall clock - clients' time
        return ahead and Interval(ahead.low + jumped.low, ahead.high + jumped.high)

    def checked_wall(self) -> float:
        """Return the wall clock. Raise a definite Failure if it may be beyond the bound."""
        wall, jumped = self.line.jumped()
        true_offset = self.true_time()
        if true_offset is None:
            self.node.count("clock refused")
            raise Failure("no majority of nodes has reported its time to this one", definite=True)
        error = Interval(jumped.low - true_offset.high, jumped.high - true_offset.low)
        if error.most() > self.bound:
            self.node.count("clock refused")
            reason = f"this node's clock is {error.text()} from the majority's time, the limit is {self.bound:g} s"
            raise Failure(reason, definite=True)
        return wall

    async def measure(self, name: str) -> None:
        """Make one round trip to a peer. Keep the result if it is more precise than the last, or the peer has restarted."""
        sent = time.monotonic()
        try:
            answer = await self.node.replicas.once(name, {"op": "clock"}, MEASURE_TIMEOUT_S)
        except Unreachable:
            return
        if "error" not in answer:
            self.seen[name] = self.line.measure(answer, sent, time.monotonic(), self.seen.get(name))

    def alarm(self) -> None:
        """Log clocks that have become wrong, and those that are right again."""
        for name in self.node.config["peers"]:
            self._update_alarm(name, self.offset(name), "the majority's time")
        self._update_alarm(self.node.name, self.offset_for_clients(), "its clients' time")

    def _update_alarm(self, name: str, error: Interval | None, reference: str) -> None:
        alarm = f"{name} from {reference}"
        if error is None:
            return
        # Raise the alarm when the clock is certainly wrong, and clear it when it is certainly right. In between nothing changes.
        if error.least() > self.bound and alarm not in self.alarms:
            self.alarms.add(alarm)
            self.node.count("clock alarms")
            self.node.log(f"alarm: the clock of {name} is {error.text()} from {reference}, beyond the bound of {self.bound:g} s")
        elif error.most() <= self.bound and alarm in self.alarms:
            self.alarms.discard(alarm)
            self.node.log(f"the clock of {name} is right again: {error.text()} from {reference}")

    async def run_forever(self) -> None:
        """Measure and report periodically."""
        while True:
            await asyncio.gather(*(self.measure(name) for name in self.node.replicas.peers))
            self.alarm()
            await asyncio.sleep(MEASURE_INTERVAL_S)

    async def answer_peer(self, message: Message, deadline: float) -> Message:
        """Answer a peer with this node's timeline, and its wall clock's offset from that."""
        return self.line.reading(self.node.cells.epoch)

    def answer_fields(self, request: Message) -> Message:
        """Return this node's clock reading, which goes into every answer to a client. Store the measurement that the client sent."""
        if "clock" in request:
            self.by_clients.append(Offset(interval_field(request, "clock", self.node), time.monotonic()))
        return {"clock": self.line.reading(self.node.cells.epoch)}

    async def answer_time(self, message: Message, deadline: float) -> None:
        """Do nothing: this operation is for clients that only want the clock reading, which comes with every answer."""

    def offsets_ms(self) -> dict[str, list[float] | None]:
        """Return the offset of each node's wall clock from the majority's time."""
        return {name: _ms(self.offset(name)) for name in self.node.config["peers"]}


def install(node: Node, settings: dict[str, Any]) -> None:
    """Monitor the clocks. Settings: {"bound": seconds, "refuse": bool}. `status` shows "clocks" and "clock_by_clients" in milliseconds."""
    monitor = Monitor(node, float(settings["bound"]))
    node.peer_ops["clock"] = monitor.answer_peer
    node.client_ops["time"] = monitor.answer_time
    node.beside = monitor.answer_fields
    node.background.append(monitor.run_forever)
    node.status["clocks"] = monitor.offsets_ms
    node.status["clock_by_clients"] = lambda: _ms(monitor.offset_for_clients())
    if settings["refuse"]:
        node.wall = monitor.checked_wall


def _ms(error: Interval | None) -> list[float] | None:
    """Return the interval as [lowest, highest] in milliseconds."""
    return error and [round(edge * 1e3, 3) for edge in error]
