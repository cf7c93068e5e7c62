"""Formats the commands that `look`, notes and refusals suggest. Each must behave as the run that it describes."""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from splitbrain.harness.core.decisions.behind import select_own_options
from splitbrain.harness.core.decisions.target_loading import format_target_options, load_target_class
from splitbrain.harness.core.secrets.masking import mask_option
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.core.settings.client_arguments import seal_client_command
from splitbrain.harness.run.planning.default_load import choose_loss_workload
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.run.preparation.survey import (
    ProjectReport,
    SystemReport,
)
from splitbrain.harness.store.plan import Plan

OPTIONS_FROM_PLAN = {"target", "option", "workload", "schedule", "nemesis", "time_limit", "max_outage", "max_latency", "max_loss"}
OPTIONS_FROM_PLAN |= {"compose", "profile", "without", "set_up", "env_file", "project_directory", "label", "containers", "service", "via"}
OPTIONS_FROM_PLAN |= {"context", "namespace", "agent_image", "agent_namespace", "apply", "read_as", "hosts"}


def list_project_options(plan: Plan) -> list[str]:
    """Return the options that select the plan's containers."""
    labels = [("--label", each) for each in plan.attach.labels]
    options = [*plan.compose_options.items(), *labels, ("--containers", ",".join(plan.containers)), ("--service", ",".join(plan.service))]
    return [word for option, value in [*_list_pod_options(plan).items(), *options] if value for word in (option, value)]


def _list_pod_options(plan: Plan) -> dict[str, str]:
    """Return the options that name the plan's namespace."""
    return {"--context": plan.context, "--namespace": plan.namespace}


def list_other_options(options: Mapping[str, Any], explicit: set[str]) -> list[str]:
    """Return the words of the options of `run` that the user typed and that `format_run_command` does not take from the plan."""
    words = ["--via", defaults.NO_VIA] if options.get("via") == defaults.NO_VIA else []  # a plan has no value for that
    for name, value in options.items():
        if name not in explicit - OPTIONS_FROM_PLAN or name.startswith("ssh_"):  # containers need no ssh options, and one is a secret
            continue
        flag = "-w" if name == "workload_option" else f"--{name.replace('_', '-')}"
        for each in value if isinstance(value, list | tuple) else [value]:
            if each is True:
                words.append(flag)
            elif flag == "--client":
                words += [flag, seal_client_command(each)]
            elif flag == "-w":  # some secrets are recognized only at the start of a value
                key, separator, text = each.partition("=")
                words += [flag, key + separator + mask_option(text)]
            else:
                words += [flag, mask_option(str(each))]
    return words


def suggest_plan(plan: Plan, system: SystemReport) -> Plan:
    """Return the plan with what suits a detected system in place of all that it leaves open. The gate leaves out what it must."""
    options = dict(plan.target_options)
    if system.failover_s is not None:
        options.setdefault("T", system.failover_s)
    workload = plan.workload or choose_loss_workload(plan, system.workloads) or system.workload
    nemesis = plan.nemesis if plan.nemesis or plan.schedule else ["default"]
    return msgspec.structs.replace(plan, target=system.target, target_options=options, workload=workload, nemesis=nemesis)


def narrow_selection(plan: Plan, system: SystemReport, project: ProjectReport) -> Plan:
    """Return the plan with only this system's containers, if its target would also select another system of the project."""
    if sum(other.target == system.target for other in project.systems) < 2:
        return plan
    if plan.compose or plan.compose_files or plan.namespace:
        services = [*(row.service for row in system.nodes), *(entry.service for entry in system.entry_points)]
        return msgspec.structs.replace(plan, service=list(dict.fromkeys(services)))
    proxies = [name for entry in system.entry_points for name in entry.containers]
    return msgspec.structs.replace(plan, label="", containers=[*(row.name for row in system.nodes), *proxies])


def format_draft_command(plan: Plan) -> str:
    """Return the command that drafts scenarios for the project's application."""
    name = re.sub(r"[^\w-]", "", plan.compose or plan.namespace).lstrip("-") or "scenarios"
    return format_look_command(plan, "--write", f"{name}.toml")


def format_look_command(plan: Plan, *options: str) -> str:
    """Return the `look` command for the plan's containers. It shows the unchanged project, since only `run` has --apply."""
    unchanged = msgspec.structs.replace(plan, apply="")
    offline = ["--offline"] if plan.offline else []
    return shlex.join(["splitbrain", "look", *list_project_options(unchanged), *offline, *options])


def format_run_command(plan: Plan, system: SystemReport, other_options: Sequence[str] = ()) -> str:
    """Return the `splitbrain run` command that tests this system, with only the options it declares and no secrets."""
    completed = suggest_plan(plan, system)
    parts = ["splitbrain", "run", system.target, *_list_plan_options(completed), *_list_target_options(completed, [system])]
    if not completed.is_measured_in_episodes and not completed.may_end_with_schedule:
        parts += ["--time-limit", f"{completed.time_limit:g}"]
    return shlex.join([*parts, *other_options])


def format_assessment_command(plan: Plan, systems: Sequence[SystemReport]) -> str:
    """Return the plain command that assesses these systems, which must be all that a run detects in the plan's containers."""
    return shlex.join(["splitbrain", "run", *_list_plan_options(plan), *_list_target_options(plan, systems)])


def format_named_assessment_command(plan: Plan, system: SystemReport, other_options: Sequence[str] = ()) -> str:
    """Return the command that assesses only this system."""
    parts = ["splitbrain", "run", system.target, *_list_plan_options(plan), *_list_target_options(plan, [system])]
    return shlex.join([*parts, *other_options])


def format_file_command(file: str, request: Request) -> str:
    """Return the request's command with a system file as its target."""
    plan = request.plan
    words = ["splitbrain", "run", file, *_list_plan_options(plan)]
    if "nemesis" in request.explicit and not plan.nemesis:
        words += ["--nemesis", defaults.NO_FAULTS]
    if "time_limit" in request.explicit:
        words += ["--time-limit", f"{plan.time_limit:g}"]
    return shlex.join([*words, *request.other_options])


def _list_plan_options(plan: Plan) -> list[str]:
    """Return the words for the plan's containers, load, limits and faults."""
    options = {
        **_list_pod_options(plan),
        "--agent-image": plan.agent_image,
        "--agent-namespace": plan.agent_namespace,
        **plan.compose_options,
        "--label": plan.label,
        "--containers": plan.containers,
        "--via": plan.via,
        "--workload": plan.workload,
        "--max-outage": plan.max_outage,
        "--max-latency": plan.max_latency,
        "--max-loss": plan.max_loss,
    }
    words: list[str] = []
    for option, value in {**options, "--schedule": plan.schedule, "--nemesis": plan.nemesis_words}.items():
        # These two options take a comma-separated list. Other lists, such as labels, repeat their option.
        for each in [",".join(value)] if option in ("--containers", "--nemesis") else [value] if isinstance(value, str) else value:
            words += [option, each] if each else []
    if plan.service:
        words += ["--service", ",".join(plan.service)]
    return words


def _list_target_options(plan: Plan, systems: Sequence[SystemReport]) -> list[str]:
    """Return the words for each -o that one of the systems takes, without secrets."""
    settings: list[str] = []
    for system in systems:
        settings += format_target_options(load_target_class(system.target), plan.target_options)[1::2]  # the words after each -o
        own_options = select_own_options(system.target, plan.target_options)
        settings += [f"{name}={mask_option(value)}" for name, value in plan.target_options.items() if name not in own_options]
    return [word for setting in dict.fromkeys(settings) for word in ("-o", setting)]


def format_risky_command(plan: Plan, system: SystemReport, kinds: Sequence[str]) -> str:
    """Return the command that injects these faults even though they could destroy existing data."""
    return format_run_command(msgspec.structs.replace(plan, nemesis=list(kinds), schedule=""), system)
