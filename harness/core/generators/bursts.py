"""Paces a load like `stagger`, but sends some of its operations at the same moment.

A system that answers faster than operations are due never sees two at once, so no race in it could be found. Bursts work because the
interpreter dispatches all operations that are due before it waits for a response.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from splitbrain.harness.core.generators.basic import lift
from splitbrain.harness.core.generators.core import PENDING, Answer, Context, Generator
from splitbrain.harness.core.generators.rng import mix64
from splitbrain.harness.core.op import Op

MAX_BURST = 8  # operations
MAX_CYCLE = 4  # the longest distance from one burst to the next, in burst lengths


class _Pace(NamedTuple):
    """Of each `cycle` operations, `burst` are sent at once; the other gaps are uniform in [0, max_gap_ns)."""

    burst: int
    cycle: int
    max_gap_ns: int
    seed: int
    slack_ns: int  # as in `Stagger`


class _Bursts(Generator):
    """Paces its child. `n` counts the ops so far, and `due` is the earliest time of the next one."""

    __slots__ = ("child", "due", "n", "pace")

    def __init__(self, pace: _Pace, child: Generator, n: int = 0, due: int = 0) -> None:
        self.pace, self.child, self.n, self.due = pace, child, n, due

    def op(self, ctx: Context) -> Answer:
        op, successor = self.child.op(ctx)
        if op is None:
            return None, None
        if op is PENDING:
            return PENDING, (self if successor is self.child or successor is None else _Bursts(self.pace, successor, self.n, self.due))
        if op.time < self.due:
            op.time = self.due
        if successor is None:
            return op, None
        burst, cycle, max_gap_ns, seed, slack_ns = self.pace
        # Each cycle opens with `burst` single operations, so that the clients have connected before the first burst. The next `burst`
        # operations have no gaps between them.
        gap = 0 if burst <= self.n % cycle < 2 * burst - 1 else mix64(seed + self.n) % max_gap_ns
        return op, _Bursts(self.pace, successor, self.n + 1, max(self.due, op.time - slack_ns) + gap)

    def update(self, ctx: Context, event: Op) -> Generator:
        updated = self.child.update(ctx, event)
        return self if updated is self.child else _Bursts(self.pace, updated, self.n, self.due)


def stagger_in_bursts(seconds: float, child: Any, threads: int, seed: int = 0, slack_ns: int = 0) -> Generator:
    """Yield the child's ops this many seconds apart on average, about a quarter of them in bursts of one per thread."""
    burst, cycle = _choose_burst_and_cycle(threads)
    mean_gap_s = seconds * cycle / (cycle - burst + 1)  # the remaining gaps make up for those left out
    return _Bursts(_Pace(burst, cycle, max(1, round(2e9 * mean_gap_s)), seed << 20, slack_ns), lift(child))


def is_in_burst(number: int, threads: int) -> bool:
    """Return whether `stagger_in_bursts` sends the op with this number, counted from 0, in a burst."""
    burst, cycle = _choose_burst_and_cycle(threads)
    return burst <= number % cycle < 2 * burst


def _choose_burst_and_cycle(threads: int) -> tuple[int, int]:
    burst = min(threads, MAX_BURST)
    return burst, burst * min(burst, MAX_CYCLE) + 1  # +1 shifts the bursts against any pattern in the workload
