"""Explains a run's unexpected exits: what the process logged as its reason, where that is in the log, and the last fault on its node."""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict, deque
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from splitbrain.checkers.crash_lines import CrashLine, find_crash_line
from splitbrain.harness.check.dead_answers import EXIT_EVENTS
from splitbrain.harness.check.intervals import SILENCING_KINDS, FaultInterval, fault_intervals, get_affected_nodes
from splitbrain.harness.check.protocol import CheckContext
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.masking import mask
from splitbrain.harness.history.history import History
from splitbrain.harness.store.logs import PlacedLine

RECENT_NS, MAX_AGE_NS = 5_000_000_000, 60_000_000_000  # before the exit; see `find_crash_line`
LOG_DELAY_NS = 20_000_000  # the last lines may arrive just after the news of the exit
MAX_LINES, MAX_CHARS = 100_000, 100_000_000  # of the last output that is searched
SIGKILL_CODES = (-9, 137)


class Crash(NamedTuple):
    """An exit event. If the log has its `reason`, that is in `line`."""

    event: Mapping[str, Any]
    reason: CrashLine | None = None
    line: PlacedLine | None = None

    @property
    def node(self) -> str:
        """The node that crashed."""
        return str(self.event.get("node"))

    @property
    def kind(self) -> str | None:
        """What is equal for the crashes from one bug."""
        if self.reason is not None:
            return self.reason.signature
        code = self.event.get("code")
        return None if code is None else f"exit code {code}"


class CrashEvidence:
    """The logs and the faults of one run."""

    def __init__(self, history: History, context: CheckContext) -> None:
        self._logs = context.service_lines
        self._faults: list[FaultInterval] = []
        with suppress(HistoryError):  # other checkers report a damaged history, and a crash remains a crash
            self._faults = [fault for fault in fault_intervals(history) if not fault.skipped]
        self._process_ends: dict[str, list[int]] = defaultdict(list)  # by node
        for event in context.events:
            if event.get("event") in EXIT_EVENTS:
                self._process_ends[str(event.get("node"))].append(event["time"] + LOG_DELAY_NS)
        for fault in self._faults:
            if fault.in_place and fault.kind in SILENCING_KINDS and fault.kind != "pause":
                for node in get_affected_nodes(fault.value):
                    self._process_ends[node].append(fault.certain[0])
        for times in self._process_ends.values():
            times.sort()

    def explain(self, event: Mapping[str, Any]) -> Crash:
        """Return an exit with the reason that its own process logged, if it did."""
        if event.get("code") in SIGKILL_CODES:  # it got no chance to say anything, so it had survived whatever it logged
            return Crash(event)
        lines = self._read_last_lines(str(event.get("node")), event["time"])
        first_recent = bisect_left(lines, event["time"] - RECENT_NS, key=lambda line: line.time)
        reason = find_crash_line([line.text for line in lines], first_recent)
        return Crash(event) if reason is None else Crash(event, reason, lines[reason.position])

    def _read_last_lines(self, node: str, exited: int) -> list[PlacedLine]:
        if self._logs is None:
            return []
        begin = exited - MAX_AGE_NS
        if earlier_count := bisect_left(self._process_ends[node], exited):
            begin = max(begin, self._process_ends[node][earlier_count - 1])
        lines: deque[PlacedLine] = deque()
        chars = 0
        with suppress(OSError):  # the finding then quotes the last output that its event has
            for line in self._logs.read_node(node, begin, exited + LOG_DELAY_NS):
                lines.append(line._replace(text=mask(line.text)))
                chars += len(lines[-1].text)
                while len(lines) > MAX_LINES or chars > MAX_CHARS:
                    chars -= len(lines.popleft().text)
        return list(lines)

    def find_last_fault(self, crash: Crash) -> FaultInterval | None:
        """Return the fault on the node that began or was lifted last before the crash."""
        exited = crash.event["time"]

        def get_last_change(fault: FaultInterval) -> int:
            lifted = fault.certain[1]
            return lifted if lifted is not None and lifted <= exited else fault.start

        earlier = [fault for fault in self._faults if fault.start <= exited and crash.node in get_affected_nodes(fault.value)]
        return max(reversed(earlier), key=get_last_change, default=None)
