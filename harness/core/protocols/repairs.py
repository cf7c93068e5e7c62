"""What a target knows about a log line of a node that stays broken after a fault, or loses writes in it.

A target lists these as `REPAIRS` in the module `known_repairs` of its package. They apply to the nodes of any target.
"""

from __future__ import annotations

import re
from typing import Final, Literal, NamedTuple

from splitbrain.harness.core.verdicts.fixes import Change

RepairMechanism = Literal["torn-file", "restart", "full-disk", "rejoin", "failed-save"]
TORN_FILE: Final = "torn-file"
RESTART: Final = "restart"
FULL_DISK: Final = "full-disk"
REJOIN: Final = "rejoin"
FAILED_SAVE: Final = "failed-save"
MECHANISMS = (TORN_FILE, RESTART, FULL_DISK, REJOIN, FAILED_SAVE)


class Repair(NamedTuple):
    """A known reason why a node stays broken, or loses writes.

    line       what such a node logs
    mechanism  what must have happened before: "restart" (any crash), "torn-file" (a power cut), "full-disk", "rejoin" (two
               primaries remain) or "failed-save" (it logs the line as it is stopped, and the writes before that are lost)
    says       what has happened to the node, in one sentence without a period
    action     what to do, likewise
    change     how a Compose override does that, or why none can
    cost       what that costs, as a clause
    is_fatal   no node gets past that line; otherwise it counts only on one that did not recover
    needs      a setting that a recorded risk must ask for; a broken node's change is then to the nodes with that risk
    """

    line: re.Pattern[str]
    mechanism: RepairMechanism
    says: str
    action: str
    change: Change
    cost: str
    is_fatal: bool = True
    needs: str = ""
