"""True time as an interval: the earliest and latest possible time according to a majority of clocks.

A clock does not show its own error, but a round trip bounds it: the server read its clock between the request and the answer. From then on
the local monotonic clock, which cannot be set, extends that reading.

There are four clocks, the databases' and this machine's, and three must be right when this instance starts. Times on which fewer agree are
ignored (intervals.py), and unless three agree the time is unknown.

One sample is kept for each clock. If the clock jumps later, its new readings contradict that sample and are ignored. The sample's
uncertainty grows by DRIFT, so a clock that was corrected by one second counts again after about a hundred seconds. If three clocks seem to
have jumped, this machine may have been suspended together with its monotonic clock, so the time is unknown then too.

Source: Marzullo, Owicki: Maintaining the time in a distributed system, PODC 1983; Corbett et al.: Spanner, OSDI 2012, section 3.
"""

from __future__ import annotations

import asyncio
import time
from functools import partial
from typing import Any, NamedTuple

from splitbrain.targets.quorum_runtime.intervals import Interval, agreed_interval
from splitbrain.targets.quorum_runtime.node import Node
from splitbrain.targets.quorum_runtime.peer import Unreachable
from splitbrain.targets.quorum_runtime.quorum import majority

POLL_INTERVAL_S, POLL_TIMEOUT_S = 0.25, 0.5
CLOCK_TOLERANCE_S = 0.02  # clocks synchronised by NTP differ by some milliseconds, which must not count as an error
DRIFT = 0.01  # a clock that is being corrected runs faster or slower: a virtual machine's gained 5 ms a second while it caught up


class Sample(NamedTuple):
    """A reading `server` of a server's clock, taken between the moments `sent` and `received` of our monotonic clock."""

    server: float
    sent: float
    received: float

    def at(self, now: float) -> Interval:
        """Return the bounds on that clock's time at the monotonic time `now`, in seconds since 1970."""
        error = CLOCK_TOLERANCE_S + DRIFT * (now - self.sent)
        # Since the reading, at least `now - received` and at most `now - sent` seconds have passed.
        return Interval(self.server + now - self.received - error, self.server + now - self.sent + error)


def install(node: Node, settings: dict[str, Any]) -> None:
    """Poll the databases for the time. `node.shared["time"]()` then returns the interval that contains the current time, or None."""
    samples: dict[str, Sample] = {}
    jumped: set[str] = set()
    need = majority(len(node.replicas.peers) + 1)

    def record_sample(name: str, new: Sample) -> None:
        """Keep the more precise of a clock's old and new sample. If they contradict each other, keep the old one and note a jump."""
        old = samples.setdefault(name, new)
        if not samples_agree(old, new):
            jumped.add(name)
            return
        jumped.discard(name)
        if is_more_precise(old, new):
            samples[name] = new

    def now() -> Interval | None:
        # Sample this machine's wall clock like a server's, between two monotonic readings.
        before, wall = time.monotonic(), time.time()
        after = time.monotonic()
        record_sample(node.name, Sample(wall, before, after))
        return agreed_interval([sample.at(after) for sample in samples.values()], need) if len(jumped) < need else None

    async def ask(name: str) -> None:
        sent = time.monotonic()
        answer = await node.replicas.peers[name].ask({"op": "commands", "commands": [["TIME"]]}, POLL_TIMEOUT_S)
        seconds, micros = answer["replies"][0]
        record_sample(name, Sample(int(seconds) + int(micros) / 1e6, sent, time.monotonic()))

    async def poll_forever(name: str) -> None:
        while True:
            try:
                await ask(name)
            except Unreachable:
                pass  # its last answer still counts, with growing uncertainty
            await asyncio.sleep(POLL_INTERVAL_S)

    node.shared["time"] = now
    node.background += [partial(poll_forever, name) for name in node.replicas.peers]


def samples_agree(old: Sample, new: Sample) -> bool:
    """Return True if both samples can come from a clock that has not jumped in between."""
    before, after = old.at(new.received), new.at(new.received)
    return before.low <= after.high and after.low <= before.high


def is_more_precise(old: Sample, new: Sample) -> bool:
    """Return True if the new sample is at least as precise as the old one has become."""
    return new.at(new.received).width() <= old.at(new.received).width()
