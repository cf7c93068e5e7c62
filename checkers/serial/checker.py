"""The entry point of the checker for serializability and snapshot isolation; the package docstring describes what it decides.

It decides one of six models. A small invalid history is also checked against the others, so that `holds` says which remain. The
verdict is unknown for any other model, when the budget is spent, when nothing was read, and for a real-time model if the file has only
session order and satisfies that.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Any, ClassVar

from splitbrain.checkers import signatures
from splitbrain.checkers.models import implied, model_named, weakest
from splitbrain.checkers.options import validate_options
from splitbrain.checkers.polygraph.decide import DEFAULT_BUDGET, MODELS, decide_model
from splitbrain.checkers.polygraph.verdicts import (
    MAX_TXNS_FOR_OTHER_MODELS,
    OTHER_MODEL_BUDGET,
    build_valid_verdict,
    check_serial,
    explain_decision,
    list_satisfied,
    models_implying,
)
from splitbrain.checkers.transactions.initial_value import InitialValueOption
from splitbrain.checkers.transactions.session_models import SEQUENTIAL, SESSION_SERIALIZABLE
from splitbrain.checkers.transactions.txns import Txn, read_register_txns
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.compiled.policy import use_kernels
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.util.garbage import pause_collection
from splitbrain.harness.core.verdicts.verdict import Reason, Verdict
from splitbrain.harness.history.arrays.session_columns import get_session_columns
from splitbrain.harness.history.history import History

MIN_LARGE_TXNS = 5_000  # from this many on, the arrays are tried first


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
            verdict = check_large(history, searched, self.initial, self.budget)
            if verdict is None:
                txns = self.replace_initial(read_register_txns(history))
                verdict = check_serial(txns, searched, by_sessions=history.by_sessions, first=first, budget=self.budget)
                if verdict.valid is True and history.by_sessions:
                    verdict.set_reasons(*_note_session_order(txns, searched, verdict, first))
        if expected == SEQUENTIAL:
            for anomaly in verdict.anomalies:
                anomaly.rules_out = [*anomaly.rules_out, SEQUENTIAL]
        return self.add_initial_note(verdict)


def check_large(history: History, expected: str, initial: Any = None, budget: int = DEFAULT_BUDGET) -> Verdict | None:
    """Return the verdict on a large history in columns, or None if the complete search must see all of it (large.py)."""
    columns = history.txns or get_session_columns(history)
    if columns is None or len(columns.size) < MIN_LARGE_TXNS or expected not in MODELS or not use_kernels():
        return None
    from splitbrain.checkers.serial.large import read_large_history

    if (large := read_large_history(history, initial)) is None:
        return None
    facts = large.count_txns()
    if large.has_order():
        holding = list_satisfied(serial=True, sessions=True, real_time=not history.by_sessions)
        return build_valid_verdict(holding, expected, history.by_sessions, facts | {"conflicts": 0, "choices": 0})
    if (refuted := large.refute(expected, budget)) is None:
        return None
    anomalies, counts = explain_decision(refuted.decision, refuted.txns)
    violated = models_implying(expected).union(*(anomaly.rules_out for anomaly in anomalies))
    facts |= {"conflicts": refuted.decision.conflicts, "choices": refuted.decision.choices}
    reason = Reason("not-checked", f"the search ended after {len(refuted.txns)} suspect transactions, so there may be more violations")
    return Verdict(False, reasons=[reason], anomalies=anomalies, counts=counts, not_models=weakest(violated), facts=facts)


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
