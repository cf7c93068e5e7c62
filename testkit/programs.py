"""Finds the programs that tests need, and skips a test whose program is missing. CI fails on such a skip (tests/ci/skips.py).

A test that passes a missing program's name to `subprocess` skips by itself. Call `require_program` for the path of a server, which may
not be on PATH. Mark a test with `needs_programs` if it is Splitbrain or a script that starts the program.
"""

from __future__ import annotations

import glob
import os
import shutil
import sys

import pytest


def find_program(name: str) -> str | None:
    """Return the path of a program, or None. An absolute name may be that of any file, such as a Java archive."""
    if os.path.isabs(name):
        return name if os.path.exists(name) else None
    # These come before PATH, which has Debian's wrappers for the machine's own servers.
    servers = [*sorted(glob.glob("/usr/lib/postgresql/*/bin"), reverse=True), "/usr/lib/rabbitmq/bin"]
    folders = [*servers, *os.get_exec_path(), os.path.dirname(sys.executable), "/usr/local/sbin", "/usr/sbin", "/sbin"]
    return shutil.which(name, path=os.pathsep.join(folders))


def describe_missing(*names: str) -> str:
    """Return the reason to skip a test that needs these programs, or "" if all are installed."""
    missing = [name for name in names if find_program(name) is None]
    return f"not installed: {', '.join(missing)}" if missing else ""


def require_program(name: str) -> str:
    """Return the path of a program, or skip the running test."""
    __tracebackhide__ = True  # pytest reports the caller's line
    return find_program(name) or pytest.skip(describe_missing(name))


def needs_programs(*names: str) -> pytest.MarkDecorator:
    """Return a mark that skips a test unless all these programs are installed."""
    reason = describe_missing(*names)
    return pytest.mark.skipif(bool(reason), reason=reason)
