"""Availability: how long were writes and reads down under each fault, and did they come back?

It measures the outages that the clients saw (outages.py), also those of only some keys (partial.py), and assigns them to the faults
(costs.py). An outage is no anomaly by itself. These are, and none of them rules out a consistency model:

    outage-too-long  an outage exceeded --max-outage, or the `max_outage` of a schedule's line
    latency-too-high the slowest 1 % of requests (latency.py) exceeded --max-latency, or the `max_latency` of a line
    majority-outage  an outage with a healthy majority exceeded what the target promises
    not-recovered    an operation that had succeeded before the faults was refused from the last fault to the end

The verdict is `unknown` if the measurement is too coarse to decide one of them.
"""

from __future__ import annotations

from splitbrain.checkers import lazy_getattr

RUNS = frozenset({"load"})

__getattr__ = lazy_getattr(__name__, Availability="checker")
