"""The switches that make these servers as hard to test as real ones. None of them makes a correct server wrong."""

from __future__ import annotations

from typing import NamedTuple


class Switches(NamedTuple):
    """Each is an option of the targets; base_target.py describes them."""

    slowdown: float = 1.0
    snapshot_every: int = 0
    forwarding: bool = True
    assertions: bool = False


# Real systems fail over in 0.6 to 8 s, and these then in about 2 s.
REALISTIC = Switches(slowdown=3.0, snapshot_every=5000, forwarding=False, assertions=True)
