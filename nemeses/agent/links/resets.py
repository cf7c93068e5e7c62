"""Resets TCP connections: both ends receive an RST that neither sent, as from a firewall that has lost its state.

A blocked link stalls TCP, while a reset breaks it, so different code runs. We send the RSTs ourselves instead of installing a rule. That
resets idle connections too, acts at once, and leaves nothing to undo.

An RST is accepted only with the right sequence number. To learn it, we use RFC 5961: an established connection answers a SYN with an
acknowledgement of the number that it expects next. To reset A's end of a connection with B:

    we, posing as B -> A    SYN
    A -> B                  ACK 5000, which we read on the way
    we, posing as B -> A    RST with the sequence number 5000

Frames are read and injected on the nodes' ports, which are our ends of their veth pairs (`ports.py`).
"""

from __future__ import annotations

import contextlib
import os
import socket
import struct
import time
from collections.abc import Callable, Collection, Iterable
from typing import Any, NamedTuple

from ..descriptors import wait_readable
from ..network.frames import ETHERNET_HEADER_SIZE, checksum, frame_addresses
from ..network.netns import in_netns
from ..network.nft import AddressPair, normalize_address
from ..network.packet_sockets import ETH_P_ALL, attach_filter, bind_to, pack_address, packet_socket, tcp_source_filter
from ..network.ports import Port, ports_of
from ..processes.procfs import ESTABLISHED, read_sockets
from .topology import Topology
from .watch import PUBLISHED_HINT

RST, SYN, ACK = 0x04, 0x02, 0x10
ROUNDS, ROUND_S = 6, 0.06  # a socket answers unexpected segments at most every 500 ms
QUIET_S = 0.005  # once every end has been sent an RST, this much silence ends the round
MAX_ATTEMPTS = 8
CLOSE_TIMEOUT_S = 0.1
CONNECT_TIMEOUT_S = 1.0
EMPTY_VNET_HEADER = bytes(10)


class TcpConnection(NamedTuple):
    """A TCP connection as seen from one of its ends."""

    own: str
    own_port: int
    peer: str
    peer_port: int

    @property
    def flipped(self) -> TcpConnection:
        """The same connection as seen from the other end."""
        return TcpConnection(self.peer, self.peer_port, self.own, self.own_port)


def established_connections(netns: str) -> set[TcpConnection]:
    """Return the established TCP connections in a network namespace. IPv4-mapped addresses are returned as IPv4."""
    with in_netns(netns):
        return {TcpConnection(*each.own, *each.peer) for each in read_sockets(("tcp", "tcp6")) if each.state == ESTABLISHED}


def build_segment(source: TcpConnection, macs: tuple[bytes, bytes], flags: int, sequence_number: int, acknowledged: int = 0) -> bytes:
    """Build a frame with an empty TCP segment from source.own to source.peer. `macs` is (source MAC, destination MAC)."""
    own, peer = pack_address(source.own), pack_address(source.peer)
    # The TCP header up to its checksum. Its length is 5 words (20 bytes), and the window is 0.
    tcp_header = struct.pack(">HHIIBBH", source.own_port, source.peer_port, sequence_number, acknowledged, 5 << 4, flags, 0)
    # The IP header, and the pseudo-header that the TCP checksum covers. 6 is the protocol TCP, and 64 the hop limit.
    if len(own) == 16:
        pseudo = own + peer + struct.pack(">II", 20, 6)
        ip_header, ether_type = struct.pack(">IHBB", 6 << 28, 20, 6, 64) + own + peer, b"\x86\xdd"
    else:
        pseudo = own + peer + struct.pack(">BBH", 0, 6, 20)
        ip_header, ether_type = struct.pack(">BBHHHBBH", 0x45, 0, 40, 0, 0x4000, 64, 6, 0) + own + peer, b"\x08\x00"
        ip_header = ip_header[:10] + checksum(ip_header).to_bytes(2, "big") + ip_header[12:]
    tail = struct.pack(">HH", 0, 0)  # the checksum and the urgent pointer, as zeros while the checksum is computed
    tcp_header += (checksum(pseudo + tcp_header + tail) or 0xFFFF).to_bytes(2, "big") + b"\0\0"
    return EMPTY_VNET_HEADER + macs[1] + macs[0] + ether_type + ip_header + tcp_header


class _Segment(NamedTuple):
    """The fields that we need from a TCP segment; `number` is the sequence number."""

    connection: TcpConnection
    flags: int
    number: int
    acknowledged: int


def parse_segment(data: bytes) -> _Segment | None:
    """Parse the TCP segment in a frame that begins with its packet socket header. Return None if there is none."""
    frame = data[len(EMPTY_VNET_HEADER) :]
    source, destination = frame_addresses(frame)
    # TCP follows the IP header, which has 40 bytes in IPv6. In IPv4, the low four bits of its first byte give its length
    # in words.
    start = ETHERNET_HEADER_SIZE + (40 if len(source) == 16 else (frame[ETHERNET_HEADER_SIZE] & 15) * 4 if source else 0)
    if not source or len(frame) < start + 20:
        return None
    own_port, peer_port, sequence_number, acknowledged = struct.unpack_from(">HHII", frame, start)
    own, peer = (socket.inet_ntop(socket.AF_INET6 if len(each) == 16 else socket.AF_INET, each) for each in (source, destination))
    return _Segment(TcpConnection(own, own_port, peer, peer_port), frame[start + 13], sequence_number, acknowledged)


class Resets:
    """Resets existing connections. It keeps no state, so there is nothing to undo.

    `degraded` lists the address pairs on which a new connection may be slow or fail. `blocking_runs` returns the other runs that block any
    of the given pairs.
    """

    def __init__(
        self, degraded: Collection[AddressPair] = (), blocking_runs: Callable[[Iterable[AddressPair]], list[str]] = lambda pairs: []
    ) -> None:
        self._degraded, self._blocking_runs = degraded, blocking_runs

    def reset(self, pairs: list[tuple[str, str]], places: dict[str, dict[str, Any]]) -> dict[str, Any]:
        """Reset every established connection between these pairs of nodes at both ends, and return the evidence (see ``FaultPlane``)."""
        try:
            return self._reset_pairs(pairs, places)
        except OSError:
            # A container that is killed meanwhile loses its namespace. It then counts as stopped, and the others are still reset.
            gone = {node: {**place, "netns": ""} for node, place in places.items() if _has_lost_namespace(place["netns"])}
            if not gone:
                raise
            return self.reset(pairs, {**places, **gone})

    def _reset_pairs(self, pairs: list[tuple[str, str]], places: dict[str, dict[str, Any]]) -> dict[str, Any]:
        start = time.monotonic()
        ports = {node: ports_of(place["netns"]) for node, place in places.items()}
        node_pairs = {tuple(sorted(pair)) for pair in pairs}
        before = {(a, b): self._connections_between(places, ports, a, b) for a, b in node_pairs}
        port_by_address = {address: port for by_address in ports.values() for address, port in by_address.items()}
        all_connections = {each for connections in before.values() for each in connections}
        after = before
        for _ in range(MAX_ATTEMPTS):  # on a busy connection, the sequence number may move on before the RST arrives
            remaining = {each for connections in after.values() for each in connections}
            if not remaining:
                break
            ResetExchange(remaining, port_by_address).run()
            after = self._wait_for_close(before, places, ports)
        # A pair is verified if its old connections are gone and a new one can be made.
        results, topology = [], Topology()
        topology.update(places)
        for (a, b), connections in sorted(before.items()):
            remaining = after[a, b]
            connect_error = self._connect_error(places, ports, a, b)
            why = f"{len(remaining)} of {len(connections)} connections between {a} and {b} are still open" if remaining else ""
            why = why or _describe_published_connections(topology, a, b) or _describe_published_connections(topology, b, a)
            why = why or (f"a new connection from {a} to {b} fails: {connect_error}" if connect_error else "")
            pair: dict[str, Any] = {"src": a, "dst": b, "before": len(connections), "after": len(remaining), "in_place": not why}
            results.append({**pair, **({"why": why} if why else {})})
        reasons = [each["why"] for each in results if each.get("why")]
        evidence = {
            "mechanism": "RST to both ends",
            "in_place": not reasons,
            "exercised": any(each["before"] > each["after"] for each in results),
            "pairs": results,
            "connections": len(all_connections),
            "took_ms": round((time.monotonic() - start) * 1e3, 2),
        }
        return {**evidence, **({"why": "; ".join(reasons)} if reasons else {})}

    def _connections_between(self, places: dict[str, Any], ports: dict[str, dict[str, Port]], a: str, b: str) -> set[TcpConnection]:
        """Return the connections between nodes a and b, as seen from a. Only addresses on our veth pairs count."""
        if not places[a]["netns"] or not places[b]["netns"]:
            return set()
        # Added addresses count too, except a floating one that several nodes hold.
        addresses_a, addresses_b = (
            set(ports[node]).difference(*(ports[other] for other in ports if ports[other] != ports[node])) for node in (a, b)
        )
        from_a = {each for each in established_connections(places[a]["netns"]) if each.own in addresses_a and each.peer in addresses_b}
        from_b = {
            each.flipped for each in established_connections(places[b]["netns"]) if each.own in addresses_b and each.peer in addresses_a
        }
        return from_a | from_b

    def _wait_for_close(self, before: dict[Any, set[TcpConnection]], places: dict[str, Any], ports: Any) -> dict[Any, set[TcpConnection]]:
        """Wait briefly for the connections to disappear, and return those that remain."""
        deadline = time.monotonic() + CLOSE_TIMEOUT_S
        while True:
            after = {
                pair: self._connections_between(places, ports, *pair) & connections if connections else set()
                for pair, connections in before.items()
            }
            if time.monotonic() > deadline or not any(after.values()):
                return after
            time.sleep(0.01)

    def _connect_error(self, places: dict[str, Any], ports: Any, a: str, b: str) -> str:
        """Try a new connection from a to b. Return the error, or "" if it succeeds or cannot be tried."""
        shared = [
            (normalize_address(x), normalize_address(y))
            for m, x in places[a]["addresses"]
            for n, y in places[b]["addresses"]
            if m == n and (":" in x) == (":" in y)
        ]
        healthy = [(x, y) for x, y in shared if (x, y) not in self._degraded and (y, x) not in self._degraded]
        usable = [(x, y) for x, y in healthy if x in ports[a] and y in ports[b] and not y.startswith("fe80")]
        if not usable:
            return ""
        family = socket.AF_INET6 if ":" in usable[0][0] else socket.AF_INET
        with in_netns(places[b]["netns"]):
            server = socket.socket(family, socket.SOCK_STREAM)
        with in_netns(places[a]["netns"]):
            client = socket.socket(family, socket.SOCK_STREAM)
        with server, client:
            server.bind((usable[0][1], 0))
            server.listen(1)
            client.settimeout(CONNECT_TIMEOUT_S)
            try:
                client.connect(server.getsockname())
            except OSError as error:
                runs = self._blocking_runs([usable[0], usable[0][::-1]])
                return f"another harness (run {', '.join(runs)}) partitions them" if runs else error.strerror or str(error)
        return ""


def _has_lost_namespace(netns: str) -> bool:
    """Return whether a node's namespace has disappeared. One that we may not look at raises OSError instead."""
    try:
        if netns:
            os.stat(netns)
    except (FileNotFoundError, ProcessLookupError):
        return True
    return False


def _describe_published_connections(topology: Topology, caller: str, publisher: str) -> str:
    """Return a message if one node is connected to a port that the other publishes. Such a connection ends at the host, out of reach."""
    endpoints = {(address, port) for address, protocol, port in topology.list_published(publisher) if protocol == socket.IPPROTO_TCP}
    if not endpoints or not topology.is_up(caller):
        return ""
    for each in sorted(established_connections(topology.places[caller]["netns"])):
        if (each.peer, each.peer_port) in endpoints:
            return f"the connection from {caller} to {publisher} at {each.peer} port {each.peer_port} was not reset; {PUBLISHED_HINT}"
    return ""


class ResetExchange:
    """Queries each end of the connections for its next sequence number, and sends it an RST with that number.

    An end is a TcpConnection as seen from the side that is to be reset. `ports` maps each address to the port that leads to it.
    """

    def __init__(self, connections: Iterable[TcpConnection], ports: dict[str, Port]) -> None:
        self.ends = {each for connection in connections for each in (connection, connection.flipped)}
        self.resets_sent: dict[TcpConnection, int] = {}  # end -> number of RSTs sent to it
        self.ports = ports

    def run(self) -> None:
        """Send a SYN to each end that has not answered yet, for up to ROUNDS rounds, and answer the replies with RSTs."""
        if not self.ends:
            return
        port_indexes = {self.ports[end.own].number for end in self.ends}
        readers = {port_index: packet_socket(listen=True) for port_index in port_indexes}
        writers = {port_index: packet_socket(listen=False) for port_index in port_indexes}
        try:
            for port_index, reader in readers.items():
                attach_filter(reader, tcp_source_filter(sorted({pack_address(end.own) for end in self.ends})))
                bind_to(reader, port_index, ETH_P_ALL)
                bind_to(writers[port_index], port_index, 0)
            for _ in range(ROUNDS):
                unanswered = [end for end in self.ends if end not in self.resets_sent]
                if not unanswered:
                    return
                for end in unanswered:
                    self._send(writers, end, build_segment(end.flipped, self._macs(end), SYN, 0))
                self._listen(readers, writers, time.monotonic() + ROUND_S)
        finally:
            for each in (*readers.values(), *writers.values()):
                each.close()

    def _macs(self, end: TcpConnection) -> tuple[bytes, bytes]:
        """Return (source MAC, destination MAC) for a frame to this end that appears to come from its peer."""
        return self.ports[end.peer].mac, self.ports[end.own].mac

    def _send(self, writers: dict[int, socket.socket], end: TcpConnection, frame: bytes) -> None:
        with contextlib.suppress(OSError):  # a node that is gone has no connections
            writers[self.ports[end.own].number].send(frame)

    def _listen(self, readers: dict[int, socket.socket], writers: dict[int, socket.socket], deadline: float) -> None:
        """Answer every acknowledgement with an RST. On a busy connection, each acknowledgement carries a newer number."""
        while (remaining_s := deadline - time.monotonic()) > 0:
            quiet = QUIET_S if len(self.resets_sent) == len(self.ends) else remaining_s
            ready = wait_readable(readers.values(), min(remaining_s, quiet))
            if not ready and len(self.resets_sent) == len(self.ends):
                return
            for reader in ready:
                with contextlib.suppress(OSError):
                    segment = parse_segment(reader.recv(2048))
                    if segment is not None and segment.connection in self.ends and segment.flags & ACK and not segment.flags & (SYN | RST):
                        end = segment.connection
                        self._send(writers, end, build_segment(end.flipped, self._macs(end), RST, segment.acknowledged))
                        self.resets_sent[end] = self.resets_sent.get(end, 0) + 1
