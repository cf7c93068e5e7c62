"""Write skew: pairs of registers; each transaction reads both of a pair and writes one of them.

Ops        txn [["r", x, null -> v], ["r", y, null -> v], ["w", x or y, v]]; one in four only reads
Values     count from 1 within each pair
Load       few pairs at a time, so that transactions contend for them; after 20 writes a new pair replaces the old one
Final      every key is read on every node
Checker    rw-register. Two transactions that each read what the other overwrites are G2-item, which snapshot isolation allows and
           serializability does not
Needs      RegisterTransactions; with interactive=true InteractiveTransactions
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from splitbrain.harness.core.generators import PENDING, Context, Dice, Generator
from splitbrain.harness.core.op import INVOKE, Op
from splitbrain.harness.core.settings.options import Option
from splitbrain.workloads.rw_register import INTERACTIVE, RwRegisterWorkload

WRITES_PER_PAIR = 20
TXNS_PER_READ_ONLY = 4  # one transaction in this many only reads


class WriteSkewWorkload(RwRegisterWorkload):
    """Pairs of registers that transactions read together."""

    name: ClassVar[str] = "write-skew"
    title: ClassVar[str] = "transactions that read two registers and write one: no write skew (G2-item); serializable"
    options: ClassVar[Mapping[str, Option]] = {
        "pairs": Option(2, "number of active register pairs; fewer means more contention"),
        "interactive": INTERACTIVE,
    }
    model: ClassVar[str] = "serializable"

    def load(self) -> Any:
        """Generate transactions without end."""
        pairs = max(1, int(self.context.options.get("pairs", 2)))
        return _Load(self.context.seed, self.context.prefix, tuple((number, 0) for number in range(pairs)), pairs)


class _Load(Generator):
    """Generates transactions. `live` has (number, writes so far) of each live pair, and `fresh` is the next unused number."""

    __slots__ = ("fresh", "live", "n", "prefix", "seed")

    def __init__(self, seed: int, prefix: str, live: tuple[tuple[int, int], ...], fresh: int, n: int = 0) -> None:
        self.seed, self.prefix, self.live, self.fresh, self.n = seed, prefix, live, fresh, n

    def op(self, ctx: Context) -> tuple[Any, Any]:
        if not ctx.free:
            return PENDING, self
        dice, live, fresh = Dice(self.seed, self.n), list(self.live), self.fresh
        slot = dice.below(len(live))
        number, writes = live[slot]
        pair = [f"{self.prefix}p{number}{side}" for side in "ab"]
        mops: list[list[Any]] = [["r", key, None] for key in pair]
        if dice.below(TXNS_PER_READ_ONLY):
            mops.append(["w", dice.choice(pair), writes + 1])
            live[slot] = (number, writes + 1)
            if writes + 1 == WRITES_PER_PAIR:
                live[slot], fresh = (fresh, 0), fresh + 1
        op = Op(-1, ctx.time, ctx.process_of[ctx.free[0]], INVOKE, "txn", mops)
        return op, _Load(self.seed, self.prefix, tuple(live), fresh, self.n + 1)
