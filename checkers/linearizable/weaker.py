"""Runs the checker for registers that promise a weaker model than linearizability.

A linearizable history satisfies all these models, so their checkers run only if it is not linearizable, or if that is undecided.
"""

from __future__ import annotations

from splitbrain.checkers.models import model_named, weakest
from splitbrain.harness.check.interface.protocol import CheckContext, Checker
from splitbrain.harness.core.verdicts.verdict import ALLOWED_ANOMALIES, Reason, Verdict
from splitbrain.harness.history.history import History

STRICT_MODELS = frozenset({"linearizable", "strict-serializable"})


def resolve_object_model(expected: str) -> str:
    """Return the model's canonical name. An empty name means linearizable."""
    if not expected or expected in STRICT_MODELS:
        return expected or "linearizable"
    return model_named(expected)


def check_weaker_model(
    checker: Checker | None, model: str, history: History, context: CheckContext, strict: Verdict, refuted: Verdict | None = None
) -> Verdict:
    """Return the verdict on the weaker model. `strict` is the verdict on linearizability, which is invalid or unknown.

    `refuted` is the verdict of the checker on a part of the history, if that already violates the model.
    """
    nonlinearizable_keys = sum(strict.counts.values())
    facts = {**strict.facts, **({"nonlinearizable": nonlinearizable_keys} if nonlinearizable_keys else {})}
    violation_clause = f"the history is not linearizable ({nonlinearizable_keys} keys)" if nonlinearizable_keys else ""
    if checker is None:
        status_clause = violation_clause or f"it is unknown whether the history is linearizable ({strict.reason})"
        reason = f"{status_clause}; this checker cannot decide whether it is {model}"
        return Verdict.unknown("model-not-decided", reason, not_models=strict.not_models, facts=facts)
    verdict = refuted or checker.check(history, context)
    verdict.facts = {**facts, **verdict.facts}
    # The weaker model was not shown to be violated, so the linearizability anomalies are reported for information.
    if verdict.valid is not False:
        if verdict.valid is True and violation_clause:
            verdict.set_reasons(Reason(ALLOWED_ANOMALIES, f"{violation_clause}, which {model} does not promise"))
        verdict.anomalies, verdict.counts = strict.anomalies, dict(strict.counts)
    verdict.not_models = weakest({*verdict.not_models, *strict.not_models})
    return verdict
