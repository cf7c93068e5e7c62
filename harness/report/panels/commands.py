"""The commands panel: the exit code and output of each operator command in a schedule, from `coverage.commands` in the results.

Commands and their output are untrusted text, which must not move the cursor, end a code block or become a link.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from splitbrain.harness.check.timeline.operator_commands import format_command_name
from splitbrain.harness.clusters.backends.damaged_files import escape_file_name
from splitbrain.harness.core.util.command_output import find_last_message
from splitbrain.harness.core.util.node_labels import LAST_OUTPUT_MARKER
from splitbrain.harness.report.panel import Panel, RunData

MAX_LINE_CHARS = 200
MIN_REPEATS = 3  # a command that had one outcome this often is counted instead of listed


def panel(run: RunData) -> Iterable[Panel]:
    """Yield a summary line for each command, and a section with their output."""
    if commands := run.results.coverage.get("commands"):
        yield Panel(
            "Commands",
            list(summarize_commands(commands)),
            ["These commands are not undone:", *format_command_output(commands, run.results.names)],
        )


def summarize_commands(commands: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    """Yield a summary line for each command and node."""
    for command in commands:
        heading = f"{format_command_name(command)} at {command['at_s']:g} s"
        if not command["nodes"]:
            yield f"{heading} has no exit code: {escape_file_name(command['why'])[:MAX_LINE_CHARS]}"
        for node, outcome in command["nodes"].items():
            yield f"{heading}, {_format_location(command)} {node}: {_describe_outcome(outcome)}"


def condense_commands(commands: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    """Yield the same lines, but only one for all the runs of a command that had the same outcome each time."""
    groups: dict[str, list[Mapping[str, Any]]] = {}
    for command in commands:
        groups.setdefault(format_command_name(command), []).append(command)
    for name, runs in groups.items():
        outcomes = {_describe_outcome(each) for run in runs for each in run["nodes"].values()}
        if len(runs) >= MIN_REPEATS and len(outcomes) == 1 and all(run["nodes"] for run in runs):
            yield f"{name} {len(runs)} times, from {runs[0]['at_s']:g} to {runs[-1]['at_s']:g} s: {outcomes.pop()}"
        else:
            yield from summarize_commands(runs)


def format_command_output(commands: Sequence[Mapping[str, Any]], names: Mapping[str, str]) -> Iterator[str]:
    """Yield each command with its output, indented so that it cannot end the enclosing code block."""
    for command in commands:
        yield f"{command['at_s']:.1f} s  {format_command_name(command)}" + (
            f", lasting effect: {_to_one_line(command['leaves'])}" if command["leaves"] else ""
        )
        yield from (f"    $ {escape_file_name(line)}" for line in command["run"].strip().splitlines())
        if not command["nodes"]:
            yield f"    no exit code: {_to_one_line(command['why'])}"
        for node, outcome in command["nodes"].items():
            yield f"    {_format_location(command)} {names.get(node, node)}: exit code {outcome['code']}"
            for stream in ("out", "err"):
                yield from (f"      {stream}  {escape_file_name(line)}" for line in str(outcome[stream] or "").splitlines())


def _describe_outcome(outcome: Mapping[str, Any]) -> str:
    preferred_stream, other_stream = ("err", "out") if outcome["code"] else ("out", "err")
    last = _get_last_line(outcome[preferred_stream]) or _get_last_line(outcome[other_stream])
    return f"exit code {outcome['code']}" + (f"; {LAST_OUTPUT_MARKER}{last}" if last else "")


def _format_location(command: Mapping[str, Any]) -> str:
    return "beside" if command["where"] == "beside" else "in"


def _to_one_line(text: str) -> str:
    return escape_file_name(" ".join(text.split()))


def _get_last_line(text: Any) -> str:
    return _to_one_line(find_last_message(str(text or "")))[:MAX_LINE_CHARS]
