"""The steps of the failures that leave a node running, but give it a wrong clock or no disk space."""

from __future__ import annotations

from splitbrain.harness.core.failures.declaration import Step
from splitbrain.harness.core.failures.layout import Layout
from splitbrain.harness.core.failures.steps import await_service

LONE_STEP_S, MIN_AHEAD_S = 3.0, 1.0
STEP_MARGIN_S = 5.0  # by which a step exceeds the failover time, and so the leases
AHEAD_T = 1 / 3  # a lease is renewed at least three times in its term, so its holder reads the wrong clock
FULL_S = 2.0  # the fault itself lasts until the server has met the full disk, and has had the time to react
MEETING_S = 5.0  # for the primary to meet it, and for the others to notice


def step_clock(layout: Layout) -> Step:
    """Return the step in which the primary's clock jumps ahead and back.

    A program may then sleep until its clock shows again what it has shown. The step lasts that long, so that no later row is affected.
    """
    if layout.explain_no_takeover():
        offset_s, ahead_s = LONE_STEP_S, MIN_AHEAD_S
    else:
        offset_s, ahead_s = layout.failover_s + STEP_MARGIN_S, max(MIN_AHEAD_S, AHEAD_T * layout.failover_s)
    return {"fault": "clock", "target": layout.select_primary(), "offset": offset_s, "back_after": ahead_s, "for": ahead_s + offset_s}


def fill_disk(layout: Layout) -> Step:
    """Return the step in which the primary runs out of disk space. If another node can take over, it gets the time to."""
    step = {"fault": "disk_full", "target": layout.select_primary(), "left_bytes": 0, "until_met": True}
    if layout.explain_no_takeover() or not layout.primaries:
        return {**step, "for": FULL_S}
    return {**step, "for": layout.failover_s + MEETING_S, "until": "primary-changed", "linger": await_service(layout)}
