"""`--via ADDRESS` takes only a floating address of the project. Nothing here opens a connection."""

import os
import sys

import pytest

from splitbrain.harness.clusters.docker.network import floating_address
from splitbrain.harness.clusters.docker.network.inspector import ContainerSnapshot
from splitbrain.harness.clusters.survey.entry_points import parse_via
from splitbrain.harness.clusters.survey.services import classify_other_services
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.protocols.containers import Container

FLOATING = "192.0.2.100"
BALANCER = {"processes": (("keepalived",), ("haproxy",)), "ports": (7000,)}
CONTAINERS = {
    "n1": Container(name="db", processes=(("etcd",), ("keepalived",)), ports=(2379,)),
    "n2": Container(name="lb1", **BALANCER),
    "n3": Container(name="lb2", **BALANCER),
}


def make_snapshot(number):
    address = f"192.0.2.{10 + number}"
    network = {"addresses": (("net", address),), "bridges": {"net": "br0"}, "subnets": (f"{address}/25",)}
    return ContainerSnapshot("id", True, False, number, None, "", False, published={}, on_host=False, guest_of="", **network)


@pytest.fixture
def resolve(monkeypatch):
    def resolve_address(address=FLOATING, holders=(2,), interface="br0", is_local=True):
        monkeypatch.setattr(floating_address, "read_local_addresses", lambda pid: {address} if pid in holders else set())
        monkeypatch.setattr(floating_address, "find_interface", lambda _: interface)
        monkeypatch.setattr(floating_address, "is_started_here", lambda _: is_local)
        snapshots = {f"n{number}": make_snapshot(number) for number in (1, 2, 3)}
        return floating_address.resolve_floating_address(parse_via(address), snapshots, CONTAINERS, ["n1"], [2379])

    return resolve_address


def test_the_holder_and_its_standby_are_the_proxies(resolve):
    entry = resolve()
    assert (entry.label, list(entry.proxies)) == (f"{FLOATING}:7000", ["n2", "n3"])


def test_a_server_that_holds_the_address_stays_a_server(resolve):
    entry = resolve(holders=[1])
    assert (entry.port, entry.proxies, entry.containers) == (2379, {}, ())


@pytest.mark.parametrize(
    "case",
    [
        {"address": "192.0.2.200"},
        {"address": "127.0.0.1"},
        {"address": "192.0.2.12"},
        {"holders": []},
        {"holders": [2, 3]},
        {"interface": "tun0"},
        {"is_local": False},
    ],
    ids=str,
)
def test_an_address_that_may_lead_elsewhere_is_refused(resolve, case):
    with pytest.raises(SplitbrainError):
        resolve(**case)


def test_balancers_with_keepalived_are_no_application():
    assert classify_other_services(CONTAINERS, {"n2": ["n1"], "n3": ["n1"]}, ["n2", "n3"])[0] == []


@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
def test_a_network_or_broadcast_address_is_not_held():
    addresses = floating_address.read_local_addresses(os.getpid())
    assert "127.0.0.1" in addresses and addresses.isdisjoint({"127.0.0.0", "127.255.255.255"})
