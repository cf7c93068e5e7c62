"""Adds the failures of the run's own process to its results: a crash, an internal error, or a failed hook of the target.

`run`, and a later `check` of the same folder, must both report what failed. The source is the events `crashed` and `hook-failed`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.harness.store.results import Results

CRASHED, HOOK_FAILED = "crashed", "hook-failed"


def note_failures(results: Results, events: Sequence[Mapping[str, Any]]) -> None:
    """Add the failures as notes, except one that is the reason of an unknown verdict (`rules/cut_short.py`)."""
    for event in events:
        if event["event"] in (CRASHED, HOOK_FAILED) and (results.valid is False or not event.get("cut_short")):
            results.notes.append(str(event.get("says", "")))
