"""Explains a run's crashes: what the process logged as its reason, and where that is in the log."""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict, deque
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from typing import NamedTuple

from splitbrain.checkers.crash_lines import MAX_TRACE_LINES, CrashLine, find_crash_line, quote_crash_line
from splitbrain.checkers.crash_rulings import FINDINGS, Ruling, rule_on_ends
from splitbrain.checkers.crash_scene import CrashScene
from splitbrain.checkers.crash_signs import Death, Sign
from splitbrain.checkers.process_ends import BURST_NS, MAX_AGE_NS, RECENT_NS, ProcessEnd, list_process_ends, read_signs
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.events.cluster import NodeChanged
from splitbrain.harness.core.events.exits import ExitApart, ExitByOthers, NodeExit
from splitbrain.harness.core.secrets.masking import mask
from splitbrain.harness.history.history import History
from splitbrain.harness.store.logs import PlacedLine

LOG_DELAY_NS = 20_000_000  # the last lines may arrive just after the news of the exit
MAX_LINES, MAX_CHARS = 100_000, 100_000_000  # of the last output that is searched


class Crash(NamedTuple):
    """A crash, which has no `exit` if its node lived on. If the log has its `reason`, that is in `line`."""

    node: str
    time: int
    exit: NodeExit | None
    reason: CrashLine | None = None
    line: PlacedLine | None = None

    @property
    def code(self) -> int | None:
        """The exit code, if there is one."""
        return None if self.exit is None else self.exit.code

    @property
    def kind(self) -> str | None:
        """What is equal for the crashes from one bug."""
        if self.reason is not None:
            return self.reason.signature
        return None if self.code is None else f"exit code {self.code}"


def list_crashes(history: History, context: CheckContext) -> list[ProcessEnd]:
    """Return the crashes that are findings, whether or not their nodes exited."""
    return CrashEvidence(history, context).list_ends(*FINDINGS)


class CrashEvidence:
    """The ends of one run's processes, and its logs. `signs` are read from those unless they are given."""

    def __init__(self, history: History, context: CheckContext, signs: Mapping[str, Sequence[Sign]] | None = None) -> None:
        self._logs = context.service_lines
        self.scene = CrashScene(history, context)
        if signs is None:
            signs = read_signs(self._logs, context.log)
        ends = list_process_ends(context.log, signs, self.scene.has_interfered)
        self._rulings = list(rule_on_ends(ends, self.scene))

    def list_ends(self, *rulings: Ruling) -> list[ProcessEnd]:
        """Return the ends that have one of these rulings, in order of time."""
        return [end for end, ruling in self._rulings if ruling in rulings]

    def explain(self, end: ProcessEnd) -> Crash:
        """Return an end with the reason that its own process logged, if it did."""
        crash = Crash(end.node, end.time, end.exit)
        if end.signs:
            return Crash(end.node, end.time, None, *self._explain_signs(end))
        if end.death is Death.KILLED:  # it got no chance to say anything, so it had survived whatever it logged
            return crash
        lines = self._read_lines(end, end.time - MAX_AGE_NS, end.output_end + LOG_DELAY_NS)
        first_recent = bisect_left(lines, end.time - RECENT_NS, key=lambda line: line.time)
        reason = find_crash_line([line.text for line in lines], first_recent)
        return crash if reason is None else crash._replace(reason=reason, line=lines[reason.position])

    def _explain_signs(self, end: ProcessEnd) -> tuple[CrashLine, PlacedLine]:
        """A signal from outside is its own reason. Otherwise the process has usually logged a better one than the sign."""
        sign = next(sign for sign in end.signs if sign.form.death is end.death)
        last = end.signs[-1]
        trace_ns = 0 if last.form.is_from_parent else BURST_NS  # a parent's report comes after the stack trace
        lines = self._read_lines(end, end.time - RECENT_NS, last.line.time + trace_ns)
        last_position = bisect_left(lines, last.line.offset, key=lambda line: line.offset)
        del lines[last_position + (1 if last.form.is_from_parent else MAX_TRACE_LINES) :]
        offsets = [line.offset for line in lines]
        if sign.line.offset not in offsets:
            return quote_crash_line([mask(sign.line.text)], 0), sign.line
        texts = [line.text for line in lines]
        reason = None
        if end.death not in (Death.TRAPPED, Death.KILLED):
            reason = find_crash_line(texts, bisect_left(lines, end.time - BURST_NS, key=lambda line: line.time))
        reason = reason or quote_crash_line(texts, offsets.index(sign.line.offset))
        return reason, lines[reason.position]

    @cached_property
    def _boundaries(self) -> dict[str, list[int]]:
        """Node -> the times at which the output of one process is over."""
        boundaries = defaultdict(list)
        for event in self.scene.events.select(ExitByOthers, ExitApart, NodeChanged):
            boundaries[event.node].append(event.time + LOG_DELAY_NS)
        for end, _ in self._rulings:
            if not end.signs:
                boundaries[end.node].append(end.output_end + LOG_DELAY_NS)
            elif end.death is not Death.POSSIBLE:
                boundaries[end.node].append(end.output_end + 1)
        for node in {end.node for end, _ in self._rulings}:
            boundaries[node] += [fault.certain[0] for fault in self.scene.list_endings(node) if fault.in_place]
            boundaries[node].sort()
        return boundaries

    def _read_lines(self, end: ProcessEnd, begin: int, until: int) -> list[PlacedLine]:
        """Return the node's lines between two times, without those of earlier processes."""
        if self._logs is None:
            return []
        if earlier_count := bisect_left(self._boundaries[end.node], end.time):
            begin = max(begin, self._boundaries[end.node][earlier_count - 1])
        lines: deque[PlacedLine] = deque()
        chars = 0
        with suppress(OSError):  # the finding then quotes the last output that its event has
            for line in self._logs.read_node(end.node, begin, until):
                lines.append(line._replace(text=mask(line.text)))
                chars += len(lines[-1].text)
                while len(lines) > MAX_LINES or chars > MAX_CHARS:
                    chars -= len(lines.popleft().text)
        return list(lines)
