"""Checks registers for linearizability, each key with the cheapest complete algorithm, and reports violations on small windows.

The register checker tries this first, whatever was promised. The session guarantees use it when they cannot decide by themselves. Zones
apply if the written values are unique and no failed cas counts as an observation. Everything else goes to the search.
zones.py defines zones, search.py configurations, and window.py windows.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

from splitbrain.checkers.budget import OutOfBudget
from splitbrain.checkers.conventions import apply_nil_option
from splitbrain.checkers.linearizable.explanation import describe_next_ops, explain_conflict, explain_stuck
from splitbrain.checkers.linearizable.operations import (
    CAS,
    FAILED_CAS,
    READ,
    WRITE,
    Operation,
    freeze,
    has_unique_values,
    operations_by_key,
    thaw,
)
from splitbrain.checkers.linearizable.prepared import Stuck
from splitbrain.checkers.linearizable.search import MAX_PYTHON_CONFIGS, search, search_briefly
from splitbrain.checkers.linearizable.window import shrink_window
from splitbrain.checkers.linearizable.zones import Conflict, find_zone_conflict
from splitbrain.checkers.options import BUDGET_OPTION, FAILED_CAS_OPTION, KEYED_OPTION, NIL_OPTION, validate_options
from splitbrain.harness.core.op import FAIL
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History

if TYPE_CHECKING:
    from splitbrain.checkers.linearizable.fast import Prefiltered

MAX_REPORTED = 8
MAX_EXPLAINED = {True: 1000, False: 16}  # violating keys among which the smallest witnesses are chosen: of zones, of the search
MAX_EXHAUSTED_KEYS = 3  # keys that may use up the budget
EXPLANATION_BUDGET = 20_000  # budget of configurations for finding the states for a message
MAX_OPS_FOR_STATES, STATES_BUDGET = 24, 500  # the same for the search of a whole key
RULED_OUT = ["linearizable", "strict-serializable"]


class _Key(NamedTuple):
    """A key to check. `operations` returns them, and `decide(in_full=...)` whether the fast path knows it to be linearizable, or None."""

    name: Any
    by_zones: bool
    operations: Callable[[], list[Operation]]
    decide: Callable[..., bool | None] = lambda in_full: None


class LinearizabilityCheck:
    """Checks linearizability only. The arguments are the options of the register checker."""

    def __init__(
        self,
        model: str = "register",
        keyed: str = KEYED_OPTION.default,
        initial: Any = None,
        failed_cas: str = FAILED_CAS_OPTION.default,
        budget: int = BUDGET_OPTION.default,
        nil: str = NIL_OPTION.default,
    ) -> None:
        validate_options(keyed=keyed, failed_cas=failed_cas, budget=budget, nil=nil)
        self.nil = nil
        self.model, self.keyed, self.failed_cas, self.budget = model, keyed, failed_cas, budget
        self.initial = "" if model == "kv" and initial is None else freeze(initial)

    def check_linearizable(self, history: History) -> Verdict:
        """Return the verdict on linearizability, whatever was promised."""
        if history.by_sessions:
            return Verdict.unknown(
                "no-real-time", "the history records only the order within each session, so real-time order cannot be checked"
            )
        prefiltered = self._prefilter(history)
        if prefiltered is not None:
            suspects = (self._make_suspect(prefiltered, number) for number in prefiltered.list_suspects())
            return self._check_keys(suspects, len(prefiltered.keys), int(prefiltered.is_unique.sum()), lambda: prefiltered.observed)
        history = apply_nil_option(history, self.nil)
        by_key = operations_by_key(history, self.keyed, self.failed_cas, self.model)
        keys = [_Key(key, self._can_use_zones(by_key[key]), partial(by_key.__getitem__, key)) for key in by_key]
        return self._check_keys(keys, len(keys), sum(key.by_zones for key in keys), partial(_has_observations, history, by_key))

    def _prefilter(self, history: History) -> Prefiltered | None:
        """Run the fast path, if it applies."""
        if history.table is None or self.model == "kv":
            return None
        from splitbrain.checkers.linearizable.compiled import SPEEDUP
        from splitbrain.checkers.linearizable.fast import prefilter_registers

        # With a small budget the plain path uses no compiled search either.
        work = SPEEDUP * self.budget if self.budget > MAX_PYTHON_CONFIGS else -1
        options = {"observes": self.failed_cas == "observes", "skip_null": self.nil == "unknown"}
        return prefilter_registers(history.table, self.keyed, thaw(self.initial), work=work, **options)

    def _make_suspect(self, prefiltered: Prefiltered, number: int) -> _Key:
        def decode() -> list[Operation]:
            (operations,) = operations_by_key(History(prefiltered.decode(number)), prefiltered.keyed, self.failed_cas, self.model).values()
            return operations

        name = freeze(prefiltered.table.decode(prefiltered.keys[number]))
        return _Key(name, bool(prefiltered.is_unique[number]), decode, partial(prefiltered.decide, number))

    def _check_keys(self, keys: Iterable[_Key], key_count: int, keys_by_zones: int, has_observed: Callable[[], bool]) -> Verdict:
        """Check these keys in order; the history's other keys are linearizable.

        The work is bounded: only the first violations are explained, and after a few keys have used up the budget, the others get only a
        quick attempt. Neither rule depends on what the fast path knows, so both paths give the same verdict.
        """
        anomalies: list[Anomaly] = []
        over_budget: list[Any] = []
        violations = Counter[bool]()  # by whether zones apply
        for key in keys:
            in_full = key.by_zones or len(over_budget) < MAX_EXHAUSTED_KEYS
            is_valid = key.decide(in_full=in_full)
            if is_valid is None and not in_full:
                is_valid = search_briefly(key.operations(), self.initial, self.budget)
            explain = violations[key.by_zones] < MAX_EXPLAINED[key.by_zones]
            if (is_valid is None and in_full) or (is_valid is False and explain):
                try:
                    build_anomaly = self._check_key(key.name, key.operations())
                    is_valid = build_anomaly is None
                    anomalies += [build_anomaly()] if build_anomaly and explain else []
                except OutOfBudget:
                    is_valid = None
            violations[key.by_zones] += is_valid is False
            over_budget += [key.name] if is_valid is None else []
        facts = {"keys": key_count, "by_zones": keys_by_zones, "by_search": key_count - keys_by_zones}
        if anomalies:
            anomalies = sorted(anomalies, key=lambda anomaly: (len(anomaly.ops), anomaly.ops))[:MAX_REPORTED]
            return Verdict(
                False, anomalies=anomalies, counts={"nonlinearizable": violations.total()}, not_models=list(RULED_OUT), facts=facts
            )
        if over_budget:
            hint = "raise the search limit with -o budget=N"
            return Verdict.unknown("over-budget", self._describe_over_budget(over_budget, key_count), hint=hint, facts=facts)
        if not has_observed():
            return Verdict.unknown("nothing-observed", "no read and no cas succeeded, so nothing was observed", facts=facts)
        return Verdict(True, holds=["linearizable"], facts=facts)

    def _describe_over_budget(self, over_budget: Sequence[Any], key_count: int) -> str:
        exhausted, skipped = min(len(over_budget), MAX_EXHAUSTED_KEYS), len(over_budget) - MAX_EXHAUSTED_KEYS
        more = f", and {skipped} more were not searched in full" if skipped > 0 else ""
        return f"{exhausted} of {key_count} keys need more than {self.budget} configurations (first: {over_budget[0]!r}){more}"

    def _can_use_zones(self, operations: Sequence[Operation]) -> bool:
        return has_unique_values(operations, self.initial)

    def _check_key(self, key: Any, operations: list[Operation]) -> Callable[[], Anomaly] | None:
        """Return None if the key is linearizable, else a function that explains why not, which takes longer than deciding it."""
        if self._can_use_zones(operations):
            conflict = find_zone_conflict(operations, self.initial)
            return None if conflict is None else partial(self._explain_conflict, key, operations, conflict)
        stuck = search(operations, self.initial, self.budget)
        return None if stuck is None else partial(self._explain_stuck, key, operations, stuck)

    def _explain_conflict(self, key: Any, operations: list[Operation], conflict: Conflict) -> Anomaly:
        message, kind = explain_conflict(conflict, operations)
        return self._build_anomaly(key, message, kind, _relax_cas(conflict.ops, operations), conflict.rule)

    def _explain_stuck(self, key: Any, operations: list[Operation], stuck: Stuck) -> Anomaly:
        window = shrink_window(operations, stuck, self.initial)
        window_stuck = _search_window(window, self.initial, stuck)
        whole = _find_real_states(operations, self.initial, window_stuck.op)
        message, kind = explain_stuck(window_stuck, window, operations, self.initial, whole)
        anomaly = self._build_anomaly(key, message, kind, window, "search")
        if whole is not None:
            calls = {op.call for op in window}
            whole = whole._replace(pending=[op for op in whole.pending if op.call in calls])
        anomaly.witness |= {"stuck": window_stuck.op.call, "next": describe_next_ops(whole or window_stuck)}
        return anomaly

    def _build_anomaly(self, key: Any, message: str, kind: str | None, ops: Sequence[Operation], rule: str) -> Anomaly:
        indices = sorted({index for op in ops for index in (op.index, op.done) if index >= 0})
        quoted = [
            {"f": op.f, "a": thaw(op.a), "b": thaw(op.b), "call": op.call, "ret": None if op.crashed else op.ret}
            for op in sorted(ops, key=lambda op: op.call)
        ]
        witness: dict[str, Any] = {"rule": rule, "model": self.model, "keyed": self.keyed, "failed_cas": self.failed_cas}
        witness |= {"initial": thaw(self.initial), "operations": quoted}
        return Anomaly("nonlinearizable", message, indices, kind, thaw(key), list(RULED_OUT), witness)


def _has_observations(history: History, keys: Mapping[Any, Sequence[Operation]]) -> bool:
    """Return whether any client observed something: by a successful read or cas, or by a failed cas (which may mean little)."""
    observed_any = any(op.f in (READ, FAILED_CAS) or (op.f == CAS and not op.crashed) for ops in keys.values() for op in ops)
    return observed_any or any(op.f == CAS and op.type == FAIL for op in history.ops)


def _relax_cas(ops: Sequence[Operation], operations: Sequence[Operation]) -> list[Operation]:
    """Return the operations to quote. A cas whose old value was written by none of them becomes a write, which needs no further ops."""
    # The values that the history writes but the selected ops do not.
    absent = {op.written for op in operations if op.f != READ} - {op.written for op in ops if op.f != READ}
    ops = [op for op in ops if op.call >= 0]
    return [op._replace(f=WRITE, a=op.b, b=None) if op.f == CAS and op.a in absent else op for op in ops]


def _find_real_states(operations: Sequence[Operation], initial: Any, stuck_op: Operation) -> Stuck | None:
    """Return where the search of the whole key gets stuck, with all states that are possible there; None if that takes long."""
    earlier = [op for op in operations if op.call < stuck_op.ret]
    if len(earlier) > MAX_OPS_FOR_STATES:
        return None
    try:
        stuck = search(earlier, initial, STATES_BUDGET, exact=True)
    except OutOfBudget:
        return None
    return stuck if stuck is not None and stuck.op.call == stuck_op.call else None


def _search_window(window: Sequence[Operation], initial: Any, stuck: Stuck) -> Stuck:
    """Search the window again and return where it gets stuck, with the real states if they are cheap to find."""
    for exact in (True, False):
        try:
            window_stuck = search(window, initial, EXPLANATION_BUDGET, exact=exact)
        except OutOfBudget:
            continue
        assert window_stuck is not None, "the window of a history that has no linearization has none"
        return window_stuck
    return stuck
