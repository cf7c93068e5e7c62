"""The table of undo functions for the ledger's changes, shared by the agent and its watchdog.

If the agent dies, another process must undo its changes. So each change is recorded in the ledger before it is made, with all the data
needed to undo it. An undo function must be idempotent, and must also accept a change that was recorded but never made. It raises OSError on
failure.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

UNDO_FUNCTIONS: dict[str, Callable[[str, Any], None]] = {}  # kind -> undo(key, the data recorded with the change)
