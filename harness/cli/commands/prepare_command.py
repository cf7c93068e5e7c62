"""`splitbrain prepare`: downloads and builds what a target's recipe needs into the cluster's cache.

A test in progress must not depend on a registry, so `run` begins with the same step.
"""

from __future__ import annotations

import sys

from splitbrain.harness.core.decisions.primary_support import can_name_primary
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.target import get_failover_time


def prepare_command(target: str, cluster: str, options: list[str], kernels: bool, measure: bool = False) -> int:
    """Prepare a target for a cluster and optionally measure its failover time, or compile the checkers' kernels, or both."""
    if measure and not target:
        raise UsageError("--measure needs a target", way_out="splitbrain prepare etcd --measure")
    if not target and not kernels:
        raise UsageError(
            "nothing to prepare: no target and no --kernels",
            way_out="splitbrain prepare etcd --cluster docker, or splitbrain prepare --kernels",
        )
    if kernels:
        from splitbrain.harness.check.jobs.prepare_kernels import prepare_kernels

        prepare_kernels()
        print("the code for checking large histories is compiled")
    if target:
        from splitbrain.harness.cli.options import parse_key_values
        from splitbrain.harness.store.plan import Plan
        from splitbrain.harness.store.resolve import load_cluster_class, make_target

        plan = Plan(target=target, cluster=cluster, target_options=parse_key_values(options, "-o"))
        instance = make_target(plan)
        load_cluster_class(cluster).prepare(instance, False, lambda line: print(line, file=sys.stderr))
        print(f"{instance.name} is ready for --cluster {cluster}")
        if measure:
            from splitbrain.harness.experiments import failover
            from splitbrain.harness.run.preparation.measured_failover import save_failover_time

            if not can_name_primary(instance):
                way_out = "to change the fault durations, set the failover time in seconds on the run: -o T=2"
                raise UsageError(f"{instance.name} reports no primary, so there is no failover to measure", way_out=way_out)
            times = failover.measure_failovers(target, cluster, plan.target_options, get_failover_time(instance))
            failover_s = save_failover_time(instance.name, cluster, plan.target_options, times)
            durations = ", ".join(f"{seconds:.2f}" for seconds in times)
            print(
                f"failover time T = {failover_s:g} s (failovers took {durations} s; declared: {instance.failover_s:g} s); "
                "later runs use it unless you set -o T=SECONDS"
            )
    return 0
