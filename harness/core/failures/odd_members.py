"""The steps and the condition of the failure `odd-member`."""

from __future__ import annotations

from splitbrain.harness.core.failures.declaration import Step
from splitbrain.harness.core.failures.layout import Layout
from splitbrain.harness.core.failures.steps import RESTART_S

RECOVERY_S = 30.0  # with the failover time, the longest wait between two steps, so that no two members are away at once
BLOWS: tuple[Step, ...] = ({"fault": "stop", "force": True}, {"fault": "kill"})


def hit_odd_members(layout: Layout) -> list[Step]:
    """Return the steps that stop and then kill each member in turn. Without any, the row does not apply, but still names its faults."""
    first, *others = ({**blow, "target": member, "for": RESTART_S} for member in layout.odd_members or ("one",) for blow in BLOWS)
    pause = f"{RECOVERY_S + layout.failover_s:g}s or recovered"
    return [first, *({**step, "after": pause} for step in others)]


def explain_no_odd_member(layout: Layout) -> str:
    """Return why no member needs this row, or ""."""
    return "" if layout.odd_members else "no further member is set up differently"
