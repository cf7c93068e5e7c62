"""`splitbrain run FILE.toml --compose compose.yaml`: the part of `run` for a file of application scenarios."""

from __future__ import annotations

import math
import shlex
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

from splitbrain.harness.apps.scenarios.scenario import Suite
from splitbrain.harness.cli.option_groups import ProjectOptions
from splitbrain.harness.cli.plan_fields import apply_options
from splitbrain.harness.cli.system_files import is_system_file
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.experiments.single_run import Run
from splitbrain.harness.run.preparation.copies import provide_copy
from splitbrain.harness.run.preparation.project_files import settle_project_files
from splitbrain.harness.run.preparation.real_effects import suggest_copy
from splitbrain.harness.store.kinds import SCENARIO_RUN, identify_run
from splitbrain.harness.store.plan import Plan, check_attach, is_recorded, locate_compose_files, read_plan
from splitbrain.harness.store.results import Results

COPY_OPTIONS = set(ProjectOptions.__struct_fields__) - {"compose"}
OPTIONS = {
    *COPY_OPTIONS,
    "target",
    "compose",
    "label",
    "containers",
    "context",
    "namespace",
    "service",
    "agent_image",
    "agent_namespace",
    "trial",
    "exhaustive",
    "yes",
    "yes_outside",
    "allow_faults",
    "time_limit",
    "store",
    "offline",
    "quiet",
    "details",
    "json",
    "junit",
    "no_html",
}
REPEAT_OPTIONS = {"target", "repeat", "yes", "yes_outside", "allow_faults", "store", "quiet", "json", "no_html"}


def find_suite(options: Mapping[str, Any], explicit: set[str]) -> Suite | None:
    """Return the scenarios if the target is a scenario file, or else None. Raise UsageError for options that do not fit."""
    target = str(options["target"])
    if target and identify_run(Path(target).parent if Path(target).name == "plan.toml" else Path(target)) is SCENARIO_RUN:
        # The folder may be somebody else's, and its scenarios could read this user's environment or allow outside hosts.
        raise UsageError(
            f"{target} is a run of scenarios, which is repeated from their file", way_out="splitbrain run FILE.toml --compose compose.yaml"
        )
    if target.lower().endswith(".toml") and not is_system_file(target):
        from splitbrain.harness.apps.scenarios.file import is_scenario_file, load_suite

        if is_scenario_file(target):
            if unused := sorted(explicit - OPTIONS):
                hint = "leave it out: the scenarios are the workload, and every fault is tried at every message"
                raise UsageError(f"--{unused[0].replace('_', '-')} does not apply to the scenario file {target}", way_out=hint)
            return load_suite(Path(target))
    if options.get("trial"):
        raise UsageError("--trial needs a scenario file", way_out="splitbrain run FILE.toml --compose compose.yaml --trial NAME")
    if options.get("exhaustive"):
        raise UsageError("--exhaustive needs a scenario file", way_out="splitbrain run FILE.toml --compose compose.yaml --exhaustive")
    return None


def build_scenario_run(suite: Suite, options: Mapping[str, Any], explicit: set[str], resources: ExitStack) -> Run:
    """Return the run that the options ask for."""
    from splitbrain.harness.apps.scenarios.campaign import Settings
    from splitbrain.harness.apps.scenarios.runs import ScenarioRun

    plan, limit_s = plan_application_run(suite.source, options, explicit)
    _confirm(suite, plan, options, options["trial"])
    plan = resources.enter_context(provide_copy(plan, is_application=True))
    return ScenarioRun(suite, plan, Settings(limit_s, options["trial"], options["exhaustive"]), bool(options["quiet"] or options["json"]))


def _confirm(suite: Suite, plan: Plan, options: Mapping[str, Any], trial: str) -> None:
    from splitbrain.harness.apps.scenarios.runs import confirm_running_application

    hint = partial(suggest_copy, plan, ["--trial", trial] if trial else [])
    confirm_running_application(
        suite, plan, hint, accepts_real_effects=options["yes_outside"], allow_faults=options["allow_faults"], is_confirmed=options["yes"]
    )


def plan_application_run(target: str, options: Mapping[str, Any], explicit: set[str]) -> tuple[Plan, float | None]:
    """Return the plan that selects the application, and the time limit if one was given."""
    limit_s = options["time_limit"] if "time_limit" in explicit else None
    if limit_s is not None and not (math.isfinite(limit_s) and limit_s >= 1):
        raise UsageError(f"--time-limit {limit_s} is not a number from 1 up", way_out="leave it out, and every fault is tried")
    plan = Plan(target)
    apply_options(plan, options, only=OPTIONS - {"target", "time_limit"})
    plan.cluster = plan.attached_cluster
    locate_compose_files(plan)
    check_attach(plan)
    settle_project_files(plan)
    return plan, limit_s


def build_trial_repeat(
    folder: Path, results: Results, options: Mapping[str, Any], explicit: set[str]
) -> tuple[Plan, Callable[[Plan], Run]]:
    """Return the plan of the user's own stored run, and a function that makes a run of its first finding's trial, from today's file."""
    from splitbrain.harness.apps.report.facts import read_finding
    from splitbrain.harness.apps.scenarios.campaign import Settings
    from splitbrain.harness.apps.scenarios.file import load_suite
    from splitbrain.harness.apps.scenarios.runs import ScenarioRun

    if unused := sorted(explicit - REPEAT_OPTIONS):
        raise UsageError(f"--{unused[0].replace('_', '-')} does not apply to a repeat of scenarios", way_out="leave it out")
    hint = f"`splitbrain show {shlex.quote(str(folder))}` has the command that replays each finding once"
    if not is_recorded(folder / "plan.toml"):  # its plan could name any file and any project
        raise UsageError(f"{folder} is not known to be yours, so its scenarios are not repeated", way_out=hint)
    plan, trial = read_plan(folder / "plan.toml", of_run=True), next((read_finding(each).trial for each in results.anomalies), None)
    if trial is None or not plan.target.lower().endswith(".toml"):
        raise UsageError(f"{folder} has no trial from a scenario file to repeat", way_out=hint)
    plan.store = options["store"]
    suite, settings = load_suite(Path(plan.target)), Settings(only=trial.name if trial.injections else trial.scenario)
    _confirm(suite, plan, options, settings.only)
    return plan, lambda attached: ScenarioRun(suite, attached, settings, quiet=True)
