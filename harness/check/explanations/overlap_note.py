"""Adds a note to a valid history file in which no operations were concurrent.

Such a history cannot show a race. A file declares no conditions, so this changes no verdict. Only the beginning of a long file is read.
"""

from __future__ import annotations

from splitbrain.harness.core.op import INVOKE
from splitbrain.harness.history.history import History

SAMPLE_LINES = 2000


def note_missing_overlap(history: History) -> list[str]:
    """Return a note if no two operations overlapped at all. Keys are ignored, since formats represent them differently."""
    if history.by_sessions:
        return []
    pending = 0
    for op in (history.ops[position] for position in range(min(len(history), SAMPLE_LINES))):
        if op.is_client:
            pending += 1 if op.type == INVOKE else -1
            if pending > 1:
                return []
    part = f" in its first {SAMPLE_LINES} lines" if len(history) > SAMPLE_LINES else ""
    return [f"no two operations overlapped{part}, so no race was exercised{' there' if part else ''}"]
