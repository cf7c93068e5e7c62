"""Lets a search take the target's workloads in turn, since each shows anomalies that the others hide."""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Iterable, Sequence

import msgspec

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.target import node_names
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import make_target


def list_other_workloads(plan: Plan) -> list[str]:
    """Return the target's workloads, except the plan's own, that fit its options and cluster."""
    fitting = []
    for name in make_target(plan).workloads:
        if name != plan.workload:
            with contextlib.suppress(UsageError):
                fitting.append(switch_workload(plan, name).workload)
    return fitting


def switch_workload(plan: Plan, name: str) -> Plan:
    """Return the plan with another of the target's workloads; "" means its own. Raise UsageError if that does not fit."""
    if name in ("", plan.workload):
        return plan
    # The name may come from the files of somebody else's search, and a workload's name can be that of a Python file.
    if name not in make_target(plan).workloads:
        raise UsageError(f"{name!r} is not one of the workloads of {plan.target}", way_out="start another search with --name NAME")
    switched = msgspec.structs.replace(plan, workload=name, workload_options={}, consistency="")
    setup = set_up(switched)  # fills in the target's options and promise for this workload
    if plan.max_loss:
        setup.make_workload(node_names(plan.nodes), "")  # refuses one that cannot count lost writes
    return setup.plan


def choose_workload(workloads: Sequence[str], earlier: Iterable[tuple[str, str]], strategy: str) -> str:
    """Return the workload whose turn it is. `earlier` has the workload and strategy of each run so far.

    Within a round, a strategy gets the workload that it had least, so that two alternating strategies do not keep one workload each.
    """
    pairs = Counter(earlier)
    totals = Counter(workload for workload, _ in pairs.elements())
    return min(workloads, key=lambda name: (totals[name], pairs[name, strategy]))
