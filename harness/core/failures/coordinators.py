"""The step and the condition of the failure `coordinator-down`."""

from __future__ import annotations

from splitbrain.harness.core.failures.declaration import Step
from splitbrain.harness.core.failures.failover_waits import LEASE_MARGIN_S
from splitbrain.harness.core.failures.layout import Layout
from splitbrain.harness.core.records.coordination import ROW_DECIDED

COORDINATOR_DOWN = "coordinator-down"
AFTER_DEMOTION_S = 3.0  # long enough to show that no other node serves instead


def hit_coordinators(layout: Layout) -> Step:
    """Return the step that keeps all coordinators away until their lease has expired, or the primary has demoted itself.

    They are cut off and keep running, since etcd renews all leases when it restarts. Monitors are paused instead: after an isolation
    they may by chance replace a healthy primary, or refuse the next failover for minutes.
    """
    coordination = layout.coordination
    fault: Step = {"fault": "pause"} if coordination.are_monitors else {"fault": "partition", "shape": "alone"}
    # An outage that lasts until they are back exceeds any limit, so the row must not end within the user's.
    linger_s = AFTER_DEMOTION_S + layout.max_outage_s
    longest_s = layout.failover_s + LEASE_MARGIN_S + layout.max_outage_s
    return {**fault, "target": list(coordination.coordinators) or "all", "for": longest_s, "until": ROW_DECIDED, "linger": linger_s}


def explain_no_coordinator(layout: Layout) -> str:
    """Return why no coordinators can fail without a server, or ""."""
    return "" if layout.coordination.coordinators else "no separate coordinator was found"
