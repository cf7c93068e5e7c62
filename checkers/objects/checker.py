"""The checker for objects of any model. It runs the complete search (search.py) on each object, and reports violations on small windows.

The verdict is `unknown` if a search exceeds its budget of configurations, or if nothing was observed. search.py defines
configurations. A *window* is a short stretch of an object's operations that still has no legal order (window.py).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, ClassVar

import msgspec

from splitbrain.checkers import signatures
from splitbrain.checkers.budget import OutOfBudget
from splitbrain.checkers.conventions import apply_nil_option
from splitbrain.checkers.linearizable.operations import show, thaw
from splitbrain.checkers.linearizable.weaker import STRICT_MODELS, resolve_object_model
from splitbrain.checkers.objects.conventions import suggest_model_settings
from splitbrain.checkers.objects.explanation import describe_next_ops, explain_window
from splitbrain.checkers.objects.locks import explain_lock
from splitbrain.checkers.objects.machine import MemoizedModel
from splitbrain.checkers.objects.model import Model
from splitbrain.checkers.objects.models import make_model
from splitbrain.checkers.objects.operations import UNKNOWN, Operation
from splitbrain.checkers.objects.order import describe_longest_order
from splitbrain.checkers.objects.partition import get_vocabulary, partition_history
from splitbrain.checkers.objects.search import DEFAULT_BUDGET, search_model
from splitbrain.checkers.objects.window import shrink_window
from splitbrain.checkers.options import BUDGET_OPTION, FAILED_CAS_OPTION, KEYED_OPTION, NIL_OPTION, validate_options
from splitbrain.harness.check.interface.protocol import CheckContext, Otherwise
from splitbrain.harness.compiled.policy import use_kernels
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History

if TYPE_CHECKING:
    from splitbrain.checkers.keyed_arrays import Suspects

MAX_REPORTED = 8
RULED_OUT = ["linearizable", "strict-serializable"]


class Linearizable:
    """Checks linearizability against a model, given by name or as a user's ./file.py:Class. Other keywords are the model's settings."""

    name: ClassVar[str] = "linearizable"
    options: ClassVar[dict[str, Option]] = {
        "model": Option("register", "model of the object: a name from `splitbrain list models`, or your own as ./my_model.py:Class"),
        "keyed": KEYED_OPTION,
        "failed_cas": FAILED_CAS_OPTION,
        "budget": BUDGET_OPTION,
        "initial": Option(None, "initial state of a register, multi-register or counter", kind=object),
        "nil": NIL_OPTION,
        "permits": Option(None, "initial number of permits of a semaphore", kind=object),
        "holder": Option(None, "who may release a mutex: process (its holder), or anyone", kind=object),
        "smallest_first": Option(None, "true: a priority queue returns its smallest element first", kind=object),
    }

    demands: ClassVar[tuple[str, ...]] = ("failed_cas",)

    def __init__(
        self,
        model: str = options["model"].default,
        keyed: str = KEYED_OPTION.default,
        failed_cas: str = FAILED_CAS_OPTION.default,
        budget: int = DEFAULT_BUDGET,
        nil: str = NIL_OPTION.default,
        **settings: Any,
    ) -> None:
        validate_options(keyed=keyed, failed_cas=failed_cas, budget=budget, nil=nil)
        self.nil = nil
        self.model_name, self.settings = model, settings
        self.model, self.signature = make_model(model, settings), signatures.OBJECTS.get(model)
        self.starts = settings.get("initial", 0 if model == "counter" else None)  # the initial value
        self.keyed, self.failed_cas, self.budget = keyed, failed_cas, budget

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with one anomaly per object: at most 8, those with the smallest window first.

        Facts: {"keys": n, "objects": n}.
        """
        if history.by_sessions:
            return Verdict.unknown(
                "no-real-time", "the history records only the order within each session, so real-time order cannot be checked"
            )
        if (group_count := self._count_linearizable_groups(history)) is not None:
            return Verdict(True, holds=["linearizable"], facts={"keys": 1, "objects": group_count})
        suspects = self._find_suspects(history)
        checked = apply_nil_option(history, self.nil) if suspects is None else suspects.history
        objects = partition_history(checked, get_vocabulary(self.model), self.model, self.keyed, self.failed_cas)
        violations: list[Anomaly] = []
        over_budget: list[Any] = []
        for (key, _), operations in objects.items():
            try:
                anomaly = judge_object(key, operations, self.model, self.get_witness_settings(), self.budget)
            except OutOfBudget:
                over_budget.append(key)
                continue
            if anomaly is not None:
                violations.append(anomaly)
        facts = {"keys": len({key for key, _ in objects}), "objects": len(objects)}
        if suspects is not None:
            facts = dict.fromkeys(facts, suspects.keys)
        if violations:
            violations = sorted(violations, key=lambda anomaly: (len(anomaly.ops), anomaly.ops))
            explained = [self._explain_as_lock(anomaly, objects, history) for anomaly in violations[:MAX_REPORTED]]
            return self._build_invalid_verdict([*explained, *violations[MAX_REPORTED:]], facts, context)
        if over_budget:
            first_key_clause = "" if over_budget[0] is None else f" (first: {show(over_budget[0])})"
            reason = f"{len(over_budget)} of {facts['objects']} objects need more than {self.budget} configurations{first_key_clause}"
            return Verdict.unknown("over-budget", reason, hint="raise the search limit with -o budget=N", facts=facts)
        if not (suspects.observed if suspects else any(has_observations(operations, self.model) for operations in objects.values())):
            return Verdict.unknown(
                "nothing-observed",
                f"no successful operation shows the state of the {self.model.name}, so nothing was observed",
                facts=facts,
            )
        return Verdict(True, holds=["linearizable"], facts=facts)

    def _count_linearizable_groups(self, history: History) -> int | None:
        """Return the number of objects of a large multi-register history if the arrays prove it linearizable, and else None."""
        is_plain = self.model_name == "multi-register" and not self.model.initial and (self.nil, self.keyed) == ("value", "auto")
        if history.txns is None or not is_plain or not use_kernels():
            return None
        from splitbrain.checkers.objects.register_groups import count_linearizable_groups

        return count_linearizable_groups(history.txns, self.budget)

    def _find_suspects(self, history: History) -> Suspects | None:
        """Return the locks of a large history that the arrays do not prove linearizable, or None if all objects must be searched."""
        if history.table is None or (self.nil, self.failed_cas) != ("value", "nothing"):
            return None
        from splitbrain.checkers.objects.cells import find_suspect_locks

        return find_suspect_locks(history, self.model)

    def _explain_as_lock(self, anomaly: Anomaly, objects: Mapping[tuple[Any, Any], Sequence[Operation]], history: History) -> Anomaly:
        """Return the anomaly with a message in terms of acquires and releases if the object is a lock, else unchanged."""
        # The search got stuck at the quoted op that returned last. One key may have several objects, so find the one with
        # that op.
        quoted = [quote for quote in anomaly.witness["operations"] if quote["ret"] is not None]
        last_call = max(quoted, key=lambda quote: int(quote["ret"]), default={"call": -1})["call"]
        object_ops = next(
            (ops for (key, _), ops in objects.items() if thaw(key) == anomaly.key and any(op.call == last_call for op in ops)), ()
        )
        explanation = explain_lock(object_ops, last_call, self.model, anomaly.key, history)
        if explanation is None:
            return anomaly
        ops = {index for op in explanation.operations for index in (op.index, op.done) if index >= 0}
        witness = {**anomaly.witness, "named": [op.call for op in explanation.operations], "story": anomaly.message}
        named = sorted(ops.union(anomaly.ops))
        return msgspec.structs.replace(anomaly, message=f"{explanation.message}.", ops=named, kind=explanation.kind, witness=witness)

    def otherwise(self, history: History, verdict: Verdict) -> Iterator[Otherwise]:
        """Yield other settings of the model that might explain the anomalies."""
        return suggest_model_settings(self.model, self.settings, self.nil, history, verdict)

    def get_witness_settings(self) -> dict[str, Any]:
        """Return the settings that a verifier needs to read the history in the same way."""
        return {
            "rule": "search",
            "model": self.model_name,
            "settings": self.settings,
            "keyed": self.keyed,
            "failed_cas": self.failed_cas,
        }

    def _build_invalid_verdict(self, violations: list[Anomaly], facts: dict[str, Any], context: CheckContext) -> Verdict:
        anomalies = violations[:MAX_REPORTED]
        if resolve_object_model(context.expected) in STRICT_MODELS:
            return Verdict(False, anomalies=anomalies, counts={"nonlinearizable": len(violations)}, not_models=list(RULED_OUT), facts=facts)
        reason = f"the history is not linearizable ({len(violations)} objects); this checker cannot decide whether it is {context.expected}"
        return Verdict.unknown("model-not-decided", reason, not_models=list(RULED_OUT), facts={**facts, "nonlinearizable": len(violations)})


def has_observations(operations: Sequence[Operation], model: Model) -> bool:
    """Return whether a completed operation shows something about the object."""
    machine = MemoizedModel(model)
    return any(model.tells(machine.get_view(op)) for op in operations if not op.crashed)


def judge_object(
    key: Any, operations: Sequence[Operation], model: Model, witness: dict[str, Any], budget: int = DEFAULT_BUDGET
) -> Anomaly | None:
    """Return the anomaly of one object, or None if its operations have an order. Raises OutOfBudget.

    `witness` is the start of the anomaly's witness. It must have model, settings, keyed and failed_cas, as in
    `Linearizable.get_witness_settings`.
    """
    suspects = model.select_violation(operations)
    if suspects is not None and not suspects:
        return None
    # A violation that the model has selected is searched too, to find the place where it shows.
    stuck = search_model(suspects or operations, model, budget)
    if stuck is None:
        assert suspects is None, "the operations that a model selects as a violation have no linearization"
        return None
    window = shrink_window(suspects or operations, stuck, model, has_all_parts=suspects is None or len(suspects) == len(operations))
    next_ops = describe_next_ops(window, model)
    indices = sorted({index for op in window.operations for index in (op.index, op.done) if index >= 0})
    details = {
        "begin": window.begin,
        "parts": window.parts,
        "starts": [{"state": model.state_text(start.state), "acted": sorted(start.acted)} for start in window.starts],
        "operations": [_quote(op) for op in window.operations],
        "stuck": window.stuck.op.call,
        "next": [
            {
                "call": other.op.call,
                "possible": other.possible,
                "impossible": [{"state": state, "why": why} for state, why in other.impossible],
            }
            for other in next_ops
        ],
    }
    details |= describe_longest_order(window.operations, model, window.starts)
    message = explain_window(window, model, next_ops)
    return Anomaly("nonlinearizable", message, indices, None, thaw(key), list(RULED_OUT), {**witness, **details})


def _quote(op: Operation) -> dict[str, Any]:
    result = None if op.result is UNKNOWN else thaw(op.result)
    quote = {"f": op.f, "argument": thaw(op.argument), "result": result, "process": op.process, "call": op.call}
    return {**quote, "ret": None if op.crashed else op.ret}
