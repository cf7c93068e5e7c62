"""Keeps requests from a running application, unless the user accepts what they may cause outside it.

A request can leave a mail or a payment behind in a worker's memory, in a queue or in a table, to be sent an hour later. No run can find all
of those, or block them once it has ended. A copy is thrown away with them.
"""

from __future__ import annotations

import contextlib
import os
import shlex
from collections.abc import Sequence
from typing import NamedTuple

from splitbrain.harness.clusters.survey.admission import is_agreed, print_notices
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.defaults import ALLOW_FAULTS
from splitbrain.harness.store.plan import Plan

OPTION = "--yes-outside"
NOTHING_SENT = "no request was sent"
PROBLEM = "testing a running application can send real mail or payments, and this was not confirmed"
CONSENT_HINT = f"if it can reach only mocks and sandboxes, add {OPTION}"


class Original(NamedTuple):
    """The running containers that a plan selects, and the options that select a copy of their project instead."""

    containers: list[str]
    copy_options: list[str]


def find_original(plan: Plan) -> Original:
    """Ask the Engine from which files the plan's containers were started. FILE stands for files that are not known."""
    from splitbrain.harness.clusters.docker.attached.attach import select_containers
    from splitbrain.harness.clusters.docker.compose.labelled_files import describe_origin
    from splitbrain.harness.clusters.docker.engine.engine import Engine

    with contextlib.closing(Engine()) as engine, engine.translate_errors("inspecting the containers"):
        names = [node.label for node in select_containers(engine, plan.attach).nodes]
        origin = describe_origin(engine.api.inspect_container(names[0])["Config"].get("Labels") or {})
    if not (files := origin.files):
        return Original(names, ["--compose", "FILE"])
    copy = Plan("", compose_files=files, named_path=files[0], env_file=origin.env_files, project_directory=origin.project_directory)
    options = copy.compose_options | {"--service": ",".join(plan.service)}
    return Original(names, [word for option in options.items() if option[1] for word in option])


def suggest_copy(plan: Plan, other_options: Sequence[str] = ()) -> str:
    """Return a hint with the command that runs the plan's target on a copy, or "" for pods, which have none."""
    if plan.namespace:
        return ""
    target = os.path.relpath(plan.target) if os.path.isabs(plan.target) else plan.target
    return f"test a disposable copy: `{shlex.join(['splitbrain', 'run', target, *find_original(plan).copy_options, *other_options])}`"


def ask_about_real_effects(risks: Sequence[str], copy_hint: str, faults: Sequence[str] = ()) -> None:
    """Print the risks of a run on a running application. Raise UsageError unless a user at a terminal accepts them, and these faults."""
    print_notices(["this is a running application, not a copy:", *(f"  {risk}" for risk in risks)])
    question, hint = "Accept that it may send real mail or payments", CONSENT_HINT
    if faults:
        question, hint = f"{question}, and inject {', '.join(faults)}", f"{hint} {ALLOW_FAULTS} {','.join(faults)}"
    if not is_agreed(f"{question}?"):
        raise UsageError(PROBLEM, NOTHING_SENT, "; or, ".join(filter(None, [copy_hint, hint])))
