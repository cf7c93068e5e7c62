"""Adds to the errors that the healthy copy kept logging what the targets know about them. They never change a verdict."""

from __future__ import annotations

from msgspec.structs import replace

from splitbrain.harness.core.records.repeated_errors import RepeatingError
from splitbrain.harness.core.settings.registry import collect_from_targets


def explain_repeating_error(error: RepeatingError) -> RepeatingError:
    """Return the error with a known line first, and with the fix for that; or unchanged, if none is known."""
    for known in collect_from_targets("known_errors"):
        if line := next(filter(known.line.search, error.lines), ""):
            lines = list(dict.fromkeys([line, *error.lines]))
            return replace(error, lines=lines, meaning=known.meaning, action=known.action, cost=known.cost)
    return error
