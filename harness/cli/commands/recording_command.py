"""`splitbrain run --compose compose.yaml -- COMMAND` and `--record`: the part of `run` that records requests and tests them."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import ExitStack
from functools import partial
from typing import Any

from splitbrain.harness.cli.commands.scenario_command import OPTIONS, plan_application_run
from splitbrain.harness.cli.options import split_list_option
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.experiments.single_run import Run
from splitbrain.harness.run.preparation.copies import provide_copy

OWN_OPTIONS = {"record", "accept", "restore", "allow", "scope", "shard"}
POD_OPTIONS = {"context", "namespace", "agent_image", "agent_namespace"}
APPLICABLE_OPTIONS = (OPTIONS | OWN_OPTIONS) - POD_OPTIONS - {"target"}
USAGE = "splitbrain run --compose compose.yaml -- pytest tests/e2e, or --record to use a browser"


def is_recording(options: Mapping[str, Any], explicit: set[str]) -> bool:
    """Return True if requests are to be recorded. Raise UsageError for an option of such a run in another one."""
    if options.get("record") or options.get("command") is not None:
        return True
    if unused := sorted(explicit & OWN_OPTIONS - {"accept"}):
        raise UsageError(f"--{unused[0].replace('_', '-')} applies only to recorded requests", way_out=USAGE)
    return False


def build_recorded_run(options: Mapping[str, Any], explicit: set[str], resources: ExitStack) -> Run:
    """Return the run that the options ask for. Its copy lasts as long as `resources`. Raise UsageError for options that do not fit."""
    from splitbrain.harness.apps.recording.accepted import load_accepted
    from splitbrain.harness.apps.recording.command import check_command
    from splitbrain.harness.apps.recording.on_copy import refuse_running_original
    from splitbrain.harness.apps.recording.planning import check_selection
    from splitbrain.harness.apps.recording.runs import RecordedRun, Wishes, suggest_recording_on_copy
    from splitbrain.harness.apps.scenarios.campaign import Settings
    from splitbrain.harness.apps.scenarios.runs import confirm_running_application

    command = options.get("command")
    if options["target"] or options["urls"]:
        raise UsageError("a run that records requests takes no target or file", way_out=USAGE)
    if command is not None and (options["record"] or not command):
        raise UsageError("--record cannot be combined with a command" if command else "no command follows `--`", way_out=USAGE)
    if explicit & POD_OPTIONS:
        raise UsageError("requests are recorded only in Docker containers, whose data can be restored", way_out=USAGE)
    if unused := sorted(explicit - APPLICABLE_OPTIONS - {"target"}):
        raise UsageError(f"--{unused[0].replace('_', '-')} does not apply to recorded requests", way_out="leave it out")
    check_selection(options["scope"], options["shard"], options["trial"])
    plan, limit_s = plan_application_run("recording", options, explicit)
    if not plan.attach:
        raise UsageError("recording needs an application", way_out=USAGE)
    if plan.compose_files and options["allow"]:
        hint = "put a mock of it into the project, or record the running project: --compose PROJECT"
        raise UsageError("--allow does not apply to a copy, which reaches no outside host", way_out=hint)
    if command:
        check_command(command)
    suite, accept = load_accepted(options["accept"], split_list_option(options["allow"]))
    wishes = Wishes(command or [], options["trial"], accept, options["restore"], options["yes"])
    if plan.compose_files:
        refuse_running_original(plan.copy_source)
    suggest_copy = partial(suggest_recording_on_copy, plan, wishes.command)
    # The run itself asks about the data.
    confirm_running_application(
        suite, plan, suggest_copy, accepts_real_effects=options["yes_outside"], allow_faults=options["allow_faults"]
    )
    plan = resources.enter_context(provide_copy(plan, is_application=True))
    settings = Settings(limit_s, "", options["exhaustive"], options["scope"], options["shard"])
    return RecordedRun(suite, plan, settings, bool(options["quiet"] or options["json"]), wishes)
