"""Tells which of its two steps has lost the writes of a run in which a restart followed a failover."""

from __future__ import annotations

from msgspec.structs import replace

from splitbrain.harness.check.jobs.case import Case
from splitbrain.harness.check.losses.mechanisms import LOSS_RULES
from splitbrain.harness.check.losses.write_fates import find_fates
from splitbrain.harness.check.remedies import volumes
from splitbrain.harness.check.timeline.intervals import get_affected_nodes
from splitbrain.harness.check.timeline.sequences import Sequel, list_sequels
from splitbrain.harness.core.events.projects import Launches
from splitbrain.harness.core.protocols.server_programs import list_server_programs
from splitbrain.harness.core.verdicts.fixes import Change, Fix
from splitbrain.harness.store.results import Results

MECHANISM = "rollback"
MIN_MISSED_SHARE = 0.5
RESTARTS = ("compose_down", "host_restart")
ACTION = "Keep the record of who is the primary in a volume, and let no start overwrite it"
COST = "the Compose file then sets the roles only at the first start"
NEEDS_OWN_START = Change(obstacle="it changes how your services start")
IN_THE_FAILOVER = "the failover lost these writes, and not the restart after it"


def explain_loss_after_failover(case: Case, target: str, results: Results) -> None:
    """Correct the results' fixes. A rollback also fits the settings about replication, which would not have prevented it."""
    sequel = next((each for each in reversed(list_sequels(case.timeline)) if each.fault.kind in RESTARTS), None)
    if sequel is None or results.valid is not False or any(fix.mechanism == volumes.MECHANISM for fix in results.fixes):
        return
    lost = find_fates(case.timeline, results.at_end).lost
    stopped_at = sequel.stop.certain[0]
    if lost and all(write.call.time < stopped_at for write in lost):
        results.fixes = [
            replace(fix, says=f"{fix.says}; {IN_THE_FAILOVER}") if fix.mechanism == "failover" else fix for fix in results.fixes
        ]
        return
    # A primary that returns with old data lacks the writes of its whole absence, and still has the oldest.
    has_lost_oldest = any(burst.is_initial for counts in results.at_end for loss in counts.lost for burst in loss.bursts)
    missed = sum(stopped_at <= write.call.time < sequel.fault.start for write in lost)
    fits = missed > MIN_MISSED_SHARE * sequel.count_writes_between(case.timeline, case.context.read_only) and not has_lost_oldest
    if fits and (returned := _find_old_primary(case, sequel)):
        says = f"after the restart, {returned} led again, with the data that it had when it was stopped"
        rollback = Fix(says, _write_action(case, target), MECHANISM, cost=COST, change=NEEDS_OWN_START)
        results.fixes = [rollback, *(fix for fix in results.fixes if fix.mechanism not in LOSS_RULES)]


def _find_old_primary(case: Case, sequel: Sequel) -> str:
    """Return the stopped node if it claimed the role after the restart, or ""."""
    claimants = {node for poll in case.timeline.polls.seen if poll.time > sequel.fault.start for node in poll.primaries}
    return min(claimants & get_affected_nodes(sequel.stop.value), default="")


def _write_action(case: Case, target: str) -> str:
    programs = {target, *(launch.program for event in case.context.log.select(Launches) for launch in event.nodes.values())}
    return next((each.rollback_advice for each in list_server_programs() if each.name in programs and each.rollback_advice), ACTION)
