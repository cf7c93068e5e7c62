"""Unexpected exit: a node's service, or one of its processes, ended without being stopped.

Each such crash (a panic, a failed assertion, an out-of-memory kill) is reported as `unexpected-exit`, which rules out no consistency model.
`crash_rulings.py` says which ones a fault explains. The verdict is `unknown` if the only crashes are kills while the whole machine was out
of memory.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Any, ClassVar

from splitbrain.checkers.crash_lines import find_crash_line
from splitbrain.checkers.crash_rulings import FINDINGS, STOPPING_NS, Ruling
from splitbrain.checkers.crash_signs import Death
from splitbrain.checkers.crashes import Crash, CrashEvidence
from splitbrain.checkers.process_ends import CRASH, ProcessEnd
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.timeline.intervals import format_fault_phrase
from splitbrain.harness.core.decisions.overload import MEMORY, OVERLOAD_HINT, measure_overload_s
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.run import Overloaded
from splitbrain.harness.core.util.formatting import format_name_list, shorten
from splitbrain.harness.core.util.node_labels import LAST_OUTPUT_MARKER, LOGGED_MARKER, split_quoted_output
from splitbrain.harness.core.verdicts.checker_rulings import OCCURRENCES
from splitbrain.harness.core.verdicts.verdict import Anomaly, Reason, Verdict
from splitbrain.harness.history.history import History
from splitbrain.harness.store.logs import SERVICE_LOG

RUNS = frozenset({"load", "directed"})
MAX_EXAMPLES, MAX_KINDS = 8, 20
MAX_HEADLINE_QUOTE_CHARS = 100
FOLDERS = re.compile(r"(?<![\w.@+~:/-])/?(?:[\w.@+~-]+/)+(?=[\w-]+\.[A-Za-z])")  # before a file's name, but not in a URL
NOTES = {  # the code and the headline
    Ruling.LEAVING: ("crashed-while-leaving", "{} crashed during a change of membership, in which a leaving node may exit"),
    Ruling.STOPPING: ("crashed-while-stopping", "{} crashed during a fault or command that may stop it"),
    Ruling.RESTARTED: ("application-restarted", "{} exited while its database was down and restarted by itself, which counts as downtime"),
    Ruling.UNCONFIRMED: ("process-ended", "a process of {} ended unexpectedly, but nothing shows that it was the server"),
}


class UnexpectedExit:
    """Reads the run's `unexpected-exit` events and its nodes' logs."""

    name: ClassVar[str] = "unexpected-exit"

    def __init__(self, **options: Any) -> None:
        self.options = options

    @staticmethod
    def quote_reason(output: Sequence[str]) -> str:
        """Return the reason for the crash that ended this output, or "". The harness asks this about a service that failed to start."""
        reason = find_crash_line(output)
        return "" if reason is None else reason.quote

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with a reason and an anomaly for each different crash. Repeats fill the anomalies up to 8."""
        evidence = CrashEvidence(history, context)
        notes = list(_list_notes(evidence, context))
        ends = evidence.list_ends(*FINDINGS)
        if not ends:
            return Verdict(True, reasons=notes)
        shortages = Events(event for event in context.log.select(Overloaded) if event.lacks == MEMORY)
        if all(_is_killed_during(end, shortages) for end in ends):
            headline = f"{ends[0].node} was killed while the machine was out of memory"
            return Verdict.unknown("exit-undecided", headline, _describe_end(evidence.explain(ends[0])), OVERLOAD_HINT)
        by_kind: dict[str | None, list[Crash]] = {}
        for crash in map(evidence.explain, ends):
            by_kind.setdefault(crash.kind, []).append(crash)
        groups = list(by_kind.values())[:MAX_KINDS]
        shown = [group[0] for group in groups]
        repeats = sorted((crash for group in groups for crash in group[1:]), key=lambda crash: crash.time)
        shown += repeats[: max(0, MAX_EXAMPLES - len(shown))]
        anomalies = [_build_anomaly(crash, evidence, context) for crash in shown]
        reasons = []
        for group, first in zip(groups, anomalies, strict=False):
            reasons.append(_build_reason(group, first))
            if len(group) > 1:
                first.witness[OCCURRENCES] = len(group)
        return Verdict(False, anomalies=anomalies, counts={CRASH: len(ends)}, reasons=[*reasons, *notes])


def _list_notes(evidence: CrashEvidence, context: CheckContext) -> Iterator[Reason]:
    """Yield one note for each kind of end that is no finding, but should be known."""
    for ruling, (code, headline) in NOTES.items():
        ends = [end for end in evidence.list_ends(ruling) if _deserves_note(end, ruling, evidence)]
        if ends:
            nodes = format_name_list(sorted({end.node for end in ends}))
            example = _build_anomaly(evidence.explain(ends[0]), evidence, context).message
            if ruling is Ruling.RESTARTED:  # the reason is known, and the last output is mostly requests
                example = example.partition(f"; {LAST_OUTPUT_MARKER}")[0]
            yield Reason(code, headline.format(nodes), example)


def _deserves_note(end: ProcessEnd, ruling: Ruling, evidence: CrashEvidence) -> bool:
    if end.death is Death.ABORTED:
        return True
    if ruling is Ruling.LEAVING:
        return evidence.explain(end).reason is not None
    return ruling is not Ruling.STOPPING  # an orderly shutdown logs errors too


def _build_anomaly(crash: Crash, evidence: CrashEvidence, context: CheckContext) -> Anomaly:
    fault = evidence.scene.find_last_fault(crash.node, crash.time)
    says = "" if crash.exit is None else crash.exit.says
    witness: dict[str, Any] = {"node": crash.node, "code": crash.code, "says": says, "time": crash.time}
    witness["last_fault"] = "" if fault is None else format_fault_phrase(fault)
    if any((end.node, end.time) == (crash.node, crash.time) for end in evidence.list_ends(Ruling.UNRESTARTED)):
        witness["lost_database"] = True
    message = _describe_end(crash)
    if crash.reason is not None and crash.line is not None and context.service_lines is not None:
        number = context.service_lines.find_line_number(crash.node, crash.line)
        witness |= {"file": SERVICE_LOG, "line": number, "text": crash.reason.quote}
        place = f"at {crash.line.time / 1e9:.1f} s (logs/{crash.node}/{SERVICE_LOG}:{number})"
        message = f"{split_quoted_output(message)[0].rstrip('; ')}; {place} it{LOGGED_MARKER}{crash.reason.quote}"
    if crash.exit is None:
        witness["says"] = message
    return Anomaly(CRASH, message, kind=crash.kind, witness=witness, faults=[] if fault is None else [fault.text()])


def _build_reason(crashes: Sequence[Crash], example: Anomaly) -> Reason:
    """Describe the crashes of one kind, of which the example is the first."""
    return Reason(CRASH, summarize_crashes(crashes, "lost_database" in example.witness), example.message)


def summarize_crashes(crashes: Sequence[Crash], has_lost_database: bool = False) -> str:
    """Return the headline for crashes of one kind."""
    first = crashes[0]
    nodes = format_name_list(sorted({crash.node for crash in crashes}))
    name = CRASH if len(crashes) == 1 else f"{CRASH} ×{len(crashes):,}"
    if has_lost_database:
        return f"{nodes} exited while its database was down and did not come back by itself ({name})"
    if first.reason is None:
        code = "" if first.kind is None else f" with code {first.code}"
        return f"{nodes} exited{code} without being killed by a fault ({name})"
    quote = first.reason.quote
    if len(quote) > MAX_HEADLINE_QUOTE_CHARS:
        quote = FOLDERS.sub("", quote)
    quote = shorten(quote, MAX_HEADLINE_QUOTE_CHARS, tail_chars=MAX_HEADLINE_QUOTE_CHARS // 2)
    return f"{nodes} crashed ({name}) and{LOGGED_MARKER}{quote}"


def _is_killed_during(end: ProcessEnd, shortages: Events) -> bool:
    # The kill ends the shortage, and is noticed a little later.
    return end.death in (Death.KILLED, Death.UNNAMED) and measure_overload_s(shortages, end.time - STOPPING_NS, end.time) > 0


def _describe_end(crash: Crash) -> str:
    """Return the anomaly's message, with what the cluster's own message adds to it: a reason, and the service's last output."""
    if crash.exit is None:
        return f"a process of {crash.node} died at {crash.time / 1e9:.1f} s while the node kept running"
    reason, _, output = split_quoted_output(crash.exit.says)
    with_code = "" if crash.code is None else f" with code {crash.code}"
    parts = [
        f"the service of {crash.node} exited unexpectedly at {crash.time / 1e9:.1f} s{with_code}",
        "" if reason.startswith(f"{crash.node} exited") else reason.rstrip("; "),
        output and LAST_OUTPUT_MARKER + output,
    ]
    return "; ".join(filter(None, parts))
