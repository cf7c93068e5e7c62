"""The rate of a run's load, as results.json stores it."""

from __future__ import annotations

import msgspec


class LoadRate(msgspec.Struct):
    """The rate of the load before the first fault, in operations a second.

    wanted     the value of --rate
    reached    how many were sent
    clients    how many clients sent them, each one at a time
    latency_s  the mean time until an answer
    is_missed  the user gave the rate, and the load stayed well below it
    """

    wanted: float
    reached: float
    clients: int
    latency_s: float
    is_missed: bool = False
