"""Decides in which order the rows are played. The table always has the order of the catalog."""

from __future__ import annotations

from collections.abc import Sequence

from splitbrain.harness.core.failures import find_failure
from splitbrain.harness.store.assessment import Part


def spoils_copy(part: Part) -> bool:
    """Return whether it is known in advance that no row can follow this one on its copy."""
    failure = find_failure(part.failure)
    return failure is not None and failure.spoils_copy


def choose_next_row(waiting: Sequence[Part]) -> Part:
    """Return the first row, but those that spoil their copy last: the one with which a copy ends anyway costs no fresh start."""
    return min(waiting, key=spoils_copy)
