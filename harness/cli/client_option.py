"""Reads --client, which is a program or a command line, and seals the arguments of a client program in a plan."""

from __future__ import annotations

import os.path
import shlex
import shutil
from pathlib import Path

from msgspec.structs import replace

from splitbrain.harness.core.decisions.behind import may_be_application
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.client_arguments import ARGUMENTS, seal_arguments
from splitbrain.harness.core.settings.set_up_values import seal_set_up
from splitbrain.harness.store.plan import Plan


def read_client_option(text: str) -> dict[str, str]:
    """Return the options of the target `program`. Only a command with arguments, such as `python3 client.py`, is looked up on PATH."""
    try:
        words = [text] if os.path.exists(text) else shlex.split(text)
    except ValueError as error:
        raise UsageError("the client's command has a quote that is not closed", way_out="close it") from error
    if len(words) < 2:
        return {"client": os.path.abspath(text)}
    program, *arguments = words
    is_on_path = "/" not in program and not os.path.isfile(program) and shutil.which(program) is not None
    return {"client": program if is_on_path else os.path.abspath(program), ARGUMENTS: shlex.join(arguments)}


def seal_client_arguments(plan: Plan) -> Plan:
    """Return the plan with the values of its client and set-up sealed. A foreign plan must have had its consent, which shows them."""
    plan = replace(plan, set_up=seal_set_up(plan.set_up))
    arguments = plan.target_options.get(ARGUMENTS)
    if not arguments or not may_be_application(plan.target):
        return plan
    folder = Path(plan.target).parent  # that of a system file, or else the current one
    return replace(plan, target_options=plan.target_options | {ARGUMENTS: seal_arguments(str(arguments), folder)})
