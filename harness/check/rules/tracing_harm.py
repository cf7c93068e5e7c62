"""Keeps what the tracer has caused from becoming a finding: by its death, or by two failures of its filter that the nodes' logs show.

In a container the filter needs `no_new_privs`, with which `sudo` refuses to work. And a signal can interrupt a call that waits for the
tracer, although a call on a local disk never fails with EINTR.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from pathlib import Path

from splitbrain.harness.check.jobs.evidence import Evidence
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.exits import UnexpectedExit
from splitbrain.harness.core.events.faults import Traced, TracerLost
from splitbrain.harness.core.protocols.points import PLACES
from splitbrain.harness.core.verdicts.rulings import ALL, Doubt
from splitbrain.harness.core.verdicts.verdict import Reason
from splitbrain.harness.store.logs import RunLogs, ServiceLines

HARMED, TRACER_LOST = "harmed-by-tracing", "tracer-lost"
REFUSED_SUDO = re.compile(r'sudo: (The "no new privileges" flag is set|effective uid is not 0)')
INTERRUPTED_CALL = re.compile(r"[Ii]nterrupted system call|\bEINTR\b")
AROUND_EXIT_NS, END_OF_LOG_NS = 2_000_000_000, 1 << 62


def doubt_lost_tracer(evidence: Evidence) -> Iterator[Doubt]:
    """Yield a doubt if the tracer died. The nodes' writes and syncs then failed, which may explain any finding, even a crash."""
    if lost := evidence.events.first(TracerLost):
        reason = Reason(TRACER_LOST, f"{lost.says}, which broke the nodes", "the history says nothing about the system")
        yield Doubt(TRACER_LOST, reason, voids=(ALL,))


def doubt_harmful_tracing(evidence: Evidence) -> Iterator[Doubt]:
    """Yield a doubt if there are findings, and tracing may have caused them."""
    context = evidence.case.context
    lines = context.service_lines
    if lines is None or not evidence.events.has(Traced):
        return
    if all(verdict.valid is not False for verdict in evidence.verdicts.values()):
        return
    if problem := _search_for_sudo(lines, context.logs) or _find_interrupted_call(lines, context.log):
        detail = f"that may explain the violations; --nemesis default,-{PLACES} runs without tracing"
        yield Doubt(HARMED, Reason(HARMED, problem, detail), voids=(ALL,))


def find_refused_sudo(logs: Path, events: Events) -> str:
    """Return a sentence if `sudo` has failed on a node because of the filter, or else ""."""
    return _search_for_sudo(ServiceLines(logs, events), RunLogs(logs))


def _search_for_sudo(lines: ServiceLines, nodes: Iterable[str]) -> str:
    for node in nodes:
        if any(REFUSED_SUDO.search(line.text) for line in lines.read_node(node, 0, END_OF_LOG_NS)):
            return f"{node} uses sudo, which does not work under tracing"
    return ""


def _find_interrupted_call(lines: ServiceLines, events: Events) -> str:
    for event in events.select(UnexpectedExit):
        last_lines = lines.read_node(event.node, event.time - AROUND_EXIT_NS, event.time + AROUND_EXIT_NS)
        if any(INTERRUPTED_CALL.search(line.text) for line in last_lines):
            return f"{event.node} exited after an interrupted system call, which tracing can cause"
    return ""
