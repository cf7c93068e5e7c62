"""Records what a run is meant to exercise. The checkers later compare that with what happened."""

from __future__ import annotations

from typing import Any

from splitbrain.harness.core.events.faults import ConditionsDeclared, ReachDeclared
from splitbrain.harness.core.events.load import FixedLoad, ShardNodes, Shards, SparseKeys
from splitbrain.harness.core.events.subject import OtherWorkloads
from splitbrain.harness.core.protocols.points import PLACES
from splitbrain.harness.core.protocols.private_targets import MessageTarget, has_fixed_load
from splitbrain.harness.core.protocols.shards import list_shards
from splitbrain.harness.core.protocols.workload import Workload
from splitbrain.harness.core.records.conditions import DeclaredConditions, ReadAfterWrite
from splitbrain.harness.core.records.reach import Reach
from splitbrain.harness.run.planning.reach import describe_reach
from splitbrain.harness.run.planning.row_reads import needs_side_readers
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.run.planning.tracing import explain_default_without_places
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.resolve import list_other_workloads


def record_intentions(events: EventLog, setup: Setup, workload: Workload, driver: Any, elections: bool, member_count: int) -> None:
    """Emit the events that describe the load, and what the schedule of `driver` can reach."""
    conditions = workload.conditions()
    workload_conditions = None if conditions is None else list(conditions)
    if workload_conditions and setup.application is None and needs_side_readers(setup.plan, setup.target, workload):
        # The reads beside the load are not in the history, where this condition is looked for.
        workload_conditions = [condition for condition in workload_conditions if not isinstance(condition, ReadAfterWrite)]
    hint = driver.failover_hint if setup.plan.admission.fails_over else "nothing was detected that would replace a failed primary"
    declared = DeclaredConditions(workload_conditions, driver.provokes, elections, hint, not isinstance(setup.target, MessageTarget))
    events.emit(ConditionsDeclared(declared))
    if has_fixed_load(setup.target):
        events.emit(FixedLoad())
    events.emit(OtherWorkloads(list_other_workloads(setup.load_target, workload.name)))
    reach = describe_reach(setup.target, setup.plan, member_count, driver.passed_over)
    if "kill" in driver.asked and driver.episodes and not setup.plan.failure and not isinstance(setup.target, MessageTarget):
        reach.steps[PLACES] = driver.untraced or explain_default_without_places(setup.plan) or "--nemesis default, with more time"
    if setup.application is not None:
        reach = Reach()  # its steps lead to code of the database, which is not under test
    events.emit(ReachDeclared(reach))
    if isinstance(workload, Workload) and workload.sparse_prefix:
        events.emit(SparseKeys(workload.sparse_prefix))
    if shards := list_shards(setup.load_target):
        events.emit(Shards([ShardNodes(list(shard.nodes), shard.key) for shard in shards]))
