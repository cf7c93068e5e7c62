"""The worker of one client thread: opens the client, applies operations, and classifies each outcome as ok, fail or info.

`fail` means that the operation certainly had no effect, and a wrong `fail` makes the verdict wrong. So an exception gives `fail` only if it
is Definite, if the client's error table (its attribute `errors`) lists it as definite, or if the workload declares the operation read-only.
A failed open is also `fail`, since nothing was sent. It is followed by a backoff, so that a dead node is not tried thousands of times.
Everything else is `info`, and keeps the operation's value.
"""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import math
import threading
from collections.abc import Callable
from functools import cached_property, partial
from typing import Any

from splitbrain.harness.core.errors import Definite, Indefinite, NotLeader, summarize_error
from splitbrain.harness.core.op import FAIL, INFO, Op
from splitbrain.harness.core.protocols.capabilities import Result
from splitbrain.harness.core.protocols.workload import Workload
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.user_code import PROGRAMMING_ERRORS, locate_in_user_code
from splitbrain.harness.run.workers.call_tasks import Tasks, call_tracking_tasks, cancel_tasks
from splitbrain.harness.run.workers.sessions import Session

BACK_OFF_S, BACK_OFF_MAX_S = 0.05, 1.0
LOAD_BACK_OFF_MAX_S = 0.2  # under load, the backoff limits how precisely the end of an outage is seen
CLOSE_LIMIT_S = 1.0
BUILTIN_CLIENT_PREFIX = "splitbrain.targets."  # built-in clients cancel their own tasks when they are closed


class ClientWorker:
    """Runs the operations of one client thread.

    `open_client(node)` creates a client that is not yet open. `runs(node)` is a callback that announces each operation before it starts.

    A call that timed out may still be running during the next one. To tell them apart, each call remembers the `generation` in which it
    began, and giving up on a call increments that counter. A call of an older generation must not change the worker's state.
    """

    def __init__(
        self,
        workload: Workload,
        open_client: Callable[[str], Any],
        node: str,
        blocking: bool = False,
        runs: Callable[[str], None] = lambda node: None,
    ) -> None:
        self.workload, self.open_client, self.node, self.blocking, self.runs = workload, open_client, node, blocking, runs
        self.read_only = workload.read_only
        self.client: Any = None
        self.connected_node = node  # the node that the client is connected to
        self.is_behind_proxy = False  # one that leads to several servers
        self.fastest_open_s = math.inf  # the shortest time that a client took to open
        self.rename_error: Callable[[str, str], str] = lambda f, error: error  # marks the refusals of followers
        self.backoff_s = 0.0
        self.max_backoff_s = BACK_OFF_MAX_S
        self.not_before = 0.0  # clock.monotonic() before which no client is opened
        self.lock = threading.Lock()  # protects `client` and the next two: a blocking call runs in its own thread
        self.generation = 0  # incremented by `retire`
        self.opening = False  # the call in progress has no client yet, so it has sent nothing
        self.closing: set[asyncio.Task[None] | threading.Thread] = set()  # background closes of old clients
        self.started: Tasks = set()  # the tasks that the call in progress has started

    @cached_property
    def _session(self) -> Session:
        return Session(self.workload)

    def begins_session(self, op: Op) -> bool:
        """Return True, but only once, if this operation may go to another server than the one before it."""
        return self._session.ends_before(op.node, self.node)

    def _note_disconnection(self, client: Any) -> None:
        if client is not None and (self.is_behind_proxy or getattr(client, "chooses_server", False)):
            self._session.note_lost_server()

    def invoke(self, op: Op) -> Any:
        """Apply the operation. Return an awaitable of its completion or, for a blocking client, the completion itself."""
        return self._invoke_blocking(op, self.generation) if self.blocking else self._invoke(op, self.generation)

    async def _invoke(self, op: Op, generation: int) -> Op:
        node, client = op.node or self.node, self.client
        self.runs(node)
        # Open a client first if the last one was retired, or if this operation is for another node.
        if client is None or self.connected_node != node:
            client = None
            try:
                self._begin_open(generation)
                await asyncio.sleep(max(0.0, self.not_before - clock.monotonic()))
                began = clock.monotonic()
                client = self.open_client(node)
                opening = client.open()
                if inspect.isawaitable(opening):
                    await opening
            except asyncio.CancelledError:
                self._close_soon(client)
                raise
            except Exception as error:
                return self._handle_open_error(op, error, client, generation)
            self.fastest_open_s = min(self.fastest_open_s, clock.monotonic() - began)
            if not self._adopt_client(client, node, generation):
                return self._make_completion(op, FAIL, "no-client: given up")
        try:
            # Only for other people's clients, track the tasks that the call starts (see call_tasks.py).
            if type(client).__module__.startswith(BUILTIN_CLIENT_PREFIX):
                answer = self.workload.apply(client, op)
                if inspect.isawaitable(answer):
                    answer = await answer
            else:
                answer = await call_tracking_tasks(partial(self.workload.apply, client, op), self.started)
        except asyncio.CancelledError:
            raise
        except Exception as error:  # the client's error table classifies it
            return self._handle_error(op, error, client, generation)
        finally:
            if self.generation == generation:  # the client stays open, so its tasks may keep running
                self.started = set()
        return self._handle_result(op, answer)

    def _invoke_blocking(self, op: Op, generation: int) -> Op:
        node, client = op.node or self.node, self.client
        self.runs(node)
        if client is None or self.connected_node != node:
            client = None
            try:
                self._begin_open(generation)
                clock.sleep(max(0.0, self.not_before - clock.monotonic()))
                began = clock.monotonic()
                client = self.open_client(node)
                client.open()
            except Exception as error:
                return self._handle_open_error(op, error, client, generation)
            self.fastest_open_s = min(self.fastest_open_s, clock.monotonic() - began)
            if not self._adopt_client(client, node, generation):
                return self._make_completion(op, FAIL, "no-client: given up")
        try:
            answer = self.workload.apply(client, op)
        except Exception as error:
            return self._handle_error(op, error, client, generation)
        return self._handle_result(op, answer)

    def _begin_open(self, generation: int) -> None:
        """Mark the call as opening a client, and close the previous client."""
        with self.lock:
            if self.generation != generation:  # abandoned already: the client and `opening` belong to the next call
                return
            self.opening = True
            client, self.client = self.client, None
        self._close_soon(client)

    def _adopt_client(self, client: Any, node: str, generation: int) -> bool:
        """Store the newly opened client. Return False if the call was abandoned meanwhile, and so must not send anything."""
        with self.lock:
            if self.generation == generation:
                self.client, self.connected_node, self.backoff_s, self.not_before, self.opening = client, node, 0.0, 0.0, False
                return True
        self._close_soon(client)
        return False

    def _handle_open_error(self, op: Op, error: BaseException, client: Any, generation: int) -> Op:
        self._close_soon(client)
        with self.lock:
            if self.generation == generation:
                self.opening = False
                self._back_off()
        return self._make_completion(op, FAIL, f"no-client: {_describe_error(error)}")

    def _back_off(self) -> None:
        self.backoff_s = min(self.max_backoff_s, self.backoff_s * 2 or BACK_OFF_S)
        self.not_before = clock.monotonic() + self.backoff_s

    def _handle_error(self, op: Op, error: BaseException, client: Any, generation: int) -> Op:
        error_table = getattr(client, "errors", None)
        definite_types = error_table.definite if error_table is not None else ()
        # An explicit Definite or Indefinite overrides the table.
        had_no_effect = isinstance(error, Definite) or (not isinstance(error, Indefinite) and isinstance(error, definite_types))
        if not isinstance(error, Definite) and self.generation == generation:
            self.retire()  # the state of the connection is unknown, so it is not used again
            if isinstance(error, ConnectionRefusedError):
                self._back_off()
        completion = self._make_completion(op, FAIL if had_no_effect or op.f in self.read_only else INFO, _describe_error(error))
        if isinstance(error, Definite | Indefinite) and error.ext is not None:
            completion.ext = error.ext
        return completion

    def _handle_result(self, op: Op, answer: Any) -> Op:
        ext = op.ext
        if isinstance(answer, Result):
            answer, ext = answer
        completion = self.workload.complete(op, answer)
        return Op(
            -1,
            0,
            op.process,
            completion.type,
            op.f,
            completion.value,
            completion.error,
            op.node,
            completion.ext if completion.ext is not None else ext,
        )

    def _make_completion(self, op: Op, type_: str, error: str) -> Op:
        return Op(-1, 0, op.process, type_, op.f, op.value, self.rename_error(op.f, error), op.node, op.ext)

    def retire(self) -> bool:
        """Close the client in the background, so that the next operation opens a new one.

        Return True if a call in progress was still opening its client, and so has sent nothing.
        """
        with self.lock:
            self.generation += 1
            unsent, self.opening = self.opening, False
            client, self.client = self.client, None
        self._note_disconnection(client)
        self._close_soon(client)
        return unsent

    def reconnect(self) -> None:
        """Make the next operation close the client and open a new one. Unlike `retire`, this leaves a call in progress alone."""
        self.connected_node = ""
        self._note_disconnection(self.client)

    def _close_soon(self, client: Any) -> None:
        if client is None:
            return
        if self.blocking:  # closing may wait for the call that is stuck
            thread = threading.Thread(target=_close_blocking, args=(client,), daemon=True)
            self.closing.add(thread)
            thread.start()
            self.closing -= {old for old in self.closing if isinstance(old, threading.Thread) and not old.is_alive()}
            return
        started, self.started = self.started, set()
        task = asyncio.ensure_future(_close(client, started))
        self.closing.add(task)
        task.add_done_callback(self.closing.discard)

    async def close(self) -> None:
        """Close the client at the end of the run, and wait at most a second for clients that are closing."""
        self.retire()
        deadline = clock.monotonic() + CLOSE_LIMIT_S
        tasks = {closing for closing in self.closing if isinstance(closing, asyncio.Task)}
        if tasks:
            await asyncio.wait(tasks, timeout=CLOSE_LIMIT_S)
        while clock.monotonic() < deadline and any(isinstance(old, threading.Thread) and old.is_alive() for old in self.closing):
            await asyncio.sleep(0.01)


def _describe_error(error: BaseException) -> str:
    """Summarize an operation's error. If it looks like a bug in the user's client, add the file and the line."""
    if isinstance(error, NotLeader):  # checkers know it by this name, which a subclass would replace
        return summarize_error(NotLeader(str(error)))
    location = locate_in_user_code(error) if isinstance(error, (*PROGRAMMING_ERRORS, TypeError, AttributeError, LookupError)) else ""
    return summarize_error(error) + (f" ({location})" if location else "")


def _close_blocking(client: Any) -> None:
    with contextlib.suppress(Exception):  # errors on close are irrelevant
        client.close()


async def _close(client: Any, started: Tasks) -> None:
    """Cancel the tasks of the client's last call, and only then close the client."""
    await cancel_tasks(started)
    try:
        closing = client.close()
        if inspect.isawaitable(closing):
            await asyncio.wait_for(closing, CLOSE_LIMIT_S)
    except Exception:  # errors on close are irrelevant
        return
