"""The base class of workloads: the ops to generate, the capability that they need, their checkers, and the final phase.

A workload works with every target whose client has its capability. It deals only with ops and values. Generators decide which op comes
when, and the interpreter handles nodes, errors and timeouts, completing ops as `fail` or `info`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, ClassVar, NamedTuple

from splitbrain.harness.core.op import OK, Op
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.records.conditions import WorkloadCondition
from splitbrain.harness.core.settings.options import Option


class WorkloadContext(NamedTuple):
    """What a workload knows about its run.

    nodes        the names of the nodes that clients talk to
    concurrency  the number of client threads
    prefix       a prefix for all keys that is unique to the run
    options      the workload's options
    consistency  the expected consistency model
    seed         the plan's seed, for all random choices
    shard_keys   if the system is sharded: one key on each shard; () when a stored run is checked
    is_promised  the target or the user has named that model; otherwise it is only the strongest that the workload can check
    may_remove   the client can remove elements of a set, and the load may do so although no option asks for it
    """

    nodes: Sequence[str]
    concurrency: int
    prefix: str
    options: Mapping[str, Any]
    consistency: str
    seed: int
    shard_keys: Sequence[str] = ()
    is_promised: bool = False
    may_remove: bool = False


class Completion(NamedTuple):
    """How an op completes after its client call returned: its type (ok, fail or info), value, error and ext."""

    type: str = OK
    value: Any = None
    error: Any = None
    ext: Any = None


class Workload:
    """The base class of all workloads.

    For each op of `load` and then of `final`, the harness calls `apply` with a client, and passes the result to `complete`. Afterwards the
    checkers of `judges` check the history.

    name       the registered name
    title      one line for `splitbrain list`
    options    the options that users set with -w key=value
    read_only  the ops (`f`) that change nothing: on a timeout they complete as `fail`, and their process continues
    streams    those read-only ops that continue from the client's position, so that nodes' final results need not agree
    grows      its final reads return all that the run wrote, so they may take longer than other operations
    model      the strongest consistency model that it can check, and the default of --consistency

    With `may_reconnect`, a client holds nothing between two operations, such as a lock or a position. So the run may replace it then.
    With `keeps_processes`, a process goes on if its client gets to another server: it holds a lock, or such moves are what is tested.
    Keys that begin with `sparse_prefix` are used only now and then, so failures on one of them are not taken for an outage of that key.
    With `has_readers`, some threads only read. The run may then hold the writes briefly after an outage, so that reads come first.
    """

    name: ClassVar[str]
    title: ClassVar[str] = ""
    options: ClassVar[Mapping[str, Option]] = {}
    read_only: ClassVar[frozenset[str]] = frozenset()
    streams: ClassVar[frozenset[str]] = frozenset()
    grows: ClassVar[bool] = False
    model: ClassVar[str] = "linearizable"
    may_reconnect: ClassVar[bool] = False
    keeps_processes: ClassVar[bool] = False
    sparse_prefix: str = ""
    has_readers: bool = False

    def __init__(self, context: WorkloadContext) -> None:
        self.context = context

    @classmethod
    def needs(cls, options: Mapping[str, Any]) -> type:
        """Return the capability, a protocol of `splitbrain.capabilities`, that a target's client must have with these options."""
        raise LookupError(cls.name)

    @classmethod
    def list_planned_keys(cls, options: Mapping[str, Any]) -> Sequence[str] | None:
        """Return all keys that the load will use, without the run's prefix, or None if they are not known in advance."""
        return None

    def load(self) -> Any:
        """Return the endless generator of the run's load. All phases share it, so that values stay unique."""
        raise LookupError(self.name)

    def final(self) -> Any:
        """Return the generator of the final phase, which follows healing and settling, or None if there is none."""
        return None

    def estimate_final_s(self) -> float:
        """Return the seconds that the final phase may take beyond the run's usual limit, if it has more ops after a longer load."""
        return 0.0

    def apply(self, client: Any, op: Op) -> Any:
        """Call the client's method for this op, and return its result or an awaitable of it. The result goes to `complete`."""
        raise LookupError(self.name)

    def complete(self, op: Op, answer: Any) -> Completion:
        """Return the completion of an op whose call returned `answer`. By default it is ok, with the invocation's value."""
        return Completion(OK, op.value)

    def judges(self) -> list[CheckerSpec]:
        """Return the checkers of its histories, by name with JSON options."""
        raise LookupError(self.name)

    def requires(self) -> list[Require]:
        """Return how often each operation must succeed. With fewer successes the verdict is unknown."""
        raise LookupError(self.name)

    def conditions(self) -> Sequence[WorkloadCondition] | None:
        """Return what must have happened for a valid verdict to mean something, or None for non-essential defaults."""
        return None
