"""Gives a further copy other subnets than the fixed ones, which only one network of an Engine can have.

Docker chooses each, as for a project that fixes none, so it hides no route of the host. Every address keeps its position in the subnet: a
fixed one that Docker may hand to another container in the original can be lost in the copy too.
"""

from __future__ import annotations

from copy import deepcopy
from ipaddress import IPv4Address, IPv4Network

from docker.errors import APIError

from splitbrain.harness.clusters.docker.compose.model import Model
from splitbrain.harness.clusters.docker.copies.isolation.networks import BRIDGE_NAME, list_fixed_pools
from splitbrain.harness.clusters.docker.copies.isolation.resolver import create_network
from splitbrain.harness.clusters.docker.copies.project.blueprint import Blueprint
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.core.errors import SetupError

MAX_ATTEMPTS = 8  # another copy may take a subnet between its choice and its use


def move_fixed_subnets(engine: Engine, blueprint: Blueprint) -> None:
    """Create the networks that have a fixed subnet elsewhere, and adapt the model. Docker's exceptions propagate."""
    for key, network in list(blueprint.model["networks"].items()):
        if list_fixed_pools(network):
            _move_network(engine, blueprint, key)
            blueprint.moved_networks.add(key)


def _move_network(engine: Engine, blueprint: Blueprint, key: str) -> None:
    fixed = blueprint.model
    for attempts_left in reversed(range(MAX_ATTEMPTS)):
        blueprint.model = renumber(fixed, key, _find_free_subnet(engine, blueprint, key))
        try:
            create_network(engine, blueprint, key)
        except APIError:
            if not attempts_left:
                raise
        else:
            return


def _find_free_subnet(engine: Engine, blueprint: Blueprint, key: str) -> IPv4Network:
    """Docker tells its choice only for a network that it creates."""
    network, api = blueprint.model["networks"][key], engine.api
    options = {BRIDGE_NAME: network["driver_opts"][BRIDGE_NAME]}
    created = api.create_network(network["name"], driver="bridge", options=options, internal=True, labels=network["labels"])["Id"]
    try:
        return IPv4Network(next(pool["Subnet"] for pool in api.inspect_network(created)["IPAM"]["Config"] if "." in pool["Subnet"]))
    finally:
        api.remove_network(created)


def renumber(model: Model, key: str, free: IPv4Network) -> Model:
    """Return the model with a network's subnet at the start of `free`. Raise SetupError if an address lies beyond that."""
    model = deepcopy(model)
    (pool,) = list_fixed_pools(model["networks"][key])
    former = IPv4Network(pool["subnet"], strict=False)
    subnet = IPv4Network((free.network_address, max(free.prefixlen, former.prefixlen)))

    def move(address: str | IPv4Address) -> IPv4Address:
        position = int(IPv4Address(address)) - int(former.network_address)
        if not 0 <= position < subnet.num_addresses:
            raise SetupError(f"Docker's next free subnet, {free}, is too small for the addresses in {former}")
        return subnet[position]

    pool["subnet"] = str(subnet)
    if pool.get("gateway"):
        pool["gateway"] = str(move(pool["gateway"]))
    if pool.get("ip_range"):
        dynamic = IPv4Network(pool["ip_range"], strict=False)
        move(dynamic.broadcast_address)  # it must fit whole
        pool["ip_range"] = f"{move(dynamic.network_address)}/{dynamic.prefixlen}"
    if pool.get("aux_addresses"):
        pool["aux_addresses"] = {name: str(move(address)) for name, address in pool["aux_addresses"].items()}
    for service in model["services"].values():
        if (settings := service.get("networks", {}).get(key, {})).get("ipv4_address"):
            settings["ipv4_address"] = str(move(settings["ipv4_address"]))
    return model
