"""What a target knows about a log line of a node that stays broken after a fault.

A target lists these as `REPAIRS` in the module `known_repairs` of its package. They apply to the nodes of any target.
"""

from __future__ import annotations

import re
from typing import Final, Literal, NamedTuple

from splitbrain.harness.core.verdicts.fixes import Change

RepairMechanism = Literal["torn-file", "restart", "full-disk"]
TORN_FILE: Final = "torn-file"
RESTART: Final = "restart"
FULL_DISK: Final = "full-disk"
MECHANISMS = (TORN_FILE, RESTART, FULL_DISK)


class Repair(NamedTuple):
    """A known reason why a node stays broken.

    line       what such a node logs
    mechanism  what must have happened before: "restart" (any crash), "torn-file" (a power cut) or "full-disk"
    says       what has happened to the node, in one sentence without a period
    action     what to do, likewise
    change     how a Compose override does that, or why none can
    cost       what that costs, as a clause
    is_fatal   no node gets past that line; otherwise it counts only on one that did not recover
    needs      a setting that a recorded risk must ask for; the change is then to the nodes with that risk
    """

    line: re.Pattern[str]
    mechanism: RepairMechanism
    says: str
    action: str
    change: Change
    cost: str
    is_fatal: bool = True
    needs: str = ""
