"""Adds the failures of the run's own process to its results: a crash, an internal error, or a failed hook of the target.

`run`, and a later `check` of the same folder, must both report what failed. The source is the events `crashed` and `hook-failed`.
"""

from __future__ import annotations

from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.run import HookFailed, RunCrashed
from splitbrain.harness.store.results import Results


def note_failures(results: Results, events: Events) -> None:
    """Add the failures as notes, except one that is the reason of an unknown verdict (`rules/cut_short.py`)."""
    results.notes += [event.says for event in events.select(RunCrashed, HookFailed) if results.valid is False or not event.cut_short]
