"""Containers that occupy the former addresses of a copy's node, and tell who still sends to them. All calls block.

Docker gives out the lowest free address, and accepts a wish only on a network with a configured subnet. So placeholders are started until
one has the address, and the others are removed. A placeholder opens no port, so its kernel refuses each connection, as that of an unrelated
container would. It exits and removes itself when its input ends, and so at the latest with this process.
"""

from __future__ import annotations

import contextlib
import secrets
import socket
import threading
from collections import deque
from collections.abc import Mapping
from ipaddress import ip_address

from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.helper import attach_stdio, remove_container
from splitbrain.harness.clusters.docker.engine.images import helper_tag
from splitbrain.harness.clusters.docker.engine.streams import CHUNK, FrameParser
from splitbrain.harness.clusters.docker.network.address_restore import (
    MAX_PLACEHOLDERS,
    NetworkAddresses,
    container_start_lock,
    read_addresses,
)
from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.util import clock

MAX_OVERSHOOTS = 3  # the Engine may free an address a moment after it shows the exit
KEPT_CALLS = 8  # of each sender
# Prints the sender of the packets for the addresses in its arguments, at most twice a second for each.
WATCH_SCRIPT = """
import contextlib, select, socket, sys, time
sources, printed_at = [sys.stdin], {}
for address in sys.argv[1:]:
    for protocol in (socket.IPPROTO_TCP, socket.IPPROTO_UDP):
        with contextlib.suppress(OSError):
            raw = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_RAW, protocol)
            raw.bind((address, 0))
            sources.append(raw)
while sys.stdin not in (readable := select.select(sources, [], [])[0]):
    for raw in readable:
        sender = raw.recvfrom(1)[1][0]
        if time.monotonic() - printed_at.get(sender, -1) >= 0.5:
            printed_at[sender] = time.monotonic()
            print(sender, flush=True)
"""


class Placeholder:
    """A container that is meant to take these former addresses of a node."""

    def __init__(self, engine: Engine, former: NetworkAddresses) -> None:
        self._engine, self.former = engine, former
        self._name = f"sb-holds-{secrets.token_hex(4)}"
        self._stream: socket.socket | None = None
        self._lock = threading.Lock()
        self._called_at: dict[str, deque[float]] = {}  # by the sender's address

    def start(self, labels: Mapping[str, str]) -> str:
        """Start it, and return the first address that it gets."""
        api = self._engine.api
        host = api.create_host_config(network_mode=self.former.name, auto_remove=True, cap_drop=["ALL"], cap_add=["NET_RAW"])
        command = ["python3", "-I", "-S", "-c", WATCH_SCRIPT, *self.former.addresses]
        api.create_container(helper_tag(), command, name=self._name, labels=dict(labels), stdin_open=True, host_config=host)
        self._stream = attach_stdio(self._engine, self._name)
        threading.Thread(target=self._note_calls, args=(self._stream,), daemon=True).start()
        api.start(self._name)
        attachments = read_addresses(api.inspect_container(self._name))
        if not attachments:
            raise Unsupported(f"a placeholder on the network {self.former.name} has exited")
        return attachments[0].addresses[0]

    def _note_calls(self, stream: socket.socket) -> None:
        frames, rest = FrameParser(), b""
        with contextlib.suppress(OSError), stream:
            while data := stream.recv(CHUNK):
                output = rest + b"".join(part for _, part in frames.feed(data))
                *senders, rest = output.split(b"\n")
                with self._lock:
                    for sender in senders:
                        self._called_at.setdefault(sender.decode(), deque(maxlen=KEPT_CALLS)).append(clock.monotonic())

    def read_calls(self) -> dict[str, list[float]]:
        """Return container -> how many seconds ago it sent to the placeholder, the latest last. Other senders are left out."""
        attached = self._engine.api.inspect_network(self.former.network).get("Containers") or {}
        owners = {
            endpoint[family].partition("/")[0]: endpoint["Name"]
            for endpoint in attached.values()
            for family in ("IPv4Address", "IPv6Address")
            if endpoint.get(family)
        }
        with self._lock:
            now = clock.monotonic()
            return {owners[sender]: [now - at for at in times] for sender, times in self._called_at.items() if sender in owners}

    def remove(self) -> None:
        """Remove it, and wait until its address is free."""
        if self._stream is not None:
            with contextlib.suppress(OSError):  # it has exited
                self._stream.shutdown(socket.SHUT_RDWR)
        remove_container(self._engine, self._name)


def take_address(engine: Engine, labels: Mapping[str, str], former: NetworkAddresses) -> Placeholder:
    """Start a placeholder at the first of these addresses, which must be free. Raise Unsupported if none gets it."""
    wanted, overshoots = ip_address(former.addresses[0]), 0
    spare: list[Placeholder] = []
    with container_start_lock():
        try:
            while len(spare) < MAX_PLACEHOLDERS and overshoots < MAX_OVERSHOOTS:
                spare.append(Placeholder(engine, former))
                given = ip_address(spare[-1].start(labels))
                if given == wanted:
                    return spare.pop()
                if int(given) > int(wanted):
                    overshoots += 1
        finally:
            for placeholder in spare:
                placeholder.remove()
    raise Unsupported(f"Docker gave {wanted} to none of {len(spare)} placeholders on the network {former.name}")
