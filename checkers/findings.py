"""Turns the findings of a special-purpose checker into a verdict.

Each finding is compared with the promised model, which either forbids or allows it. All findings are counted, and up to eight of each type
are reported with their witnesses. A finding that rules out no consistency model violates the workload's own rules, so it is an error under
every model.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from functools import cache
from typing import Any

from splitbrain.checkers.final_reads import is_eventual
from splitbrain.checkers.models import load_model_table, model_named, ruled_out, weakest
from splitbrain.harness.core.verdicts.verdict import ALLOWED_ANOMALIES, Anomaly, Reason, Verdict
from splitbrain.harness.history.history import History

MAX_REPORTED = 8
# Both stale reads and lost data cause these, and their checkers do not tell which. Eventual consistency allows only the former.
STALE_OR_LOST = frozenset({"wrong-total", "negative-value", "nonmonotonic-value", "duplicate-value", "causal-reverse", "causal-read"})


class Findings:
    """Collects findings. `severity` lists all their types, the worst first. Types in `harmless` are reported but violate nothing."""

    def __init__(self, expected: str, severity: Sequence[str], harmless: Sequence[str] = ()) -> None:
        self.expected, self.severity, self.harmless = expected, severity, harmless
        self.counts: Counter[str] = Counter()
        self.broken: set[str] = set()
        self._models: set[str] = set()
        self._implied: frozenset[str] | None = None  # for the expected model; computed at the first finding
        self._reported: dict[tuple[str, bool], list[Anomaly]] = {}  # by type, and whether they violate the expected model

    def add(
        self,
        type_: str,
        rules_out: Sequence[str],
        tell: Callable[[], Anomaly],
        *,
        always: bool = False,
        allowed: bool = False,
        count: int = 1,
    ) -> None:
        """Record one finding.

        rules_out  the weakest models that it violates
        tell       builds the anomaly; called only if the finding is reported
        always     it is an error under every model, like one that rules out none
        allowed    it is never an error
        count      how many findings this one anomaly stands for
        """
        self.counts[type_] += count
        self._models.update(rules_out)
        is_violation = type_ not in self.harmless and not allowed and (always or not rules_out or self._implies_any(rules_out))
        if is_violation:
            self.broken.add(type_)
        reported = self._reported.setdefault((type_, is_violation), [])
        if len(reported) < MAX_REPORTED:
            anomaly = tell()
            anomaly.rules_out, anomaly.allowed = list(rules_out), not is_violation
            reported.append(anomaly)

    def verdict(self, facts: dict[str, Any], unknown: Reason | str = "", said: str = "") -> Verdict:
        """Return the verdict.

        `unknown`, if not empty, is why the verdict is unknown unless there is a violation. `said` is a note on what a valid verdict does
        not cover.
        """
        order = sorted(self.counts, key=lambda type_: (type_ not in self.broken, self.severity.index(type_)))
        anomalies = [anomaly for type_ in order for anomaly in self._get_reported(type_)]
        counts = {type_: self.counts[type_] for type_ in order}
        violated = weakest(model for model, implied in load_model_table().implies.items() if implied & self._models) if self._models else []
        if self.broken:
            broken = [type_ for type_ in order if type_ in self.broken]
            return Verdict(False, anomalies=anomalies, counts=counts, not_models=violated, facts=facts, broken=broken)
        allowed = ", ".join(f"{type_} ×{count}" for type_, count in counts.items() if type_ not in self.harmless)
        if is_eventual(self.expected) and not STALE_OR_LOST.isdisjoint(counts):
            headline = f"{self.expected} allows stale reads but not lost writes, and this checker cannot tell which these are"
            unknown, allowed = unknown or Reason("model-not-decided", headline, allowed), ""
        reasons = []
        if unknown:
            reasons.append(unknown if isinstance(unknown, Reason) else Reason("inconclusive", unknown))
        if allowed:
            reasons.append(Reason(ALLOWED_ANOMALIES, f"{self.expected} allows what was found", allowed))
        if said:
            reasons.append(Reason("remark", said))
        return Verdict("unknown" if unknown else True, "", anomalies, counts, violated, facts=facts, reasons=reasons)

    def _get_reported(self, type_: str) -> list[Anomaly]:
        """Return the anomalies of a type that are reported, violations first."""
        return [*self._reported.get((type_, True), ()), *self._reported.get((type_, False), ())][:MAX_REPORTED]

    def _implies_any(self, models: Sequence[str]) -> bool:
        """Return whether the expected model implies one of these. If no model is expected, the strictest is assumed."""
        if not self.expected:
            return True
        if self._implied is None:
            implies = load_model_table().implies
            self._implied = implies[model_named(self.expected)]
            if model_named(self.expected) == "causal":
                self._implied |= implies["causal-cerone"]
            if "linearizable" in self._implied:  # ops on several parts of one linearizable object are transactions in real time
                self._implied |= implies["strict-serializable"]
        return not self._implied.isdisjoint(models)


def unknown_without_real_time(history: History) -> Verdict | None:
    """Return the verdict `unknown` if the history has no real-time order, else None. For checkers that need real time."""
    reason = "the history records only the order within each session, so real-time order cannot be checked"
    return Verdict.unknown("no-real-time", reason) if history.by_sessions else None


@cache
def find_models_ruled_out(*types: str) -> tuple[str, ...]:
    """Return the weakest models that these transaction anomalies rule out."""
    return tuple(weakest(ruled_out(types)))
