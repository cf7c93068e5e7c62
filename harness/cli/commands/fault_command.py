"""`splitbrain fault KIND`: injects one fault into a running cluster for a given time, and heals it at the end or on Ctrl-C.

It offers the faults of a run, with the same proofs that they took effect, but needs no target. The parameters are those of `splitbrain list
faults`, validated as in a schedule. `manual_fault.py` does the work.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from splitbrain.harness.cli.options import check_seed, parse_duration_option, parse_json_options, split_list_option
from splitbrain.harness.core.errors import EXIT_INTERRUPTED, UsageError
from splitbrain.harness.core.nemesis.schedule import ScheduleCluster, ScheduleRequest
from splitbrain.harness.core.protocols.fault_backend import LINK_EFFECTS
from splitbrain.harness.core.settings.options import get_options
from splitbrain.harness.core.settings.registry import find, is_registered, list_registered
from splitbrain.harness.store.plan import Plan, check_attach

_FAILOVER_MULTIPLE = re.compile(r"\d\s*T\b")  # a duration in multiples of the failover time, such as "3T"


def fault_command(
    kind: str, plan: Plan, duration: str, nodes: Sequence[str], target: str, param_texts: Sequence[str], quiet: bool, as_json: bool
) -> int:
    """Inject the fault. Return 0 if it was verified and then healed, otherwise 2.

    The arguments after the plan are the values of --for, --nodes, --target (a node selector), -p, --quiet and --json.
    """
    from splitbrain.harness.cli.diagnostics.manual_fault import run_manual_fault
    from splitbrain.harness.cli.diagnostics.view import FaultView

    duration_s = parse_duration_option(duration)
    check_seed(plan.seed)
    line = _build_schedule_line(kind, target, parse_json_options(param_texts, "-p"))
    node_names = split_list_option(nodes)
    if node_names and target:
        raise UsageError("--nodes and --target cannot be combined", way_out="give one of them")
    _choose_cluster(plan, line)
    view = FaultView(text_only=quiet, silent=as_json)
    try:
        outcome = run_manual_fault(plan, line, node_names, duration_s, view)
    except KeyboardInterrupt:
        print("interrupted before the fault was injected", file=sys.stderr)
        return EXIT_INTERRUPTED
    view.show_result(outcome)
    if as_json:
        print(msgspec.json.encode(outcome, enc_hook=str).decode(), flush=True)
    return outcome.exit_code


def _choose_cluster(plan: Plan, line: Mapping[str, Any]) -> None:
    """Set the plan's cluster type. Raise UsageError if no cluster is given or it does not support the fault."""
    check_attach(plan)
    if plan.attach:
        plan.cluster = plan.attached_cluster
        return
    if not plan.ssh:
        options = "--compose PROJECT, --context NAME --namespace NAME, --label key=value, --containers a,b,c or --ssh-hosts h1,h2"
        raise UsageError("no cluster is given", way_out=f"use {options}; `splitbrain run` starts a cluster")
    from splitbrain.harness.clusters.ssh.hosts import parse_hosts, read_password

    read_password(plan.ssh_password)
    plan.cluster, plan.nodes = "ssh", len(parse_hosts(plan.ssh.hosts))
    effect = find("faults", str(line["fault"])).effect.partition(":")[0]
    if effect not in LINK_EFFECTS:
        message = f"{line['fault']} needs to know the system's processes on a host, which are unknown here"
        raise UsageError(message, way_out="on ssh hosts, use a network fault (partition, reset, ...), or `splitbrain run` with a target")


def _build_schedule_line(kind: str, target: str, params: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fault as a schedule line. Raise UsageError for an unknown kind or an invalid parameter."""
    if not is_registered("faults", kind) and not kind.partition(":")[0].endswith(".py"):
        raise UsageError(
            f"unknown fault {kind!r}", way_out=f"available: {', '.join(list_registered('faults'))}; see `splitbrain list faults`"
        )
    fault = find("faults", kind)
    for key, value in params.items():
        if key not in get_options(fault):
            known_params = ", ".join(get_options(fault)) or "none"
            raise UsageError(f"{kind} has no parameter {key!r}", way_out=f"available: {known_params}; see `splitbrain list faults`")
        if isinstance(value, str) and _FAILOVER_MULTIPLE.search(value):
            raise UsageError(f"-p {key}={value}: the failover time T is unknown without a target", way_out="use seconds, such as 5s")
    line = {"fault": fault.name, **({"target": target} if target else {}), **params}
    request = ScheduleRequest(failover_s=1.0, time_limit_s=1e6, lines=[{**line, "at": 0}])
    driver = find("schedules", "driver")(request, ScheduleCluster())  # rejects invalid values before any change
    if driver.cuts_clients:
        message = "this fault affects only the clients of a run, and `splitbrain fault` starts none"
        raise UsageError(message, way_out=f"splitbrain run TARGET --nemesis {fault.name}, or a schedule")
    return line
