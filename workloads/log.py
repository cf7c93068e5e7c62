"""Log: values are sent to a few topics, and polled by consumers, each with its own position.

Ops        send [["send", topic, n -> [offset, n]]]; poll [["poll" -> {topic: [[offset, n], ..]}]]; assign [topic, ..], from the beginning;
           with subscribe=true subscribe [topic, ..] instead; with txn=true txn, of up to four of these micro-ops
Values     count from 0 within each topic; with max_writes_per_key a new topic replaces one that has had that many
Load       every client sends and polls. A new client, and one whose last op failed, first selects its topics; now and then others select
           theirs again, which makes a group rebalance
Final      on every node all topics are polled from the beginning to the last acknowledged offset
Checker    log: values that were lost, never sent, skipped, reordered or duplicated
Needs      Log; with txn=true TransactionalLog
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar, NamedTuple

from splitbrain.harness.core.generators import PENDING, Context, Dice, Generator
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.protocols.capabilities import Log, TransactionalLog
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.protocols.workload import Completion, Workload, WorkloadContext
from splitbrain.harness.core.records.conditions import Overlap, ReadAfterWrite, WorkloadCondition
from splitbrain.harness.core.settings.options import Option
from splitbrain.workloads.final_polls import FROM_START, ExpectedRecords, PollToEnd
from splitbrain.workloads.final_reads import on_every_node
from splitbrain.workloads.interactive import Steps, run_steps

RESELECT_SHARE = 0.02  # fraction of ops that select a client's topics again
MAX_TXN_LENGTH = 4  # micro-ops of a transaction
TOPICS_PER_FINAL_POLL = 20  # topics that one final poll asks for, if topics are replaced


class LogWorkload(Workload):
    """Topics with producers and consumers."""

    name: ClassVar[str] = "log"
    title: ClassVar[str] = "Kafka-style topics that clients send to and poll: nothing lost, skipped or reordered"
    options: ClassVar[Mapping[str, Option]] = {
        "topics": Option(3, "number of topics; fewer means more producers per topic"),
        "max_writes_per_key": Option(0, "sends to a topic before a new one replaces it; 0: no limit"),
        "subscribe": Option(False, "use a consumer group, with rebalancing"),
        "txn": Option(False, "group several sends and polls into one transaction"),
        "retention": Option(False, "the system may delete a topic's oldest records"),
        "compaction": Option(False, "the system may delete records by compaction"),
    }
    read_only: ClassVar[frozenset[str]] = frozenset({"poll", "assign", "subscribe"})
    streams: ClassVar[frozenset[str]] = read_only
    grows: ClassVar[bool] = True
    model: ClassVar[str] = "linearizable"

    def __init__(self, context: WorkloadContext) -> None:
        super().__init__(context)
        self.topics = tuple(context.prefix + name for name in _name_first_topics(context.options))
        self.most_writes = max(0, int(context.options.get("max_writes_per_key", 0)))
        self.used = dict.fromkeys(self.topics)  # topics in order of first use

    @classmethod
    def needs(cls, options: Mapping[str, Any]) -> type:
        """Return the capability Log, or TransactionalLog with txn=true."""
        return TransactionalLog if options.get("txn") else Log

    @classmethod
    def list_planned_keys(cls, options: Mapping[str, Any]) -> list[str] | None:
        """Return the topics, unless new ones replace them."""
        return None if int(options.get("max_writes_per_key", 0)) > 0 else _name_first_topics(options)

    def load(self) -> Any:
        """Generate sends and polls without end."""
        options, context = self.context.options, self.context
        group = f"{context.prefix}group" if options.get("subscribe") else ""
        rules = _Settings(context.seed, f"{context.prefix}log", group, bool(options.get("txn")), self.most_writes)
        return _Load(rules, tuple((number, 0) for number in range(len(self.topics))))

    def final(self) -> Any:
        """Poll all topics on every node, from the beginning until nothing more arrives."""
        topics = tuple(self.used)
        size = TOPICS_PER_FINAL_POLL if self.most_writes else len(topics)

        def polls(node: str) -> list[Generator]:
            return [PollToEnd(topics[start : start + size], node) for start in range(0, len(topics), size)]

        return on_every_node(self.context.nodes, self.context.concurrency, polls)

    def expect_writes(self) -> ExpectedRecords:
        """Expect each acknowledged record on every node."""
        return ExpectedRecords(self)

    def apply(self, client: Any, op: Op) -> Any:
        """Perform the operation with the client."""
        if op.f in ("send", "txn"):
            self.used.update((mop[1], None) for mop in op.value if mop[0] == "send")
        if op.f == "assign":
            return run_steps(_assign_from_start(client, op))
        if op.f == "subscribe":
            return client.subscribe(op.value, ext=op.ext)
        if op.f == "txn":
            return client.log_txn(op.value, ext=op.ext)
        return client.poll(ext=op.ext) if op.f == "poll" else client.send(op.value[0][1], op.value[0][2], ext=op.ext)

    def complete(self, op: Op, answer: Any) -> Completion:
        """Return the completion, with the offsets of sends and the results of polls."""
        if op.f == "send":
            _, topic, value = op.value[0]
            return Completion(value=[["send", topic, [answer, value]]])
        if op.f == "poll":
            return Completion(value=[["poll", {topic: [list(pair) for pair in pairs] for topic, pairs in answer.items() if pairs}]])
        return Completion(value=[list(mop) for mop in answer] if op.f == "txn" else op.value)

    def judges(self) -> list[CheckerSpec]:
        """Compare the polled values with the sent ones."""
        deletions = {name: True for name in ("retention", "compaction") if self.context.options.get(name)}
        return [CheckerSpec("log", deletions)]

    def requires(self) -> list[Require]:
        """Require sends and polls under load, and final polls on every node."""
        return [
            *([Require("txn")] if self.context.options.get("txn") else [Require("send"), Require("poll")]),
            Require("poll", where="final"),
        ]

    def conditions(self) -> list[WorkloadCondition]:
        """Expect concurrent sends, which compete for an offset, and polls under load that follow them on other nodes."""
        return [Overlap(["send"]), ReadAfterWrite(["send"], ["poll"], keys=[], under_load=True)]


def _name_first_topics(options: Mapping[str, Any]) -> list[str]:
    return [f"log{number}" for number in range(max(1, int(options.get("topics", 3))))]


def _assign_from_start(client: Any, op: Op) -> Steps:
    yield client.assign(op.value, ext=op.ext)
    for topic in op.value:
        yield client.seek(topic, 0)


class _Settings(NamedTuple):
    """The constant settings.

    group        the name of the consumer group, or "" if each consumer reads alone
    txn          whether sends and polls are grouped into transactions
    most_writes  the number of sends after which a topic is replaced, or 0 for no limit
    """

    seed: int
    prefix: str
    group: str
    txn: bool
    most_writes: int


class _Load(Generator):
    """Generates sends and polls. `sent` has (number, values sent) of each live topic; `reading` has the processes with topics."""

    __slots__ = ("n", "reading", "rules", "sent")

    def __init__(self, rules: _Settings, sent: tuple[tuple[int, int], ...], n: int = 0, reading: frozenset[Any] = frozenset()) -> None:
        self.rules, self.sent, self.n, self.reading = rules, sent, n, reading

    def op(self, ctx: Context) -> tuple[Any, Any]:
        if not ctx.free:
            return PENDING, self
        rules, process, dice, sent = self.rules, ctx.process_of[ctx.free[0]], Dice(self.rules.seed, self.n), list(self.sent)
        if process not in self.reading or dice.random() < RESELECT_SHARE:
            topics = [f"{rules.prefix}{number}" for number, _ in sent]
            assigned_topics = [topic for topic in topics if dice.below(2)] or [dice.choice(topics)]
            f, value, ext = ("subscribe", topics, {"group": rules.group}) if rules.group else ("assign", assigned_topics, FROM_START)
            return Op(-1, ctx.time, process, INVOKE, f, value, None, None, ext), _Load(rules, self.sent, self.n + 1, self.reading)
        mops: list[list[Any]] = []
        for _ in range(1 + dice.below(MAX_TXN_LENGTH) if rules.txn else 1):
            if dice.below(2):
                mops.append(["poll"])
                continue
            slot = dice.below(len(sent))
            number, count = sent[slot]
            mops.append(["send", f"{rules.prefix}{number}", count])
            # A full topic is replaced by one with the next unused number.
            sent[slot] = (max(sent)[0] + 1, 0) if count + 1 == rules.most_writes else (number, count + 1)
        f = "txn" if rules.txn else mops[0][0]
        return Op(-1, ctx.time, process, INVOKE, f, mops), _Load(rules, tuple(sent), self.n + 1, self.reading)

    def update(self, ctx: Context, event: Op) -> Generator:
        if event.type == INVOKE:
            return self
        if event.type != OK:  # its next client has read nothing yet
            return _Load(self.rules, self.sent, self.n, self.reading - {event.process})
        reading = self.reading | {event.process} if event.f in ("assign", "subscribe") else self.reading
        return _Load(self.rules, self.sent, self.n, reading)
