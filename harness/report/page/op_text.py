"""Formats an operation in a few short lines, for the tooltip of the operations plot."""

from __future__ import annotations

from splitbrain.harness.core.op import Op
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.report.pictures.op_text import OUTCOME_NAMES, list_steps
from splitbrain.harness.report.values import format_value

MAX_STEPS = 12
MAX_ERROR_CHARS = 160


def describe_call(invocation: Op, completion: Op | None, timed: bool) -> list[str]:
    """Return what an operation did (a line for each step of a transaction), then its outcome, then who invoked it and when."""
    outcome = OUTCOME_NAMES[completion.type] if completion is not None else "never completed"
    if completion is not None and timed:
        outcome += f" after {(completion.time - invocation.time) / 1e6:,.1f} ms"
    if completion is not None and completion.error is not None:
        outcome += f": {format_value(completion.error, MAX_ERROR_CHARS)}"
    origin = f"#{invocation.index}, process {invocation.process}" + (f" on {invocation.node}" if invocation.node else "")
    if timed:
        origin += f", at {invocation.time / 1e9:.3f} s"
    steps = list_steps(invocation, completion, MAX_STEPS, format_value, format_value)
    return [escape_line(line) for line in (*steps, outcome, origin)]
