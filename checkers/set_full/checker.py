"""The set-full checker: applies the rules to each set of a history, compares the findings with the promised model, and measures staleness.

Lost, phantom and duplicate elements violate every model of a set. Stale reads, an element that comes back for a while after its removal,
and reads that contradict each other violate the models that imply linearizability. It follows Jepsen's set and set-full, but checks the
final reads of each node separately.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable, Iterator
from copy import copy
from typing import Any, ClassVar, NamedTuple

from splitbrain.checkers import signatures
from splitbrain.checkers.final_reads import find_final_reads, needs_final_reads
from splitbrain.checkers.findings import unknown_without_real_time
from splitbrain.checkers.key_batches import iter_key_batches
from splitbrain.checkers.models import load_model_table, weakest
from splitbrain.checkers.set_full.classify import (
    DUPLICATE,
    LOST,
    NEVER_READ,
    RESURRECTED,
    SEVERITY,
    STALE,
    Finding,
    classify_elements,
    is_missing_without_acknowledgement,
)
from splitbrain.checkers.set_full.convergence import judge_convergence
from splitbrain.checkers.set_full.erasure import erase_elements, find_gone_elements
from splitbrain.checkers.set_full.explanation import (
    NONLINEARIZABLE,
    RULED_OUT,
    build_anomaly,
    build_pair_anomaly,
    list_violated_models,
    measure_staleness,
)
from splitbrain.checkers.set_full.final_state import SetAccount
from splitbrain.checkers.set_full.operations import Read, SetOperations, find_last_reads, sets_by_key, show
from splitbrain.checkers.set_full.order import find_contradiction
from splitbrain.checkers.set_full.shards import doubt_unread_shard, list_shard_keys
from splitbrain.checkers.set_full.sweep import Sweep
from splitbrain.checkers.set_full.unread import UnreadKeys, UnreadSets, find_refusing_followers, has_series_of_sets
from splitbrain.harness.check.final_reads.final_state import ON_SOME_NODES
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.events.recovery import DoublesCounted
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdicts.verdict import ALLOWED_ANOMALIES, LAST_READS_ONLY, Anomaly, Reason, Verdict
from splitbrain.harness.history.arrays.shapes import ATOM, OTHER, PAIR
from splitbrain.harness.history.history import History

MAX_REPORTED = 8
MODES = ("set-full", "set", "elements", "keys")
MAY_BE_STALE = Reason("no-final-read", "the last read lacks some elements, but may only be stale", "the run has no final reads")
NO_SNAPSHOTS = Reason("no-snapshots", "each element was checked separately; reads were not checked as snapshots")
EARLIER_READS_UNCHECKED = Reason(LAST_READS_ONLY, "earlier reads were not checked", "--as set-full checks them all")
QUANTILES = (0, 0.5, 0.95, 0.99, 1)


class _KeyFinding(NamedTuple):
    """A finding with its context: the key of its set, that set's operations (`calls`), and its final reads."""

    key: Hashable
    calls: SetOperations
    final: list[Read]
    finding: Finding


class SetFull:
    """Checks sets in one of four modes.

    set-full  all reads, as snapshots
    set       only the last read (of each node, if operations name nodes), so it does not see stale reads
    elements  all reads, but each element by itself, so a read need not be a snapshot
    keys      like set-full, for a run with one set for each write, all of which need a final read on every node (unread.py)

    With `acknowledged_only`, an element whose add has an unknown outcome may come and go. The verdict says how many did.
    """

    name: ClassVar[str] = "set-full"
    signature = signatures.SET

    def __init__(self, mode: str = "set-full", acknowledged_only: bool = False) -> None:
        if mode not in MODES:
            raise UsageError(f"set-full has no mode {mode!r}", way_out=f"choose one of: {', '.join(MODES)}")
        if acknowledged_only and mode != "elements":
            raise UsageError("acknowledged_only needs each element to be checked by itself", way_out="choose the mode `elements`")
        self.mode, self._acknowledged_only = mode, acknowledged_only

    @staticmethod
    def warm(history: History) -> None:
        """Read a long run before the fork, because a checker's memory budget is for what it needs beyond the history."""
        if history.table is not None and not history.is_decoded and history.table.shapes <= {ATOM, PAIR, OTHER}:
            from splitbrain.checkers.set_full.prefilter import prefilter_set_run

            history.shared[SetFull.name] = set_ops = prefilter_set_run(history.table)
            if set_ops is None:
                iter(history.ops)  # decodes them all

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict. A valid history without removes holds as linearizable, if it was checked for that.

        Anomalies come with the worst type first, at most 8 of a type. The counts are of elements; for `nonlinearizable`, of keys.
        Facts: {"adds": {outcome: n}, "reads", "elements", "known", "seen", "lost", "stale", "never_read", "stale_ms"?, "most_stale"?}.
        """
        if (verdict := unknown_without_real_time(history)) is not None:
            return verdict
        findings: list[_KeyFinding] = []
        fates = SetAccount(history, context, promises_linearizability(context.expected))
        pairs: list[Anomaly] = []
        checks_pairs, has_removes = self.mode in ("set-full", "keys") and promises_linearizability(context.expected), False
        facts: Counter[str] = Counter()
        outcomes: Counter[str] = Counter()
        unproved, unread, shard_keys = history, UnreadKeys(context.nodes), list_shard_keys(context)
        followers = find_refusing_followers(history, context)
        unread_sets, is_series = UnreadSets(), has_series_of_sets(context)
        undecided: Reason | None = None
        if history.table is not None and self.mode not in ("set", "keys") and not fates.account.has_conflicts:
            from splitbrain.checkers.set_full.keyed import find_sound_sets

            if (sound := find_sound_sets(history, context)) is not None:
                unproved, facts, outcomes = sound.others, sound.totals, Counter(sound.outcomes)
                fates.add_sound(outcomes["ok"], sound.unread)
                fates.account.at_end.reads = facts["reads"]
        for key, set_ops in _iter_sets(unproved):
            final = _select_final_reads(history, set_ops, context)
            if self.mode == "set":
                set_ops.reads = final = find_last_reads(set_ops.reads)
                final.sort(key=lambda read: read.ret)
            sweep = Sweep(set_ops)
            set_findings = classify_elements(set_ops, sweep, final)
            if self._acknowledged_only:
                promised = [entry for entry in set_findings if not is_missing_without_acknowledgement(set_ops, entry)]
                facts["unpromised"] += len(set_findings) - len(promised)
                set_findings = promised
            excused = followers.get(key, ()) if final else ()  # the leader's final read stands for theirs
            if self.mode == "keys":
                set_findings = unread.review(set_ops, final, set_findings, excused)
            if is_series:
                unread_sets.note(key, set_ops, final, excused)
            if key in shard_keys and not final and not context.unfinished:
                undecided = doubt_unread_shard(key)
            if context.unfinished and not promises_linearizability(context.expected):
                # In an unfinished run, a missing element may only be late.
                if any(entry.type == LOST for entry in set_findings):
                    undecided = MAY_BE_STALE
                set_findings = [entry for entry in set_findings if entry.type != LOST]
            if set_findings and not final and needs_final_reads(context):
                set_findings, doubt = judge_convergence(sweep, set_findings, context)
                undecided = undecided or doubt
            set_findings = fates.settle(key, sweep, final, set_findings)
            findings += [_KeyFinding(key, set_ops, final, finding) for finding in set_findings]
            outcomes.update(set_ops.outcomes)
            has_removes = has_removes or bool(set_ops.removes)
            # Any other finding violates linearizability, and then the pairs are not reported.
            checks_pairs = checks_pairs and all(finding.type == NEVER_READ for finding in set_findings)
            if checks_pairs and (contradiction := find_contradiction(set_ops, sweep)) is not None:
                pairs.append(build_pair_anomaly(key, set_ops, contradiction))
            facts.update(
                {"reads": len(set_ops.reads), "elements": len(set_ops.adds.keys() | set_ops.failed.keys()), "known": len(sweep.known)}
            )
            # "proved" counts the elements that some read confirms, as present or as removed. Prefiltered elements are in
            # every read.
            facts.update({"seen": len(sweep.seen), "proved": len(sweep.seen | sweep.gone)})
            facts.update(dict.fromkeys(("elements", "known", "seen", "proved"), set_ops.prefiltered))
        verdict = self._build_verdict(history, findings, outcomes, facts, promises_linearizability(context.expected), context.expected)
        verdict.facts.update(_list_doubled_writes(findings, context, is_fully_read=bool(facts["reads"]) and not unread.explain()))
        if undecided is None and (not_read := unread.explain() or unread_sets.explain()):
            undecided = Reason("no-final-read", "some acknowledged writes were not read at the end", not_read)
        if undecided and verdict.valid is not False:
            verdict.valid = "unknown"
            verdict.set_reasons(undecided)
        if checks_pairs:
            _add_pairs(verdict, pairs, has_removes)
        if self.mode == "elements" and verdict.valid is True:
            verdict.set_reasons(*verdict.list_reasons(), NO_SNAPSHOTS)
        if self.mode == "set" and verdict.valid is True:
            verdict.set_reasons(*verdict.list_reasons(), EARLIER_READS_UNCHECKED)
        return fates.account.close(verdict)

    def erase_lost_writes(self, history: History, context: CheckContext, may_vanish: Callable[[Op], bool]) -> list[Op]:
        """Return the ops to replace, so that the elements that no final read has were never added."""
        changed: list[Op] = []
        for key, set_ops in sets_by_key(history).items():
            final = find_last_reads(set_ops.reads) if self.mode == "set" else _select_final_reads(history, set_ops, context)
            if final:
                changed += erase_elements(history, key, set_ops, find_gone_elements(history, set_ops, final, may_vanish))
        return changed

    def _build_verdict(
        self, history: History, findings: list[_KeyFinding], outcomes: Counter[str], totals: Counter[str], is_strict: bool, expected: str
    ) -> Verdict:
        counts = Counter(entry.finding.type for entry in findings)
        violating_types = {
            entry.finding.type for entry in findings if _violates_promise(entry.finding, is_strict, get_promised_models(expected))
        }
        facts: dict[str, Any] = {"adds": {kind: outcomes[kind] for kind in ("ok", "fail", "info")}}
        facts.update({name: totals[name] for name in ("reads", "elements", "known", "seen")})
        facts.update(
            {"lost": counts[LOST], "stale": counts[STALE], "never_read": counts[NEVER_READ], **_summarize_staleness(history, findings)}
        )
        # Report the types that violate the promised model first, then the tolerated ones, each by severity.
        order = [type_ for type_ in SEVERITY if type_ in violating_types] + [
            type_ for type_ in SEVERITY if type_ in counts and type_ not in violating_types
        ]
        reported = [
            entry
            for type_ in order
            for entry in _select_reported(_sort_worst_first(history, [entry for entry in findings if entry.finding.type == type_]))
        ]
        anomalies = [build_anomaly(history, entry.key, entry.calls, entry.finding, entry.final) for entry in reported]
        counted = {type_: counts[type_] for type_ in order}
        violated = weakest(
            {model for entry in findings if entry.finding.type != NEVER_READ for model in list_violated_models(entry.finding)}
        )
        if violating_types:
            named = [type_ for type_ in order if type_ in violating_types]
            stale_reads = [entry.finding.reads[0] for entry in findings if entry.finding.type == STALE]
            spans = {STALE: sorted((read.call, read.ret) for read in stale_reads)} if is_strict and stale_reads else {}
            return Verdict(False, anomalies=anomalies, counts=counted, not_models=violated, facts=facts, broken=named, spans=spans)
        reasons = _describe_tolerated(counts, expected)
        if totals["unpromised"]:
            writes = format_count(totals["unpromised"], "unacknowledged write")
            reasons.append(Reason("unacknowledged-vanished", f"a read showed {writes} that a later read lacks, which breaks no promise"))
        if not totals["reads"]:
            reasons = [Reason("nothing-observed", "no read succeeded, so it is unknown whether the elements were kept")]
        elif not totals["proved"]:
            reasons = [Reason("nothing-observed", "no read says anything about an added element, so nothing was observed")]
        valid = bool(totals["reads"] and totals["proved"])
        return Verdict(valid or "unknown", anomalies=anomalies, counts=counted, not_models=violated, facts=facts, reasons=reasons)


def _list_doubled_writes(findings: list[_KeyFinding], context: CheckContext, is_fully_read: bool) -> dict[str, list[int]]:
    """Return the fact `doubled_ops`: the invocations of a run's adds that were stored more than once. Omit it if none could be seen."""
    duplicates = (entry.calls.adds.get(entry.finding.element) for entry in findings if entry.finding.type == DUPLICATE)
    doubled = sorted(adds[0].call for adds in duplicates if adds)
    could_count = is_fully_read and context.log.has(DoublesCounted)
    return {"doubled_ops": doubled} if context.is_run and (doubled or could_count) else {}


def _iter_sets(history: History) -> Iterator[tuple[Any, SetOperations]]:
    if (set_ops := history.shared.get(SetFull.name)) is not None:
        yield None, copy(set_ops)
        return
    for batch in iter_key_batches(history):
        yield from sets_by_key(batch).items()


def _add_pairs(verdict: Verdict, pairs: list[Anomaly], has_removes: bool) -> None:
    """Add the anomalies among pairs of elements to the verdict. If there are none, a set without removes is linearizable."""
    if pairs:
        verdict.valid, verdict.not_models = False, weakest(RULED_OUT)
        verdict.set_reasons()
        verdict.anomalies = pairs[:MAX_REPORTED] + verdict.anomalies
        verdict.counts, verdict.broken = {NONLINEARIZABLE: len(pairs), **verdict.counts}, [NONLINEARIZABLE]
    elif verdict.valid is True and not has_removes:
        verdict.holds = ["linearizable"]


def promises_linearizability(expected: str) -> bool:
    """Return whether the promised model implies linearizability. An empty name means linearizable."""
    return not expected or "linearizable" in get_promised_models(expected)


def get_promised_models(expected: str) -> frozenset[str]:
    """Return the promised model and all that it implies, taken as a model of single objects."""
    model_table = load_model_table()
    name = {other.lower(): model for other, model in model_table.names.items()}.get(expected.lower(), "")
    return model_table.implies.get(name, frozenset())


def _violates_promise(finding: Finding, is_strict: bool, promises: frozenset[str]) -> bool:
    if finding.type in (STALE, RESURRECTED):
        return is_strict or finding.lasts or any(entry.guarantee in promises for entry in finding.own)
    return finding.type != NEVER_READ


def _describe_tolerated(counts: Counter[str], expected: str) -> list[Reason]:
    notes = []
    if allowed := [f"{type_} ×{counts[type_]}" for type_ in (STALE, RESURRECTED) if counts[type_]]:
        notes.append(
            Reason(ALLOWED_ANOMALIES, f"the history is not linearizable ({', '.join(allowed)}), which {expected} does not promise")
        )
    if counts[NEVER_READ]:
        elements = format_count(counts[NEVER_READ], "acknowledged element")
        notes.append(Reason(NEVER_READ, f"the verdict does not cover {elements} that no later read could show"))
    return notes


def _select_final_reads(history: History, set_ops: SetOperations, context: CheckContext) -> list[Read]:
    """Return each node's last read in the final phase of a run; for a history file, each process's last final read."""
    if not context.phases and not context.is_run:
        final = find_final_reads(history, set_ops.reads, set_ops.iter_change_ends(), context.expected)
        return find_last_reads([read._replace(node=read.node or f"process {read.process}") for read in final])
    starts = [phase.start for phase in context.phases if phase.name == "final"]
    return find_last_reads([read for read in set_ops.reads if starts and history.ops[read.call].time >= min(starts)])


def _select_reported(ranked: list[_KeyFinding]) -> list[_KeyFinding]:
    """Return the first 8 findings. If none of those is missing on only some nodes, up to two such findings replace the last."""
    on_some_nodes = (
        [entry for entry in ranked[MAX_REPORTED:] if entry.finding.kind == ON_SOME_NODES][:2] if ranked[MAX_REPORTED - 1 :] else []
    )
    if not on_some_nodes or any(entry.finding.kind == ON_SOME_NODES for entry in ranked[: MAX_REPORTED - 1]):
        return ranked[:MAX_REPORTED]
    return ranked[: MAX_REPORTED - len(on_some_nodes)] + on_some_nodes


def _sort_worst_first(history: History, findings: list[_KeyFinding]) -> list[_KeyFinding]:
    """Sort findings of one type: stale ones by staleness; others by position, with elements that some node still has last."""
    if findings and findings[0].finding.type == STALE:
        return sorted(findings, key=lambda entry: -measure_staleness(history, entry.finding))
    return sorted(findings, key=lambda entry: (entry.finding.kind == ON_SOME_NODES, entry.finding.known or entry.finding.reads[0].ret))


def _summarize_staleness(history: History, findings: list[_KeyFinding]) -> dict[str, Any]:
    """Return how late the stale elements appeared, in milliseconds: quantiles, and the 8 worst."""
    stale = sorted(
        ((measure_staleness(history, entry.finding), entry) for entry in findings if entry.finding.type == STALE), key=lambda pair: -pair[0]
    )
    if not stale:
        return {}
    ascending = [round(latency / 1e6, 6) for latency, _ in reversed(stale)]
    quantiles = {str(q): ascending[min(len(ascending) - 1, int(q * len(ascending)))] for q in QUANTILES}
    return {"stale_ms": quantiles, "most_stale": [[show(entry.finding.element), round(latency / 1e6, 6)] for latency, entry in stale[:8]]}
