"""Checkers of registers for sequential, causal and PRAM consistency.

Sequential consistency needs one order of all operations, over all keys together, that keeps each process's order. Either the forced order
(graph.py) has a cycle, or the search (search.py) tries all remaining orders. Causal and PRAM consistency need a view for each process
(views.py). Histories may have crashed and failed operations, and values that are written twice.

A long history whose keys are each written once is first split into small parts (components.py).

The *forced order* is the part of the order that every solution shares. A process's *view* is an order of all writes and its own reads.

The verdict is `unknown` if the search exceeds its budget, if no operation observed anything, or if the vector clocks would not fit in
memory. For causal and PRAM it is also `unknown` if a read's value has several writers, unless the other operations already violate the
model.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, ClassVar

from splitbrain.checkers import signatures
from splitbrain.checkers.budget import OutOfBudget
from splitbrain.checkers.conventions import apply_nil_option, suggest_register_assumptions
from splitbrain.checkers.linearizable.operations import APPEND, CAS, FAILED_CAS, READ, freeze, thaw
from splitbrain.checkers.models import load_model_table, weakest
from splitbrain.checkers.options import (
    BUDGET_OPTION,
    FAILED_CAS_OPTION,
    INITIAL_OPTION,
    KEYED_OPTION,
    NIL_OPTION,
    ONE_ORDER_OPTION,
    validate_options,
)
from splitbrain.checkers.sequential.explanation import explain_violation
from splitbrain.checkers.sequential.programs import Program, Sources, read_program
from splitbrain.checkers.sequential.search import has_order
from splitbrain.checkers.sequential.shrink import SEQUENTIAL, build_forced_order, shrink_violation
from splitbrain.checkers.sequential.views import CAUSAL, CONVERGENT, PRAM, find_view_violation
from splitbrain.harness.check.interface.protocol import CheckContext, Otherwise
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History

ANOMALY_TYPES = {SEQUENTIAL: "nonsequential", CAUSAL: "noncausal", CONVERGENT: "nonconvergent", PRAM: "nonpram"}
MAX_CLOCK_ENTRIES = 40_000_000  # operations times processes
MIN_LINES_TO_SPLIT = 4000  # a shorter history is checked as a whole, which needs no numpy
MAX_OPS_TO_SHRINK = 20_000  # a violation with more operations is not shrunk


class _MemoryModelChecker:
    """Base class of the three checkers. `register` is register, cas-register or kv; the other options are those of the register checker."""

    name: ClassVar[str] = ""
    signature = signatures.REGISTER
    model: ClassVar[str] = SEQUENTIAL
    options: ClassVar[dict[str, Option]] = {
        "keyed": KEYED_OPTION,
        "initial": INITIAL_OPTION,
        "nil": NIL_OPTION,
        "budget": BUDGET_OPTION._replace(default=300_000, doc="maximum number of states at one place in the search"),
    }
    demands: ClassVar[tuple[str, ...]] = ("one_order", "failed_cas")

    def __init__(
        self,
        register: str = "register",
        keyed: str = KEYED_OPTION.default,
        initial: Any = None,
        failed_cas: str = FAILED_CAS_OPTION.default,
        budget: int = options["budget"].default,
        nil: str = NIL_OPTION.default,
    ) -> None:
        validate_options(keyed=keyed, failed_cas=failed_cas, budget=budget, nil=nil)
        self.nil = nil
        self.register, self.keyed, self.failed_cas, self.budget = register, keyed, failed_cas, budget
        self.initial = "" if register == "kv" and initial is None else freeze(initial)
        self.checked_model = self.model

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with at most one anomaly: the first violation, shrunk. Facts: {"operations", "processes", "keys"}."""
        history = apply_nil_option(history, self.nil)
        if len(history) >= MIN_LINES_TO_SPLIT and self.failed_cas == "nothing" and (verdict := self._check_components(history)):
            return verdict
        program = read_program(history, self.keyed, self.failed_cas, self.register, self.initial)
        processes = len({node.process for node in program.nodes})
        facts = {"operations": len(program.nodes), "processes": processes, "keys": len({node.key for node in program.nodes})}
        if not any(node.op.f in (READ, CAS, FAILED_CAS) and not node.op.crashed for node in program.nodes):
            return Verdict.unknown("nothing-observed", "no read and no cas succeeded, so nothing was observed", facts=facts)
        verdict = self._check_program(program)
        verdict.facts = facts
        return verdict

    def _check_components(self, history: History) -> Verdict | None:
        """Return the verdict if the history can be split (components.py): that of its first invalid part, or else of an undecided one.

        One that cannot be split and is too large for the clocks is given up here, before its operations are decoded.
        """
        from splitbrain.checkers.register_arrays import read_register_arrays
        from splitbrain.checkers.sequential.components import Components

        components = Components(history, read_register_arrays(history, self.keyed, self.register, self.initial))
        if not components.applicable:
            facts = components.count_facts()
            is_hopeless = components.ops.is_simple and facts["operations"] * facts["processes"] > MAX_CLOCK_ENTRIES
            return _give_up(facts["operations"], facts["processes"], facts) if is_hopeless and components.ops.is_read.any() else None
        verdict = self._check_program(Program([], self.initial))
        for program in components.iter_programs(self.initial):
            if (of_part := self._check_program(program)).valid is False or verdict.valid is True:
                verdict = of_part
            if verdict.valid is False:
                break
        verdict.facts = components.count_facts()
        return verdict

    def _check_program(self, program: Program) -> Verdict:
        processes, crashed = len({node.process for node in program.nodes}), sum(node.op.crashed for node in program.nodes)
        if len(program.nodes) * (processes + crashed) > MAX_CLOCK_ENTRIES:
            return _give_up(len(program.nodes), processes, {})
        sources = Sources(program)
        return self._check_sequential(program, sources) if self.model == SEQUENTIAL else self._check_views(program, sources)

    def otherwise(self, history: History, verdict: Verdict) -> Iterator[Otherwise]:
        """Yield other assumptions, about the initial value or reads of null, that might explain the anomaly."""
        return suggest_register_assumptions(history, verdict, thaw(self.initial), self.nil)

    def _check_sequential(self, program: Program, sources: Sources) -> Verdict:
        if sources.unwritten:
            return self._build_invalid_verdict(program, {sources.unwritten[0]})
        # A cycle in the forced order is a cheap and small witness. Without one, only the search can decide.
        graph, cycle = build_forced_order(program, sources)
        if cycle is not None:
            return self._build_invalid_verdict(program, graph.find_support(cycle))
        try:
            if has_order(program, graph, self.budget):
                return Verdict(True, holds=[self.model])
        except OutOfBudget:
            return Verdict.unknown(
                "over-budget",
                f"the search for a sequential order needs more than {self.budget} states",
                hint="raise the limit with -o budget=N",
            )
        return self._build_invalid_verdict(program, set(range(len(program.nodes))))

    def _check_views(self, program: Program, sources: Sources) -> Verdict:
        if sources.unwritten:
            return self._build_invalid_verdict(program, {sources.unwritten[0]})
        violation = find_view_violation(program, sources, self.checked_model)
        if violation is not None:
            return self._build_invalid_verdict(program, violation.graph.find_support(violation.cycle))
        if sources.ambiguous:
            node = program.nodes[sources.ambiguous[0]]
            reason_clause = (
                "was refused"
                if node.op.f == FAILED_CAS
                else "saw a string"
                if self._has_appends(program)
                else "saw a value with several writers"
            )
            ambiguous_clause = f"{format_count(len(sources.ambiguous), 'operation')}, first #{node.op.index}, {reason_clause}"
            detail = "the writes that they saw are ambiguous; the unambiguous operations show no violation"
            return Verdict.unknown("ambiguous-history", ambiguous_clause, detail)
        return Verdict(True, holds=[self.checked_model] if self.checked_model in load_model_table().implies else [])

    def _has_appends(self, program: Program) -> bool:
        return any(node.op.f == APPEND for node in program.nodes)

    def _build_invalid_verdict(self, program: Program, suspects: set[int]) -> Verdict:
        shrunk = (
            shrink_violation(program, self.checked_model, suspects) if len(suspects) <= MAX_OPS_TO_SHRINK else program.restrict(suspects)
        )
        ruled_out = _list_ruled_out(self.checked_model)
        quoted = [
            {
                "f": node.op.f,
                "a": thaw(node.op.a),
                "b": thaw(node.op.b),
                "key": thaw(node.key),
                "process": node.process,
                "index": node.op.index,
            }
            for node in shrunk.nodes
        ]
        witness: dict[str, Any] = {"operations": quoted, "register": self.register, "keyed": self.keyed}
        witness |= {"failed_cas": self.failed_cas, "initial": thaw(self.initial)}
        ops = sorted({index for node in shrunk.nodes for index in (node.op.index, node.op.done) if index >= 0})
        keys = {node.key for node in shrunk.nodes}
        key = thaw(next(iter(keys))) if len(keys) == 1 else None
        anomaly = Anomaly(
            ANOMALY_TYPES[self.checked_model],
            explain_violation(shrunk, self.checked_model),
            ops,
            self.checked_model,
            key,
            ruled_out,
            witness,
        )
        return Verdict(False, anomalies=[anomaly], counts={anomaly.type: 1}, not_models=weakest(ruled_out))


def _give_up(operations: int, processes: int, facts: dict[str, int]) -> Verdict:
    reason = f"{operations} operations of {processes} processes exceed this checker's memory limit"
    return Verdict.unknown("over-budget", reason, facts=facts)


def _list_ruled_out(model: str) -> list[str]:
    """Return the model and all that imply it. Convergent causal consistency is not in the table, so sequential stands in for it."""
    implies = load_model_table().implies
    named = model if model in implies else SEQUENTIAL
    return sorted(other for other, implied in implies.items() if named in implied)


class SequentialRegister(_MemoryModelChecker):
    """Sequential consistency, all keys together."""

    name = "sequential-register"
    title: ClassVar[str] = "sequential consistency of registers: one order of all operations that preserves each process's order"
    model = SEQUENTIAL


class PramRegister(_MemoryModelChecker):
    """PRAM (FIFO) consistency: each process sees every other's writes in their order."""

    name = "pram-register"
    title: ClassVar[str] = "PRAM consistency of registers: each process sees every other process's writes in order"
    model = PRAM


class CausalRegister(_MemoryModelChecker):
    """Causal memory; option one_order: all processes must also agree on one order of the writes (convergent causal consistency)."""

    name = "causal-register"
    title: ClassVar[str] = "causal consistency of registers: each process sees writes in causal order"
    model = CAUSAL
    options: ClassVar[dict[str, Option]] = {**_MemoryModelChecker.options, "one_order": ONE_ORDER_OPTION}

    def __init__(self, one_order: bool = ONE_ORDER_OPTION.default, **options: Any) -> None:
        super().__init__(**options)
        validate_options(CausalRegister.options, one_order=one_order)
        self.checked_model = CONVERGENT if one_order else CAUSAL
