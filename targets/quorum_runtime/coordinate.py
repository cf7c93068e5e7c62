"""Coordinates a request: sends a state to the N replicas and waits for W of them, or reads from them and merges the first R answers.

Every kind of cell (cells.py) and every pattern (node.py) uses these two steps. After W answers, the remaining requests continue in the
background until the deadline. Patterns add their own actions through hooks:

    before_writing  f(kind, key, state, deadline): awaited before the state is sent (commit wait); a Failure means nothing was stored
    while_writing   f(asking, plan, kind, key, state, deadline): adds further tasks whose answers count (sloppy quorums)
    after_writing   f(asking, plan, kind, key, state): runs in the background (hints for replicas that missed the write)
    after_reading   f(asking, plan, kind, cells_of, deadline): awaited before answering (read repair); a Failure fails the read

`asking` is the pending `QuorumRequest`, and `plan` names the request's replicas, R and W (levels.py). `cells_of(answer)` returns the cells
in a replica's answer as key -> state: one cell, or all under a prefix.

Source: DeCandia et al.: Dynamo, SOSP 2007, section 4.5.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from typing import Any

from .cells import Cells
from .levels import Plan
from .quorum import Failure, NoQuorum, QuorumRequest, Replicas

BeforeWriting = Callable[[str, str, Any, float], Awaitable[None]]
WhileWriting = Callable[[QuorumRequest, Plan, str, str, Any, float], None]
AfterWriting = Callable[[QuorumRequest, Plan, str, str, Any], Awaitable[None]]
CellsOfAnswer = Callable[[Any], dict[str, Any]]
AfterReading = Callable[[QuorumRequest, Plan, str, CellsOfAnswer, float], Awaitable[None]]


class Coordinator:
    """Coordinates requests by N, R and W."""

    def __init__(self, cells: Cells, replicas: Replicas) -> None:
        self.cells, self.replicas = cells, replicas
        self.before_writing: list[BeforeWriting] = []
        self.while_writing: list[WhileWriting] = []
        self.after_writing: list[AfterWriting] = []
        self.after_reading: list[AfterReading] = []

    async def store(self, plan: Plan, kind: str, key: str, state: Any, deadline: float) -> None:
        """Return when w replicas hold the state. A timeout raises an indefinite Failure, since replicas that got it keep it."""
        for hook in self.before_writing:
            await hook(kind, key, state, deadline)
        asking = self.replicas.ask(plan.names, {"op": "join", "kind": kind, "key": key, "state": state}, deadline)
        for while_hook in self.while_writing:
            while_hook(asking, plan, kind, key, state, deadline)
        for after_hook in self.after_writing:
            self.replicas.start(after_hook(asking, plan, kind, key, state))
        try:
            await asking.enough(plan.w)
        except NoQuorum as error:
            raise Failure(f"timed out, it may still take effect: {error}", definite=False) from None

    async def fetch(self, plan: Plan, kind: str, key: str, deadline: float) -> Any:
        """Return the merged state of the first r replicas that answer. A Failure is definite, since a read changes nothing."""
        request = {"op": "get", "kind": kind, "key": key}
        return (await self._read(plan, kind, request, lambda answer: {key: answer["state"]}, deadline))[key]

    async def fetch_all(self, plan: Plan, kind: str, prefix: str, deadline: float) -> dict[str, Any]:
        """Return all cells under a prefix, each merged from the first r replicas. They must be stored on the same nodes."""
        return await self._read(plan, kind, {"op": "scan", "kind": kind, "prefix": prefix}, lambda answer: dict(answer["states"]), deadline)

    async def _read(self, plan: Plan, kind: str, request: dict[str, Any], cells_of: CellsOfAnswer, deadline: float) -> dict[str, Any]:
        asking = self.replicas.ask(plan.names, request, deadline)
        try:
            answers = await asking.enough(plan.r)
        except NoQuorum as error:
            raise Failure(f"timed out: {error}", definite=True) from None
        cells = self.joined_all(kind, map(cells_of, answers.values()))
        # The slower replicas' answers are of use only to a hook, which then decides when to stop the requests.
        if not self.after_reading:
            asking.stop()
        for hook in self.after_reading:
            await hook(asking, plan, kind, cells_of, deadline)
        return cells

    def joined(self, kind: str, answers: dict[str, Any]) -> Any:
        """Merge the states in several replicas' answers."""
        join, state = self.cells.kinds[kind].join, self.cells.kinds[kind].EMPTY
        for answer in answers.values():
            state = join(state, answer["state"])
        return state

    def joined_all(self, kind: str, cells_per_replica: Iterable[dict[str, Any]]) -> dict[str, Any]:
        """Merge the cells of several replicas into key -> state."""
        kind_module = self.cells.kinds[kind]
        cells: dict[str, Any] = {}
        for replica_cells in cells_per_replica:
            for key, state in replica_cells.items():
                cells[key] = kind_module.join(cells.get(key, kind_module.EMPTY), state)
        return cells
