"""Records what a run on this system could reach, and by which step. `check/explanations/unreached.py` compares that with what happened."""

from __future__ import annotations

from collections.abc import Collection

from splitbrain.harness.clusters.replicas.differences import can_dump_replicas
from splitbrain.harness.core.decisions.followers import is_built_in
from splitbrain.harness.core.decisions.primary_support import explain_no_primary
from splitbrain.harness.core.decisions.system_files import FileTarget
from splitbrain.harness.core.protocols.container_membership import get_container_membership
from splitbrain.harness.core.protocols.private_targets import MessageTarget
from splitbrain.harness.core.protocols.target import Target, get_limitations
from splitbrain.harness.core.records.reach import REINSTALL_STEP, Reach
from splitbrain.harness.core.settings.registry import is_registered
from splitbrain.harness.store.plan import Plan

POWER_EFFECT = "disk:power"
COPY_STEP = "test a disposable copy, with --compose FILE"
UNSUPPORTED_STEP = "`splitbrain doctor` says what it needs here"


def describe_reach(target: Target, plan: Plan, node_count: int, unsupported: Collection[str]) -> Reach:
    """Return what applies to this system. `unsupported` are the faults that the schedule wanted, and the cluster lacks."""
    reach = Reach()
    if plan.urls or isinstance(target, MessageTarget):  # the verdict already says that the servers were out of reach, or they have no files
        return reach
    if node_count > 1:
        _add_leaders(reach, target, plan.seed)
    _add_snapshots(reach, target, node_count)
    is_disposable = not plan.attach or bool(plan.compose_files)
    if not is_disposable:
        reach.steps |= {code: f"on a copy, {reach.steps[code]}" for code in reach.logs}
    for fault in _list_faults(target, plan, node_count):
        if not is_disposable:  # a verdict must not invite these faults on data that somebody needs
            reach.steps[fault] = COPY_STEP
        elif not is_registered("faults", fault):
            reach.steps[fault] = REINSTALL_STEP
        else:
            reach.steps[fault] = UNSUPPORTED_STEP if fault in unsupported else f"--nemesis {fault}"
    if plan.has_only_default_faults:  # whoever chooses the faults does not expect these
        _add_crash_kinds(reach, target, plan)
    if "set" in target.workloads and hasattr(target.client_class(), "remove"):
        reach.steps["deletes"] = "--workload set -w removes=0.2"
    return reach


def _add_crash_kinds(reach: Reach, target: Target, plan: Plan) -> None:
    steps = {}
    if "process" not in target.unpromised() and "kill" not in plan.admission.unsuitable:
        steps["stalled-thread"] = "--schedule repeated-restarts"
        if not get_limitations(target).manual_restart:
            steps["stop"] = "--schedule clean-restarts"
    if "power" in reach.steps:
        steps["held-syncs"] = "--schedule unfinished-syncs"
    reach.steps |= dict.fromkeys(steps, COPY_STEP) if plan.is_borrowed else steps


def _is_users_class(target: Target) -> bool:
    return not type(target).__module__.startswith("splitbrain.targets.")


def _add_leaders(reach: Reach, target: Target, seed: int) -> None:
    reach.steps["other-groups"] = f"--seed {seed + 1} follows the next"
    if _is_users_class(target):
        reach.steps["group"] = "let `primaries` return a leader for each group"
        if not can_dump_replicas(target):
            reach.steps["followers"] = "give the client a `dump` method"
    if is_built_in(target) or explain_no_primary(target) is None:
        return
    if isinstance(target, FileTarget):  # a file cannot say that its system has no leader
        reach.steps["primary"] = "if there is one, add a `primary` step to the file"
    elif not _is_users_class(target):
        reach.steps["primary"] = "if there is one, let the client answer `primary`"
    elif target.elections:
        reach.steps["primary"] = "give the target a `primaries` method"


def _add_snapshots(reach: Reach, target: Target, node_count: int) -> None:
    logs = target.snapshot_logs()
    if logs is None:
        can_declare = _is_users_class(target) or isinstance(target, FileTarget)
        if can_declare and node_count > 1:  # a single node need not have a log to compact
            reach.steps["snapshot-taken"] = "name its log line in `snapshot_logs`"
        return
    watched = [("snapshot-taken", logs.taken, logs.taken_hint)]
    if node_count > 1:
        watched.append(("snapshot-installed", logs.installed, logs.installed_hint))
    for code, texts, step in watched:
        if texts:
            reach.logs[code] = [texts] if isinstance(texts, str) else list(texts)
            reach.steps[code] = step


def _list_faults(target: Target, plan: Plan, node_count: int) -> list[str]:
    """Return the faults that reach code of their own, and that the system is meant to survive."""
    faults = []
    if POWER_EFFECT not in target.unpromised() and not get_limitations(target).write_loss:
        faults.append("power")
    membership = get_container_membership(target) if plan.attach else target.membership()
    if membership is not None and node_count > 2:  # of fewer nodes, none can leave without ending the majority
        faults.append("membership")
    if target.maintenance():
        faults.append("maintenance")
    return faults
