"""Keeps some clients in reserve, so that an outage in which requests hang is still measured precisely.

When requests begin to hang, all clients are stuck within milliseconds, and from then on they time out and retry together. The end of the
outage is then seen up to a whole timeout late. So the spare clients are sent one at a time, spread over a timeout.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass, field

from splitbrain.harness.core.generators.core import PENDING, Answer, Context, Generator
from splitbrain.harness.core.op import INVOKE, Op

WANTED_SPACING_S = 0.4
MAX_SPARE_CLIENTS = 25


def count_spare_clients(timeout_s: float) -> int:
    """Return how many more clients keep up a steady pace while all requests time out."""
    return math.ceil(min(MAX_SPARE_CLIENTS, timeout_s / WANTED_SPACING_S))


@dataclass(frozen=True, slots=True)
class SpareClients(Generator):
    """Delays an op if only spare clients are free, and the latest op of its kind is pending. `pending` has those by their `f`."""

    load: Generator
    timeout_s: float
    pending: Mapping[str, Op] = field(default_factory=dict)

    def op(self, ctx: Context) -> Answer:
        op, successor = self.load.op(ctx)
        if op is not None and op is not PENDING and op.f in self.pending:
            spare = count_spare_clients(self.timeout_s)
            if sum(isinstance(thread, int) for thread in ctx.free) <= spare:
                op.time = max(op.time, self.pending[op.f].time + round(self.timeout_s / spare * 1e9))
        return op, None if successor is None else SpareClients(successor, self.timeout_s, self.pending)

    def update(self, ctx: Context, event: Op) -> Generator:
        pending = {f: op for f, op in self.pending.items() if op.process != event.process}
        if event.is_client and event.type == INVOKE:
            pending[event.f] = event
        return SpareClients(self.load.update(ctx, event), self.timeout_s, pending)
