"""Measures the failover time T: the time from isolating the primary until another node acknowledges a write.

Fault durations depend on T, and a target's declared value was measured on another machine with other options. The measurement is an
ordinary run with the built-in schedule `failover`. The result is saved per target, cluster and options, and later plans get it as their
option T.
"""

from __future__ import annotations

import math
import tempfile
from collections.abc import Iterable, Mapping
from typing import Any

from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.util.command_record import get_temporary_prefix
from splitbrain.harness.store.plan import Plan

SCHEDULE, FAILOVER_COUNT = "failover", 3


def find_failover_times(ops: Iterable[Op]) -> list[float]:
    """Return the seconds from each partition of a primary until another node acknowledged a write that was invoked after it."""
    failover_times: list[float] = []
    invocations: dict[int | str, Op] = {}
    partition: Op | None = None
    for op in ops:
        if not op.is_client:
            if op.type == OK and op.f == "partition":
                partition = op
            elif op.type == INVOKE and op.f == "heal":
                partition = None
        elif op.type == INVOKE:
            invocations[op.process] = op
        else:
            call = invocations.pop(op.process, None)
            if (
                call
                and partition
                and op.type == OK
                and call.time >= partition.time
                and op.node not in partition.value["nodes"]
                and _is_write(op)
            ):
                failover_times.append((op.time - partition.time) / 1e9)
                partition = None
    return failover_times


def _is_write(op: Op) -> bool:
    return any(mop[0] != "r" for mop in op.value) if op.f == "txn" else op.f != "read"


def measure_failovers(target: str, cluster: str, options: Mapping[str, Any], declared_s: float) -> list[float]:
    """Isolate the target's primary several times and return the seconds of each failover. Raise SetupError if none occurred."""
    from splitbrain.harness.experiments.single_run import run_plan
    from splitbrain.harness.history.read import read_history

    with tempfile.TemporaryDirectory(prefix=get_temporary_prefix()) as store:
        plan = Plan(target, cluster=cluster, target_options=dict(options), schedule=SCHEDULE, seed=1, healthy=3.0, store=store)
        plan.time_limit = math.ceil(FAILOVER_COUNT * 10 * declared_s)
        run_end = run_plan(plan, quiet=True)
        if run_end.results is None:
            raise SetupError("the measuring run did not complete", "T is unchanged", f"`splitbrain run {target}` shows the cause")
        ops = read_history(run_end.folder).ops
    if failover_times := find_failover_times(ops):
        return failover_times
    why = next((op.error for op in ops if op.f == "partition" and op.error), "no write succeeded while its primary was isolated")
    raise SetupError(
        f"no failover of {target} was seen: {why}", f"T stays {declared_s:g} s", "set the failover time yourself, such as -o T=2"
    )
