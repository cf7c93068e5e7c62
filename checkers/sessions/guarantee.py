"""A violation of a session guarantee: a cycle of versions on one key.

All four guarantees use this record, so that they are explained and verified in the same way. versions.py defines the edges.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from splitbrain.checkers.sessions.versions import Edge


class Violation(NamedTuple):
    """A violated guarantee.

    guarantee  its name
    process    the process whose reads show it; None for all processes together
    circle     the cycle: edges that each end where the next begins
    """

    guarantee: str
    process: Any
    key: Any
    circle: list[Edge]
