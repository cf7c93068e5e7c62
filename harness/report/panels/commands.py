"""The commands panel: the exit code and output of each operator command in a schedule, from `coverage.commands` in the results.

Commands and their output are untrusted text, which must not move the cursor, end a code block or become a link.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from splitbrain.harness.judge.commands import called
from splitbrain.harness.naming import SAID
from splitbrain.harness.planes.damaged_files import as_text
from splitbrain.harness.report.panel import Panel, RunData

LINE = 200


def panel(run: RunData) -> Iterable[Panel]:
    """Yield a summary line for each command, and a section with their output."""
    if commands := run.results.coverage.get("commands"):
        yield Panel("Commands", list(in_short_lines(commands)), ["Nothing undoes them:", *in_full(commands, run.results.nodes)])


def in_short_lines(commands: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    """Yield a summary line for each command and node."""
    for command in commands:
        what = f"{called(command)} at {command['at_s']:g} s"
        if not command["nodes"]:
            yield f"{what} has no exit code: {as_text(command['why'])[:LINE]}"
        for node, end in command["nodes"].items():
            first, other = ("err", "out") if end["code"] else ("out", "err")
            last = _last_line(end[first]) or _last_line(end[other])
            yield f"{what}, {_where(command)} {node}: exit code {end['code']}" + (f"; {SAID}{last}" if last else "")


def in_full(commands: Sequence[Mapping[str, Any]], names: Mapping[str, str]) -> Iterator[str]:
    """Yield each command with its output, indented so that it cannot end the enclosing code block."""
    for command in commands:
        yield f"{command['at_s']:.1f} s  {called(command)}" + (f", which leaves: {_line(command['leaves'])}" if command["leaves"] else "")
        yield from (f"    $ {as_text(line)}" for line in command["run"].strip().splitlines())
        if not command["nodes"]:
            yield f"    no exit code: {_line(command['why'])}"
        for node, end in command["nodes"].items():
            yield f"    {_where(command)} {names.get(node, node)}: exit code {end['code']}"
            for stream in ("out", "err"):
                yield from (f"      {stream}  {as_text(line)}" for line in str(end[stream] or "").splitlines())


def _where(command: Mapping[str, Any]) -> str:
    return "beside" if command["where"] == "beside" else "in"


def _line(text: str) -> str:
    return as_text(" ".join(text.split()))


def _last_line(text: Any) -> str:
    return _line(str(text or "").strip().rpartition("\n")[2])[:LINE]
