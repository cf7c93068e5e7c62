"""Decides what the default faults add to a load: removes, appends, and reads before a new primary's first write.

The plan records the decision as its `load_style`, so that a replay of the recorded schedule has the same load.
"""

from __future__ import annotations

import inspect
from collections.abc import Mapping, Sequence
from typing import Any

from msgspec.structs import replace

from splitbrain.harness.core.protocols.capabilities import RemovableSet, Transactions, missing, own_name
from splitbrain.harness.core.protocols.promise import TRANSACTIONS
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.protocols.workload import Workload
from splitbrain.harness.core.records.row_events import ROW_LOAD
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.toml_file import load_toml


def settle_load_style(plan: Plan) -> Plan:
    """Return the plan with the extended load if it has the default faults, unless it has a style. A row's style ends with its faults."""
    if plan.load_style == ROW_LOAD and not plan.failure and not plan.schedule:
        plan = replace(plan, load_style="")
    if not plan.load_style and "default" in plan.nemesis and not plan.schedule and not plan.failure:
        return replace(plan, load_style="extended")
    return plan


def accepts_loss(plan: Plan) -> bool:
    """Return whether the plan, or a line of its schedule, accepts a loss of writes."""
    if plan.max_loss or not plan.schedule:
        return bool(plan.max_loss)
    try:
        lines = load_toml(find("schedules", "named")(plan.schedule)).get("line", [])
        return any("max_loss" in line or "max-loss" in line for line in lines)
    except (OSError, ValueError, TypeError):  # reading the schedule reports that
        return False


def choose_loss_workload(plan: Plan, workloads: Sequence[str]) -> str:
    """Return the first of a target's workloads that shows every lost write; "" if there is none, or no loss is accepted."""
    return find_loss_workload(workloads) if accepts_loss(plan) else ""


def find_loss_workload(workloads: Sequence[str]) -> str:
    """Return the first of these workloads that shows every lost write, or ""."""
    return next((name for name in workloads if name in ("set", "write-once")), "")


def imply_set_options(plan: Plan, is_sweep: bool) -> Mapping[str, Any]:
    """Return the options that keep readers out of a set load with removes, if it must stay as it was."""
    # A stored crash names a call of its sweep's load.
    must_stay = plan.load_style == "legacy" or is_sweep or bool(plan.crash)
    try:
        has_removes = bool(float(plan.workload_options.get("removes", 0)))
    except (TypeError, ValueError):  # reading the options reports that
        return {}
    return {"readers": False} if plan.workload == "set" and must_stay and has_removes else {}


def may_add_removes(plan: Plan, target: Target) -> bool:
    """Return whether a set load may remove elements without being asked to."""
    if plan.load_style != "extended" or plan.workload != "set" or "removes" in plan.workload_options:
        return False
    if plan.max_loss:  # a lost remove is not counted as a lost write
        return False
    if plan.is_borrowed:  # its owner has agreed only to the writes that the target lists
        return False
    client = target.client_class()
    if own_name(client, RemovableSet, "remove") != "remove":  # the load's clients get only the names of the capability Set
        return False
    remove: Any = getattr(client, "remove", None)
    try:
        inspect.signature(remove).bind("self", "name", "element", ext=None)
    except (TypeError, ValueError):  # there is none, or it only has that name
        return False
    return not _has_replaced_only_add(client)


def should_add_appends(plan: Plan, target: Target) -> bool:
    """Return whether a register load is to keep some keys as lists without being asked to. A replay has the option of its run."""
    if plan.load_style != "extended" or plan.schedule or plan.workload != "register" or "appends" in plan.workload_options:
        return False
    if plan.is_borrowed or plan.via:  # its owner has agreed only to the writes that the target lists; a proxy may route them otherwise
        return False
    # A target that prefers another workload may create only the tables of the planned one.
    if "list-append" not in target.workloads or target.workloads[0] != "register" or missing(target.client_class(), Transactions):
        return False
    promise = target.promise("list-append") or target.promise(TRANSACTIONS)
    return promise is not None and promise.model == "strict-serializable" and not promise.waived


def _has_replaced_only_add(client: type) -> bool:
    """Return whether a user's subclass has its own `add`, whose elements the inherited `remove` may not find."""
    add = own_name(client, RemovableSet, "add")
    for cls in client.__mro__:
        if "remove" in vars(cls):
            return False
        if add in vars(cls) and not cls.__module__.startswith("splitbrain.targets."):
            return True
    return False


def should_read_first(plan: Plan, workload: Workload) -> bool:
    """Return whether writes are held after some outages. A limit on outages needs the most exact measurement, and so every write."""
    has_readers = isinstance(workload, Workload) and workload.has_readers
    return has_readers and plan.load_style == "extended" and not plan.max_outage and not plan.max_latency
