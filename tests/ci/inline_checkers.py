"""Runs the built-in checkers in the test's own process, since a fork of pytest takes longer than the check of a small history.

They then have no limit of time or memory, so a busy machine changes no verdict. A user's checker, and one that raises, still get a child.
"""

from __future__ import annotations

import contextlib
import contextvars
from collections.abc import Sequence

import msgspec
import pytest

from splitbrain.harness.check.jobs import budget
from splitbrain.harness.core.verdicts.verdict import Verdict

run_in_children = budget._run_in_children


def check_inline(patch: pytest.MonkeyPatch) -> None:
    """Replace the product's runner of checkers."""
    patch.setattr(budget, "_run_in_children", run_inline)


def run_inline(jobs: Sequence[budget.Job], timeout_s: float, memory_mb: int, at_once: int) -> dict[str, Verdict]:
    """Return the verdicts that children would send."""
    verdicts = {}
    for job in jobs:
        if job.pure:
            with contextlib.suppress(Exception):  # the child raises it again, and words the reason
                verdict = contextvars.copy_context().run(job.judge)  # the policy for kernels is a context variable
                verdicts[job.name] = msgspec.json.decode(msgspec.json.encode(verdict, enc_hook=str), type=Verdict)
        if job.name not in verdicts:
            verdicts |= run_in_children([job], timeout_s, memory_mb, at_once)
    return verdicts
