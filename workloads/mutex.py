"""Mutex: a few clients on different nodes compete for a lock, which its holder must release before another one gets it.

Ops        acquire {"key", "value": null -> true | false}, release {"key", "value": null}
Values     a lock is a key; the fencing token is in the completion's ext as `token`
Load       groups with a thread for each node use one lock for `ops` ops. After an op with unknown outcome the lock may be held forever: a
           few more ops show whether two get it, then the group takes the next lock
Checker    the models `mutex` and `fenced-mutex` of `linearizable`
Needs      Lock

A lock that expires is not a mutex: the workload `lock` is for those.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from splitbrain.harness.core.generators import PENDING, Context, Generator, concurrent_keys, on_threads
from splitbrain.harness.core.op import FAIL, INFO, INVOKE, Op
from splitbrain.harness.core.protocols.capabilities import Lock
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.protocols.workload import Completion, Workload, WorkloadContext
from splitbrain.harness.core.records.conditions import Overlap, WorkloadCondition
from splitbrain.harness.core.settings.options import Option

OPS_AFTER_CRASH = 10


class MutexWorkload(Workload):
    """Locks that their holders release."""

    name: ClassVar[str] = "mutex"
    title: ClassVar[str] = "locks that only their holder releases: never two holders"
    options: ClassVar[Mapping[str, Option]] = {"ops": Option(60, "operations per lock before a new lock is used")}
    model: ClassVar[str] = "linearizable"
    keeps_processes: ClassVar[bool] = True

    def __init__(self, context: WorkloadContext) -> None:
        super().__init__(context)
        self.group = min(context.concurrency, max(2, len(context.nodes)))

    @classmethod
    def needs(cls, options: Mapping[str, Any]) -> type:
        """Return the capability Lock."""
        return Lock

    def load(self) -> Any:
        """Generate operations without end, one lock per group of threads. Threads that do not fill a whole group stay idle."""
        active_threads, ops_per_lock = self.context.concurrency // self.group * self.group, max(2, int(self.context.options.get("ops", 60)))
        keyed = concurrent_keys(self.group, lambda number: f"{self.context.prefix}mutex{number}", lambda _: _MutexLoad(ops_per_lock))
        return on_threads(lambda t: isinstance(t, int) and t < active_threads, keyed)

    def apply(self, client: Any, op: Op) -> Any:
        """Perform the operation with the client."""
        return (client.acquire if op.f == "acquire" else client.release)(op.value["key"], ext=op.ext)

    def complete(self, op: Op, answer: Any) -> Completion:
        """Return the completion: whether the lock was acquired, or no value for a release."""
        acquired = None if op.f == "release" else answer is not False
        return Completion(value={"key": op.value["key"], "value": acquired})

    def judges(self) -> list[CheckerSpec]:
        """Check that there is one holder at a time."""
        return [CheckerSpec("linearizable", {"model": self.name})]

    def requires(self) -> list[Require]:
        """Require locks to be acquired and released."""
        return [Require("acquire"), Require("release")]

    def conditions(self) -> list[WorkloadCondition]:
        """Expect two clients to compete for a lock."""
        return [Overlap(["acquire"], ["acquire", "release"], essential=True)]


class FencedMutexWorkload(MutexWorkload):
    """Locks with fencing tokens."""

    name: ClassVar[str] = "fenced-mutex"
    title: ClassVar[str] = "locks with fencing tokens: never two holders, and each token is greater than all earlier ones"

    def complete(self, op: Op, answer: Any) -> Completion:
        """Return the completion. The token is the client's answer, unless the client put it in `ext` itself."""
        token = {"token": answer} if type(answer) is int else None
        return super().complete(op, answer)._replace(ext=token if op.f == "acquire" else None)


class _MutexLoad(Generator):
    """Generates one lock's operations, of which `left` remain. Its holder releases it, and the others try to acquire it."""

    __slots__ = ("holders", "left")

    def __init__(self, left: int, holders: frozenset[Any] = frozenset()) -> None:
        self.left, self.holders = left, holders

    def op(self, ctx: Context) -> tuple[Any, Any]:
        if self.left <= 0:
            return None, None
        if not ctx.free:
            return PENDING, self
        process = ctx.process_of[ctx.free[0]]
        f = "release" if process in self.holders else "acquire"
        return Op(-1, ctx.time, process, INVOKE, f), _MutexLoad(self.left - 1, self.holders)

    def update(self, ctx: Context, event: Op) -> Generator:
        if event.type in (INVOKE, FAIL):  # after a refused release it still has the lock
            return self
        if event.type == INFO:
            return _MutexLoad(min(self.left, OPS_AFTER_CRASH), self.holders - {event.process})
        if event.f == "acquire" and event.value is False:
            return self
        return _MutexLoad(self.left, self.holders | {event.process} if event.f == "acquire" else self.holders - {event.process})
