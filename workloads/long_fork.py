"""Long fork: keys that are written once, in groups that are read together while that happens.

Ops        txn [["w", k, 1]]; txn of reads of all keys of a group, [["r", k, null -> 1 or null], ..]
Values     each key is written once
Load       the keys of a group are written at once, by one thread each, and then read together a dozen times while the writes spread
Checker    long-fork: if one read sees only the first write, and another only the second, no order explains both
Needs      RegisterTransactions; with interactive=true InteractiveTransactions
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from splitbrain.harness.core.generators import PENDING, Context, Generator
from splitbrain.harness.core.op import INVOKE, Op
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.records.conditions import Overlap, ReadAfterWrite, WorkloadCondition
from splitbrain.harness.core.settings.options import Option
from splitbrain.workloads.rw_register import INTERACTIVE, RwRegisterWorkload

READS_PER_GROUP = 12


class LongForkWorkload(RwRegisterWorkload):
    """Groups of keys, each key written once."""

    name: ClassVar[str] = "long-fork"
    title: ClassVar[str] = "keys that are written once and read in groups: all reads agree on the order; snapshot isolation"
    options: ClassVar[Mapping[str, Option]] = {
        "group": Option(2, "number of keys per group"),
        "groups": Option(1, "number of active groups; with more, each is read for longer, but less often while it is written"),
        "interactive": INTERACTIVE,
    }
    model: ClassVar[str] = "snapshot-isolation"

    def load(self) -> Any:
        """Generate writes and reads of groups without end."""
        options = {name: option.default for name, option in self.options.items()} | dict(self.context.options)
        group_size, group_count = max(2, int(options["group"])), max(1, int(options["groups"]))
        return _Load(self.context.prefix, group_size, tuple((number, 0) for number in range(group_count)), group_count)

    def final(self) -> Any:
        """Return no final phase: reads are compared only with each other."""
        return None

    def judges(self) -> list[CheckerSpec]:
        """Check for forks between the reads of a group."""
        return [CheckerSpec("long-fork", {"group": max(2, int(self.context.options.get("group", 2)))})]

    def requires(self) -> list[Require]:
        """Require committed transactions."""
        return [Require("txn", min_ok=40)]

    def conditions(self) -> list[WorkloadCondition]:
        """Expect groups to be read on other nodes, and while they are written."""
        return [ReadAfterWrite(["w"], ["r"], essential=True), Overlap(["w"], ["r"])]


class _Load(Generator):
    """Generates operations on each live group in turn. `live` has (number, ops so far) of each, and `fresh` is the next unused number."""

    __slots__ = ("fresh", "live", "n", "prefix", "size")

    def __init__(self, prefix: str, size: int, live: tuple[tuple[int, int], ...], fresh: int, n: int = 0) -> None:
        self.prefix, self.size, self.live, self.fresh, self.n = prefix, size, live, fresh, n

    def op(self, ctx: Context) -> tuple[Any, Any]:
        if not ctx.free:
            return PENDING, self
        live, fresh, slot = list(self.live), self.fresh, self.n % len(self.live)
        number, ops_done = live[slot]
        keys = [f"{self.prefix}g{number}.{i}" for i in range(self.size)]
        # A group's first ops each write one of its keys, and the rest read all of them.
        mops: list[list[Any]] = [["w", keys[ops_done], 1]] if ops_done < self.size else [["r", key, None] for key in keys]
        live[slot] = (number, ops_done + 1)
        if ops_done + 1 == self.size + READS_PER_GROUP:
            live[slot], fresh = (fresh, 0), fresh + 1
        op = Op(-1, ctx.time, ctx.process_of[ctx.free[0]], INVOKE, "txn", mops)
        return op, _Load(self.prefix, self.size, tuple(live), fresh, self.n + 1)
