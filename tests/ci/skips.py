"""Decides which errors mean that a program is missing, and which skips CI accepts.

CI accepts only skips that no installation would prevent. Any other skip fails, because it would hide a test.
"""

from __future__ import annotations

import re
import traceback
from collections import Counter

MAX_SUMMARIZED_REASONS = 3
ACCEPTED = (
    # cases of a parametrised test that do not apply
    "a map as a value is unusual in EDN",
    "elsewhere the controller has none between nodes",
    "netem needs no process",
    # the kernel
    "this machine is so as it is",
    "this kernel",
    "netem: .*qdisc kind is unknown",
    "no IPv6 here",
    # Debian has one Python
    "no python3.9 here",
    # no package has the module
    "neither Debian nor conda-forge has RediSearch 2",
)


def is_accepted(reason: str) -> bool:
    """Return whether CI may skip a test for this reason."""
    return any(re.search(pattern, reason) for pattern in ACCEPTED)


def summarize(reasons: Counter[str]) -> str:
    """Return one line on the skipped tests, with the most common reasons."""
    common = reasons.most_common(MAX_SUMMARIZED_REASONS)
    clauses = [f"{count} × {reason}" for reason, count in common]
    if others := reasons.total() - sum(count for _, count in common):
        clauses.append(f"{others} × other reasons")
    return f"skipped: {'; '.join(clauses)} (-rs lists them)"


def find_missing_program(error: BaseException) -> str:
    """Return the program that a test could not start because it is not on PATH, or "" if the error has another cause.

    If it was Splitbrain that started the program, the error stands: a user would have seen a traceback.
    """
    if isinstance(error.__cause__, FileNotFoundError) and error.__cause__.filename == "docker-compose":
        return "docker-compose"  # the fixture `splitbrain_compose` starts it for the test
    if not isinstance(error, FileNotFoundError) or "/" in str(error.filename):
        return ""
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    modules = [frame.f_globals.get("__name__", "") for frame in frames]
    if modules[-1] != "subprocess" or any(module.startswith("splitbrain.") for module in modules):
        return ""
    return str(error.filename)
