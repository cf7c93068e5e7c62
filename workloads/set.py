"""Set: unique elements added on all nodes, and every node read at the end; if reads must be current, also while they are added.

Ops        add n; read null -> [n, ..]; with removes=0.2 also remove n. With several sets, the values are {"key": set, "value": ..}
Values     ints from 0, each added once in the whole run
Readers    if the target or --consistency promises linearizability, one thread per node only reads, mostly the set that was just added to.
           After 128 adds a new set begins, so that reads stay small. If the client ignores a set's name, there is one set, and the
           readers pause for longer as it grows
Removes    with readers, only elements that they have found again are removed, so that no lost add is hidden. Under the default faults,
           a tenth of the writes are removes if the client has `remove`, linearizability is promised, and the run started the nodes
Load       without readers, all threads add to one set; with reads=0.02 two of a hundred ops read it (it grows, so keep them rare)
Shards     a sharded system gets one set on each shard, and no readers
Final      every set is read on every node, with retries until it answers
Checker    set-full: an acknowledged element that is missing in one node's final read is lost, whatever other nodes return
Needs      Set (with removes: RemovableSet)
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar, NamedTuple

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.generators import PENDING, Context, Dice, Generator
from splitbrain.harness.core.op import FAIL, INVOKE, OK, Op
from splitbrain.harness.core.protocols.capabilities import RemovableSet, Set
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.protocols.workload import Completion, Workload, WorkloadContext
from splitbrain.harness.core.records.conditions import Overlap, ReadAfterWrite, WorkloadCondition
from splitbrain.harness.core.settings.options import Option
from splitbrain.workloads.expected_values import ExpectedElements
from splitbrain.workloads.final_reads import MAX_TRIES, SLOWEST_READ_S, insist, on_every_node, read_keys_on_every_node
from splitbrain.workloads.removals import GOLDEN_RATIO, Removals
from splitbrain.workloads.roles import STRICT_MODELS, Roles
from splitbrain.workloads.set_series import IGNORES_NAME, SET_SIZE, SetSeries, name_set

REMOVAL_LAG = 20  # the most recent acknowledged elements are not removed, so that a removed element has had time to reach the replicas
MIN_THREADS_PER_SET = 2  # so that adds can overlap
DEFAULT_REMOVES = 0.1  # of the writes


class _Settings(NamedTuple):
    """Shares of reads and removes among the ops, and the keys of the sets if there are several."""

    seed: int
    reads: float
    removes: float
    even: bool = False
    keys: tuple[str, ...] = ()


class SetWorkload(Workload):
    """A set, to which each element is added once, and from which some may be removed."""

    name: ClassVar[str] = "set"
    title: ClassVar[str] = "a grow-only set: unique adds, reads on every node; no acknowledged element is lost"
    options: ClassVar[Mapping[str, Option]] = {
        "readers": Option(
            None, "one thread per node only reads, in a series of small sets (default: if linearizability is promised)", kind=bool
        ),
        "reads": Option(0.0, "instead of readers: the fraction of all operations that read the whole set, such as 0.02"),
        "removes": Option(0.0, "fraction of operations (with readers: of writes) that remove an acknowledged element, such as 0.2"),
        "even": Option(False, "spread reads and removes evenly among the adds, whatever the seed"),
        "snapshots": Option(True, "require each read to be a snapshot; false checks each element separately, as quorum reads need"),
        "acknowledged_only": Option(False, "with snapshots=false: an element may vanish again until its add is acknowledged"),
    }
    read_only: ClassVar[frozenset[str]] = frozenset({"read"})
    grows: ClassVar[bool] = True
    model: ClassVar[str] = "linearizable"
    may_reconnect: ClassVar[bool] = True

    def __init__(self, context: WorkloadContext) -> None:
        super().__init__(context)
        self.set_name = f"{context.prefix}set"
        reads, removes = (float(context.options.get(name, 0.0)) for name in ("reads", "removes"))
        self.rules = _Settings(context.seed, reads, removes, bool(context.options.get("even", False)), tuple(context.shard_keys))
        self.has_readers = self._choose_readers()
        self.used: dict[str, None] = {}  # with readers: the sets that got an add, in order
        if self.has_readers:
            self.sparse_prefix = f"{context.prefix}s"

    def _choose_readers(self) -> bool:
        """Return whether the load has readers. Raise UsageError if the user asks for them, and it cannot."""
        wanted, obstacle = self.context.options.get("readers"), self._find_obstacle_to_readers()
        if wanted and obstacle:
            raise UsageError(f"the workload {self.name} cannot have readers {obstacle}", way_out="use -w reads=0.02 instead of -w readers")
        if wanted is not None:
            return bool(wanted)
        # A client that was written for the final reads may read a lagging replica. That is a violation only if somebody promised more.
        return not obstacle and self._is_strictness_promised()

    def _is_strictness_promised(self) -> bool:
        return self.context.is_promised and self.context.consistency in STRICT_MODELS

    def _choose_share_of_removes(self) -> float:
        """Return the share of removes in a load with readers. Under a weaker promise, a removed element may be allowed to come back."""
        if self.context.may_remove and self._is_strictness_promised():
            return DEFAULT_REMOVES
        return self.rules.removes

    def _find_obstacle_to_readers(self) -> str:
        """Return the end of a sentence that says why the load cannot have readers, or ""."""
        if type(self) is not SetWorkload:  # it may build on the operations of one set, which have no key
            return "in a subclass"
        if self.rules.reads:
            return "together with the option reads"
        if self.rules.removes and self.rules.even:  # with readers, their answers decide when an element is removed
            return "together with evenly spread removes"
        if self.rules.keys:  # each shard needs writers of its own, and a new name might be on another shard
            return "on a sharded system"
        if self.context.concurrency < 2 * len(self.context.nodes):
            return "with fewer than two clients for each node"
        return ""

    @classmethod
    def needs(cls, options: Mapping[str, Any]) -> type:
        """Return the capability Set, or RemovableSet with removes."""
        return RemovableSet if float(options.get("removes", 0.0)) else Set

    @classmethod
    def list_planned_keys(cls, options: Mapping[str, Any]) -> list[str] | None:
        """Return the one set of a load that certainly has no readers. A sharded target names its sets itself."""
        return ["set"] if options.get("readers") is False else None

    def load(self) -> Any:
        """Generate adds of 0, 1, 2, ... without end, with reads and removes in between."""
        if not self.has_readers:
            return _Adds(self.rules)
        nodes, threads = self.context.nodes, self.context.concurrency
        readers = range(len(nodes) if threads - len(nodes) >= MIN_THREADS_PER_SET else 0)
        removals = Removals(self._choose_share_of_removes(), SET_SIZE)
        return SetSeries(self.context.prefix, self.context.seed, Roles(nodes, threads, readers), removals)

    def final(self) -> Any:
        """Read every set on every node, with retries."""
        if self.has_readers:
            names = list(self.used) or [self.set_name]
            return read_keys_on_every_node(self.context.nodes, self.context.concurrency, names, MAX_TRIES, MAX_TRIES)
        values: list[Any] = [{"key": key, "value": None} for key in self.rules.keys]

        def list_reads(node: str) -> list[Generator]:
            return [insist({"f": "read", "value": value, "node": node}) for value in values or [None]]

        return on_every_node(self.context.nodes, self.context.concurrency, list_reads)

    def estimate_final_s(self) -> float:
        """Allow for one slow read of each set on each node."""
        return len(self.used) * len(self.context.nodes) * SLOWEST_READ_S

    def expect_writes(self) -> ExpectedElements:
        """Expect each acknowledged add and remove."""
        return ExpectedElements()

    def apply(self, client: Any, op: Op) -> Any:
        """Perform the operation with the client."""
        name, element = self.set_name, op.value
        if self.rules.keys or self.has_readers:
            name, element = op.value["key"], op.value["value"]
        if op.f == "add" and self.has_readers:
            self.used[name] = None
        if op.f == "add":
            return client.add(name, element, ext=op.ext)
        if op.f == "remove":
            return client.remove(name, element, ext=op.ext)
        return client.elements(name, ext=op.ext)

    def complete(self, op: Op, answer: Any) -> Completion:
        """Return the completion. A read's elements are kept as they are, because duplicates are anomalies."""
        if op.f != "read":
            return Completion(OK, op.value)
        elements = list(answer)
        if elements and self._is_probe(op):
            return Completion(FAIL, op.value, IGNORES_NAME)
        if self.rules.keys or self.has_readers:
            return Completion(OK, {"key": op.value["key"], "value": elements})
        return Completion(OK, elements)

    def _is_probe(self, read: Op) -> bool:
        """Return whether this read asks for the second set before anything was added to it."""
        return self.has_readers and read.value["key"] == name_set(self.context.prefix, 1) and read.value["key"] not in self.used

    def judges(self) -> list[CheckerSpec]:
        """Check for lost, stale, never read, duplicate and phantom elements."""
        if self.context.options.get("snapshots", True):
            return [CheckerSpec("set-full")]
        return [CheckerSpec("set-full", {"mode": "elements", "acknowledged_only": bool(self.context.options.get("acknowledged_only"))})]

    def requires(self) -> list[Require]:
        """Require adds under load, and a final read on every node."""
        return [Require("add"), Require("read", where="final")]

    def conditions(self) -> list[WorkloadCondition]:
        """Expect concurrent adds, which show lost updates. Unless the set is eventually consistent, expect reads under load too."""
        hint = "" if self.rules.reads or self.has_readers else "-w reads=0.02 adds such reads"
        keys = ["key"] if self.rules.keys or self.has_readers else []
        read_under_load = ReadAfterWrite(["add"], ["read"], keys=keys, under_load=True, hint=hint)
        return [Overlap(["add"], keys=keys), *([] if self.context.consistency.startswith("eventual") else [read_under_load])]


class _Adds(Generator):
    """Generates adds of increasing integers, some reads, and removes of elements acknowledged long enough ago to be on all replicas."""

    __slots__ = ("acked", "added", "n", "rules")

    def __init__(self, rules: _Settings, n: int = 0, added: int = 0, acked: tuple[Any, ...] = ()) -> None:
        self.rules, self.n, self.added, self.acked = rules, n, added, acked

    def op(self, ctx: Context) -> tuple[Any, Any]:
        if not ctx.free:
            return PENDING, self
        process, rules = ctx.process_of[ctx.free[0]], self.rules
        sample = 1.0
        if rules.reads or rules.removes:
            sample = self.n * GOLDEN_RATIO % 1 if rules.even else Dice(rules.seed, self.n).random()
        if sample < rules.reads:
            return Op(-1, ctx.time, process, INVOKE, "read", self._add_key(ctx, None)), _Adds(rules, self.n + 1, self.added, self.acked)
        if sample < rules.reads + rules.removes and len(self.acked) > REMOVAL_LAG:
            op = Op(-1, ctx.time, process, INVOKE, "remove", self.acked[0])
            return op, _Adds(rules, self.n + 1, self.added, self.acked[1:])
        op = Op(-1, ctx.time, process, INVOKE, "add", self._add_key(ctx, self.added))
        return op, _Adds(rules, self.n + 1, self.added + 1, self.acked)

    def _add_key(self, ctx: Context, element: int | None) -> Any:
        """Return the value of the next op: the element, with the key of a set if there are several."""
        keys, thread = self.rules.keys, ctx.free[0]
        if not keys:
            return element
        if isinstance(thread, int) and ctx.clients >= MIN_THREADS_PER_SET * len(keys):
            # Each set has threads of its own. Otherwise all would soon wait for a shard that is down, and none would ask the others.
            # Neighboring threads are on different nodes.
            index = thread * len(keys) // ctx.clients
        else:
            index = self.n // MIN_THREADS_PER_SET % len(keys)
        return {"key": keys[index], "value": element}

    def update(self, ctx: Context, event: Op) -> Generator:
        if self.rules.removes and event.type == OK and event.f == "add":
            return _Adds(self.rules, self.n, self.added, (*self.acked, event.value))
        return self
