"""The faults that a run is meant to inject, the episodes that it plays, and failures of the means of injection."""

from __future__ import annotations

import msgspec

from splitbrain.harness.core.events.base import Event
from splitbrain.harness.core.records.conditions import DeclaredConditions
from splitbrain.harness.core.records.reach import Reach


class Mechanism(msgspec.Struct):
    """How a cluster produces an effect: the mechanism's `name` or, unless it `works`, `why` not and a fix (`mend`)."""

    effect: str  # links | process | pause | clock | shape:delay | reset | dns | limit:cpu | disk:power | ...: what Fault.effect names
    name: str = ""
    works: bool = True
    why: str = ""
    mend: str = ""


class Mechanisms(Event, frozen=True, tag="mechanisms"):
    """How the cluster produces each effect."""

    inlined = "by_effect"

    by_effect: dict[str, Mechanism]


class FaultRequest(msgspec.Struct, frozen=True, omit_defaults=True):
    """Whether a run can inject a kind of fault and, if not, `why`.

    drawn     only a mix chose it
    withheld  it was left out to protect data
    lacking   the cluster has no mechanism for it
    danger    what it could destroy, if it was named all the same
    """

    possible: bool
    why: str
    mechanism: str = ""
    drawn: bool = False
    withheld: bool = False
    lacking: bool = False
    danger: str = ""


class FaultsRequested(Event, frozen=True, tag="faults"):
    """The kinds of fault that the run was asked for."""

    faults: dict[str, FaultRequest]


class ConditionsDeclared(Event, frozen=True, tag="conditions"):
    """What must happen in the run for a valid verdict to mean something."""

    inlined = "declared"

    declared: DeclaredConditions


class ReachDeclared(Event, frozen=True, tag="reach"):
    """What a run on this system could reach."""

    inlined = "reach"

    reach: Reach


class IdleLine(Event, frozen=True, tag="idle-line"):
    """A line of the schedule, counted from 1, never began: it missed its crash `point`, was always `skipped`, or was never due."""

    optional = ("point", "skipped", "name")

    line: int = 0
    fault: str = ""
    says: str = ""
    point: bool = False
    skipped: bool = False
    name: str = ""


class OverlapMissed(Event, frozen=True, tag="overlap-missed"):
    """A line of the schedule, counted from 1, waited for another fault to begin, but took effect only after it."""

    line: int
    says: str
    detail: str
    hint: str


class EpisodeBegan(Event, frozen=True, tag="episode"):
    """An episode begins. Only a single round has its `number`, the `total`, and an estimate of the time that is left."""

    optional = ("number", "total", "left_s")

    name: str
    says: str = ""
    failover_s: float = msgspec.field(default=0.0, name="T")
    number: int | None = None
    total: int | None = None
    left_s: int | None = None


class EpisodesEnded(Event, frozen=True, tag="episodes"):
    """The last episode is over. `needed_s` is the time limit that all would need, and `suspicion` why the round ended early."""

    optional = ("suspicion", "needed_s", "measured_failover_s")

    played: list[str] = []
    unplayed: list[str] = []
    left_out: dict[str, str] = {}
    suspicion: str = ""
    needed_s: int | None = None
    measured_failover_s: float | None = None


class FaultInterrupted(Event, frozen=True, tag="fault-interrupted"):
    """Kubernetes has interfered with a fault, which therefore does not count."""

    token: str
    says: str


class AgentLost(Event, frozen=True, tag="agent-lost"):
    """The fault agent has died while it held the faults with these tokens."""

    says: str
    tokens: list[str] = []


class ClientRelayLost(Event, frozen=True, tag="client-relay-lost"):
    """The relay between clients and nodes has died."""

    says: str


class Traced(Event, frozen=True, tag="traced"):
    """The nodes have started under the tracer, which the run could have done without."""


class TracedStartFailed(Event, frozen=True, tag="traced-start-failed"):
    """The nodes did not start under the tracer, so the run must be made again without it."""

    says: str


class TracerLost(Event, frozen=True, tag="tracer-lost"):
    """The tracer is gone, so from now on the nodes' calls fail through no fault of theirs."""

    says: str


class Places(Event, frozen=True, tag="places"):
    """The places of rare calls that were `seen`, and how often a node was crashed at each."""

    seen: list[str]
    tried: dict[str, int]
