"""The forwarder: a process that reads the frames of degraded links on the sender's port, degrades them, and injects them on the receiver's.

It works on kernels without netem. It is a separate process so that packets and the agent's main loop never wait for each other. The
original frames must be intercepted (`nft_intercept.py`, `tc_intercept.py`, `egress_intercept.py`), or each would arrive twice. When its
pipe to the agent closes, the forwarder removes the interception and exits.

Commands and replies are JSON lines:

    {"lines": [links], "cut": [[source, destination]], "changes": [...], "sink": 0}  ->  {}
    {"counts": 1}                                                                   ->  [[source, destination, counters]]
    {"waiting": 1}                                                                  ->  [[source, destination, [[bytes, age]]]]
    {"release": [[source, destination, bursts]]}                                    ->  {}
"""

from __future__ import annotations

import contextlib
import gc
import heapq
import os
import socket
import time
from random import Random
from typing import Any

from ..descriptors import wait_readable
from ..json_lines import LineReader, encode_line
from ..network.frames import VNET_HEADER_SIZE, frame_addresses, to_wire_frames
from ..network.packet_sockets import ETH_P_ALL, IP6, attach_filter, bind_to, destination_filter, pack_address, packet_socket
from ..network.patterns import LINK_UPKEEP, NEIGHBOUR_DISCOVERY, TO_GROUP, Frame, compile_patterns, match_mac, pack_program
from ..undo.changes import UNDO_FUNCTIONS
from .held_link import HeldLink
from .quality import LinkModel, parse_quality

FRAME_BYTES = VNET_HEADER_SIZE + 66_000
MAX_READ_BATCH = 64  # frames read from one port before the other ports and the queue get a turn
MAX_QUEUED_FRAMES = 100_000
IDLE_WAIT_S = 3600.0
WHOLE_FRAME = 0xFFFFFFFF  # a filter's result is the number of bytes to keep
LinkKey = tuple[int, bytes, bytes]  # (port on which it is read, source, destination)


class Forwarder:
    """Degrades and forwards the frames of all degraded links of one run."""

    def __init__(self) -> None:
        self.links: dict[LinkKey, tuple[LinkModel, int]] = {}  # key -> (the link's model, the port on which it is delivered)
        self.names: dict[LinkKey, tuple[str, str]] = {}  # key -> its addresses as text
        # port -> for each link that also carries its other frames: (key, the destination's MAC addresses, the only source or b"")
        self.defaults: dict[int, list[tuple[LinkKey, set[bytes], bytes]]] = {}
        self.readers: dict[int, socket.socket] = {}
        self.writers: dict[int, socket.socket] = {}
        self.blocked: set[tuple[bytes, bytes]] = set()
        self.queue: list[tuple[float, int, bytes, LinkKey]] = []  # a heap of (delivery time, sequence, frame, link)
        self.held: dict[LinkKey, HeldLink] = {}
        self.sequence = 0  # keeps frames with the same delivery time in order
        self.sink = 0  # the interface to which originals are redirected; 0: they are read on the senders' ports
        self.changes: list[Any] = []  # [kind, key, undo data] for removing the interception

    def configure(self, request: dict[str, Any]) -> None:
        """Replace the set of links. Remaining links keep their counters, and the queued frames of removed links are delivered at once.

        The request has these keys:

            lines     the links, each with "source" and "destination" (addresses), "from" and "to" (interface indexes) and "quality". A
                      link with "default_for" (MAC addresses) also carries the other frames to those, or to a group, that match no link;
                      with "only_from", only those from that MAC address.
            cut       the address pairs that are blocked, whose frames are not delivered
            changes   the ledger records with which the interception is removed when we exit
            sink      the interface to which the originals are redirected, or 0
        """
        self.changes, self.sink = request["changes"], request["sink"]
        self.blocked = {(pack_address(source), pack_address(destination)) for source, destination in request["cut"]}
        new_links: dict[LinkKey, tuple[LinkModel, int]] = {}
        self.defaults = {}
        for each in request["lines"]:
            key = (each["from"], pack_address(each["source"]), pack_address(each["destination"]))
            quality, old_link = parse_quality(each["quality"]), self.links.get(key)
            model = old_link[0] if old_link is not None and old_link[0].quality == quality else None
            if model is None:
                model = LinkModel(quality, Random(f"{each['source']} {each['destination']}"))
                if old_link is not None:
                    model.counts = old_link[0].counts
            new_links[key] = (model, each["to"])
            self.names[key] = (each["source"], each["destination"])
            if each.get("default_for") is not None:
                macs = set(map(bytes.fromhex, each["default_for"]))
                self.defaults.setdefault(key[0], []).append((key, macs, bytes.fromhex(each["only_from"])))
        self._update_holds([key for key, (model, _) in new_links.items() if model.quality.hold])
        ended = [item for item in self.queue if item[3] not in new_links]
        for item in sorted(ended):
            self._inject(item[2], item[3])
        self.queue = [item for item in self.queue if item[3] in new_links]
        heapq.heapify(self.queue)
        self.links = new_links
        self._update_sockets()

    def _update_holds(self, keys: list[LinkKey]) -> None:
        """Hold these links, and deliver what waits on the others. What a node has sent is lost with its port."""
        ports = {index for index, _ in socket.if_nameindex()} if self.held else set()
        for key in self.held.keys() - keys:
            for frame in self.held[key].release() if key[0] in ports else ():
                self._inject(frame, key)
        self.held = {key: self.held.get(key) or HeldLink() for key in keys}

    def _update_sockets(self) -> None:
        """Keep one reader for each port that links are read on, and one writer for each port that they are delivered on."""
        by_port: dict[int, list[bytes]] = {}
        for port_index, _, destination in self.links:
            by_port.setdefault(port_index, []).append(destination)
        for port_index in set(self.readers) - set(by_port):
            self.readers.pop(port_index).close()
        for port_index, destinations in by_port.items():
            macs = [match_mac(mac, False) for _, macs, _ in self.defaults.get(port_index, ()) for mac in sorted(macs)]
            program = (
                pack_program(compile_patterns([*macs, TO_GROUP], (), WHOLE_FRAME)) if macs else destination_filter(sorted(destinations))
            )
            if port_index not in self.readers:
                reader = packet_socket(listen=True, outgoing=port_index == self.sink)
                attach_filter(reader, program)
                bind_to(reader, port_index, ETH_P_ALL)
                self.readers[port_index] = reader
            else:
                attach_filter(self.readers[port_index], program)
        output_ports = {to for _, to in self.links.values()}
        for port_index in set(self.writers) - output_ports:
            self.writers.pop(port_index).close()
        for port_index in output_ports - set(self.writers):
            writer = packet_socket(listen=False)
            bind_to(writer, port_index, 0)
            self.writers[port_index] = writer

    def receive(self, port_index: int) -> None:
        """Read the frames that have arrived on a port, and deliver or queue them."""
        reader = self.readers[port_index]
        for _ in range(MAX_READ_BATCH):
            try:
                data = reader.recv(FRAME_BYTES)
            except OSError:  # nothing more, or the port is gone with its node
                return
            headers = data[VNET_HEADER_SIZE : VNET_HEADER_SIZE + 56]
            key = (port_index, *frame_addresses(headers))
            if key in self.links and _is_neighbour_discovery(headers):  # like ARP, it is neither degraded nor counted
                self._inject(data, key)
                continue
            for each in [key] if key in self.links else self._find_default_links(port_index, headers):
                if each[1:] not in self.blocked:
                    self._degrade(data, each)

    def _find_default_links(self, port_index: int, headers: bytes) -> list[LinkKey]:
        """Return the links that carry a frame which matches no address pair. Multicast is copied to each of them."""
        destination, source = headers[:6], headers[6:12]
        frame = Frame(int.from_bytes(headers[12:14], "big"), 0, port_index, headers[:12], headers[14:])
        defaults = () if any(map(frame.matches, LINK_UPKEEP)) else self.defaults.get(port_index, ())
        return [key for key, macs, only_from in defaults if (destination[0] & 1 or destination in macs) and only_from in (b"", source)]

    def _degrade(self, data: bytes, key: LinkKey) -> None:
        now, held = time.monotonic(), self.held.get(key)
        for frame in to_wire_frames(data):
            if held is None or not held.take(frame, now, self.links[key][0].counts):
                self._forward(frame, key, now)

    def _forward(self, frame: bytes, key: LinkKey, now: float) -> None:
        for due, degraded_frame in self.links[key][0].process(frame, now, VNET_HEADER_SIZE):
            # Skip the queue only if it is empty. Otherwise this frame could overtake one that is due.
            if due <= now and not self.queue:
                self._inject(degraded_frame, key)
            elif len(self.queue) < MAX_QUEUED_FRAMES:
                self.sequence += 1
                heapq.heappush(self.queue, (due, self.sequence, degraded_frame, key))

    def list_waiting(self) -> list[Any]:
        """Return [source, destination, its bursts as (bytes, age)] for each held link."""
        now = time.monotonic()
        return [[*self.names[key], held.list_bursts(now)] for key, held in self.held.items()]

    def release(self, bursts: list[Any]) -> None:
        """Forward the oldest bursts of held links, given as [source, destination, how many]."""
        now, counts = time.monotonic(), {(source, destination): count for source, destination, count in bursts}
        for key, held in self.held.items():
            for frame in held.release(counts.get(self.names[key], 0)):
                self._forward(frame, key, now)

    def deliver(self) -> float:
        """Deliver the frames that are due, and return the seconds until the next one."""
        now = time.monotonic()
        while self.queue and self.queue[0][0] <= now:
            _, _, frame, key = heapq.heappop(self.queue)
            self._inject(frame, key)
        return self.queue[0][0] - now if self.queue else IDLE_WAIT_S

    def _inject(self, frame: bytes, key: LinkKey) -> None:
        if key[1:] in self.blocked:  # blocking a link also drops its queued frames
            return
        link = self.links.get(key)
        writer = self.writers.get(link[1]) if link is not None else None
        if writer is not None:
            with contextlib.suppress(OSError):  # the queue is full, or the port is gone: the frame is lost
                writer.send(frame)

    def counts(self) -> list[Any]:
        """Return [source, destination, counters] for each link."""
        return [[*self.names[key], model.counts] for key, (model, _) in self.links.items()]


def _is_neighbour_discovery(headers: bytes) -> bool:
    if int.from_bytes(headers[12:14], "big") != IP6 or headers[20] != socket.IPPROTO_ICMPV6:  # the quick test, for nearly every frame
        return False
    return Frame(IP6, 0, 0, headers[:12], headers[14:]).matches(NEIGHBOUR_DISCOVERY)


def run_forwarder(pipe: socket.socket) -> None:
    """Serve until the pipe is closed."""
    gc.disable()  # there are no reference cycles here, and a collection would delay packets
    with contextlib.suppress(OSError):
        os.nice(-10)
    forwarder = Forwarder()
    try:
        _serve(forwarder, pipe)
    finally:
        for kind, key, undo_data in reversed(forwarder.changes):
            with contextlib.suppress(OSError):
                UNDO_FUNCTIONS[kind](key, undo_data)


def _serve(forwarder: Forwarder, pipe: socket.socket) -> None:
    requests = LineReader(pipe.recv)
    while not requests.closed:
        wait = forwarder.deliver()
        ready = wait_readable([pipe, *forwarder.readers.values()], max(0.0, wait))
        for port_index, reader in list(forwarder.readers.items()):
            if reader in ready:
                forwarder.receive(port_index)
        for request in requests.read() if pipe in ready else ():
            pipe.sendall(encode_line(_handle_command(forwarder, request)))


def _handle_command(forwarder: Forwarder, request: dict[str, Any]) -> Any:
    if "counts" in request:
        return forwarder.counts()
    if "waiting" in request:
        return forwarder.list_waiting()
    if "release" in request:
        forwarder.release(request["release"])
        return {}
    try:
        forwarder.configure(request)
    except OSError as error:
        return {"error": f"a packet socket on a node's port: {error}"}
    return {}
