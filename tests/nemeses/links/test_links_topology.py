"""Tests, without namespaces, that link faults tell a node's traffic from that of others, and report what they could not follow."""

import contextlib
import socket
from types import SimpleNamespace
from unittest import mock

import pytest

from splitbrain.harness.clusters.backends.agent_link import AgentError
from splitbrain.harness.clusters.backends.fleet import AgentFleet
from splitbrain.harness.clusters.backends.relay_partitions import RelayPartitions
from splitbrain.nemeses.agent.links import topology, watch
from splitbrain.nemeses.agent.network import nft
from splitbrain.nemeses.agent.network.packet_sockets import IP4
from splitbrain.nemeses.agent.network.patterns import OUTGOING, TO_GROUP, Frame
from splitbrain.nemeses.agent.network.ports import Interface, Port
from splitbrain.nemeses.agent.quality import nft_intercept, shapes
from splitbrain.nemeses.agent.undo.ledger import Ledger

MACS = {"n1": "020000000001", "n2": "020000000002", "n3": "020000000003"}
LINK = ("n1", "n2")


def learn(known, gateway="10.0.0.254", neighbours=(), **more):
    """Tell n2's topology the identities of three hosts, of which n1 has `more`. Return the new addresses that it cannot recognise."""
    identities = {node: {"macs": [mac], "addresses": [f"10.0.0.{node[1]}"]} for node, mac in MACS.items()}
    known.places.update({node: {"addresses": [["ssh", *each["addresses"]]]} for node, each in identities.items()})
    identities["n1"] = {key: [*values, *more.get(key, ())] for key, values in identities["n1"].items()}
    dumps = {
        topology.GET_ROUTE: [(bytes([socket.AF_INET]), {topology.ROUTE_GATEWAY: socket.inet_aton(gateway)})],
        topology.GET_NEIGHBOUR: [(b"", {topology.NEIGHBOUR_MAC: bytes.fromhex(mac)}) for mac in neighbours],
    }
    with mock.patch.multiple(topology, netlink_dump=lambda kind, header: dumps[kind], list_addresses=lambda: {"10.0.0.2", "172.17.0.1"}):
        return known.learn(identities)


@pytest.mark.parametrize(
    ("given", "expected"),
    [({}, [MACS["n1"]]), ({"gateway": "10.0.0.1"}, []), ({"macs": [MACS["n3"]]}, [MACS["n1"]]), ({"macs": ["00005e000107"]}, [MACS["n1"]])],
    ids=["own", "router", "shared", "vrrp"],
)
def test_mac_address_that_others_frames_have_too_does_not_mark_a_node(given, expected):
    learn(known := topology.Topology(), **given)
    assert [mac.hex() for mac in known.list_macs("n1")] == expected


def test_added_address_of_the_receiver_its_router_or_another_node_does_not_mark_a_node():
    learn(known := topology.Topology(), addresses=["172.17.0.1", "10.0.0.254", "10.0.0.3", "10.0.0.101"])
    assert [address for _, address in known.list_all_addresses("n1")] == ["10.0.0.1", "10.0.0.101"]


@pytest.mark.parametrize(("neighbours", "expected"), [([], {"n1": "10.0.0.101"}), ([MACS["n1"]], {})], ids=["routed", "neighbour"])
def test_address_added_behind_a_router_is_reported(neighbours, expected):
    learn(known := topology.Topology())
    assert learn(known, neighbours=neighbours, addresses=["10.0.0.101"]) == expected


def test_namespace_of_a_reused_pid_is_not_taken_for_the_nodes(monkeypatch):
    monkeypatch.setattr(topology, "in_netns", lambda netns: contextlib.nullcontext())
    monkeypatch.setattr(topology, "list_addresses", lambda: {"10.0.0.1"})
    monkeypatch.setattr(topology, "_read_inode", lambda netns: 1)
    known = topology.Topology()
    known.update({"n1": {"netns": "/proc/7/ns/net"}})
    assert known.is_up("n1")
    monkeypatch.setattr(topology, "_read_inode", lambda netns: 2)
    known.refresh()
    assert not known.is_up("n1")


def test_link_that_cannot_be_watched_is_reported(monkeypatch):
    monkeypatch.setattr(watch, "Tap", mock.Mock(side_effect=PermissionError("refused")))
    watching = watch.Watch(topology.Topology())
    watching.set_lookouts([watch.Lookout(LINK, "", (TO_GROUP,), "")])
    assert "could not be watched: refused" in watching.take_bypasses()[LINK]


class FullTap:
    """A tap that has no room for any frame."""

    missed = 0

    def select(self, wanted, ignored):
        self.wanted, self.ignored = list(wanted), list(ignored)

    def offer(self, frame):
        self.missed += any(map(frame.matches, self.wanted)) and not any(map(frame.matches, self.ignored))

    def read(self):
        return ()

    def count(self):
        missed, self.missed = self.missed, 0
        return missed, missed


@pytest.mark.parametrize("sources", [["n1"], ["n1", "n2"]], ids=["bystander", "member"])
def test_allowed_traffic_of_a_restarted_node_does_not_spoil_a_later_restart(monkeypatch, sources):
    known, tap = topology.Topology(), FullTap()
    monkeypatch.setattr(watch, "Tap", lambda netns: tap)
    monkeypatch.setattr(watch, "list_interfaces", lambda: known.interfaces, raising=False)
    new_ports, links = watch._NewPorts(known), {(source, "n3"): () for source in sources}

    def start(node):
        index, mac = len(known.interfaces) + 2, bytes.fromhex(MACS[node])
        known.interfaces[index] = Interface(node, 2, b"", 1)
        known.places[node] = {"addresses": [["lab", f"10.0.0.{node[1]}"]]}
        known.identities[node] = topology.Identity(frozenset([mac]), frozenset(), (Port(node, index, mac),))
        return index

    for node in MACS:
        start(node)
    assert new_ports.follow(links) == {}
    known.identities["n3"] = topology.Identity()
    port = start("n2")
    assert new_ports.follow(links) == {}
    tap.offer(Frame(IP4, OUTGOING, port, bytes.fromhex(MACS["n2"] + MACS["n1"]), bytes(20)))
    assert new_ports.follow(links) == {}
    start("n3")
    assert new_ports.follow(links) == {}


def test_port_of_a_node_that_went_down_unannounced_is_not_degraded(monkeypatch):
    manager = shapes.Shapes(None, set, None)
    manager._ports["n1"] = {"10.0.0.1": Port("gone", 7, b"")}
    monkeypatch.setattr(topology, "list_interfaces", dict)
    manager._update_nodes({"n2": {"netns": ""}})
    assert manager._ports["n1"] == {}


def test_intercepted_ports_have_a_lease(monkeypatch):
    monkeypatch.setattr(nft_intercept, "run_nft", run := mock.Mock())
    first, second = Port("a", 7, b""), Port("b", 9, b"")
    nft_intercept.NftInterceptor("run", 8, mock.Mock(Ledger)).set_intercepted({("10.0.0.1", "10.0.0.2"): second}, [(first, second)])
    assert "{ 7 . 9 timeout 8s }" in run.call_args.args[1]


def test_mirror_rewrites_only_the_tables_that_a_command_names(monkeypatch):
    monkeypatch.setattr(nft, "_crashed_in", set())
    monkeypatch.setattr(nft, "_run", mock.Mock(side_effect=[None, ""]))
    monkeypatch.setattr(nft, "TableMirror", lambda: mirror)
    mirror = mock.MagicMock(netns="")
    nft.run_nft(["delete", "table", "bridge", "splitbrain_ours"])
    assert list(filter(mirror.copied.call_args.args[0], ["filter", "splitbrain_other", "splitbrain_ours"])) == ["splitbrain_ours"]


async def test_fault_on_hosts_whose_addresses_could_not_be_followed_is_not_verified(monkeypatch):
    fleet = AgentFleet([], None, None)
    await fleet.call("flap", token="1", pairs=[], nodes={})
    monkeypatch.setattr(fleet, "_share_identities", mock.AsyncMock(side_effect=AgentError("n1: refused")))
    found = await fleet.call("undo", token="1")
    await fleet.close()
    assert found["unverified"] == "the hosts' addresses could not be followed: n1: refused"


async def test_way_around_the_relays_that_appears_during_a_fault_is_reported(monkeypatch):
    links = SimpleNamespace(mechanism="relays", lossy=False, find_bypasses=mock.AsyncMock(return_value={LINK: "a direct connection"}))
    relays = RelayPartitions(links, mock.AsyncMock())
    relays._partitions["1"] = SimpleNamespace(pairs=[LINK])
    monkeypatch.setattr(relays, "_undo", mock.AsyncMock(return_value={"exercised": True, "in_place": True}))
    assert (await relays.undo("1"))["unverified"] == "a direct connection"


def test_a_host_does_not_announce_the_addresses_of_its_container_bridges(monkeypatch):
    names = {1: "eth0", 2: "docker0", 3: "br-0123456789ab", 4: "br0"}
    interfaces = {index: SimpleNamespace(name=name, mac=bytes([2, 0, 0, 0, 0, index])) for index, name in names.items()}
    monkeypatch.setattr(topology, "list_interfaces", lambda: interfaces)
    monkeypatch.setattr(topology, "list_interface_addresses", lambda: [(index, f"172.16.{index}.1") for index in names])
    identity = topology.describe_own_identity()
    assert identity["addresses"] == ["172.16.1.1", "172.16.4.1"] and len(identity["macs"]) == 4
