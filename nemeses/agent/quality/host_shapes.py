"""Manages the degraded links of an ssh host, whose packets are intercepted, degraded and resent on the outgoing interface.

Between machines, no agent has both ends of a link, so each host degrades the links that begin at it. Otherwise this works like `shapes.py`.
The harness verifies a fault by running probe bursts between the agents, and then calls `start_counting`.
"""

from __future__ import annotations

from typing import Any

from ..links.other_harnesses import OtherHarnesses
from ..links.receiver_table import SshConnection
from ..links.watch import Lookout, Pair
from ..network.nft import AddressPair
from ..network.ports import Port, list_interfaces
from ..network.probe import ProbePath, can_probe
from ..network.routes import Route, route_to
from ..undo.ledger import Ledger
from . import netem_preflight
from .egress_intercept import choose_interceptor
from .host_netem import HostNetem
from .lookouts import list_host_lookouts
from .mechanisms import PERMISSION_HINT, for_all_effects, netem_mechanism, packet_socket_error
from .netem_fallback import NetemWithFallback
from .shapes import Shapes, ShapingMechanism
from .tc_intercept import SINK_PREFIX, sink_name
from .userspace import UserspaceShaper


class HostLinks(Shapes):
    """The degraded links that begin at this host. The key "prove" in the evidence tells the harness what to measure."""

    def __init__(self, backend: ShapingMechanism, run: str, foreign_sinks: OtherHarnesses) -> None:
        super().__init__(backend, set, foreign_sinks)  # `set`: no blocked pairs here, because links are blocked at the receiver
        self._sink = sink_name(run)
        self._routes: dict[str, Route | str] = {}  # address -> how this host reaches it, or why it cannot

    def shape(self, token: str, pairs: list[tuple[str, str]], given: dict[str, Any], places: dict[str, Any]) -> dict[str, Any]:
        """Degrade these directed pairs of nodes, which all begin at this host. Raise OSError if another run degrades links here."""
        foreign_sinks = [each.name for each in list_interfaces().values() if each.name.startswith(SINK_PREFIX) and each.name != self._sink]
        if foreign_sinks:  # each run would degrade the other's packets again, so neither would know its links' quality
            raise OSError(
                f"another run is degrading links of this host (through {foreign_sinks[0]}); if that run has died, clean up "
                "with `splitbrain heal`"
            )
        evidence = super().shape(token, pairs, given, places)
        desired = self._desired_state()
        return {
            **evidence,
            "prove": [
                [*pair, *address_pair, desired[address_pair].quality._asdict()]
                for pair in pairs
                for address_pair in self._pairs_to_measure(*pair, desired)
            ],
        }

    def _pairs_to_measure(self, source: str, destination: str, desired: Any) -> list[AddressPair]:
        """Return the address pairs to measure with probe bursts: those that the nodes use to reach each other."""
        return [(a, b) for a, b in self._shared_network_pairs(source, destination) if (a, b) in desired]

    def start_counting(self, token: str) -> dict[str, Any]:
        """Start counting the nodes' own packets, now that the harness has finished measuring."""
        overflowed = self._list_overflowed(token)
        counts = self._counts()
        if token in self._faults:
            self._faults[token].base.update(counts)
        return {"seen": [[*pair, counters["seen"]] for pair, counters in counts.items()], "overflowed": sorted(overflowed)}

    def learn(self, identities: dict[str, Any]) -> None:
        """Take note of all hosts' current addresses (see `Topology.learn`), and degrade the links from and to new ones."""
        self.watch.report_added_addresses(self._list_links(), self._topology.learn(identities))
        if self._faults:
            self.reapply(dict(self._places))

    def _list_lookouts(self, link: Pair) -> list[Lookout]:
        interfaces = {self._applied[pair].destination.number for pair in self._shared_network_pairs(*link) if pair in self._applied}
        sinks = [index for index, each in list_interfaces().items() if each.name == self._sink]
        return list_host_lookouts(self._topology, link, interfaces, sinks)

    def _follow_ports(self, links: list[Pair]) -> None:
        """Do nothing: a host's interfaces do not depend on its node."""

    def _start_audit(self) -> None:
        """Do nothing: here the frames that have passed netem carry a mark."""

    def _update_nodes(self, places: dict[str, Any]) -> None:
        self._topology.update(places)
        addresses_by_node = {
            node: [address for _, address in self._topology.list_all_addresses(node) if can_probe(address)] for node in self._places
        }
        routes = {address: _route(address) for addresses in addresses_by_node.values() for address in addresses}
        own_addresses = [address for address, route in routes.items() if isinstance(route, Route) and route.own]
        for address in routes.keys() - set(own_addresses):  # the interface may depend on the source address: use the one that peers use
            routes[address] = _route(address, next((mine for mine in own_addresses if (":" in mine) == (":" in address)), ""))
        self._routes.update(routes)
        for node, addresses in addresses_by_node.items():
            node_routes = {address: routes[address] for address in addresses}
            usable = {
                address: route for address, route in node_routes.items() if isinstance(route, Route) and (route.own or route.ethernet)
            }
            self._ports[node] = {address: Port(route.name, route.number, b"") for address, route in usable.items()}

    def _shared_network_pairs(self, source: str, destination: str) -> list[AddressPair]:
        return [(a, b) for a, b in super()._address_pairs(source, destination) if can_probe(a) and can_probe(b)]

    def _address_pairs(self, source: str, destination: str) -> list[AddressPair]:
        """Return every combination of the two nodes' addresses, since packets may use any of them."""
        mine, theirs = ([address for _, address in self._topology.list_all_addresses(node)] for node in (source, destination))
        return [(a, b) for a in mine for b in theirs if (":" in a) == (":" in b)]

    def _unavailable_reason(self, source: str, destination: str) -> str:
        pairs = self._shared_network_pairs(source, destination)
        if not pairs:
            return f"{source} and {destination} have no addresses of the same IP version"
        for a, b in pairs:
            source_route, destination_route = self._routes[a], self._routes[b]
            if isinstance(destination_route, str) or isinstance(source_route, str):
                return f"{source} to {destination}: {destination_route if isinstance(destination_route, str) else source_route}"
            if destination_route.own:
                return f"{source} to {destination}: {b} is an address of the sending host itself"
            if not source_route.own:
                return f"{source} to {destination}: {a} is not an address of the sending host"
            if not destination_route.ethernet:
                return f"{source} to {destination}: packets leave through {destination_route.name}, which is not an Ethernet interface"
        return ""

    def _paths(self, source: str, destination: str) -> list[ProbePath]:
        """Return no paths, because this agent cannot measure a link alone."""
        return []


def _route(address: str, source: str = "") -> Route | str:
    """Return the route to an address, or a string that says why there is none."""
    try:
        return route_to(address, source)
    except OSError as error:
        return error.strerror or str(error)


def choose_host_links(
    run: str, lease_s: float, ledger: Ledger, protected: list[SshConnection]
) -> tuple[HostLinks | None, dict[str, dict[str, Any]]]:
    """Return (the manager, or None if no mechanism works; effect -> mechanism). `protected` lists the harness's ssh connections."""
    netem_error = netem_preflight.netem_unavailable_reason(HostNetem("try", lease_s, Ledger(), []))
    socket_error = packet_socket_error()
    interceptor, why = (None, socket_error) if socket_error else choose_interceptor(run, lease_s, ledger, protected)
    fallback = UserspaceShaper(interceptor) if interceptor is not None else None
    if not netem_error:
        backend = NetemWithFallback(HostNetem(run, lease_s, ledger, protected), fallback, why)
        return HostLinks(backend, run, OtherHarnesses(ledger.claims)), for_all_effects(
            netem_mechanism(backend.mechanism, "" if fallback is not None else why)
        )
    why = "; ".join(each for each in (netem_error, why) if each)
    if fallback is None:
        return None, for_all_effects({"works": False, "why": why, "mend": PERMISSION_HINT if socket_error else "install nftables"})
    return HostLinks(fallback, run, OtherHarnesses(ledger.claims)), for_all_effects({"name": fallback.mechanism, "works": True, "why": why})
