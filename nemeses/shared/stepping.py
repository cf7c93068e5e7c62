"""Delivers held messages turn by turn, knowing only their sizes and ages, and which nodes claim to be primary.

Example, for Raft: n2 times out, and its request waits. Turn 1 delivers it to n3. Turn 2 delivers n3's vote. Before turn 3, n2 claims to be
primary, so its first entries stay held. A pre-vote or a view change only takes more turns.

Invariant: a turn delivers only what was waiting before the nodes were last asked for the primary. So nothing that a new primary has sent is
delivered, provided that it claims its role before it acts on it, and that the nodes answer promptly.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence

from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.protocols.fault_backend import Burst, Pair, PlaneDefaults
from splitbrain.harness.core.records.steps import Step

POLL_S = 0.004  # a burst is complete after 3 ms
QUIET_S = 0.1  # what comes later is no answer, but the beginning of another exchange
MAX_ANSWER_S = 0.2  # a candidate does not wait much longer for its votes
STABLE_TURNS = 50
Waiting = Mapping[Pair, Sequence[Burst]]


class Claims:
    """Asks for the nodes that claim to be primary, beginning with those that are `known`. Call `close` afterwards.

    A restarted node may not answer until it has heard its peers. So an answer that takes long is not awaited, but used when it comes.
    """

    def __init__(self, poll: Callable[[], Awaitable[Sequence[str]]], known: Collection[str]) -> None:
        self._poll, self._latest = poll, set(known)
        self._pending: asyncio.Future[Sequence[str]] | None = None

    async def ask(self) -> set[str]:
        """Return the latest answer."""
        if self._pending is None:
            self._pending = asyncio.ensure_future(self._poll())
            await asyncio.wait([self._pending], timeout=MAX_ANSWER_S)
        if self._pending.done():
            self._latest, self._pending = set(self._pending.result()), None
        return self._latest

    def close(self) -> None:
        """Give up the poll that is under way, if any."""
        if self._pending is not None:
            self._pending.cancel()


class Stepper:
    """Releases these links for at most `limit_s`. Each delivers up to `bursts` at a time (0: all), followed by a pause of `gap_s`."""

    def __init__(self, queues: PlaneDefaults, links: Collection[Pair], limit_s: float, bursts: int = 0, gap_s: float = 0.0) -> None:
        self._queues, self._links, self._most_bursts, self._gap_s = queues, links, bursts or None, gap_s
        self._now = asyncio.get_running_loop().time
        self._began = self._now()
        self._deadline = self._began + limit_s
        self.steps: list[Step] = []
        self.exchange_turns = 0  # the turns since the links were last quiet

    async def step(self, claims: Claims, turns: int = 0) -> str:
        """Give turns until a receiver becomes primary, and return it. Return "" after that many turns or at the limit.

        Without a number of turns, also return "" once a receiver has stayed primary for so many that no election is to be expected.
        """
        receivers = {destination for _, destination in self._links}
        known, taken = await claims.ask(), 0
        incumbents = known & receivers
        while True:
            idle_from = self._now()
            waiting = await self._await_bursts() if not turns or taken < turns else {}
            was_quiet = self._now() - idle_from > QUIET_S
            claimants = await claims.ask()
            if winners := (claimants - known) & receivers:
                return min(winners)
            incumbents &= claimants
            if not waiting or (incumbents and not turns and taken >= STABLE_TURNS):
                return ""
            known = claimants  # a primary that steps down may win again
            speaker, _ = max(waiting, key=lambda link: waiting[link][0].age_s)
            self.steps += await self._deliver({link: bursts for link, bursts in waiting.items() if link[0] == speaker})
            taken += 1
            self.exchange_turns = 1 if was_quiet else self.exchange_turns + 1

    def measure_elapsed_s(self) -> float:
        """Return for how long it has released links."""
        return round(self._now() - self._began, 3)

    async def flow(self) -> None:
        """Deliver everything until the limit. Each link gets one step, with its totals."""
        totals: dict[Pair, Step] = {}
        while waiting := await self._await_bursts():
            for step in await self._deliver(waiting):
                total = totals.setdefault((step.src, step.dst), step)
                if total is not step:
                    total.bursts += step.bursts
                    total.size += step.size
        self.steps += totals.values()

    async def _await_bursts(self) -> Waiting:
        """Return what may be delivered next, as soon as there is any. Return nothing at the limit, or if the hold has ended."""
        with contextlib.suppress(Unsupported):  # the final heal has begun
            while self._now() < self._deadline:
                held = {link: bursts for link, bursts in (await self._queues.list_held()).items() if link in self._links}
                if not held or any(held.values()):
                    return {link: bursts[: self._most_bursts] for link, bursts in held.items() if bursts}
                await asyncio.sleep(POLL_S)
        return {}

    async def _deliver(self, chosen: Waiting) -> list[Step]:
        after_s = self.measure_elapsed_s()
        try:
            await self._queues.release({link: len(bursts) for link, bursts in chosen.items()})
        except Unsupported:  # likewise
            return []
        await asyncio.sleep(max(POLL_S, min(self._gap_s, self._deadline - self._now())))
        return [
            Step(*link, after_s, len(bursts), sum(burst.size for burst in bursts), round(bursts[0].age_s, 3))
            for link, bursts in chosen.items()
        ]
