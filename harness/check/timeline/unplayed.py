"""Lists the faults of a schedule that were never injected, so that the table has a row for them too."""

from __future__ import annotations

from splitbrain.harness.check.timeline.intervals import get_line_name
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.faults import IdleLine
from splitbrain.harness.core.op import FAIL


def list_unplayed_faults(timeline: Timeline, events: Events) -> list[list[str]]:
    """Return [name, why] for each injection that failed or was skipped, and for each line whose turn never came."""
    failed = {call.invoke.index for call in timeline.history.calls(nemesis=True) if call.outcome == FAIL}
    unplayed = []
    for fault in timeline.faults:
        has_acted = fault.evidence.get("ran") or fault.is_forced_stop
        if fault.skipped or (fault.invoked in failed and not has_acted):
            name = get_line_name(timeline.history.ops[fault.invoked].value) or fault.kind
            unplayed.append([f"{name} at {fault.start / 1e9:.1f} s", fault.why or "it was skipped"])
    return unplayed + [[line.name or line.fault, line.says] for line in events.select(IdleLine) if line.fault and not line.skipped]
