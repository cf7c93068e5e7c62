"""Tells of crashes while a run goes on, from its events and the new lines of its logs.

It reads no history. So it leaves to the checker what only the faults or the clients' answers can decide.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path

from splitbrain.checkers.crash_rulings import FINDINGS
from splitbrain.checkers.crash_signs import Death, Sign
from splitbrain.checkers.crashes import CrashEvidence
from splitbrain.checkers.process_ends import MAX_SIGNS, SECOND, ProcessEnd, read_signs
from splitbrain.checkers.unexpected_exit import summarize_crashes
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.history.history import History
from splitbrain.harness.store.logs import ServiceLines

OVERLAP_NS = 2 * SECOND  # is read again, since a line may be written later than its time, and a stack trace later than its first line


class CrashWatch:
    """Watches the run that is being written to `folder`."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._read_until = 0
        self._signs: dict[str, list[Sign]] = defaultdict(list)
        self._explained: set[tuple[str, int]] = set()  # node and time
        self._told: set[tuple[str, str | None]] = set()  # node and kind of crash

    def poll(self, events: Events) -> list[str]:
        """Return a headline for each kind of crash that is new on its node. `events` are all so far."""
        if not events:
            return []
        logs = ServiceLines(self._folder / "logs", events)
        self._read_new_signs(logs, events)
        evidence = CrashEvidence(History([]), CheckContext(events=events.for_users(), is_run=True, service_lines=logs), self._signs)
        headlines = []
        for end in evidence.list_ends(*FINDINGS):
            if (end.node, end.time) in self._explained or _needs_history(end, evidence.scene.application_nodes):
                continue
            self._explained.add((end.node, end.time))
            crash = evidence.explain(end)
            if (crash.node, crash.kind) not in self._told:
                self._told.add((crash.node, crash.kind))
                headlines.append(summarize_crashes([crash]))
        return headlines

    def _read_new_signs(self, logs: ServiceLines, events: Events) -> None:
        for node, signs in read_signs(logs, events, self._read_until - OVERLAP_NS).items():
            known = self._signs[node]
            last_offset = known[-1].line.offset if known else -1
            known += [sign for sign in signs if sign.line.offset > last_offset]
            del known[MAX_SIGNS:]
        self._read_until = events.end


def _needs_history(end: ProcessEnd, application_nodes: Sequence[str]) -> bool:
    if end.node in application_nodes:
        return end.may_restart
    return bool(end.signs) and end.death is Death.KILLED  # perhaps by a fault
