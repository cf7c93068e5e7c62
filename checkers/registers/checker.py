"""The register checker. It checks linearizability first and, if that fails and a weaker model was promised, that model.

A linearizable history satisfies every weaker model, so the weaker checkers often need not run. The package `linearizable` describes the
algorithms.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, ClassVar

from splitbrain.checkers import signatures
from splitbrain.checkers.conventions import suggest_register_assumptions
from splitbrain.checkers.linearizable.eventual import EventualRegister
from splitbrain.checkers.linearizable.operations import thaw
from splitbrain.checkers.linearizable.strict import LinearizabilityCheck
from splitbrain.checkers.linearizable.weaker import STRICT_MODELS, check_weaker_model, resolve_object_model
from splitbrain.checkers.options import (
    BUDGET_OPTION,
    FAILED_CAS_OPTION,
    INITIAL_OPTION,
    KEYED_OPTION,
    NIL_OPTION,
    ONE_ORDER_OPTION,
    VERSIONS_OPTION,
    validate_options,
)
from splitbrain.harness.check.interface.protocol import CheckContext, Checker, Otherwise
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.verdicts.verdict import Verdict
from splitbrain.harness.history.history import History

MEMORY_MODELS = frozenset({"sequential", "causal", "PRAM"})  # their checkers report only one violation, and grow faster than the history


class LinearizableRegister(LinearizabilityCheck):
    """Checks registers against the promised model.

    `model` is register, cas-register or kv; in a kv the initial value defaults to "". The other arguments are described in `options`.
    """

    name: ClassVar[str] = "linearizable-register"
    signature = signatures.REGISTER
    demands: ClassVar[tuple[str, ...]] = ("versions", "one_order", "failed_cas")
    telling: ClassVar[frozenset[str]] = frozenset({"read", "get", "cas"})  # one of these must have succeeded, or nothing was observed
    options: ClassVar[dict[str, Option]] = {
        "initial": INITIAL_OPTION,
        "keyed": KEYED_OPTION,
        "failed_cas": FAILED_CAS_OPTION,
        "nil": NIL_OPTION,
        "budget": BUDGET_OPTION,
        "versions": VERSIONS_OPTION,
        "one_order": ONE_ORDER_OPTION,
    }

    def __init__(
        self,
        model: str = "register",
        keyed: str = KEYED_OPTION.default,
        initial: Any = None,
        failed_cas: str = FAILED_CAS_OPTION.default,
        budget: int = BUDGET_OPTION.default,
        versions: str = VERSIONS_OPTION.default,
        one_order: bool = ONE_ORDER_OPTION.default,
        nil: str = NIL_OPTION.default,
    ) -> None:
        super().__init__(model, keyed, initial, failed_cas, budget, nil)
        self.starts = initial  # the initial value
        self.sessions = {"versions": versions, "one_order": one_order}
        validate_options(LinearizableRegister.options, **self.sessions)

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with one anomaly per key: at most 8, those with the smallest window first.

        If a weaker model is expected, a linearizable history is valid, and any other goes to that model's checker.
        Facts: {"keys": n, "by_zones": n, "by_search": n}.
        """
        model = resolve_object_model(context.expected)
        options = {
            "register": self.model,
            "keyed": self.keyed,
            "initial": thaw(self.initial),
            "failed_cas": self.failed_cas,
            "nil": self.nil,
        }
        weaker = None if model in STRICT_MODELS else make_weaker_checker(model, self.sessions, options)
        verdict = self.check_linearizable(history)
        if model in STRICT_MODELS or verdict.valid is True:
            return verdict
        refuted = _refute_on_one_key(weaker, model, history, context, verdict)
        return check_weaker_model(weaker, model, history, context, verdict, refuted)

    def otherwise(self, history: History, verdict: Verdict) -> Iterator[Otherwise]:
        """Yield other assumptions, about the initial value or reads of null, that might explain the anomalies."""
        return suggest_register_assumptions(history, verdict, thaw(self.initial), self.nil)


def _refute_on_one_key(checker: Checker | None, model: str, history: History, context: CheckContext, strict: Verdict) -> Verdict | None:
    """Return the verdict on a large history if one of its reported keys violates the model by itself, and else None.

    An order or a view that explains all keys also explains each one alone.
    """
    if checker is None or model not in MEMORY_MODELS or history.table is None or history.is_decoded:
        return None
    from splitbrain.checkers.verification.excerpts import Excerpts

    for anomaly in strict.anomalies:
        if anomaly.key is not None:
            verdict = checker.check(Excerpts(history).of_register(anomaly, is_whole=True), context)
            if verdict.valid is False:
                verdict.facts = {}  # they describe only that key
                return verdict
    return None


def make_weaker_checker(model: str, sessions: Mapping[str, Any], options: Mapping[str, Any]) -> Checker | None:
    """Return the checker for a model of single objects, or None if there is none.

    `options` has the register options register, keyed, initial, failed_cas and nil.
    `sessions` has the options `versions` and `one_order`, which go to the checkers that take them.
    """
    from splitbrain.checkers.sequential.checker import CausalRegister, PramRegister, SequentialRegister
    from splitbrain.checkers.sessions.checker import MonotonicReads, MonotonicWrites, ReadYourWrites, WritesFollowReads

    if model == "eventual-consistency":
        return EventualRegister(options)
    if model == CausalRegister.model:
        return CausalRegister(one_order=sessions.get("one_order", False), **options)
    for checker_class in (SequentialRegister, PramRegister):
        if checker_class.model == model:
            return checker_class(**options)
    for guarantee in (MonotonicReads, MonotonicWrites, ReadYourWrites, WritesFollowReads):
        if guarantee.name == model:
            return guarantee(**sessions, **options)
    return None
