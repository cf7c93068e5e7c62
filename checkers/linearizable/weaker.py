"""Runs the checker for registers that promise a weaker model than linearizability.

A linearizable history satisfies all these models, so their checkers run only if it is not linearizable, or if that is undecided.
"""

from __future__ import annotations

from splitbrain.checkers.models import model_named, weakest
from splitbrain.harness.check.interface.protocol import CheckContext, Checker
from splitbrain.harness.core.verdicts.verdict import ALLOWED_ANOMALIES, Reason, Verdict
from splitbrain.harness.history.history import History

STRICT_MODELS = frozenset({"linearizable", "strict-serializable"})
MEMORY_MODELS = frozenset({"sequential", "causal", "PRAM"})  # their checkers report only one violation, and grow faster than the history


def resolve_object_model(expected: str) -> str:
    """Return the model's canonical name. An empty name means linearizable."""
    if not expected or expected in STRICT_MODELS:
        return expected or "linearizable"
    return model_named(expected)


def check_weaker_model(checker: Checker | None, model: str, history: History, context: CheckContext, strict: Verdict) -> Verdict:
    """Return the verdict on the weaker model. `strict` is the verdict on linearizability, which is invalid or unknown."""
    nonlinearizable_keys = sum(strict.counts.values())
    facts = {**strict.facts, **({"nonlinearizable": nonlinearizable_keys} if nonlinearizable_keys else {})}
    violation_clause = f"the history is not linearizable ({nonlinearizable_keys} keys)" if nonlinearizable_keys else ""
    if checker is None:
        status_clause = violation_clause or f"it is unknown whether the history is linearizable ({strict.reason})"
        reason = f"{status_clause}; this checker cannot decide whether it is {model}"
        return Verdict.unknown("model-not-decided", reason, not_models=strict.not_models, facts=facts)
    verdict = _refute_on_one_key(checker, model, history, context, strict) or checker.check(history, context)
    verdict.facts = {**facts, **verdict.facts}
    # The weaker model was not shown to be violated, so the linearizability anomalies are reported for information.
    if verdict.valid is not False:
        if verdict.valid is True and violation_clause:
            verdict.set_reasons(Reason(ALLOWED_ANOMALIES, f"{violation_clause}, which {model} does not promise"))
        verdict.anomalies, verdict.counts = strict.anomalies, dict(strict.counts)
    verdict.not_models = weakest({*verdict.not_models, *strict.not_models})
    return verdict


def _refute_on_one_key(checker: Checker, model: str, history: History, context: CheckContext, strict: Verdict) -> Verdict | None:
    """Return the verdict on a large history if one of its reported keys violates the model by itself, and else None.

    An order or a view that explains all keys also explains each one alone.
    """
    if model not in MEMORY_MODELS or history.table is None or history.is_decoded:
        return None
    from splitbrain.checkers.verification.excerpts import Excerpts

    for anomaly in strict.anomalies:
        if anomaly.key is not None:
            verdict = checker.check(Excerpts(history).of_register(anomaly, is_whole=True), context)
            if verdict.valid is False:
                verdict.facts = {}  # they describe only that key
                return verdict
    return None
