"""The undo log of one run, kept in memory by the agent and mirrored through a pipe to its watchdog.

The agent may be killed at any moment, and the watchdog must then know what to undo. So the agent sends a record of each change before
making it, and cancels the record only after undoing it. This is the write-ahead rule of database recovery. The invariant is that the
watchdog receives a record of every change that is in effect. It may also undo a change that was never made or is already undone, so undo
functions must be idempotent. For example:

    agent                                  watchdog's copy
    record_change("cgroup", path, data)    {("cgroup", path): data}
    creates the group                      if the agent dies around here, the watchdog removes the group if it exists
    removes the group
    record_undone("cgroup", path)          {}

Values that other harnesses may change too (limits, stopped processes, clocks) are tracked by `claims.py` instead.
"""

from __future__ import annotations

import json
import os
from typing import Any

from ..errors import format_error
from .changes import UNDO_FUNCTIONS
from .claims import Claims


class Ledger:
    """The changes that one run must undo, and its claims. `pipe` leads to the watchdog; the watchdog's own copy has none."""

    def __init__(self, pipe: int | None = None) -> None:
        self.run, self.lease_s = "", 8.0
        self.changes: dict[tuple[str, str], Any] = {}  # (kind, key) -> the data that the kind's undo function needs
        self.claims = Claims()  # for values that other harnesses may change too
        self.group_users: dict[str, set[tuple[str, str]]] = {}  # control group that we made -> its users (controller, node)
        self._pipe = pipe

    def record(self, record_type: str, *details: Any) -> None:
        """Apply a record to this ledger and send it to the watchdog. `apply_record` lists the types and their details."""
        self.apply_record({"note": record_type, "details": list(details)})
        self.send({"note": record_type, "details": list(details)})

    def record_change(self, kind: str, key: str, undo_data: Any) -> None:
        """Record a change that is about to be made. The undo function of `kind` gets `key` and `undo_data`, which must be JSON data."""
        self.record("did", kind, key, undo_data)

    def record_undone(self, kind: str, key: str) -> None:
        """Record that a change has been undone."""
        self.record("undid", kind, key)

    def send_heartbeat(self) -> None:
        """Send a heartbeat to the watchdog."""
        self.send({"beat": 1})

    def send(self, message: dict[str, Any]) -> None:
        """Send one line to the watchdog. Errors are ignored: the agent notices a dead watchdog through their other pipe."""
        if self._pipe is not None:
            try:
                os.write(self._pipe, json.dumps(message).encode() + b"\n")
            except OSError:
                pass

    def apply_record(self, message: dict[str, Any]) -> None:
        """Apply one record, {"note": its type, "details": [...]}, to this ledger.

        The types and their details:

            run     the run id, the lease in seconds, and optionally the folder of the shared record
            did     the kind, key and undo data of a change that is about to be made
            undid   the kind and key of a change that has been undone
        """
        record_type, details = message["note"], message["details"]
        if record_type == "run":
            self.run, self.lease_s, *record_folder = details
            self.claims.configure(self.run, self.lease_s, *record_folder)
        elif record_type == "did":
            self.changes[details[0], details[1]] = details[2]
        elif record_type == "undid":
            self.changes.pop((details[0], details[1]), None)

    def undo(self) -> list[str]:
        """Release all claims and undo all changes. Return a description of each failure."""
        return self._release_claims() + self._undo_changes()

    def _release_claims(self) -> list[str]:
        try:
            return self.claims.release_all()[1]
        except Exception as error:
            return [format_error(error)]

    def _undo_changes(self) -> list[str]:
        failures = []
        # Newest first, because a later change may depend on an earlier one.
        for (kind, key), undo_data in reversed(list(self.changes.items())):
            try:
                UNDO_FUNCTIONS[kind](key, undo_data)
                self.changes.pop((kind, key), None)
            except Exception as error:  # one failure must not keep the older changes in effect
                failures.append(f"{kind} of {key} was not undone: {format_error(error)}")
        return failures
