"""What each fault cost, as results.json stores it. The checker `availability` measures it. Times are seconds since the start of the run."""

from __future__ import annotations

import msgspec

NO_FAULT, NO_FAULT_OCCASION = "no fault", "no fault had been injected"


class Outage(msgspec.Struct, omit_defaults=True):
    """A time in which clients asked, and no operation of one kind (writes or reads) succeeded.

    from_s, to_s  the last success before it and the first one after it, or the end of the load
    down_s        its length, without the times in which no client asked or the harness stalled
    precision_s   how much shorter or longer it may really have been
    ended         false if no operation succeeded again
    keys          if only some keys were down, as when one shard fails: the first few of them
    error         the commonest error
    others_s      the sum of the shorter outages under the same faults
    """

    from_s: float
    to_s: float
    down_s: float
    precision_s: float
    ended: bool = True
    keys: list[str] = []
    error: str = ""
    others_s: float = 0.0


class FaultCost(msgspec.Struct, omit_defaults=True):
    """What one fault, or a group of overlapping ones, cost.

    fault           what happened, such as `n2 isolated`
    occasion        the same as a clause: `n2, the primary, was isolated`
    steps           what each fault did, in order, if there were too many for `fault` to say it
    ops             the indices of the injections; none for the time before the first fault
    from_s, to_s    when the first was injected, and when the last was lifted (null if it never was)
    primaries       those of the affected nodes that were primary then
    writes, reads   the longest outage; `down_s` is 0 if there was none, and the field is absent if no client asked
    new_primary     the node that took over
    new_primary_s   the seconds from `from_s` until it served
    rejoined_s      the seconds from `to_s` until all affected nodes were ready again; absent if that was not observed
    not_rejoined    the nodes that never were
    lost            how many acknowledged writes were lost; absent if the workload cannot count them
    lost_in_doubt   how many of these it is only the likeliest cause of
    maybe_lost      how many writes that are counted in other rows it may have destroyed
    lost_over_s     the seconds between the first and the last of their acknowledgements
    max_outage_s    the limit that applies, from --max-outage or the schedule
    too_long        an outage exceeded that limit
    majority_down_s how long writes or reads were down while a majority of the nodes was healthy
    """

    fault: str
    ops: list[int]
    from_s: float
    to_s: float | None
    occasion: str = ""
    primaries: list[str] = []
    writes: Outage | None = None
    reads: Outage | None = None
    new_primary: str = ""
    new_primary_s: float | None = None
    rejoined_s: float | None = None
    not_rejoined: list[str] = []
    lost: int | None = None
    lost_over_s: float | None = None
    max_outage_s: float | None = None
    too_long: bool = False
    majority_down_s: float | None = None
    steps: list[str] = []
    lost_in_doubt: int = 0
    maybe_lost: int = 0


class Burst(msgspec.Struct):
    """Lost writes that were acknowledged in a row. `is_initial` is true if they begin with the load."""

    count: int
    from_s: float
    to_s: float
    is_initial: bool = False
