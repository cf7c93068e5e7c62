"""Two primaries: a row of an assessment ends with several nodes that claim one role, although the system had the time to demote one.

Two primaries for a while are only a figure, since many systems demote an old primary some time after its return. A node that does not
answer claims nothing. The anomaly `two-primaries` rules out no consistency model. Only the rows of an assessment have this checker.
"""

from __future__ import annotations

from typing import ClassVar

from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.events.primaries import PrimariesRemain
from splitbrain.harness.core.verdicts.verdict import Anomaly, Reason, Verdict
from splitbrain.harness.history.history import History

TWO_PRIMARIES = "two-primaries"
MEANS = {TWO_PRIMARIES: "several nodes remained primary after the failure had ended"}


class TwoPrimaries:
    """Reads the outcome of a row's wait for a single primary."""

    name: ClassVar[str] = TWO_PRIMARIES

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with one anomaly for all nodes that remained primary."""
        event = context.log.first(PrimariesRemain)
        if event is None:
            return Verdict(True)
        nodes, waited_s = event.nodes, event.waited_s
        detail = f"{' and '.join(nodes)} still claimed to be primary {waited_s:.0f} s after the failure had ended"
        anomaly = Anomaly(TWO_PRIMARIES, detail, witness={"nodes": nodes, "waited_s": waited_s})
        reason = Reason(TWO_PRIMARIES, "the system did not return to one primary", detail)
        return Verdict(False, anomalies=[anomaly], counts={TWO_PRIMARIES: 1}, reasons=[reason])
