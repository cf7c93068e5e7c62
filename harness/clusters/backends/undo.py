"""A fault backend's pending clean-up: undo functions that faults have registered, and services that are allowed to exit.

Some faults cannot be undone by the agent. A fault that removes a member, for example, registers a function that makes it join again. The
function stays registered until it succeeds, so the final heal retries one that failed when its fault ended.

A process that dies under a memory limit is not a finding if it comes back. The events `may-exit` and `may-exit-no-more` mark the period in
which an exit is allowed.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence

from splitbrain.harness.core.error_words import name_error
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.events.exits import MayExit, MayExitNoMore
from splitbrain.harness.core.protocols.fault_backend import UndoEvidence

EXIT_REASONS: Mapping[str, str] = {"limit:memory": "its memory is limited", "limit:fds": "its file descriptors are limited"}
Undo = Callable[[], Awaitable[UndoEvidence]]


class PendingUndo:
    """The pending clean-up of one run."""

    def __init__(self, emit: Emit) -> None:
        self._emit = emit
        self._undo: dict[str, Undo] = {}
        self._locks: dict[str, asyncio.Lock] = {}  # held while a fault's undo function runs
        self._allowed_exits: dict[str, list[str]] = {}  # fault id -> nodes whose services may exit on their own
        self._limits: set[str] = set()  # the ids of those that are resource limits, whose undo restarts nothing

    def register(self, token: str, undo: Undo, leaving: Sequence[str] = ()) -> None:
        """Register `undo` for this fault. Until it is undone, services on the `leaving` nodes may exit on their own."""
        self._undo[token] = undo
        if leaving:
            self._allow_exits(token, list(leaving), "the fault may make it exit")

    def has_undo(self, token: str) -> bool:
        """Return True if the fault has an undo function."""
        return token in self._undo

    @property
    def tokens(self) -> list[str]:
        """The ids of the faults with pending clean-up."""
        return list(dict.fromkeys([*self._undo, *self._allowed_exits]))

    async def run_undo(self, token: str) -> list[UndoEvidence]:
        """Call the fault's undo function, if it has one, and return its evidence. A failure is returned as evidence too.

        A second caller waits for the first. The final heal would otherwise start a removed member that is about to rejoin.
        """
        if token not in self._undo:
            return []
        async with self._locks.setdefault(token, asyncio.Lock()):
            undo = self._undo.get(token)
            if undo is None:
                return []
            try:
                evidence = await undo()
            except (SplitbrainError, OSError, TimeoutError) as error:
                evidence = {"exercised": False, "in_place": False, "why": str(error).partition("\n")[0] or name_error(error)}
            if evidence["in_place"]:  # otherwise the final heal tries again
                del self._undo[token]
            return [evidence]

    def allow_exits_for(self, token: str, effect: str, nodes: list[str]) -> None:
        """Allow these nodes' services to exit during the fault, if its effect can cause that."""
        if effect in EXIT_REASONS:
            self._limits.add(token)
            self._allow_exits(token, nodes, EXIT_REASONS[effect])

    def _allow_exits(self, token: str, nodes: list[str], why: str) -> None:
        self._allowed_exits[token] = nodes
        self._emit(MayExit(token, nodes, why, for_good=False))

    def allowed_to_exit(self, token: str) -> Sequence[str]:
        """Return the nodes whose services were allowed to exit during this fault."""
        return self._allowed_exits.get(token, ())

    def forget(self, token: str, down: Collection[str] = ()) -> None:
        """End the fault's allowance, so that later exits are findings. `down` has the nodes that were not running when it ended."""
        if self.has_undo(token):  # a member that could not rejoin is still removed
            return
        if nodes := self._allowed_exits.pop(token, []):
            running = [node for node in nodes if token in self._limits and node not in down]
            self._emit(MayExitNoMore(token, nodes, running))
