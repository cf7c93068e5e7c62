"""What an injection does to its nodes. It is recorded with the injection, and the checks read it instead of the fault's name."""

from __future__ import annotations

from typing import Literal

import msgspec

IMPACT_FIELD = "impact"  # in the value of an injection's completion


class Impact(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What a fault does to its nodes, as far as a verdict depends on it. `Impact()` leaves their processes, data and links intact.

    A fault's `consequences` say what it might do at worst, and decide whether it is allowed. This says how its run is judged.

    state         the state in which its nodes certainly are until it is lifted: "down", "paused" or "isolated"
    crashes       it ends their processes, so that they lose what they have only in memory
    may_crash     their processes may exit because of it
    disconnects   running nodes cannot reach each other, at least at times
    disk          what happens to their data: "unsynced" (such writes are lost), "failing" (calls fail), "damaged" (for good) or "removed"
    is_staggered  the nodes that it crashes need not be down at the same moment
    runs_command  it runs a command of the user's
    is_unknown    it may have done anything to any node; this is assumed of a fault that declares no impact
    """

    state: Literal["", "down", "paused", "isolated"] = ""
    crashes: bool = False
    may_crash: bool = False
    disconnects: bool = False
    disk: Literal["", "unsynced", "failing", "damaged", "removed"] = ""
    is_staggered: bool = False
    runs_command: bool = False
    is_unknown: bool = False

    @property
    def silences(self) -> bool:
        """Whether its nodes cannot answer anybody."""
        return self.state in ("down", "paused")

    @property
    def cuts_power(self) -> bool:
        """Whether its nodes lose the writes that they have not synced."""
        return self.disk == "unsynced"

    @property
    def may_lose_data(self) -> bool:
        """Whether it can take data from a node, in memory or on disk."""
        return self.crashes or bool(self.disk) or self.runs_command
