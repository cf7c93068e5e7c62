"""Verifies the witness of a violated session model on lists (session_steps.py), from the definitions alone."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from splitbrain.checkers.transactions.verifier import is_same_value
from splitbrain.harness.core.verdicts.verdict import Anomaly

CAUSAL, PRAM = "causality-violation-process", "nonpram"
SHAPES = {
    "read-your-writes": "process rw",
    "monotonic-reads": "wr process rw",
    "monotonic-writes": "process (ww|wr rw)",
    "writes-follow-reads": "wr process( ww| wr rw)?",
    CAUSAL: "(process |wr )+rw",
    PRAM: ".+",
}


def verify_steps(anomaly: Anomaly, txns: Mapping[str, Any]) -> bool:
    """Return whether the steps hold between these transactions of the history, and form a cycle that the model prohibits."""
    steps = anomaly.witness["steps"]
    if anomaly.type not in SHAPES or not re.fullmatch(SHAPES[anomaly.type], " ".join(step["kind"] for step in steps)):
        return False
    for step, following in zip(steps, [*steps[1:], steps[0]], strict=True):
        if step["to"] != following["from"] or not _holds(step, txns):
            return False
        if anomaly.type != CAUSAL and step["at"][1] != following["at"][0]:  # only causes are whole transactions
            return False
    readers = {txns[_get_read(step)[0]].process for step in steps if step["kind"] != "process"}
    return anomaly.type != PRAM or len(readers) == 1


def _get_read(step: Mapping[str, Any]) -> tuple[str, int]:
    if step["kind"] == "ww":
        return step["shown_by"][0], step["shown_by"][1]
    return (step["to"], step["at"][1]) if step["kind"] == "wr" else (step["from"], step["at"][0])


def _holds(step: Mapping[str, Any], txns: Mapping[str, Any]) -> bool:
    source, target = txns[step["from"]], txns[step["to"]]
    source_at, target_at = step["at"]
    if step["kind"] == "process":
        return bool(source.outcome == "ok" and source.process == target.process and (source.call, source_at) < (target.call, target_at))
    reader, at = _get_read(step)
    f, key, elements = txns[reader].mops[at]
    first, second = source.mops[source_at], target.mops[target_at]
    appends = {"wr": [first], "rw": [second], "ww": [first, second]}[step["kind"]]
    if f != "r" or elements is None or not all(mop[0] == "append" and is_same_value(mop[1], key) for mop in appends):
        return False
    positions = [position for mop in appends for position, element in enumerate(elements) if is_same_value(element, mop[2])]
    if step["kind"] == "rw":
        return not positions
    return len(positions) == len(appends) and positions == sorted(set(positions))
