"""The set-full checker: applies the rules to each set of a history, compares the findings with the promised model, and measures staleness.

Lost, phantom and duplicate elements violate every model of a set. Stale reads, an element that comes back for a while after its removal,
and reads that contradict each other violate the models that imply linearizability. It follows Jepsen's set and set-full, but checks the
final reads of each node separately.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable
from copy import copy
from typing import Any, ClassVar, NamedTuple

from splitbrain.checkers.final_reads import find_final_reads
from splitbrain.checkers.findings import unordered
from splitbrain.checkers.models import table, weakest
from splitbrain.checkers.set_full.calls import INFINITY, Calls, Read, by_key, last_reads, show
from splitbrain.checkers.set_full.ends import count_at_end
from splitbrain.checkers.set_full.judge import LOST, NEVER, RESURRECTED, SEVERITY, STALE, Finding, findings
from splitbrain.checkers.set_full.order import contradiction
from splitbrain.checkers.set_full.story import PAIR, RULED_OUT, ruled_out, staleness, tell, tell_pair
from splitbrain.checkers.set_full.sweep import Sweep
from splitbrain.harness.checker import CheckContext
from splitbrain.harness.errors import UsageError
from splitbrain.harness.history.history import History
from splitbrain.harness.judge.final_state import PARTLY
from splitbrain.harness.judge.losses import Gap, moments
from splitbrain.harness.verdict import AtEnd, Verdict
from splitbrain.harness.words import counted

SHOWN = 8
MODES = ("set-full", "set", "elements")
QUANTILES = (0, 0.5, 0.95, 0.99, 1)


class _Found(NamedTuple):
    key: Hashable
    calls: Calls
    final: list[Read]
    finding: Finding


class SetFull:
    """Checks sets in one of three modes.

    set-full  all reads, as snapshots
    set       only the last read (of each node, if operations name nodes), so it does not see stale reads
    elements  all reads, but each element by itself, so a read need not be a snapshot
    """

    name: ClassVar[str] = "set-full"

    def __init__(self, mode: str = "set-full") -> None:
        if mode not in MODES:
            raise UsageError(f"set-full has no mode {mode!r}", way_out=f"choose one of: {', '.join(MODES)}")
        self.mode = mode

    @staticmethod
    def warm(history: History) -> None:
        """Read a long run before the fork, because a checker's memory budget is for what it needs beyond the history."""
        if history.lines is not None:
            from splitbrain.checkers.set_full.sift import sifted

            history.shared[SetFull.name] = calls = sifted(history.lines)
            if calls is None:
                iter(history.ops)  # decodes them all

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict. A valid history without removes holds as linearizable, if it was checked for that.

        Anomalies come with the worst type first, at most 8 of a type. The counts are of elements; for `nonlinearizable`, of keys.
        Facts: {"adds": {outcome: n}, "reads", "elements", "known", "seen", "lost", "stale", "never_read", "stale_ms"?, "most_stale"?}.
        """
        if (verdict := unordered(history)) is not None:
            return verdict
        found: list[_Found] = []
        at_end, loss_gaps = AtEnd("adds"), list[Gap]()
        sets: list[tuple[Hashable, Calls, Sweep]] = []
        facts: Counter[str] = Counter()
        outcomes: Counter[str] = Counter()
        for key, calls in _sets(history).items():
            final = _final_reads(history, calls, context)
            if self.mode == "set":
                calls.reads = final = last_reads(calls.reads)
                final.sort(key=lambda read: read.ret)
            sweep = Sweep(calls)
            sets.append((key, calls, sweep))
            of_set = findings(calls, sweep, final)
            if context.unfinished and not strict(context.expected):
                # In an unfinished run, a missing element may only be late.
                of_set = [one._replace(type=STALE, lasts=False) if one.type == LOST else one for one in of_set]
            loss_gaps += count_at_end(at_end, history, sweep, final, of_set, context.nodes)
            found += [_Found(key, calls, final, finding) for finding in of_set]
            outcomes.update(calls.outcomes)
            facts.update({"reads": len(calls.reads), "elements": len(calls.adds.keys() | calls.failed.keys()), "known": len(sweep.known)})
            facts.update({"seen": len(sweep.seen), "proved": len(sweep.seen | sweep.gone)})
            facts.update(dict.fromkeys(("elements", "known", "seen", "proved"), calls.prefiltered))
        verdict = self._build_verdict(history, found, outcomes, facts, strict(context.expected), context.expected)
        at_end.lost = moments(loss_gaps, history)
        verdict.at_end = [at_end] if at_end.acknowledged else []
        if self.mode == "set-full" and verdict.valid is not False and strict(context.expected):
            _look_at_pairs(verdict, sets)
        if self.mode == "elements" and verdict.valid is True:
            verdict.reason = "; ".join(filter(None, (verdict.reason, "each element was checked by itself, not reads as snapshots")))
        return verdict

    def _build_verdict(
        self, history: History, found: list[_Found], outcomes: Counter[str], totals: Counter[str], is_strict: bool, expected: str
    ) -> Verdict:
        counts = Counter(one.finding.type for one in found)
        broken = {one.finding.type for one in found if _breaks(one.finding, is_strict, promised(expected))}
        facts: dict[str, Any] = {"adds": {kind: outcomes[kind] for kind in ("ok", "fail", "info")}}
        facts.update({name: totals[name] for name in ("reads", "elements", "known", "seen")})
        facts.update({"lost": counts[LOST], "stale": counts[STALE], "never_read": counts[NEVER], **_stale_facts(history, found)})
        order = [type_ for type_ in SEVERITY if type_ in broken] + [type_ for type_ in SEVERITY if type_ in counts and type_ not in broken]
        shown = [one for type_ in order for one in _shown(_worst_first(history, [one for one in found if one.finding.type == type_]))]
        anomalies = [tell(history, one.key, one.calls, one.finding, one.final) for one in shown]
        counted = {type_: counts[type_] for type_ in order}
        violated = weakest({model for one in found if one.finding.type != NEVER for model in ruled_out(one.finding)})
        if broken:
            named = [type_ for type_ in order if type_ in broken]
            return Verdict(False, anomalies=anomalies, counts=counted, not_models=violated, facts=facts, broken=named)
        reason = _tolerated(counts, expected)
        if not totals["reads"]:
            reason = "no read succeeded, so it is unknown whether the elements were kept"
        elif not totals["proved"]:
            reason = "no read says anything about an added element, so nothing was observed"
        valid = bool(totals["reads"] and totals["proved"])
        return Verdict(valid or "unknown", reason, anomalies, counted, violated, facts=facts)


def _sets(history: History) -> dict[Any, Calls]:
    calls = history.shared.get(SetFull.name)
    return by_key(history) if calls is None else {None: copy(calls)}


def _look_at_pairs(verdict: Verdict, sets: list[tuple[Hashable, Calls, Sweep]]) -> None:
    """Check pairs of elements too, and update the verdict. If they pass, a set without removes is linearizable."""
    pairs = [tell_pair(key, calls, found) for key, calls, sweep in sets if (found := contradiction(calls, sweep)) is not None]
    if pairs:
        verdict.valid, verdict.reason, verdict.not_models = False, "", weakest(RULED_OUT)
        verdict.anomalies = pairs[:SHOWN] + verdict.anomalies
        verdict.counts, verdict.broken = {PAIR: len(pairs), **verdict.counts}, [PAIR]
    elif verdict.valid is True and not any(calls.removes for _, calls, _ in sets):
        verdict.holds = ["linearizable"]


def strict(expected: str) -> bool:
    """Return whether the promised model implies linearizability. An empty name means linearizable."""
    return not expected or "linearizable" in promised(expected)


def promised(expected: str) -> frozenset[str]:
    """Return the promised model and all that it implies, taken as a model of single objects."""
    known = table()
    name = {other.lower(): model for other, model in known.names.items()}.get(expected.lower(), "")
    return known.implies.get(name, frozenset())


def _breaks(finding: Finding, is_strict: bool, promises: frozenset[str]) -> bool:
    if finding.type in (STALE, RESURRECTED):
        return is_strict or finding.lasts or any(one.guarantee in promises for one in finding.own)
    return finding.type != NEVER


def _tolerated(counts: Counter[str], expected: str) -> str:
    notes = []
    if allowed := [f"{type_} ×{counts[type_]}" for type_ in (STALE, RESURRECTED) if counts[type_]]:
        notes.append(f"it is not linearizable ({', '.join(allowed)}), which {expected} does not promise")
    if counts[NEVER]:
        notes.append(f"it says nothing about {counted(counts[NEVER], 'acknowledged element')} that no later read could show")
    return "; ".join(notes)


def _final_reads(history: History, calls: Calls, context: CheckContext) -> list[Read]:
    """Return each node's last read in the final phase of a run; for a history file, each process's last final read."""
    if not context.phases and not context.is_run:
        changes = (change for table in (calls.adds, calls.removes) for of_element in table.values() for change in of_element)
        written = (int(change.ret) if change.ret < INFINITY else change.call for change in changes)
        final = find_final_reads(history, calls.reads, written, context.expected)
        return last_reads([read._replace(node=read.node or f"process {read.process}") for read in final])
    starts = [phase.start for phase in context.phases if phase.name == "final"]
    return last_reads([read for read in calls.reads if starts and history.ops[read.call].time >= min(starts)])


def _shown(ranked: list[_Found]) -> list[_Found]:
    """Return the first 8 findings. If none of those is missing on only some nodes, up to two such findings replace the last."""
    partly = [one for one in ranked[SHOWN:] if one.finding.kind == PARTLY][:2] if ranked[SHOWN - 1 :] else []
    if not partly or any(one.finding.kind == PARTLY for one in ranked[: SHOWN - 1]):
        return ranked[:SHOWN]
    return ranked[: SHOWN - len(partly)] + partly


def _worst_first(history: History, found: list[_Found]) -> list[_Found]:
    """Sort findings of one type: stale ones by staleness; others by position, with elements that some node still has last."""
    if found and found[0].finding.type == STALE:
        return sorted(found, key=lambda one: -staleness(history, one.finding))
    return sorted(found, key=lambda one: (one.finding.kind == PARTLY, one.finding.known or one.finding.reads[0].ret))


def _stale_facts(history: History, found: list[_Found]) -> dict[str, Any]:
    """Return how late the stale elements appeared, in milliseconds: quantiles, and the 8 worst."""
    stale = sorted(((staleness(history, one.finding), one) for one in found if one.finding.type == STALE), key=lambda pair: -pair[0])
    if not stale:
        return {}
    ascending = [round(latency / 1e6, 6) for latency, _ in reversed(stale)]
    quantiles = {str(q): ascending[min(len(ascending) - 1, int(q * len(ascending)))] for q in QUANTILES}
    return {"stale_ms": quantiles, "most_stale": [[show(one.finding.element), round(latency / 1e6, 6)] for latency, one in stale[:8]]}
