"""Degraded links made by relays, which can delay and throttle streams and reset connections.

A relay is a TCP proxy in front of a node, used where nodes have no network namespaces. It has no access to packets, so this is all that it
can do to TCP. A link's "quality" is a dict with the optional keys `delay_ms`, `jitter_ms`, `rate_kbit` and `loss`. The effects end with the
harness.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.protocols.cluster import LinkController
from splitbrain.harness.core.protocols.fault_backend import Evidence, Pair, PairEvidence, UndoEvidence

NO_PACKETS = "relays forward TCP streams, so packets cannot be lost, duplicated, reordered or corrupted"
MESSAGE_NETWORK_LIMITS = "messages between these nodes can only be delayed, rate-limited, dropped or blocked"
RESET_MECHANISM = "the relays close connections (RST)"
RATE_PROBE_S = 0.2  # probes are sized to take this long on a throttled link
MIN_PROBE_BYTES, MAX_PROBE_BYTES = 200, 40_000
SLACK_MS, MAX_HEALTHY_DELAY_MS = 1.0, 50.0


class _Degradation(NamedTuple):
    """An active degradation: its pairs and settings, its start time, and the byte counts at that time."""

    pairs: tuple[Pair, ...]
    quality: Mapping[str, float]
    since: float
    base: Mapping[Pair, int]


def mechanisms(name: str, lossy: bool = False) -> dict[str, Mechanism]:
    """Return the relays' mechanisms other than partitions. `lossy` is for a network that carries messages and can lose them."""
    works = ("delay", "rate", "loss") if lossy else ("delay", "rate")
    result = {f"shape:{kind}": Mechanism(f"shape:{kind}", name) for kind in works}
    for kind in {"loss", "duplicate", "reorder", "corrupt"}.difference(works):
        result[f"shape:{kind}"] = Mechanism(f"shape:{kind}", works=False, why=MESSAGE_NETWORK_LIMITS if lossy else NO_PACKETS)
    if lossy:
        unsupported = {kind: Mechanism(kind, works=False, why=MESSAGE_NETWORK_LIMITS) for kind in ("reset", "flap")}
        return {**result, **unsupported}
    flap = Mechanism("flap", works=False, why="relays have no timer of their own, so flapping would depend on the harness's event loop")
    return {**result, "reset": Mechanism("reset", RESET_MECHANISM), "flap": flap}


class RelayDegradations:
    """All degraded links of one run in relay mode."""

    def __init__(self, links: LinkController) -> None:
        self._links = links
        self._degradations: dict[str, _Degradation] = {}

    @property
    def tokens(self) -> list[str]:
        """The ids of the faults that are degrading links."""
        return list(self._degradations)

    @property
    def degraded_pairs(self) -> set[Pair]:
        """The currently degraded pairs."""
        return set(self._combined())

    def pairs(self, token: str) -> tuple[Pair, ...]:
        """Return the pairs of one fault."""
        return self._degradations[token].pairs

    def traces(self) -> list[str]:
        """Describe the degraded links."""
        return [f"the relays degrade the link from {source} to {destination}" for source, destination in sorted(self._combined())]

    def _combined(self) -> dict[Pair, dict[str, float]]:
        """Combine all faults per pair: delays and jitter add up, losses are independent, and the lowest rate wins."""
        by_pair: dict[Pair, dict[str, float]] = {}
        for degradation in self._degradations.values():
            for pair in degradation.pairs:
                total = by_pair.setdefault(pair, {"delay_ms": 0.0, "jitter_ms": 0.0, "rate_kbit": 0.0, "loss": 0.0})
                total["loss"] = 1 - (1 - total["loss"]) * (1 - degradation.quality.get("loss", 0.0))
                for name in ("delay_ms", "jitter_ms"):
                    total[name] += degradation.quality.get(name, 0.0)
                rates = [rate for rate in (total["rate_kbit"], degradation.quality.get("rate_kbit", 0.0)) if rate]
                total["rate_kbit"] = min(rates, default=0.0)
        return by_pair

    async def shape(self, token: str, pairs: Sequence[Pair], quality: Mapping[str, float], cut: Sequence[Pair]) -> Evidence:
        """Degrade these pairs, and measure each with a probe unless it is blocked."""
        start = time.monotonic()
        self._degradations[token] = _Degradation(tuple(pairs), dict(quality), start, dict(await self._links.worsened()))
        wanted = self._combined()
        await self._links.worsen(wanted)
        took_ms = (time.monotonic() - start) * 1e3
        report = await asyncio.gather(*(self._verify(pair, wanted[pair], pair in cut) for pair in pairs))
        reasons = [pair["why"] for pair in report if pair.get("why")]
        evidence: Evidence = {
            "mechanism": self._links.mechanism,
            "in_place": not reasons,
            "quality": dict(quality),
            "pairs": list(report),
            "took_ms": round(took_ms, 2),
        }
        return {**evidence, "why": "; ".join(reasons)} if reasons else evidence

    async def _verify(self, pair: Pair, degradation: Mapping[str, float], is_blocked: bool) -> PairEvidence:
        """Time one probe on the pair, and check that it took at least as long as the degradation demands."""
        report: PairEvidence = {"src": pair[0], "dst": pair[1], "in_place": True, "proof": "rule"}
        if is_blocked:
            return report
        # A rate limit shows only in a probe that is large enough. The least time is the shortest delay plus the time to
        # transmit it.
        bytes_per_ms = degradation["rate_kbit"] / 8
        size = int(min(MAX_PROBE_BYTES, max(MIN_PROBE_BYTES, bytes_per_ms * RATE_PROBE_S * 1e3))) if bytes_per_ms else 0
        min_ms = max(0.0, degradation["delay_ms"] - degradation["jitter_ms"]) + (size / bytes_per_ms if bytes_per_ms else 0.0)
        took = await self._links.measure(*pair, size, 2 * (min_ms + 2 * degradation["jitter_ms"]) / 1e3 + 1.0)
        if took is None:
            return {**report, "in_place": False, "why": f"a probe from {pair[0]} does not reach {pair[1]}"}
        measured = {"delay_ms": round(took * 1e3, 1), "bytes": size}
        if took * 1e3 < min_ms - SLACK_MS:
            why = f"a probe from {pair[0]} to {pair[1]} took {took * 1000.0:.1f} ms, expected {min_ms:.1f} ms or more"
            return {**report, "in_place": False, "measured": measured, "why": why}
        return {**report, "proof": "probe", "measured": measured}

    async def undo(self, token: str, unsure: Sequence[Pair]) -> UndoEvidence:
        """Undo one fault. `unsure` lists the pairs that cannot be probed because they are blocked or a node is down."""
        degradation = self._degradations.pop(token)
        counts, wanted = await self._links.worsened(), self._combined()
        await self._links.worsen(wanted)
        report: list[PairEvidence] = [
            {"src": a, "dst": b, "bytes": counts.get((a, b), 0) - degradation.base.get((a, b), 0)} for a, b in degradation.pairs
        ]
        restored = [pair for pair in degradation.pairs if pair not in wanted and pair not in unsure]
        took = await asyncio.gather(*(self._links.measure(*pair, 0, 1.0) for pair in restored))
        late = [pair for pair, seconds in zip(restored, took, strict=True) if seconds is None or seconds * 1e3 > MAX_HEALTHY_DELAY_MS]
        evidence: UndoEvidence = {
            "exercised": any(pair["bytes"] for pair in report),
            "in_place": not late,
            "pairs": report,
            "idle": [[pair["src"], pair["dst"]] for pair in report if not pair["bytes"]],
            "lasted_s": round(time.monotonic() - degradation.since, 3),
        }
        return {**evidence, "why": f"probes from {late[0][0]} to {late[0][1]} are still delayed"} if late else evidence

    async def reset(self, pairs: Sequence[Pair]) -> Evidence:
        """Close both ends of every connection between these nodes."""
        start = time.monotonic()
        report: list[PairEvidence] = []
        total_reset = 0
        for a, b in sorted({(min(pair), max(pair)) for pair in pairs}):
            before = await self._links.reset([(a, b)])
            total_reset += before
            report.append({"src": a, "dst": b, "before": before, "after": 0, "in_place": True})
        took_ms = round((time.monotonic() - start) * 1e3, 2)
        return {
            "mechanism": RESET_MECHANISM,
            "in_place": True,
            "exercised": total_reset > 0,
            "connections": total_reset,
            "pairs": report,
            "took_ms": took_ms,
        }
