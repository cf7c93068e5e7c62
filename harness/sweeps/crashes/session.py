"""The clients and the history of one data folder, from its creation until it is wiped. The load can be stopped and continued."""

from __future__ import annotations

import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from splitbrain.harness.core import generators as gen
from splitbrain.harness.core.error_words import reword_op_error
from splitbrain.harness.core.generators.basic import EXHAUSTED
from splitbrain.harness.core.generators.core import Answer, Context, Generator, Thread
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.op import INFO, INVOKE, OK, Op
from splitbrain.harness.core.protocols.capabilities import is_blocking
from splitbrain.harness.core.protocols.workload import Workload
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.run.load.driver import SLACK_S
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.run.recovery.final_phase import FINAL_LIMIT_S, LARGE_READ_TIMEOUT_S
from splitbrain.harness.run.workers.client_worker import ClientWorker
from splitbrain.harness.run.workers.interpreter import Interpreter
from splitbrain.harness.store.journal import Journal

MAX_FAILED_OPS = 3  # in a row without an answer; the node is then down, and more load would only wait for the clients' backoff


class Session:
    """Runs the workload in portions.

    ops        the whole history
    invoked_at when each operation of the load began, on the monotonic clock in ns, as `mark` returns it
    halted     set to end the current portion after the operations in flight
    """

    def __init__(
        self, setup: Setup, running: Running, workload: Workload, path: Path, clock: Callable[[], int], mark: Callable[[Op], int]
    ) -> None:
        self.workload = workload
        self.path = path
        self._mark = mark
        self.ops: list[Op] = []
        self.invoked_at: list[int] = []
        self.halted = False
        self.acknowledged = 0
        self._clock = clock
        self._failed_in_a_row = 0
        self.is_loading = False
        self._load = gen.lift(workload.load())
        self._rate = setup.plan.rate
        self._seed = setup.plan.seed
        # A timeout tells nothing here, and the reads after a crash return all that was written.
        timeout_s = max(setup.plan.op_timeout, scale_limit(LARGE_READ_TIMEOUT_S))

        def make_opener(state: dict[str, Any]) -> Callable[[str], Any]:
            return lambda node: setup.client(running.access(node)._replace(session=state, timeout_s=timeout_s))

        nodes = workload.context.nodes
        blocking = is_blocking(setup.target.client_class())
        threads = range(workload.context.concurrency)
        self._workers = [ClientWorker(workload, make_opener({}), nodes[i % len(nodes)], blocking) for i in threads]
        self._journal = Journal(path, {"splitbrain": 1, "run": path.parent.name, "workload": workload.name, "target": setup.target.name})
        workers: dict[Thread, Any] = dict(enumerate(self._workers))
        self._interpreter = Interpreter(workers, self._journal, clock=clock, op_timeout_s=timeout_s, observe=self._observe)

    async def load(self, ops: int, seconds: float = 0.0) -> None:
        """Continue the load for at least this many operations and seconds, unless it is halted or the operations keep failing."""
        last_op = len(self.invoked_at) + ops
        end = time.monotonic() + seconds

        def is_over() -> bool:
            return self.halted or self._failed_in_a_row >= MAX_FAILED_OPS or (len(self.invoked_at) >= last_op and time.monotonic() >= end)

        def keep(successor: Generator) -> None:
            self._load = successor

        self._failed_in_a_row = 0
        self.is_loading = True
        try:
            portion = gen.stagger(1 / self._rate, _Portion(self._load, is_over, keep), self._seed)
            await self._interpreter.run(portion, seconds + ops / self._rate + scale_limit(SLACK_S), tune_gc=False)
        finally:
            self.is_loading = False

    async def read(self) -> None:
        """Do the workload's final reads."""
        if (final := self.workload.final()) is not None:
            await self._interpreter.run(final, scale_limit(FINAL_LIMIT_S), tune_gc=False)

    def describe_last_error(self) -> str:
        """Return a clause with the newest error of an operation, or ""."""
        return next((f"; the last error was: {reword_op_error(str(op.error))}" for op in reversed(self.ops) if op.error), "")

    def reconnect(self) -> None:
        """Make each client open a new connection at once, after the node was restarted."""
        for worker in self._workers:
            worker.retire()
            worker.backoff_s = worker.not_before = 0.0

    def record(self, process: str, type_: str, f: str, value: Any, error: str = "") -> int:
        """Add a fault's operation to the history, and return its index."""
        op = Op(-1, self._clock(), process, type_, f, value, error or None)
        self._journal.record(op)
        self._journal.flush()
        self.ops.append(op)
        return op.index

    def _observe(self, op: Op) -> None:
        self.ops.append(op)
        if self.is_loading and op.type == INVOKE:
            self.invoked_at.append(self._mark(op))
        elif self.is_loading:
            is_answered = op.type != INFO and not str(op.error).startswith("no-client")  # an empty queue fails a dequeue too
            self._failed_in_a_row = 0 if is_answered else self._failed_in_a_row + 1
            self.acknowledged += op.type == OK and op.f not in self.workload.read_only

    async def close(self) -> None:
        """Close the clients and the history."""
        await self._interpreter.close()
        self._journal.close()


class _Portion(Generator):
    """A generator until `is_over`. `keep` gets its state after each event, so that the next portion continues with unique values."""

    __slots__ = ("inner", "is_over", "keep")

    def __init__(self, inner: Generator, is_over: Callable[[], bool], keep: Callable[[Generator], None]) -> None:
        self.inner = inner
        self.is_over = is_over
        self.keep = keep

    def op(self, ctx: Context) -> Answer:
        if self.is_over():
            return None, None
        op, successor = self.inner.op(ctx)
        return (None, None) if op is None else (op, _Portion(EXHAUSTED if successor is None else successor, self.is_over, self.keep))

    def update(self, ctx: Context, event: Op) -> Generator:
        self.keep(successor := self.inner.update(ctx, event))
        return _Portion(successor, self.is_over, self.keep)
