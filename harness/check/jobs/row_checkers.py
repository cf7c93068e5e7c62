"""Chooses the checkers that a row of an assessment has in addition to those of any run."""

from __future__ import annotations

from splitbrain.harness.core.protocols.checker_spec import CheckerSpec
from splitbrain.harness.core.records.row_events import ROW_LOAD, ROW_READS
from splitbrain.harness.store.plan import Plan

SET_WORKLOADS = ("set", "write-once")


def list_row_checkers(plan: Plan, consistency: str) -> list[CheckerSpec]:
    """Return them; none for another run, or for a row that an earlier release stored. `consistency` overrides the plan's."""
    if plan.load_style != ROW_LOAD:
        return []
    specs = [CheckerSpec("two-primaries"), CheckerSpec("failover-manager")]
    if plan.workload in SET_WORKLOADS:
        specs.append(CheckerSpec(ROW_READS, {"demanded": consistency or plan.consistency}))
    return specs
