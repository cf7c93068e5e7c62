"""Builds the fault table of report.html from the evidence that each injection and heal recorded in the history.

Any verdict, valid or not, is only as strong as the proof that the faults took effect.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.history.history import History
from splitbrain.harness.judge.intervals import FaultInterval, fault_intervals, told
from splitbrain.harness.words import counted

MOST = 500  # rows


class Row(NamedTuple):
    """The cells of one fault: what was requested (`asked`), what was `done`, its `proof`, and what it affected (`met`).

    `wrong` is true if the fault was not verified or affected nothing.
    """

    asked: str
    done: str
    proof: str
    met: str
    wrong: bool


def fault_table(history: History) -> list[Row]:
    """Return a row for each injected fault, in order, up to MAX_ROWS."""
    return [_row(fault, history) for fault in fault_intervals(history)[:MOST]]


def _row(fault: FaultInterval, history: History) -> Row:
    value = fault.value if isinstance(fault.value, dict) else {}
    target = value.get("target")
    given = ", ".join(f"{name} {_text(each)}" for name, each in (value.get("params") or {}).items() if each or each == 0)
    selected = ", ".join(map(str, target)) if isinstance(target, list) else target or ""
    asked = f"{fault.kind} {selected}".strip() + (f" ({given})" if given else "")
    if not fault.in_place:
        return Row(asked, "not done", fault.why or "no proof that it was in place", "", wrong=True)
    links, nodes = fault.evidence.get("pairs") or (), fault.evidence.get("nodes") or ()
    where = f" on {counted(len(links), 'link') if links else counted(len(nodes), 'node')}" if links or nodes else ""
    how = fault.evidence.get("mechanism") or value.get("mechanism")
    proof = f"{how}, seen in place{where}" if how else f"seen in place{where}"
    dropped = _dropped(history.ops[fault.last].value) if fault.last is not None else 0
    met = "nothing" if not fault.exercised else counted(dropped, "drop") if dropped else "the system's traffic or its processes"
    return Row(asked, told(fault), proof, met, wrong=not fault.exercised)


def _text(value: Any) -> str:
    return value if isinstance(value, str) else msgspec.json.encode(value, enc_hook=str).decode()


def _dropped(healed: Any) -> int:
    """Return the number of packets that the links dropped, from the value of the heal operation."""
    evidence: Mapping[str, Any] = (healed.get("evidence") if isinstance(healed, dict) else None) or {}
    pairs = evidence.get("pairs")
    return sum(int(pair.get("dropped") or 0) for pair in pairs if isinstance(pair, dict)) if isinstance(pairs, list) else 0
