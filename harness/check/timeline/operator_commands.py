"""Lists the operator commands of a run: what was run where, and how it ended.

Each command counts separately: "promote the standby" has not been tested just because another command succeeded. The data comes from the
nemesis ops of the fault `command`, whose evidence has each node's exit code and output.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from splitbrain.harness.check.timeline.intervals import FaultInterval
from splitbrain.harness.core.events.faults import IdleLine

COMMAND = "command"


def list_commands(intervals: Sequence[FaultInterval]) -> list[dict[str, Any]]:
    """Return a dict for each command.

    Its keys are line (of the schedule, from 1), name, at_s, run, where, leaves, ok, why, and nodes (node -> exit code and output).
    """
    commands = []
    for interval in intervals:
        if interval.kind == COMMAND and isinstance(interval.value, Mapping):
            params, nodes = interval.value.get("params") or {}, interval.evidence.get("nodes") or {}
            commands.append(
                {
                    "line": int(interval.value.get("line", 0)) + 1,
                    "name": str(interval.value.get("name", "")),
                    "at_s": round(interval.start / 1e9, 1),
                    **{key: str(params.get(key, "")) for key in ("run", "where", "leaves")},
                    "ok": interval.in_place,
                    "why": interval.why,
                    "nodes": {node: {key: outcome.get(key) for key in ("code", "out", "err")} for node, outcome in nodes.items()},
                }
            )
    return commands


def explain_untested_commands(commands: Sequence[Mapping[str, Any]], idle_lines: Sequence[IdleLine]) -> Iterator[str]:
    """Yield a reason for each command that was not tested, because it never succeeded or never began.

    `commands` comes from `list_commands`.
    """
    succeeded_lines = {command["line"] for command in commands if command["ok"]}
    for command in {command["line"]: command for command in commands if command["line"] not in succeeded_lines}.values():
        yield f"{format_command_name(command)} did not succeed ({command['why'] or 'for an unknown reason'}): the run did not test it"
    never_tried = [idle for idle in idle_lines if idle.fault == COMMAND and not idle.skipped]
    yield from (f"{idle.says}: the run did not test it" for idle in never_tried)


def format_command_name(command: Mapping[str, Any]) -> str:
    """Name a command by its name, or else by its schedule line."""
    return f"the command {command['name']}" if command["name"] else f"the command of line {command['line']}"
