"""What a survey finds out about the part of a system that chooses its primary."""

from __future__ import annotations

import msgspec

ROW_DECIDED = "row-decided"  # a condition for the assessment's own steps: the run has seen what the row waits for


class Coordination(msgspec.Struct, frozen=True, omit_defaults=True):
    """How a system chooses its primary.

    coordinators  the nodes that do so, or that hold the lease; none if any of them shares a container with a server.
                  A survey gives nodes' names, and its report turns them into containers' names
    are_monitors  they have no lease, but probe the primary, so they would mistake their own isolation for its failure
    manager       the usual name of the program beside the servers that must promote a replica; "" if there is none
    usual_manager  an example of such a program, for a system that lacks one
    handover_s    how long a new primary may need until it acknowledges writes, if that is more than a few seconds
    """

    coordinators: tuple[str, ...] = ()
    are_monitors: bool = False
    manager: str = ""
    usual_manager: str = ""
    handover_s: float = 0.0
