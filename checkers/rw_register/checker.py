"""The entry point of the rw-register checker; the package docstring describes what it decides.

It first looks for a serial order, then for phenomena and cycles, and finally runs a complete search if the promised model is still
undecided.

Source: Kingsbury & Alvaro, Elle, PVLDB 2020; Adya, Weak Consistency, 1999.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Any, ClassVar

from splitbrain.checkers.models import model_named, ruled_out
from splitbrain.checkers.rw_register.complete import settle
from splitbrain.checkers.rw_register.dependencies import Dependencies, dependencies
from splitbrain.checkers.rw_register.fast import has_serial_order
from splitbrain.checkers.rw_register.fractured import fractures
from splitbrain.checkers.rw_register.large import compile_all, prepare, refuted, tried
from splitbrain.checkers.rw_register.orders import ASSUMABLE
from splitbrain.checkers.rw_register.phenomena import phenomena
from splitbrain.checkers.rw_register.search import find_cycles
from splitbrain.checkers.rw_register.story import tell_cycle, tell_cyclic, tell_finding, tell_fracture
from splitbrain.checkers.rw_register.versions import Versions
from splitbrain.checkers.transactions.composition import BY_READS, DECIDED, SHOWN, STRICT, compose, first_of_each, shown
from splitbrain.checkers.transactions.starts import StartsAs, columns_from_null
from splitbrain.checkers.transactions.txns import NEVER, Txn, read_register_txns, show
from splitbrain.harness.checker import CheckContext
from splitbrain.harness.errors import UsageError
from splitbrain.harness.history.history import History
from splitbrain.harness.op import OK
from splitbrain.harness.verdict import Anomaly, Verdict

BY_CYCLES = BY_READS  # any write order that fits wr (and process or real-time) edges satisfies these, so cycles decide them
OF_REAL_TIME = frozenset({"strong-read-uncommitted", "strong-read-committed"})  # undecidable if only the order within sessions is known


class RwRegister(StartsAs):
    """Checks transactions on read-write registers.

    `consistency` is the promised model; the default is the context's, or strict-serializable. The `*_keys` options are Elle's assumptions
    about keys.
    """

    name: ClassVar[str] = "rw-register"
    options: ClassVar[dict[str, str]] = {
        "wfr_keys": "true: assume that whoever reads a version of a key and writes the key writes the next one",
        "sequential_keys": "true: assume that each key is sequentially consistent",
        "linearizable_keys": "true: assume that each key is linearizable",
        **StartsAs.starting,
    }

    demands: ClassVar[tuple[str, ...]] = ("wfr_keys", "sequential_keys", "linearizable_keys")

    def __init__(
        self,
        consistency: str = "",
        wfr_keys: bool = False,
        sequential_keys: bool = False,
        linearizable_keys: bool = False,
        initial: Any = None,
    ) -> None:
        self.initial = initial
        self.consistency = model_named(consistency) if consistency else ""
        chosen = dict(zip(ASSUMABLE, (wfr_keys, sequential_keys, linearizable_keys), strict=True))
        for name, value in chosen.items():
            if not isinstance(value, bool):
                raise UsageError(f"{name} is true or false, not {value!r}", way_out=f"give {name}=true, or leave it out")
        self.assumed = tuple(name for name, value in chosen.items() if value)

    @staticmethod
    def warm(history: History) -> None:
        """Compile missing code before the check is forked, outside its budget."""
        if history.txns is not None:
            prepare()

    @staticmethod
    def compile_kernels(_: object) -> None:
        """Compile the kernels for large histories by checking a small one."""
        compile_all()

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with the facts "txns", "ok", "fail", "info" and "keys".

        Anomalies that the promised model prohibits come first, at most 8 of each type. Counts are of components for cycle types, and of
        transactions for the other types.
        """
        expected = self.consistency or model_named(context.expected or STRICT)
        if not history.by_sessions and (self.initial is None or type(self.initial) is int):
            normalized = history if self.initial is None else _from_null(history, self.initial)
            if (first := tried(normalized)).facts is not None:
                return compose(Counter(), [], expected, first.facts, DECIDED)
            if not self.assumed and (verdict := refuted(normalized, expected, first)) is not None:
                return self.add_initial_note(verdict)
        return self.add_initial_note(
            judge(self.replace_initial(read_register_txns(history)), expected, self.assumed, by_sessions=history.by_sessions)
        )


def _from_null(history: History, initial: int) -> History:
    """Return a history that has only columns, in which the initial value is replaced by null."""
    result = History([])
    result.txns = None if history.txns is None else columns_from_null(history.txns, initial)
    return result


def judge(txns: Sequence[Txn], expected: str, assumed: Sequence[str] = (), *, by_sessions: bool = False) -> Verdict:
    """Check the transactions with all rules and return the verdict. With `by_sessions`, positions say nothing about real time."""
    timed = txns
    if by_sessions:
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
        return _without_versions(timed, expected, facts, assumed, _twice(versions), by_sessions=by_sessions)
    if not by_sessions and has_serial_order(txns):
        return compose(Counter(), [], expected, facts, DECIDED)
    findings = phenomena(versions)
    found = dependencies(versions, assumed)
    counts = Counter(finding.type for finding in findings)
    anomalies = [tell_finding(finding) for finding in first_of_each(findings, SHOWN)]
    _add_cycles(versions, found, counts, anomalies)
    if not counts and not any(reading.txn.outcome == OK for key in versions.keys.values() for reading in key.readings):
        return Verdict("unknown", reason="no transaction that read anything succeeded, so nothing was observed", facts=facts)
    violated = ruled_out(counts)
    outcome = settle(timed, expected, violated, assumed, by_sessions=by_sessions)
    new_anomalies = [anomaly for anomaly in outcome.anomalies if anomaly.type not in counts]
    counts.update({type_: count for type_, count in outcome.counts.items() if type_ not in counts})
    decided = BY_CYCLES - OF_REAL_TIME if by_sessions else BY_CYCLES
    return compose(counts, [*anomalies, *new_anomalies], expected, facts, decided | outcome.holds, outcome.undecided)


def _without_versions(
    txns: Sequence[Txn], expected: str, facts: dict[str, Any], assumed: Sequence[str], reason: str, *, by_sessions: bool
) -> Verdict:
    """Check a history in which a value was written twice. The searches for an order need no versions and may still decide it."""
    outcome = settle(txns, expected, frozenset(), assumed, by_sessions=by_sessions)
    if outcome.counts or outcome.holds:
        return compose(Counter(outcome.counts), outcome.anomalies, expected, facts, frozenset(outcome.holds), outcome.undecided or reason)
    return Verdict("unknown", reason=reason, facts=facts)


def _twice(versions: Versions) -> str:
    repeated = versions.repeated
    assert repeated is not None
    if repeated.value is None:
        start = f"null, the state of {show(repeated.key)} at the start, is written to it (#{repeated.second})"
        return f"{start}: a read of it does not say which one it saw"
    ops = f"#{repeated.first}, #{repeated.second}"
    return f"{show(repeated.value)} is written to {show(repeated.key)} twice ({ops}): a read of it does not say which one it saw"


def _add_cycles(versions: Versions, found: Dependencies, counts: Counter[str], anomalies: list[Anomaly]) -> None:
    cycles = find_cycles(versions.txns, versions.committed, found)
    fractured_reads = fractures(versions, found.always)
    counts.update(cycle.type for cycle in cycles)
    counts.update({"cyclic-versions": len(found.cyclic), "fractured-read": len(fractured_reads)})
    for type_ in [type_ for type_, count in counts.items() if not count]:
        del counts[type_]
    by_suffix = {"process": found.process, "realtime": found.realtime}
    anomalies += [tell_cyclic(claims) for claims in found.cyclic[:SHOWN]]
    anomalies += [tell_cycle(cycle, versions.txns, by_suffix.get(cycle.type.rpartition("-")[2], found.always)) for cycle in shown(cycles)]
    anomalies += [tell_fracture(fracture) for fracture in sorted(fractured_reads, key=lambda one: len(one.steps))[:SHOWN]]
