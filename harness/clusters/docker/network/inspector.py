"""Reads the current state of a container: whether it runs, its pid, its addresses and its bridges.

Each start gives a container a new pid and namespace, and perhaps a new address, so the state is read afresh every time. A network keeps its
driver and bridge for as long as it exists, so those are cached.
"""

from __future__ import annotations

import ipaddress
import threading
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from docker.errors import APIError

from splitbrain.harness.clusters.docker.engine.engine import LABEL, Engine
from splitbrain.harness.clusters.docker.engine.local_processes import list_local_pids
from splitbrain.harness.clusters.docker.network.address_restore import NetworkAddresses, read_addresses

NOT_RUNNING_STATUS = 409  # the Engine's HTTP status for `top` on a container that is not running
DEFAULT_GRACE_S = 10  # Docker's, unless the Engine has another
ADDED_GRACE_LABEL = f"{LABEL}.added-grace"  # on a copy's container whose `stop_grace_period` is not the user's


class ContainerSnapshot(NamedTuple):
    """A snapshot of a container. `bridges` maps a network id to its bridge interface in the Engine's network namespace, if it has one."""

    container: str
    running: bool
    paused: bool
    pid: int
    exit_code: int | None
    detail: str  # Docker's error message, or else its status
    terminal: bool  # whether it has a TTY
    addresses: tuple[tuple[str, str], ...]  # (short network id, address)
    bridges: Mapping[str, str]
    published: Mapping[int, int]  # port -> port of the host
    on_host: bool  # it shares the network of the Engine's host
    guest_of: str  # id or name of the container whose network it shares; "" if it has its own
    folders: tuple[str, ...] = ()  # its writable volumes, then writable folders of the host
    homes: tuple[NetworkAddresses, ...] = ()  # its current addresses
    started: str = ""  # its last start, in the Engine's format
    came_from: tuple[NetworkAddresses, ...] = ()  # its addresses when it was first seen running
    host_endpoints: tuple[tuple[str, str, int], ...] = ()  # its published ports that containers can call (`NodeLocation.published`)
    names: tuple[str, ...] = ()  # by which other containers may call it
    subnets: tuple[str, ...] = ()  # of its bridge networks, as its address with the length of the prefix
    stop_grace_s: float | None = None  # its `stop_grace_period`; negative if there is no limit

    @property
    def netns(self) -> str:
        """The path of its network namespace as seen from the helper container, or "" if it is down."""
        return f"/proc/{self.pid}/ns/net" if self.running and self.pid else ""

    @property
    def root(self) -> str:
        """The path of its root folder as seen from the helper container, or "" if it is down."""
        return f"/proc/{self.pid}/root" if self.running and self.pid else ""

    @property
    def address(self) -> str:
        """The first address, v4 before v6; "" if it has none."""
        routable = [address for _, address in self.addresses if not address.startswith("fe80")]
        return next((each for each in routable if ":" not in each), routable[0] if routable else "127.0.0.1" if self.on_host else "")


class Inspector:
    """Reads the state of containers; caches networks."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._networks: dict[str, tuple[str, bool]] = {}  # id -> (bridge or "", has IPv6)
        self._lock = threading.Lock()

    def inspect(self, name: str) -> ContainerSnapshot:
        """Return a snapshot of a container, given by name or id. Docker's exceptions propagate."""
        inspection = self._engine.api.inspect_container(name)
        state, owner = inspection["State"], self._inspect_network_owner(inspection)
        all_networks = (owner.get("NetworkSettings") or {}).get("Networks") or {}
        networks = {name: each for name, each in all_networks.items() if name != "host"}
        addresses: list[tuple[str, str]] = []
        bridges: dict[str, str] = {}
        for attachment in networks.values():
            network = str(attachment.get("NetworkID") or "")
            if not network:
                continue
            bridge, has_ipv6 = self._network(network)
            fixed = attachment.get("IPAMConfig") or {}
            ipv4 = attachment.get("IPAddress") or fixed.get("IPv4Address")
            ipv6 = attachment.get("GlobalIPv6Address") or fixed.get("IPv6Address")
            mac = attachment.get("MacAddress")
            if bridge:
                bridges[network[:12]] = bridge
            for address in (ipv4, ipv6, link_local(mac) if mac and has_ipv6 else ""):
                if address:
                    addresses.append((network[:12], address))
        running = bool(state["Running"])
        return ContainerSnapshot(
            container=inspection["Id"],
            running=running,
            paused=bool(state.get("Paused")),
            pid=int(state.get("Pid") or 0),
            exit_code=None if running or state["Status"] == "created" else int(state["ExitCode"]),
            detail=state.get("Error") or ("out of memory" if state.get("OOMKilled") else state["Status"]),
            terminal=bool(inspection["Config"].get("Tty")),
            addresses=tuple(addresses),
            bridges=bridges,
            published=_published_ports((inspection.get("NetworkSettings") or {}).get("Ports") or {}),
            on_host=_network_mode(inspection) == "host",
            guest_of=_network_mode(inspection).partition("container:")[2],
            folders=_writable_mounts(inspection.get("Mounts") or ()),
            homes=read_addresses(inspection),
            started=str(state.get("StartedAt") or ""),
            host_endpoints=self._list_host_endpoints(owner),
            names=_list_names(owner, networks) if addresses else (),
            subnets=_list_subnets(each for each in networks.values() if str(each.get("NetworkID"))[:12] in bridges),
            stop_grace_s=read_stop_grace_s(inspection["Config"]),
        )

    def _list_host_endpoints(self, inspection: Mapping[str, Any]) -> tuple[tuple[str, str, int], ...]:
        endpoints = set()
        for name, bindings in ((inspection.get("NetworkSettings") or {}).get("Ports") or {}).items():
            for binding in bindings or ():
                address, protocol, port = binding.get("HostIp") or "0.0.0.0", name.partition("/")[2] or "tcp", int(binding["HostPort"])
                if not ipaddress.ip_address(address).is_loopback:
                    endpoints.add((address, protocol, port))
                if self._engine.hides_addresses:
                    endpoints.add(("", protocol, port))
        return tuple(sorted(endpoints))

    def pids(self, snapshot: ContainerSnapshot) -> list[int]:
        """Return the container's pids on the Engine's host, or [] if its processes have exited, which the Engine may not know yet."""
        if not snapshot.running:
            return []
        if local := list_local_pids(snapshot.container, snapshot.pid):
            return local
        try:
            # Podman's PID is the one inside the container
            ps_args, title = ("hpid", "HPID") if self._engine.is_podman else ("-eo pid", "PID")
            listed = self._engine.api.top(snapshot.container, ps_args=ps_args)
            pids = {int(row[listed["Titles"].index(title)]) for row in listed["Processes"] or ()}
            if snapshot.pid not in pids:
                return []
        except (APIError, ValueError, AttributeError) as error:
            if isinstance(error, APIError) and error.status_code == NOT_RUNNING_STATUS:
                return []
            pids = set()  # no `ps`: the agent finds the processes by their namespace
        return sorted(pids | {snapshot.pid})

    def _inspect_network_owner(self, inspection: dict[str, Any]) -> dict[str, Any]:
        """Return the inspection of the container whose network namespace this one uses, usually itself."""
        mode = _network_mode(inspection)
        return self._engine.api.inspect_container(mode.partition(":")[2]) if mode.startswith("container:") else inspection

    def _network(self, network: str) -> tuple[str, bool]:
        with self._lock:
            cached = self._networks.get(network)
        if cached is None:
            inspection = self._engine.api.inspect_network(network)
            bridge = ""
            if inspection["Driver"] == "bridge":
                configured_bridge = (inspection.get("Options") or {}).get("com.docker.network.bridge.name")
                bridge = configured_bridge or self._find_default_bridge(network)
            cached = (bridge, bool(inspection.get("EnableIPv6")))
            with self._lock:
                self._networks[network] = cached
        return cached

    def _find_default_bridge(self, network: str) -> str:
        """Return the name that the Engine chose for a network's bridge. Podman tells it only through its own API."""
        if not self._engine.is_podman:
            return f"br-{network[:12]}"
        api = self._engine.api
        answer = api.get(f"{api.base_url}/v4.0.0/libpod/networks/{network}/json", timeout=api.timeout)
        return str(answer.json().get("network_interface", "")) if answer.ok else ""


def _list_names(inspection: Mapping[str, Any], networks: Mapping[str, Any]) -> tuple[str, ...]:
    names = {str(inspection.get("Name") or "").lstrip("/"), str(inspection["Config"].get("Hostname") or "")}
    for attachment in networks.values():
        names.update(attachment.get("Aliases") or ())
    names |= {f"{name}.{network}" for name in names if name for network in networks}  # Docker's reverse look-ups give this form
    return tuple(sorted({name.lower() for name in names} - {"", "localhost", "127.0.0.1"}))


def _list_subnets(attachments: Iterable[Mapping[str, Any]]) -> tuple[str, ...]:
    fields = (("IPAddress", "IPPrefixLen"), ("GlobalIPv6Address", "GlobalIPv6PrefixLen"))
    return tuple(f"{each[address]}/{each[length]}" for each in attachments for address, length in fields if each.get(length))


def _writable_mounts(mounts: Sequence[Mapping[str, Any]]) -> tuple[str, ...]:
    """Return the writable mounts, volumes first, since they are on the disk to slow down. `folders.py` decides what may be damaged."""
    sortable = [(each.get("Type") != "volume", str(each["Destination"])) for each in mounts if each.get("RW")]
    return tuple(destination for _, destination in sorted(sortable))


def read_stop_grace_s(config: Mapping[str, Any]) -> float | None:
    """Return the `stop_grace_period` that a container's owner has set, or None."""
    return None if ADDED_GRACE_LABEL in (config.get("Labels") or {}) else config.get("StopTimeout")


def _network_mode(inspection: Mapping[str, Any]) -> str:
    """Return a container's network mode: "host", "container:ID", or a network's name."""
    return str((inspection.get("HostConfig") or {}).get("NetworkMode") or "")


def link_local(mac: str) -> str:
    """Return the link-local IPv6 address that Linux derives from a MAC address."""
    raw = [int(part, 16) for part in mac.split(":")]
    # Modified EUI-64: flip the universal/local bit, and insert FF:FE in the middle.
    raw = [raw[0] ^ 2, *raw[1:3], 0xFF, 0xFE, *raw[3:]]
    return "fe80::" + ":".join(f"{(raw[i] << 8) | raw[i + 1]:x}" for i in range(0, 8, 2))


def _published_ports(ports: Mapping[str, Any]) -> dict[int, int]:
    host_ports = {}
    for name, bindings in ports.items():
        port, _, protocol = name.partition("/")
        if protocol == "tcp" and bindings:
            host_ports[int(port)] = int(bindings[0]["HostPort"])
    return host_ports
