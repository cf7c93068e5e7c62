"""Explains a container that exits at each start after a boot, from the line that it logged."""

from __future__ import annotations

import re

from splitbrain.harness.core.verdicts.fixes import Change, Fix

MECHANISM = "crash-loop"
LEFTOVER_FILE = re.compile(r"\bpid[ _-]?file|\block[ _-]?file|\w\.(pid|lock)\b", re.IGNORECASE)
REMOVE_LEFTOVER = "Do without that pid or lock file, keep it on a tmpfs, or remove it in the command before the program starts"
FOLLOW_LINE = "Repair what keeps it from starting; its restart policy only repeats the exit"
OWN_SETTINGS = Change(obstacle="it is a change to the configuration or command of that service")


def suggest_repair(cause: str, line: str) -> Fix:
    """Return the fix for such a container. `cause` quotes its `line`."""
    if LEFTOVER_FILE.search(line):
        return Fix(cause, REMOVE_LEFTOVER, MECHANISM, cost="that file no longer keeps a second instance from starting", change=OWN_SETTINGS)
    return Fix(cause, FOLLOW_LINE, MECHANISM, cost="it depends on the repair", change=OWN_SETTINGS)
