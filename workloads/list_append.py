"""List-append: transactions that read lists and append unique elements to them.

Ops        txn [["append", k, e], ["r", k, null -> [e, ..]], ..]
Values     elements count from 1 within each key, so each is appended once; a read shows the order of all appends before it
Load       1 to 4 micro-ops over 10 live keys, by default key i half as often as key i - 1; after 32 appends a key is replaced by a new one
Readers    for strict serializability on several nodes, one thread per node only reads, the keys that were appended to last
Final      every key is read on every node
Checker    list-append: strict serializability and all weaker models, as Elle does
Needs      Transactions; with interactive=true InteractiveTransactions
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, ClassVar

from splitbrain.harness.core.generators import PENDING, Context, Dice, Generator
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.protocols.capabilities import InteractiveTransactions, Transactions
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.protocols.workload import Completion, Workload, WorkloadContext
from splitbrain.harness.core.records.conditions import FinalRead, Overlap, ReadAfterWrite, WorkloadCondition
from splitbrain.harness.core.settings.options import Option
from splitbrain.workloads.expected_values import ExpectedAppends
from splitbrain.workloads.final_reads import insist, on_every_node
from splitbrain.workloads.interactive import run_in_transaction
from splitbrain.workloads.roles import Roles, reserve_readers

MAX_FINAL_KEYS, KEYS_PER_FINAL_READ = 2000, 20  # the usual time limit of the final reads is for this many keys
FINAL_READ_S_PER_KEY = 0.01  # each further key extends it by this much
MAX_READER_KEYS = 4
DISTRIBUTIONS = ("geometric", "zipf", "uniform")


class ListAppendWorkload(Workload):
    """Transactions over lists."""

    name: ClassVar[str] = "list-append"
    title: ClassVar[str] = "transactions that read and append to lists; strict-serializable"
    options: ClassVar[Mapping[str, Option]] = {
        "keys": Option(10, "number of active keys"),
        "distribution": Option(
            "geometric", "how often key i is used: half as often as key i - 1, in proportion to 1/i, or all alike", DISTRIBUTIONS
        ),
        "max_txn_length": Option(4, "maximum number of micro-ops in a transaction"),
        "max_writes_per_key": Option(32, "appends to a key before a new one replaces it"),
        "final_txn_length": Option(KEYS_PER_FINAL_READ, "number of keys per final read"),
        "readers": Option(True, "for strict serializability: one thread per node only reads, so that waiting writers hide no stale read"),
        "interactive": Option(False, "use interactive transactions: one request per micro-op instead of one per transaction"),
    }
    model: ClassVar[str] = "strict-serializable"
    may_reconnect: ClassVar[bool] = True
    write: ClassVar[str] = "append"  # the micro-op that is not a read
    capability: ClassVar[type] = Transactions

    def __init__(self, context: WorkloadContext) -> None:
        super().__init__(context)
        options = context.options
        self.keys = max(1, int(options.get("keys", 10)))
        self.longest = max(1, int(options.get("max_txn_length", 4)))
        self.most_writes = max(1, int(options.get("max_writes_per_key", 32)))
        self.used: dict[str, None] = {}  # keys in order of first use
        self._roles = reserve_readers(context) if self.write == "append" and options.get("readers") else None
        self.has_readers = self._roles is not None

    @classmethod
    def needs(cls, options: Mapping[str, Any]) -> type:
        """Return the capability Transactions, or InteractiveTransactions with interactive=true."""
        return InteractiveTransactions if options.get("interactive") else cls.capability

    def load(self) -> Any:
        """Generate transactions without end."""
        live = tuple((number, 0) for number in range(self.keys))
        distribution = self.context.options.get("distribution", "geometric")
        settings = _Settings(self.context.seed, self.context.prefix, self.longest, self.most_writes, self.write, distribution)
        txns = _Txns(settings, live, self.keys)
        if self._roles is None:
            return txns
        return _WithReaders(txns, self._roles, min(self.longest, MAX_READER_KEYS), (f"{self.context.prefix}l0",))

    def final(self) -> Any:
        """Read every key that was used on every node, several keys per transaction."""
        keys = list(self.used)
        size = max(1, int(self.context.options.get("final_txn_length", KEYS_PER_FINAL_READ)))
        groups = [keys[i : i + size] for i in range(0, len(keys), size)]

        def reads(node: str) -> list[Generator]:
            return [insist({"f": "txn", "value": [["r", key, None] for key in group], "node": node}, tries=5) for group in groups]

        return on_every_node(self.context.nodes, self.context.concurrency, reads, self.estimate_final_s()) if groups else None

    def estimate_final_s(self) -> float:
        """Allow for the keys of a long run."""
        return max(0, len(self.used) - MAX_FINAL_KEYS) * FINAL_READ_S_PER_KEY

    def expect_writes(self) -> ExpectedAppends:
        """Expect each committed append."""
        return ExpectedAppends()

    def apply(self, client: Any, op: Op) -> Any:
        """Perform the operation with the client."""
        self.used.update(dict.fromkeys(key for _, key, _ in op.value))
        return self.txn(client, op)

    def txn(self, client: Any, op: Op) -> Any:
        """Run the transaction, in one call or interactively."""
        if self.context.options.get("interactive"):
            return run_in_transaction(client, op.value, op.ext)
        return (client.txn if self.capability is Transactions else client.rw_txn)(op.value, ext=op.ext)

    def complete(self, op: Op, answer: Any) -> Completion:
        """Return the transaction as the client completed it."""
        return Completion(OK, [list(mop) for mop in answer])

    def judges(self) -> list[CheckerSpec]:
        """Check for cycles and other anomalies of lists."""
        return [CheckerSpec("list-append")]

    def requires(self) -> list[Require]:
        """Require committed transactions."""
        return [Require("txn")]

    def conditions(self) -> list[WorkloadCondition]:
        """Expect transactions to overlap on a key, since only those test isolation, and reads to follow writes."""
        return [
            Overlap([self.write], [self.write, "r"], essential=True),
            ReadAfterWrite([self.write], ["r"], essential=True),
            FinalRead("txn"),
        ]


class _Settings:
    """Settings shared by all transactions of a run.

    longest       the maximum number of micro-ops in a transaction
    most_writes   the number of writes after which a key is replaced
    write         the name of the writing micro-op: "append" or "w"
    sample_slot   draws one of n live keys
    """

    __slots__ = ("longest", "most_writes", "prefix", "sample_slot", "seed", "write")

    def __init__(self, seed: int, prefix: str, longest: int, most_writes: int, write: str, distribution: str = "geometric") -> None:
        self.seed, self.prefix, self.longest, self.most_writes, self.write = seed, prefix, longest, most_writes, write
        self.sample_slot = {"geometric": _sample_geometric, "zipf": _sample_zipf, "uniform": _sample_uniform}[distribution]


class _Txns(Generator):
    """Generates transactions.

    shape  the constant settings
    live   (key number, writes so far) of each key in use, the most frequently chosen first
    fresh  the next unused key number
    n      the number of transactions so far, which seeds the next one's random choices
    """

    __slots__ = ("fresh", "live", "n", "shape")

    def __init__(self, shape: _Settings, live: Sequence[tuple[int, int]], fresh: int, n: int = 0) -> None:
        self.shape, self.live, self.fresh, self.n = shape, live, fresh, n

    def op(self, ctx: Context) -> tuple[Any, Any]:
        if not ctx.free:
            return PENDING, self
        shape, live, fresh = self.shape, list(self.live), self.fresh
        dice = Dice(shape.seed, self.n)
        mops: list[list[Any]] = []
        for _ in range(1 + dice.below(shape.longest)):
            slot = shape.sample_slot(dice, len(live))
            number, writes = live[slot]
            key = f"{shape.prefix}l{number}"
            if dice.below(2):
                mops.append(["r", key, None])
                continue
            mops.append([shape.write, key, writes + 1])
            if writes + 1 < shape.most_writes:
                live[slot] = (number, writes + 1)
            else:
                live[slot], fresh = (fresh, 0), fresh + 1
        return Op(-1, ctx.time, ctx.process_of[ctx.free[0]], INVOKE, "txn", mops), _Txns(shape, tuple(live), fresh, self.n + 1)


@dataclass(frozen=True, slots=True)
class _WithReaders(Generator):
    """Gives the writers their transactions. The readers read `latest`: the last `length` keys with an acknowledged append."""

    txns: Generator
    roles: Roles
    length: int
    latest: tuple[str, ...]

    def op(self, ctx: Context) -> tuple[Any, Any]:
        if not ctx.free:
            return PENDING, self
        thread = ctx.free[0]
        assert isinstance(thread, int)
        if self.roles.should_write(thread, ctx.time):
            op, txns = self.txns.op(ctx)
            return op, replace(self, txns=txns)
        return Op(-1, ctx.time, ctx.process_of[thread], INVOKE, "txn", [["r", key, None] for key in self.latest]), self

    def update(self, ctx: Context, event: Op) -> Generator:
        thread = ctx.thread_of(event)
        if not isinstance(thread, int):
            return self
        appended = [key for f, key, _ in event.value if f != "r"] if event.type == OK else []
        latest = tuple(dict.fromkeys([*reversed(appended), *self.latest]))[: self.length]
        return replace(self, roles=self.roles.observe(thread, event), latest=latest)


def _sample_geometric(dice: Dice, n: int) -> int:
    """Return a geometrically distributed number below n: 0 half of the time, 1 a quarter, and so on."""
    bits = dice.bits()
    trailing_zeros = (bits & -bits).bit_length() - 1 if bits else 63  # bits & -bits isolates the lowest set bit
    return trailing_zeros % n


def _sample_zipf(dice: Dice, n: int) -> int:
    """Return a number i below n with a probability of about 1/(i + 1), by inverting the integral of 1/x from 1 to n + 1."""
    return min(n, int((n + 1) ** dice.random())) - 1


def _sample_uniform(dice: Dice, n: int) -> int:
    return dice.below(n)
