"""Between `down` and `up`, a copy's networks get other subnets, and keep what confines and removes them."""

import json
from types import SimpleNamespace

import pytest
from docker.errors import APIError

from splitbrain.harness.clusters.docker.copies.faults.subnets import CopySubnets
from splitbrain.harness.clusters.docker.copies.isolation.networks import BRIDGE_NAME, UNPINNED_LABEL
from splitbrain.harness.clusters.docker.engine.engine import RUN
from splitbrain.harness.core.protocols.copies import Copy

RESOLVER, NETWORK = "sb-abc.resolver", "sb-abc_default"
FIRST, SECOND = "172.18.0.0/16", "172.19.0.0/16"


class Api:
    """An Engine that gives out the first free subnet."""

    def __init__(self, subnets):
        self.subnets, self.by_name = subnets, {}
        self.create_network(NETWORK, "bridge", {BRIDGE_NAME: "sbcabc-0"}, True, {RUN: "abc", UNPINNED_LABEL: "1"}, False)
        self.connect_container_to_network(RESOLVER, NETWORK)

    def create_network(self, name, driver, options, internal, labels, enable_ipv6, ipam=None):
        assert labels[RUN] == "abc" and options[BRIDGE_NAME].startswith("sbcabc-") and internal, "the run may be killed at any step"
        taken = [network["IPAM"]["Config"][0]["Subnet"] for network in self.by_name.values()]
        free = [subnet for subnet in ([ipam["Config"][0]["Subnet"]] if ipam else self.subnets) if subnet not in taken]
        if not free:
            raise APIError("no subnet is free")
        settings = {"Driver": driver, "Options": options, "Internal": internal, "Labels": labels, "EnableIPv6": enable_ipv6}
        self.by_name[name] = {"Id": name, "Name": name, "IPAM": {"Config": [{"Subnet": free[0]}]}, "Containers": {}, **settings}
        return self.by_name[name]

    def networks(self, filters):
        return list(self.by_name.values())

    def inspect_network(self, name):
        return json.loads(json.dumps(self.by_name[name]))

    def remove_network(self, name):
        assert not self.by_name.pop(name)["Containers"]

    def connect_container_to_network(self, container, name):
        self.by_name[name]["Containers"][container] = {"Name": container}

    def disconnect_container_from_network(self, container, name):
        del self.by_name[name]["Containers"][container]

    def inspect_container(self, container):
        address = self.by_name[NETWORK]["IPAM"]["Config"][0]["Subnet"].replace("0/16", "2")
        return {"NetworkSettings": {"Networks": {NETWORK: {"IPAddress": address}}}}


def renew(api, folder):
    file = folder / "compose.json"
    file.write_text(json.dumps({"services": {"db": {"dns": ["172.18.0.2"]}}}))
    renewed = CopySubnets(SimpleNamespace(api=api), Copy("abc", "sb-abc", str(file)), 0).renew()
    return renewed, json.loads(file.read_text())["services"]["db"]["dns"]


@pytest.mark.parametrize(
    ("subnets", "name_server"), [([FIRST, SECOND], "172.19.0.2"), ([FIRST], "172.18.0.2")], ids=["another", "no other"]
)
def test_the_name_server_follows_and_nothing_else_remains(tmp_path, subnets, name_server):
    api = Api(subnets)
    renewed, name_servers = renew(api, tmp_path)
    assert (renewed.former, renewed.present, name_servers) == ([FIRST], subnets[-1:], [name_server])
    assert {name: list(network["Containers"]) for name, network in api.by_name.items()} == {NETWORK: [RESOLVER]}


def test_a_network_that_another_container_uses_stays(tmp_path):
    api = Api([FIRST, SECOND])
    api.connect_container_to_network("guest", NETWORK)
    renewed, name_servers = renew(api, tmp_path)
    assert (renewed.former, renewed.present, name_servers) == ([FIRST], [FIRST], ["172.18.0.2"])
