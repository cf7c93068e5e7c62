"""Recognises in the nodes' logs the two failures that the tracer's filter can cause, so that neither becomes a finding.

In a container the filter needs `no_new_privs`, with which `sudo` refuses to work. And a signal can interrupt a call that waits for the
tracer, although a call on a local disk never fails with EINTR.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.protocols.points import PLACES, TRACED
from splitbrain.harness.core.verdict import Verdict
from splitbrain.harness.store.logs import RunLogs, ServiceLines

Events = Sequence[Mapping[str, Any]]
REFUSED_SUDO = re.compile(r'sudo: (The "no new privileges" flag is set|effective uid is not 0)')
INTERRUPTED_CALL = re.compile(r"[Ii]nterrupted system call|\bEINTR\b")
AROUND_EXIT_NS, END_OF_LOG_NS = 2_000_000_000, 1 << 62


def discard_if_tracing_harmed(verdicts: dict[str, Verdict], context: CheckContext) -> dict[str, Verdict]:
    """Replace verdicts with a violation by an unknown one, if tracing may have caused it."""
    lines = context.service_lines
    if lines is None or not any(event["event"] == TRACED for event in context.events):
        return verdicts
    if all(verdict.valid is not False for verdict in verdicts.values()):
        return verdicts
    problem = _search_for_sudo(lines, context.logs) or _find_interrupted_call(lines, context.events)
    if not problem:
        return verdicts
    detail = f"that may explain the violations; --nemesis default,-{PLACES} runs without tracing"
    return {"coverage": Verdict.unknown("harmed-by-tracing", problem, detail)}


def find_refused_sudo(logs: Path, events: Events) -> str:
    """Return a sentence if `sudo` has failed on a node because of the filter, or else ""."""
    return _search_for_sudo(ServiceLines(logs, events), RunLogs(logs))


def _search_for_sudo(lines: ServiceLines, nodes: Iterable[str]) -> str:
    for node in nodes:
        if any(REFUSED_SUDO.search(line.text) for line in lines.read_node(node, 0, END_OF_LOG_NS)):
            return f"{node} uses sudo, which does not work under tracing"
    return ""


def _find_interrupted_call(lines: ServiceLines, events: Events) -> str:
    for event in events:
        if event["event"] != "unexpected-exit":
            continue
        last_lines = lines.read_node(event["node"], event["time"] - AROUND_EXIT_NS, event["time"] + AROUND_EXIT_NS)
        if any(INTERRUPTED_CALL.search(line.text) for line in last_lines):
            return f"{event['node']} exited after an interrupted system call, which tracing can cause"
    return ""
