"""The steps and the condition of the failure `primary-crash`."""

from __future__ import annotations

from splitbrain.harness.core.failures.declaration import Step
from splitbrain.harness.core.failures.layout import Layout


def crash_primary(layout: Layout) -> list[Step]:
    """Return the step that kills the primary's process. It has no `for`, since Docker decides when the primary returns."""
    return [{"fault": "process_crash", "target": layout.select_primary()}]


def explain_no_policy(layout: Layout) -> str:
    """Return why Docker would not restart the primary, or ""."""
    return "" if layout.has_restart_policy else f"{layout.name_primary()} has no Docker restart policy"
