"""Finds what the failing system logged and the healthy one did not. A finding without a known cause quotes that.

Lines are compared by their shape, so one that differs only in times, numbers or names is not new. The system counts as healthy until the
run's first fault, and a line that any node logged until then is new on none.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator
from itertools import islice
from typing import NamedTuple

from splitbrain.harness.check.jobs.case import Case
from splitbrain.harness.check.timeline.log_evidence import quote_text, strip_line
from splitbrain.harness.core.util.log_templates import make_log_template
from splitbrain.harness.core.verdicts.verdict import Wrote
from splitbrain.harness.store.logs import MAX_EARLY_NS, PlacedLine, ServiceLines
from splitbrain.harness.store.results import Results

MAX_KEPT = 6  # more than a finding quotes, since it leaves out those that it has shown already
MAX_COMPARED_CHARS = 300
MAX_READ_LINES, MAX_COMPARED_LINES = 200_000, 5_000  # of each node, in each period
SEVERITIES = (  # the worst first
    re.compile(r"\b(?:error|fatal|panic|critical|emerg|exception)\b|\"s\": ?\"[EF]\"|\[(?:ERR|FTL)\]", re.IGNORECASE),
    re.compile(r"\b(?:fail(?:ed|ure)?|cannot|can't|could not|unable|denied|refused)\b", re.IGNORECASE),
    re.compile(r"\bwarn(?:ing)?\b|\"s\": ?\"W\"|\[WRN\]", re.IGNORECASE),
)
_FRAGMENT = re.compile(  # a part of an entry of several lines that says nothing alone
    r"(?:^|<\d+\.\d+\.\d+>)(?:\t|\s\s)\s*+(?![A-Z]\w* [a-z]|exception )"  # indented, also after Erlang's process, and no sentence
    r"|^(?:Traceback \(most recent call last\)|During handling of the above exception|The above exception was the direct cause)"
    r"|\*\* (?:When Server state ==|Last message in was|Reason for termination ==$)"
)
_WITHOUT_DIGITS = str.maketrans("", "", "0123456789")


class _Candidate(NamedTuple):
    """A new line. The smallest tuple says most."""

    is_passing: bool  # false for an error that is still logged in the later half of the period
    severity: int
    is_of_bystander: bool
    time: int
    node: str
    text: str


def add_new_lines(case: Case, results: Results) -> None:
    """Fill `new_lines`, if the run is invalid and had a fault."""
    lines = case.context.service_lines
    if results.valid is not False or lines is None or not case.timeline.faults:
        return
    first_fault = min(fault.start for fault in case.timeline.faults)
    suspects = {str(anomaly.witness.get("node")) for anomaly in results.anomalies}
    results.new_lines = select_new_lines(lines, list(case.context.logs), suspects, first_fault, case.context.log.end)


def select_new_lines(lines: ServiceLines, nodes: Collection[str], suspects: Collection[str], since: int, end: int) -> list[Wrote]:
    """Return one line of each shape that is new `since` a time.

    Errors that last come first, since every restart logs some that pass. Then come other errors, the lines of `suspects`, and the earliest.
    """
    healthy = {shape for node in nodes for shape, _ in _list_shapes(lines.read_node(node, -MAX_EARLY_NS, since - 1))}
    best: dict[str, _Candidate] = {}
    for node in nodes:
        late = {shape for shape, _ in _list_shapes(lines.read_node(node, (since + end) // 2, end))}
        for shape, line in _list_shapes(lines.read_node(node, since, end)):
            if shape not in healthy and any(map(str.isalpha, shape)):
                severity = rank_severity(line.text)
                candidate = _Candidate(severity > 0 or shape not in late, severity, node not in suspects, line.time, node, line.text)
                best[shape] = min(candidate, best.get(shape, candidate))
    return [Wrote(each.node, round(each.time / 1e9, 1), quote_text(each.text)) for each in sorted(best.values())[:MAX_KEPT]]


def _list_shapes(lines: Iterable[PlacedLine]) -> Iterator[tuple[str, PlacedLine]]:
    telling = (line for line in _drop_repeats(islice(lines, MAX_READ_LINES)) if not _FRAGMENT.search(line.text[:MAX_COMPARED_CHARS]))
    for line in islice(telling, MAX_COMPARED_LINES):
        yield make_log_template(strip_line(line.text)[:MAX_COMPARED_CHARS]), line


def _drop_repeats(lines: Iterable[PlacedLine]) -> Iterator[PlacedLine]:
    """Skip the lines that differ from an earlier one only in digits. That is most of a large log, and far cheaper than a shape."""
    seen = set()
    for line in lines:
        letters = hash(line.text.translate(_WITHOUT_DIGITS))
        if letters not in seen:
            seen.add(letters)
            yield line


def rank_severity(text: str) -> int:
    """Return a number that is smaller for a line with worse words."""
    return next((rank for rank, words in enumerate(SEVERITIES) if words.search(text)), len(SEVERITIES))
