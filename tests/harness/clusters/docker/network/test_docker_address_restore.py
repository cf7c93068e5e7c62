"""Tests that containers get their previous addresses back, using an in-memory address manager that behaves like Docker's."""

import threading
from ipaddress import ip_address
from random import Random
from types import SimpleNamespace

import pytest
from docker.errors import APIError, NotFound

from splitbrain.harness.clusters.docker.network import address_restore as docker_homes
from splitbrain.harness.clusters.docker.network.address_restore import AddressRestorer, describe_address_change, free_below, read_addresses


class Docker:
    """Fake networks and containers. At each start a container gets the lowest free address, unless it has a fixed one."""

    def __init__(self):
        self.networks, self.containers, self.lock, self.placeholders = {}, {}, threading.RLock(), 0

    def network(self, name, six=False, **pool):
        number = len(self.networks) + 18
        pools = [{"Subnet": f"172.{number}.0.0/16", "Gateway": f"172.{number}.0.1", **pool}]
        pools += [{"Subnet": f"fd00:{number}::/64", "Gateway": f"fd00:{number}::1"}] if six else []
        self.networks[name] = {"Name": name, "Scope": "local", "IPAM": {"Driver": "default", "Config": pools}}

    def create(self, name, **networks):
        """Create a container. `networks` maps each network to the container's fixed addresses there."""
        self.containers[name] = {"running": False, "networks": {net: {"asked": asked, "has": []} for net, asked in networks.items()}}

    def start(self, name):
        with self.lock:
            container = self.containers[name]
            for net, own in {} if container["running"] else container["networks"].items():
                for pool in self.networks[net]["IPAM"]["Config"]:
                    own["has"].append(self._address(net, pool, own["asked"]))
            container["running"] = True

    def _address(self, net, pool, asked):
        kept = {pool["Gateway"], *(pool.get("AuxiliaryAddresses") or {}).values()}
        taken = kept | {address for each in self.containers.values() if net in each["networks"] for address in each["networks"][net]["has"]}
        first = ip_address((pool.get("IPRange") or pool["Subnet"]).partition("/")[0])
        for address in asked:
            if ip_address(address).version == first.version:
                if address in taken:
                    raise APIError("Address already in use")
                return address
        return next(str(first + i) for i in range(int("IPRange" not in pool), 1 << 12) if str(first + i) not in taken)

    def end(self, name):
        with self.lock:
            self.containers[name]["running"] = False
            for own in self.containers[name]["networks"].values():
                own["has"] = []

    # The SDK's interface.

    def create_host_config(self, **settings):
        assert settings["auto_remove"]
        return settings

    def create_container(self, image, command, name, labels, host_config):
        with self.lock:
            self.placeholders += 1
            self.create(name, **{host_config["network_mode"]: ()})
            return {"Id": name}

    def remove_container(self, name, force, v):
        with self.lock:
            if name not in self.containers:
                raise NotFound("no such container")
            del self.containers[name]

    def inspect_network(self, name):
        with self.lock:
            shown = {}
            for ident, each in self.containers.items():
                for address in each["networks"].get(name, {"has": ()})["has"]:
                    key = "IPv6Address" if ":" in address else "IPv4Address"
                    shown.setdefault(ident, {"IPv4Address": "", "IPv6Address": ""})[key] = f"{address}/64"
            return {**self.networks[name], "Containers": shown}

    def inspect_container(self, name):
        with self.lock:
            shown = {}
            for net, own in self.containers[name]["networks"].items():
                four, six = ("".join(each for each in own["has"] if (":" in each) == wanted) for wanted in (False, True))
                asked = {"IPv6Address" if ":" in each else "IPv4Address": each for each in own["asked"]}
                shown[net] = {"NetworkID": net, "IPAMConfig": asked or None, "IPAddress": four, "GlobalIPv6Address": six}
            return {"Id": name, "NetworkSettings": {"Networks": shown}}


@pytest.fixture(autouse=True)
def cache(monkeypatch, tmp_path):
    monkeypatch.setattr(docker_homes, "cache_root", lambda: tmp_path)


def restore_addresses(docker, names, start=None):
    """Restart those of these containers that are down, at the addresses recorded in `names`."""
    return AddressRestorer(SimpleNamespace(api=docker), {}, "helper").start(names, start or docker.start)


def addresses_of(docker, names):
    return {name: read_addresses(docker.inspect_container(name)) for name in names}


def test_addresses_are_restored_when_their_order_differs_between_networks():
    docker = Docker()
    docker.network("front")
    docker.network("back")
    for name, networks in {"a": ["back"], "b": ["front", "back"], "c": ["front"], "d": ["back", "front"]}.items():
        docker.create(name, **dict.fromkeys(networks, ()))
    for name in "cbad":
        docker.start(name)
    before = addresses_of(docker, "abcd")
    docker.end("a")
    docker.start("a")
    for order in ("abcd", "dcba", "cadb"):
        for name in order:
            docker.end(name)
        assert restore_addresses(docker, {name: before[name] for name in order}) == {}
        assert addresses_of(docker, "abcd") == before
    assert len(docker.containers) == 4  # no placeholder is left


def test_free_lower_address_is_filled_by_a_placeholder():
    """A migration that ran once had the first address, which the next container to start would get."""
    docker = Docker()
    docker.network("net")
    for name in ("migrate", "db", "web"):
        docker.create(name, net=())
        docker.start(name)
    docker.end("migrate")
    before = addresses_of(docker, ["db", "web"])
    docker.end("db")
    assert restore_addresses(docker, {"db": before["db"]}) == {}
    assert addresses_of(docker, ["db", "web"]) == before and docker.placeholders == 1


def test_hidden_gateway_address_is_discovered():
    """This is the case for Docker's default bridge, whose settings show only the subnet."""
    docker = Docker()
    docker.network("bridge")
    for name in "abc":
        docker.create(name, bridge=())
        docker.start(name)
    before = addresses_of(docker, "abc")
    shown = docker.inspect_network
    docker.inspect_network = lambda name: {**shown(name), "IPAM": {"Driver": "default", "Config": [{"Subnet": "172.18.0.0/16"}]}}
    for name in "abc":
        docker.end(name)
    assert restore_addresses(docker, {name: before[name] for name in "cba"}) == {}
    assert addresses_of(docker, "abc") == before and docker.placeholders == 1


def test_fixed_addresses_are_never_given_to_others():
    docker = Docker()
    docker.network("net", six=True)
    docker.create("fixed", net=("172.18.0.2", "fd00:18::9"))
    docker.create("half", net=("172.18.0.4",))
    docker.create("drawn", net=())
    for name in ("fixed", "half", "drawn"):
        docker.start(name)
    before = addresses_of(docker, ["fixed", "half", "drawn"])
    for name in before:
        docker.end(name)
    assert restore_addresses(docker, dict(reversed(before.items()))) == {}
    assert addresses_of(docker, before) == before


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(40))
def test_any_stopped_subset_gets_its_addresses_back(seed):
    dice, docker = Random(seed), Docker()
    for net in ("x", "y", "z"):
        docker.network(net, six=dice.random() < 0.3, **({"AuxiliaryAddresses": {"router": "172.18.0.3"}} if net == "x" else {}))
    names = [f"c{i}" for i in range(dice.randint(2, 9))]
    for name in names:
        docker.create(name, **dict.fromkeys(dice.sample("xyz", dice.randint(1, 3)), ()))
    for name in dice.sample(names, len(names)):
        docker.start(name)
    before = addresses_of(docker, names)
    for _ in range(4):
        down = dice.sample(names, dice.randint(1, len(names)))
        for name in down:
            docker.end(name)
        first = dice.sample(down, dice.randint(0, len(down)))  # some are healed before others
        assert restore_addresses(docker, {name: before[name] for name in first}) == {}
        assert restore_addresses(docker, {name: before[name] for name in down if name not in first}) == {}
        assert addresses_of(docker, names) == before
    assert set(docker.containers) == set(names)


def test_failed_start_is_retried_and_does_not_block_others():
    docker, tried = Docker(), []
    docker.network("net")
    before = {}
    for name in "abc":
        docker.create(name, net=())
        docker.start(name)
        before |= addresses_of(docker, name)
    for name in "abc":
        docker.end(name)

    def start(name):
        tried.append(name)
        if name == "a" or (name == "b" and not docker.containers["c"]["running"]):  # b shares the processes of c
            raise APIError("cannot join")
        docker.start(name)

    assert list(restore_addresses(docker, before, start)) == ["a"] and tried.count("c") == 1
    assert all(docker.containers[name]["running"] for name in "bc") and addresses_of(docker, "c")["c"] == before["c"]


def test_containers_start_without_placeholders_and_the_change_is_reported():
    docker = Docker()
    docker.network("net")
    for name in ("gone", "db"):
        docker.create(name, net=())
        docker.start(name)
    before = addresses_of(docker, ["db"])["db"]
    docker.end("gone")
    docker.end("db")

    def refused(*_, **__):
        raise APIError("no space left on device")

    docker.create_container = refused
    assert restore_addresses(docker, {"db": before}) == {}
    now = addresses_of(docker, ["db"])["db"]
    assert (
        describe_address_change(before, now) == "172.18.0.2 instead of 172.18.0.3 on the network net"
        and describe_address_change(now, now) == ""
    )


@pytest.mark.parametrize(
    ("network", "address", "free"),
    [
        ({}, "172.18.0.5", ["172.18.0.2", "172.18.0.4"]),
        ({"IPRange": "172.18.0.4/30"}, "172.18.0.6", ["172.18.0.4", "172.18.0.5"]),
        ({"IPRange": "172.18.9.0/24"}, "172.18.0.5", []),  # not assigned from this range
        ({"Scope": "swarm"}, "172.18.0.5", []),
        ({"Driver": "dhcp"}, "172.18.0.5", []),
        ({}, "172.18.200.5", []),  # more than the limit on placeholders
        ({}, "10.0.0.1", []),
    ],
    ids=["plain", "range", "outside the range", "swarm", "another manager", "far up", "another subnet"],
)
def test_free_below_lists_the_addresses_assigned_first(network, address, free):
    pool = {"Subnet": "172.18.0.0/16", "Gateway": "172.18.0.1", "IPRange": network.get("IPRange", "")}
    shown = {"Scope": network.get("Scope", "local"), "IPAM": {"Driver": network.get("Driver", "default"), "Config": [pool]}}
    assert free_below({**shown, "Containers": {"other": {"IPv4Address": "172.18.0.3/16", "IPv6Address": ""}}}, address) == free
