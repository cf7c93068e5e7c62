"""The interpreter: takes operations from a generator, dispatches them to workers, and records the history.

It follows Jepsen's interpreter (jepsen.generator.interpreter). A thread is a slot that runs one operation at a time through its worker, and
a process is the identity under which the history records them. One loop does all scheduling. Each turn first handles completions and
timeouts, and then asks the generator for an operation at the current time:

- none left: wait for the operations in flight, then return
- pending: wait for a completion, for at most 1 ms, or 20 ms if every client is busy
- an operation in the future: wait, discard the successor generator, and ask the old one again
- an operation that is due: dispatch it

Invariants: an invocation is written to the file before its operation is dispatched, and a completion is timestamped after the call has
returned. So a recorded interval always contains the real one, and delays can hide an anomaly but never create one. A process never has two
open operations, so after an `info` completion its thread continues as a new process. So does a client that moves to another server.

Example with 3 client threads: thread 1 invokes a write as process 1, and it times out. The call is abandoned and recorded as `info`, since
it may still take effect. The generator sees that completion under process 1. The thread's next operation runs as process 4 with a new
client, and a late answer to the write is dropped.
"""

from __future__ import annotations

import asyncio
import bisect
import contextlib
import gc
import threading
from collections import deque
from collections.abc import Callable, Mapping
from functools import partial
from types import CoroutineType
from typing import Any

from splitbrain.harness.core.events.load import InterpreterStats
from splitbrain.harness.core.generators.basic import EXHAUSTED, LOG, SLEEP, lift
from splitbrain.harness.core.generators.core import PENDING, Context, Generator, Thread
from splitbrain.harness.core.op import COMPLETIONS, FACT, FAIL, INFO, INVOKE, TIMED_OUT, Op
from splitbrain.harness.core.util.clock import is_real
from splitbrain.harness.run.workers.worker import HasLongOperations, HasSessions, Worker
from splitbrain.harness.store.journal import Journal, NotJson

SECOND = 1_000_000_000
NEMESIS_TIMEOUT_S = 60.0
PENDING_WAIT_NS = 1_000_000
BUSY_WAIT_NS = 20_000_000
CLOSE_LIMIT_S = 2.0
MAX_BURST = 64  # dispatches in a row before yielding to the event loop


class _InFlight:
    """An operation that was dispatched and has not completed."""

    __slots__ = ("deadline", "op", "task", "thread")

    def __init__(self, op: Op, thread: Thread, deadline: int) -> None:
        self.op, self.thread, self.deadline = op, thread, deadline
        self.task: asyncio.Future[Op] | None = None


class Interpreter:
    """Runs generators against one set of workers. `run` may be called repeatedly, and continues the same history and processes.

    Client threads are numbers, and nemesis threads are strings. `clock` returns ns since the start of the run. `observe` is called with
    each recorded op, and `say` with the text of each log operation.
    """

    def __init__(
        self,
        workers: Mapping[Thread, Worker],
        journal: Journal,
        *,
        clock: Callable[[], int],
        op_timeout_s: float,
        observe: Callable[[Op], None] | None = None,
        say: Callable[[str], None] | None = None,
    ) -> None:
        self.workers, self.journal, self.clock, self.observe, self.say = workers, journal, clock, observe, say
        self.timeout_ns = round(op_timeout_s * SECOND)
        clients = sum(isinstance(thread, int) for thread in workers)
        threads = tuple(workers)
        self.process_of: dict[Thread, int | str] = {thread: thread for thread in threads}
        self.ctx = Context(0, frozenset(threads), threads, self.process_of, clients)
        self.session_workers = {thread: worker for thread, worker in workers.items() if isinstance(worker, HasSessions)}
        self.in_flight: dict[Thread, _InFlight] = {}
        # Timeout queues for clients and for nemeses, each sorted by deadline.
        self.timeout_queues: tuple[deque[_InFlight], deque[_InFlight]] = (deque(), deque())
        self.done: deque[tuple[_InFlight, Op]] = deque()  # (call, its completion): returned, but not yet recorded
        self.notifications: deque[Op] = deque()
        self.wake = asyncio.Event()  # set whenever the loop may have something to do
        self.lags: deque[int] = deque(maxlen=100_000)  # of the latest dispatches, in ns
        self.totals = InterpreterStats()
        self.blocking_threads: dict[Thread, _BlockingThread] = {}
        self.loop: asyncio.AbstractEventLoop | None = None
        self.stop: asyncio.Event | None = None

    def summary(self) -> InterpreterStats:
        """Return the statistics so far."""
        sorted_lags = sorted(self.lags)
        if sorted_lags:
            self.totals.lag_p99_ns = sorted_lags[len(sorted_lags) * 99 // 100]
        return self.totals

    async def run(self, generator: Any, deadline_s: float, stop: asyncio.Event | None = None, tune_gc: bool = True) -> InterpreterStats:
        """Run the generator until it is exhausted and nothing is in flight, `stop` is set, or `deadline_s` has passed.

        In the last two cases, operations in flight are abandoned as on a timeout, so that a stuck client cannot hold up the run. Turn off
        `tune_gc` for a generator that takes less time than a garbage collection.
        """
        self.loop, self.stop = asyncio.get_running_loop(), stop
        stopping = asyncio.ensure_future(stop.wait()) if stop is not None else None
        if stopping is not None:
            stopping.add_done_callback(lambda _: self.wake.set())
        # Garbage collection pauses cause lag. Exclude the existing objects from collection, and collect less often.
        gc_thresholds = gc.get_threshold()
        if tune_gc and is_real():
            gc.collect()
            gc.freeze()
        gc.set_threshold(50_000, 50, 1000)
        try:
            await self._run(lift(generator), self.clock() + round(deadline_s * SECOND))
        finally:
            if stopping is not None:
                stopping.cancel()
            gc.set_threshold(*gc_thresholds)
            gc.unfreeze()
            self.journal.flush()
        return self.summary()

    def extend_timeout(self, op_timeout_s: float) -> None:
        """Raise the timeout of later client operations. Call this only between two generators.

        Clients are reopened, because they have timeouts of their own.
        """
        assert not self.in_flight, "ops of before would expire late"
        self.timeout_ns = max(self.timeout_ns, round(op_timeout_s * SECOND))
        for thread, worker in self.workers.items():
            if isinstance(thread, int):
                worker.retire()

    def get_pending_op(self, thread: Thread) -> Op | None:
        """Return the invocation that this thread waits for, or None."""
        flight = self.in_flight.get(thread)
        return flight.op if flight is not None and flight.op.type == INVOKE else None

    def time_out(self, thread: int) -> None:
        """Make the pending operation of this client thread time out in the loop's next turn, unless it has completed by then."""
        flight = self.in_flight[thread]
        flight.deadline = self.clock()
        self.timeout_queues[0].appendleft(flight)  # its other entry is skipped, like that of any completed operation
        self.wake.set()

    def notify(self, f: str, value: Any = None) -> None:
        """Notify the generator of an event that is not an operation, such as a new primary. It is not recorded in the history."""
        self.notifications.append(Op(-1, self.clock(), FACT, INVOKE, f, value))
        self.wake.set()

    async def _run(self, generator: Generator, end_ns: int) -> None:
        """Run the scheduling loop until the generator is exhausted, `stop` is set, or the clock reaches the deadline."""
        ctx, stop, dispatched_in_a_row, due_ns = self.ctx, self.stop, 0, 0  # due: when the next op should be dispatched
        while True:
            # Completions come first, so that the generator sees every free thread when it chooses the next operation.
            generator = self._complete_all(generator)
            now = ctx.time = self.clock()
            if now >= end_ns or (stop is not None and stop.is_set()):
                self.totals.stopped = stop is not None and stop.is_set()
                self.totals.out_of_time = now >= end_ns
                self._abandon_all(generator)
                return
            op, successor = generator.op(ctx)
            # Exhausted. Operations in flight must still complete or time out.
            if op is None:
                if not self.in_flight:
                    return
                due_ns = 0
                await self._wait(self._next_deadline(end_ns, now))
            elif op is PENDING:
                generator, due_ns = (successor if successor is not None else generator), 0
                # The generator cannot choose yet. It may be waiting for the clock rather than for a completion, so poll.
                await self._wait(min(self._choose_poll_interval(), self._next_deadline(end_ns, now)))
            elif op.time > now:
                # Discard the successor: generators are pure, and a completion in the meantime may change the next operation.
                due_ns = op.time
                await self._wait(min(op.time - now, self._next_deadline(end_ns, now)))
            elif self._begins_session(op):
                # Ask the old generator again, for an operation of the new process.
                self._replace_process(op)
                ctx.idled += 1
            else:
                # A generator that is asked late may return the current time, so measure against the time it first announced.
                self._note_lag(now - (min(due_ns, op.time) or op.time))
                generator = self._dispatch(op, successor if successor is not None else EXHAUSTED, now)
                due_ns = 0
                dispatched_in_a_row += 1
                # This branch has no other await. Without one, the tasks just dispatched would not get to run while operations
                # are due.
                if dispatched_in_a_row >= MAX_BURST:
                    dispatched_in_a_row = 0
                    await asyncio.sleep(0)

    def _begins_session(self, op: Op) -> bool:
        worker = self.session_workers.get(self.ctx.thread_of(op))
        return worker is not None and op.type == INVOKE and worker.begins_session(op)

    def _replace_process(self, op: Op) -> None:
        """Let the op's thread continue as a new process. Adding the number of clients keeps process numbers unique across threads."""
        self.process_of[self.ctx.thread_of(op)] = int(op.process) + self.ctx.clients

    def _choose_poll_interval(self) -> int:
        """Return the ns until a pending generator is asked again. Busy clients wake the loop themselves, and faults announce their time."""
        has_free_client = any(isinstance(thread, int) for thread in self.ctx.free)
        return PENDING_WAIT_NS if has_free_client or not self.ctx.clients else BUSY_WAIT_NS

    def _next_deadline(self, end_ns: int, now: int) -> int:
        """Return the nanoseconds until the next operation times out or the run ends."""
        deadlines = [queue[0].deadline for queue in self.timeout_queues if queue]
        return max(0, min([end_ns, *deadlines]) - now)

    async def _wait(self, ns: int) -> None:
        """Sleep until something completes or is notified, for at most `ns` nanoseconds."""
        self.journal.flush()
        if self.done or self.notifications:
            return
        # No wake-up is lost: both queues are filled only on this event loop, and nothing has yielded since the test above.
        self.wake.clear()
        assert self.loop is not None
        handle = self.loop.call_later(ns / SECOND, self.wake.set)
        await self.wake.wait()
        handle.cancel()

    def _note_lag(self, lag: int) -> None:
        self.lags.append(lag)
        if lag > self.totals.lag_max_ns:
            self.totals.lag_max_ns = lag

    def _dispatch(self, op: Op, generator: Generator, now: int) -> Generator:
        """Record an invocation and start it on its worker. Return the updated generator."""
        ctx = self.ctx
        thread = ctx.thread_of(op)
        assert thread in ctx.free, f"{op} is for a thread that is busy"
        assert op.process == self.process_of[thread], f"{op} is for a process that is retired: {thread} runs {self.process_of[thread]}"
        # Mark the thread as busy.
        position = ctx.free.index(thread)
        ctx.free = ctx.free[:position] + ctx.free[position + 1 :]
        if op.type in (SLEEP, LOG):
            self._run_pseudo_op(op, thread)
            return generator
        assert op.type == INVOKE, f"{op} is not an invocation"
        worker = self.workers[thread]
        if op.node is None:
            op.node = worker.node
        self.totals.invocations += 1
        self.journal.record(op)
        # The invocation must survive a crash of this process, because the operation may take effect.
        self.journal.flush()
        if self.observe is not None:
            self.observe(op)
        generator = generator.update(ctx, op)
        is_nemesis = isinstance(thread, str)
        limit_ns = round(getattr(worker, "limit_s", NEMESIS_TIMEOUT_S) * SECOND) if is_nemesis else self.timeout_ns
        if is_nemesis and isinstance(worker, HasLongOperations):
            limit_ns += round(worker.count_extra_seconds(op) * SECOND)
        flight = _InFlight(op, thread, now + limit_ns)
        self.in_flight[thread] = flight
        if worker.blocking:
            self._queue_timeout(flight, is_nemesis)
            self._get_blocking_thread(thread).put(flight)
            return generator
        try:
            answer = worker.invoke(op)
        except Exception as error:  # workers should not raise; the outcome is unknown
            answer = _make_unknown_completion(worker, op, f"{type(error).__name__}: {error}")
        # A worker that answered at once needs no timeout. Its completion is recorded in the loop's next turn.
        if isinstance(answer, Op):
            self.done.append((flight, answer))
        else:
            self._queue_timeout(flight, is_nemesis)
            assert self.loop is not None
            flight.task = self.loop.create_task(answer) if isinstance(answer, CoroutineType) else asyncio.ensure_future(answer)
            flight.task.add_done_callback(partial(self._on_task_done, flight))
        return generator

    def _queue_timeout(self, flight: _InFlight, is_nemesis: bool) -> None:
        if is_nemesis:
            bisect.insort(self.timeout_queues[1], flight, key=lambda each: each.deadline)
        else:  # all clients have the same timeout
            self.timeout_queues[0].append(flight)

    def _run_pseudo_op(self, op: Op, thread: Thread) -> None:
        """Execute a sleep or log operation. These occupy their thread but are not recorded."""
        flight = _InFlight(op, thread, 1 << 62)  # never times out
        self.ctx.idled += 1
        self.in_flight[thread] = flight
        if op.type == LOG:
            if self.say is not None:
                self.say(str(op.value))
            self.done.append((flight, op))
            return
        assert self.loop is not None
        self.loop.call_later(float(op.value), self._queue_completion, flight, op)

    def _on_task_done(self, flight: _InFlight, task: asyncio.Future[Op]) -> None:
        if task.cancelled():
            self._queue_completion(flight, _make_unknown_completion(self.workers[flight.thread], flight.op, "cancelled"))
        elif (error := task.exception()) is not None:
            self._queue_completion(
                flight, _make_unknown_completion(self.workers[flight.thread], flight.op, f"{type(error).__name__}: {error}")
            )
        else:
            self._queue_completion(flight, task.result())

    def _queue_completion(self, flight: _InFlight, op: Op) -> None:
        self.done.append((flight, op))
        self.wake.set()

    def _complete_all(self, generator: Generator) -> Generator:
        """Process queued completions, notifications and timeouts. Return the updated generator."""
        while self.done:
            flight, op = self.done.popleft()
            if self.in_flight.get(flight.thread) is flight:  # else it was abandoned, and the late answer is dropped
                generator = self._complete(flight, op, generator)
        while self.notifications:
            generator = generator.update(self.ctx, self.notifications.popleft())
        if self.timeout_queues[0] or self.timeout_queues[1]:
            generator = self._expire(generator)
        return generator

    def _complete(self, flight: _InFlight, op: Op, generator: Generator) -> Generator:
        """Record a completion and free its thread. Return the updated generator."""
        ctx, thread = self.ctx, flight.thread
        del self.in_flight[thread]
        ctx.free = (*ctx.free, thread)
        if flight.op.type in (SLEEP, LOG):
            ctx.idled += 1
            return generator
        if op.type not in COMPLETIONS or op.f != flight.op.f:
            op = _make_unknown_completion(
                self.workers[flight.thread], flight.op, f"the client's answer is not a completion: type {op.type!r}, f {op.f!r}"
            )
        ctx.time = op.time = self.clock()
        op.process = flight.op.process
        try:
            self.journal.record(op)
        # The answer cannot be stored, so record the outcome as unknown.
        except NotJson as error:
            op = _make_unknown_completion(self.workers[flight.thread], flight.op, error.seen)
            op.time = ctx.time
            self.journal.record(op)
        if self.observe is not None:
            self.observe(op)
        generator = generator.update(ctx, op)
        # Change the process only now, so that the generator saw the completion under the old one.
        if op.type == INFO and isinstance(thread, int):
            self._replace_process(op)
            self.workers[thread].retire()
        return generator

    def _expire(self, generator: Generator) -> Generator:
        """Abandon the operations that are past their deadline. Return the updated generator."""
        now = self.clock()
        for queue in self.timeout_queues:
            # Completed operations are not removed from the queue eagerly. They are skipped when they reach its head.
            while queue and (queue[0].deadline <= now or self.in_flight.get(queue[0].thread) is not queue[0]):
                flight = queue.popleft()
                if self.in_flight.get(flight.thread) is flight:
                    self.totals.abandoned += 1
                    generator = self._complete(flight, self._abandon(flight, TIMED_OUT), generator)
        return generator

    def _abandon(self, flight: _InFlight, why: str) -> Op:
        """Give up on a call and return its completion: `fail` if it was never sent or is read-only, otherwise `info`."""
        worker = self.workers[flight.thread]
        if flight.task is not None:
            flight.task.cancel()
        elif worker.blocking:
            # A blocking call cannot be cancelled. Leave its OS thread behind; the next operation gets a new one.
            self.blocking_threads.pop(flight.thread).abandon()
        # True means that the call was still opening its client, and so has sent nothing.
        if worker.retire():
            return _make_completion(flight.op, FAIL, f"no-client: {why}")
        return _make_unknown_completion(self.workers[flight.thread], flight.op, why)

    def _abandon_all(self, generator: Generator) -> None:
        """Give up on every operation in flight, and record its completion."""
        for flight in list(self.in_flight.values()):
            if flight.op.type in (SLEEP, LOG):
                del self.in_flight[flight.thread]
                self.ctx.idled += 1
                self.ctx.free = (*self.ctx.free, flight.thread)
            else:
                generator = self._complete(flight, self._abandon(flight, "the run was stopped"), generator)

    def _get_blocking_thread(self, thread: Thread) -> _BlockingThread:
        blocking_thread = self.blocking_threads.get(thread)
        if blocking_thread is None:
            assert self.loop is not None
            blocking_thread = self.blocking_threads[thread] = _BlockingThread(self.workers[thread], self.loop, self._queue_completion)
        return blocking_thread

    async def close(self) -> None:
        """Close all workers, waiting at most two seconds."""
        for blocking in self.blocking_threads.values():
            blocking.abandon()
        closing = [worker.close() for worker in self.workers.values()]
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(asyncio.gather(*closing, return_exceptions=True), CLOSE_LIMIT_S)


def _make_completion(op: Op, type_: str, error: Any) -> Op:
    return Op(-1, 0, op.process, type_, op.f, op.value, error, op.node, op.ext)


def _make_unknown_completion(worker: Worker, op: Op, why: str) -> Op:
    """Return the completion for an unknown outcome: `info`, or `fail` if the operation is read-only."""
    return _make_completion(op, FAIL if op.f in worker.read_only else INFO, why)


class _BlockingThread:
    """A daemon thread for one blocking worker. Once abandoned, it exits after its current call and drops the answer."""

    def __init__(self, worker: Worker, loop: asyncio.AbstractEventLoop, finish: Callable[[_InFlight, Op], None]) -> None:
        self.worker, self.loop, self.finish = worker, loop, finish
        self.flight: _InFlight | None = None
        self.ready = threading.Semaphore(0)
        self.abandoned = False
        threading.Thread(target=self._serve, daemon=True).start()

    def put(self, flight: _InFlight) -> None:
        self.flight = flight
        self.ready.release()

    def abandon(self) -> None:
        self.abandoned = True
        self.flight = None
        self.ready.release()

    def _serve(self) -> None:
        while True:
            self.ready.acquire()
            flight = self.flight
            if self.abandoned or flight is None:
                return
            try:
                answer = self.worker.invoke(flight.op)
                if not isinstance(answer, Op):
                    raise TypeError(f"no completion but {answer!r}")
            except Exception as error:  # a client may raise anything; the outcome is unknown
                answer = _make_unknown_completion(self.worker, flight.op, f"{type(error).__name__}: {error}")
            if self.abandoned:
                return
            try:
                self.loop.call_soon_threadsafe(self.finish, flight, answer)
            except RuntimeError:  # the loop is closed: the run is over
                return
