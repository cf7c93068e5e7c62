"""Runs generators in simulated time, so that tests can check a whole schedule without threads or sleeping.

It follows the interpreter's rules: completions are delivered first, a completion is reported under the process that invoked it, and an
`info` completion retires that process.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Sequence
from typing import Any

from splitbrain.harness.core.generators.basic import LOG, SLEEP, lift
from splitbrain.harness.core.generators.core import PENDING, Context, Generator, Thread
from splitbrain.harness.core.op import FACT, FAIL, INFO, INVOKE, NEMESIS, OK, Op

Complete = Callable[[Op], Op]
SECOND = 1_000_000_000


def _make_completion(op: Op, type_: str, delay_ns: int) -> Op:
    return Op(-1, op.time + delay_ns, op.process, type_, op.f, op.value, None, op.node, op.ext)


def quick(op: Op) -> Op:
    """Complete an op `ok` at once."""
    return _make_completion(op, OK, 0)


def perfect(op: Op) -> Op:
    """Complete an op `ok` after 10 ns."""
    return _make_completion(op, OK, 10)


def perfect_info(op: Op) -> Op:
    """Complete an op `info` after 10 ns."""
    return _make_completion(op, INFO, 10)


def imperfect(clients: int = 2) -> Complete:
    """Return a function that completes each thread's ops `fail`, `info` and `ok` in turn, after 10 ns each."""
    turns: dict[Thread, int] = {}

    def complete(op: Op) -> Op:
        thread = op.process % clients if isinstance(op.process, int) else op.process
        turn = turns[thread] = turns.get(thread, -1) + 1
        return _make_completion(op, (FAIL, INFO, OK)[turn % 3], 10)

    return complete


def simulate(
    generator: Any,
    complete: Complete = perfect,
    clients: int = 2,
    nemeses: Sequence[str] = (NEMESIS,),
    limit: int = 10_000,
    facts: Sequence[tuple[int, str, Any]] = (),
) -> list[Op]:
    """Return all invocations and completions of the generator in order, stopping after `limit` invocations.

    `facts` are (time, f, value) events that are passed to the generator at those times but are not in the history.
    Raise AssertionError if the generator is pending with nothing in flight.
    """
    threads: tuple[Thread, ...] = (*range(clients), *nemeses)
    process_of: dict[Thread, int | str] = {thread: thread for thread in threads}
    ctx = Context(0, frozenset(threads), threads, process_of, clients)
    current = lift(generator)
    in_flight: list[tuple[int, int, Op, Thread]] = []  # a heap of (time, tie-breaker, completion, thread)
    for number, (time, f, value) in enumerate(facts):
        heapq.heappush(in_flight, (time, number - len(facts), Op(-1, time, FACT, INVOKE, f, value), FACT))
    history: list[Op] = []
    started_count = 0
    while True:
        op, successor = current.op(ctx) if started_count < limit else (None, None)
        # Start the op if it is due no later than the next completion.
        if op is not None and op is not PENDING and (not in_flight or op.time <= in_flight[0][0]):
            started_count += 1
            current = _start_op(op, successor, ctx, history, complete, in_flight, started_count)
            continue
        if not in_flight:
            assert op is None, "the generator is pending, but no op is in flight that could change that"
            return history
        if op is PENDING and successor is not None:
            current = successor
        # Otherwise discard it, advance to the next completion or fact, and ask again.
        time, _, completion, thread = heapq.heappop(in_flight)
        ctx.time = max(ctx.time, time)
        if thread == FACT:
            current = current.update(ctx, completion)
            continue
        ctx.free = (*ctx.free, thread)
        if completion.type in (SLEEP, LOG):
            ctx.idled += 1
            continue
        completion.index = len(history)
        history.append(completion)
        current = current.update(ctx, completion)
        # The op may still take effect, so its process is retired and the thread gets a new one.
        if completion.type == INFO and isinstance(completion.process, int):
            process_of[thread] = completion.process + clients


def _start_op(
    op: Op,
    successor: Any,
    ctx: Context,
    history: list[Op],
    complete: Complete,
    in_flight: list[tuple[int, int, Op, Thread]],
    started_count: int,
) -> Generator:
    """Start an op that is due, and return the generator's successor."""
    ctx.time = op.time = max(ctx.time, op.time)
    thread = ctx.thread_of(op)
    assert thread in ctx.free, f"{op} is for a thread that is busy"
    assert op.process == ctx.process_of[thread], f"{op} is for a process that is retired: {thread} runs {ctx.process_of[thread]}"
    ctx.free = tuple(t for t in ctx.free if t != thread)
    current = lift(successor)
    if op.type in (SLEEP, LOG):
        ctx.idled += 1
        heapq.heappush(in_flight, (op.time + (round(op.value * SECOND) if op.type == SLEEP else 0), started_count, op, thread))
        return current
    op.index = len(history)
    history.append(op)
    current = current.update(ctx, op)
    completion = complete(op)
    heapq.heappush(in_flight, (completion.time, started_count, completion, thread))
    return current
