"""The record of what the fault `release` has delivered. Its evidence lists these under "steps"."""

from __future__ import annotations

import msgspec


class Step(msgspec.Struct):
    """Held traffic that was delivered on one link.

    after_s   when, from the start of the release
    bursts    how many; each is what the sender said without a pause
    size      their payload in bytes
    waited_s  how long the oldest of them had been held
    """

    src: str
    dst: str
    after_s: float
    bursts: int
    size: int
    waited_s: float
