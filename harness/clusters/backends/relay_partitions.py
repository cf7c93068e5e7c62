"""Partitions made by relays, for clusters without namespaces. Each node's relay holds back data from blocked callers.

Several faults may block the same pair, but the relays take the complete set of blocked pairs each time. Like any partition, this one is
verified by a probe, and by looking for ways around the relays while it lasts. The relays exit with the harness, so no agent is needed to
undo it.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import NamedTuple

from splitbrain.harness.clusters.backends.relay_degradation import RelayDegradations
from splitbrain.harness.core.protocols.cluster import LinkController, Status
from splitbrain.harness.core.protocols.fault_backend import Evidence, Pair, PairEvidence, UndoEvidence

WATCH_INTERVAL_S = 0.5


class _Partition(NamedTuple):
    """An active partition: its pairs, its start time, and the drop counts at that time."""

    pairs: tuple[Pair, ...]
    since: float
    base: Mapping[Pair, int]


class RelayPartitions:
    """All partitions of one run in relay mode."""

    def __init__(self, links: LinkController, status: Callable[[str], Awaitable[Status]]) -> None:
        self._links, self._status, self.mechanism, self.lossy = links, status, links.mechanism, links.lossy
        self._partitions: dict[str, _Partition] = {}
        self.shapes = RelayDegradations(links)
        self._bypassed: dict[str, str] = {}  # fault id -> how traffic could avoid it
        self._watcher: asyncio.Task[None] | None = None

    @property
    def tokens(self) -> list[str]:
        """The ids of the faults that are blocking or degrading links."""
        return [*self._partitions, *self.shapes.tokens]

    def holds(self, token: str) -> bool:
        """Return True while the fault is blocking or degrading links."""
        return token in self.tokens

    def traces(self) -> list[str]:
        """Describe the blocked and degraded links."""
        cut = [f"the relays block traffic from {source} to {destination}" for source, destination in sorted(self._blocked_pairs())]
        return cut + self.shapes.traces()

    def _blocked_pairs(self) -> set[Pair]:
        return {pair for cut in self._partitions.values() for pair in cut.pairs}

    async def cut(self, token: str, pairs: Sequence[Pair]) -> Evidence:
        """Block the pairs, and verify that probes do not get through."""
        start = time.monotonic()
        self._partitions[token] = _Partition(tuple(pairs), start, dict(await self._links.dropped()))
        await self._links.set_cut(sorted(self._blocked_pairs()))
        took_ms = (time.monotonic() - start) * 1e3
        arrivals = await asyncio.gather(*(self._links.probe(*pair) for pair in pairs))
        reports: list[PairEvidence] = [
            {"src": source, "dst": destination, "in_place": not arrived, "proof": "probe"}
            for (source, destination), arrived in zip(pairs, arrivals, strict=True)
        ]
        leaks = [f"{pair['src']} to {pair['dst']}: the probes still got through" for pair in reports if not pair["in_place"]]
        evidence: Evidence = {"mechanism": self.mechanism, "in_place": not leaks, "pairs": reports, "took_ms": round(took_ms, 2)}
        return {**evidence, "why": "; ".join(leaks)} if leaks else await self._start_watching(token, evidence)

    async def _start_watching(self, token: str, evidence: Evidence) -> Evidence:
        """Return the evidence, as not verified if the nodes have a way around the fault. Keep looking for one while it lasts."""
        if not evidence["in_place"]:
            return evidence
        await self._note_bypasses()
        if self._watcher is None or self._watcher.done():
            self._watcher = asyncio.create_task(self._watch())
        return {**evidence, "in_place": False, "why": self._bypassed[token]} if token in self._bypassed else evidence

    async def _watch(self) -> None:
        while self.tokens:
            await asyncio.sleep(WATCH_INTERVAL_S)
            await self._note_bypasses()

    async def _note_bypasses(self) -> None:
        faults = {token: each.pairs for token, each in self._partitions.items()} | {t: self.shapes.pairs(t) for t in self.shapes.tokens}
        pairs = sorted({pair for fault_pairs in faults.values() for pair in fault_pairs})
        if not pairs:
            return
        try:
            pids = {node: (await self._status(node)).pids for node in {node for pair in pairs for node in pair}}
            found = await self._links.find_bypasses(pairs, pids)
        except OSError as error:
            found = dict.fromkeys(pairs, f"the nodes' sockets could not be inspected: {error}")
        for token, fault_pairs in faults.items():
            if self.holds(token) and (why := next((found[pair] for pair in fault_pairs if pair in found), "")):
                self._bypassed.setdefault(token, why)

    async def shape(self, token: str, pairs: Sequence[Pair], quality: Mapping[str, float]) -> Evidence:
        """Degrade the pairs."""
        return await self._start_watching(token, await self.shapes.shape(token, pairs, quality, sorted(self._blocked_pairs())))

    async def undo(self, token: str) -> UndoEvidence:
        """Undo one fault. Its evidence has "unverified" if the nodes had a way around it."""
        await self._note_bypasses()
        if not self.holds(token):  # the final heal has undone it in the meantime
            return {"exercised": False, "in_place": True}
        evidence = await self._undo(token)
        if not self.tokens and self._watcher is not None:
            self._watcher.cancel()
            self._watcher = None
        return {**evidence, "unverified": why} if (why := self._bypassed.pop(token, "")) else evidence

    async def _undo(self, token: str) -> UndoEvidence:
        """Undo one fault and verify that its links work again. If a drop counter was reset in between, its current value is used."""
        if token in self.shapes.tokens:
            down = {node for pair in self.shapes.pairs(token) for node in pair if not (await self._status(node)).running}
            unsure = [pair for pair in self.shapes.pairs(token) if pair in self._blocked_pairs() or set(pair) & down]
            return await self.shapes.undo(token, unsure)
        partition = self._partitions.pop(token)
        counts = await self._links.dropped()
        await self._links.set_cut(sorted(self._blocked_pairs()))
        reports: list[PairEvidence] = []
        for pair in partition.pairs:
            count, base = counts.get(pair, 0), partition.base.get(pair, 0)
            reports.append({"src": pair[0], "dst": pair[1], "dropped": count - base if count >= base else count})
        # Probe only the pairs that no other fault still affects.
        unblocked = [pair for pair in partition.pairs if pair not in self._blocked_pairs() and pair not in self.shapes.degraded_pairs]
        arrivals = await asyncio.gather(*(self._links.probe(*pair) for pair in unblocked))
        down = {node for pair in unblocked for node in pair if not (await self._status(node)).running}
        # A node that is down answers no probe, so its silence is not a failure.
        silent = [pair for pair, arrived in zip(unblocked, arrivals, strict=True) if not arrived and not down & set(pair)]
        idle = [[pair["src"], pair["dst"]] for pair in reports if not pair["dropped"]]
        evidence: UndoEvidence = {
            "exercised": len(idle) < len(reports) or self._links.silent,
            "in_place": not silent,
            "pairs": reports,
            "idle": idle,
            "lasted_s": round(time.monotonic() - partition.since, 3),
        }
        return {**evidence, "why": f"a probe from {silent[0][0]} still does not reach {silent[0][1]}"} if silent else evidence
