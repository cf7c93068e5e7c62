"""Fails a run of registers whose final reads lack the latest write of a key, also if the target promises only a weak model.

Such a model allows a read to return an older value, so its checker need not notice that the newer one is on no node. This check gives a
verdict as a checker does, so whatever voids another loss voids this one too.
"""

from __future__ import annotations

from functools import partial
from pathlib import Path

from splitbrain.harness.check.jobs.budget import Job, run_jobs
from splitbrain.harness.check.jobs.case import Case, CheckRequest
from splitbrain.harness.check.jobs.checker_options import make_checker
from splitbrain.harness.check.losses.loss_windows import STRICT_MODELS
from splitbrain.harness.check.rules.nothing_observed import NOTHING_OBSERVED
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdicts.verdict import Anomaly, AtEnd, Reason, Verdict
from splitbrain.harness.store.accepted_rows import LOST_WRITE
from splitbrain.harness.store.plan import read_plan

LOST_KEYS = "lost-keys"
STALENESS = "staleness"  # the checker that compares the final reads of registers with their latest writes


def check_lost_keys(case: Case, request: CheckRequest) -> dict[str, Verdict]:
    """Return a verdict if keys are lost, or may be. A model that the user has chosen decides alone which write of a key may prevail."""
    spec = next((spec for spec in case.specs if spec.name == STALENESS and spec.informs), None)
    if spec is None or case.context.expected in ("", *STRICT_MODELS):
        return {}
    if request.consistency or read_plan(Path(case.path, "plan.toml")).consistency:
        return {}
    job = Job(STALENESS, partial(make_checker(spec, request).check, case.history, case.context), True)
    measured = run_jobs([job], *request.budget)[STALENESS]
    if losing := next((counts for counts in measured.at_end if counts.on_no_node), None):
        return {LOST_KEYS: _describe_loss(losing, case.context.expected)}
    doubts = [doubt for counts in measured.at_end if counts.may_hide_loss for doubt in counts.doubts]
    if measured.valid == "unknown":
        doubts += [reason for reason in measured.list_reasons() if reason.code != NOTHING_OBSERVED.code]
    return {LOST_KEYS: Verdict("unknown", reasons=doubts)} if doubts else {}


def _describe_loss(counts: AtEnd, model: str) -> Verdict:
    keys = format_count(counts.on_no_node, "key")
    headline = f"the model {model} allows stale reads, but the latest acknowledged write of {keys} is on no node"
    anomaly = Anomaly(LOST_WRITE, counts.example or headline)
    return Verdict(False, anomalies=[anomaly], counts={LOST_WRITE: counts.on_no_node}, reasons=[Reason(LOST_WRITE, headline)])
