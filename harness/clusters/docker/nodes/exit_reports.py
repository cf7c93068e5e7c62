"""Reports the exits that a run did not ask for. While a user's command may be replacing containers, the reports wait for its end."""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection

from splitbrain.harness.core.events.exits import NodeExit
from splitbrain.harness.core.verdicts.crash_codes import ABORT_CODES, TRAP_CODES


class ExitReports:
    """Passes events on to `emit`, or defers them. Any thread may call it."""

    def __init__(self, emit: Callable[[NodeExit], None]) -> None:
        self._emit = emit
        self._lock = threading.Lock()
        self._deferred: list[NodeExit] | None = None

    def report(self, event: NodeExit) -> None:
        """Report the exit of a node."""
        with self._lock:
            if self._deferred is None:
                self._emit(event)
            else:
                self._deferred.append(event)

    def defer(self) -> None:
        """Keep all reports until `release`."""
        with self._lock:
            self._deferred = self._deferred or []

    def release(self, explained: Collection[str]) -> None:
        """Emit the deferred reports, except about the `explained` nodes. That a container was replaced explains no crash."""
        with self._lock:
            deferred, self._deferred = self._deferred or [], None
            for event in deferred:
                if event.node not in explained or event.code in (*ABORT_CODES, *TRAP_CODES):
                    self._emit(event)
