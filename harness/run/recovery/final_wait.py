"""Waits for replicas to catch up before the final reads, so that late data is not reported as lost.

A replica in the middle of a full resync lacks thousands of writes that are all safe, and has them a moment later. There are three ways to
wait, in order of preference: poll the target's `in_sync` hook, compare dumps of the replicas (`convergence.py`), or repeat the final reads
while nodes disagree. Where late data is allowed, reads that lack acknowledged writes are repeated too, even if all nodes agree.

Waiting hides no anomaly. Data that is on no node is still reported as lost, and data that the first read misses and a later one has is
reported as a stale read. The wait is limited by --final-wait and appears in the report. The last two ways also give up when nothing changes
any more, unless the run is *patient*: the user chose that limit, or the promise is identical replicas or eventual consistency.
The wait for missing writes is always patient, since a retry may follow a long back-off.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Mapping, Sequence
from typing import Any

import msgspec

from splitbrain.harness.check.final_reads.final_wait import IN_SYNC, LIMIT, MIN_REPORTED_WAIT_S, STANDSTILL
from splitbrain.harness.clusters.replicas.convergence import ConvergenceMonitor
from splitbrain.harness.clusters.replicas.differences import format_missing_elements
from splitbrain.harness.core import generators as gen
from splitbrain.harness.core.error_words import explain_error
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.events.recovery import FinalWaitResult
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.records.not_leader import NOT_LEADER, is_not_leader
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.user_code import call_hook, describe_hook_bug
from splitbrain.harness.run.recovery.late_writes import Arrivals, LateWrites

ASK_EVERY_S, ANSWER_LIMIT_S = 0.2, 5.0
REPLICAS_STALL_S = 2.0  # without progress for so long, the wait for replicas ends
SILENCE_LIMIT_S = 10.0  # how long a patient wait tries to get a dump from a node, if no difference is known
READS_STALL_S = 5.0  # longer, because readers do not see the progress of a resync, which often begins with a pause
# The pause between two rounds of reads doubles each time, because sets are large and the history keeps all reads
PAUSE_S, MAX_PAUSE_S = 0.5, 4.0
MAX_READ_ATTEMPTS = 5
_canonical_json = msgspec.json.Encoder(order="deterministic", enc_hook=str).encode
Say = Callable[[str], None]
IsFutile = Callable[[], Awaitable[bool]]


async def wait_until_in_sync(
    target: Target, accesses: Sequence[Access], limit_s: float, say: Say, is_futile: IsFutile | None = None
) -> FinalWaitResult:
    """Poll `in_sync` until every node has caught up, the time is up, or that `is_futile`. Raise UsageError if the hook has a bug."""

    async def ask(access: Access) -> str | None:
        try:
            answer = await asyncio.wait_for(call_hook(target.in_sync, access), ANSWER_LIMIT_S)
        except TimeoutError:
            return "it did not answer"
        except Exception as error:  # the target's code may fail in any way; the error is shown
            if bug := describe_hook_bug("in_sync", error):
                raise UsageError(bug, way_out="fix that method") from error
            return explain_error(error)
        if answer is not None and not isinstance(answer, str):
            message = f"the target's in_sync returned {answer!r:.60}, which is neither None nor text"
            raise UsageError(message, way_out="return None if the node has caught up, else what it lacks")
        return answer

    begun, last_lagging, announced = clock.monotonic(), dict[str, str](), False
    while True:
        answers = await asyncio.gather(*map(ask, accesses))
        lagging = {access.node.name: answer for access, answer in zip(accesses, answers, strict=True) if answer is not None}
        waited_s = clock.monotonic() - begun
        if not lagging or waited_s >= limit_s or (is_futile is not None and await is_futile()):
            return FinalWaitResult("in_sync", round(waited_s, 2), limit_s, LIMIT if lagging else IN_SYNC, lagging or last_lagging)
        last_lagging = lagging
        if not announced and waited_s > MIN_REPORTED_WAIT_S:
            announced = True
            say(f"final reads wait up to {limit_s:g} s for {', '.join(f'{node} ({why})' for node, why in lagging.items())}")
        await asyncio.sleep(min(ASK_EVERY_S, max(0.0, limit_s - waited_s)))


async def wait_until_replicas_equal(
    convergence: ConvergenceMonitor, limit_s: float, is_patient: Callable[[], bool], say: Say
) -> FinalWaitResult | None:
    """Wait until all replicas are equal, stop making progress, or the time is up. Return None if some node gave no dump."""
    begun, comparisons_before = clock.monotonic(), convergence.comparison_count
    convergence.waited_for = True
    convergence.healed_event.set()
    announced = False
    while True:
        waited_s = clock.monotonic() - begun
        # Only a comparison made since this wait began is trusted. `silent` has the nodes that gave no dump, `apart` the
        # differences, and `still_s` the time without progress.
        is_fresh = convergence.comparison_count > comparisons_before
        # One missed dump does not end a patient wait: that node may be the one that lags, and be busy catching up.
        may_lag = announced or bool(convergence.apart) or waited_s < min(SILENCE_LIMIT_S, limit_s / 2)
        if is_fresh and convergence.silent and not (is_patient() and may_lag):
            return None
        equal = is_fresh and not convergence.apart and not convergence.silent
        # The differences may be older than this wait, which has its own time to see progress.
        stalled = is_fresh and min(convergence.still_s, waited_s) >= REPLICAS_STALL_S and not is_patient()
        if equal or stalled or waited_s >= limit_s:
            ended = IN_SYNC if equal else STANDSTILL if stalled else LIMIT
            lagging = {
                node: format_missing_elements(difference, node) for difference in reversed(convergence.apart) for node in difference.lacks
            }
            return FinalWaitResult("replicas", round(waited_s, 2), limit_s, ended, lagging)
        if is_fresh and convergence.apart and is_patient() and not announced:
            announced = True
            say(f"replicas differ, so the final reads wait up to {limit_s:.0f} s")
        await asyncio.sleep(0.05)


class FinalAnswers:
    """Collects each node's answer to each read of the final phase. A read is identified by the JSON of its `f` and `value`."""

    def __init__(self, read_only: frozenset[str], late_writes: LateWrites | None = None, down: frozenset[str] = frozenset()) -> None:
        self.read_only, self._late_writes = read_only, late_writes or LateWrites()
        self._down = down  # the nodes that did not recover, and so will not catch up
        self._missing: dict[Hashable, dict[str, int]] = {}  # read -> node -> the number of writes that its answer lacks
        self.given: dict[Hashable, dict[str, Hashable]] = {}  # read -> node -> hash of its answer, or None if it has not answered
        self._fields: dict[Hashable, dict[str, Any]] = {}  # read -> the fields of its invocation, for repeating it
        self._open: dict[Any, tuple[bytes, str]] = {}  # process -> (its pending read, the node that was asked)

    def observe(self, op: Op) -> None:
        """Record an op of the final phase."""
        self._late_writes.observe_final(op)
        if op.type == INVOKE:
            if op.node is not None and (op.f in self.read_only or _is_read_only_txn(op.value)):
                read_id = _canonical_json([op.f, op.value])
                self._fields[read_id] = {"f": op.f, "value": op.value}
                self._open[op.process] = read_id, op.node
                self.given.setdefault(read_id, {}).setdefault(op.node, None)
        elif (pending := self._open.pop(op.process, None)) is not None:
            read_id, node = pending
            if op.type == OK:
                self.given[read_id][node] = hash(_canonical_json(_sort_lists(op.value)))
                self._missing.setdefault(read_id, {})[node] = self._late_writes.count_missing_in(op)
            elif is_not_leader(op.error):
                self.given[read_id][node] = NOT_LEADER
                self._missing.get(read_id, {}).pop(node, None)
            elif node in self._down:
                self.given[read_id].pop(node, None)
                self._missing.get(read_id, {}).pop(node, None)

    def count_missing(self) -> int:
        """Return how many acknowledged writes are awaited. For each read, the node that lacks most counts."""
        return sum(map(self._count_missing_in, self._missing)) + self._late_writes.count_undelivered()

    def _count_missing_in(self, read_id: Hashable) -> int:
        return max(self._missing.get(read_id, {}).values(), default=0)

    def find_disagreements(self) -> dict[Hashable, dict[str, Hashable]]:
        """Return the reads that nodes answered differently, that only some of them answered, or that lack acknowledged writes."""
        return {
            read_id: dict(by_node)
            for read_id, by_node in self.given.items()
            if _is_disputed(set(by_node.values())) or self._count_missing_in(read_id)
        }

    def build_retries(self, disputed_reads: Mapping[Hashable, Mapping[str, Hashable]], threads: int) -> gen.Generator:
        """Return a generator that repeats these reads on each node, distributed over the threads, or that consumes further."""
        if self._late_writes.count_undelivered():
            return self._late_writes.consume_further()
        nodes = sorted({node for by_node in disputed_reads.values() for node in by_node})
        reads_by_thread: list[list[gen.Generator]] = [[] for _ in range(min(threads, len(nodes)))]
        # Deal the nodes out to the threads in turn. All reads of one node go to one thread.
        for number, node in enumerate(nodes):
            fields = [{**self._fields[read_id], "node": node} for read_id, by_node in disputed_reads.items() if node in by_node]
            reads_by_thread[number % len(reads_by_thread)] += [
                gen.until_ok(gen.limit(MAX_READ_ATTEMPTS, gen.repeat(op_fields))) for op_fields in fields
            ]
        return gen.any_of(*(gen.on_threads(_match_thread(thread), gen.lift(ops)) for thread, ops in enumerate(reads_by_thread)))


async def repeat_final_reads(
    answers: FinalAnswers,
    run_reads: Callable[[gen.Generator, float], Awaitable[Any]],
    threads: int,
    limit_s: float,
    is_patient: Callable[[], bool],
) -> FinalWaitResult:
    """Repeat final reads until the nodes agree and no write is missing, nothing changes any more, or the time is up.

    The callback runs a generator for at most the given number of seconds.
    """
    begun = last_progress = clock.monotonic()
    disputed, pause_s = answers.find_disagreements(), PAUSE_S
    arrivals = Arrivals(answers.count_missing())
    is_resolving, ended = False, IN_SYNC
    while disputed or arrivals.missing:
        now = clock.monotonic()
        stalled = now - last_progress >= READS_STALL_S and not is_patient() and not arrivals.missing
        if stalled or (now - begun >= limit_s and not is_resolving):
            ended = LIMIT if now - begun >= limit_s else STANDSTILL
            break
        await asyncio.sleep(min(pause_s, max(0.0, limit_s - (now - begun))))
        round_limit_s = max(READS_STALL_S, limit_s - (clock.monotonic() - begun))
        await run_reads(answers.build_retries(disputed, threads), round_limit_s)
        previously_disputed, disputed, pause_s = disputed, answers.find_disagreements(), min(2 * pause_s, MAX_PAUSE_S)
        arrivals.note(answers.count_missing())
        # The limit may have cut a round of many reads short. Those that it did not reach must not keep an answer from before the wait.
        # But a backlog may shrink for hours, and what it still holds is reported as undecided.
        is_resolving = len(disputed) < len(previously_disputed) and not arrivals.is_arriving()
        if disputed != previously_disputed:
            last_progress = clock.monotonic()
    waited_s = round(clock.monotonic() - begun, 2)
    return FinalWaitResult("reads", waited_s, limit_s, ended, {}, arrivals.arrived, arrivals.missing, arrivals.is_arriving())


def _is_disputed(answers: set[Hashable]) -> bool:
    """Return whether a read must be repeated. A follower's refusal differs from nothing, but the leader must have answered."""
    if NOT_LEADER in answers and answers <= {NOT_LEADER, None}:
        return True
    return len(answers - {NOT_LEADER}) > 1


def _is_read_only_txn(value: Any) -> bool:
    """Return whether the value is a read-only transaction."""
    return isinstance(value, list) and bool(value) and all(isinstance(mop, list | tuple) and mop and mop[0] == "r" for mop in value)


def _sort_lists(value: Any) -> Any:
    """Return the value with every list sorted, since nodes may list the same elements in any order."""
    if isinstance(value, dict):
        return {key: _sort_lists(item) for key, item in value.items()}
    if not isinstance(value, list | tuple):
        return value
    if set(map(type, value)) <= {int} or set(map(type, value)) <= {str}:
        return sorted(value)
    return sorted(map(_sort_lists, value), key=_canonical_json)


def _match_thread(thread: int) -> Callable[[gen.Thread], bool]:
    return lambda other: other == thread
