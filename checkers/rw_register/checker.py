"""The entry point of the rw-register checker; the package docstring describes what it decides.

It first looks for a serial order, then for phenomena and cycles, and finally runs a complete search if the promised model is still
undecided.

Source: Kingsbury & Alvaro, Elle, PVLDB 2020; Adya, Weak Consistency, 1999.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Any, ClassVar

from splitbrain.checkers import signatures
from splitbrain.checkers.models import model_named, ruled_out
from splitbrain.checkers.options import validate_options
from splitbrain.checkers.rw_register.complete import run_complete_searches
from splitbrain.checkers.rw_register.cycle_search import find_cycles
from splitbrain.checkers.rw_register.dependencies import Dependencies, infer_dependencies
from splitbrain.checkers.rw_register.explanation import explain_cycle, explain_cyclic_versions, explain_finding, explain_fractured_read
from splitbrain.checkers.rw_register.fast import has_serial_order
from splitbrain.checkers.rw_register.fractured import find_fractured_reads
from splitbrain.checkers.rw_register.large import find_array_anomalies, try_serial_order
from splitbrain.checkers.rw_register.phenomena import find_phenomena
from splitbrain.checkers.rw_register.version_order import ASSUMABLE
from splitbrain.checkers.rw_register.versions import Versions
from splitbrain.checkers.transactions.cycles import Cycle
from splitbrain.checkers.transactions.initial_value import InitialValueOption, replace_initial_in_columns
from splitbrain.checkers.transactions.session_models import list_prohibited_types
from splitbrain.checkers.transactions.txns import NEVER, Txn, format_value, read_register_txns
from splitbrain.checkers.transactions.verdicts import (
    DECIDED_MODELS,
    DECIDED_WITHOUT_RW,
    MAX_SHOWN,
    STRICT_SERIALIZABLE,
    add_spans,
    build_verdict,
    select_cycles,
    select_findings,
)
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.op import OK
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History

DECIDED_BY_CYCLES = (
    DECIDED_WITHOUT_RW  # any write order that fits wr (and process or real-time) edges satisfies these, so cycles decide them
)
NEED_REAL_TIME = frozenset({"strong-read-uncommitted", "strong-read-committed"})  # undecidable if only the order within sessions is known


class RwRegister(InitialValueOption):
    """Checks transactions on read-write registers.

    `consistency` is the promised model; the default is the context's, or strict-serializable. The `*_keys` options are Elle's assumptions
    about the version order of each key (version_order.py); `assumed` names those that are switched on.
    """

    name: ClassVar[str] = "rw-register"
    signature = signatures.REGISTER_TXNS
    options: ClassVar[dict[str, Option]] = {
        "wfr_keys": Option(
            False, "assume that writes follow reads (a transaction that reads and then writes a key writes its next version)"
        ),
        "sequential_keys": Option(False, "assume that each key is sequentially consistent"),
        "linearizable_keys": Option(False, "assume that each key is linearizable"),
        **InitialValueOption.starting,
    }

    demands: ClassVar[tuple[str, ...]] = ("wfr_keys", "sequential_keys", "linearizable_keys")

    def __init__(
        self,
        consistency: str = "",
        wfr_keys: bool = options["wfr_keys"].default,
        sequential_keys: bool = options["sequential_keys"].default,
        linearizable_keys: bool = options["linearizable_keys"].default,
        initial: Any = None,
    ) -> None:
        self.initial = initial
        self.consistency = model_named(consistency) if consistency else ""
        chosen = dict(zip(ASSUMABLE, (wfr_keys, sequential_keys, linearizable_keys), strict=True))
        validate_options(RwRegister.options, wfr_keys=wfr_keys, sequential_keys=sequential_keys, linearizable_keys=linearizable_keys)
        self.assumed = tuple(name for name, value in chosen.items() if value)

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with the facts "txns", "ok", "fail", "info" and "keys".

        Anomalies that the promised model prohibits come first, at most 8 of each type. Counts are of components for cycle types, and of
        transactions for the other types.
        """
        expected = self.consistency or model_named(context.expected or STRICT_SERIALIZABLE)
        # Try the array paths first. They need real time, and an initial value that the integer columns can represent.
        if not history.by_sessions and (self.initial is None or type(self.initial) is int):
            normalized = history if self.initial is None else _replace_initial(history, self.initial)
            if (attempt := try_serial_order(normalized)).facts is not None:
                return build_verdict(Counter(), [], expected, attempt.facts, DECIDED_MODELS)
            if not self.assumed and (verdict := find_array_anomalies(normalized, expected, attempt)) is not None:
                return self.add_initial_note(verdict)
        return self.add_initial_note(
            check_register_txns(self.replace_initial(read_register_txns(history)), expected, self.assumed, by_sessions=history.by_sessions)
        )


def _replace_initial(history: History, initial: int) -> History:
    """Return a history that has only columns, in which the initial value is replaced by null."""
    result = History([])
    result.txns = None if history.txns is None else replace_initial_in_columns(history.txns, initial)
    return result


def check_register_txns(txns: Sequence[Txn], expected: str, assumed: Sequence[str] = (), *, by_sessions: bool = False) -> Verdict:
    """Check the transactions with all rules and return the verdict. With `by_sessions`, positions say nothing about real time."""
    original_txns = txns
    if by_sessions:
        # Without completions, no real-time edge can be inferred.
        txns = [txn._replace(ret=NEVER) for txn in txns]
    versions = Versions(txns)
    outcomes = Counter(txn.outcome for txn in txns)
    facts: dict[str, Any] = {
        "txns": len(txns),
        "ok": outcomes["ok"],
        "fail": outcomes["fail"],
        "info": outcomes["info"],
        "keys": len(versions.keys),
    }
    if versions.repeated is not None:
        return _check_without_versions(original_txns, expected, facts, assumed, _format_repeated(versions), by_sessions=by_sessions)
    if not by_sessions and has_serial_order(txns):
        return build_verdict(Counter(), [], expected, facts, DECIDED_MODELS)
    findings = find_phenomena(versions)
    dependencies = infer_dependencies(versions, assumed)
    counts = Counter(finding.type for finding in findings)
    anomalies = [explain_finding(finding) for finding in select_findings(findings, MAX_SHOWN)]
    cycles = find_cycles(versions.txns, versions.committed, dependencies)
    _add_cycles(cycles, versions, dependencies, counts, anomalies)
    if not counts and not any(reading.txn.outcome == OK for key in versions.keys.values() for reading in key.readings):
        return Verdict.unknown("nothing-observed", "no transaction that read anything succeeded, so nothing was observed", facts=facts)
    violated = ruled_out(counts)
    if not list_prohibited_types(expected).isdisjoint(counts):
        violated |= {expected}
    searched = run_complete_searches(original_txns, expected, violated, assumed, by_sessions=by_sessions)
    # The searches may find a type that the rules have already reported. Keep only the new types.
    new_anomalies = [anomaly for anomaly in searched.anomalies if anomaly.type not in counts]
    counts.update({type_: count for type_, count in searched.counts.items() if type_ not in counts})
    decided = DECIDED_BY_CYCLES - NEED_REAL_TIME if by_sessions else DECIDED_BY_CYCLES
    verdict = build_verdict(counts, [*anomalies, *new_anomalies], expected, facts, decided | searched.holds, searched.undecided)
    return add_spans(verdict, cycles, versions.txns)


def _check_without_versions(
    txns: Sequence[Txn], expected: str, facts: dict[str, Any], assumed: Sequence[str], reason: str, *, by_sessions: bool
) -> Verdict:
    """Check a history in which a value was written twice. The searches for an order need no versions and may still decide it."""
    searched = run_complete_searches(txns, expected, frozenset(), assumed, by_sessions=by_sessions)
    if searched.counts or searched.holds:
        return build_verdict(
            Counter(searched.counts), searched.anomalies, expected, facts, frozenset(searched.holds), searched.undecided or reason
        )
    return Verdict.unknown("ambiguous-history", reason, facts=facts)


def _format_repeated(versions: Versions) -> str:
    repeated = versions.repeated
    assert repeated is not None
    if repeated.value is None:
        start = f"null, the initial value of {format_value(repeated.key)}, is written to it (#{repeated.second})"
        return f"{start}: a read of it cannot be traced to one write"
    ops = f"#{repeated.first}, #{repeated.second}"
    return (
        f"{format_value(repeated.value)} is written to {format_value(repeated.key)} twice ({ops}): "
        "a read of it cannot be traced to one write"
    )


def _add_cycles(
    cycles: list[Cycle], versions: Versions, dependencies: Dependencies, counts: Counter[str], anomalies: list[Anomaly]
) -> None:
    """Add the dependency cycles, contradictory version orders and fractured reads to `counts` and `anomalies`."""
    fractured_reads = find_fractured_reads(versions, dependencies.always)
    counts.update(cycle.type for cycle in cycles)
    counts.update({"cyclic-versions": len(dependencies.cyclic), "fractured-read": len(fractured_reads)})
    for type_ in [type_ for type_, count in counts.items() if not count]:
        del counts[type_]
    by_suffix = {"process": dependencies.process, "realtime": dependencies.realtime}
    anomalies += [explain_cyclic_versions(claims) for claims in dependencies.cyclic[:MAX_SHOWN]]
    anomalies += [
        explain_cycle(cycle, versions.txns, by_suffix.get(cycle.type.rpartition("-")[2], dependencies.always))
        for cycle in select_cycles(cycles)
    ]
    anomalies += [
        explain_fractured_read(fracture)
        for fracture in sorted(fractured_reads, key=lambda fracture_to_sort: len(fracture_to_sort.steps))[:MAX_SHOWN]
    ]
