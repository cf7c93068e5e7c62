"""What a target reports of a server's background work. `protocols/chores.py` says how it is asked."""

from __future__ import annotations

from typing import Literal

import msgspec


class ChoreOutcome(msgspec.Struct, frozen=True):
    """What became of the chore of this `name` on one server. It has `failed` only if the server says so; else `why` explains "unknown"."""

    name: str
    state: Literal["done", "failed", "unknown"]
    why: str = ""
