"""Gives a copy internal networks of its own, on which its containers answer to the names that they have in the original."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from splitbrain.harness.clusters.docker.compose.model import Model
from splitbrain.harness.clusters.docker.copies.project.blueprint import Blueprint
from splitbrain.harness.clusters.docker.engine.engine import LABEL, RUN, Engine, run_labels
from splitbrain.harness.clusters.docker.engine.helper import run_once
from splitbrain.harness.clusters.docker.network.firewall import make_bridge_prefix
from splitbrain.harness.core.errors import SetupError

BRIDGE_NAME = "com.docker.network.bridge.name"
INHIBIT_IPV4 = "com.docker.network.bridge.inhibit_ipv4"  # the gateway is then not Docker's, but usually the router of a real network
LOCAL_ROUTE = re.compile(r"([\d.]+)\n(?: +/.*\n)*? +/32 host LOCAL")  # in /proc/net/fib_trie
KEPT_OPTIONS = ("com.docker.network.driver.mtu", "com.docker.network.bridge.enable_icc")
DEFAULT_BRIDGE = "sb-bridge"  # the key of the network that stands for Docker's default bridge
# Engines before 26 ask the host's resolver from the host's own namespace, even for an internal network (CVE-2024-29018). A server that
# is named explicitly is asked from inside the container, where this one refuses at once. `resolver.py` then puts its own in its place.
NO_RESOLVER = "127.0.0.254"
ENGINE_RESOLVER, LOOPBACK_SUBNETS = "127.0.0.11", ("127.0.0.0/8", "::1/128")
UNPINNED_LABEL = f"{LABEL}.unpinned"  # on a network that `down` would remove, and whose subnet Docker chooses
CREATED_NETWORKS = "x-created-networks"  # the section with the settings of those that Compose gets as external ones


class Namesake(NamedTuple):
    """A container of the original, as the Engine has it. `networks` maps the key of each of its networks to the name."""

    project: str
    service: str
    number: str
    name: str
    networks: Mapping[str, str]


def isolate_networks(blueprint: Blueprint, separator: str, namesakes: Sequence[Namesake]) -> None:
    """Replace the networks, and take away the containers' names and published ports."""
    services, networks = blueprint.model["services"], blueprint.model["networks"]
    replica_links = _link_replicas(blueprint, separator, namesakes)
    for name, service in services.items():
        if service.get("network_mode") in ("bridge", "default"):
            del service["network_mode"]
            service["networks"] = {DEFAULT_BRIDGE: {}}
            networks[DEFAULT_BRIDGE] = {"name": "bridge"}
        if "networks" in service:
            _keep_names(blueprint, name, [each for each in namesakes if each.service == name])
            _expose_ports(service)
            service["dns"] = _list_own_name_servers(blueprint.model, service) or [NO_RESOLVER]
            if replica_links:
                service["external_links"] = list(replica_links)
        service.pop("container_name", None)
        service.pop("ports", None)
    used = sorted({key for service in services.values() for key in service.get("networks", ())})
    blueprint.model["networks"] = {key: _make_network(blueprint, key, networks[key], index) for index, key in enumerate(used)}


def _list_own_name_servers(model: Model, service: Model) -> list[str]:
    """Return those of a service's `dns` that are within the project. A query to any other might go unanswered for seconds."""
    servers, inside = service.get("dns") or [], [*LOOPBACK_SUBNETS, *list_fixed_subnets(model)]
    servers = [servers] if isinstance(servers, str) else servers
    return [server for server in servers if server != ENGINE_RESOLVER and _overlaps(server, inside)]


def count_replicas(service: Model) -> int:
    """Return how many containers a service has."""
    return int(service.get("scale", service.get("deploy", {}).get("replicas", 1)))


def list_container_names(project: str, name: str, service: Model) -> list[str]:
    """Return the names that a service's containers have in the original, whichever version of Compose started it."""
    if "container_name" in service:
        return [service["container_name"]]
    return [separator.join((project, name, str(index + 1))) for index in range(count_replicas(service)) for separator in "-_"]


def list_first_names(projects: Sequence[str], name: str, service: Model, namesakes: Sequence[Namesake]) -> list[str]:
    """Return each name that the first container of a service has, or would have, in these projects."""
    computed = [container for project in projects for container in list_container_names(project, name, service)[:2]]
    return computed + [each.name for each in namesakes if (each.service, each.number) == (name, "1")]


def _keep_names(blueprint: Blueprint, name: str, namesakes: Sequence[Namesake]) -> None:
    service, networks = blueprint.model["services"][name], blueprint.model["networks"]
    container_names = list_first_names(blueprint.original_projects, name, service, namesakes) if count_replicas(service) == 1 else []
    for key, settings in service["networks"].items():
        aliases = [*settings.get("aliases", ()), *container_names]
        # Docker also resolves NAME.NETWORK, and the copy's network has another name.
        domains = [networks[key]["name"], *(each.networks[key] for each in namesakes if key in each.networks)]
        qualified = [f"{alias}.{domain}" for domain in domains for alias in (name, service.get("hostname", name), *aliases)]
        service["networks"][key] = {**settings, "aliases": list(dict.fromkeys([*aliases, *qualified]))}


def _link_replicas(blueprint: Blueprint, separator: str, namesakes: Sequence[Namesake]) -> list[str]:
    """Return links that lead from the original's name of each replica to the copy's. An alias would name all replicas of a service."""
    links = []
    for name, service in blueprint.model["services"].items():
        if count_replicas(service) == 1:
            continue
        for number in range(1, count_replicas(service) + 1):
            # The Engine ignores the slash. Without it, Compose 1 rejects the link of a container to itself.
            container = "/" + separator.join((blueprint.project, name, str(number)))
            aliases = [joint.join((project, name, str(number))) for project in blueprint.original_projects for joint in "-_"]
            aliases += [each.name for each in namesakes if (each.service, each.number) == (name, str(number))]
            links += [f"{container}:{alias}" for alias in dict.fromkeys(aliases)]
    return links


def _expose_ports(service: Model) -> None:
    """Keep the published ports visible to the detection of systems."""
    exposed = [str(port) for port in service.get("expose", ())]
    exposed += [f"{port['target']}/{port['protocol']}" for port in service.get("ports", ())]
    if exposed:
        service["expose"] = list(dict.fromkeys(port.removesuffix("/tcp") for port in exposed))


def _make_network(blueprint: Blueprint, key: str, original: Model, index: int) -> Model:
    options = {name: value for name, value in original.get("driver_opts", {}).items() if name in KEPT_OPTIONS}
    network: Model = {
        "name": f"{blueprint.project}_{key}",
        "driver": "bridge",
        "driver_opts": {**options, BRIDGE_NAME: f"{make_bridge_prefix(blueprint.id)}{index}"},
        "internal": True,
        "labels": blueprint.make_labels("network"),
    }
    network |= {name: original[name] for name in ("enable_ipv4", "enable_ipv6") if name in original}
    if original.get("external"):
        blueprint.notes.append(f"the external network {original['name']} is a private one in the copy, without its other containers")
    elif not is_own_bridge(original):
        driver = original.get("driver", "bridge")
        blueprint.notes.append(f"the {driver} network {key} is a private bridge in the copy, with other addresses")
    else:
        if pools := list_pools(original):
            network["ipam"] = {"config": pools}
        can_be_recreated = original.get("enable_ipv4") is not False  # Docker's SDK cannot create a network without IPv4
        if key != DEFAULT_BRIDGE and can_be_recreated and not list_fixed_pools(original):
            network["labels"][UNPINNED_LABEL] = "1"
    return network


def is_own_bridge(network: Model) -> bool:
    """Return True if the network's addresses are the project's own. A bridge with those of a real network would take the host's route."""
    if str(network.get("driver_opts", {}).get(INHIBIT_IPV4)).lower() in ("1", "t", "true"):
        return False
    return not network.get("external") and network.get("driver", "bridge") in ("bridge", "default")


def list_pools(network: Model) -> list[Model]:
    """Return the entries of a network's `ipam.config`."""
    return list(network.get("ipam", {}).get("config") or ())


def list_fixed_pools(network: Model) -> list[Model]:
    """Return those that prescribe a subnet. From Engine 29, one such as 0.0.0.0/24 or ::/64 only asks for a size."""
    return [pool for pool in list_pools(network) if "subnet" in pool and not _is_unspecified(pool["subnet"])]


def _is_unspecified(subnet: str) -> bool:
    try:
        return ipaddress.ip_interface(subnet).ip.is_unspecified
    except ValueError:  # the Engine will reject it in its own words
        return False


def list_fixed_subnets(model: Model) -> list[str]:
    """Return the subnets that the file of an original or a copy prescribes for the copy."""
    used = {key for service in model["services"].values() for key in service.get("networks", ())}
    networks = model.get("networks", {}) | model.get(CREATED_NETWORKS, {})
    bridges = [network for key, network in networks.items() if key in used and is_own_bridge(network)]
    return [pool["subnet"] for network in bridges for pool in list_fixed_pools(network)]


def has_fixed_subnet(model: Model) -> bool:
    """Return True if an Engine can run only one copy of this project at a time."""
    return bool(list_fixed_subnets(model))


def check_subnets_are_free(engine: Engine, model: Model) -> None:
    """Raise SetupError if another network holds a subnet that the copy needs. Docker's exceptions propagate."""
    for subnet in list_fixed_subnets(model):
        for network in engine.api.networks():
            held = [pool["Subnet"] for pool in network["IPAM"].get("Config") or () if pool.get("Subnet")]
            if not _overlaps(subnet, held):
                continue
            hint = "remove that network (`docker compose down` keeps named volumes), or use another subnet or another Engine (DOCKER_HOST)"
            if run := (network.get("Labels") or {}).get(RUN):
                hint = f"only one copy can run at a time: wait for the other, or remove a leftover with `splitbrain heal {run}`"
            problem = f"the copy needs the fixed subnet {subnet}, but the network {network['Name']} holds it"
            raise SetupError(problem, "nothing was started", hint)


def check_host_is_outside(engine: Engine, blueprint: Blueprint) -> None:
    """Raise SetupError if the Engine's host has an IPv4 address in a fixed subnet. The copy's bridge would take that network's traffic."""
    subnets = list_fixed_subnets(blueprint.model)
    if not subnets:
        return
    routes = run_once(engine, ["cat", "/proc/net/fib_trie"], run_labels(blueprint.id, 0, "once"))
    if routes.code:
        raise SetupError(f"the addresses of the Engine's host cannot be read: {routes.err.strip()}", "nothing was started")
    for address in LOCAL_ROUTE.findall(routes.out):
        for subnet in subnets:
            if _overlaps(subnet, [address]):
                problem = f"the copy needs the fixed subnet {subnet}, but the Engine's host has the address {address} in it"
                raise SetupError(problem, "nothing was started", "use another subnet or another Engine (DOCKER_HOST)")


def _overlaps(subnet: str, held: Sequence[str]) -> bool:
    try:
        wanted = ipaddress.ip_network(subnet, strict=False)
        return any(wanted.overlaps(ipaddress.ip_network(other, strict=False)) for other in held)
    except ValueError:  # the Engine will reject it in its own words
        return False
