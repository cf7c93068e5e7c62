"""Builds the fault table of report.html from the evidence that each injection and heal recorded in the history.

Any verdict, valid or not, is only as strong as the proof that the faults took effect.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.check.timeline.intervals import FaultInterval, format_fault_phrase
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.history.history import History

MAX_ROWS = 500


class FaultRow(NamedTuple):
    """The cells of one fault: what was requested (`asked`), what was `done`, its `proof`, and what it affected (`met`).

    `wrong` is true if the fault was not verified or affected nothing.
    """

    asked: str
    done: str
    proof: str
    met: str
    wrong: bool


def build_fault_table(timeline: Timeline) -> list[FaultRow]:
    """Return a row for each injected fault, in order, up to MAX_ROWS."""
    return [_build_row(fault, timeline.history) for fault in timeline.faults[:MAX_ROWS]]


def _build_row(fault: FaultInterval, history: History) -> FaultRow:
    value = fault.value if isinstance(fault.value, dict) else {}  # another tool's history may have anything there
    asked = _describe_request(fault.kind, value)
    if not fault.in_place:
        return FaultRow(asked, "not injected", fault.why or "could not be verified", "", wrong=True)
    proof = _describe_proof(fault.evidence, value)
    return FaultRow(asked, format_fault_phrase(fault), proof, _describe_effect(fault, history), wrong=not fault.exercised)


def _describe_request(kind: str, value: Mapping[str, Any]) -> str:
    """Describe what the schedule asked for, as in `delay n1, n2 (ms 100)`."""
    target = value.get("target") or ""
    if isinstance(target, list):
        target = ", ".join(map(str, target))
    text = f"{kind} {target}".strip()
    # An empty parameter is not set, but 0 is a value.
    if params := [f"{name} {_format_param(param)}" for name, param in (value.get("params") or {}).items() if param or param == 0]:
        text += f" ({', '.join(params)})"
    return text


def _describe_proof(evidence: Mapping[str, Any], value: Mapping[str, Any]) -> str:
    """Describe how a fault was injected and where it was verified, as in `nftables, verified on 4 links`."""
    proof = "verified"
    if links := evidence.get("pairs"):
        proof += f" on {format_count(len(links), 'link')}"
    elif nodes := evidence.get("nodes"):
        proof += f" on {format_count(len(nodes), 'node')}"
    mechanism = evidence.get("mechanism") or value.get("mechanism")
    return f"{mechanism}, {proof}" if mechanism else proof


def _describe_effect(fault: FaultInterval, history: History) -> str:
    if not fault.exercised:
        return "nothing"
    # Only the heal records how many packets were dropped.
    if fault.last is not None and (dropped := _count_dropped(history.ops[fault.last].value)):
        return format_count(dropped, "dropped packet")
    return "traffic or processes"


def _format_param(value: Any) -> str:
    return value if isinstance(value, str) else msgspec.json.encode(value, enc_hook=str).decode()


def _count_dropped(heal_value: Any) -> int:
    """Return the number of packets that the links dropped, from the value of the heal operation."""
    evidence: Mapping[str, Any] = (heal_value.get("evidence") if isinstance(heal_value, dict) else None) or {}
    pairs = evidence.get("pairs")
    return sum(int(pair.get("dropped") or 0) for pair in pairs if isinstance(pair, dict)) if isinstance(pairs, list) else 0
