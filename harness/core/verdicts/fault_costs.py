"""What each fault cost, as results.json stores it. The checker `availability` measures it. Times are seconds since the start of the run."""

from __future__ import annotations

import msgspec

NO_FAULT, NO_FAULT_OCCASION = "no fault", "no fault had been injected"
# The codes of reasons. The first is also a checker's fact.
LOSS_ACCEPTED, LOSS_NOT_ACCEPTED, LOSS_UNDECIDED = "loss-accepted", "loss-not-accepted", "loss-undecided"
# The violations that a row's own figures show, so that they are not among its `violations`.
MEASURED_TYPES = frozenset({"outage-too-long", "majority-outage", "latency-too-high", "not-recovered"})
# The violations of which every occurrence is counted. Of any other type, one may stand for many at other times: checkers count one cycle
# for each strongly connected component, one violation for each key or session, or one for all reads that miss an element.
FULLY_COUNTED_TYPES = MEASURED_TYPES | {"lost-write", "unexpected-exit"}
STALE_READ, NONLINEARIZABLE = "stale-read", "nonlinearizable"
ACCEPTING_LIMIT = "accepting-max-loss"  # a fact of the availability checker: the --max-loss with which the run's losses would pass


class Outage(msgspec.Struct, omit_defaults=True):
    """A time in which clients asked, and no operation of one kind (writes or reads) succeeded.

    from_s, to_s  the last success before it and the first one after it, or the end of the load
    down_s        its length, without the times in which no client asked or the harness stalled
    precision_s   how much shorter or longer it may really have been
    ended         false if no operation succeeded again
    keys          if only some keys were down, as when one shard fails: the first few of them
    error         the commonest error
    others_s      the sum of the shorter outages under the same faults
    others_at_s   the beginning and the end of each of those that affected all keys
    at_most_s     the longest that it may have been; 0 if only `precision_s` tells
    """

    from_s: float
    to_s: float
    down_s: float
    precision_s: float
    ended: bool = True
    keys: list[str] = []
    error: str = ""
    others_s: float = 0.0
    others_at_s: list[tuple[float, float]] = []
    at_most_s: float = 0.0


class Latency(msgspec.Struct, omit_defaults=True):
    """How long requests took, including those that waiting clients did not send.

    median_s, p99_s  the median and the 99th percentile
    cut_off          over 1 % waited and then failed, so their answers would have taken longer
    healthy_median_s, healthy_p99_s  the same before the first fault
    up_p99_s         the 99th percentile without the outages, if those have their own limit; the latency limit then applies to this
    """

    median_s: float
    p99_s: float
    cut_off: bool = False
    healthy_median_s: float | None = None
    healthy_p99_s: float | None = None
    up_p99_s: float | None = None


class FaultCost(msgspec.Struct, omit_defaults=True):
    """What one fault cost, or an episode, or several faults that share an outage.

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
    lost_over_s     the seconds between the first and the last of their acknowledgements, without outages of writes
    max_outage_s    the limit that applies, from --max-outage or the schedule
    too_long        an outage exceeded that limit
    majority_down_s how long writes or reads were down while a majority of the nodes was healthy
    says            what its episode does, in a sentence
    database        behind an application: the longest outage of the probe that wrote to the database directly
    failed_share    the share of requests that failed or timed out, from 0 to 1; `healthy_failed_share` is that before the first fault
    latency         absent if no request was answered
    max_latency_s   the limit on its 99th percentile; `too_slow` if it was exceeded
    doubled         how many writes took effect more than once; absent if the run cannot count them
    lost_from_s     when the first lost write was acknowledged
    loss_s          the most seconds of writes that one of its faults lost; the age of the first if later writes survived
    max_loss_s      the accepted `loss_s`; `lost_too_much` if it was exceeded
    healing_s       when the last fault began to be lifted; nodes may serve again from then on
    part            in an assessment: the part to whose history its times and `ops` refer, unless that is the leading one
    names           if the schedule has named one of its faults: the name of each, or else what it did
    untested        why its only fault tested nothing, such as a partition that blocked no packet
    violations      type -> how many arose under it; of some types, only those that were kept as examples
    maybe_violations  how many that are counted in other rows it may have caused
    stale_reads     how many of its violations are stale reads of registers, all of which are counted; absent if the model allows them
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
    says: str = ""
    database: Outage | None = None
    failed_share: float | None = None
    healthy_failed_share: float | None = None
    latency: Latency | None = None
    max_latency_s: float | None = None
    too_slow: bool = False
    doubled: int | None = None
    lost_from_s: float | None = None
    loss_s: float | None = None
    max_loss_s: float | None = None
    lost_too_much: bool = False
    part: str = ""
    healing_s: float | None = None
    names: list[str] = []
    untested: str = ""
    violations: dict[str, int] = {}
    maybe_violations: int = 0
    stale_reads: int | None = None


class Burst(msgspec.Struct):
    """Lost writes that were acknowledged in a row. `is_initial` is true if they begin with the load."""

    count: int
    from_s: float
    to_s: float
    is_initial: bool = False
