"""A discrete-event simulation that plays one order with the nodes' real programs, the workload's clients and the built-in services.

All pending messages and client timeouts are in one heap, ordered by simulated time and then by sequence number. The loop takes whichever
comes first, the next operation or the next event, and sets the clock to its time. Delivering a message blocks until the node is idle
(`program.py`), and its output is queued with delays from `order.py`. Client code is a coroutine that is stepped by hand, without an event
loop. Messages to and from clients take no time, as in `network.py`.

Invariant: the clock never goes back, and between events every node is idle unless it has timers of its own. So a second of a test takes
milliseconds, and the same order gives the same history, as far as the programs are deterministic.

Example: at 0 ms c1 sends a write to n1, which sends a message to n2 that is lost. The only remaining event is c1's timeout. If n1 sleeps
with a timeout, it may retry, so the simulation first waits for it in real time. Otherwise the clock jumps straight to the timeout.
"""

from __future__ import annotations

import heapq
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from splitbrain.harness.check.interface.protocol import Phase
from splitbrain.harness.core.errors import Definite, Indefinite, SetupError, summarize_error
from splitbrain.harness.core.generators import PENDING, Context, Generator, Thread
from splitbrain.harness.core.generators.basic import lift
from splitbrain.harness.core.message import ERROR_NAMES, BadLine, add_id, encode, encode_envelope, is_client, parse_message, read_body
from splitbrain.harness.core.op import FAIL, INFO, INVOKE, OK, Op
from splitbrain.harness.core.protocols.capabilities import Result
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.harness.core.util.node_labels import LAST_OUTPUT_MARKER
from splitbrain.harness.maelstrom.caller import Caller
from splitbrain.harness.maelstrom.explore.order import DeliveryPolicy, Order, PlannedOp
from splitbrain.harness.maelstrom.explore.program import NodeProgram, wait_for_any
from splitbrain.harness.maelstrom.explore.starter import ProgramStarter
from splitbrain.harness.maelstrom.pipes import NEWLINE_HINT, describe_partial_line
from splitbrain.harness.maelstrom.services import QUIET_PERIOD_S, create_services
from splitbrain.harness.run.planning.setup import Setup

MAX_TIMER_WAIT_S, PASSIVE_AFTER_S = (
    1.0,
    4.0,
)  # real time: the longest wait before a timeout, and the futile waiting after which nodes count as passive
UNAVAILABLE_WAIT_S = 0.25  # real-time wait after a node answered that it is temporarily unavailable
MAX_TOTAL_WAIT_S = 5.0  # total real-time waiting per order
MAX_MESSAGES = 5000  # per phase of an order, since nodes may never stop sending
SIMULATED_RUN_ID, UNAVAILABLE_ERROR = "x", ERROR_NAMES[11]


class Execution(NamedTuple):
    """The record of one played order.

    messages  tuples of the arguments of `MessageJournal.record`
    names     each message's name, or "" for messages to and from clients
    planned   the operations of the load, for replaying and shrinking
    says      protocol violations, as (node, kind, description)
    logs      each node's stderr
    """

    ops: list[Op]
    phases: list[Phase]
    messages: list[tuple[int, int, int, str, str, str, bytes]]
    names: list[str]
    planned: list[PlannedOp]
    says: list[tuple[str, str, str]]
    logs: dict[str, str]


class WakeStatistics:
    """Tracks across orders whether the programs ever send messages on their own, to avoid waiting for those that never do."""

    def __init__(self) -> None:
        self.futile_wait_s, self.wakeups = 0.0, 0

    @property
    def passive(self) -> bool:
        """Whether enough real time was spent waiting, without any node waking up, to conclude that none will."""
        return self.futile_wait_s > PASSIVE_AFTER_S and not self.wakeups


class _ReplyFuture:
    """A minimal future for a client's reply, which needs no event loop."""

    def __init__(self) -> None:
        self._done, self._value = False, b""

    def done(self) -> bool:
        return self._done

    def set_result(self, value: bytes) -> None:
        self._done, self._value = True, value

    def __await__(self) -> Any:
        while not self._done:
            yield self
        return self._value


class _Event(NamedTuple):
    """A message in transit or, if `call` is set, the timeout of that call.

    at    the simulated time at which it is due, in nanoseconds; `sent` is the time at which the message was sent
    n     a sequence number, which breaks ties between equal times
    line  the whole encoded message; `body` is its encoded body
    lost  why the message will be lost, or "" if it arrives
    name  the message's stable name (`DeliveryPolicy.name_message`)
    """

    at: int
    n: int
    sent: int = 0
    src: str = ""
    dest: str = ""
    line: bytes = b""
    body: bytes = b""
    lost: str = ""
    name: str = ""
    call: Any = None


class _Call:
    """An operation in progress. `steps` is the iterator of its client coroutine."""

    def __init__(self, op: Op, thread: int, steps: Any) -> None:
        self.op, self.thread, self.steps, self.ended = op, thread, steps, False


class Simulation:
    """The simulation of one order. Call `play`, then `close`. It implements the `Net` protocol for its clients."""

    def __init__(self, setup: Setup, order: Order, folder: Path, wake_statistics: WakeStatistics, starter: ProgramStarter) -> None:
        self.setup, self.order, self.wake_statistics = setup, order, wake_statistics
        self.names = list(setup.nodes)  # the nodes' names
        self.delivery = DeliveryPolicy(order, self.names)
        self.services = create_services(order.seed, lambda: self.now / 1e9)
        self.clients: dict[str, Callable[[bytes], None]] = {}
        self.played = Execution([], [], [], [], [], [], {})
        self.now = self._sequence = self._client_count = self.init_message_count = 0
        self.undecided = ""  # why the last check of this order was unknown
        self.is_rejected = False  # whether that was because a verifier rejected a witness
        self._events: list[_Event] = []
        self._waited_s, self._was_unavailable = 0.0, False  # real time spent waiting; whether a node just said "unavailable"
        self._timeout_ns = int(setup.plan.op_timeout * 1e9)
        self._calls: dict[int, _Call] = {}  # thread -> its operation in progress
        self._clients_by_thread: dict[int, tuple[str, Any]] = {}  # thread -> (node, client connected to it)
        self.workload = setup.make_workload(self.names, SIMULATED_RUN_ID)
        threads: tuple[Thread, ...] = tuple(range(self.workload.context.concurrency))
        self._process_of: dict[Thread, int | str] = {thread: thread for thread in threads}
        self._ctx = Context(0, frozenset(threads), threads, self._process_of, len(threads))
        self._load: Any = None
        self.programs = {name: NodeProgram(name, starter, folder) for name in self.names}

    def close(self) -> None:
        """Kill the programs and save their stderr."""
        for name, program in self.programs.items():
            program.kill()
            self.played.logs[name] = program.read_log()

    def play(self) -> Execution:
        """Play the whole order: initialize the nodes, run the load, deliver what remains without further loss, and do the final reads."""
        self._initialize_nodes()
        self.init_message_count, began = len(self.played.messages), self.now
        self._run(self._make_script() if self.order.planned is not None else self.workload.load(), self.order.operations)
        self.delivery.is_reliable = True
        self._run(None, 0)
        ended = self.now
        self.played.phases[:] = [Phase("fault", began, ended)]
        self.run_final_reads()
        return self.played

    def run_final_reads(self) -> None:
        """Do the final reads. If this is called again, the later reads count."""
        start = self.played.phases[0].end
        # Skip ahead, so that seq-kv treats the final reads as late requests, as it would after settling in real time.
        self.now += int(2 * QUIET_PERIOD_S * 1e9)
        final = self.workload.final()
        if final is not None:
            self._run(final, len(self.names) * MAX_MESSAGES)
        self.played.phases[1:] = [Phase("final", start, self.now + 1)]

    @property
    def is_eventually_consistent(self) -> bool:
        """Whether nodes may replicate data after answering, so that only the final reads are checked."""
        return self.setup.target.settle_s > 0

    def let_timers_run(self, limit: float, pause_s: float) -> bool:
        """Let nodes with timers run in real time, and deliver their messages. Return False if none sends anything before `limit`.

        Once a node has sent something, stop when `pause_s` has passed since the call.
        """
        pause_end, woke = min(limit, time.monotonic() + pause_s), False
        # Before any node has woken, wait up to `limit`. Afterwards wait only until the pause ends.
        while time.monotonic() < (pause_end if woke else limit):
            if not any(program.may_wake() for program in self.programs.values() if not program.ended):
                return woke
            woke = self.wait_for_output((pause_end if woke else limit) - time.monotonic()) or woke
            self._run(None, 0)
        return woke

    def _initialize_nodes(self) -> None:
        """Send the initialization messages. Each round starts when all nodes have answered the previous one."""
        init_messages = [self.setup.target.greetings(name, self.names) for name in self.names]  # type: ignore[attr-defined]
        for round_bodies in zip(*init_messages, strict=True):
            # Send this round's message to every node, and run each request's coroutine up to its wait for the reply.
            requests = []
            for name, body in zip(self.names, round_bodies, strict=True):
                caller = Caller(self)
                steps = caller.ask(name, body).__await__()
                next(steps)
                requests.append((name, caller, steps, body))
            deadline = time.monotonic() + float(self.setup.target.opt["ready_timeout"])
            # Deliver messages until all have answered. If none is in transit, a node may still be starting, so wait in real time.
            while any(not caller.answered for _, caller, _, _ in requests):
                if self._events:
                    self._deliver(heapq.heappop(self._events))
                elif (
                    time.monotonic() > deadline
                    or all(program.ended for program in self.programs.values())
                    or not self._wait_for_timers(0.2)
                ):
                    name, _, _, body = next(request for request in requests if not request[1].answered)
                    if time.monotonic() < deadline and not self.programs[name].ended:
                        continue
                    log_tail = self.programs[name].read_log_tail()
                    partial_line = describe_partial_line(self.programs[name].partial_line)
                    last_output = f"; {LAST_OUTPUT_MARKER}{log_tail}" if log_tail else ""
                    hint = NEWLINE_HINT if partial_line else "try it without --explore"
                    raise SetupError(f"{name} did not answer {body['type']}{partial_line}{last_output}", "nothing was run", hint)
            # Finish the coroutines. One raises if its reply was an error.
            for _, caller, steps, _ in requests:
                try:
                    next(steps)
                except StopIteration:
                    caller.close()
                except (Definite, Indefinite) as error:
                    raise SetupError(str(error), "nothing was run", "try it without --explore") from error
        for program in self.programs.values():
            program.find_descendants()

    def _run(self, load: Any, max_ops: int) -> None:
        """Take a limited number of operations from the generator `load`, and process events until nothing is left to do.

        With no generator and a limit of 0, only deliver what is in transit.
        """
        self._load = lift(load) if load is not None else None
        op_count, next_op_at, first_sequence = 0, self.now, self._sequence
        while True:
            # A node that is temporarily unavailable may need its own timers to recover, as in an election.
            if self._was_unavailable:
                self._was_unavailable = False
                self._wait_for_timers(UNAVAILABLE_WAIT_S)
            next_event_at = self._events[0].at if self._events else None
            # The next operation is due no later than the next event, so it goes first.
            if self._load is not None and op_count < max_ops and (next_event_at is None or next_op_at <= next_event_at):
                self._ctx.time = self.now = max(self.now, next_op_at)
                op, next_generator = self._load.op(self._ctx)
                if op is None:
                    self._load = None
                elif op is not PENDING and op.time > self.now:
                    # The operation lies in the future. Keep the old generator state and ask again at that time.
                    next_op_at = op.time
                elif op is not PENDING:
                    self._load, op_count = lift(next_generator), op_count + 1
                    self._invoke(op)
                    next_op_at = self.now + (0 if self.delivery.is_reliable else self.delivery.sample_gap(op_count))
                elif next_event_at is None:
                    return  # the generator is waiting, and no event is left that could unblock it
                else:
                    # The generator is waiting, for example for a free thread. Ask again after the next event.
                    next_op_at = next_event_at + 1
                continue
            # Stop if no event is left, if the nodes never stop sending, or if all operations are complete. In the last case,
            # the messages in transit stay queued for the next phase.
            if (
                next_event_at is None
                or self._sequence - first_sequence > MAX_MESSAGES
                or (max_ops and self._load is None and not self._calls)
            ):
                return
            event = heapq.heappop(self._events)
            if event.call is None:
                self._deliver(event)
            elif not event.call.ended:
                # Jumping to a timeout would skip the nodes' own timers, such as retries. Give them real time first. If a node
                # sends something, put the timeout back and process its messages.
                if self.now >= event.at or not self._wait_for_timers(min(MAX_TIMER_WAIT_S, (event.at - self.now) / 1e9)):
                    self.now = max(self.now, event.at)
                    self._complete(event.call, self._make_failure(event.call.op, Indefinite("timeout")))
                else:
                    heapq.heappush(self._events, event)

    def _wait_for_timers(self, limit_s: float) -> bool:
        """Wait in real time for a node with timers to send something. Return False if none does or the budget is spent."""
        if (
            self.wake_statistics.passive
            or self._waited_s > MAX_TOTAL_WAIT_S
            or not any(program.may_wake() for program in self.programs.values() if not program.ended)
        ):
            return False
        return self.wait_for_output(limit_s)

    def wait_for_output(self, limit_s: float) -> bool:
        """Wait in real time for any node to write, advancing the simulated clock as much. Return False on timeout."""
        start = time.monotonic()
        has_output = wait_for_any(list(self.programs.values()), limit_s)
        self._waited_s += time.monotonic() - start
        self.now += int((time.monotonic() - start) * 1e9)
        self.wake_statistics.wakeups += has_output
        self.wake_statistics.futile_wait_s += 0.0 if has_output else time.monotonic() - start
        for name, program in self.programs.items() if has_output else ():
            self._route_output(name, program.wait_until_idle())
        return has_output

    def _invoke(self, op: Op) -> None:
        """Record the invocation, schedule its timeout, and start its client coroutine."""
        thread = int(self._ctx.thread_of(op))
        node = op.node or self.names[thread % len(self.names)]
        op.time, op.index, op.node = self.now, len(self.played.ops), op.node or node
        self.played.ops.append(op)
        if not self.delivery.is_reliable:
            self.played.planned.append(PlannedOp(self.now, thread, op.f, op.value, op.node, op.ext))
        self._ctx.free = tuple(other for other in self._ctx.free if other != thread)
        if self._load is not None:
            self._load = self._load.update(self._ctx, op)
        # Reuse the thread's client if it talks to the same node.
        client_node, client = self._clients_by_thread.get(thread, ("", None))
        if client is None or client_node != node:
            access = Access(Node(node, self.names.index(node)), None, self.setup.target.opt, self.setup.plan.op_timeout)  # type: ignore[arg-type]
            client = self.setup.target.client_in(access, self)  # type: ignore[attr-defined]
            client.begin()
            self._clients_by_thread[thread] = (node, client)
        call = self._calls[thread] = _Call(op, thread, None)
        self._sequence += 1
        heapq.heappush(self._events, _Event(self.now + self._timeout_ns, self._sequence, call=call))
        call.steps = self.workload.apply(client, op).__await__()
        self._step(call)

    def _step(self, call: _Call) -> None:
        """Advance a client coroutine until it waits for a reply or finishes."""
        op = call.op
        try:
            next(call.steps)
            return
        except StopIteration as stop:
            # The coroutine has returned, and StopIteration carries its result.
            answer, ext = stop.value if isinstance(stop.value, Result) else (stop.value, op.ext)
            completed = self.workload.complete(op, answer)
            completion = Op(
                -1,
                0,
                op.process,
                completed.type,
                op.f,
                completed.value,
                completed.error,
                op.node,
                completed.ext if completed.ext is not None else ext,
            )
        except Exception as error:  # as for any client, the exception decides between fail and info
            completion = self._make_failure(op, error)
        self._complete(call, completion)

    def _make_failure(self, op: Op, error: Exception) -> Op:
        had_no_effect = isinstance(error, Definite) or op.f in self.workload.read_only
        return Op(-1, 0, op.process, FAIL if had_no_effect else INFO, op.f, op.value, summarize_error(error), op.node, op.ext)

    def _complete(self, call: _Call, completion: Op) -> None:
        """Record a call's completion and free its thread."""
        call.ended = True
        thread = call.thread
        self._calls.pop(thread, None)
        completion.time, completion.index = self.now, len(self.played.ops)
        self.played.ops.append(completion)
        self._ctx.time, self._ctx.free = self.now, (*self._ctx.free, thread)
        if self._load is not None:
            self._load = self._load.update(self._ctx, completion)
        # Drop the client. Its successor gets a new name, so a late reply cannot reach a later operation.
        if completion.type != OK:
            self._clients_by_thread.pop(thread, None)
            self._was_unavailable = UNAVAILABLE_ERROR in str(completion.error) and not self.delivery.is_reliable
        # The operation may still take effect, so its thread continues as a new process.
        if completion.type == INFO:
            self._process_of[thread] = int(completion.process) + self._ctx.clients

    def _route_output(self, node: str, lines: Sequence[bytes]) -> None:
        """Route the lines that a node wrote, and record protocol violations."""
        for line in lines:
            try:
                message = parse_message(line)
            except BadLine as error:
                self.problem(node, "no-message", str(error))
                continue
            participants = (message.src, message.dest)  # src may be another participant if the node forwards a request
            if not all(name in self.programs or name in self.services or is_client(name) for name in participants):
                self.problem(node, "wrong-address", f"sent a message from {message.src!r} to {message.dest!r}")
                continue
            body = bytes(message.body)
            self.send(node, message.dest, encode_envelope(message.src, message.dest, body), body)
        if self.programs[node].ended and not any(
            kind == "unexpected-exit" and reported_node == node for reported_node, kind, _ in self.played.says
        ):
            self.played.says.append((node, "unexpected-exit", f"{node} exited; {LAST_OUTPUT_MARKER}{self.programs[node].read_log_tail()}"))

    def _deliver(self, event: _Event) -> None:
        self.now = max(self.now, event.at)
        self.played.messages.append((event.n, event.sent, self.now, event.src, event.dest, event.lost, event.body))
        self.played.names.append(event.name)
        if event.lost:
            return
        if event.dest in self.programs:
            self._route_output(event.dest, self.programs[event.dest].deliver(add_id(event.line, event.n)))
        elif event.dest in self.services:
            try:
                request = read_body(event.body)
            except ValueError:
                self.problem(event.src, "no-request", f"sent {event.dest} a message whose body is not a JSON object")
                return
            answer = encode({**self.services[event.dest].answer(event.src, request), "in_reply_to": request.get("msg_id")})
            self.send(event.dest, event.src, encode_envelope(event.dest, event.src, answer), answer)

    def send(self, src: str, dest: str, line: bytes, body: bytes) -> None:
        """Send a message. Messages to and from clients arrive immediately."""
        self._sequence += 1
        # A client's request is queued for the current time and not delivered here, because its coroutine is still running.
        if is_client(src):
            heapq.heappush(self._events, _Event(self.now, self._sequence, self.now, src, dest, line, body))
            return
        # A reply to a client is handed over at once, and the operation that waits for it continues.
        if is_client(dest):
            self.played.messages.append((self._sequence, self.now, self.now, src, dest, "", body))
            self.played.names.append("")
            if (on_reply := self.clients.get(dest)) is not None:
                on_reply(body)
                for call in [call for call in self._calls.values() if call.steps is not None]:
                    self._resume(call, dest)
            return
        # All other messages get a delay. Only those between two nodes can be lost.
        name = self.delivery.name_message(src, dest, read_body(body) if body.startswith(b"{") else body.decode(errors="replace"))
        due, lost = self.delivery.decide_delivery(name, src, dest, self.now, dest in self.programs and src in self.programs)
        heapq.heappush(self._events, _Event(due, self._sequence, self.now, src, dest, line, body, lost, name))

    def _resume(self, call: _Call, client_name: str) -> None:
        """Continue the call if it belongs to the named client and its reply has arrived."""
        _, open_client = self._clients_by_thread.get(call.thread, ("", None))
        if open_client is not None and open_client.caller.name == client_name and open_client.caller.answered:
            self._step(call)

    def new_client(self, on_answer: Callable[[bytes], None]) -> str:
        """Register a client and return its name."""
        self._client_count += 1
        self.clients[f"c{self._client_count}"] = on_answer
        return f"c{self._client_count}"

    def new_answer(self) -> Any:
        """Return a future for a reply."""
        return _ReplyFuture()

    def problem(self, node: str, kind: str, says: str) -> None:
        """Record a node's first protocol violation of each kind."""
        if not any(reported_node == node and reported_kind == kind for reported_node, reported_kind, _ in self.played.says):
            log_tail = self.programs[node].read_log_tail()
            self.played.says.append((node, kind, f"{node} {says}{f'; {LAST_OUTPUT_MARKER}{log_tail}' if log_tail else ''}"))

    def _make_script(self) -> Generator:
        return _ScriptedOps(tuple(self.order.planned or ()))


class _ScriptedOps(Generator):
    """A generator that replays a fixed list of operations, each on its original thread and not before its original time."""

    __slots__ = ("left",)

    def __init__(self, left: tuple[PlannedOp, ...]) -> None:
        self.left = left

    def op(self, ctx: Context) -> tuple[Any, Any]:
        if not self.left:
            return None, None
        for position, planned in enumerate(self.left):
            if planned.thread in ctx.free:
                op = Op(
                    -1,
                    max(ctx.time, planned.at),
                    ctx.process_of[planned.thread],
                    INVOKE,
                    planned.f,
                    planned.value,
                    None,
                    planned.node,
                    planned.ext,
                )
                return op, _ScriptedOps(self.left[:position] + self.left[position + 1 :])
        return PENDING, self
