"""The checkers of session guarantees: one for each, and one for all four together with PRAM and causal consistency.

The verdict is `unknown` if the history has no pair of operations that a guarantee applies to. It is also `unknown` if a read's version is
ambiguous (its value has several writers or, with `versions` = "ext", it has no revision), unless the other operations already violate the
guarantee.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from operator import itemgetter
from typing import Any, ClassVar, NamedTuple

from splitbrain.checkers import signatures
from splitbrain.checkers.conventions import apply_nil_option, suggest_register_assumptions
from splitbrain.checkers.findings import unknown_without_real_time
from splitbrain.checkers.key_batches import iter_key_batches
from splitbrain.checkers.linearizable.operations import freeze, show, thaw
from splitbrain.checkers.linearizable.strict import LinearizabilityCheck
from splitbrain.checkers.models import load_model_table, model_named, strongest, weakest
from splitbrain.checkers.options import (
    FAILED_CAS_OPTION,
    INITIAL_OPTION,
    KEYED_OPTION,
    NIL_OPTION,
    ONE_ORDER_OPTION,
    VERSIONS_OPTION,
    validate_options,
)
from splitbrain.checkers.sequential.checker import CausalRegister, PramRegister
from splitbrain.checkers.sequential.programs import Node, Program, Sources, read_program
from splitbrain.checkers.sessions import monotonic_reads, monotonic_writes, read_your_writes, writes_follow_reads
from splitbrain.checkers.sessions.explanation import build_anomaly
from splitbrain.checkers.sessions.guarantee import Violation
from splitbrain.checkers.sessions.versions import KeyVersions, build_key_versions, identify_versions
from splitbrain.harness.check.interface.protocol import CheckContext, Otherwise
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdicts.verdict import Anomaly, Reason, Verdict
from splitbrain.harness.history.history import History

MAX_REPORTED = 8
IMPLIED = Reason("implied", "the history is linearizable, which implies all of these")


class Guarantee(NamedTuple):
    """The two functions of a guarantee's module: one yields the violations on a key, the other counts the pairs of operations checked."""

    violations: Callable[[KeyVersions, bool], Iterator[Violation]]
    pairs: Callable[[KeyVersions], int]


GUARANTEES = {
    module.NAME: Guarantee(module.find_violations, module.count_pairs)
    for module in (monotonic_reads, monotonic_writes, read_your_writes, writes_follow_reads)
}


@dataclass
class _Found:
    """The results of the keys so far. `pairs`, `counts` and `examples` are by guarantee, and an example is (length of cycle, anomaly)."""

    keys: int = 0
    pairs: Counter[str] = field(default_factory=Counter)
    counts: Counter[str] = field(default_factory=Counter)
    examples: defaultdict[str, list[tuple[int, Anomaly]]] = field(default_factory=lambda: defaultdict(list))
    ambiguous: list[Node] = field(default_factory=list)
    garbage_count: int = 0
    garbage: list[Anomaly] = field(default_factory=list)


class _SessionChecker:
    """Base class of the checkers. `guarantees` names those to check; the options are described in `options`."""

    name: ClassVar[str] = ""
    signature = signatures.REGISTER
    guarantees: tuple[str, ...] = ()
    options: ClassVar[dict[str, Option]] = {
        "versions": VERSIONS_OPTION,
        "one_order": ONE_ORDER_OPTION,
        "keyed": KEYED_OPTION,
        "initial": INITIAL_OPTION,
        "nil": NIL_OPTION,
    }
    demands: ClassVar[tuple[str, ...]] = ("versions", "one_order")

    def __init__(
        self,
        versions: str = VERSIONS_OPTION.default,
        one_order: bool = ONE_ORDER_OPTION.default,
        register: str = "register",
        keyed: str = KEYED_OPTION.default,
        initial: Any = None,
        failed_cas: str = FAILED_CAS_OPTION.default,
        nil: str = NIL_OPTION.default,
    ) -> None:
        self.nil = nil
        validate_options(_SessionChecker.options, versions=versions, one_order=one_order, keyed=keyed, failed_cas=failed_cas, nil=nil)
        self.versions, self.one_order, self.register, self.keyed, self.failed_cas = versions, one_order, register, keyed, failed_cas
        self.initial = "" if register == "kv" and initial is None else freeze(initial)

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with at most 8 anomalies per guarantee, short cycles first.

        The counts are of (process, key) pairs. Facts: {"pairs": {guarantee: n}, "keys": n}.
        """
        if self.versions == "realtime" and (verdict := unknown_without_real_time(history)) is not None:
            return verdict
        found = _Found()
        for batch in iter_key_batches(history):
            self._check_keys(apply_nil_option(batch, self.nil), found)
        if found.garbage_count:
            anomalies = sorted(found.garbage, key=lambda anomaly: anomaly.ops)[:MAX_REPORTED]
            counts = {"garbage-read": found.garbage_count}
            return Verdict(False, anomalies=anomalies, counts=counts, not_models=weakest(_list_ruled_out(GUARANTEES)))
        verdict = self._verdict(found)
        verdict.facts = {"pairs": {name: found.pairs[name] for name in self.guarantees}, "keys": found.keys}
        return verdict

    def _check_keys(self, history: History, found: _Found) -> None:
        """Check each key of the history, and add the results to `found`."""
        program = read_program(history, self.keyed, "nothing", self.register, self.initial)
        sources = Sources(program)
        if self.versions != "ext" and sources.unwritten:
            found.garbage_count += len(sources.unwritten)
            found.garbage += [self._build_garbage_anomaly(program.nodes[place]) for place in sources.unwritten[:MAX_REPORTED]]
            return
        revisions = self._read_revisions(history, program) if self.versions == "ext" else None
        node_versions = identify_versions(program, sources, revisions)
        keys = build_key_versions(program, node_versions, self.versions)
        found.keys += len(keys)
        found.ambiguous += [node for place, node in enumerate(program.nodes) if node.reads and place not in node_versions.read]
        for name in self.guarantees:
            found.pairs[name] += sum(map(GUARANTEES[name].pairs, keys))
            violations = [violation for key_versions in keys for violation in GUARANTEES[name].violations(key_versions, self.one_order)]
            found.counts[name] += len(violations)
            shortest = sorted(violations, key=lambda violation: len(violation.circle))[:MAX_REPORTED]
            found.examples[name] += [(len(violation.circle), self._build_anomaly(program, violation)) for violation in shortest]

    def otherwise(self, history: History, verdict: Verdict) -> Iterator[Otherwise]:
        """Yield other assumptions, about the initial value or reads of null, that might explain the anomalies."""
        return suggest_register_assumptions(history, verdict, thaw(self.initial), self.nil)

    def _read_revisions(self, history: History, program: Program) -> dict[int, int]:
        """Map each node to the revision in its completion's `ext`, if there is one."""
        revisions = {}
        for call in history.calls():
            ext = call.completion.ext if call.completion is not None and call.completion.type == "ok" else None
            revision = ext.get("revision") if isinstance(ext, dict) else None
            if isinstance(revision, int) and not isinstance(revision, bool):
                revisions[call.invoke.index] = revision
        return {place: revisions[node.op.index] for place, node in enumerate(program.nodes) if node.op.index in revisions}

    def _verdict(self, found: _Found) -> Verdict:
        pairs, ambiguous = found.pairs, found.ambiguous
        if violated := [name for name in self.guarantees if found.counts[name]]:
            anomalies = [anomaly for name in violated for _, anomaly in sorted(found.examples[name], key=itemgetter(0))[:MAX_REPORTED]]
            counts = {name: found.counts[name] for name in violated}
            holds = [name for name in self.guarantees if name not in violated and pairs[name]] if not ambiguous else []
            return Verdict(False, anomalies=anomalies, counts=counts, not_models=weakest(_list_ruled_out(violated)), holds=holds)
        if ambiguous:
            node = min(ambiguous, key=lambda node: node.op.call)
            ambiguous_clause = f"{format_count(len(ambiguous), 'operation')} saw a value whose version is not certain"
            reason = f"{ambiguous_clause} (first: {node.text()}); the unambiguous operations show no violation"
            return Verdict.unknown("ambiguous-history", reason)
        untested = [name for name in self.guarantees if not pairs[name]]
        if untested:
            reason = f"no process ran the two operations on one key that are needed to test {', '.join(untested)}, so nothing was observed"
            return Verdict.unknown("nothing-observed", reason, holds=[name for name in self.guarantees if pairs[name]])
        return Verdict(True, holds=list(self.guarantees))

    def _build_anomaly(self, program: Program, violation: Violation) -> Anomaly:
        anomaly = build_anomaly(program, violation)
        anomaly.witness |= {"register": self.register, "keyed": self.keyed, "initial": thaw(self.initial), "one_order": self.one_order}
        return anomaly

    def _build_garbage_anomaly(self, node: Node) -> Anomaly:
        """Return the anomaly of a read of a value that was never written, which violates every model of a register."""
        message = f"{node.text()}, but {show(node.op.a)} was never written (or only by a write that certainly failed)."
        ops = [index for index in (node.op.index, node.op.done) if index >= 0]
        witness = {"op": node.op.index, "register": self.register, "keyed": self.keyed, "initial": thaw(self.initial)}
        return Anomaly("garbage-read", message, ops, key=thaw(node.key), rules_out=_list_ruled_out(GUARANTEES), witness=witness)


def _list_ruled_out(guarantees: Iterable[str]) -> list[str]:
    """Return the models that imply one of these guarantees."""
    violated = set(guarantees)
    return sorted(model for model, implied in load_model_table().implies.items() if implied & violated)


class MonotonicReads(_SessionChecker):
    """Checks monotonic reads only."""

    name = "monotonic-reads"
    title: ClassVar[str] = "a process never reads an older version than one that it has already read"
    guarantees = (monotonic_reads.NAME,)


class MonotonicWrites(_SessionChecker):
    """Checks monotonic writes only."""

    name = "monotonic-writes"
    title: ClassVar[str] = "each process's writes take effect in the order in which it made them"
    guarantees = (monotonic_writes.NAME,)


class ReadYourWrites(_SessionChecker):
    """Checks read your writes only."""

    name = "read-your-writes"
    title: ClassVar[str] = "a process never reads an older version than one that it has written"
    guarantees = (read_your_writes.NAME,)


class WritesFollowReads(_SessionChecker):
    """Checks writes follow reads only."""

    name = "writes-follow-reads"
    title: ClassVar[str] = "a write is ordered after the versions that its process had read"
    guarantees = (writes_follow_reads.NAME,)


class Sessions(_SessionChecker):
    """Checks all four guarantees, and also PRAM and causal consistency, which demand more than the four together."""

    name = "sessions"
    title: ClassVar[str] = "all four session guarantees: monotonic reads, monotonic writes, read your writes, writes follow reads"
    guarantees = tuple(GUARANTEES)

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, whose models include PRAM and causal. If --consistency names a model, only that one decides validity."""
        wanted = model_named(context.expected) if context.expected else ""
        implied = load_model_table().implies.get(wanted, frozenset())
        self.guarantees = tuple(name for name in GUARANTEES if not wanted or name in implied)
        is_decidable = wanted in ("", PramRegister.model, CausalRegister.model, *GUARANTEES)
        # In arrays, linearizability is far quicker to show than the guarantees. But revisions may contradict it.
        if history.table is not None and is_decidable and self.versions != "ext" and self._is_linearizable(history):
            return Verdict(True, reasons=[IMPLIED], holds=["linearizable"])
        verdict = super().check(history, context)
        if verdict.valid == "unknown" and self._is_linearizable(history):
            return Verdict(True, reasons=[IMPLIED], holds=["linearizable"], facts=verdict.facts)
        # Without assumptions about versions, a violated guarantee settles each model that implies it.
        is_settling = history.table is not None and (self.versions, self.one_order) == ("session", False)
        settled = _list_ruled_out(verdict.counts) if is_settling else []
        holds, ruled_out = list(verdict.holds), list(verdict.not_models)
        for checker in (PramRegister, CausalRegister):
            if checker.model in settled:
                verdict.facts[checker.model] = False
                continue
            model_verdict = checker(register=self.register, keyed=self.keyed, initial=thaw(self.initial), nil=self.nil).check(
                history, context
            )
            verdict.facts[checker.model] = model_verdict.valid
            if model_verdict.valid is True:
                holds.append(checker.model)
            ruled_out += model_verdict.not_models
            if checker.model == wanted:  # it decides; the guarantees add details
                verdict.valid = model_verdict.valid
                verdict.set_reasons(*model_verdict.list_reasons())
                verdict.anomalies, verdict.counts = verdict.anomalies + model_verdict.anomalies, {**verdict.counts, **model_verdict.counts}
        verdict.holds, verdict.not_models = strongest(set(holds)), weakest(set(ruled_out))
        if not is_decidable and verdict.valid is True:
            verdict.valid = "unknown"
            headline = f"this checker cannot decide whether the history is {wanted}"
            verdict.set_reasons(Reason("model-not-decided", headline, hint="use --as register"))
        return verdict

    def _is_linearizable(self, history: History) -> bool:
        """Return whether the history is linearizable, which implies all the guarantees."""
        strict = LinearizabilityCheck(self.register, self.keyed, thaw(self.initial), self.failed_cas, nil=self.nil)
        return strict.check_linearizable(history).valid is True
