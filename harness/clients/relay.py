"""The TCP relay between a run's clients and its nodes. It forwards everything, or has Linux drop the arriving packets.

A run may block only its own connections. Other traffic to a node (its owner's clients, health checks, the harness's status queries) does
not pass through the relay. Blocking works on packets (`socket_filter.py`), so open connections stall, new ones get no answer, and TCP
retransmits after the heal.

There is one listener for each combination of a node's port and the node that the clients belong to. The harness creates the listening
sockets and passes them over a socket pair, so a client can connect at once.

The relay runs as `python -I -m splitbrain.harness.clients.relay FD SILENCE_S` and, like the fault agent, reads JSON lines (`link.py`):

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

from splitbrain.harness.clients.names import ALL, clients_of
from splitbrain.harness.clients.socket_filter import drop, dropped, let_through
from splitbrain.harness.clients.stream import CHUNK, IN, OUT, Stream, is_connected

BACKLOG = 512
FAILED = select.EPOLLERR | select.EPOLLHUP
KNOCK_S, SPARE_S, CONNECT_S = 0.1, 1.0, 10.0
ABSENT_S, ARRIVE_S, LOOK_S = 0.1, 0.5, 0.005  # probe timeouts on a blocked and an open link; poll interval
Way = tuple[str, str, str]  # (the clients' node, the destination node, "requests" or "answers")


class Door:
    """The listening socket for one port of one node (`node`), used by the clients that belong to the node `home`."""

    def __init__(self, listening: socket.socket, home: str, node: str) -> None:
        self.socket, self.home, self.node = listening, home, node
        self.to: list[Any] = []  # the node's address as a getaddrinfo entry; [] if the name does not resolve
        self.streams: set[Stream] = set()
        self.open = True  # False while the node refuses connections: the listener then refuses too
        self.spare: socket.socket | None = None  # the connection that found the node up again, kept for the next client

    def is_of(self, pairs: Iterable[Sequence[str]]) -> bool:
        """Return True if any of the pairs covers this listener."""
        whose = (ALL, clients_of(self.home))
        return any((a in whose and b == self.node) or (b in whose and a == self.node) for a, b in pairs)


class Relay:
    """An epoll loop that serves all listeners of one run."""

    def __init__(self, doors: socket.socket, silence_s: float) -> None:
        self.poll = select.epoll()
        self.silence_s, self.heard, self.lapsed = silence_s, time.monotonic(), False
        self.doors: dict[int, Door] = {}
        self.cut: set[tuple[str, str]] = set()
        doors.setblocking(False)
        self._new, self._commands = doors, b""
        self._turns: dict[int, Callable[[int], None]] = {}
        self._filtered: dict[socket.socket, tuple[Way, int]] = {}  # blocked socket -> (direction, drop count when it was blocked)
        self._counts: Counter[Way] = Counter()
        self._probes: set[Any] = set()  # source addresses of the relay's own probes
        self._due: list[tuple[float, int, Callable[[], None]]] = []
        self._number = 0

    def serve(self) -> None:
        """Run the event loop until stdin closes."""
        self._watch(self._new, IN, self._hear)
        self.poll.register(0, IN)
        self._turns[0] = self._command
        while True:
            now = time.monotonic()
            while self._due and self._due[0][0] <= now:
                heapq.heappop(self._due)[2]()
            if self.cut and now - self.heard > self.silence_s:
                self.lapsed = True
                self._set(())
            for fd, events in self.poll.poll(min(max(0.0, self._due[0][0] - now), 1.0) if self._due else 1.0):
                if (turn := self._turns.get(fd)) is not None:  # None if an earlier event of this batch closed the socket
                    turn(events)

    def _watch(self, its: socket.socket, events: int, turn: Callable[[int], None]) -> None:
        self.poll.register(its, events)
        self._turns[its.fileno()] = turn

    def _forget(self, its: socket.socket) -> None:
        """Stop tracking a socket that is about to be closed, and keep its count of dropped packets."""
        if its in self._filtered:
            way, before = self._filtered.pop(its)
            self._counts[way] += dropped(its) - before
        self._turns.pop(its.fileno(), None)

    def _later(self, after_s: float, what: Callable[[], None]) -> None:
        self._number += 1
        heapq.heappush(self._due, (time.monotonic() + after_s, self._number, what))

    # listeners and connections

    def _hear(self, events: int = IN) -> None:
        """Receive new listeners from the harness, and address changes for existing ones."""
        while True:
            try:
                data, fds, _, _ = socket.recv_fds(self._new, CHUNK, 1)
            except BlockingIOError:
                return
            if not data:  # the harness is gone; stdin will close too
                self.poll.unregister(self._new)
                return
            told = json.loads(data)
            if fds:
                listening = socket.socket(fileno=fds[0])
                listening.setblocking(False)
                door = self.doors[told["door"]] = Door(listening, told["home"], told["node"])
                self._watch(listening, IN, partial(self._accept, door))
                self._apply(door)
            host, port = told["to"]
            with contextlib.suppress(OSError):
                self.doors[told["door"]].to = list(socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0])

    def _accept(self, door: Door, events: int) -> None:
        self._hear()  # the node's address may have changed just before this connection was made
        while door.open:
            try:
                near, peer = door.socket.accept()
            except OSError:
                return
            if peer in self._probes:
                self._probes.discard(peer)
                near.close()
                continue
            near.setblocking(False)
            near.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            far, door.spare = door.spare or self._connect(door), None
            stream = Stream(self.poll, near, far, partial(self._over, door))
            door.streams.add(stream)
            self._apply_to(door, stream, *self._lost(door))
            self._watch(far, OUT, partial(self._connected, door, stream))
            self._later(CONNECT_S, partial(self._give_up, door, stream))

    def _connect(self, door: Door) -> socket.socket:
        far = socket.socket(door.to[0] if door.to else socket.AF_INET)
        far.setblocking(False)
        far.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if door.to:
            far.connect_ex(door.to[4])  # a failure shows up later as the epoll event FAILED
        return far

    def _connected(self, door: Door, stream: Stream, events: int) -> None:
        """Handle the result of connecting to the node: start forwarding, or refuse clients from now on."""
        near, far = stream.near, stream.far
        if events & FAILED:
            self._refuse(door)  # first, so that a client which connects again at once is refused
            stream.end(reset=True)
        elif is_connected(far.socket):
            self.poll.modify(far.socket, IN)
            self._turns[far.socket.fileno()] = far.turn
            self._watch(near.socket, IN, near.turn)

    def _give_up(self, door: Door, stream: Stream) -> None:
        """Reset a connection that the node has not accepted in time. Keep waiting if the link is blocked."""
        if stream in door.streams and not is_connected(stream.far.socket):
            if any(self._lost(door)):
                self._later(CONNECT_S, partial(self._give_up, door, stream))
            else:
                stream.end(reset=True)

    def _over(self, door: Door, stream: Stream) -> None:
        door.streams.discard(stream)
        for end in (stream.near, stream.far):
            self._forget(end.socket)

    def _refuse(self, door: Door) -> None:
        """Refuse clients as the node does, until it is up again. A refusal tells a client that nothing was sent; a reset does not."""
        if door.open and not any(self._lost(door)):
            door.open = False
            self.poll.unregister(door.socket)
            door.socket.shutdown(socket.SHUT_RD)  # it stops listening, and keeps its address
            self._later(KNOCK_S, partial(self._knock, door))

    def _open(self, door: Door) -> None:
        door.open = True
        door.socket.listen(BACKLOG)
        self.poll.register(door.socket, IN)

    def _knock(self, door: Door) -> None:
        """Try to connect to the node, and reopen the listener if it is up again."""
        if door.open:
            return
        far = self._connect(door)

        def answered(events: int) -> None:
            self.poll.unregister(far)
            self._forget(far)
            if door.open or events & FAILED:
                far.close()
                self._later(KNOCK_S, partial(self._knock, door))
                return
            door.spare = far  # reuse it for the next client, so the node sees no unused connection
            self._later(SPARE_S, partial(self._drop_spare, door, far))
            self._open(door)

        self._watch(far, OUT, answered)

    def _drop_spare(self, door: Door, far: socket.socket) -> None:
        if door.spare is far:
            door.spare = None
            far.close()

    # partitions

    def _lost(self, door: Door) -> tuple[bool, bool]:
        """Return whether requests through this listener are blocked, and whether responses are."""
        whose = (ALL, clients_of(door.home))
        return any((each, door.node) in self.cut for each in whose), any((door.node, each) in self.cut for each in whose)

    def _set(self, pairs: Iterable[Sequence[str]]) -> None:
        """Replace the set of blocked pairs."""
        self.cut = {(source, destination) for source, destination in pairs}
        for door in self.doors.values():
            self._apply(door)

    def _apply(self, door: Door) -> None:
        requests, answers = self._lost(door)
        self._filter(door.socket, (door.home, door.node, "requests" if requests else "answers"), requests or answers)
        if (requests or answers) and not door.open:  # a refusal could not cross a blocked link
            self._open(door)
        for stream in door.streams:
            self._apply_to(door, stream, requests, answers)

    def _apply_to(self, door: Door, stream: Stream, requests: bool, answers: bool) -> None:
        self._filter(stream.near.socket, (door.home, door.node, "requests"), requests)
        self._filter(stream.far.socket, (door.home, door.node, "answers"), answers)

    def _filter(self, its: socket.socket, way: Way, lost: bool) -> None:
        if lost and its not in self._filtered:
            self._filtered[its] = (way, dropped(its))
            its.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 0)
            drop(its)
        elif not lost and its in self._filtered:
            way, before = self._filtered.pop(its)
            self._counts[way] += dropped(its) - before
            let_through(its)
            # Use keepalives to find out whether the peer is still there: its RST may have been dropped.
            for option, value in ((socket.TCP_KEEPIDLE, 1), (socket.TCP_KEEPINTVL, 1), (socket.TCP_KEEPCNT, 5)):
                its.setsockopt(socket.IPPROTO_TCP, option, value)
            its.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)

    # commands

    def _command(self, events: int) -> None:
        data = os.read(0, CHUNK)
        if not data:
            os._exit(0)
        self.heard = time.monotonic()
        *lines, self._commands = (self._commands + data).split(b"\n")
        for line in lines:
            asked = json.loads(line)
            if asked["do"] == "cut":
                self._hear()
                self._set(asked["pairs"])
                self._prove(asked["id"], asked["prove"])
            elif asked["do"] == "counts":
                counts = Counter(self._counts)
                for its, (way, before) in self._filtered.items():
                    counts[way] += dropped(its) - before
                self._answer(asked["id"], counts=[[*way, count] for way, count in counts.items()])

    def _prove(self, number: int, pairs: Sequence[Sequence[str]]) -> None:
        """Probe each open listener of these pairs and reply with the result. A connection must succeed exactly if its link is open."""
        probes: list[tuple[Door, bool, socket.socket]] = []
        for door in self.doors.values():
            if door.open and door.is_of(pairs):
                its = socket.socket()
                its.setblocking(False)
                its.connect_ex(door.socket.getsockname())
                self._probes.add(its.getsockname())
                probes.append((door, any(self._lost(door)), its))
        cut = any(lost for _, lost, _ in probes)
        deadline = time.monotonic() + (ABSENT_S if cut else ARRIVE_S)

        def look() -> None:
            if probes and time.monotonic() < deadline and (cut or not all(is_connected(its) for _, _, its in probes)):
                self._later(LOOK_S, look)
                return
            wrong = []
            for door, lost, its in probes:
                if (arrived := is_connected(its)) == lost:
                    wrong.append([door.home, door.node])
                if not arrived:
                    self._probes.discard(its.getsockname())
                if lost and door.socket in self._filtered:  # the probe itself does not count
                    way, before = self._filtered[door.socket]
                    self._filtered[door.socket] = (way, before + 1)
                its.close()
            self._answer(number, wrong=wrong, tried=[[door.home, door.node] for door, _, _ in probes])

        look()

    def _answer(self, number: int, **answer: Any) -> None:
        """Reply to a command. `lapsed` in the reply means that earlier blocks were lifted because the harness was silent."""
        answer |= {"lapsed": self.lapsed, "pid": os.getpid()}
        os.write(1, json.dumps({"id": number, "ok": answer}).encode() + b"\n")
        self.lapsed = False


if __name__ == "__main__":
    Relay(socket.socket(fileno=int(sys.argv[1])), float(sys.argv[2])).serve()
