"""The real-time message network: delays, drops and delivers the nodes' messages, and hosts the built-in services.

Nodes that speak JSON lines have no sockets to partition. Because the harness carries every message, it can also count and record them, and
the seed decides their delays. `launch.py` provides each node's pipes, and `links.py` decides delay and loss. Messages to and from clients
take no time and are never lost, as if each client ran on its node's machine.

For faults on links, the network implements the `Links` protocol of `cluster.py`.
"""

from __future__ import annotations

import asyncio
import contextlib
import heapq
import os
import socket
import time
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import ClassVar, NamedTuple

from splitbrain.harness.core.events.messages import BadMessage, MessagesCounted, NetworkOpened
from splitbrain.harness.core.message import BadLine, add_id, encode, encode_envelope, is_client, parse_message, read_body
from splitbrain.harness.core.protocols.cluster import ClusterSpec
from splitbrain.harness.core.util.formatting import escape_line, format_count
from splitbrain.harness.core.util.node_labels import LAST_OUTPUT_MARKER
from splitbrain.harness.maelstrom.console import RECEIVE, SEND, Console
from splitbrain.harness.maelstrom.launch import SOCKET
from splitbrain.harness.maelstrom.links import BAD_LINK, CUT, NOT_LOST, LinkQuality, MessageLinks, Pair
from splitbrain.harness.maelstrom.pipes import Pipes, describe_partial_line
from splitbrain.harness.maelstrom.services import Service, create_services
from splitbrain.harness.store.messages import MESSAGES_FILE, MessageJournal

MAX_MESSAGES_PER_S = 20_000  # a node that sends more is throttled
LOG_TAIL_BYTES, LOG_TAIL_LINES = 4096, 3
HANDOVER_TIMEOUT_S = 0.5  # a node that was paused while it started must not hold up the others
SILENT_S = 3.0  # a node that leaves clients unanswered for this long counts as unresponsive
TIMESTAMP_CHARS = len("00:00:00.000 ")
PROBE = b"probe"  # recognised by identity


class _InTransit(NamedTuple):
    """A message in transit, which is due at the event loop time `at`.

    `n` is its sequence number, `sent` the nanoseconds from the network's start until it was sent, `line` the whole encoded message, and
    `body` its encoded body. `lost` means that it was chosen for random loss.
    """

    at: float
    n: int
    sent: int
    src: str
    dest: str
    line: bytes
    body: bytes
    lost: bool


class MessageNetwork:
    """One run's network. `on_start(node)` is called whenever a node's program has started."""

    mechanism: ClassVar[str] = "the harness, which routes every message"
    lossy: ClassVar[bool] = True

    def __init__(self, quality: LinkQuality, shown: Collection[str] = ()) -> None:
        self.links = MessageLinks(quality)
        self.console = Console(shown)
        self.services: Mapping[str, Service] = create_services(quality.seed, time.monotonic)
        self.nodes: dict[str, Pipes | None] = {}
        self.clients: dict[str, Callable[[bytes], None]] = {}
        self.on_start: Callable[[str], None] = lambda node: None
        self.problems: Counter[tuple[str, str]] = Counter()
        self.first_problems: dict[str, str] = {}  # node -> its first problem
        self.unanswered: dict[str, list[float]] = {}  # node -> when clients asked it, since its last answer
        self._node_by_client: dict[str, str] = {}
        self._in_transit: list[_InTransit] = []
        self._timer: asyncio.TimerHandle | None = None
        self._sequence = self._client_count = 0
        self._probes: dict[int, asyncio.Future[float]] = {}
        self._this_second: Counter[str] = Counter()  # node -> messages that it sent in the current second
        self._listener: socket.socket | None = None

    async def open(self, spec: ClusterSpec) -> None:
        """Start listening for nodes that hand over their pipes."""
        self._loop = asyncio.get_running_loop()
        self._spec, self._emit = spec, spec.emit
        self.folder = (spec.work / "messages").resolve()  # nodes start in folders of their own
        self.folder.mkdir(parents=True, exist_ok=True)
        self.nodes = {node.name: None for node in spec.nodes}
        folder_fd = os.open(self.folder, os.O_PATH)
        self._listener = socket.socket(socket.AF_UNIX)
        self._listener.bind(f"/proc/self/fd/{folder_fd}/{SOCKET}")
        os.close(folder_fd)
        self._listener.listen(len(self.nodes))
        self._loop.add_reader(self._listener.fileno(), self._accept)
        self.journal = MessageJournal(spec.logs.parent / MESSAGES_FILE)
        self._began = time.monotonic_ns()
        self._emit(NetworkOpened(self.mechanism, **self.links.quality._asdict()))
        self._each_second = asyncio.create_task(self._tick_each_second())

    def _accept(self) -> None:
        assert self._listener is not None
        connection, _ = self._listener.accept()
        with connection, contextlib.suppress(OSError):  # the node may be killed during the handover
            connection.settimeout(HANDOVER_TIMEOUT_S)
            handover, fds, _, _ = socket.recv_fds(connection, 1024, 2)
            if len(fds) < 2:
                return
            pid, _, node = handover.decode().partition(" ")
            if (old_pipes := self.nodes.get(node)) is not None:
                old_pipes.close()
            self.nodes[node] = Pipes(int(pid), fds[0], fds[1], lambda lines: self._route_output(node, lines))
            self.on_start(node)  # before the program starts, so that the init message is the first it reads
            connection.send(b"1")

    async def _tick_each_second(self) -> None:
        """Once a second, resume throttled nodes, flush the journal and print new log lines."""
        while True:
            await asyncio.sleep(1)
            for node, count in self._this_second.items():
                pipes = self.nodes.get(node)
                if count > MAX_MESSAGES_PER_S and pipes is not None:
                    pipes.pause(False)
            self._this_second.clear()
            self.journal.flush()
            self.console.show_logs(self._spec.logs, self.nodes)

    def _route_output(self, node: str, lines: list[bytes]) -> None:
        """Route the lines that a node wrote, and throttle the node if it floods the network."""
        self._this_second[node] += len(lines)
        if self._this_second[node] > MAX_MESSAGES_PER_S:
            pipes = self.nodes[node]
            if pipes is not None:
                pipes.pause(True)
            self.problem(node, "flood", f"sent more than {format_count(MAX_MESSAGES_PER_S, 'message')} in a second, and was throttled")
        for line in lines:
            try:
                message = parse_message(line)
            except BadLine as error:
                self.problem(node, "no-message", str(error))
                continue
            # a node may use another's name when forwarding a request, so that the reply goes to the requester
            if not self._is_known(message.src):
                self.problem(node, "wrong-src", f"sent a message whose src is {message.src!r}, which does not exist: {_format_line(line)}")
            elif self._is_known(message.dest):
                body = bytes(message.body)
                self.send(node, message.dest, encode_envelope(message.src, message.dest, body), body)  # drops any `id` that the node copied
            else:
                self.problem(node, "unknown-dest", f"sent a message to {message.dest!r}, which does not exist: {_format_line(line)}")

    def _is_known(self, name: str) -> bool:
        return name in self.nodes or name in self.services or is_client(name)

    def problem(self, node: str, kind: str, says: str) -> None:
        """Count a node's protocol violation, and emit an event for the first one of each kind."""
        self.problems[node, kind] += 1
        if self.problems[node, kind] == 1:
            text = f"{node} {says}{self.format_log_tail(node)}"
            self.first_problems.setdefault(node, text)
            self._emit(BadMessage(node, kind, text))

    def describe_silence(self, node: str) -> str:
        """Describe a node that has stopped answering clients. Return "" if it still answers."""
        request_times = self.unanswered.get(node)
        if not request_times or self._loop.time() - request_times[0] < SILENT_S:
            return ""
        return f"it left its last {format_count(len(request_times), 'request')} unanswered"

    def format_partial_line(self, node: str) -> str:
        """Return the output that a running node has not ended with a newline, formatted to be appended to a sentence."""
        pipes = self.nodes.get(node)
        return describe_partial_line(pipes.partial_line) if pipes is not None and pipes.open else ""

    def format_log_tail(self, node: str) -> str:
        """Return the node's last stderr lines, formatted to be appended to a sentence."""
        try:
            with (self._spec.logs / node / "service.log").open("rb") as log:
                log.seek(max(0, log.seek(0, os.SEEK_END) - LOG_TAIL_BYTES))
                lines = log.read().decode(errors="replace").splitlines()[-LOG_TAIL_LINES:]
        except OSError:
            return ""
        return f"; {LAST_OUTPUT_MARKER}{' | '.join(escape_line(line[TIMESTAMP_CHARS:]) for line in lines)}" if lines else ""

    def send(self, src: str, dest: str, line: bytes, body: bytes) -> None:
        """Send a message, whose encoded envelope is `line`. Messages to and from clients arrive immediately."""
        self._sequence += 1
        line = add_id(line, self._sequence)
        self.console.show_message(SEND, line)
        now = self._loop.time()
        sent = time.monotonic_ns() - self._began
        if is_client(src) or is_client(dest):
            if is_client(src):
                self.unanswered.setdefault(dest, []).append(now)
                self._node_by_client[src] = dest
            else:
                self.unanswered.pop(self._node_by_client.pop(dest, src), None)  # another node may answer for the one that was asked
            self._arrive(_InTransit(now, self._sequence, sent, src, dest, line, body, False))
            return
        at, lost = self.links.sample_delivery((src, dest), len(line), now)
        self._schedule(_InTransit(at, self._sequence, sent, src, dest, line, body, lost))

    def _schedule(self, message: _InTransit) -> None:
        """Deliver the message now if it is due and nothing could be ahead of it; otherwise queue it."""
        if message.at <= self._loop.time() and not self._in_transit:
            self._arrive(message)
            return
        heapq.heappush(self._in_transit, message)
        # There is one timer, set for the earliest message.
        if self._in_transit[0] is message:
            if self._timer is not None:
                self._timer.cancel()
            self._timer = self._loop.call_at(message.at, self._deliver)

    def _deliver(self) -> None:
        while self._in_transit and self._in_transit[0].at <= self._loop.time():
            self._arrive(heapq.heappop(self._in_transit))
        self._timer = self._loop.call_at(self._in_transit[0].at, self._deliver) if self._in_transit else None

    def _arrive(self, message: _InTransit) -> None:
        src, dest = message.src, message.dest
        probing = message.body is PROBE
        # Partitions are checked on arrival, so they also drop messages that were already in transit.
        is_link_open = is_client(src) or is_client(dest) or self.links.arrives((src, dest), counted=not probing)
        if probing:
            if is_link_open and (probe := self._probes.pop(message.n, None)) is not None and not probe.done():
                probe.set_result(self._loop.time())
            return
        lost = CUT if not is_link_open else BAD_LINK if message.lost else NOT_LOST
        pipes = self.nodes.get(dest)
        if not lost and dest in self.nodes and (pipes is None or not pipes.open):
            lost = "node is down"
        self.journal.counts["nodes"] += src in self.nodes and dest in self.nodes
        self.journal.record(message.n, message.sent, time.monotonic_ns() - self._began, src, dest, lost, message.body)
        if lost:
            return
        self.console.show_message(RECEIVE, message.line)
        if pipes is not None:
            if not pipes.write(message.line + b"\n"):
                self.problem(dest, "not-reading", "does not read its messages, so some were dropped")
        elif (client := self.clients.get(dest)) is not None:
            client(message.body)
        elif (service := self.services.get(dest)) is not None:
            self._serve(service, src, dest, message.body)

    def _serve(self, service: Service, src: str, service_name: str, body: bytes) -> None:
        try:
            request = read_body(body)
        except ValueError:
            self.problem(src, "no-request", f"sent {service_name} a message whose body is not a JSON object: {_format_line(body)}")
            return
        answer = encode({**service.answer(src, request), "in_reply_to": request.get("msg_id")})
        self.send(service_name, src, encode_envelope(service_name, src, answer), answer)

    def new_client(self, on_answer: Callable[[bytes], None]) -> str:
        """Register a client and return its name. `on_answer` is called with the body of each message to it."""
        self._client_count += 1
        name = f"c{self._client_count}"
        self.clients[name] = on_answer
        return name

    def new_answer(self) -> asyncio.Future[bytes]:
        """Return a future for a reply."""
        return self._loop.create_future()

    @property
    def silent(self) -> bool:
        """Whether no node has sent a message to another node yet."""
        return not self.journal.counts["nodes"]

    async def set_cut(self, pairs: Sequence[Pair]) -> None:
        """Replace the set of blocked directed links."""
        self.links.set_cut(pairs)

    async def dropped(self) -> Mapping[Pair, int]:
        """Return the number of messages that partitions have dropped on each directed link."""
        return dict(self.links.dropped)

    async def probe(self, src: str, dst: str) -> bool:
        """Return whether a message from `src` reaches `dst`."""
        timeout_s = 4 * self.links.quality.latency_ms / 1e3 + 0.25
        return await self.measure(src, dst, 0, timeout_s) is not None

    async def measure(self, src: str, dst: str, size: int, limit_s: float) -> float | None:
        """Return the seconds that a message of this size takes from `src` to `dst`, or None if it does not arrive within `limit_s`."""
        self._sequence += 1
        probe_id, begun = self._sequence, self._loop.time()
        arrived = self._probes[probe_id] = self._loop.create_future()
        at, _ = self.links.sample_delivery((src, dst), size, begun, counted=False)
        self._schedule(_InTransit(at, probe_id, 0, src, dst, b"", PROBE, False))
        try:
            took: float = await asyncio.wait_for(arrived, limit_s) - begun
            return took
        except TimeoutError:
            return None
        finally:
            self._probes.pop(probe_id, None)

    async def worsen(self, pairs: Mapping[Pair, Mapping[str, float]]) -> None:
        """Replace the set of degraded links and their parameters."""
        self.links.bad = dict(pairs)

    async def worsened(self) -> Mapping[Pair, int]:
        """Return the number of bytes that were delayed or slowed on each directed link."""
        return dict(self.links.worsened)

    async def reset(self, pairs: Sequence[Pair]) -> int:
        """Return 0: this network has no connections to reset."""
        return 0

    async def close(self) -> None:
        """Close all pipes and emit the message counts. A second call does nothing."""
        if self._listener is None:
            return
        self._loop.remove_reader(self._listener.fileno())
        self._listener.close()
        self._listener = None
        self._each_second.cancel()
        if self._timer is not None:
            self._timer.cancel()
        for pipes in self.nodes.values():
            if pipes is not None:
                pipes.close()
        self.journal.close()
        self.console.show_logs(self._spec.logs, self.nodes)
        self._emit(MessagesCounted.of(self.journal.counts, self.problems))


def _format_line(line: bytes) -> str:
    return escape_line(line.decode(errors="replace"))[:200]
