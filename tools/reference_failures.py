"""Generates the page on the failures of an assessment from their declarations."""

from __future__ import annotations

import inspect
from collections.abc import Iterator

from splitbrain.harness.core.failures import FAILURES
from splitbrain.harness.core.failures.declaration import Failure
from tools.reference_markdown import format_table, read_introduction


def _format_row(failure: Failure) -> tuple[str, str, str]:
    name = f"[`{failure.name}`](#{failure.name})" if failure.manual.details else f"`{failure.name}`"
    if failure.copy_only:
        return name, failure.manual.summary, "never"
    return name, failure.manual.summary, "if named" if failure.must_be_named else "yes"


def format_failures() -> Iterator[str]:
    """Yield the blocks of the page."""
    yield "# Failures of an assessment"
    yield "[An assessment](../guides/copies.md#choose-the-failures) plays these failures, each alone and on a healthy system."
    yield format_table(("failure", "what happens", "on a running project"), map(_format_row, FAILURES))
    yield read_introduction("failures.md")
    for failure in FAILURES:
        if failure.manual.details:
            yield from (f"## {failure.name}", failure.manual.summary, inspect.cleandoc(failure.manual.details))
        if failure.manual.limits:
            yield f"**Limits.** {inspect.cleandoc(failure.manual.limits)}"
