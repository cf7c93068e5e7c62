"""Isolates the parts of a report, so that a failing panel, plot or write cannot affect the verdict, its exit code or other parts.

Each failure is printed once to stderr. Callers put the same sentence into the report in place of the part.
"""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

from splitbrain.harness.core.errors import SplitbrainError, summarize_error
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.store.files import replace_file

_printed: set[tuple[str, str]] = set()  # several reports of one run have the same parts


@contextlib.contextmanager
def isolate_failure(part_name: str, path: str) -> Iterator[list[str]]:
    """Catch any failure of the block, and yield a list that then holds its description. `path` is the checked run or file."""
    failures: list[str] = []
    try:
        yield failures
    except (Exception, SystemExit) as error:  # a panel may be third-party code
        failures.append(escape_line(f"{part_name} failed: {describe_error(error)}"))
        if (path, failures[0]) not in _printed:
            _printed.add((path, failures[0]))
            with contextlib.suppress(OSError):  # stderr may be on the full disk
                print(f"warning: {failures[0]}; the verdict is not affected", file=sys.stderr, flush=True)


def write_files(folder: Path, files: Mapping[str, Callable[[], str | bytes]]) -> None:
    """Build and write each of a run's files. If one fails, warn and still write the others."""
    for name, build in files.items():
        with isolate_failure(f"writing {folder / name}", str(folder)):
            replace_file(folder / name, build())


def has_failed(path: str) -> bool:
    """Return whether any part of a report on this path has failed in this process."""
    return any(path == failed_path for failed_path, _ in _printed)


def describe_error(error: BaseException) -> str:
    """Describe an exception in one line."""
    if isinstance(error, SplitbrainError):
        return error.seen
    return (
        error.strerror
        if isinstance(error, OSError) and error.strerror and not isinstance(error, FileNotFoundError)
        else summarize_error(error)
    )
