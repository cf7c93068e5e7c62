"""Executes a directed run: a list of steps, each confirmed before the next begins.

Replaying a model checker's counterexample on real nodes needs an order of messages rather than times, so nothing here sleeps or depends on
the machine's speed. The clients must have the capability `Directed`. After each step every node is idle: it has done all it can without
another message, and its unanswered requests are known. So "this write is not acknowledged" is an observation, not a timeout.

A step whose message does not exist is recorded as an event and skipped. That happens when the pattern prevents the anomaly.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.harness.core.error_words import name_error
from splitbrain.harness.core.errors import Definite, Indefinite, SetupError
from splitbrain.harness.core.events.run import StepPlayed
from splitbrain.harness.core.op import FAIL, INFO, INVOKE, Op
from splitbrain.harness.core.protocols.workload import Workload
from splitbrain.harness.run.planning.steps import (
    Advance,
    Answered,
    Away,
    Back,
    Call,
    Deliver,
    Final,
    GiveUp,
    Hold,
    Round,
    Step,
    get_step_kind,
)
from splitbrain.harness.run.workers.client_worker import ClientWorker
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.journal import Journal

ANSWER_TIMEOUT_S = 10.0  # wait for an answer that the node reports it has sent


class _Client:
    """A client named in the steps: its process, its open request, and the sequence numbers that its node gave to its requests."""

    def __init__(self, process: int, worker: ClientWorker) -> None:
        self.process, self.worker, self.node = process, worker, worker.node
        self.invocation: Op | None = None  # its last request
        self.call: asyncio.Task[Op] | None = None  # the task of that request, until it is answered
        self.requests: list[int] = []
        self.number = 0  # the number of that request; 0: none was sent


class StepRunner:
    """Executes steps on running nodes, and writes the clients' history."""

    def __init__(
        self,
        steps: Sequence[Step],
        nodes: Sequence[str],
        workload: Workload,
        open_client: Callable[[str], Any],
        events: EventLog,
        folder: Path,
        observe: Callable[[Op], None],
    ) -> None:
        self.steps, self.nodes, self.workload, self.open_client = steps, list(nodes), workload, open_client
        self.events, self.folder, self.observe = events, folder, observe
        self.control_clients: dict[str, Any] = {}  # node -> the connection that sends it directives
        self.requests_received = dict.fromkeys(nodes, 0)  # number of client requests that each node received
        # Reversed, so that each client maps to the node of its first call.
        first_node_of = {step.client: step.node for step in reversed(steps) if isinstance(step, Call)}
        client_names = dict.fromkeys(step.client for step in steps if isinstance(step, Call))
        self.clients = {name: _Client(i, ClientWorker(workload, open_client, first_node_of[name])) for i, name in enumerate(client_names)}
        self.held: list[str] = []  # message types that wait until a step delivers them
        self.isolated: set[str] = set()

    async def run(self, stop: asyncio.Event) -> None:
        """Execute all steps. Raise SetupError if a node does not follow them."""
        header = {"splitbrain": 1, "run": self.folder.name, "workload": self.workload.name}
        self.journal = Journal(self.folder / "history.jsonl", header)
        self.events.phase("steps")
        try:
            for node in self.nodes:
                self.control_clients[node] = self.open_client(node)
                await self.control_clients[node].open()
            for number, step in enumerate(self.steps, 1):
                if stop.is_set():
                    break
                problem = await self._execute(step)
                self.events.emit(StepPlayed(number, step.action, do=get_step_kind(step), done=not problem, says=problem))
        except (OSError, EOFError, Definite, Indefinite) as error:  # a timeout is an OSError
            message = f"the nodes did not follow the steps: {str(error) or name_error(error)}"
            raise SetupError(
                message,
                f"the steps before are recorded in {self.folder}",
                "read the nodes' logs there; quorum_store needs -o directed=true",
            ) from error
        finally:
            for client in self.clients.values():
                if client.call is not None:
                    client.call.cancel()
                await client.worker.close()
            for control_client in self.control_clients.values():
                await control_client.close()
            self.journal.close()

    async def _execute(self, step: Step) -> str:
        """Execute a step and wait for its effects. Return why it was impossible, or ""."""
        problem = ""
        match step:
            case Call():
                problem = await self._call(step)
            case Deliver():
                problem = await self._deliver(step)
            case Answered():
                problem = f"{step.client}'s request is not answered" if self.clients[step.client].call is not None else ""
            case GiveUp():
                self._give_up(self.clients[step.client])
            case Round():
                reach = self.nodes if step.reach is None else step.reach
                counters = await self.control_clients[step.node].direct("round", what=step.what, reach=reach)
                problem = f"{step.node} counted no {step.counts}" if step.counts and not counters.get(step.counts) else ""
            case Advance():
                for node in self.nodes if step.nodes is None else step.nodes:
                    await self.control_clients[node].direct("advance", seconds=step.seconds)
            case Hold() | Away() | Back() | Final():
                await self._update_delivery_rules(step)
        await self._settle()
        if isinstance(step, Final):
            for client in self.clients.values():
                await self._await_answer(client)
            self.events.phase("final")
        return problem

    async def _call(self, step: Call) -> str:
        """Send a client's request, and wait until its node has received it. Return why that was impossible, or ""."""
        client = self.clients[step.client]
        if client.call is not None:
            return f"{step.client}'s previous request is not answered"
        if client.node != step.node:
            client.node, client.requests = step.node, []
        # TOML has no null, but a read is invoked with null
        value = {"value": None, **step.value} if isinstance(step.value, dict) else step.value
        op = Op(-1, self.events.now(), client.process, INVOKE, step.f, value, None, step.node)
        self._record(op)
        client.invocation, client.call, client.number = op, asyncio.ensure_future(client.worker.invoke(op)), 0
        while not client.number:
            # Check this before asking the node: a client may answer by itself, or have no connection, and send nothing
            is_done = client.call.done()
            # The directive "settle" returns once the node is idle. `came` counts the client requests that it has received.
            # Requests are sent one at a time, so the new count is this request's number.
            received = (await self.control_clients[step.node].direct("settle"))["came"]
            if received > self.requests_received[step.node]:
                self.requests_received[step.node] = client.number = received
                client.requests.append(received)
            elif is_done:
                break
        return ""

    async def _deliver(self, step: Deliver) -> str:
        """Deliver the held messages that a step selects. Return why that was impossible, or ""."""
        client = self.clients[step.client]
        selector = {"requests": client.requests, "kind": step.op, **({"to": step.to} if step.to else {})}
        selector.update({} if step.value is msgspec.UNSET else {"value": step.value})
        sent = await self.control_clients[client.node].direct("deliver", **selector)
        return "" if sent else f"{step.client} has no open {step.op}{f' to {step.to}' if step.to else ''}"

    def _give_up(self, client: _Client) -> None:
        """Stop waiting for the answer: a read fails, any other op has an unknown outcome."""
        invocation = client.invocation
        if client.call is None or invocation is None:
            return
        client.call.cancel()
        client.call = None
        client.worker.retire()
        outcome = FAIL if invocation.f in self.workload.read_only else INFO
        self._record(Op(-1, self.events.now(), client.process, outcome, invocation.f, invocation.value, "given up", invocation.node))
        if outcome == INFO:
            client.process += len(self.clients)

    async def _update_delivery_rules(self, step: Hold | Away | Back | Final) -> None:
        """Update which message types are held and which nodes are isolated, and send that to all nodes."""
        match step:
            case Hold():
                self.held = step.ops
            case Away():
                self.isolated |= set(step.nodes)
            case Back():
                self.isolated -= set(step.nodes)
            case Final():
                self.held, self.isolated = [], set()
        for node, control_client in self.control_clients.items():
            others = [name for name in self.nodes if name != node]
            await control_client.direct("hold", ops=self.held, away=others if node in self.isolated else sorted(self.isolated))

    async def _settle(self) -> None:
        """Wait until every node is idle, and record the answers that they sent."""
        for node, control_client in self.control_clients.items():
            unanswered = (await control_client.direct("settle"))["unanswered"]
            for client in self.clients.values():
                # The node has sent the answer, so waiting for it cannot block.
                if client.node == node and client.number not in unanswered:
                    await self._await_answer(client)

    async def _await_answer(self, client: _Client) -> None:
        """Wait for the client's answer and record it."""
        if client.call is None:
            return
        completion = await asyncio.wait_for(client.call, ANSWER_TIMEOUT_S)
        client.call = None
        completion.time = self.events.now()
        self._record(completion)
        if completion.type == INFO:
            client.process += len(self.clients)

    def _record(self, op: Op) -> None:
        self.journal.record(op)
        self.journal.flush()
        self.observe(op)
