"""Finds the value of --max-loss with which the losses of an invalid run would pass, so that its verdict can show it."""

from __future__ import annotations

from pathlib import Path

from splitbrain.harness.check.jobs.case import AVAILABILITY, Case
from splitbrain.harness.check.losses.load_edges import doubt_length
from splitbrain.harness.core.settings.durations import ANY_LOSS, widen_bound
from splitbrain.harness.core.verdicts.fault_costs import ACCEPTING_LIMIT
from splitbrain.harness.store.plan import read_plan
from splitbrain.harness.store.results import Results


def add_accepting_limit(case: Case, results: Results) -> None:
    """Add the value to the facts of the availability checker, if there is one. The table of costs must have the losses."""
    if results.valid is not False or not (limit := _find_limit(case, results)):
        return
    if not read_plan(Path(case.path, "plan.toml")).failure:  # a row of an assessment has its own line for --accept
        results.checkers[AVAILABILITY].setdefault("facts", {})[ACCEPTING_LIMIT] = limit


def _find_limit(case: Case, results: Results) -> str:
    losing = [row for row in results.availability if row.lost]
    is_accepted = all(row.max_loss_s is not None and not row.lost_too_much for row in losing)
    losses = [loss for counts in results.at_end for loss in counts.lost]
    is_unbounded = doubt_length(case, losses) is not None
    if not losing or (is_accepted and not is_unbounded):
        return ""
    # No limit accepts a loss without a fault, or a write that only some nodes lack.
    if any(not row.ops for row in losing) or any(counts.on_some_nodes for counts in results.at_end):
        return ""
    if is_unbounded:
        return ANY_LOSS
    longest_s = max(row.loss_s or 0.0 for row in losing)
    # Where faults follow each other closely, the limit must hold even if one of them lost the writes of all.
    if any(row.lost_in_doubt or len(row.ops) > 1 for row in losing):
        times_s = [time_s for loss in losses for time_s in loss.acknowledged_s]
        longest_s = max(longest_s, max(times_s) - min(times_s))
    return f"{widen_bound(longest_s)}s"
