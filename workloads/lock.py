"""Lock: a few clients on different nodes compete for the same lock; the holder keeps checking that it still holds it.

Ops        acquire {"key", "value": null -> true | false}, holds (true, or it fails), release {"key", "value": null};
           with use=true also use {"key", "value": null -> n}: increments a number that the lock protects
Values     a lock is a key; the fencing token, if there is one, is in the completion's ext
Load       groups with one thread per node, and at least two, share a lock each, for 100 to 200 ops or until 10 have crashed; a holder
           sometimes releases the lock, otherwise it keeps it until the lease expires
Checker    the model `lease` of `linearizable`: only the last holder may claim to have it. A `mutex` must be released before the next
           acquire, which a lock that can expire does not promise
Needs      LeasedLock (with use=true: GuardedLock)
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from splitbrain.harness.core.generators import PENDING, Context, Dice, Generator, concurrent_keys, on_threads
from splitbrain.harness.core.op import FAIL, INFO, INVOKE, OK, Op
from splitbrain.harness.core.protocols.capabilities import GuardedLock, LeasedLock
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.protocols.workload import Completion, Workload, WorkloadContext
from splitbrain.harness.core.records.conditions import Overlap, WorkloadCondition
from splitbrain.harness.core.settings.options import Option

MAX_OPS_PER_LOCK = 200
MAX_CRASHES = 10  # per lock, because a crashed op stays pending for ever
RELEASE_SHARE = 0.03  # share of a holder's ops


class LockWorkload(Workload):
    """Locks with a lease, requested by clients on all nodes."""

    name: ClassVar[str] = "lock"
    title: ClassVar[str] = "leases (locks that expire): never two holders at once"
    options: ClassVar[Mapping[str, Option]] = {"use": Option(False, "holders also increment a protected counter, to detect lost updates")}
    read_only: ClassVar[frozenset[str]] = frozenset({"holds"})
    model: ClassVar[str] = "linearizable"
    keeps_processes: ClassVar[bool] = True

    def __init__(self, context: WorkloadContext) -> None:
        super().__init__(context)
        self.use = bool(context.options.get("use", False))
        self.group = min(context.concurrency, max(2, len(context.nodes)))

    @classmethod
    def needs(cls, options: Mapping[str, Any]) -> type:
        """Return the capability LeasedLock, or GuardedLock with use=true."""
        return GuardedLock if options.get("use") else LeasedLock

    def load(self) -> Any:
        """Generate operations without end, one lock per group of threads. Threads that do not fill a whole group stay idle."""
        active_threads = self.context.concurrency // self.group * self.group
        return on_threads(
            lambda t: isinstance(t, int) and t < active_threads, concurrent_keys(self.group, self._name_lock, self._make_lock_load)
        )

    def _name_lock(self, number: int) -> str:
        return f"{self.context.prefix}lock{number}"

    def _make_lock_load(self, lock: str) -> Generator:
        # Give each lock its own seed, from the number at the end of its name.
        seed = self.context.seed * 1_000_003 + int(lock[len(self._name_lock(0)) - 1 :])
        return _LockLoad(seed, self.use, MAX_OPS_PER_LOCK - Dice(seed).below(MAX_OPS_PER_LOCK // 2))

    def apply(self, client: Any, op: Op) -> Any:
        """Perform the operation with the client."""
        return getattr(client, op.f)(op.value["key"], ext=op.ext)

    def complete(self, op: Op, answer: Any) -> Completion:
        """Return the completion. `holds` fails if the lock was lost, as `use` does, since that answer shows nothing."""
        if op.f == "holds" and not answer:
            return Completion(FAIL, op.value, "the lock is not held any more")
        return Completion(OK, {"key": op.value["key"], "value": None if op.f == "release" else answer})

    def judges(self) -> list[CheckerSpec]:
        """Check that there is one holder at a time, although locks can expire."""
        return [CheckerSpec("linearizable", {"model": "lease"})]

    def requires(self) -> list[Require]:
        """Require locks to be acquired and held."""
        return [Require("acquire"), Require("use" if self.use else "holds")]

    def conditions(self) -> list[WorkloadCondition]:
        """Expect two clients to compete for a lock."""
        return [Overlap(["acquire"], ["acquire", "holds", "use", "release"], essential=True)]


class _LockLoad(Generator):
    """Generates one lock's operations. Processes that believe they hold it check or use it, and the others try to acquire it.

    `left` is the number of ops still to generate, and `crashed` counts the ops with unknown outcome.
    """

    __slots__ = ("crashed", "holders", "left", "seed", "use")

    def __init__(self, seed: int, use: bool, left: int, crashed: int = 0, holders: frozenset[int] = frozenset()) -> None:
        self.seed, self.use, self.left, self.crashed, self.holders = seed, use, left, crashed, holders

    def op(self, ctx: Context) -> tuple[Any, Any]:
        if not self.left or self.crashed >= MAX_CRASHES:
            return None, None
        if not ctx.free:
            return PENDING, self
        process = ctx.process_of[ctx.free[0]]
        assert isinstance(process, int)
        f = "acquire"
        if process in self.holders:
            f = "release" if Dice(self.seed, self.left).random() < RELEASE_SHARE else "use" if self.use else "holds"
        return Op(-1, ctx.time, process, INVOKE, f), _LockLoad(self.seed, self.use, self.left - 1, self.crashed, self.holders)

    def update(self, ctx: Context, event: Op) -> Generator:
        if event.type == INVOKE or not isinstance(event.process, int):
            return self
        holds_lock = event.type == OK and event.f != "release" and event.value is not False
        holders = self.holders | {event.process} if holds_lock else self.holders - {event.process}
        crashed = self.crashed + (event.type == INFO)
        return _LockLoad(self.seed, self.use, self.left, crashed, holders)
