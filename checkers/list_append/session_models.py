"""Decides causal consistency, PRAM or a session guarantee on lists, where the dependency cycles leave it open."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from splitbrain.checkers.list_append.session_causes import Causes
from splitbrain.checkers.list_append.session_guarantees import GuaranteeCheck, MicroOps
from splitbrain.checkers.list_append.session_steps import explain_steps
from splitbrain.checkers.list_append.session_views import find_view_violations
from splitbrain.checkers.models import implied
from splitbrain.checkers.transactions.session_models import CAUSAL, PRAM, name_violation
from splitbrain.checkers.transactions.txns import Txn
from splitbrain.checkers.transactions.verdicts import MAX_SHOWN, build_verdict
from splitbrain.harness.core.verdicts.verdict import Reason, Verdict


def decide_session_model(txns: Sequence[Txn], model: str, undecided: Verdict) -> Verdict:
    """Complete a verdict in which no anomaly violates the model. Counts are of reads, and for PRAM of processes."""
    if model == CAUSAL:
        causes = Causes(txns)
        misses = causes.find_misses()
        cycles = [causes.trace_miss(read, misses[read]) for read in sorted(misses)[:MAX_SHOWN]]
        count = len(misses)
    elif model == PRAM:
        cycles = list(find_view_violations(MicroOps(txns)))
        count = len(cycles)
    else:
        check = GuaranteeCheck(MicroOps(txns), model)
        if not check.demands:
            headline = f"no process ran the two operations on one key that are needed to test {model}, so nothing was observed"
            undecided.set_reasons(Reason("nothing-observed", headline))
            return undecided
        cycles = list(check.find_violations())
        count = len(cycles)
    type_ = name_violation(model)
    anomalies = [explain_steps(type_, cycle, txns) for cycle in sorted(cycles, key=len)[:MAX_SHOWN]]
    counts = Counter(undecided.counts) + Counter({type_: count})
    return build_verdict(counts, [*undecided.anomalies, *anomalies], model, undecided.facts, implied(undecided.holds) | {model})
