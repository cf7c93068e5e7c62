"""The clients of a run: how they are set up, where their load goes, and what is read beside it."""

from __future__ import annotations

import msgspec

from splitbrain.harness.core.events.base import Event
from splitbrain.harness.core.records.row_events import SideRead
from splitbrain.harness.core.records.write_samples import WriteSample


class InterpreterStats(msgspec.Struct):
    """Statistics of a run.

    abandoned    operations that timed out
    lag_*        how late due operations were dispatched; lag can hide anomalies but not cause false ones
    stopped      the generator was ended by the `stop` event
    out_of_time  the generator was ended by its deadline
    """

    invocations: int = 0
    abandoned: int = 0
    lag_max_ns: int = 0
    lag_p99_ns: int = 0
    stopped: bool = False
    out_of_time: bool = False


class ClientsConfigured(Event, frozen=True, tag="clients"):
    """The number of clients, their rate, and the time limit of an operation."""

    threads: int = 0
    rate: float = 0.0
    op_timeout_s: float = 0.0
    is_rate_given: bool = False


class Backoff(Event, frozen=True, tag="backoff"):
    """During the load, a failing client retries after at most this time."""

    max_s: float


class FixedLoad(Event, frozen=True, tag="fixed-load"):
    """The load has a fixed length, and does not go on while the system settles."""


class SparseKeys(Event, frozen=True, tag="sparse-keys"):
    """The keys with this prefix get only a few operations each."""

    prefix: str


class ShardNodes(msgspec.Struct, frozen=True):
    """The nodes that hold a shard, and one of the run's keys that is stored there."""

    nodes: list[str]
    key: str = ""


class Shards(Event, frozen=True, tag="shards"):
    """The system's shards."""

    shards: list[ShardNodes]


class Via(Event, frozen=True, tag="via"):
    """The load enters at these nodes, and passes these proxies."""

    nodes: list[str]
    port: int = 0
    name: str = ""
    proxies: list[str] = []


class Behind(Event, frozen=True, tag="behind"):
    """The load goes to the `nodes` of an application with a database behind it. `proxies` has the programs on its way."""

    application: str
    database: str
    nodes: list[str]
    proxies: list[str] = []


class DatabaseProbed(Event, frozen=True, tag="database-probed"):
    """Direct writes to the database behind an application: the start and end of each, and whether it succeeded."""

    probes: list[tuple[int, int, bool]]


class StrayLoad(Event, frozen=True, tag="stray-load"):
    """The load's writes go to this address, and not to the nodes."""

    address: str
    writes: int


class ClientsPaused(Event, frozen=True, tag="clients-paused"):
    """The clients are kept disconnected from now on, or may connect again."""

    paused: bool


class WritesHeld(Event, frozen=True, tag="writes-held"):
    """The load has sent no write between these times."""

    since: int
    until: int


class LeaderReads(Event, frozen=True, tag="leader-reads"):
    """A follower has refused a read for the first time."""


class SideReadersBegan(Event, frozen=True, tag="side-readers"):
    """Readers run beside the load. `is_promised` says whether the system promises them current data."""

    is_promised: bool


class SideReadDone(Event, frozen=True, tag="side-read"):
    """One of the readers beside the load has read a set."""

    inlined = "read"

    read: SideRead


class WritesSampled(Event, frozen=True, tag="writes-sampled"):
    """Some acknowledged writes were looked for after a fault."""

    inlined = "sample"

    sample: WriteSample


class LoadEnded(Event, frozen=True, tag="lag"):
    """The load and the final reads are over."""

    inlined = "stats"

    stats: InterpreterStats
