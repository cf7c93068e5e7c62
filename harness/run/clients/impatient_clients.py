"""Makes the clients of a partitioned node give up early, for a partition with `client_timeout`.

A client waits for one write at a time, so an isolated primary gets only one uncommitted write from each. Real clients time out and go
on, and its log grows. Bugs that compare logs by their length, or repair only a part of one, need such a long uncommitted tail.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection

from splitbrain.harness.check.timeline.intervals import get_struck_nodes
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.run.workers.client_worker import ClientWorker
from splitbrain.harness.run.workers.interpreter import SECOND, Interpreter

MAX_ABANDONED_OPS = 32  # for each partition, since the server may keep a connection for each until the heal
POLLS_PER_TIMEOUT = 3


class ImpatientClients:
    """Follows the nemesis's ops, and times out the requests to the nodes of each partition that asks for it."""

    def __init__(self, interpreter: Interpreter, clients: Collection[ClientWorker]) -> None:
        self._interpreter, self._clients = interpreter, list(clients)
        self._invoked: dict[int | str, int] = {}  # process -> the index of its latest injection
        self._tasks: dict[int, asyncio.Task[None]] = {}  # by the index of the injection

    def observe(self, op: Op) -> None:
        """Note a nemesis op."""
        if op.f == "heal":
            self._stop(op.value["of"])
        elif op.type == INVOKE:
            self._invoked[op.process] = op.index
        elif op.type == OK and op.f == "partition" and (timeout_s := op.value["params"].get("client_timeout")):
            task = asyncio.create_task(self._abandon_ops(get_struck_nodes(op.value), timeout_s))
            self._tasks[self._invoked[op.process]] = task

    def close(self) -> None:
        """Leave all requests their usual timeout."""
        self._stop("all")

    def _stop(self, healed: int | str) -> None:
        for index in list(self._tasks):
            if healed in (index, "all"):
                self._tasks.pop(index).cancel()

    async def _abandon_ops(self, nodes: Collection[str], timeout_s: float) -> None:
        remaining = MAX_ABANDONED_OPS
        while remaining:
            for thread in self._list_overdue_threads(nodes, timeout_s)[:remaining]:
                self._interpreter.time_out(thread)
                remaining -= 1
            await asyncio.sleep(timeout_s / POLLS_PER_TIMEOUT)

    def _list_overdue_threads(self, nodes: Collection[str], timeout_s: float) -> list[int]:
        """Return the threads that have waited this long for one of the nodes. Reads count too, since writers also read."""
        sent_before = self._interpreter.clock() - timeout_s * SECOND
        overdue = []
        for thread, client in enumerate(self._clients):
            op = self._interpreter.get_pending_op(thread)
            if op is None or op.node not in nodes or op.time > sent_before:
                continue
            if client.opening:  # it has sent nothing yet, and a client that opens slowly never would
                continue
            overdue.append(thread)
        return overdue
