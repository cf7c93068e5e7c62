"""Finds the entry points among a project's containers, and resolves `--via SERVICE[:PORT]`. No container is contacted here."""

from __future__ import annotations

import ipaddress
import os.path
import re
from collections.abc import Collection, Mapping, Sequence

import msgspec

from splitbrain.harness.clusters.survey.detection import DetectedSystem, find_proxy_program
from splitbrain.harness.clusters.survey.services import ADDRESS_MANAGERS, IDLE_PROGRAMS, get_service_name, list_lasting_programs
from splitbrain.harness.core.decisions.aliases import list_node_aliases, normalize_name, resolve_name
from splitbrain.harness.core.errors import StartingError, UsageError
from splitbrain.harness.core.protocols.cluster import ExcludedContainer
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.util.proxies import PROXIES, ROUTERS, WEB_PROXIES

VIA_FORMAT = re.compile(r"(?P<name>[\w.-]+)(?::(?P<port>[0-9]{1,5}))?")
INTERPRETER = re.compile(r"python[\d.]*|node|ruby|perl|java")
UNTOUCHED = "nothing was touched"


class Via(msgspec.Struct, frozen=True):
    """The value of `--via`. `port` is None if it was left out."""

    name: str
    port: int | None

    @property
    def is_address(self) -> bool:
        """Whether the name is an IPv4 address."""
        try:
            ipaddress.IPv4Address(self.name)
        except ValueError:
            return False
        return True


class EntryPointRow(msgspec.Struct):
    """An entry point as `look` shows it: the ports that clients may use, and the command that tests the system through each."""

    service: str
    program: str
    containers: list[str]
    ports: list[int]
    commands: list[str] = []


def parse_via(text: str) -> Via:
    """Parse SERVICE[:PORT]. Raise UsageError for anything else, without repeating it: a URL may contain a password."""
    match = VIA_FORMAT.fullmatch(text)
    if match is None or not 0 < int(match["port"] or 1) < 65536:
        hint = "write it like --via haproxy:5432; `splitbrain look` lists a project's entry points"
        raise UsageError("--via takes one service, container or floating IPv4 address, and optionally a port from 1 to 65535", way_out=hint)
    return Via(match["name"], int(match["port"]) if match["port"] else None)


def find_entry_program(container: Container) -> str:
    """Return the known proxy or router that runs in the container, or "". A web server counts only if nothing else works there."""
    programs = list_lasting_programs(container) - ADDRESS_MANAGERS
    if len(programs) == 1 and programs <= WEB_PROXIES | ROUTERS:
        return programs.pop()
    return find_proxy_program(container)


def select_entry_nodes(
    via: Via, nodes: Sequence[Node], containers: Mapping[str, Container], left_out: Sequence[ExcludedContainer]
) -> list[str]:
    """Return the nodes that `--via` names. Raise UsageError if there are none."""
    if matches := resolve_name(via.name, list_node_aliases(nodes)):
        return [match.key for match in matches]
    for name, why, aliases, *_ in left_out:
        if normalize_name(via.name) in map(normalize_name, (name, *aliases)):
            hint = "it must be running, and --service, --containers or --label must select it too"
            raise UsageError(f"--via {via.name} is not a node of this run: {name} ({why})", UNTOUCHED, hint)
    raise UsageError(f"--via {via.name} names none of the selected services or containers", UNTOUCHED, _suggest_names(containers))


def refuse_servers(via: Via, entry_nodes: Sequence[Node], servers: Collection[str], containers: Mapping[str, Container]) -> None:
    """Raise UsageError if `--via` names a server, which would then be spared faults and final reads. `servers` are the other ones."""
    server_programs = {_identify_program(containers[name]) for name in servers}
    for node in entry_nodes:
        container = containers[node.name]
        if node.instance is not None:
            is_server = node.instance.serves
        else:  # the target does not detect its servers, so compare it with the others
            is_server = not find_entry_program(container) and _identify_program(container) in server_programs
        if is_server:
            problem = f"--via {via.name} names a server, but an entry point must have a container of its own"
            raise UsageError(problem, UNTOUCHED, _suggest_names(containers))
    if not servers:
        hint = "select the servers too, and give the target their port, not the entry point's"
        raise UsageError(f"--via {via.name} leads to no node, since no other selected container is a server", UNTOUCHED, hint)


def choose_port(via: Via, container: Container, server_ports: Collection[int]) -> int:
    """Return the port for clients. Raise StartingError if nothing listens on it, and UsageError if there are several candidates."""
    if not container.ports:
        raise StartingError(f"--via {via.name} listens on no port that other hosts can reach", UNTOUCHED, f"docker logs {container.name}")
    candidates = list_client_ports(container, server_ports)
    choices = " or ".join(f"--via {via.name}:{port}" for port in candidates)
    if via.port is None and len(candidates) > 1:
        raise UsageError(f"--via {via.name} listens on several ports", UNTOUCHED, f"name the one that accepts writes: {choices}")
    if via.port is not None and via.port not in container.ports:
        hint = f"name a port inside the container, not a published one: {choices}"
        raise StartingError(f"--via {via.name} does not listen on port {via.port}", UNTOUCHED, hint)
    return via.port or candidates[0]


def list_client_ports(container: Container, server_ports: Collection[int]) -> list[int]:
    """Return the ports of an entry point that may be meant for clients: the servers' or its program's usual one, or else all."""
    proxy = PROXIES.get(find_entry_program(container))
    usual = {*server_ports, proxy.port if proxy else None}
    return [port for port in container.ports if port in usual] or list(container.ports)


def trace_proxies(entry_nodes: Sequence[str], servers: Collection[str], containers: Mapping[str, Container]) -> dict[str, str]:
    """Return node -> program for the entry nodes and for the known proxies to which they connect, directly or through each other."""
    node_of = {container.name: node for node, container in containers.items()}
    path = list(entry_nodes)
    for node in path:  # breadth first: the list grows
        called = {get_service_name(containers[node_of[name]]) for name in containers[node].calls}
        # Take whole services: at this moment, a scaled one may have a connection to only one of its containers.
        for other, container in containers.items():
            is_called = get_service_name(container) in called and find_entry_program(container)
            if (is_called or _is_standby(container, containers[node])) and other not in (*path, *servers):
                path.append(other)
    return {node: find_entry_program(containers[node]) for node in path}


def _is_standby(container: Container, proxy: Container) -> bool:
    """Return whether a container seems ready to take over a proxy's floating address. Until then, nobody connects to it."""
    managers = ADDRESS_MANAGERS & list_lasting_programs(container) & list_lasting_programs(proxy)
    return bool(managers) and container.ports == proxy.ports and find_entry_program(container) == find_entry_program(proxy)


def list_entry_points(system: DetectedSystem, containers: Mapping[str, Container], usual_port: int) -> list[EntryPointRow]:
    """Return the services that may be entry points of the system. Only a run proves that one leads to it."""
    servers = {node: instance for node, instance in system.instances.items() if instance.serves}
    server_ports = {instance.ports.get("client", usual_port) for instance in servers.values()}
    rows: dict[str, EntryPointRow] = {}
    for node, container in containers.items():
        program = find_entry_program(container)
        if not program or not container.ports or node in servers:
            continue
        if targets := PROXIES[program].targets:
            fits = system.target in targets
        else:
            fits = not server_ports.isdisjoint(container.ports) or _may_lead_to(node, servers, containers)
        if fits:
            service = get_service_name(container)
            row = rows.setdefault(service, EntryPointRow(service, program, [], list_client_ports(container, server_ports)))
            row.containers.append(container.name)
    return list(rows.values())


def _may_lead_to(node: str, servers: Collection[str], containers: Mapping[str, Container]) -> bool:
    """Return whether the connections of a general-purpose proxy suggest that it is in front of these servers."""
    proxies = trace_proxies([node], servers, containers)
    called = {name for proxy in proxies for name in containers[proxy].calls} - {containers[proxy].name for proxy in proxies}
    if not called:  # an idle web server is most likely in front of an application
        return proxies[node] not in WEB_PROXIES
    return any(containers[server].name in called for server in servers)


def _identify_program(container: Container) -> tuple[str, ...]:
    """Return the container's main program, and its script if it is an interpreter."""
    for argv in filter(None, container.processes):
        program = os.path.basename(argv[0])
        if INTERPRETER.fullmatch(program):
            return program, next((word for word in argv[1:] if not word.startswith("-")), "")
        if program not in IDLE_PROGRAMS:
            return (program,)
    return container.command


def _suggest_names(containers: Mapping[str, Container]) -> str:
    if proxies := sorted({get_service_name(each) for each in containers.values() if find_entry_program(each)}):
        return "use " + " or ".join(f"--via {name}" for name in proxies)
    services = ", ".join(sorted(set(map(get_service_name, containers.values()))))
    return f"leave out --via, or name the proxy among: {services}"
