"""Explains a loss whose writes a former primary took after its failure had ended, until it was demoted. No replica was behind."""

from __future__ import annotations

from math import inf

from splitbrain.harness.check.jobs.case import Case
from splitbrain.harness.check.losses.write_fates import find_fates
from splitbrain.harness.check.timeline.intervals import get_affected_nodes
from splitbrain.harness.core.verdicts.fixes import Change, Fix
from splitbrain.harness.store.results import Results

MECHANISM = "returned-primary"
MIN_SHARE = 0.5  # of the lost writes; it must be exceeded
ACTION = "Let clients and proxies ask the failover manager who leads, instead of trusting the role that a server reports"
COST = "they then depend on the failover manager too, and must drop their connections when it names another primary"
NEEDS_OWN_ROUTING = Change(obstacle="it changes how your clients find the primary")


def explain_returned_primary(case: Case, results: Results) -> None:
    """In a run with one fault, stop blaming the failover if most lost writes were sent while the old primary was back beside the new."""
    timeline = case.timeline
    faults = [fault for fault in timeline.faults if fault.in_place]
    if len(faults) != 1 or not any(fix.mechanism == "failover" for fix in results.fixes):
        return
    (fault,) = faults
    ended, failed = fault.certain[1] or fault.end or inf, timeline.polls.usual & get_affected_nodes(fault.value)
    lost = find_fates(timeline, results.at_end).lost
    for overlap in timeline.polls.list_overlaps():
        returned, successors = failed.intersection(overlap.nodes), set(overlap.nodes) - timeline.polls.usual
        if overlap.to_s is None or not returned or not successors:
            continue
        if returned & timeline.polls.seen[-1].primaries:  # its successor was demoted instead
            continue
        if sum(ended < write.call.time < overlap.to_s * 1e9 for write in lost) > MIN_SHARE * len(lost):
            says = (
                f"{min(returned)} came back as a primary although {min(successors)} had replaced it, "
                "and the writes that it then acknowledged were discarded when it was demoted"
            )
            fix = Fix(says, ACTION, MECHANISM, cost=COST, change=NEEDS_OWN_ROUTING)
            results.fixes = [fix, *(other for other in results.fixes if other.mechanism != "failover")]
            return
