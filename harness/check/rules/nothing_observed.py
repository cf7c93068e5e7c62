"""Denies VALID to a history in which no write succeeded and no read found anything, since nothing was tested."""

from __future__ import annotations

from collections.abc import Iterator

from splitbrain.harness.check.interface.observed import has_observations
from splitbrain.harness.check.jobs.evidence import Evidence
from splitbrain.harness.core.verdicts.rulings import Doubt
from splitbrain.harness.core.verdicts.verdict import Reason

NOTHING_OBSERVED = Reason("nothing-observed", "no successful operation wrote or returned any data, so nothing was observed")


def doubt_without_observations(evidence: Evidence) -> Iterator[Doubt]:
    """Yield a doubt in the name of the first checker, which knows the initial value and the operations that matter."""
    name = next((spec.name for spec in evidence.case.specs if not spec.informs), None)
    if name is None or evidence.verdicts[name].valid is not True:
        return
    checker = evidence.checkers[name]
    initial_value = getattr(checker, "starts", None)
    required_ops: frozenset[str] = getattr(checker, "telling", frozenset())
    counts_refusals = evidence.request.failed_cas == "observes"
    if not has_observations(evidence.case.history, initial_value, telling=required_ops, refusals=counts_refusals):
        yield Doubt(name, NOTHING_OBSERVED)
