"""The TCP relay between a run's clients and its nodes. It forwards everything, or has Linux drop the arriving packets.

A run may block only its own connections. Other traffic to a node (its owner's clients, health checks, the harness's status queries) does
not pass through the relay. Blocking works on packets (`socket_filter.py`), so open connections stall, new ones get no answer, and TCP
retransmits after the heal.

There is one listener for each combination of a node's port and the node that the clients belong to. The harness creates the listening
sockets and passes them over a socket pair, so a client can connect at once.

The relay runs as `python -I -m splitbrain.harness.clusters.clients.relay FD SILENCE_S HARNESS_PID` and, like the fault agent, reads JSON
lines (`json_lines.py`):

    {"id", "do": "cut", "pairs": all blocked pairs, "prove": the pairs to probe}
    {"id", "do": "counts"}
    {"do": "beat"}

If no line arrives for SILENCE_S seconds, it unblocks everything. It exits when its stdin closes, which closes all connections.
"""

from __future__ import annotations

import contextlib
import heapq
import json
import os
import select
import socket
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any

from splitbrain.harness.clusters.backends.client_names import ALL_CLIENTS, clients_of
from splitbrain.harness.clusters.clients.own_callers import OwnCallers
from splitbrain.harness.clusters.clients.socket_filter import attach_drop_filter, count_dropped, detach_filter
from splitbrain.harness.clusters.clients.stream import CHUNK, IN, OUT, Stream, is_connected
from splitbrain.harness.core.util.json_lines import STDIN, LineReader, encode_line, write_line

BACKLOG = 512
FAILED = select.POLLERR | select.POLLHUP
RECONNECT_INTERVAL_S, SPARE_LIFETIME_S, CONNECT_TIMEOUT_S = 0.1, 1.0, 10.0
BLOCKED_PROBE_TIMEOUT_S, OPEN_PROBE_TIMEOUT_S, PROBE_POLL_S = 0.1, 0.5, 0.005  # probe timeouts on a blocked and an open link; poll interval
Direction = tuple[str, str, str]  # (the clients' node, the destination node, "requests" or "answers")


class Listener:
    """The listening socket for one port of one node (`node`), used by the clients that belong to the node `home`."""

    def __init__(self, listening: socket.socket, home: str, node: str) -> None:
        self.socket, self.home, self.node = listening, home, node
        self.upstream: list[Any] = []  # the node's address as a getaddrinfo entry; [] if the name does not resolve
        self.streams: set[Stream] = set()
        self.open = True  # False while the node refuses connections: the listener then refuses too
        self.spare: socket.socket | None = None  # the connection that found the node up again, kept for the next client

    def is_covered_by(self, pairs: Iterable[Sequence[str]]) -> bool:
        """Return True if any of the pairs covers this listener."""
        groups = (ALL_CLIENTS, clients_of(self.home))
        return any((a in groups and b == self.node) or (b in groups and a == self.node) for a, b in pairs)


class Relay:
    """An epoll loop that serves all listeners of one run.

    New listeners arrive on the Unix socket given to the constructor. Each message has `door` (the listener's id), `home` (the clients'
    node), `node` and `to` (the node's current address). `lapsed` is True if blocks were lifted because the harness was silent.
    """

    def __init__(self, listener_channel: socket.socket, silence_s: float, harness_pid: int) -> None:
        self.poll = select.epoll()
        self.silence_s, self.lapsed = silence_s, False
        self.listeners: dict[int, Listener] = {}
        self.blocked: set[tuple[str, str]] = set()
        listener_channel.setblocking(False)
        self._listener_channel, self._commands = listener_channel, LineReader()
        self._handlers: dict[int, Callable[[int], None]] = {}
        self._filtered: dict[socket.socket, tuple[Direction, int]] = {}  # blocked socket -> (direction, drop count when it was blocked)
        self._counts: Counter[Direction] = Counter()
        self._probes: set[Any] = set()  # source addresses of the relay's own probes
        self._timers: list[tuple[float, int, Callable[[], None]]] = []
        self._timer_count = 0
        self._callers = OwnCallers(harness_pid)

    def serve(self) -> None:
        """Run the event loop until stdin closes."""
        self._watch(self._listener_channel, IN, self._receive_listeners)
        self.poll.register(STDIN, IN)
        self._handlers[STDIN] = self._read_commands
        while True:
            now = time.monotonic()
            while self._timers and self._timers[0][0] <= now:
                heapq.heappop(self._timers)[2]()
            # A harness that hangs must not leave its clients blocked.
            if self.blocked and self._commands.is_silent(self.silence_s):
                self.lapsed = True
                self._set_blocked(())
            for fd, events in self.poll.poll(min(max(0.0, self._timers[0][0] - now), 1.0) if self._timers else 1.0):
                if (handler := self._handlers.get(fd)) is not None:  # None if an earlier event of this batch closed the socket
                    handler(events)

    def _watch(self, sock: socket.socket, events: int, handler: Callable[[int], None]) -> None:
        self.poll.register(sock, events)
        self._handlers[sock.fileno()] = handler

    def _forget(self, sock: socket.socket) -> None:
        """Stop tracking a socket that is about to be closed, and keep its count of dropped packets."""
        if sock in self._filtered:
            direction, drops_before = self._filtered.pop(sock)
            self._counts[direction] += count_dropped(sock) - drops_before
        self._handlers.pop(sock.fileno(), None)

    def _call_later(self, after_s: float, callback: Callable[[], None]) -> None:
        self._timer_count += 1
        heapq.heappush(self._timers, (time.monotonic() + after_s, self._timer_count, callback))

    # listeners and connections

    def _receive_listeners(self, events: int = IN) -> None:
        """Receive new listeners from the harness, and address changes for existing ones."""
        while True:
            try:
                data, fds, _, _ = socket.recv_fds(self._listener_channel, CHUNK, 1)
            except BlockingIOError:
                return
            if not data:  # the harness is gone; stdin will close too
                self.poll.unregister(self._listener_channel)
                return
            message = json.loads(data)
            if fds:
                listening = socket.socket(fileno=fds[0])
                listening.setblocking(False)
                listener = self.listeners[message["door"]] = Listener(listening, message["home"], message["node"])
                self._watch(listening, IN, partial(self._accept, listener))
                self._apply(listener)
            host, port = message["to"]
            with contextlib.suppress(OSError):
                self.listeners[message["door"]].upstream = list(socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0])

    def _accept(self, listener: Listener, events: int) -> None:
        self._receive_listeners()  # the node's address may have changed just before this connection was made
        while listener.open:
            try:
                client_side, peer = listener.socket.accept()
            except OSError:
                return
            # A probe only tests the handshake, and is not forwarded to the node.
            if peer in self._probes:
                self._probes.discard(peer)
                client_side.close()
                continue
            if not self._admits(listener, peer):
                client_side.close()
                continue
            client_side.setblocking(False)
            client_side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            node_side, listener.spare = listener.spare or self._connect(listener), None
            stream = Stream(self.poll, client_side, node_side, partial(self._on_stream_closed, listener))
            listener.streams.add(stream)
            # The client's socket is not read until the node has accepted (see `_on_connected`).
            self._apply_to(listener, stream, *self._blocked_directions(listener))
            self._watch(node_side, OUT, partial(self._on_connected, listener, stream))
            self._call_later(CONNECT_TIMEOUT_S, partial(self._give_up, listener, stream))

    def _admits(self, listener: Listener, peer: tuple[str, int]) -> bool:
        """Return whether to serve a caller. A port on loopback may be a forwarder's, which trusts this relay as a part of the run."""
        may_be_forwarded = bool(listener.upstream) and listener.upstream[4][0] == "127.0.0.1"
        return not may_be_forwarded or self._callers.include(peer, listener.socket.getsockname())

    def _connect(self, listener: Listener) -> socket.socket:
        node_side = socket.socket(listener.upstream[0] if listener.upstream else socket.AF_INET)
        node_side.setblocking(False)
        node_side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if listener.upstream:
            node_side.connect_ex(listener.upstream[4])  # a failure shows up later as the epoll event FAILED
        return node_side

    def _on_connected(self, listener: Listener, stream: Stream, events: int) -> None:
        """Handle the result of connecting to the node: start forwarding, or refuse clients from now on."""
        client_side, node_side = stream.near, stream.far
        if events & FAILED:
            self._refuse(listener)  # first, so that a client which connects again at once is refused
            stream.end(reset=True)
        elif is_connected(node_side.socket):
            self.poll.modify(node_side.socket, IN)
            self._handlers[node_side.socket.fileno()] = node_side.handle_events
            self._watch(client_side.socket, IN, client_side.handle_events)

    def _give_up(self, listener: Listener, stream: Stream) -> None:
        """Reset a connection that the node has not accepted in time. Keep waiting if the link is blocked."""
        if stream in listener.streams and not is_connected(stream.far.socket):
            if any(self._blocked_directions(listener)):
                self._call_later(CONNECT_TIMEOUT_S, partial(self._give_up, listener, stream))
            else:
                stream.end(reset=True)

    def _on_stream_closed(self, listener: Listener, stream: Stream) -> None:
        listener.streams.discard(stream)
        for end in (stream.near, stream.far):
            self._forget(end.socket)

    def _refuse(self, listener: Listener) -> None:
        """Refuse clients as the node does, until it is up again. A refusal tells a client that nothing was sent; a reset does not."""
        if listener.open and not any(self._blocked_directions(listener)):
            listener.open = False
            self.poll.unregister(listener.socket)
            listener.socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 0)  # or another user could listen there
            listener.socket.shutdown(socket.SHUT_RD)  # it stops listening, and keeps its address
            self._call_later(RECONNECT_INTERVAL_S, partial(self._retry_upstream, listener))

    def _open(self, listener: Listener) -> None:
        listener.open = True
        listener.socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # its earlier connections may linger
        listener.socket.listen(BACKLOG)
        self.poll.register(listener.socket, IN)

    def _retry_upstream(self, listener: Listener) -> None:
        """Try to connect to the node, and reopen the listener if it is up again."""
        if listener.open:
            return
        node_side = self._connect(listener)

        def on_connect_result(events: int) -> None:
            self.poll.unregister(node_side)
            self._forget(node_side)
            if listener.open or events & FAILED:
                node_side.close()
                self._call_later(RECONNECT_INTERVAL_S, partial(self._retry_upstream, listener))
                return
            listener.spare = node_side  # reuse it for the next client, so the node sees no unused connection
            self._call_later(SPARE_LIFETIME_S, partial(self._drop_spare, listener, node_side))
            self._open(listener)

        self._watch(node_side, OUT, on_connect_result)

    def _drop_spare(self, listener: Listener, node_side: socket.socket) -> None:
        if listener.spare is node_side:
            listener.spare = None
            node_side.close()

    # partitions

    def _blocked_directions(self, listener: Listener) -> tuple[bool, bool]:
        """Return whether requests through this listener are blocked, and whether responses are."""
        groups = (ALL_CLIENTS, clients_of(listener.home))
        return any((group, listener.node) in self.blocked for group in groups), any(
            (listener.node, group) in self.blocked for group in groups
        )

    def _set_blocked(self, pairs: Iterable[Sequence[str]]) -> None:
        """Replace the set of blocked pairs."""
        self.blocked = {(source, destination) for source, destination in pairs}
        for listener in self.listeners.values():
            self._apply(listener)

    def _apply(self, listener: Listener) -> None:
        """Attach or remove the drop filters of a listener and its connections, to match the blocked pairs."""
        requests_blocked, answers_blocked = self._blocked_directions(listener)
        # A handshake needs both directions, so blocking either one filters the listening socket.
        self._filter(
            listener.socket,
            (listener.home, listener.node, "requests" if requests_blocked else "answers"),
            requests_blocked or answers_blocked,
        )
        if (requests_blocked or answers_blocked) and not listener.open:  # a refusal could not cross a blocked link
            self._open(listener)
        for stream in listener.streams:
            self._apply_to(listener, stream, requests_blocked, answers_blocked)

    def _apply_to(self, listener: Listener, stream: Stream, requests_blocked: bool, answers_blocked: bool) -> None:
        """Set the filters of one connection. Requests arrive on the client's socket, and answers on the node's."""
        self._filter(stream.near.socket, (listener.home, listener.node, "requests"), requests_blocked)
        self._filter(stream.far.socket, (listener.home, listener.node, "answers"), answers_blocked)

    def _filter(self, sock: socket.socket, direction: Direction, blocked: bool) -> None:
        """Attach or remove one socket's drop filter. On removal, add the packets that it dropped to the count for `direction`."""
        if blocked and sock not in self._filtered:
            self._filtered[sock] = (direction, count_dropped(sock))
            # Keepalives from an earlier heal would go unanswered and close the connection, which should only stall.
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 0)
            attach_drop_filter(sock)
        elif not blocked and sock in self._filtered:
            direction, drops_before = self._filtered.pop(sock)
            self._counts[direction] += count_dropped(sock) - drops_before
            detach_filter(sock)
            # Use keepalives to find out whether the peer is still there: its RST may have been dropped.
            for option, value in ((socket.TCP_KEEPIDLE, 1), (socket.TCP_KEEPINTVL, 1), (socket.TCP_KEEPCNT, 5)):
                sock.setsockopt(socket.IPPROTO_TCP, option, value)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)

    # commands

    def _read_commands(self, events: int) -> None:
        for command in self._commands.read():
            if command["do"] == "cut":
                self._receive_listeners()
                self._set_blocked(command["pairs"])
                self._probe(command["id"], command["prove"])
            elif command["do"] == "counts":
                counts = Counter(self._counts)
                for sock, (direction, drops_before) in self._filtered.items():
                    counts[direction] += count_dropped(sock) - drops_before
                self._answer(command["id"], counts=[[*direction, count] for direction, count in counts.items()])
        if self._commands.closed:
            os._exit(0)

    def _probe(self, command_id: int, pairs: Sequence[Sequence[str]]) -> None:
        """Probe each open listener of these pairs and reply with the result. A connection must succeed exactly if its link is open."""
        probes: list[tuple[Listener, bool, socket.socket]] = []
        for listener in self.listeners.values():
            if listener.open and listener.is_covered_by(pairs):
                sock = socket.socket()
                sock.setblocking(False)
                sock.connect_ex(listener.socket.getsockname())
                self._probes.add(sock.getsockname())
                probes.append((listener, any(self._blocked_directions(listener)), sock))
        any_blocked = any(blocked for _, blocked, _ in probes)
        deadline = time.monotonic() + (BLOCKED_PROBE_TIMEOUT_S if any_blocked else OPEN_PROBE_TIMEOUT_S)

        def poll_probes() -> None:
            # Only the full timeout shows that a link is blocked. If all links should be open, stop once all probes have connected.
            if probes and time.monotonic() < deadline and (any_blocked or not all(is_connected(sock) for _, _, sock in probes)):
                self._call_later(PROBE_POLL_S, poll_probes)
                return
            # A listener is wrong if its probe connected although it is blocked, or failed although it is open.
            wrong = []
            for listener, blocked, sock in probes:
                if (arrived := is_connected(sock)) == blocked:
                    wrong.append([listener.home, listener.node])
                if not arrived:
                    self._probes.discard(sock.getsockname())
                if blocked and listener.socket in self._filtered:  # the probe itself does not count
                    direction, drops_before = self._filtered[listener.socket]
                    self._filtered[listener.socket] = (direction, drops_before + 1)
                sock.close()
            self._answer(command_id, wrong=wrong, tried=[[listener.home, listener.node] for listener, _, _ in probes])

        poll_probes()

    def _answer(self, number: int, **answer: Any) -> None:
        """Reply to a command. `lapsed` in the reply means that earlier blocks were lifted because the harness was silent."""
        answer |= {"lapsed": self.lapsed, "pid": os.getpid()}
        write_line(encode_line({"id": number, "ok": answer}))
        self.lapsed = False


if __name__ == "__main__":
    Relay(socket.socket(fileno=int(sys.argv[1])), float(sys.argv[2]), int(sys.argv[3])).serve()
