"""The staleness checker: compares what measure.py measured with the bounds, and verifies its witnesses."""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Sequence
from importlib import import_module
from math import inf
from typing import TYPE_CHECKING, Any, ClassVar

from splitbrain.checkers import signatures
from splitbrain.checkers.conventions import apply_nil_option, suggest_register_assumptions
from splitbrain.checkers.findings import MAX_REPORTED, unknown_without_real_time
from splitbrain.checkers.linearizable.operations import CAS, READ, WRITE, Operation, freeze, operations_by_key, show, thaw
from splitbrain.checkers.options import INITIAL_OPTION, KEYED_OPTION, NIL_OPTION, validate_options
from splitbrain.harness.check.interface.protocol import CheckContext, Otherwise
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdicts.fault_costs import STALE_READ
from splitbrain.harness.core.verdicts.verdict import Anomaly, Reason, Verdict
from splitbrain.harness.history.history import History

if TYPE_CHECKING:
    from splitbrain.checkers.act_arrays import Ints
    from splitbrain.checkers.staleness.measure import Measurements, ReadStaleness


class Staleness:
    """Measures staleness, and checks it against `max_versions` and `max_seconds` if either is given."""

    name: ClassVar[str] = "staleness"
    signature = signatures.REGISTER
    options: ClassVar[dict[str, Option]] = {
        "max_versions": Option(
            None, "maximum number of newer acknowledged versions that a read may miss (default: no bound)", kind=float, bounds=(0, inf)
        ),
        "max_seconds": Option(
            None,
            "maximum seconds since the oldest write that a read misses was acknowledged (default: no bound)",
            kind=float,
            bounds=(0, inf),
        ),
        "keyed": KEYED_OPTION,
        "initial": INITIAL_OPTION._replace(doc="initial value of every key (default: null)"),
        "nil": NIL_OPTION,
    }

    def __init__(
        self,
        max_versions: int | None = None,
        max_seconds: float | None = None,
        register: str = "cas-register",
        keyed: str = KEYED_OPTION.default,
        initial: Any = None,
        nil: str = NIL_OPTION.default,
    ) -> None:
        self.nil = nil
        validate_options(Staleness.options, max_versions=max_versions, max_seconds=max_seconds, keyed=keyed, nil=nil)
        self.max_versions, self.max_seconds = max_versions, max_seconds
        self.register, self.keyed, self.initial = register, keyed, freeze(initial)

    @staticmethod
    def warm(history: History) -> None:
        """Load numpy before the fork: it reserves memory for each core, which would count against the checker's budget."""
        import_module("numpy")

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with at most 8 anomalies of type too-stale or garbage-read. The facts are:

        reads, behind, versions, seconds  the distribution over all reads
        nodes, keys, faults               the same per node, key and kind of fault, for the 8 worst of each
        unsure                            the number of reads of a value with several writers
        before                            in a run, how many stale reads came before the first fault
        histogram                         of the least values: [[upper bound, number of reads], ...]
        worst                             the 8 stalest reads
        """
        from splitbrain.checkers.register_arrays import read_register_arrays
        from splitbrain.checkers.staleness.latest_writes import check_latest_writes
        from splitbrain.checkers.staleness.measure import Measurements
        from splitbrain.checkers.staleness.statistics import summarize_staleness

        if (verdict := unknown_without_real_time(history)) is not None:
            return verdict
        if context.is_run:  # its account of writes also looks at the history
            history = apply_nil_option(history, self.nil)
        ops = read_register_arrays(history, self.keyed, self.register, self.initial, self.nil)
        reads = Measurements(ops, history.outline.time)
        facts = summarize_staleness(reads, context.get_timeline(history), context.is_run)
        facts["worst"] = [self._describe_read(reads.describe(read)) for read in reads.ranked[:MAX_REPORTED]]
        if len(reads.garbage):
            settings = {"register": self.register, "keyed": self.keyed, "initial": thaw(self.initial)}
            anomalies = [
                _build_garbage_anomaly(ops.get_key(ops.key[at]), ops.get_operation(ops.call[at]), settings)
                for at in reads.garbage[:MAX_REPORTED]
            ]
            return Verdict(False, anomalies=anomalies, counts={"garbage-read": len(reads.garbage)}, facts=facts)
        verdict = self._verdict(reads, facts)
        verdict.at_end = check_latest_writes(reads, history, context)
        if context.is_run:
            verdict.spans = {STALE_READ: reads.list_stale_spans()}
        return verdict

    def otherwise(self, history: History, verdict: Verdict) -> Iterator[Otherwise]:
        """Yield other assumptions, about the initial value or reads of null, that might explain the anomalies."""
        return suggest_register_assumptions(history, verdict, thaw(self.initial), self.nil)

    def _verdict(self, reads: Measurements, facts: dict[str, Any]) -> Verdict:
        if not len(reads):
            reason = "no read returned a version with exactly one possible write, so nothing was measured"
            return Verdict.unknown("nothing-observed", reason, facts=facts)
        if self.max_seconds is not None and not reads.time.any():
            return Verdict.unknown(
                "no-real-time", "the operations have no timestamps, so it is unknown how many seconds a read was behind", facts=facts
            )
        # A bound is violated only if a read exceeds it in every order of the overlapping writes, so use the least staleness.
        if len(too_stale := self._find_beyond_bound(reads, 0)):
            anomalies = [self._build_anomaly(reads.describe(read)) for read in too_stale[:MAX_REPORTED]]
            return Verdict(False, anomalies=anomalies, counts={"too-stale": len(too_stale)}, facts=facts)
        if self.max_versions is None and self.max_seconds is None:
            limit = Reason("not-checked", "staleness was only measured", "no bound was given (max_versions, max_seconds)")
            return Verdict(True, reasons=[limit], facts=facts)
        if len(doubtful := self._find_beyond_bound(reads, 1)):
            worst = reads.describe(doubtful[0])
            may = f"{format_count(len(doubtful), 'read')} may exceed the bound"
            reason = f"{may}, depending on the order in which concurrent writes took effect (worst: {worst.read.text()})"
            return Verdict.unknown("ambiguous-history", reason, facts=facts)
        if len(reads.unsure):
            first = reads.ops.get_operation(reads.ops.call[reads.unsure[0]])
            reason = f"{format_count(len(reads.unsure), 'read')} saw a value with several writers (first: {first.text()})"
            return Verdict.unknown("ambiguous-history", reason, facts=facts)
        return Verdict(True, facts=facts)

    def _find_beyond_bound(self, reads: Measurements, estimate: int) -> Ints:
        """Return the reads whose least (`estimate` = 0) or greatest (1) staleness exceeds a bound, the stalest first."""
        max_versions, max_seconds = (inf if bound is None else bound for bound in (self.max_versions, self.max_seconds))
        exceeds = (reads.versions[estimate] > float(max_versions)) | (reads.nanoseconds[estimate] > max_seconds * 1e9)
        beyond: Ints = reads.ranked[exceeds[reads.ranked]]
        return beyond

    def _describe_read(self, measured: ReadStaleness) -> dict[str, Any]:
        return {
            "op": measured.read.index,
            "key": thaw(measured.key),
            "value": thaw(measured.read.a),
            "versions": list(measured.versions),
            "seconds": [ns / 1e9 for ns in measured.nanoseconds],
        }

    def _build_anomaly(self, measured: ReadStaleness) -> Anomaly:
        missed, since = measured.versions[0], measured.nanoseconds[0] / 1e9
        versions = "1 newer version" if missed == 1 else f"{missed} newer versions"
        behind = f"at least {versions} had been acknowledged, the first {since:.3f} s before it began"
        bounds = [f"{self.max_versions} versions"] if self.max_versions is not None else []
        bounds += [f"{self.max_seconds} s"] if self.max_seconds is not None else []
        written = f" (its write: {measured.seen.text()})" if measured.seen is not None else " (the initial value)"
        message = f"{measured.read.text()}{written}, but {behind}; allowed: {' and '.join(bounds)}."
        ops = [index for op in (measured.read, measured.seen) if op is not None for index in (op.index, op.done) if index >= 0]
        witness = {**self._describe_read(measured), "max_versions": self.max_versions, "max_seconds": self.max_seconds}
        witness |= {"register": self.register, "keyed": self.keyed, "initial": thaw(self.initial)}
        return Anomaly("too-stale", message, sorted(ops), key=None if measured.key is None else thaw(measured.key), witness=witness)


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return True if the quoted read missed that many newer versions for that long, counted write by write from the definition."""
    witness = anomaly.witness
    operations = operations_by_key(history, witness["keyed"], "nothing", witness["register"]).get(freeze(anomaly.key), [])
    if anomaly.type == "garbage-read":
        return _was_never_written(operations, witness["op"], freeze(witness["initial"]))
    reads = [op for op in operations if op.f == READ and op.index == witness["op"]]
    writes = [op for op in operations if op.f in (WRITE, CAS)]
    sources = [op for op in writes if reads and op.written == reads[0].a and op.call < reads[0].ret]
    if not reads or reads[0].a != freeze(witness["value"]) or len(sources) != (0 if reads[0].a == freeze(witness["initial"]) else 1):
        return False
    call = reads[0].call
    newer = [op for op in writes if op.ret < call and (not sources or op.call > sources[0].ret)]
    time = {op.index: op.time for op in history.ops}
    late_ns = max((time[call] - time[op.ret] for op in newer), default=0)
    max_versions, max_seconds = witness["max_versions"], witness["max_seconds"]
    if len(newer) != witness["versions"][0]:
        return False
    return (max_versions is not None and len(newer) > max_versions) or (max_seconds is not None and late_ns > max_seconds * 1e9)


def _was_never_written(operations: Sequence[Operation], index: int, initial: Any) -> bool:
    """Return whether the operation observed a value that is not the initial one and whose write had not begun when it returned."""
    read = next((op for op in operations if op.index == index and op.f in (READ, CAS) and not op.crashed), None)
    if read is None or read.a == initial:
        return False
    return not any(op is not read and op.f in (WRITE, CAS) and op.written == read.a and op.call < read.ret for op in operations)


def _build_garbage_anomaly(key: Hashable, read: Operation, settings: dict[str, Any]) -> Anomaly:
    message = f"{read.text()}, but no write of {show(read.a)} had begun by then (or only a write that certainly failed)."
    witness = {"op": read.index, **settings}
    return Anomaly("garbage-read", message, [read.index, read.done], key=None if key is None else thaw(key), witness=witness)
