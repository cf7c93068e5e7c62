"""`splitbrain convert IN OUT`: converts a history of any format to our JSON lines, Jepsen's EDN or elle-cli's JSON.

This lets other tools check the same history. `write.py` decides what each format can represent.
"""

from __future__ import annotations

import sys
from pathlib import Path

from splitbrain.harness.check.jobs.first_check import convert_soonest
from splitbrain.harness.cli.options import resolve_history_path
from splitbrain.harness.cli.output_files import check_history_output
from splitbrain.harness.cli.stored_verdict import require_history
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.history.history import History
from splitbrain.harness.history.read import read_history
from splitbrain.harness.history.write import write_history
from splitbrain.harness.store.assessment import find_leading_part


def convert_command(source: Path, to: Path, format: str, to_format: str) -> int:
    """Convert the history and print the number of operations."""
    source = find_leading_part(resolve_history_path(source))
    require_history(source, "history to convert")
    check_history_output(to, source)

    def convert() -> tuple[History, str]:
        history = read_history(source, format, every_op=True)
        return history, write_history(history, to, to_format)

    history, written = convert_soonest(source, convert)
    for note in history.notes:
        print(f"note: {escape_line(note)}", file=sys.stderr)
    count = history.operations
    print(f"{to}: {count} {'operation' if count == 1 else 'operations'} as {written}")
    return 0
