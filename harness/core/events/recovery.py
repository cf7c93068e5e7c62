"""Whether the nodes come back after faults, and what the final reads are worth."""

from __future__ import annotations

import msgspec

from splitbrain.harness.core.events.base import Event
from splitbrain.harness.core.records.absences import Restarts
from splitbrain.harness.core.verdicts.write_doubts import WriteDoubt

EXITED = "its service exited with code"  # how `NotRecovered.says` begins for a node that no longer runs


class FinalWaitResult(msgspec.Struct):
    """The event `final-reads`, and the block `final_reads` of results.json.

    how     how lag was detected: "in_sync" (the target reported it), "replicas" (their dumps were compared), "reads" (they were repeated)
    ended   "in-sync", "standstill" (nodes still differed, and nothing changed any more), or "limit"
    behind  node -> what it still lacked when last asked; if the wait ended in sync, the nodes that it waited for

    If the reads looked for late writes, `arrived` counts those that came, and `missing` those that did not. With `arriving`, some were
    still coming at the end.
    """

    how: str
    waited_s: float
    limit_s: float
    ended: str
    behind: dict[str, str] = {}
    arrived: int = 0
    missing: int = 0
    arriving: bool = False


class Awaiting(Event, frozen=True, tag="awaiting"):
    """The run is waiting for a node that is not ready."""

    node: str
    says: str


class Rejoining(Event, frozen=True, tag="rejoining"):
    """These nodes are awaited, now that the fault with the index `of` is lifted."""

    nodes: list[str]
    of: int


class Rejoined(Event, frozen=True, tag="rejoined"):
    """A node is ready again after the fault with the index `of`."""

    node: str
    of: int


class NotRecovered(Event, frozen=True, tag="not-recovered"):
    """A node does not serve after all faults were healed. If it `is_stuck`, more time would not have helped.

    `doubt` says why the failures may be no finding, and `hint` how to settle that.
    """

    optional = ("is_stuck", "doubt", "hint")

    node: str
    waited_s: float
    says: str
    is_stuck: bool = msgspec.field(default=False, name="stuck")
    doubt: str = ""
    hint: str = ""


class NodeStuck(Event, frozen=True, tag="node-stuck"):
    """A node that did not recover has repeated the error `line`, ever since the fault with the index `of`."""

    node: str
    line: str
    says: str
    of: int | None = None


class Retired(Event, frozen=True, tag="retired"):
    """The run goes on without these servers, which the user's command may have replaced."""

    nodes: list[str]
    says: str = ""


class Restarted(Event, frozen=True, tag="restarted"):
    """The row of the full disk has stopped the nodes of the fault with the index `of`, and starts them again."""

    nodes: list[str]
    of: int


class RestartedMeanwhile(Event, frozen=True, tag="restarted-meanwhile"):
    """Containers were restarted while a node was away, and that node is back."""

    inlined = "restarts"

    restarts: Restarts


class RestartRefused(Event, frozen=True, tag="restart-refused"):
    """The row of the full disk could not stop these nodes."""

    nodes: list[str]
    says: str


class FinalWaitEnded(Event, frozen=True, tag="final-reads"):
    """The final reads are over, and have waited so long for lagging replicas."""

    inlined = "wait"

    wait: FinalWaitResult


class FinalReadsCut(Event, frozen=True, tag="final-cut"):
    """An interruption has skipped the final reads, or ended them."""


class LateWritesAwaited(Event, frozen=True, tag="late-writes"):
    """Final reads that wait for late writes begin or, with `is_over`, have ended."""

    is_over: bool = False


class WritesInDoubt(Event, frozen=True, tag="writes-in-doubt"):
    """The final reads may not tell the fate of some writes."""

    inlined = "doubt"

    doubt: WriteDoubt


class DoublesCounted(Event, frozen=True, tag="doubles-counted"):
    """The final reads would have shown each doubled write."""
