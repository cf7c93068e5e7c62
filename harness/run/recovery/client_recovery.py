"""Keeps the load going after the final heal until the clients are served again.

Nodes may be ready well before the system accepts writes, or before a proxy has found the new primary. Without this wait, a history could
not tell a slow recovery from none. Old connections prove too little: they may lead to a node that a new client, which asks a service
such as Sentinel, is not sent to.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, NamedTuple

from splitbrain.harness.core.decisions.readiness import PROBE_TIMEOUT_S, RETRY_INTERVAL_S
from splitbrain.harness.core.op import FAIL, INVOKE, OK, Op
from splitbrain.harness.core.protocols.workload import Workload
from splitbrain.harness.core.util.deadlines import Deadline, scale_limit
from splitbrain.harness.core.util.user_code import call_hook
from splitbrain.harness.core.verdicts.service import get_recovery_allowance_s, is_answer, is_read_only_txn
from splitbrain.harness.run.workers.attached_load import SERVER_FULL
from splitbrain.harness.run.workers.client_worker import ClientWorker

POLL_S = 0.1
SILENT_POLLS = 20  # a shorter wait is not worth a message
MIN_IDLE_S = 5.0
MARGIN_S = 2.0  # the checker must see refusals for its whole allowance


class _Request(NamedTuple):
    """A kind of request, on one key or (None) on any."""

    f: str
    only_reads: bool
    key: str | None


class ClientRecovery:
    """Tracks the kinds of request that succeeded before the first fault. `now` returns ns since the start of the run.

    Keys that begin with `sparse_prefix` are not awaited, since the load may not ask for them again.
    """

    def __init__(self, now: Callable[[], int], op_timeout_s: float, failover_s: float, sparse_prefix: str = "") -> None:
        self._now, self._sparse_prefix = now, sparse_prefix
        self._idle_ns = round(max(MIN_IDLE_S, 2 * op_timeout_s) * 1e9)
        self._min_wait_s = get_recovery_allowance_s(failover_s) + op_timeout_s + MARGIN_S
        self._has_faults = False
        self.has_given_up = False  # `wait` has used up its time
        self._served_at: dict[_Request, int] = {}
        self._asked_at: dict[_Request, int] = {}  # only those that have not been answered since

    def observe(self, op: Op) -> None:
        """Note a recorded operation."""
        if not op.is_client:
            self._has_faults |= op.f != "heal"
            return
        for request in _list_requests(op):
            if self._sparse_prefix and request.key is not None and request.key.startswith(self._sparse_prefix):
                continue
            if self._has_faults and request not in self._served_at:
                continue
            if op.type == OK:
                self._served_at[request] = op.time
                self._asked_at.pop(request, None)
            elif op.type == FAIL and is_answer(op.error):
                self._asked_at.pop(request, None)
            elif op.type != INVOKE or request.key is None:
                self._asked_at[request] = op.time

    def list_awaited(self, since_ns: int) -> list[str]:
        """Return the operations that clients still attempt, and that have not succeeded since this time."""
        recently_ns = self._now() - self._idle_ns  # workloads move on to other keys
        attempted = [request for request, asked_ns in self._asked_at.items() if asked_ns >= recently_ns]
        return sorted({request.f for request in attempted if self._served_at.get(request, since_ns) < since_ns})

    async def wait(self, limit_s: float, say: Callable[[str], None], stop: asyncio.Event) -> None:
        """Return once every such request has succeeded again, the time is up, or the load is stopped."""
        since_ns = self._now()
        deadline = Deadline(max(limit_s, self._min_wait_s), fixed=True)
        polls = 0
        while self._has_faults and deadline.left() and not stop.is_set():
            awaited = self.list_awaited(since_ns)
            if not awaited:
                return
            polls += 1
            if polls == SILENT_POLLS:
                say(f"the nodes are ready; waiting up to {deadline.limit_s:.0f} s for {' and '.join(awaited)} to succeed again")
            await asyncio.sleep(POLL_S)
        self.has_given_up = not deadline.left()


class OpenOnly(Workload):
    """Sends nothing, so that an op succeeds if its client opens."""

    def apply(self, client: Any, op: Op) -> None:
        """Do nothing."""


async def probe_route(workers: Sequence[ClientWorker]) -> str:
    """Return "" if one of these new workers of `OpenOnly` can open its client, else why not."""
    problem = ""
    for worker in workers:
        op = Op(-1, 0, 0, INVOKE, "open", None)
        try:
            async with asyncio.timeout(scale_limit(PROBE_TIMEOUT_S)):
                opened = await (call_hook(worker.invoke, op) if worker.blocking else worker.invoke(op))
            problem = str(opened.error or "").removeprefix("no-client: ")
        except TimeoutError:
            problem = "no answer"
        finally:
            await worker.close()
        if not problem or SERVER_FULL.search(problem):
            return ""
    return problem


async def await_route(probe: Callable[[], Awaitable[str]], limit_s: float, say: Callable[[str], None], stop: asyncio.Event) -> None:
    """Return once a new client can connect, the time is up, or the run is stopped."""
    deadline, is_announced = Deadline(limit_s, fixed=True), False
    while deadline.left() and not stop.is_set() and (problem := await probe()):
        if not is_announced:
            say(f"the nodes are ready; waiting up to {limit_s:.0f} s until a new client can connect: {problem}")
            is_announced = True
        await asyncio.sleep(RETRY_INTERVAL_S)


def _list_requests(op: Op) -> list[_Request]:
    only_reads = op.f == "txn" and is_read_only_txn(op.value)
    requests = [_Request(op.f, only_reads, None)]
    if isinstance(op.value, dict) and "key" in op.value:  # one shard may be slower than the others
        requests.append(_Request(op.f, only_reads, str(op.value["key"])))
    return requests
