"""Prepares the lines of a recorded schedule for being combined with others."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any


def drop_unused_names(lines: Sequence[dict[str, Any]]) -> list[dict[str, Any]]:
    """Return the lines without the names that no condition mentions. A copy of such a line would have its name too."""
    mentioned = {word for line in lines for word in str(line.get("when", "")).split()}
    return [{key: value for key, value in line.items() if key != "name" or str(value) in mentioned} for line in lines]
