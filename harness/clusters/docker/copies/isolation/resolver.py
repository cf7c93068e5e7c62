"""Gives a copy a name server that says at once that a name does not exist, such as that of a stopped container.

Without one, the Engine answers SERVFAIL. musl, the C library of Alpine images, ignores that and waits for 5 s, which can prevent a
failover. The server is a container on the copy's networks, since the host's own firewall might drop queries to the host. The services must
know its address when they are created, so those networks are created here, and Compose gets them as external ones.

Some Engines pass on no query at all from an internal network. There the networks are not internal, but have no NAT. The firewall drops
all that leaves them, as it does elsewhere, and without NAT no answer would find its way back.
"""

from __future__ import annotations

import inspect
import ipaddress
import json
import re
from collections.abc import Collection, Mapping, Sequence

from docker.types import IPAMConfig, IPAMPool

from splitbrain.harness.clusters.docker.compose.model import Model
from splitbrain.harness.clusters.docker.copies.isolation import resolver_program
from splitbrain.harness.clusters.docker.copies.isolation.networks import (
    BRIDGE_NAME,
    CREATED_NETWORKS,
    NO_RESOLVER,
    count_replicas,
    list_fixed_pools,
    list_pools,
)
from splitbrain.harness.clusters.docker.copies.isolation.original import NETWORK_KEY
from splitbrain.harness.clusters.docker.copies.project.blueprint import Blueprint
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.images import helper_tag
from splitbrain.harness.clusters.docker.engine.labels import PROJECT

RESOLVER_ROLE = "resolver"
# Docker gives out addresses from the start of a subnet, and people choose the last one or a round number for a floating address.
PREFERRED_POSITIONS = (*range(-13, -63, -1), *range(-2, -13, -1))
FIRST_FORWARDING_ENGINE = (26, 1, 4)  # see `proxyDNS` in its libnetwork/resolver.go; distributions have put the restriction into old ones
MASQUERADE = "com.docker.network.bridge.enable_ip_masquerade"
ADDRESS_WORD = re.compile(r"\d+(?:\.\d+){3}|[0-9a-f]*:[0-9a-f]*:[0-9a-f:]+")


def name_resolver(project: str) -> str:
    """Return the name of the container."""
    return f"{project}.{RESOLVER_ROLE}"  # no service can give its container this name


def start_resolver(engine: Engine, forms: Sequence[Blueprint]) -> dict[str, str]:
    """Create the networks that can have the server, and start it. Return the key of each -> its address. Docker's exceptions propagate.

    `forms` are the copy, and then what a pending change makes of it.
    """
    blueprint, api = forms[0], engine.api
    wishes = {key: wish for key in blueprint.model["networks"] if (wish := _choose_addresses(key, forms)) is not None}
    if not wishes:
        return {}
    for key in wishes:
        if key not in blueprint.moved_networks:
            create_network(engine, blueprint, key)
    names = {key: blueprint.model["networks"][key]["name"] for key in wishes}
    first, *others = wishes
    host = api.create_host_config(network_mode=names[first], cap_drop=["ALL"], cap_add=["NET_BIND_SERVICE"], log_config={"type": "none"})
    container = api.create_container(
        helper_tag(),
        ["python3", "-I", "-S", "-c", inspect.getsource(resolver_program)],
        name=name_resolver(blueprint.project),
        labels=blueprint.make_labels(RESOLVER_ROLE),
        host_config=host,
        networking_config=api.create_networking_config({names[first]: api.create_endpoint_config(**wishes[first])}),
    )
    for key in others:  # older Engines take only one network with the request
        api.connect_container_to_network(container, names[key], **wishes[key])
    api.start(container)
    endpoints = api.inspect_container(container)["NetworkSettings"]["Networks"]
    return {key: endpoints[name]["IPAddress"] for key, name in names.items()}


def use_resolver(blueprint: Blueprint, addresses: Mapping[str, str]) -> None:
    """Let the services ask the server, given the result of `start_resolver`. Note those that cannot reach it."""
    model, unserved = blueprint.model, []
    for name, service in model["services"].items():
        if service.get("dns") != [NO_RESOLVER]:
            continue
        if reachable := [addresses[key] for key in service["networks"] if key in addresses]:
            service["dns"] = reachable[:1]
        else:
            unserved.append(name)
    existing = {*addresses, *blueprint.moved_networks}
    created = model[CREATED_NETWORKS] = {key: network for key, network in model["networks"].items() if key in existing}
    model["networks"] |= {key: {"name": network["name"], "external": True} for key, network in created.items()}
    if unserved:
        blueprint.notes.append(
            f"{', '.join(unserved)} has no name server, since its network is full, lacks IPv4 or is changed by --apply: "
            "in an Alpine image, each lookup of a stopped container takes 5 s"
        )


def _choose_addresses(key: str, forms: Sequence[Blueprint]) -> dict[str, str] | None:
    """Return the server's addresses in a network's fixed subnets. Return None if they are full, or only Compose can manage the network."""
    network, *later = [form.model["networks"][key] for form in forms if key in form.model["networks"]]
    will_be_replaced = any(_drop_bridge_name(other) != _drop_bridge_name(network) for other in later)
    if will_be_replaced or network.get("enable_ipv4") is False:  # Docker's SDK cannot create a network without IPv4
        return None
    pools = list_fixed_pools(network)
    members = [service for form in forms for service in form.model["services"].values() if key in service.get("networks", ())]
    return choose_spare_addresses(pools, members) if pools else {}


def choose_spare_addresses(pools: Sequence[Model], services: Collection[Model]) -> dict[str, str] | None:
    """Return the arguments for an endpoint with addresses that nothing names, or None if the services may need all."""
    settings = [pools, [[service.get(key) for key in ("networks", "environment", "command", "extra_hosts")] for service in services]]
    named = set(ADDRESS_WORD.findall(json.dumps(settings).lower()))
    chosen: dict[str, str] = {}
    for pool in pools:
        try:
            subnet = ipaddress.ip_network(pool["subnet"], strict=False)
        except ValueError:  # the Engine will reject it in its own words
            return None
        # The first two addresses are the network's and the gateway's.
        needed = 2 + sum(map(count_replicas, services)) + len(pool.get("aux_addresses") or ())
        spare = [str(subnet[position]) for position in PREFERRED_POSITIONS if subnet.num_addresses + position >= needed]
        if address := next((each for each in spare if each not in named), ""):
            chosen.setdefault(f"ipv{subnet.version}_address", address)
        else:
            return None
    return chosen


def _drop_bridge_name(network: Model) -> Model:
    return network | {"driver_opts": network["driver_opts"] | {BRIDGE_NAME: ""}}


def _forwards_from_internal_networks(engine: Engine) -> bool:
    release = re.match(r"(\d+)\.(\d+)\.(\d+)", str(engine.api.version()["Version"]))  # a build from source may have no number
    return engine.is_podman or release is None or tuple(map(int, release.groups())) >= FIRST_FORWARDING_ENGINE


def create_network(engine: Engine, blueprint: Blueprint, key: str) -> None:
    """Create a network of the model, so that the server can work on it. Docker's exceptions propagate."""
    network, is_internal = blueprint.model["networks"][key], _forwards_from_internal_networks(engine)
    options = network["driver_opts"] | ({} if is_internal else {MASQUERADE: "false"})
    pools = [IPAMPool(*map(pool.get, ("subnet", "ip_range", "gateway", "aux_addresses"))) for pool in list_pools(network)]
    engine.api.create_network(
        network["name"],
        driver=network["driver"],
        options={name: str(value) for name, value in options.items()},
        ipam=IPAMConfig(pool_configs=pools) if pools else None,
        internal=is_internal,
        labels=network["labels"] | {PROJECT: blueprint.project, NETWORK_KEY: key},
        enable_ipv6=network.get("enable_ipv6"),
    )
