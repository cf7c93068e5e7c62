"""Decides how a row of an assessment reads, and whether the system promises that those reads are current.

Where the load has readers of its own, its checker judges them. Otherwise *side readers* run beside it (clients/side_readers.py).
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

from splitbrain.harness.core.decisions.followers import is_built_in
from splitbrain.harness.core.protocols.promise import OBJECTS, Promise, select_promise
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.protocols.workload import Workload
from splitbrain.harness.core.records.row_events import ROW_LOAD
from splitbrain.harness.core.util.proxies import CACHING_PROXIES, DATABASE_PROXIES
from splitbrain.harness.store.plan import Plan

SET = "set"
SET_MODULE = "splitbrain.workloads.set"  # a subclass may have other operations


def imply_row_options(plan: Plan, target: Target) -> Mapping[str, Any]:
    """Return the options that keep readers out of a row's load if the target's options have given up current reads.

    Other runs report such reads as invalid, to show what the options cost. A row only measures them.
    """
    if plan.load_style != ROW_LOAD or plan.workload != SET or plan.consistency:
        return {}
    promise = _find_promise(target)
    return {"readers": False} if promise is not None and promise.waived else {}


def needs_side_readers(plan: Plan, target: Target, workload: Workload) -> bool:
    """Return whether a run is a row whose load does not read, and whose sets can be read without disturbing it."""
    if plan.load_style != ROW_LOAD or type(workload).__module__ != SET_MODULE:
        return False
    if workload.has_readers or workload.context.options.get("reads"):
        return False
    if not plan.admission.has_room_for_readers:
        return False
    if target.passive_reads:
        return True
    # A built-in target declines readers if a read writes a marker or takes messages. In other systems, a read may repair a defect.
    return is_built_in(target) and target.workload_options.get(SET, {}).get("readers") is not False


def promises_current_reads(plan: Plan, target: Target, data_nodes: int, proxies: Collection[str] = ()) -> bool:
    """Return whether the system promises that a read has every acknowledged write, whatever fails.

    `proxies` are the programs on the way of --via.
    """
    promise = _find_promise(target)
    if promise is None or promise.waived or promise.model != Workload.model:
        return False
    is_plain_way = data_nodes == 1 and bool(proxies) and (DATABASE_PROXIES - CACHING_PROXIES).issuperset(proxies)
    if plan.via and not is_plain_way:  # a proxy may answer from a cache, or from a replica
        return False
    return data_nodes == 1 or not promise.ends_at_failover


def _find_promise(target: Target) -> Promise | None:
    """Return the promise about reads of a set. Options that give up durability do not change that."""
    promises = [promise for promise in target.promises if not promise.loses_writes]
    return select_promise(promises, target.settings(), SET) or select_promise(promises, target.settings(), OBJECTS)
