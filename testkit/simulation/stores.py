"""The switches that describe a simulated store. The defaults give a sound one, and each `False` takes a safeguard away."""

from __future__ import annotations

from typing import Literal

import msgspec

FAILOVER_S = 2.0  # without word from a primary for this long, its followers elect another
LEASE_S = 1.0  # a primary that `steps_down` does so after this long without a majority
COPY_LAG_S = 0.3  # how old a write is when it reaches the replicas, unless the primary waits for them
SYNC_LAG_S = 0.6  # how old it is when it reaches the disk, unless the server waits for that
NEWS_LAG_S = 0.3  # how long a deposed primary is in touch with the others before it learns of its successor
START_S = 0.5  # from the start of a server until it answers
STUCK_LINE = "no base backup, trying again"
LOCK_LINE = "FATAL pidfile exists, another instance running?"
CRASH_LINE = "LOG:  WAL writer process (PID 15) was terminated by signal 11: Segmentation fault"
Mishap = Literal["overload", "crash", "loss"]


class Store(msgspec.Struct, frozen=True, kw_only=True):
    """A replicated set.

    nodes          the servers of each shard
    shards         each has its own servers and its own primary
    controller     one more node, without data, is needed for each election
    restart        the restart policy of every node
    hosts          the host of each node, with the controller last; none if its file has no such labels
    fails_over     another server replaces a failed primary; otherwise the first one resumes when it is back

    waits_for_replicas  a write is acknowledged only once a majority has it
    syncs          a write is on the disk before it is acknowledged or copied
    persists       a server keeps its log when its process crashes; otherwise its followers copy the empty one
    hands_over     a server that is stopped cleanly first copies its writes
    obeys_stop     a server gets the stop signal; otherwise a shell is its first process, and it is killed instead
    steps_down     a primary gives up when it has lacked a majority for a while; a frozen one does not notice that time passes
    fences         a server refuses the writes of a deposed primary
    keeps_primary  a controller that has restarted leaves the primary alone; otherwise it appoints another at once
    follows_names  the others find a server at a new address; otherwise they go on calling the old one
    trusts_primary  likewise for a controller that was cut off
    hesitation_s   how long after its return a controller that does not trust the primary replaces it
    outlasts_controller  a primary keeps its role without the controller
    promotes       the controller lets a follower replace a failed primary; otherwise the first server resumes when it is back
    admits         what the controller then reports: a "setting", a "refusal" that protects data, "nothing", or "silence"
    election_delay_s  how much longer than usual an election takes, as the controller knows
    rejoins        a follower serves again after a restart; otherwise it only repeats STUCK_LINE
    keeps_data     a follower starts with the data that it had; otherwise it empties its folder first
    remembers_primary  a failover outlasts `down` and `up`; otherwise the first server then leads again, whatever it has missed
    keeps_log      a primary keeps its log for a follower that is down
    resyncs        a follower whose log the primary has recycled gets a snapshot; otherwise it only repeats STUCK_LINE
    mounts_data    a named volume holds each server's data; otherwise it is one folder too high, so `down` erases the data
    has_founder    the last server is set up differently from the others
    founds_once    that server joins the others when it is started again; otherwise it only repeats STUCK_LINE
    clears_lock    a pooler beside the servers starts although a kill has left its pid file; otherwise it only repeats LOCK_LINE
    has_volumes    False if its project has neither volumes nor restart policies
    steady_timers  a primary's timers are monotonic; otherwise they wait for a wall clock that has jumped back
    checks_space   a primary with a full disk refuses writes; otherwise it acknowledges and drops them
    keeps_files    a full disk leaves a server's files intact; otherwise, once stopped, it only repeats STUCK_LINE
    keeps_saving   a server whose disk was full saves its log again; otherwise it loses that when it is stopped
    obeys_skew     a clock fault reaches a server; otherwise it goes on reporting the true time
    needs_space    a server notices a full disk; otherwise it has preallocated all that it needs

    names_shards   its target tells the run which nodes form a shard
    misses_first_poll  the last shard does not answer the first poll for the primaries
    overloaded     the machine reports that it lacks CPU all the time
    mishaps        what goes wrong in the first run of an assessment, and never again
    """

    nodes: int = 3
    shards: int = 1
    controller: bool = False
    restart: str = "unless-stopped"
    hosts: tuple[str, ...] = ()
    fails_over: bool = True

    waits_for_replicas: bool = True
    syncs: bool = True
    persists: bool = True
    hands_over: bool = True
    obeys_stop: bool = True
    steps_down: bool = True
    fences: bool = True
    keeps_primary: bool = True
    follows_names: bool = True
    trusts_primary: bool = True
    hesitation_s: float = 0.0
    outlasts_controller: bool = True
    promotes: bool = True
    admits: str = "setting"
    election_delay_s: float = 0.0
    rejoins: bool = True
    keeps_data: bool = True
    remembers_primary: bool = True
    keeps_log: bool = True
    resyncs: bool = True
    mounts_data: bool = True
    has_founder: bool = False
    founds_once: bool = True
    clears_lock: bool = True
    has_volumes: bool = True
    steady_timers: bool = True
    checks_space: bool = True
    keeps_files: bool = True
    keeps_saving: bool = True
    obeys_skew: bool = True
    needs_space: bool = True

    names_shards: bool = True
    misses_first_poll: bool = False
    overloaded: bool = False
    mishaps: tuple[Mishap, ...] = ()
