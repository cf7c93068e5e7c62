"""What a run by URL does before it begins: it refuses what needs access to the servers, inspects them, and asks for confirmation."""

from __future__ import annotations

import asyncio
import math
from typing import Any

from splitbrain.harness.clusters.attached.lasting_data import can_remove_data
from splitbrain.harness.clusters.survey.admission import count_client_connections, describe_fewer_clients, fit_clients, print_notices
from splitbrain.harness.clusters.url.backend import MECHANISMS
from splitbrain.harness.clusters.url.session import confirm, confirm_writes, run_preflight
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.store.admission import Admission
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import check_fit

CONNECTIONS_PER_CLIENT = 2  # one to the primary, and one to its own node


def admit_run(setup: Setup, run_id: str, confirmed: bool) -> Setup:
    """Return the set-up with the clients and connections that the servers have room for. Raise SplitbrainError unless it may write."""
    plan, target = setup.plan, setup.target
    clients = plan.threads(len(target.run_facts.servers))
    if plan.max_connections < CONNECTIONS_PER_CLIENT * clients:
        message = f"{clients} clients need up to {CONNECTIONS_PER_CLIENT * clients} connections, but the cap is {plan.max_connections}"
        raise UsageError(message, way_out="lower --concurrency, or raise --max-connections")
    if not (math.isfinite(plan.max_traffic) and plan.max_traffic > 0):
        raise UsageError(f"--max-traffic {plan.max_traffic} is not a positive number", way_out="give megabytes, such as --max-traffic 200")
    _check_faults(setup.schedule(target.node_names(len(target.run_facts.servers))))
    survey = asyncio.run(run_preflight(target))
    check_fit(target, setup.workload, setup.options)  # the survey may have shown that this server lacks a capability
    if (fitted := fit_clients(survey, clients, plan.admission.may_reduce_clients)) != clients:
        setup = setup.revise(concurrency=str(fitted))
        print_notices([describe_fewer_clients(survey, clients, fitted)])
    admission = Admission(inspected=True, connections=count_client_connections(survey), warned=tuple(survey.warnings))
    setup = setup.revise(admission=admission)
    confirm_writes(target, run_id, confirmed, plan.keep_data, [f"its {fitted} clients use {_describe_caps(setup.plan)}"], survey)
    return setup


def admit_series(plan: Plan, target: Target, duration: str, confirmed: bool) -> None:
    """Ask once for all runs that repeat this plan. Raise SplitbrainError unless they may write to its URLs."""
    servers = ", ".join(server.label for server in target.run_facts.servers)
    fate = "then removes" if can_remove_data(target) else "keeps"
    intro = f"this repeats the run on {servers}, one run at a time, for up to {duration} and a few final runs; each writes and {fate}:"
    survey = asyncio.run(run_preflight(target))
    confirm(target, intro, [*target.list_writes("RUN_ID-"), f"each run uses {_describe_caps(plan)}"], confirmed, survey=survey)


def _describe_caps(plan: Plan) -> str:
    connections = min(plan.max_connections, plan.admission.connections * plan.nodes or plan.max_connections)
    return f"at most {plan.rate:g} operations per second, {connections} connections and {plan.max_traffic:g} MB of traffic"


def _check_faults(driver: Any) -> None:
    """Raise UsageError for a requested fault that needs more than a connection. A random mix leaves such faults out by itself."""
    if unfit := [kind for kind in driver.asked if kind not in driver.loose and driver.faults[kind].effect not in MECHANISMS]:
        hint = "use clients, reset, delay, or your own command in a schedule; other faults need containers or hosts, as with --compose"
        raise UsageError(f"the fault {unfit[0]} needs access to the servers, and a URL gives only a connection", way_out=hint)
    if in_node := [command for command in driver.commands if command["where"] == "node"]:
        message = f"the command of line {in_node[0]['line']} would run in a server, and a URL gives only a connection"
        raise UsageError(message, way_out='add where = "beside" to run it on this machine')
