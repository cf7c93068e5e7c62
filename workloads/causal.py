"""Causal: conversations in which each line is a separate key; a reader who has seen an answer must also find its question.

Ops        read {"key", "value": null -> v}, write {"key", "value": 1}
Values     each key is written once; null means that its line is not there yet
Load       a process that reads the newest line of a conversation writes the next one; if another process already did, it reads the previous
           line. A conversation has up to six lines and about two threads per node, so an answer is often written and read while its
           question is still on its way to the reader. After sixty ops a new conversation replaces it
Checker    causal-register over all keys (`noncausal`); with another --consistency the register checker for that model
Needs      Register
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar, NamedTuple

from splitbrain.harness.core.generators import PENDING, Context, Dice, Generator
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.protocols.capabilities import Register
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.protocols.workload import Completion, Workload, WorkloadContext
from splitbrain.harness.core.records.conditions import ReadAfterWrite, WorkloadCondition
from splitbrain.harness.core.settings.options import Option
from splitbrain.workloads.register import choose_group_size, select_register_checker

MAX_LINES, OPS_PER_CONVERSATION = 6, 60  # at 200 ops/s a conversation of 60 ops lasts 0.3 s, longer than most link delays


class CausalWorkload(Workload):
    """Questions and answers on separate keys, related only by causality."""

    name: ClassVar[str] = "causal"
    title: ClassVar[str] = "dependent writes across keys: no client sees a write without those it depends on; causal"
    options: ClassVar[Mapping[str, Option]] = {"hop": Option(False, "send each operation to a random node (non-sticky sessions)")}
    read_only: ClassVar[frozenset[str]] = frozenset({"read"})
    model: ClassVar[str] = "causal"

    def __init__(self, context: WorkloadContext) -> None:
        super().__init__(context)
        hop = bool(context.options.get("hop", False))
        self.rules = _Settings(context.seed, context.prefix, tuple(context.nodes) if hop else ())

    @classmethod
    def needs(cls, options: Mapping[str, Any]) -> type:
        """Return the capability Register."""
        return Register

    def load(self) -> Any:
        """Generate conversations without end."""
        conversation_count = self.context.concurrency // choose_group_size(len(self.context.nodes), self.context.concurrency)
        return _ConversationGenerator(self.rules, tuple(_Conversation(number) for number in range(conversation_count)), {})

    def apply(self, client: Any, op: Op) -> Any:
        """Perform the operation with the client."""
        if op.f == "read":
            return client.read(op.value["key"], ext=op.ext)
        return client.write(op.value["key"], op.value["value"], ext=op.ext)

    def complete(self, op: Op, answer: Any) -> Completion:
        """Return the completion, with the value of a read."""
        return Completion(OK, {"key": op.value["key"], "value": answer} if op.f == "read" else op.value)

    def judges(self) -> list[CheckerSpec]:
        """Check the promised model, by default causal memory, over all keys."""
        return [select_register_checker(self.context.consistency)]

    def requires(self) -> list[Require]:
        """Require successful reads and writes."""
        return [Require("read"), Require("write")]

    def conditions(self) -> list[WorkloadCondition]:
        """Expect lines to be read on other nodes than they were written on."""
        return [ReadAfterWrite(["write"], ["read"], essential=True)]


class _Settings(NamedTuple):
    """Settings shared by all conversations. `nodes` are the nodes that operations may go to; empty if processes stay on their own."""

    seed: int
    prefix: str
    nodes: tuple[str, ...]


class _Conversation(NamedTuple):
    """A conversation: the number of lines whose writes have begun, and the number of its ops."""

    number: int
    lines: int = 0
    ops: int = 0


class _ConversationGenerator(Generator):
    """Generates the operations of the conversations that are in progress.

    rules  the constant settings
    talks  the conversations in progress
    at     process -> (conversation number, line, whether its read found the line), for the line that it is reading or has just read
    n      the number of ops so far, which seeds the next op's random choices
    """

    __slots__ = ("at", "n", "rules", "talks")

    def __init__(self, rules: _Settings, talks: tuple[_Conversation, ...], at: Mapping[Any, tuple[int, int, bool]], n: int = 0) -> None:
        self.rules, self.talks, self.at, self.n = rules, talks, at, n

    def op(self, ctx: Context) -> tuple[Any, Any]:
        if not ctx.free:
            return PENDING, self
        rules, process, dice = self.rules, ctx.process_of[ctx.free[0]], Dice(self.rules.seed, self.n)
        slot, line, writing = self._choose_step(process, dice)
        conversation = self.talks[slot]
        value = {"key": f"{rules.prefix}t{conversation.number}.{line}", "value": 1 if writing else None}
        node = dice.choice(rules.nodes) if rules.nodes else None
        op = Op(-1, ctx.time, process, INVOKE, "write" if writing else "read", value, None, node)
        return op, self._advance(slot, conversation, line, process, writing)

    def _choose_step(self, process: Any, dice: Dice) -> tuple[int, int, bool]:
        """Return the process's next step: (index of a conversation, line, whether to write it)."""
        number, line, has_seen = self.at.get(process, (-1, 0, False))
        slot = next((i for i, conversation in enumerate(self.talks) if has_seen and conversation.number == number), -1)
        # The process has seen the newest line, so it answers it.
        if slot >= 0 and line + 1 == self.talks[slot].lines < MAX_LINES:
            return slot, line + 1, True
        # It cannot answer, so it reads the previous line, which causality requires it to find.
        if slot >= 0 and line:
            return slot, line - 1, False
        # Otherwise it reads the newest line of a random conversation, or writes the first line if there is none.
        slot = dice.below(len(self.talks))
        return slot, max(0, self.talks[slot].lines - 1), self.talks[slot].lines == 0

    def _advance(self, slot: int, conversation: _Conversation, line: int, process: Any, writing: bool) -> _ConversationGenerator:
        updated = _Conversation(conversation.number, conversation.lines + writing, conversation.ops + 1)
        if updated.ops >= OPS_PER_CONVERSATION:
            updated = _Conversation(max(other.number for other in self.talks) + 1)
        talks = (*self.talks[:slot], updated, *self.talks[slot + 1 :])
        at = {other: position for other, position in self.at.items() if other != process}
        if not writing:
            at[process] = (conversation.number, line, False)
        return _ConversationGenerator(self.rules, talks, at, self.n + 1)

    def update(self, ctx: Context, event: Op) -> Generator:
        if event.type == INVOKE or event.process not in self.at:
            return self
        number, line, _ = self.at[event.process]
        at = {other: position for other, position in self.at.items() if other != event.process}
        if event.type == OK and event.value["value"] is not None:
            at[event.process] = (number, line, True)
        return _ConversationGenerator(self.rules, self.talks, at, self.n)
