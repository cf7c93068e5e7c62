"""Finds the lines of a schedule that cannot work unless the target can name its primary."""

from __future__ import annotations

import re
from collections.abc import Sequence

from splitbrain.nemeses.schedule.conditions import Condition, ScheduleEvent, required_facts
from splitbrain.nemeses.schedule.line import Line
from splitbrain.nemeses.schedule.node_selectors import ONE_REPLICA
from splitbrain.nemeses.schedule.random_values import alternatives
from splitbrain.nemeses.shared.node_by_node import PRIMARY_LAST


def describe_primary_need(lines: Sequence[Line]) -> str:
    """Describe the first line that needs a primary, or return "". Lines drawn at random do not count: nobody asked for them."""
    for number, line in enumerate(lines, 1):
        if line.loose:
            continue
        if _aims_at_primary(line):
            return f"line {number} of the schedule ({line.fault}) selects its nodes by the primary"
        if PRIMARY_LAST in alternatives(line.params.get("order")):
            return f"line {number} of the schedule ({line.fault}) takes the primary last"
        # With `for`, the fault ends even if no new primary is ever seen.
        if _wait_only_for_primary(line.when) or (line.lasts is None and _wait_only_for_primary(line.until)):
            return f"line {number} of the schedule ({line.fault}) waits for a new primary"
    return ""


def _aims_at_primary(line: Line) -> bool:
    # A partition without a target takes its side from its shape.
    selectors = [*alternatives(line.target or line.params.get("shape")), line.point.on if line.point else ""]
    return any({"primary", ONE_REPLICA} & set(re.split(r"[\s,]+", each)) for each in selectors if isinstance(each, str))


def _wait_only_for_primary(conditions: Sequence[Condition]) -> bool:
    return bool(conditions) and all(ScheduleEvent("primary-changed") in required_facts([each]) for each in conditions)
