"""An invariant: a user's own rule, written as a generator of violations.

No consistency model knows that a seat has only one passenger. Users write such rules over plain operations, and the base class counts the
findings, reports them and compares them with the promised model. A subclass lists its anomalies, the worst first, each with the weakest
models that it violates. An anomaly without models is an error under every model.

    class OneSeat(Invariant):
        name, anomalies = "one-seat", {"double-booking": ()}

        def broken(self, acts, context):
            seats = {}
            for act in acts:
                if act.f == "book" and act.ok and (other := seats.setdefault(act.given, act)) is not act:
                    yield Anomaly("double-booking", f"#{other.call} and #{act.call} both have seat {act.given}", other.ops + act.ops)

A file with such a class checks any history: `splitbrain check FILE --as ./rules.py:OneSeat`. A workload can list it among its checkers.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, ClassVar

from splitbrain.checkers.acts import Act, list_acts
from splitbrain.checkers.findings import Findings, unknown_without_real_time
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.verdicts.verdict import Anomaly, AtEnd, Verdict
from splitbrain.harness.history.history import History


class Invariant:
    """Base class for a user's rules. A subclass that defines `name`, `anomalies` and `broken` is a complete checker."""

    name: ClassVar[str]
    anomalies: ClassVar[Mapping[str, Sequence[str]]]

    def broken(self, acts: Sequence[Act], context: CheckContext) -> Iterator[Anomaly]:
        """Yield each anomaly, with the operations that show it. `acts` are the client operations in order of invocation."""
        raise NotImplementedError

    def unseen(self, acts: Sequence[Act]) -> str:
        """Return why the history could not have shown a violation, or "" if it could. By default the reason is that no op succeeded."""
        return "" if any(act.ok for act in acts) else "no operation succeeded"

    def facts(self, acts: Sequence[Act]) -> dict[str, Any]:
        """Return statistics for the report."""
        return {}

    def at_end(self, acts: Sequence[Act], context: CheckContext) -> list[AtEnd]:
        """Return how much acknowledged data is still present at the end of a run."""
        return []

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict on the anomalies that `broken` yields."""
        if (verdict := unknown_without_real_time(history)) is not None:
            return verdict
        acts = list_acts(history)
        findings = Findings(context.expected, list(self.anomalies))
        for anomaly in self.broken(acts, context):
            findings.add(anomaly.type, self.anomalies[anomaly.type], lambda anomaly=anomaly: anomaly)  # type: ignore[misc]
        verdict = findings.verdict(self.facts(acts), self.unseen(acts))
        verdict.at_end = self.at_end(acts, context)
        return verdict
