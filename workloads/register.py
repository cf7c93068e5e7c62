"""Register: keys that keep their writes until they are read again, and keys that several threads write at once; reads on every node.

Ops        read {"key", "value": null -> v}, write {"key", "value": v}; with cas=true also cas {"key", "value": [old, new]};
           with create=true too, the first changes of a key race to create it: cas {"key", "value": [null, new]}
Values     unique within a key and increasing, so every read identifies the write it saw, and staleness is fast to compute
Load       half of the threads only read, on every node, and mostly keys that were just written; the others write. Two kinds of key take
           turns. A lasting key (most of the ops) has one writer at a time, who reads it before overwriting it, so that a lost write is
           not hidden; it is written once or twice (with cas=true: a few times), and then rests for hundreds of writes. A contended key is
           written by a whole group of about two threads per node; after 25 to 50 ops (every eighth key: eight times as many) or 14 crashes
           the group continues with a new one. With hop, parts, or a --consistency from sequential to the session guarantees, all keys are
           contended
Lists      with appends=true, every third lasting key is a list: a write appends, and a read returns the last element, or the whole list if
           it has an element twice. So a write that is applied twice shows
Sessions   with hop=true each thread alternates reads and writes, each on the next node. parts=... says instead what each thread does with a
           key. With wWr,r one thread writes, moves to the next node (a capital), writes there, and then reads; the others read on their own
           node. The last letter repeats, the last part is for all remaining threads, and parts rotate from key to key (then no key lives
           longer than others)
Final      all lasting keys and the latest 100 contended ones are read on every node
Checker    linearizable-register, per key; with a weaker --consistency (sequential, causal, PRAM, a session guarantee) the checker for it
Needs      Register (with cas=true: CasRegister); with appends=true also Transactions, which must be strictly serializable
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any, ClassVar, NamedTuple, Protocol

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.generators import PENDING, Context, Dice, Generator, concurrent_keys, on_threads
from splitbrain.harness.core.generators.bursts import is_in_burst
from splitbrain.harness.core.op import FAIL, INFO, INVOKE, OK, TIMED_OUT, Op
from splitbrain.harness.core.protocols.capabilities import CasRegister, Register, Transactions
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.protocols.workload import Completion, Workload, WorkloadContext
from splitbrain.harness.core.records.conditions import FinalRead, Overlap, ReadAfterWrite, WorkloadCondition
from splitbrain.harness.core.settings.options import Option
from splitbrain.workloads import list_keys
from splitbrain.workloads.expected_values import ExpectedLatestValues
from splitbrain.workloads.final_reads import SLOWEST_READ_S, insist, on_every_node, read_keys_on_every_node
from splitbrain.workloads.lasting_keys import LastingKeys
from splitbrain.workloads.roles import Roles

RECENT_VALUES = 3  # a cas expects one of the last few values: older ones are rarely still current
CAS_PER_THREE_CHANGES = 2  # two of three changes are cas, as in Jepsen's register tests
MIN_WRITES_WITH_CAS = 7  # successful writes that are required with cas=true
MAX_CRASHES = 14  # each crashed op stays pending for ever and may double the cost of a search, so the key ends after this many
LONG_KEY_PERIOD, LONG_KEY_FACTOR = 8, 8  # some keys live for seconds, so that they see a fault begin or end
MAX_FINAL_KEYS = 100  # contended ones
FINAL_TRIES = 3
CAS_MISMATCH = "the old value differed"
SCATTERED_SHARE = 0.05  # of the operations between two bursts, those that also go to contended keys
NO_SCRIPT_PROGRESS: Mapping[int, tuple[int, int]] = {}
SESSION_GUARANTEES = ("monotonic-reads", "monotonic-writes", "read-your-writes", "writes-follow-reads")
WEAKER_CHECKERS = {
    "sequential": "sequential-register",
    "causal": "causal-register",
    "PRAM": "pram-register",
    **{name: name for name in SESSION_GUARANTEES},
}


class RegisterAndLists(Register, Transactions, Protocol):
    """What appends=true needs."""


class CasRegisterAndLists(CasRegister, Transactions, Protocol):
    """What appends=true needs with cas=true."""


class RegisterWorkload(Workload):
    """Keyed registers with reads and writes on all nodes."""

    name: ClassVar[str] = "register"
    title: ClassVar[str] = "keyed registers: reads on every node while each key is written; linearizable"
    options: ClassVar[Mapping[str, Option]] = {
        "cas": Option(False, "use compare-and-set for most updates; on by default for a client of your own that has `cas`"),
        "create": Option(False, "with cas: race to create each key, by a compare-and-set from no value; the client must support that"),
        "hop": Option(False, "send each operation of a process on a key to the next node (non-sticky sessions)"),
        "parts": Option(
            "", "per-thread scripts for a key, instead of hop, such as wWr,r (r: read, w: write, upper case: on the next node)"
        ),
        "ops_per_key": Option(50, "maximum operations per contended key; each gets a random limit of at least half of this"),
        "lasting": Option(True, "use lasting keys, which show a single lost write, for most operations; false: only contended keys"),
        "appends": Option(False, "store some lasting keys as lists, which show a repeated write; the default faults do if they can"),
    }
    read_only: ClassVar[frozenset[str]] = frozenset({"read"})
    model: ClassVar[str] = "linearizable"
    may_reconnect: ClassVar[bool] = True

    def __init__(self, context: WorkloadContext) -> None:
        super().__init__(context)
        self.cas = bool(context.options.get("cas", False))
        self.create = self.cas and bool(context.options.get("create", False))
        self.hop = bool(context.options.get("hop", False))
        self.parts = parse_parts(str(context.options.get("parts", "")))
        self.ops_per_key = max(2, int(context.options.get("ops_per_key", 50)))
        self.group = choose_group_size(len(context.nodes), context.concurrency)
        if len(self.parts) > self.group:  # the last parts would never run, and the test may depend on them
            problem = f"parts names {len(self.parts)} threads, but each key has only {self.group} here"
            raise UsageError(problem, way_out="use --concurrency 2n, more --nodes, or fewer parts (about two threads per node share a key)")
        self.used: dict[str, None] = {}  # keys in order of first use
        self.lasting = bool(context.options.get("lasting", True))
        # Scripts say what each thread does. And the weaker models allow stale reads: their anomalies need many operations on one key.
        if self.hop or self.parts or context.consistency in WEAKER_CHECKERS:
            self.lasting = False
        if self.lasting:
            self.sparse_prefix = f"{context.prefix}k"
        self.has_readers = self.lasting and self._count_readers() > 0

    @classmethod
    def needs(cls, options: Mapping[str, Any]) -> type:
        """Return the capability Register, or CasRegister with cas=true. With appends=true, it includes Transactions."""
        if options.get("appends"):
            return CasRegisterAndLists if options.get("cas") else RegisterAndLists
        return CasRegister if options.get("cas") else Register

    def load(self) -> Any:
        """Generate operations without end, on contended and lasting keys in turn."""
        contended = self._make_contended_load()
        if not self.lasting:
            return contended
        threads = self.context.concurrency
        readers = frozenset(thread for thread in range(threads) if thread % self.group < self._count_readers())
        roles, has_lists = Roles(self.context.nodes, threads, readers), bool(self.context.options.get("appends"))
        lasting = LastingKeys(self.sparse_prefix, self.context.seed, self.cas, roles, has_lists)
        return _InTurn(contended, lasting, self.context.seed, threads)

    def _count_readers(self) -> int:
        """Return how many threads of a group only read. A race needs two writers."""
        return self.group // 2 if self.group > 2 else 0

    def _make_contended_load(self) -> Generator:
        """Generate operations without end, one key per group of threads. Threads that do not fill a whole group stay idle."""
        active_threads = self.context.concurrency // self.group * self.group
        keyed = concurrent_keys(self.group, self._key, self._make_key_load)
        return (
            keyed if active_threads == self.context.concurrency else on_threads(lambda t: isinstance(t, int) and t < active_threads, keyed)
        )

    def _key(self, number: int) -> str:
        return f"{self.context.prefix}r{number}"

    def _make_key_load(self, key: str) -> Generator:
        number = int(key[len(self._key(0)) - 1 :])
        seed = self.context.seed * 1_000_003 + number
        is_long_lived = (
            number % LONG_KEY_PERIOD == LONG_KEY_PERIOD - 1 and not self.parts
        )  # parts are short: with more keys they run more often
        max_ops = self.ops_per_key * (LONG_KEY_FACTOR if is_long_lived else 1)
        ops = max_ops - Dice(seed).below(max(1, max_ops // 2))  # different lengths, so that groups do not change keys at the same time
        scripts = self._assign_scripts(number, ops)
        readers = self._count_readers()
        nodes, has_sessions = tuple(self.context.nodes), self.context.consistency in WEAKER_CHECKERS
        rules = _KeySettings(seed, self.cas, self.group, readers, nodes, scripts, self.create, self.lasting, has_sessions)
        return _KeyLoad(rules, ops)

    def _assign_scripts(self, number: int, ops: int) -> tuple[str, ...]:
        """Return each thread's script for a key, in the letters of `parts`. Scripts rotate over keys, so each runs on every node."""
        if self.parts:
            return tuple(
                self.parts[min((thread_in_group + number) % self.group, len(self.parts) - 1)] for thread_in_group in range(self.group)
            )
        if not self.hop:
            return ()
        nodes = len(self.context.nodes)
        # Each op moves to the next node. With an even number of nodes, plain alternation would make a thread always write
        # on the same nodes and read on the others, so every second round swaps the two. Every other pair of threads starts
        # half a cycle later.
        cycle = "WR" * (nodes // 2) + "RW" * (nodes // 2) if nodes % 2 == 0 else "WR"  # so that two nodes are both read
        half = len(cycle) // 2
        return tuple((cycle, cycle[half:] + cycle[:half])[thread_in_group // 2 % 2] * ops for thread_in_group in range(self.group))

    def final(self) -> Any:
        """Read all lasting keys and the latest contended ones on every node."""
        lasting = self._list_lasting_keys()
        latest = [key for key in self.used if not (lasting and key.startswith(self.sparse_prefix))][-MAX_FINAL_KEYS:]
        if lasting:
            nodes, threads = self.context.nodes, self.context.concurrency
            return read_keys_on_every_node(nodes, threads, [*lasting, *latest], FINAL_TRIES, FINAL_TRIES * MAX_FINAL_KEYS)

        def reads(node: str) -> list[Generator]:
            return [insist({"f": "read", "value": {"key": key, "value": None}, "node": node}, tries=FINAL_TRIES) for key in latest]

        return on_every_node(self.context.nodes, self.context.concurrency, reads) if latest else None

    def estimate_final_s(self) -> float:
        """Allow for one slow read of each lasting key on each node."""
        return len(self._list_lasting_keys()) * len(self.context.nodes) * SLOWEST_READ_S

    def _list_lasting_keys(self) -> list[str]:
        return [key for key in self.used if key.startswith(self.sparse_prefix)] if self.lasting else []

    def expect_writes(self) -> ExpectedLatestValues:
        """Expect each key's last acknowledged write."""
        return ExpectedLatestValues()

    def apply(self, client: Any, op: Op) -> Any:
        """Perform the operation with the client."""
        key, value = op.value["key"], op.value["value"]
        if key not in self.used:
            self.used[key] = None
        if list_keys.is_list(key):
            return client.txn(list_keys.make_transaction(op), ext=op.ext)
        if op.f == "read":
            return client.read(key, ext=op.ext)
        if op.f == "write":
            return client.write(key, value, ext=op.ext)
        return client.cas(key, value[0], value[1], ext=op.ext)

    def complete(self, op: Op, answer: Any) -> Completion:
        """Return the completion, with the value of a read. A cas that found another value fails."""
        if op.f == "read":
            key = op.value["key"]
            return Completion(OK, {"key": key, "value": list_keys.get_value(answer) if list_keys.is_list(key) else answer})
        if op.f == "cas" and not answer:
            return Completion(FAIL, op.value, CAS_MISMATCH)
        return Completion(OK, op.value)

    def judges(self) -> list[CheckerSpec]:
        """Check linearizability per key, or the promised weaker model, and also measure staleness."""
        return [select_register_checker(self.context.consistency, self.cas), CheckerSpec("staleness", informs=True)]

    def requires(self) -> list[Require]:
        """Require successful reads and writes. With cas=true fewer writes are needed, since only one change in three is a write."""
        return [Require("read"), Require("write", min_ok=MIN_WRITES_WITH_CAS) if self.cas else Require("write")]

    def conditions(self) -> list[WorkloadCondition]:
        """Expect reads on other nodes, and concurrent changes of a key. With cas=true the verdict depends on the latter."""
        conditions: list[WorkloadCondition] = [ReadAfterWrite(["write", "cas"] if self.cas else ["write"], ["read"], essential=True)]
        if self.cas:
            hint = "give two threads a part with w, or leave -w parts out" if self.parts else ""
            conditions.append(Overlap(["cas"], ["cas", "write"], essential=True, hint=hint))
        elif not self.parts:  # parts say exactly who writes when
            conditions.append(Overlap(["write"]))
        return [*conditions, FinalRead("read")]


def select_register_checker(consistency: str, cas: bool = False) -> CheckerSpec:
    """Return the checker for a consistency model of registers."""
    if weaker := WEAKER_CHECKERS.get(consistency):
        return CheckerSpec(weaker)
    return CheckerSpec("linearizable-register", {"model": "cas-register" if cas else "register"})


def choose_group_size(nodes: int, concurrency: int) -> int:
    """Return the number of threads per key: about two per node, at most `concurrency`, and leaving as few idle as possible."""
    sizes = range(min(concurrency, max(2, nodes)), min(concurrency, 3 * nodes) + 1) or range(concurrency, concurrency + 1)
    return min(sizes, key=lambda size: (concurrency % size, abs(size - 2 * nodes), size))


def parse_parts(text: str) -> tuple[str, ...]:
    """Parse the option `parts` into one script per thread. Raise UsageError if it is invalid."""
    parts = tuple(text.split(",")) if text else ()
    if not all(part and set(part) <= set("rwRW") for part in parts):
        raise UsageError(
            f"parts={text!r} is not a list of per-thread scripts",
            way_out="use the letters r, w, R and W, with a comma between threads, such as wWr,r",
        )
    if parts and not {"w", "r"} <= set(text.lower()):
        raise UsageError(f"parts={text!r} lacks reads or writes", way_out="include both, for example wWr,r")
    return parts


@dataclass(frozen=True, slots=True)
class _InTurn(Generator):
    """Gives the contended keys the bursts, in which operations can race, and a few single operations. The lasting keys get the rest.

    So a contended key is never left alone for long. After a failure, it would seem to be down while others are served.
    """

    contended: Generator
    lasting: Generator
    seed: int
    threads: int
    turn: int = 0

    def op(self, ctx: Context) -> tuple[Any, Any]:
        contended, lasting, op = self.contended, self.lasting, PENDING
        if is_in_burst(self.turn, self.threads) or Dice(self.seed + 1, self.turn).random() < SCATTERED_SHARE:
            op, contended = contended.op(ctx)
        if op is PENDING:  # it is not their turn, or no thread of a group is free
            op, lasting = lasting.op(ctx)
        turn = self.turn if op is PENDING else self.turn + 1
        return op, replace(self, contended=contended, lasting=lasting, turn=turn)

    def update(self, ctx: Context, event: Op) -> Generator:
        return replace(self, contended=self.contended.update(ctx, event), lasting=self.lasting.update(ctx, event))


class _KeySettings(NamedTuple):
    """The settings of one key.

    The first `readers` threads of a `group` read, and the others write; if `readers` is 0, all do both. `cast`, if given, overrides that
    with a script for each thread. `may_defer_writes` is set if other keys are written meanwhile: an outage of writes is measured only
    while some are tried. With `has_sessions` the model is about each process's own order, so no reader may change its node unasked.
    """

    seed: int
    cas: bool
    group: int
    readers: int
    nodes: tuple[str, ...]
    cast: tuple[str, ...] = ()
    create: bool = False
    may_defer_writes: bool = False
    has_sessions: bool = False


class _KeyLoad(Generator):
    """Generates one key's operations. It is one class for speed: composing limit, process_limit and reserve takes three times as long.

    left            the number of ops still to generate
    written, reads  the number of changes (writes and cas) and of reads so far
    crashed         the number of ops with unknown outcome
    recent          the last few acknowledged values, from which a cas takes its expected value
    played          each thread's progress in its script
    in_doubt        the key has not been read since a refusal or a lost connection, so a crash may have lost its last write
    """

    __slots__ = ("crashed", "in_doubt", "left", "played", "reads", "recent", "rules", "written")

    def __init__(
        self,
        rules: _KeySettings,
        left: int,
        written: int = 0,
        reads: int = 0,
        crashed: int = 0,
        recent: tuple[int, ...] = (),
        played: Mapping[int, tuple[int, int]] = NO_SCRIPT_PROGRESS,
        in_doubt: bool = False,
    ) -> None:
        self.rules, self.left, self.written, self.reads, self.crashed, self.recent = rules, left, written, reads, crashed, recent
        self.played = played  # thread -> (number of its ops, number of its moves)
        self.in_doubt = in_doubt

    def op(self, ctx: Context) -> tuple[Any, Any]:
        if not self.left or self.crashed >= MAX_CRASHES:
            return None, None
        if not ctx.free:
            return PENDING, self
        rules, thread = self.rules, ctx.free[0]
        assert isinstance(thread, int)
        process, node, played = ctx.process_of[thread], None, self.played
        if rules.cast:
            reading, node, played = self._follow_script(thread)
        elif rules.readers:
            reading = thread % rules.group < rules.readers
        elif self.in_doubt and rules.may_defer_writes:  # no reader would see a loss before the next write hides it
            reading = True
        else:
            reading = (self.written + self.reads) // rules.group % 2 == 1  # all write, then all read
        if not reading:
            f, value = self._choose_change()
            op = Op(-1, ctx.time, process, INVOKE, f, value, None, node)
            return op, _KeyLoad(rules, self.left - 1, self.written + 1, self.reads, self.crashed, self.recent, played, self.in_doubt)
        if not rules.cast and not rules.has_sessions and rules.readers < len(rules.nodes):
            # readers of a whole group are on different nodes; if there are fewer readers than nodes, they rotate
            node = rules.nodes[self.reads % len(rules.nodes)]
        op = Op(-1, ctx.time, process, INVOKE, "read", None, None, node)
        return op, _KeyLoad(rules, self.left - 1, self.written, self.reads + 1, self.crashed, self.recent, played, self.in_doubt)

    def _follow_script(self, thread: int) -> tuple[bool, str, Mapping[int, tuple[int, int]]]:
        """Take the next letter of a thread's script. Return whether it reads, on which node, and the new positions of all threads."""
        rules, (ops_done, moves) = self.rules, self.played.get(thread, (0, 0))
        script = rules.cast[thread % rules.group]
        letter = script[min(ops_done, len(script) - 1)]
        moves += letter.isupper()
        node = rules.nodes[(thread + moves) % len(rules.nodes)]  # worker i is on node i
        return letter in "rR", node, {**self.played, thread: (ops_done + 1, moves)}

    def _choose_change(self) -> tuple[str, Any]:
        """Return a write of the next value, or a cas to it from one of the last values, most often the latest."""
        value = self.written + 1
        if self.rules.create and not self.recent and self.written < self.rules.group:
            return "cas", [None, value]
        if self.rules.cas and self.recent:
            dice = Dice(self.rules.seed, value)
            if dice.below(3) < CAS_PER_THREE_CHANGES:
                return "cas", [dice.choice((*self.recent, self.recent[-1])), value]
        return "write", value

    def update(self, ctx: Context, event: Op) -> Generator:
        crashed, recent, in_doubt = self.crashed, self.recent, self.in_doubt
        if event.type in (INFO, FAIL) and event.error != CAS_MISMATCH:
            crashed += event.type == INFO
            in_doubt = event.error != TIMED_OUT  # reads that hang would take the turns of the writes that measure the outage
        elif event.type == OK and event.f == "read" and in_doubt:
            in_doubt = False
        elif event.type == OK and event.f != "read" and self.rules.cas:
            written = event.value[1] if event.f == "cas" else event.value
            recent = (*recent, written)[-RECENT_VALUES:]
        else:
            return self
        return _KeyLoad(self.rules, self.left, self.written, self.reads, crashed, recent, self.played, in_doubt)
