"""Reports the exits that a run did not ask for. While a user's command may be replacing containers, the reports wait for its end."""

from __future__ import annotations

import threading
from collections.abc import Collection, Mapping
from typing import Any

from splitbrain.harness.core.crash_codes import ABORT_CODES, TRAP_CODES
from splitbrain.harness.core.protocols.cluster import Emit


class ExitReports:
    """Passes events on to `emit`, or defers them. Any thread may call it."""

    def __init__(self, emit: Emit) -> None:
        self._emit = emit
        self._lock = threading.Lock()
        self._deferred: list[tuple[str, Mapping[str, Any]]] | None = None

    def report(self, kind: str, fields: Mapping[str, Any]) -> None:
        """Report the exit of the node in `fields`."""
        with self._lock:
            if self._deferred is None:
                self._emit(kind, fields)
            else:
                self._deferred.append((kind, fields))

    def defer(self) -> None:
        """Keep all reports until `release`."""
        with self._lock:
            self._deferred = self._deferred or []

    def release(self, explained: Collection[str]) -> None:
        """Emit the deferred reports, except about the `explained` nodes. That a container was replaced explains no crash."""
        with self._lock:
            deferred, self._deferred = self._deferred or [], None
            for kind, fields in deferred:
                if fields["node"] not in explained or fields.get("code") in (*ABORT_CODES, *TRAP_CODES):
                    self._emit(kind, fields)
