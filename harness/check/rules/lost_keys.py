"""Fails a run of registers whose final reads lack the latest write of a key, also if the target promises only a weak model.

Such a model allows a read to return an older value, so its checker need not notice that the newer one is on no node.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from pathlib import Path

from splitbrain.harness.check.jobs.budget import Job, run_jobs
from splitbrain.harness.check.jobs.checker_options import make_checker
from splitbrain.harness.check.jobs.evidence import Evidence
from splitbrain.harness.check.losses.loss_windows import STRICT_MODELS
from splitbrain.harness.core.rulings import Finding
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdict import Reason
from splitbrain.harness.store.accepted_rows import LOST_WRITE
from splitbrain.harness.store.plan import read_plan

LOST_KEYS = "lost-keys"
STALENESS = "staleness"  # the checker that compares the final reads of registers with their latest writes


def find_lost_keys(evidence: Evidence) -> Iterator[Finding]:
    """Yield a finding for the lost keys. A model that the user has chosen decides alone which write of a key may prevail."""
    case, request = evidence.case, evidence.request
    spec = next((spec for spec in case.specs if spec.name == STALENESS and spec.informs), None)
    if spec is None or not case.context.is_run or case.context.expected in ("", *STRICT_MODELS):
        return
    if request.consistency or read_plan(Path(case.path, "plan.toml")).consistency:
        return
    job = Job(STALENESS, partial(make_checker(spec, request).check, case.history, case.context), True)
    verdict = run_jobs([job], *request.budget)[STALENESS]
    if lost := sum(counts.on_no_node for counts in verdict.at_end):
        keys = format_count(lost, "key")
        headline = f"the model {case.context.expected} allows stale reads, but the latest acknowledged write of {keys} is on no node"
        yield Finding(LOST_KEYS, Reason(LOST_WRITE, headline, verdict.at_end[0].example), lost)
