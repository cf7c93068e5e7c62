"""Decides where a run may act as the system's operator without being asked: by changing its members, or by starting maintenance."""

from __future__ import annotations

from collections.abc import Mapping

from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.protocols.container_membership import get_container_membership
from splitbrain.harness.core.protocols.log_recycling import LOG_RECYCLING
from splitbrain.harness.core.protocols.shards import list_shards
from splitbrain.harness.core.protocols.target import Target, get_limitations
from splitbrain.harness.store.plan import Plan

MEMBERSHIP, MAINTENANCE = "membership", "maintenance"  # each names a hook of the target, a fault and its effect


def list_hooks(target: Target) -> frozenset[str]:
    """Return those of the two that the target declares."""
    has_membership = target.membership() is not None or get_container_membership(target) is not None
    declared = {MEMBERSHIP: has_membership, MAINTENANCE: bool(target.maintenance())}
    return frozenset(hook for hook, is_declared in declared.items() if is_declared)


def fit_mechanisms(mechanisms: Mapping[str, Mechanism], plan: Plan, target: Target) -> Mapping[str, Mechanism]:
    """Return the cluster's mechanisms, corrected for the faults that the target carries out."""
    fitted = {**mechanisms, LOG_RECYCLING: _describe_log_recycling(plan, target)}
    if MAINTENANCE not in list_hooks(target):
        fitted[MAINTENANCE] = Mechanism(MAINTENANCE, works=False, why=f"{target.name} declares no maintenance actions")
    return fitted


def _describe_log_recycling(plan: Plan, target: Target) -> Mechanism:
    """Return the mechanism of `log_recycling`, which is the target's, and no cluster's."""
    if plan.is_borrowed:
        return Mechanism(LOG_RECYCLING, works=False, why="it could cost a replica its log for good, so it needs a copy: --compose FILE")
    if why := get_limitations(target).no_recycling:
        return Mechanism(LOG_RECYCLING, works=False, why=why)
    return Mechanism(LOG_RECYCLING, "the target's own requests")


def find_reservations(plan: Plan, target: Target) -> dict[str, str]:
    """Return effect -> why the gate permits it only if the user names it."""
    if plan.is_borrowed:
        return dict.fromkeys((MEMBERSHIP, MAINTENANCE), "on a system that the run did not start, it must be named")
    why = "" if plan.failure else _explain_unsafe_replacement(plan, target)  # a row does only what the project's orchestrator would
    return {MEMBERSHIP: why} if why else {}


def _explain_unsafe_replacement(plan: Plan, target: Target) -> str:
    """Return why replacing a member could fail on a correct system, or ""."""
    if plan.compose_files and get_container_membership(target) is None:
        return f"{target.name} cannot tell a copy's members of a change"
    if plan.compose_files and {"io_error", "io-error"} & set(plan.nemesis):
        return "a copy's nodes cannot be replaced while their system calls are traced"
    if any(len(shard.nodes) == 1 for shard in list_shards(target)):
        return "a shard has only one node"
    # An election passes over a member that lacks data. A quorum counts it at once.
    if not target.elections and type(target).in_sync is Target.in_sync:
        return f"{target.name} has no `in_sync`, so nothing shows when a new member has the data"
    return ""
