"""Turns the options of a command into a plan that holds what the user said."""

from __future__ import annotations

import contextlib
import math
import os
import random
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from splitbrain.harness.check.jobs.case import MAX_NODES, Budget
from splitbrain.harness.cli.client_option import read_client_option, seal_client_arguments
from splitbrain.harness.cli.commands.scenario_command import COPY_OPTIONS
from splitbrain.harness.cli.commands.url_commands import complete_url_plan
from splitbrain.harness.cli.default_faults import separate_exclusions
from splitbrain.harness.cli.options import check_budget, check_seed
from splitbrain.harness.cli.plan_fields import apply_options
from splitbrain.harness.cli.replay import Replay
from splitbrain.harness.cli.system_files import apply_file_defaults, check_origin, is_plan_file, is_system_file
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.core.settings.compose_option import split_compose_files
from splitbrain.harness.core.settings.durations import check_limits
from splitbrain.harness.core.settings.registry import check_consistency, find
from splitbrain.harness.run.preparation.project_files import settle_project_files
from splitbrain.harness.store.plan import STORED_FIELDS, Plan, check_attach, locate_files
from splitbrain.harness.store.toml_file import load_toml


def plan_from_options(options: Mapping[str, Any], explicit: set[str]) -> Plan:
    """Build the plan from the options, or from a plan file overridden by the explicit options."""
    target = str(options["target"])
    replay = Replay(Path(target), of_run="folder" in explicit) if is_plan_file(target) else None
    if replay is not None:
        plan, to_apply = replay.plan, explicit - {"target", "folder"}
    else:
        plan, to_apply = Plan(target=target), set(options) - {"target"}
    apply_options(plan, options, only=to_apply)
    if "apply" in explicit and not plan.apply:  # an unset variable must not test the unchanged project
        raise UsageError("--apply is empty", way_out="give a Compose override: --apply fix.yaml")
    if plan.attach:
        _refuse_empty_faults(plan, explicit, is_replay=replay is not None)
    if replay is not None and not replay.names_nemesis and _leaves_faults_open(plan):
        plan.nemesis = ["default"]
    if replay is not None and to_apply & {"nemesis", "schedule"} == {"schedule"}:
        plan.nemesis = []  # a replay replaces the plan's random faults
    elif replay is not None and to_apply & {"nemesis", "schedule"} == {"nemesis"}:
        plan.schedule = ""
    if to_apply & {"nemesis", "schedule"}:  # a recorded schedule says itself which of its faults the user named
        plan.chosen_faults, plan.excluded_faults = [], []
    if "nemesis" in to_apply and plan.failure:  # the limits of an assessment's row suit no other faults
        plan.failure, plan.round_limit = "", defaults.ROUND_LIMIT
        plan.time_limit = plan.time_limit if "time_limit" in explicit else defaults.TIME_LIMIT
    if plan.nemesis == [defaults.NO_FAULTS] and not plan.urls:  # for those, an empty list means their default schedule
        plan.nemesis = []
    if plan.via == defaults.NO_VIA:
        plan.via = ""
    separate_exclusions(plan)
    if "time_limit" in explicit:
        plan.round_limit = 0.0
    if to_apply & {"context", "namespace"}:  # the user has named where to run, so it need not be where the stored run was
        plan.api_server, plan.namespace_uid = "" if "context" in to_apply else plan.api_server, ""
    plan.is_rate_given = "rate" in explicit or plan.rate > defaults.RATE
    if "final_wait" in explicit:
        plan.full_final_wait = True
    if options.get("client"):
        _use_client_program(plan, str(options["client"]))
    if replay is not None:
        replay.confirm(bool(options.get("allow_code")), bool(options.get("allow_commands")))
    if replay is not None and "compose" in to_apply and not split_compose_files(plan.compose):
        _drop_stored_copy(plan, to_apply)
    locate_files(plan)  # absolute paths, because the stored plan is used from other folders
    if is_system_file(target):
        check_origin(target, bool(options.get("allow_code")))
        apply_file_defaults(plan, explicit)
    plan = seal_client_arguments(plan)
    if plan.urls:
        complete_url_plan(plan, explicit, from_file=replay is not None)
    elif unused := sorted(explicit & {"max_connections", "max_traffic"}):
        raise UsageError(f"--{unused[0].replace('_', '-')} applies only to a run by URL", way_out="leave it out")
    elif plan.ssh_hosts and not plan.namespace:
        _use_ssh_hosts(plan, "nodes" in explicit or replay is not None)
    elif plan.cluster == "ssh":
        raise UsageError("--cluster ssh needs hosts", way_out="--ssh-hosts user@h1,h2,h3, or --ssh-hosts @FILE with one host per line")
    if not plan.seed:
        plan.seed = random.SystemRandom().randrange(1, 1 << 31)
    validate_plan(plan)
    settle_project_files(plan)
    return plan


def _drop_stored_copy(plan: Plan, given: set[str]) -> None:
    """Let the plan of a run on a copy attach to a running project instead. What the user has just given stays, to be refused."""
    for name in COPY_OPTIONS.intersection(STORED_FIELDS) - given:
        setattr(plan, name, getattr(Plan(""), name))


def _refuse_empty_faults(plan: Plan, explicit: set[str], is_replay: bool) -> None:
    """Raise UsageError if an unset variable or an empty file would let the user's system pass without any fault."""
    hint = f"name some faults, or write --nemesis {defaults.NO_FAULTS}"
    for name, value in {"nemesis": plan.nemesis, "schedule": plan.schedule}.items():
        if name in explicit and not value:
            raise UsageError(f"--{name} is empty", way_out=hint)
    if not is_replay and os.path.isfile(plan.schedule):
        with contextlib.suppress(OSError, ValueError):  # the run reports a mistake in the file
            tables = load_toml(Path(plan.schedule))
            if tables.get("line") == [] and tables.keys().isdisjoint({"mix", "episode", "record"}):
                raise UsageError(f"{plan.schedule} has no fault", way_out=hint)


def _leaves_faults_open(plan: Plan) -> bool:
    """Return whether a plan for the user's containers says nothing about its faults."""
    return bool(plan.attach) and not (plan.urls or plan.nemesis or plan.schedule or plan.steps or plan.crash)


def _use_client_program(plan: Plan, program: str) -> None:
    """Make the plan test an already running system through the user's client program."""
    if plan.target not in ("", "program"):
        raise UsageError(f"--client is for systems without a target, and {plan.target} has its own client", way_out="remove one of them")
    plan.target = "program"
    plan.target_options |= read_client_option(program)


def _use_ssh_hosts(plan: Plan, has_node_count: bool) -> None:
    """Configure the plan for ssh hosts: one node per host, unless the node count is given (`has_node_count`)."""
    from splitbrain.harness.clusters.ssh.hosts import parse_hosts, read_password

    read_password(plan.ssh_password)  # refuse a plain-text password before the plan is stored
    if plan.cluster == "local":
        plan.cluster = "ssh"
    elif plan.cluster != "ssh":
        raise UsageError(f"--cluster {plan.cluster} cannot be combined with --ssh-hosts", way_out="remove one of them")
    hosts = len(parse_hosts(plan.ssh_hosts))
    if not has_node_count:
        plan.nodes = hosts
    if plan.nodes > hosts:
        raise UsageError(f"{plan.nodes} nodes on {hosts} hosts: each node needs its own host", way_out="add hosts, or reduce --nodes")


def validate_plan(plan: Plan) -> None:
    """Raise UsageError for an out-of-range number or conflicting options. Choose the cluster if the plan attaches."""
    for name, minimum in (
        ("nodes", 1),
        ("rate", 0.1),
        ("time_limit", 1),
        ("round_limit", 0),
        ("healthy", 0),
        ("op_timeout", 0.01),
        ("interval", 0.1),
        ("final_wait", 0),
    ):
        value, option = getattr(plan, name), f"--{name.replace('_', '-')}"
        if not math.isfinite(value):
            raise UsageError(f"{option} {value} is not a valid number", way_out=f"give {option} as a number from {minimum} up")
        if value < minimum:
            raise UsageError(f"{option} {value} is too small", way_out=f"give at least {option} {minimum}")
    check_attach(plan)
    if plan.nodes > MAX_NODES and not plan.attach:
        raise UsageError(f"--nodes {plan.nodes} is too many", way_out=f"give at most --nodes {MAX_NODES}")
    check_seed(plan.seed)
    check_budget(Budget(plan.check_timeout, plan.check_memory_mb))
    if plan.nemesis and plan.schedule:
        raise UsageError("--nemesis and --schedule cannot be combined", way_out="give one of them")
    # These calls only validate: each raises UsageError for a bad value.
    plan.threads(plan.nodes)
    check_consistency(plan.consistency)
    check_limits(plan.limits)
    if plan.schedule:
        find("schedules", "named")(plan.schedule)
    if plan.attach and plan.cluster == "local":
        plan.cluster = plan.attached_cluster
