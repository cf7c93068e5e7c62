"""Knows the addresses at which a client of a copy would find the original, and what corresponds to each in the copy."""

from __future__ import annotations

import contextlib
import errno
import ipaddress
import socket
from collections.abc import Iterable, Iterator
from functools import partial

from splitbrain.harness.clusters.clients.connect_gate import Route
from splitbrain.harness.clusters.clients.own_sockets import is_own_address
from splitbrain.harness.core.protocols.copies import AdvertisedAddress, Copy
from splitbrain.harness.core.protocols.site import Site
from splitbrain.harness.core.util.procfs import SocketAddress

CONNECT_TIMEOUT_S = 2.0
LOOPBACK = "127.0.0.1"
_guarded: list[OriginalAddresses] = []


class OriginalAddresses:
    """What the copy advertises outside itself, and on this machine the published ports and `system_ports`, those of the target."""

    def __init__(self, copy: Copy, system_ports: Iterable[int] = ()) -> None:
        self._published = {port for port in copy.original_ports if port.protocol == "tcp"}
        self._host_ports = {port.host_port for port in self._published}
        self._local_ports = {*self._host_ports, *system_ports}
        self._advertised = {(host, each.port): each for each in copy.advertised for host in self._resolve(each)}

    def __bool__(self) -> bool:
        return bool(self._published or self._advertised)

    def _resolve(self, advertised: AdvertisedAddress) -> list[str]:
        """Return where an advertised host leads from here. /etc/hosts often maps a service's name to loopback."""
        is_loopback = advertised.host in ("localhost", "::1", "0.0.0.0") or advertised.host.startswith("127.")
        if not is_loopback and advertised.port not in self._host_ports:
            return []
        try:
            return [str(found[4][0]) for found in socket.getaddrinfo(advertised.host, None, type=socket.SOCK_STREAM)]
        except (OSError, UnicodeError):
            return []

    def find_open(self) -> AdvertisedAddress | None:
        """Return an address that may be advertised, and open outside the copy. Another machine is not probed, so its port counts as open.

        Each published port counts too, since a server may compute its address, or have it in its image.
        """
        published = [(LOOPBACK, AdvertisedAddress(each.service, LOOPBACK, each.host_port)) for each in self._published]
        candidates = [*((host, each) for (host, _), each in self._advertised.items()), *published]
        return next((each for host, each in candidates if not is_local(host) or _is_open(host, each.port)), None)

    def route(self, site: Site, host: str, port: int) -> SocketAddress:
        """Return where a client's connection must go. Raise OSError for an address of the original to which no single node corresponds."""
        is_original = (host, port) in self._advertised or (port in self._local_ports and is_local(host))
        if not is_original or is_own_address(host, port):
            return host, port
        published = [each for each in self._published if each.host_port == port]
        places = [(node, each.container_port) for each in published for node in site.nodes if node.role == each.service]
        if len(places) != 1:
            raise ConnectionRefusedError(errno.ECONNREFUSED, f"{host}:{port} is outside the copy")
        return site.endpoint(*places[0])


@contextlib.contextmanager
def guard_original(addresses: OriginalAddresses) -> Iterator[None]:
    """Keep the client programs that start during the block from these addresses. A run inherits this, since on Linux it is a fork."""
    _guarded.append(addresses)
    try:
        yield
    finally:
        _guarded.remove(addresses)


def get_program_route(site: Site) -> Route | None:
    """Return the route for a client program of this site, or None if no original is guarded."""
    return partial(_guarded[-1].route, site) if _guarded else None


def is_local(host: str) -> bool:
    """Return whether an IP address is this machine's. Nothing is sent: a UDP socket only chooses its source address."""
    address = ipaddress.ip_address(host)
    if address.is_loopback or address.is_unspecified:
        return True
    with contextlib.suppress(OSError), socket.socket(_get_family(host), socket.SOCK_DGRAM) as probe:
        probe.connect((host, 1))
        return bool(probe.getsockname()[0] == host)
    return False


def _is_open(host: str, port: int) -> bool:
    with contextlib.suppress(OSError), socket.socket(_get_family(host)) as probe:
        probe.settimeout(CONNECT_TIMEOUT_S)
        probe.connect((host, port))
        return True
    return False


def _get_family(host: str) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in host else socket.AF_INET
