"""Checks the files that a user names for output, so that a slip on the command line destroys nothing.

An existing file is replaced only if it begins as such output does, so a command can be repeated.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import NamedTuple

from splitbrain.harness.core.errors import UsageError

HEAD_BYTES = 1 << 16


class OutputKind(NamedTuple):
    """A kind of output: its name in messages, and a pattern for how its files begin."""

    name: str
    start: bytes


JUNIT = OutputKind("a JUnit file of Splitbrain", rb'<\?xml [^>]*>\s*<testsuites[^>]*>\s*<testsuite name="splitbrain"')
GRAPH = OutputKind("a graph of Splitbrain", rb"digraph .*\n.*node \[shape=plaintext, fontname=monospace\]")
HISTORY = OutputKind(
    "a history as Splitbrain writes it",
    rb'\{"splitbrain":|; splitbrain \{|\{:(index|process) .*:type :(invoke|ok|fail|info)\b|\[\{"index":\d+,"time":|\[\]\n\Z',
)


def check_output_file(path: Path | None, kind: OutputKind) -> None:
    """Raise UsageError if the path cannot be created as a file, or holds something other than earlier output of this kind."""
    if path is None:
        return
    try:
        if path.is_dir() or not path.absolute().parent.is_dir():
            why = "it is a folder" if path.is_dir() else f"there is no folder {path.parent}"
            raise UsageError(f"{path} cannot be written: {why}", way_out="create the folder, or give another path")
        if not path.is_file():  # new, or a pipe or device such as /dev/stdout
            return
        with path.open("rb") as file:
            head = file.read(HEAD_BYTES)
    except OSError as error:
        raise UsageError(f"{path} cannot be written: {error.strerror}", way_out="give another path") from error
    if head and not re.match(kind.start, head):
        raise UsageError(f"{path} exists and is not {kind.name}", "it was not changed", "give a new file name, or delete that file first")


def check_history_output(path: Path, source: Path) -> None:
    """Raise UsageError unless a history that is made from `source`, a file or a run's folder, may be written to the path."""
    from splitbrain.harness.history.read import find_history_file

    check_output_file(path, HISTORY)
    input_file = find_history_file(source) if source.is_dir() else source
    if input_file is not None and input_file.exists() and path.exists() and path.samefile(input_file):
        raise UsageError(f"{path} is the input", "it was not changed", "give another file name for the output")
