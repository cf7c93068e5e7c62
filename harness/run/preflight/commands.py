"""Lists the commands in a run's schedule (its lines with the fault `command`) before anything starts.

No heal undoes a command, so the user must see it first. A stored run may come from anyone, so its commands need explicit consent.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping
from typing import Any

from splitbrain.harness.clusters.backends.damaged_files import escape_file_name
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.secrets.masking import MASK_IN_COMMAND, mask, mask_command
from splitbrain.harness.run.planning.setup import Setup


def announce_commands(setup: Setup, allowed: bool) -> None:
    """Print the commands that the run will execute. Raise UsageError if they are not allowed or were stored with a masked password."""
    commands: list[Mapping[str, Any]] = []
    for driver in setup.list_possible_schedules() if setup.plan.schedule else ():
        commands += [command for command in driver.commands if command not in commands]
    if not commands:
        return
    listing = "\n".join(line for command in commands for line in _describe_command(command))
    print(f"the schedule runs commands, and nothing undoes them:\n{listing}", file=sys.stderr, flush=True)
    if any(MASK_IN_COMMAND in command["run"] for command in commands):
        message = f"a command of {setup.plan.schedule} was stored without its password"
        raise UsageError(message, "nothing was started", "give the original schedule: --schedule FILE")
    if not allowed:
        message = "the schedule of a replay may be someone else's, so its commands are not run"
        raise UsageError(message, "nothing was started", "read them; if you trust them, add --allow-commands")


def _describe_command(command: Mapping[str, Any]) -> Iterator[str]:
    """Yield lines that describe a command, where it runs, and what it leaves behind."""
    name_suffix = f" ({command['name']})" if command["name"] else ""
    where = "in" if command["where"] == "node" else "on this machine, for"
    yield f"  line {command['line']}{name_suffix}, {where} {escape_file_name(command['target'])}: {_to_one_line(command['run'])}"
    yield f"    leaves: {_to_one_line(command['leaves']) or 'not specified (leaves = ...)'}"
    if mask_command(command["run"]) != command["run"]:
        yield "    it contains a password, so a replay needs this file; read the password from a file or the environment instead"


def _to_one_line(text: str) -> str:
    return escape_file_name(mask("; ".join(line.strip() for line in text.strip().splitlines())))
