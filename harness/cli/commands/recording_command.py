"""`splitbrain run --compose PROJECT -- COMMAND` and `--record`: the part of `run` that records requests and tests them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from splitbrain.harness.cli.commands.scenario_command import COPY_OPTIONS, OPTIONS, plan_application_run
from splitbrain.harness.cli.options import split_list_option
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.experiments.single_run import Run

OWN_OPTIONS = {"record", "accept", "restore", "allow", "yes_outside", "scope", "shard"}
POD_OPTIONS = {"context", "namespace", "agent_image", "agent_namespace"}
APPLICABLE_OPTIONS = (OPTIONS | OWN_OPTIONS | {"yes"}) - POD_OPTIONS - COPY_OPTIONS - {"target"}
USAGE = "splitbrain run --compose PROJECT -- pytest tests/e2e, or --record to use a browser"


def is_recording(options: Mapping[str, Any], explicit: set[str]) -> bool:
    """Return True if requests are to be recorded. Raise UsageError for an option of such a run in another one."""
    if options.get("record") or options.get("command") is not None:
        return True
    if unused := sorted(explicit & OWN_OPTIONS - {"accept"}):
        raise UsageError(f"--{unused[0].replace('_', '-')} applies only to recorded requests", way_out=USAGE)
    return False


def build_recorded_run(options: Mapping[str, Any], explicit: set[str]) -> Run:
    """Return the run that the options ask for. Raise UsageError for options that do not fit."""
    from splitbrain.harness.recording.accepted import load_accepted
    from splitbrain.harness.recording.command import check_command
    from splitbrain.harness.recording.planning import check_selection
    from splitbrain.harness.recording.runs import RecordedRun, Wishes
    from splitbrain.harness.scenarios.campaign import Settings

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
    if plan.compose_files:
        problem = "recording needs a running project: a copy publishes no ports, so your requests would reach the original"
        raise UsageError(problem, way_out=f"start it with `docker compose up -d`, then: {USAGE}")
    if not plan.attach:
        raise UsageError("recording needs a running application", way_out=USAGE)
    if command:
        check_command(command)
    suite, accept = load_accepted(options["accept"], split_list_option(options["allow"]))
    wishes = Wishes(command or [], options["trial"], accept, options["restore"], options["yes"], options["yes_outside"])
    settings = Settings(limit_s, "", options["exhaustive"], options["scope"], options["shard"])
    return RecordedRun(suite, plan, settings, bool(options["quiet"] or options["json"]), wishes)
