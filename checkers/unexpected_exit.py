"""Unexpected exit: a node's service exited without being stopped.

Each such exit (a panic, a failed assertion, an out-of-memory kill) is reported as `unexpected-exit`, which rules out no consistency model.
A process that a fault or the teardown killed does not count, since the cluster records the exits that it caused. Nor does one that exited
while its disk was dead or full, or after its files were damaged, because a careful service stops then. One that outlasted a full disk or a
resource limit may have begun to stop, and gets 2 s to finish. The verdict is `unknown` if the only exits are kills while the whole
machine was out of memory. A node that leaves the cluster may exit or abort, but not with a segmentation fault or the like.
Some systems stop a removed member by an abort or a panic, so that is only stated.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any, ClassVar

from splitbrain.checkers.crashes import Crash, CrashEvidence
from splitbrain.harness.check.intervals import fault_intervals, format_fault_phrase
from splitbrain.harness.check.protocol import CheckContext
from splitbrain.harness.core.aliases import format_name_list
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.overload import MEMORY, OVERLOAD_HINT, measure_overload_s
from splitbrain.harness.core.util.formatting import shorten
from splitbrain.harness.core.util.node_labels import LAST_OUTPUT_MARKER, LOGGED_MARKER, split_quoted_output
from splitbrain.harness.core.verdict import Anomaly, Reason, Verdict
from splitbrain.harness.history.history import History
from splitbrain.harness.store.logs import SERVICE_LOG

RUNS = frozenset({"load", "directed"})
CRASH = "unexpected-exit"
MAX_EXAMPLES, MAX_KINDS = 8, 20
MAX_HEADLINE_QUOTE_CHARS = 100
STOPPING_NS = 2_000_000_000
KILLED_CODE = 137  # of a container, after SIGKILL
ABORT_CODES = (-6, 134)  # of a process and of a container, after SIGABRT
TRAP_SIGNALS = (4, 7, 8, 11)  # Linux's SIGILL, SIGBUS, SIGFPE and SIGSEGV
TRAP_CODES = frozenset(code for number in TRAP_SIGNALS for code in (-number, 128 + number))  # of a process, and of a container


class UnexpectedExit:
    """Reads the run's `unexpected-exit` events."""

    name: ClassVar[str] = "unexpected-exit"

    def __init__(self, **options: Any) -> None:
        self.options = options

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with a reason and an anomaly for each different crash. Repeats fill the anomalies up to 8."""
        removals = _list_removals(history, context)
        excused = list(_pair_exits_with_excuses(context.events, removals))
        exits = [event for event, excuses in excused if not excuses]
        leaving = [event for event, excuses in excused if excuses and excuses <= removals]
        remarks = _describe_leaving_crashes(leaving, history, context)
        if not exits:
            return Verdict(True, reasons=remarks)
        shortages = [event for event in context.events if event.get("lacks") == MEMORY]
        if all(_is_killed_during(event, shortages) for event in exits):
            headline = f"{exits[0].get('node')} was killed while the machine was out of memory"
            return Verdict.unknown("exit-undecided", headline, _describe_exit(exits[0]), OVERLOAD_HINT)
        evidence = CrashEvidence(history, context)
        by_kind: dict[str | None, list[Crash]] = {}
        for crash in map(evidence.explain, exits):
            by_kind.setdefault(crash.kind, []).append(crash)
        groups = list(by_kind.values())[:MAX_KINDS]
        shown = [group[0] for group in groups]
        repeats = sorted((crash for group in groups for crash in group[1:]), key=lambda crash: crash.event["time"])
        shown += repeats[: max(0, MAX_EXAMPLES - len(shown))]
        anomalies = [_build_anomaly(crash, evidence, context) for crash in shown]
        reasons = [_build_reason(group, anomaly) for group, anomaly in zip(groups, anomalies, strict=False)]
        return Verdict(False, anomalies=anomalies, counts={CRASH: len(exits)}, reasons=[*reasons, *remarks])


def _list_removals(history: History, context: CheckContext) -> set[str]:
    """Return the ids of the membership faults, if one may excuse an exit."""
    if not {CRASH, "may-exit"} <= {event.get("event") for event in context.events}:
        return set()
    try:
        return {str(fault.invoked) for fault in fault_intervals(history) if fault.kind == "membership"}
    except HistoryError:  # other checkers report a damaged history
        return set()


def _describe_leaving_crashes(exits: Sequence[Mapping[str, Any]], history: History, context: CheckContext) -> list[Reason]:
    """Return one remark if any of these exits of leaving members was an abort, or followed a fatal log line."""
    if not exits:
        return []
    evidence = CrashEvidence(history, context)
    crashes = [crash for crash in map(evidence.explain, exits) if crash.reason is not None or crash.event.get("code") in ABORT_CODES]
    if not crashes:
        return []
    nodes = format_name_list(sorted({crash.node for crash in crashes}))
    headline = f"{nodes} crashed during a change of membership, in which a leaving node may exit"
    return [Reason("crashed-while-leaving", headline, _build_anomaly(crashes[0], evidence, context).message)]


def _build_anomaly(crash: Crash, evidence: CrashEvidence, context: CheckContext) -> Anomaly:
    fault = evidence.find_last_fault(crash)
    witness = {key: crash.event.get(key) for key in ("node", "code", "says", "time")}
    witness["last_fault"] = "" if fault is None else format_fault_phrase(fault)
    message = _describe_exit(crash.event)
    if crash.reason is not None and crash.line is not None and context.service_lines is not None:
        number = context.service_lines.find_line_number(crash.node, crash.line)
        witness |= {"file": SERVICE_LOG, "line": number, "text": crash.reason.quote}
        place = f"at {crash.line.time / 1e9:.1f} s (logs/{crash.node}/{SERVICE_LOG}:{number})"
        message = f"{split_quoted_output(message)[0].rstrip('; ')}; {place} it{LOGGED_MARKER}{crash.reason.quote}"
    return Anomaly(CRASH, message, kind=crash.kind, witness=witness, faults=[] if fault is None else [fault.text()])


def _build_reason(crashes: Sequence[Crash], example: Anomaly) -> Reason:
    """Describe the crashes of one kind, of which the example is the first."""
    first = crashes[0]
    nodes = format_name_list(sorted({crash.node for crash in crashes}))
    name = CRASH if len(crashes) == 1 else f"{CRASH} ×{len(crashes):,}"
    if first.reason is None:
        code = "" if first.kind is None else f" with code {first.event['code']}"
        return Reason(CRASH, f"{nodes} exited{code} without being killed by a fault ({name})", example.message)
    quote = shorten(first.reason.quote, MAX_HEADLINE_QUOTE_CHARS, tail_chars=MAX_HEADLINE_QUOTE_CHARS // 2)
    return Reason(CRASH, f"{nodes} crashed ({name}) and{LOGGED_MARKER}{quote}", example.message)


def _is_killed_during(event: Mapping[str, Any], shortages: Iterable[Mapping[str, Any]]) -> bool:
    # The kill ends the shortage, and is noticed a little later.
    return event.get("code") == KILLED_CODE and measure_overload_s(shortages, event["time"] - STOPPING_NS, event["time"]) > 0


def _describe_exit(event: Mapping[str, Any]) -> str:
    """Return the anomaly's message, with what the cluster's own message adds to it: a reason, and the service's last output."""
    node, code = event.get("node"), event.get("code")
    reason, _, output = split_quoted_output(str(event.get("says") or ""))
    with_code = "" if code is None else f" with code {code}"
    parts = [
        f"the service of {node} exited unexpectedly at {event['time'] / 1e9:.1f} s{with_code}",
        "" if reason.startswith(f"{node} exited") else reason.rstrip("; "),
        output and LAST_OUTPUT_MARKER + output,
    ]
    return "; ".join(filter(None, parts))


def _pair_exits_with_excuses(
    events: Iterable[Mapping[str, Any]], removals: Collection[str]
) -> Iterator[tuple[Mapping[str, Any], set[str]]]:
    """Yield each exit event with the ids of the faults that excuse it. `removals` has the ids of the membership faults."""
    excuses: dict[str, tuple[frozenset[str], bool]] = {}  # fault id -> its nodes, and whether its damage is permanent
    stopping: dict[str, tuple[str, int]] = {}  # node -> a fault id, and until when it may still exit from an error that the fault caused
    for event in events:
        if event.get("event") == "may-exit":
            excuses[event["token"]] = frozenset(event["nodes"]), bool(event["for_good"])
        elif event.get("event") == "may-exit-no-more" and not excuses.get(event["token"], (frozenset(), False))[1]:
            excuses.pop(event["token"], None)
            for node in event.get("running", ()):
                stopping[node] = event["token"], event["time"] + STOPPING_NS
        elif event.get("event") == "unexpected-exit":
            node = event.get("node", "")
            excusing = {token for token, (nodes, _) in excuses.items() if node in nodes}
            if event.get("code") in TRAP_CODES:
                excusing.difference_update(removals)
            if node in stopping:
                token, until = stopping.pop(node)
                if event["time"] <= until:
                    excusing.add(token)
            yield event, excusing
