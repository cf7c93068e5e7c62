"""The client's side of the skew monitor: uses ordinary requests to measure how far its node's wall clock is from its own.

Nodes trust a majority of nodes, so if most of them started with the same wrong time, only clients can notice. The client's own clock must
be right within `bound` / 4, like the nodes'. node/skew.py adds the node's clock to each answer, and node/lines.py evaluates the round
trips.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import Any

from splitbrain.targets.quorum_runtime.intervals import Interval
from splitbrain.targets.quorum_store.node.lines import Measurement, Timeline

OPS_WITHOUT_CLOCK = frozenset({"read", "elements", "value", "siblings", "state", "events", "projection", "dump", "status"})  # need no clock


class NodeClock:
    """What is known about the clock of the process at the other end of one connection.

    `line` is our own timeline, a clock that never jumps (node/lines.py). `seen` is the best measurement of the node against it.
    """

    def __init__(self) -> None:
        self.line = Timeline()
        self.seen: Measurement | None = None

    def request_fields(self) -> dict[str, Any]:
        """Return the fields to send with a request: how far the node's timeline is ahead of ours."""
        return {} if self.seen is None else {"clock": list(self.seen.line.now())}

    def observe_answer(self, answer: Mapping[str, Any], sent: float) -> None:
        """Update the measurement from the answer to a request that was sent at the monotonic time `sent`."""
        if "clock" in answer:
            self.seen = self.line.measure(answer["clock"], sent, time.monotonic(), self.seen)

    def offset(self, bound: float) -> Interval | None:
        """Return the offset of the node's wall clock from true time, allowing for our own error, or None before the first answer."""
        return None if self.seen is None else self.seen.clock().wider(bound / 4)
