"""Conditions: what must have happened in a run for a valid verdict to mean something.

A checker finds a race only if operations raced, and a stale leader only if a leader was replaced. Workloads and faults declare such
conditions as data, a run stores them in its event `conditions`, and the coverage checker measures them. An unmet condition that is
`essential` makes the verdict unknown; any other is listed as not exercised.

Conditions name operations by their `f`, and the micro-operations of a transaction by their first element: "r", "w", "append".
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

import msgspec

READS = frozenset({"read", "r", "get"})


class _Condition(msgspec.Struct, frozen=True, kw_only=True, tag=True):
    essential: bool = False
    hint: str = ""  # what the user can change to meet it; "": derived from the run


class Overlap(_Condition, frozen=True):
    """An operation among `first` and one among `second` were pending on the same key at once, and at least one of them succeeded.

    second  empty: the same as `first`
    keys    the fields of an operation's value that name its keys; operations without them all share one key

    A workload that declares this gets part of its load in bursts, so that operations overlap even on a fast system.
    """

    first: Sequence[str]
    second: Sequence[str] = ()
    keys: Sequence[str] = ("key",)


class ReadAfterWrite(_Condition, frozen=True):
    """A successful read began after a write of its key was acknowledged: on another node, if clients use more than one.

    keys        as in Overlap
    under_load  final reads do not count
    """

    writes: Sequence[str]
    reads: Sequence[str]
    keys: Sequence[str] = ("key",)
    under_load: bool = False


class FinalRead(_Condition, frozen=True):
    """The operation `f` succeeded on every node in the final phase."""

    f: str


class Failover(_Condition, frozen=True):
    """Another node became primary. This applies only if the system has elections and several nodes.

    own  it must happen during a fault of this kind; otherwise any failover in the fault phase will do
    """

    own: bool = False


class Recovery(_Condition, frozen=True):
    """After the fault had ended, an operation succeeded on a node that it had affected."""


class Progress(_Condition, frozen=True):
    """An operation succeeded while the fault was in effect."""


class Interruption(_Condition, frozen=True):
    """An operation that was pending while the fault was in effect did not succeed."""


WorkloadCondition = Overlap | ReadAfterWrite | FinalRead
FaultCondition = Failover | Recovery | Progress | Interruption


class DeclaredConditions(msgspec.Struct):
    """The fields of the event `conditions`. Runs of earlier releases do not have it.

    workload       the workload's conditions; None if it declares none
    faults         kind of fault -> what it is meant to provoke
    elections      whether a failover is possible: the system has elections and several nodes
    failover_hint  how to leave time for a failover, if the schedule has none; or why none is to be expected
    sockets        False for nodes that exchange messages through the harness: hints must then not suggest --healthy or the fault `clients`
    """

    workload: list[WorkloadCondition] | None = None
    faults: dict[str, list[FaultCondition]] = {}
    elections: bool = False
    failover_hint: str = ""
    sockets: bool = True


def default_conditions(names: Collection[str]) -> list[WorkloadCondition]:
    """Derive conditions from the operation names of a history whose workload declares none. They are not essential."""
    reads, changes = sorted(READS.intersection(names)), sorted(set(names) - READS)
    if not changes:
        return []
    return [Overlap(changes), *([ReadAfterWrite(changes, reads, keys=())] if reads else [])]
