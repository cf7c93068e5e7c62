"""Runs a cluster of cores in memory and in virtual time. The same seed and script give the same history.

It can do only what real faults can do to server.py. Links are TCP connections, so they keep messages in order, lose them only when they
break, and stall in both directions. Clients reach every running node.
"""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from itertools import permutations
from random import Random
from typing import Any, NamedTuple

from testkit.consensus.core import LINK_TIMEOUT_S, RECONNECT_S, TICK_S, Answer, Command, Core, Message, give_up, refuse
from testkit.consensus.switches import Switches

STEP_S = 0.002  # a message needs one step, and each node handles one batch of events in a step
CLIENT_TIMEOUT_S = 1.0
RETRANSMIT_S, WINDOW_BURSTS = 0.2, 10  # TCP sends nothing new once its unacknowledged data is this old, or this much


class MemoryDisk:
    """A `Disk` that knows what a power cut would leave."""

    def __init__(self) -> None:
        self.files: dict[str, bytes] = {}
        self.durable: dict[str, bytes] = {}

    def read(self, name: str) -> bytes:
        return self.files.get(name, b"")

    def append(self, name: str, data: bytes) -> None:
        self.files[name] = self.read(name) + data

    def write(self, name: str, data: bytes) -> None:
        self.files[name] = data

    def fsync(self, name: str) -> None:
        self.durable[name] = self.read(name)

    def rename(self, old: str, new: str) -> None:
        self.files[new] = self.durable[new] = self.files.pop(old)  # ext4 writes a file out when it replaces another
        self.durable.pop(old, None)


class HeldBurst(NamedTuple):
    """Messages that have left their sender together, and wait on a held link. `size` is in bytes."""

    sent_at: float
    messages: int
    size: int


@dataclass
class Link:
    """The connection on which one node sends to another."""

    in_flight: deque[tuple[float, str]] = field(default_factory=deque)  # (time of sending, message)
    is_connected: bool = False
    is_cut: bool = False
    delay_s: float = 0.0
    dial_at: float = 0.0
    is_held: bool = False
    # On a held link, the first messages in flight are released, the next are in the bursts, and the rest have not left the sender.
    released: int = 0
    bursts: deque[HeldBurst] = field(default_factory=deque)

    def gather_burst(self, now: float) -> None:
        """Let the messages that have not left the sender do so, if TCP would."""
        if self.bursts and (now > self.bursts[0].sent_at + RETRANSMIT_S or len(self.bursts) >= WINDOW_BURSTS):
            return
        if unsent := list(self.in_flight)[self.released + sum(burst.messages for burst in self.bursts) :]:
            self.bursts.append(HeldBurst(now, len(unsent), sum(len(text) for _, text in unsent)))


@dataclass
class Call:
    """A client's command. `began` and `ended` are positions in the order of all invocations and answers."""

    node: str
    command: Command
    sent_at: float
    began: int
    ended: int | None = None
    answer: Answer | None = None

    @property
    def is_ok(self) -> bool:
        return self.answer is not None and "ok" in self.answer


class Machine:
    """The `Environment` of one node. `core` is None while it is down."""

    def __init__(self, simulation: Simulation, name: str) -> None:
        self.name, self.nodes, self.switches = name, simulation.nodes, simulation.switches
        self.disk = MemoryDisk()
        self.random = Random(f"{simulation.seed} {name}")
        self.core: Any = None
        self.is_paused = False
        self.tick_at = 0.0
        self.inbox: list[tuple[str, Callable[[], None]]] = []  # (socket, handler of what has arrived on it)
        self.waiting_calls: dict[str, Call] = {}
        self.clock_offset_s, self.clock_rate, self.clock_set_at = 0.0, 1.0, 0.0
        self._simulation = simulation

    def send(self, peer: str, message: Message) -> None:
        link = self._simulation.links[self.name, peer]
        if link.is_connected:
            link.in_flight.append((self._simulation.now, json.dumps(message)))

    def reply(self, request: str, answer: Answer) -> None:
        if (call := self.waiting_calls.pop(request, None)) is not None:
            call.answer, call.ended = json.loads(json.dumps(answer)), self._simulation.take_position()

    def log(self, line: str) -> None:
        self._simulation.lines.append(f"{self._simulation.now:.3f} {self.name} {line}")

    def monotonic(self) -> float:
        return 1000.0 + self._simulation.now

    def wall_clock(self) -> float:
        drift_s = (self._simulation.now - self.clock_set_at) * (self.clock_rate - 1)
        return 1.7e9 + self._simulation.now + self.clock_offset_s + drift_s

    def handle_events(self) -> None:
        """Run one round of the event loop."""
        now = self._simulation.now
        if self.core is None or self.is_paused or not (self.inbox or now >= self.tick_at):
            return
        events, self.inbox = self.inbox, []
        sockets = list(dict.fromkeys(socket for socket, _ in events))
        self.random.shuffle(sockets)
        for _, handle in sorted(events, key=lambda event: sockets.index(event[0])):
            handle()
        if now >= self.tick_at:
            self.tick_at = now + TICK_S
            self.core.on_tick()
        self.core.on_flush()


class Simulation:
    """A running cluster, its clients' `calls`, and the `lines` of its logs."""

    def __init__(self, core_class: type[Core], seed: int = 0, node_count: int = 3, switches: Switches | None = None) -> None:
        self.core_class, self.seed = core_class, seed
        self.switches = switches or Switches()  # `slowdown` has no effect, since simulated time is the protocol's own
        self.now = 0.0
        self.nodes = [f"n{number + 1}" for number in range(node_count)]
        self.machines = {node: Machine(self, node) for node in self.nodes}
        self.links = {(sender, receiver): Link() for sender, receiver in permutations(self.nodes, 2)}
        self.calls: list[Call] = []
        self.lines: list[str] = []
        self._position = 0
        self.start(*self.nodes)

    # Time

    def run(self, seconds: float) -> None:
        self.run_until(lambda: False, seconds)

    def run_until(self, is_done: Callable[[], Any], limit_s: float = 10.0) -> bool:
        """Run until the condition holds or the time is up, and return whether it holds."""
        deadline = self.now + limit_s
        while not is_done():
            if self.now >= deadline:
                return False
            self.step()
        return True

    def step(self) -> None:
        self.now += STEP_S
        for (sender, receiver), link in self.links.items():
            if link.in_flight or not link.is_connected:
                self._advance_link(sender, receiver, link)
        for machine in self.machines.values():
            machine.handle_events()

    def _advance_link(self, sender: str, receiver: str, link: Link) -> None:
        source, destination = self.machines[sender], self.machines[receiver]
        if (link.is_cut or link.is_held) and link.in_flight and self.now > link.in_flight[0][0] + LINK_TIMEOUT_S:
            self._break_link(sender, receiver)
        if link.is_cut:
            return
        if link.is_held:
            link.gather_burst(self.now)
        if not link.is_connected and self.now >= link.dial_at:
            link.is_connected = source.core is not None and not source.is_paused and destination.core is not None
        while link.in_flight and self.now >= link.in_flight[0][0] + link.delay_s and (link.released or not link.is_held):
            link.released = max(0, link.released - 1)
            message = json.loads(link.in_flight.popleft()[1])
            destination.inbox.append((sender, lambda message=message: destination.core.on_message(sender, message)))

    def _break_link(self, sender: str, receiver: str) -> None:
        link, source = self.links[sender, receiver], self.machines[sender]
        if link.is_connected and source.core is not None:
            source.inbox.append((f"to {receiver}", lambda: source.core.on_peer_lost(receiver)))
        link.in_flight.clear()
        link.bursts.clear()
        link.released = 0
        link.is_connected, link.dial_at = False, self.now + RECONNECT_S

    # Clients

    def submit(self, node: str, op: str, key: str, **arguments: Any) -> Call:
        """Send a command from a new client, without waiting for the answer."""
        call = Call(node, {"op": op, "key": key, **arguments}, self.now, self.take_position())
        self.calls.append(call)
        machine, request = self.machines[node], f"{node}.{call.began}"
        machine.waiting_calls[request] = call
        if machine.core is None:
            machine.reply(request, refuse("connection refused"))
        else:
            machine.inbox.append((request, lambda: machine.core.on_client(request, dict(call.command))))
        return call

    def ask(self, node: str, op: str, key: str, **arguments: Any) -> Call:
        """Send a command, and run until it is answered or CLIENT_TIMEOUT_S has passed."""
        call = self.submit(node, op, key, **arguments)
        self.run_until(lambda: call.answer is not None, CLIENT_TIMEOUT_S)
        return call

    def take_position(self) -> int:
        self._position += 1
        return self._position

    def list_primaries(self, among: Iterable[str] = ()) -> list[str]:
        """Return the nodes that would answer now that they lead."""
        machines = [self.machines[node] for node in among or self.nodes]
        return [machine.name for machine in machines if machine.core is not None and not machine.is_paused and machine.core.is_primary()]

    def wait_for_primary(self, among: Iterable[str] = (), limit_s: float = 10.0) -> str:
        """Run until one of these nodes, or any, claims to lead, and return it."""
        nodes = list(among)
        if not self.run_until(lambda: self.list_primaries(nodes), limit_s):
            raise TimeoutError(f"no primary among {nodes or self.nodes} within {limit_s} s")
        return self.list_primaries(nodes)[0]

    def list_others(self, *nodes: str) -> list[str]:
        return [node for node in self.nodes if node not in nodes]

    # Faults

    def cut(self, one: str, other: str) -> None:
        """Hold the messages between two nodes. After LINK_TIMEOUT_S the connection breaks, and they are lost."""
        self.links[one, other].is_cut = self.links[other, one].is_cut = True

    def isolate(self, *nodes: str) -> None:
        """Cut these nodes off from all others."""
        for node in nodes:
            for other in self.list_others(*nodes):
                self.cut(node, other)

    def join(self, one: str, other: str) -> None:
        self.links[one, other].is_cut = self.links[other, one].is_cut = False

    def heal(self) -> None:
        """End all cuts, delays and holds."""
        for pair, link in self.links.items():
            link.is_cut, link.delay_s = False, 0.0
            self.hold(*pair, is_held=False)

    def hold(self, sender: str, receiver: str, is_held: bool = True) -> None:
        """Keep a link's messages until they are released, or stop doing so. Unlike a cut, a hold lets the sender connect."""
        link = self.links[sender, receiver]
        if link.is_held != is_held:
            link.is_held, link.released = is_held, 0
            link.bursts.clear()

    def release(self, sender: str, receiver: str, bursts: int) -> None:
        """Deliver the oldest bursts of a held link."""
        link = self.links[sender, receiver]
        for _ in range(min(bursts, len(link.bursts))):
            link.released += link.bursts.popleft().messages

    def delay(self, sender: str, receiver: str, seconds: float) -> None:
        self.links[sender, receiver].delay_s = seconds

    def reset(self, one: str, other: str) -> None:
        """Break the connections between two nodes, which loses the messages in flight."""
        self._break_link(one, other)
        self._break_link(other, one)

    def kill(self, *nodes: str) -> None:
        for node in nodes:
            machine = self.machines[node]
            machine.core, machine.is_paused, machine.inbox = None, False, []
            for request in list(machine.waiting_calls):
                machine.reply(request, give_up("connection reset"))
            for other in self.list_others(node):
                self._break_link(node, other)
                self._break_link(other, node)

    def cut_power(self, *nodes: str) -> None:
        """Kill the nodes, and lose what they have not synced."""
        self.kill(*nodes)
        for node in nodes:
            disk = self.machines[node].disk
            disk.files = dict(disk.durable)

    def start(self, *nodes: str) -> None:
        """Start those of the nodes that are down."""
        for machine in (self.machines[node] for node in nodes):
            if machine.core is None:
                machine.core = self.core_class(machine)
                machine.core.on_start()

    def pause(self, *nodes: str) -> None:
        for node in nodes:
            self.machines[node].is_paused = self.machines[node].core is not None

    def resume(self, *nodes: str) -> None:
        for node in nodes:
            self.machines[node].is_paused = False

    def skew_clock(self, node: str, offset_s: float = 0.0, rate: float = 1.0) -> None:
        """Set how wrong a node's wall clock is from now on; the defaults make it right."""
        machine = self.machines[node]
        machine.clock_offset_s, machine.clock_rate, machine.clock_set_at = offset_s, rate, self.now

    def recover(self) -> None:
        """End all faults."""
        self.heal()
        self.resume(*self.nodes)
        self.start(*self.nodes)
        for node in self.nodes:
            self.skew_clock(node)
