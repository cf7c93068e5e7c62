"""Watch: some clients write keys, others watch them, and each watch continues where the previous one ended.

Ops        put {"key", "value": n}, delete {"key"}: their completions' ext has the revision;
           watch {"from": revision, "prefix"} -> the events within `seconds`, in order
Values     integers, unique in the whole run
Load       one half of the threads writes and deletes few keys; the others watch all of them, from node to node. One watch of
           four starts further back, where events must be repeated. If that is compacted, the next one starts at the oldest revision
Final      a last write, and on every node a watch that must reach it
Checker    watch: events that are missing, duplicated or reordered, or that never happened
Needs      WatchedKeys
"""

from __future__ import annotations

import asyncio
import inspect
import time
from collections.abc import Iterator, Mapping
from typing import Any, ClassVar, NamedTuple

from splitbrain.harness.core.errors import Compacted
from splitbrain.harness.core.generators import PENDING, Context, Dice, Generator, limit, phases, until_ok
from splitbrain.harness.core.op import FAIL, INVOKE, OK, Op
from splitbrain.harness.core.protocols.capabilities import Result, WatchedKeys
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.protocols.workload import Completion, Workload, WorkloadContext
from splitbrain.harness.core.records.conditions import Overlap, ReadAfterWrite, WorkloadCondition
from splitbrain.harness.core.settings.options import Option
from splitbrain.workloads.final_reads import insist, on_every_node
from splitbrain.workloads.interactive import Steps, run_steps

MAX_REWIND_REVISIONS = 50  # how many revisions further back a watch may start
FINAL_WATCH_REVISIONS = 2000  # how many revisions the last watches cover
FINAL_WATCH_S = 3.0  # how long they wait for the last write
LAST_VALUE = "last"  # the value of the last write


class WatchWorkload(Workload):
    """Keys that some clients write while others watch them."""

    name: ClassVar[str] = "watch"
    title: ClassVar[str] = "keys that are written and watched: every change is delivered once, in order"
    options: ClassVar[Mapping[str, Option]] = {
        "keys": Option(5, "number of keys"),
        "deletes": Option(0.1, "fraction of writes that delete a key"),
        "seconds": Option(0.3, "seconds that a watch lasts before a new one resumes from its revision"),
    }
    read_only: ClassVar[frozenset[str]] = frozenset({"watch"})
    streams: ClassVar[frozenset[str]] = read_only
    model: ClassVar[str] = "linearizable"
    keeps_processes: ClassVar[bool] = True

    def __init__(self, context: WorkloadContext) -> None:
        super().__init__(context)
        self.prefix = f"{context.prefix}w"
        self.seconds = float(context.options.get("seconds", 0.3))
        self.revisions: tuple[int, int] | None = None  # the first and the highest revision of a write

    @classmethod
    def needs(cls, options: Mapping[str, Any]) -> type:
        """Return the capability WatchedKeys."""
        return WatchedKeys

    def load(self) -> Any:
        """Generate writes and watches without end."""
        context = self.context
        keys, deletes = max(1, int(context.options.get("keys", 5))), float(context.options.get("deletes", 0.1))
        return _Load(_Settings(context.seed, self.prefix, keys, tuple(context.nodes), context.concurrency // 2, deletes))

    def final(self) -> Any:
        """Write once more, then run a watch on every node that must show that write."""
        if self.revisions is None:
            return None
        first, highest = self.revisions
        value = {"from": max(first, highest - FINAL_WATCH_REVISIONS), "prefix": self.prefix, "until": LAST_VALUE}
        watches = on_every_node(self.context.nodes, self.context.concurrency, lambda node: [until_ok(limit(5, _FinalWatch(value, node)))])
        return phases(insist({"f": "put", "value": {"key": f"{self.prefix}0", "value": LAST_VALUE}}), watches)

    def apply(self, client: Any, op: Op) -> Any:
        """Perform the operation with the client."""
        if op.f != "watch":
            return run_steps(self._write(client, op))
        stream = client.watch(self.prefix, op.value["from"])
        until = op.value.get("until")
        seconds = FINAL_WATCH_S if until else self.seconds
        return _collect_blocking(stream, seconds, until) if hasattr(stream, "__next__") else _collect(stream, seconds, until)

    def _write(self, client: Any, op: Op) -> Steps:
        key = op.value["key"]
        answer = yield client.put(key, op.value["value"], ext=op.ext) if op.f == "put" else client.delete(key, ext=op.ext)
        revision = answer.ext.get("revision") if isinstance(answer, Result) and answer.ext else None
        if revision is not None:
            first, highest = self.revisions or (revision, revision)
            self.revisions = min(first, revision), max(highest, revision)
        return answer

    def complete(self, op: Op, answer: Any) -> Completion:
        """Return the completion, with a watch's events. A final watch succeeds only if it reached the last write."""
        if op.f != "watch":
            return Completion(value=op.value)
        if isinstance(answer, Compacted):
            return Completion(FAIL, op.value, str(answer), {"compacted": answer.after})
        if op.value.get("until") and not _contains_value(answer, op.value["until"]):
            return Completion(FAIL, op.value, f"the last write was not delivered within {FINAL_WATCH_S:g} s")
        return Completion(value=answer)

    def judges(self) -> list[CheckerSpec]:
        """Compare the events with the writes."""
        return [CheckerSpec("watch")]

    def requires(self) -> list[Require]:
        """Require writes and watches under load, and a final watch on every node."""
        return [Require("put"), Require("watch", min_ok=5), Require("watch", where="final")]

    def conditions(self) -> list[WorkloadCondition]:
        """Expect watches to overlap writes, and to catch up with writes on other nodes."""
        return [Overlap(["watch"], ["put", "delete"], keys=[]), ReadAfterWrite(["put"], ["watch"], keys=[], under_load=True)]


def _contains_value(deliveries: Any, value: Any) -> bool:
    events = [event for delivery in deliveries for event in (delivery if isinstance(delivery, list) else [delivery])]
    return any(event.get("value") == value for event in events)


async def _collect(stream: Any, seconds: float, until: Any) -> list[Any] | Compacted:
    """Collect events for some seconds, or until a value arrives. If the stream breaks, return the events received so far."""
    received: list[Any] = []
    try:
        async with asyncio.timeout(seconds):
            stream = await stream if inspect.isawaitable(stream) else stream
            async for item in stream:
                received += [item] if item is not None else []
                if until is not None and item is not None and _contains_value([item], until):
                    break
    except TimeoutError:
        pass
    except Compacted as error:
        return received or error
    except Exception:
        if not received:
            raise
    finally:
        if hasattr(stream, "aclose"):
            await stream.aclose()
    return received


def _collect_blocking(stream: Iterator[Any], seconds: float, until: Any) -> list[Any] | Compacted:
    received, end = list[Any](), time.monotonic() + seconds
    try:
        for item in stream:
            received += [item] if item is not None else []
            if time.monotonic() > end or (until is not None and item is not None and _contains_value([item], until)):
                break
    except Compacted as error:
        return received or error
    return received


def _get_compacted_revision(event: Op) -> int | None:
    """Return the revision after which the next watch can start, if this one failed because of compaction; else None."""
    return (event.ext or {}).get("compacted") if event.type == FAIL else None


class _FinalWatch(Generator):
    """Repeats a node's final watch, and moves its start past compacted revisions."""

    __slots__ = ("node", "value")

    def __init__(self, value: Mapping[str, Any], node: str) -> None:
        self.value, self.node = value, node

    def op(self, ctx: Context) -> tuple[Any, Any]:
        return Op(-1, ctx.time, ctx.process_of[ctx.free[0]], INVOKE, "watch", self.value, None, self.node) if ctx.free else PENDING, self

    def update(self, ctx: Context, event: Op) -> Generator:
        compacted_revision = _get_compacted_revision(event)
        return (
            self
            if compacted_revision is None
            else _FinalWatch({**self.value, "from": max(compacted_revision, self.value["from"])}, self.node)
        )


class _Settings(NamedTuple):
    """The constant settings; threads below `writers` write."""

    seed: int
    prefix: str
    keys: int
    nodes: tuple[str, ...]
    writers: int
    deletes: float


class _Load(Generator):
    """Generates writes and watches.

    `first` is the oldest revision that a watch can start after. `seen` maps each thread to the last revision that its watches delivered.
    """

    __slots__ = ("first", "n", "rules", "seen")

    def __init__(self, rules: _Settings, n: int = 0, first: int | None = None, seen: Mapping[Any, int] | None = None) -> None:
        self.rules, self.n, self.first, self.seen = rules, n, first, seen or {}

    def op(self, ctx: Context) -> tuple[Any, Any]:
        if not ctx.free:
            return PENDING, self
        rules, dice, thread = self.rules, Dice(self.rules.seed, self.n), ctx.free[0]
        process, next_generator = ctx.process_of[thread], _Load(self.rules, self.n + 1, self.first, self.seen)
        watching = int(thread) >= rules.writers if rules.writers else dice.below(2) == 0
        if watching and self.first is not None:
            rewind = dice.below(MAX_REWIND_REVISIONS) if dice.below(4) == 0 else 0
            value: dict[str, Any] = {"from": max(self.first, self.seen.get(thread, 0) - rewind), "prefix": rules.prefix}
            return Op(-1, ctx.time, process, INVOKE, "watch", value, None, dice.choice(rules.nodes)), next_generator
        key = f"{rules.prefix}{dice.below(rules.keys)}"
        if dice.below(1000) < 1000 * rules.deletes:
            return Op(-1, ctx.time, process, INVOKE, "delete", {"key": key}), next_generator
        return Op(-1, ctx.time, process, INVOKE, "put", {"key": key, "value": self.n}), next_generator

    def update(self, ctx: Context, event: Op) -> Generator:
        if (compacted_revision := _get_compacted_revision(event)) is not None and self.first is not None:
            return _Load(self.rules, self.n, max(compacted_revision, self.first), self.seen)
        if event.type != OK:
            return self
        if event.f == "watch":
            items = [item for delivery in event.value for item in (delivery if isinstance(delivery, list) else [delivery])]
            last = max((item.get("revision", 0) for item in items), default=0)
            thread = ctx.thread_of(event)
            return _Load(self.rules, self.n, self.first, {**self.seen, thread: max(last, self.seen.get(thread, 0))})
        revision = (event.ext or {}).get("revision")
        return self if revision is None or self.first is not None else _Load(self.rules, self.n, revision, self.seen)
