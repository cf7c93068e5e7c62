"""When a primary can return at another address, and when that could matter."""

from __future__ import annotations

from splitbrain.harness.core.failures.declaration import Step
from splitbrain.harness.core.failures.layout import Layout
from splitbrain.harness.core.failures.steps import RESTART_S


def move_primary(layout: Layout) -> Step:
    """Return the step that restarts the primary at another address. It is quick, like a deployment, so no takeover is awaited."""
    return {"fault": "address_change", "target": layout.addressing.only_movable or layout.select_primary(), "for": RESTART_S}


def explain_no_move(layout: Layout) -> str:
    """Return why a new address is impossible or would test nothing, or ""."""
    if layout.addressing.unmovable:
        return layout.addressing.unmovable
    if layout.hosts.is_address_kept() and layout.explain_no_takeover():  # members that fail over may tell each other their own
        return "it has a service address, which Swarm keeps"
    if not layout.addressing.has_callers and not layout.has_front:
        return "it has no peers and no known proxy; to test one, add --via"
    return ""
