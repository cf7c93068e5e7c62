"""The entry point of the checker for serializability and snapshot isolation; the package docstring describes what it decides.

It decides one of six models (decide.py). A small invalid history is also checked against the others, so that `holds` says which remain. The
verdict is unknown for any other model, when the budget is spent, when nothing was read, and for a real-time model if the file has only
session order and satisfies that.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Sequence
from typing import Any, ClassVar

from splitbrain.checkers import signatures
from splitbrain.checkers.models import implied, load_model_table, model_named, prohibited, strongest, weakest
from splitbrain.checkers.options import validate_options
from splitbrain.checkers.serial.certificate import respects_time_order
from splitbrain.checkers.serial.decide import DEFAULT_BUDGET, MODELS, Decision, decide_model
from splitbrain.checkers.serial.explanation import explain_finding, explain_refutation, sort_weakest_first
from splitbrain.checkers.serial.problem import Finding
from splitbrain.checkers.transactions.initial_value import InitialValueOption
from splitbrain.checkers.transactions.session_models import SEQUENTIAL, SESSION_SERIALIZABLE
from splitbrain.checkers.transactions.txns import UNSEEN, WRITE, Txn, read_register_txns
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.op import OK
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.util.garbage import pause_collection
from splitbrain.harness.core.verdicts.verdict import Anomaly, Reason, Verdict
from splitbrain.harness.history.history import History

MAX_SHOWN = 8
MAX_TXNS_FOR_OTHER_MODELS = 3_000  # up to this many transactions an invalid history is checked against weaker models too
OTHER_MODEL_BUDGET = 2_000  # conflicts allowed for each of those checks


class Serial(InitialValueOption):
    """Checks serializability or snapshot isolation by a complete search, of at most `budget` conflicts.

    `consistency` is the promised model. The default is the context's, or else serializable for a history of sessions and
    strict-serializable for any other.
    """

    name: ClassVar[str] = "serial"
    signature = signatures.REGISTER_TXNS
    options: ClassVar[dict[str, Option]] = {
        "budget": Option(DEFAULT_BUDGET, "maximum number of solver conflicts before the search stops", bounds=(0, math.inf)),
        **InitialValueOption.starting,
    }

    def __init__(self, consistency: str = "", budget: int = DEFAULT_BUDGET, initial: Any = None) -> None:
        self.initial = initial
        self.consistency = model_named(consistency) if consistency else ""
        validate_options(Serial.options, budget=budget)
        self.budget = budget

    @staticmethod
    def decides(expected: str) -> bool:
        """Return whether the promised model is one of the six that this checker decides."""
        return model_named(expected) in (*MODELS, SEQUENTIAL)

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with the facts "txns", "ok", "fail", "info", "keys", "conflicts" and "choices"."""
        default = "serializable" if history.by_sessions else "strict-serializable"
        expected = self.consistency or model_named(context.expected or default)
        searched = SESSION_SERIALIZABLE if expected == SEQUENTIAL else expected
        first = 0 if history.header.get("first_txn") else None
        with pause_collection():
            txns = self.replace_initial(read_register_txns(history))
            verdict = check_serial(txns, searched, by_sessions=history.by_sessions, first=first, budget=self.budget)
            if verdict.valid is True and history.by_sessions:
                verdict.set_reasons(*_note_session_order(txns, searched, verdict, first))
        if expected == SEQUENTIAL:
            for anomaly in verdict.anomalies:
                anomaly.rules_out = [*anomaly.rules_out, SEQUENTIAL]
        return self.add_initial_note(verdict)


def _note_session_order(txns: Sequence[Txn], model: str, verdict: Verdict, first: int | None) -> list[Reason]:
    """Say so if a valid history of sessions was explained only by reordering one. The tools that write such files forbid that."""
    stricter = f"strong-session-{model}"
    if stricter not in MODELS or stricter in implied(verdict.holds):
        return []
    holds = None
    if len(txns) <= MAX_TXNS_FOR_OTHER_MODELS:
        holds = decide_model(txns, stricter, by_sessions=True, first=first, budget=OTHER_MODEL_BUDGET).valid
    if holds:
        return []
    finding = "session order is violated" if holds is False else "the order that was found does not keep session order"
    return [Reason("not-checked", f"{finding}, which {model} allows", hint=f"to require it, use --consistency {stricter}")]


def check_serial(
    txns: Sequence[Txn], expected: str, *, by_sessions: bool = False, first: int | None = None, budget: int = DEFAULT_BUDGET
) -> Verdict:
    """Return the verdict on these transactions.

    With `by_sessions`, only the order within each process is known. `first` is a transaction that precedes all others, if there is one.
    """
    outcomes = Counter(txn.outcome for txn in txns)
    key_count = len({mop.key for txn in txns for mop in txn.mops})
    facts: dict[str, Any] = {"txns": len(txns), "ok": outcomes["ok"], "fail": outcomes["fail"], "info": outcomes["info"], "keys": key_count}
    if expected not in MODELS:
        return Verdict.unknown("model-not-decided", f"this checker decides {', '.join(MODELS)}, not {expected}", facts=facts)
    if not any(txn.outcome == OK and any(m.kind != WRITE and m.value is not UNSEEN for m in txn.mops) for txn in txns):
        return Verdict.unknown("nothing-observed", "no transaction that read anything succeeded, so nothing was observed", facts=facts)
    decision = decide_model(txns, expected, by_sessions=by_sessions, first=first, budget=budget)
    facts |= {"conflicts": decision.conflicts, "choices": decision.choices}
    if decision.valid is None:
        hint = f"raise the limit with -o budget={10 * max(budget, 1)}"
        return Verdict.unknown("over-budget", f"the search stopped after {decision.conflicts} conflicts", hint=hint, facts=facts)
    holding: frozenset[str] = frozenset()
    if decision.valid:
        holding = satisfied_models(txns, decision, by_sessions=by_sessions)
        if by_sessions and MODELS[expected].real_time:
            reason = f"the file records only session order, which holds; {expected} also requires real-time order"
            return Verdict.unknown("no-real-time", reason, holds=strongest(holding), facts=facts)
        return Verdict(True, holds=strongest(holding), facts=facts)
    anomalies, counts = explain_decision(decision, txns)
    violated = models_implying(expected).union(*(anomaly.rules_out for anomaly in anomalies))
    # For a small history, also decide the remaining models, so that the verdict says which of them still hold.
    if len(txns) <= MAX_TXNS_FOR_OTHER_MODELS and decision.refutation is not None:
        for model in MODELS:
            if model not in violated and not (by_sessions and MODELS[model].real_time):
                other_decision = decide_model(txns, model, by_sessions=by_sessions, first=first, budget=OTHER_MODEL_BUDGET)
                if other_decision.valid:
                    holding |= satisfied_models(txns, other_decision, by_sessions=by_sessions)
                elif other_decision.valid is False:
                    violated |= models_implying(model)
    return Verdict(
        False, anomalies=anomalies, counts=counts, not_models=weakest(violated), holds=strongest(holding - violated), facts=facts
    )


def models_implying(model: str) -> frozenset[str]:
    """Return the model and all models that imply it."""
    return frozenset(other for other, implied in load_model_table().implies.items() if model in implied)


def satisfied_models(txns: Sequence[Txn], decision: Decision, *, by_sessions: bool) -> frozenset[str]:
    """Return those of the six models that the order found satisfies, and the models that they imply."""
    serial = all(starts and commits for _, starts, commits in decision.moments)
    sessions = respects_time_order(txns, decision.moments, by_process=True)
    real_time = not by_sessions and respects_time_order(txns, decision.moments, by_process=False)
    satisfied: set[str] = set()
    for name, model in MODELS.items():
        if (serial or model.snapshots) and (sessions or not model.sessions) and (real_time or not model.real_time):
            satisfied |= {weaker for weaker in load_model_table().implies[name] if prohibited(weaker)}
    return frozenset(satisfied)


def explain_decision(decision: Decision, txns: Sequence[Txn]) -> tuple[list[Anomaly], dict[str, int]]:
    """Return the anomalies of an invalid decision, at most 8 of each type, and the count of each type."""
    explanations = [explain_finding(finding, txns) for finding in _select_findings(decision)]
    counts = dict(Counter(finding.type for finding in decision.findings))
    if decision.refutation is not None:
        explanations.append(explain_refutation(decision.refutation, txns))
        counts[explanations[-1].type] = 1
    return [
        Anomaly(
            explanation.type,
            explanation.message,
            explanation.ops,
            rules_out=sort_weakest_first(explanation.models),
            witness=explanation.witness,
        )
        for explanation in explanations
    ], counts


def _select_findings(decision: Decision) -> list[Finding]:
    by_type: dict[str, list[Finding]] = {}
    for finding in decision.findings:
        by_type.setdefault(finding.type, []).append(finding)
    return [finding for group in by_type.values() for finding in group[:MAX_SHOWN]]
