"""Delay: a node's packets arrive late.

Breaks        time-outs, leases and failure detectors tuned to a fast network; pipelines without flow control.
Kinds         delay, with jitter: uniform within +-jitter, order kept.
Mechanism     netem on the receiver's port where Linux has it, otherwise the same effect in userspace (docs/reference/faults.md#links).
Proof         a burst of the agent's own probes takes at least delay - jitter. Exercised: the nodes' own packets were delayed.
Undone by     heal, the run's end, the harness's death, or expiry of the lease. Queued frames are delivered at once.
Cannot reach  clients on the host; in relay mode it delays bytes of TCP streams, not packets.
              In a run by URL it delays only the clients' connections.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, ClassVar

from splitbrain.harness.core.nemesis.fault import Fault, Outcome, View
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.records.conditions import FaultCondition, Progress
from splitbrain.harness.core.settings.options import Option
from splitbrain.nemeses.shared.link_quality import LINK_OPTIONS, degrade_links, sample_links
from splitbrain.nemeses.shared.outcomes import undone


class Delay(Fault):
    """Delay packets."""

    name: ClassVar[str] = "delay"
    effect: ClassVar[str] = "shape:delay"
    consequences: ClassVar = (Consequence.ISOLATES_NODE,)
    impact: ClassVar = Impact()
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Progress(),)
    title: ClassVar[str] = "packets are delayed: latency and jitter"
    options: ClassVar = {
        "delay": Option("50ms", "delay of each packet", bounds=(0, 60), is_time=True),
        "jitter": Option("10ms", "largest random deviation from the delay", bounds=(0, 60), is_time=True),
        **LINK_OPTIONS,
    }

    def nonsense(self, params: Mapping[str, Any]) -> str:
        """Return an error message if both delay and jitter are 0, otherwise ""."""
        return "" if params["delay"] or params["jitter"] else "delay and jitter are both 0, so nothing would be delayed"

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose a delay from 50 ms up to the failover time (at most 0.5 s), where most failure detectors have their threshold."""
        target, link_params = sample_links(rng)
        delay = round(rng.uniform(0.05, max(0.1, min(0.5, failover_s))), 3)
        return target, {**link_params, "delay": delay, "jitter": round(delay / 5, 3)}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Delay packets between the pairs."""
        return await degrade_links(plane, token, targets, params, view, delay_ms=params["delay"] * 1e3, jitter_ms=params["jitter"] * 1e3)

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Restore the links, unless another fault still affects them."""
        return await undone(plane, token)
