"""Gives a plan that names Compose files its disposable copy, for the length of a command."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Iterator

from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.store.plan import Plan


@contextlib.contextmanager
def provide_copy(plan: Plan) -> Iterator[None]:
    """Let the plan attach to a fresh copy during the block. Do nothing if it names no Compose files."""
    if not plan.compose_files:
        yield
        return
    from splitbrain.harness.clusters.docker.copies.lifecycle import open_copy

    with open_copy(plan.copy_source, _say) as copy:
        plan.copy = copy
        try:
            yield
        finally:
            plan.copy = None


def _say(line: str) -> None:
    print(escape_line(line), file=sys.stderr, flush=True)
