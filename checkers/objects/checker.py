"""The checker for objects of any model. It searches each object for an order, and reports violations on small windows.

A quick search (depth_first.py) comes first, and the complete search (search.py) decides what that leaves open.

The verdict is `unknown` if a search exceeds its budget of configurations, or if nothing was observed. search.py defines
configurations. A *window* is a short stretch of an object's operations that still has no legal order (window.py).
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, ClassVar, NamedTuple

import msgspec

from splitbrain.checkers import signatures
from splitbrain.checkers.budget import OutOfBudget
from splitbrain.checkers.conventions import apply_nil_option
from splitbrain.checkers.key_batches import iter_key_batches
from splitbrain.checkers.linearizable.operations import show, thaw
from splitbrain.checkers.linearizable.weaker import STRICT_MODELS, resolve_object_model
from splitbrain.checkers.objects.conventions import suggest_model_settings
from splitbrain.checkers.objects.depth_first import finds_order
from splitbrain.checkers.objects.explanation import describe_next_ops, explain_window
from splitbrain.checkers.objects.locks import explain_lock
from splitbrain.checkers.objects.machine import MemoizedModel
from splitbrain.checkers.objects.model import Model
from splitbrain.checkers.objects.models import make_model
from splitbrain.checkers.objects.operations import UNKNOWN, Operation
from splitbrain.checkers.objects.order import describe_longest_order
from splitbrain.checkers.objects.partition import get_vocabulary, partition_history
from splitbrain.checkers.objects.search import DEFAULT_BUDGET, Stuck, search_model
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
MAX_EXPLAINED = 24  # further violations are only counted, since shrinking one takes far longer than finding it
RULED_OUT = ["linearizable", "strict-serializable"]


class Violation(NamedTuple):
    """Operations without an order, and where their search got stuck. Unless `has_all_parts`, they concern only some parts of the object."""

    operations: Sequence[Operation]
    stuck: Stuck
    has_all_parts: bool


@dataclass
class _Found:
    """The results of the objects so far. `explained` has the first anomalies, each with the operations of its object."""

    keys: set[Any] = field(default_factory=set)
    objects: int = 0
    observed: bool = False
    violations: int = 0
    explained: list[tuple[Anomaly, Sequence[Operation]]] = field(default_factory=list)
    over_budget: list[Any] = field(default_factory=list)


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
        """Return the verdict, with one anomaly per object: at most 8, those with the smallest window among the first 24.

        Facts: {"keys": n, "objects": n}.
        """
        if history.by_sessions:
            return Verdict.unknown(
                "no-real-time", "the history records only the order within each session, so real-time order cannot be checked"
            )
        if (verdict := self._check_as_transactions(history, context)) is not None:
            return verdict
        found, suspects = _Found(), self._find_suspects(history)
        for batch in iter_key_batches(history) if suspects is None else [suspects.history]:
            self._check_objects(apply_nil_option(batch, self.nil), found)
        facts, over_budget = {"keys": len(found.keys), "objects": found.objects}, found.over_budget
        if suspects is not None:
            facts = {"keys": 1 if self.model_name == "multi-register" else suspects.keys, "objects": suspects.keys}
        if found.violations:
            smallest = sorted(found.explained, key=lambda pair: (len(pair[0].ops), pair[0].ops))[:MAX_REPORTED]
            anomalies = [self._explain_as_lock(anomaly, operations, history) for anomaly, operations in smallest]
            return self._build_invalid_verdict(anomalies, found.violations, facts, context)
        if over_budget:
            first_key_clause = "" if over_budget[0] is None else f" (first: {show(over_budget[0])})"
            reason = f"{len(over_budget)} of {facts['objects']} objects need more than {self.budget} configurations{first_key_clause}"
            return Verdict.unknown("over-budget", reason, hint="raise the search limit with -o budget=N", facts=facts)
        if not (suspects.observed if suspects else found.observed):
            return Verdict.unknown(
                "nothing-observed",
                f"no successful operation shows the state of the {self.model.name}, so nothing was observed",
                facts=facts,
            )
        return Verdict(True, holds=["linearizable"], facts=facts)

    def _check_objects(self, history: History, found: _Found) -> None:
        """Search each object of the history, and add the results to `found`."""
        for (key, _), operations in partition_history(history, get_vocabulary(self.model), self.model, self.keyed, self.failed_cas).items():
            found.keys.add(key)
            found.objects += 1
            found.observed = found.observed or has_observations(operations, self.model)
            try:
                violation = find_violation(operations, self.model, self.budget)
            except OutOfBudget:
                found.over_budget.append(key)
                continue
            found.violations += violation is not None
            if violation is not None and len(found.explained) < MAX_EXPLAINED:
                found.explained.append((_build_anomaly(key, violation, self.model, self.get_witness_settings()), operations))

    def _has_register_columns(self, history: History) -> bool:
        """Return whether this is a multi-register with the default settings, whose transactions were read as columns."""
        is_plain = self.model_name == "multi-register" and not self.model.initial and (self.nil, self.keyed) == ("value", "auto")
        return history.txns is not None and is_plain and use_kernels()

    def _check_as_transactions(self, history: History, context: CheckContext) -> Verdict | None:
        """Return the verdict on a large multi-register if the shortcuts of the `serial` checker decide it.

        Each anomaly has their witness, and their type as its `kind`.
        """
        if not self._has_register_columns(history) or resolve_object_model(context.expected) not in STRICT_MODELS:
            return None
        from splitbrain.checkers.objects.register_groups import check_as_transactions

        if (verdict := check_as_transactions(history)) is None:
            return None
        if verdict.valid is True:
            return Verdict(True, holds=["linearizable"], facts=verdict.facts)
        for anomaly in verdict.anomalies:
            anomaly.kind = anomaly.type
            anomaly.type = "nonlinearizable"
            anomaly.rules_out = list(RULED_OUT)
        verdict.counts = {"nonlinearizable": sum(verdict.counts.values())}
        verdict.not_models = list(RULED_OUT)
        return verdict

    def _find_suspects(self, history: History) -> Suspects | None:
        """Return the objects that the arrays do not prove linearizable, or None if all objects must be searched."""
        if self._has_register_columns(history):
            from splitbrain.checkers.keyed_arrays import Suspects
            from splitbrain.checkers.objects.register_groups import count_ordered_groups, find_suspect_groups

            if (group_count := count_ordered_groups(history)) is not None:
                return Suspects(History([]), group_count, observed=True)
            return find_suspect_groups(history, self.budget)
        if history.table is None or (self.nil, self.failed_cas) != ("value", "nothing"):
            return None
        from splitbrain.checkers.objects.cells import find_suspect_locks
        from splitbrain.checkers.objects.guided import find_suspect_objects

        if (locks := find_suspect_locks(history, self.model)) is not None:
            return locks
        return find_suspect_objects(history, self.model) if self.keyed == "auto" else None

    def _explain_as_lock(self, anomaly: Anomaly, object_ops: Sequence[Operation], history: History) -> Anomaly:
        """Return the anomaly with a message in terms of acquires and releases if the object is a lock, else unchanged."""
        # The search got stuck at the quoted op that returned last.
        quoted = [quote for quote in anomaly.witness["operations"] if quote["ret"] is not None]
        last_call = max(quoted, key=lambda quote: int(quote["ret"]), default={"call": -1})["call"]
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

    def _build_invalid_verdict(self, anomalies: list[Anomaly], count: int, facts: dict[str, Any], context: CheckContext) -> Verdict:
        if resolve_object_model(context.expected) in STRICT_MODELS:
            return Verdict(False, anomalies=anomalies, counts={"nonlinearizable": count}, not_models=list(RULED_OUT), facts=facts)
        reason = f"the history is not linearizable ({count} objects); this checker cannot decide whether it is {context.expected}"
        return Verdict.unknown("model-not-decided", reason, not_models=list(RULED_OUT), facts={**facts, "nonlinearizable": count})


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
    violation = find_violation(operations, model, budget)
    return None if violation is None else _build_anomaly(key, violation, model, witness)


def find_violation(operations: Sequence[Operation], model: Model, budget: int) -> Violation | None:
    """Return where the operations of one object get stuck, or None if they have an order. Raises OutOfBudget."""
    suspects = model.select_violation(operations)
    if suspects is not None and not suspects:
        return None
    if suspects is None and model.own_search is None and finds_order(operations, model, budget):
        return None
    # A violation that the model has selected is searched too, to find the place where it shows.
    stuck = search_model(suspects or operations, model, budget)
    if stuck is None:
        assert suspects is None, "the operations that a model selects as a violation have no linearization"
        return None
    return Violation(suspects or operations, stuck, suspects is None or len(suspects) == len(operations))


def _build_anomaly(key: Any, violation: Violation, model: Model, witness: dict[str, Any]) -> Anomaly:
    window = shrink_window(violation.operations, violation.stuck, model, has_all_parts=violation.has_all_parts)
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
