"""Classifies the services of a project, and finds what talks to what. No container is contacted here.

A project has an application if a service that is neither a database, a proxy nor a tool talks to another service, or describes an API. The
nodes of an unknown database talk only to their own kind, and an exporter is a tool, so neither is taken for one.
"""

from __future__ import annotations

import os.path
import re
from collections.abc import Collection, Iterable, Iterator, Mapping

import msgspec

from splitbrain.harness.clusters.survey.detection import DetectedSystem, detect_systems
from splitbrain.harness.clusters.survey.known_stores import DATABASE_PROGRAMS, find_java_store
from splitbrain.harness.clusters.survey.known_tools import TOOLS
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.util.launchers import INIT_PROGRAMS, SHELLS
from splitbrain.harness.core.util.proxies import DATABASE_PROXIES, WEB_PROXIES

ADDRESS_MANAGERS = {"keepalived", "ucarp", "vip-manager"}  # these move a floating address between containers
CONFIG_WRITERS = {"confd", "consul-template", "docker-gen"}  # these keep the settings of a proxy up to date
IDLE_PROGRAMS = {*SHELLS, *INIT_PROGRAMS, "busybox", "sleep", "tail", "psql", "redis-cli", "mysql"}
PROBE_PROGRAMS = {  # what health checks run; `runc` is any of them just before it starts
    *("curl", "wget", "nc", "ncat", "netcat", "openssl", "mongosh", "mongo", "pg_isready", "mysqladmin", "mariadb-admin", "varnishadm"),
    *("grep", "pgrep", "pidof", "ps", "cat", "head", "awk", "jq", "echo", "test", "timeout", "service", "ash", "runc"),
}
PROBE_SCRIPT = re.compile(r"health[-_]?(check|probe)|liveness|readiness", re.IGNORECASE)
HOST_VARIABLE = re.compile(r"HOST|ADDR|SERVER|URL|URI|BROKER|UPSTREAM|BACKEND|ENDPOINT", re.IGNORECASE)
HOST_IN_TEXT = re.compile(r"(?://(?:[^/\s]*@)?|\bhost[= ]|(?:^|\s)-h )([\w.-]+)|(?:^|[\s,=])([\w.-]+):\d{2,5}(?![\w@])", re.IGNORECASE)
APPLICATION_KINDS = ("http", "server", "worker")


class Service(msgspec.Struct):
    """A service of a project.

    kind       database, proxy, http, server (it listens, but is not known to speak HTTP), worker (no port), tool or other
    runs       its system or program
    http       the ports that answered an HTTP request
    published  the ports that are published on the host
    openapi    PORT/PATH of its OpenAPI document, or ""
    """

    name: str
    kind: str
    runs: str
    containers: list[str]
    ports: list[int]
    http: list[int] = []
    published: list[int] = []
    openapi: str = ""


class Link(msgspec.Struct):
    """`source` talks to `to`. `observed`: a socket table has such a connection. `named_in`: the settings of `source` that name `to`."""

    source: str
    to: str
    observed: bool = False
    named_in: list[str] = []


def get_service_name(container: Container) -> str:
    """Return a container's compose service, or its own name if it has none."""
    return container.name if container.service in ("", "node") else container.service


def map_services(
    containers: Mapping[str, Container], systems: Iterable[DetectedSystem], calls: Mapping[str, Collection[str]]
) -> tuple[list[Service], list[Link]]:
    """Return the services and the links between them. `calls` maps a node to the nodes that it was seen to connect to."""
    titles = {node: instance.system for system in systems for node, instance in system.instances.items()}
    links = find_links(containers, calls)
    services: dict[str, Service] = {}
    for node, container in containers.items():
        name = get_service_name(container)
        kind, runs = ("database", titles[node]) if node in titles else _classify(container, any(link.source == name for link in links))
        service = services.setdefault(name, Service(name, kind, runs, [], []))
        service.containers.append(container.name)
        service.ports = sorted({*service.ports, *container.ports})
        if kind == "database":  # one such container is enough to keep HTTP requests away from the service
            service.kind, service.runs = kind, runs
    return list(services.values()), links


def list_lasting_programs(container: Container) -> set[str]:
    """Return the programs that do a container's work: no shells, and nothing that a health check happens to be running."""
    programs = set()
    for argv in container.processes:
        words = " ".join(argv).split()  # a process may have set its title, as mongosh does
        if not words or words[-1] == "<defunct>":
            continue
        names = [os.path.basename(word) for word in words[:2] if not word.startswith("-")]  # the program, and its script
        if not any(map(PROBE_SCRIPT.search, names)):
            programs.add(os.path.basename(words[0]).rstrip(":"))
    return programs - IDLE_PROGRAMS - PROBE_PROGRAMS


def _classify(container: Container, talks: bool) -> tuple[str, str]:
    """Return the kind of a container that no target detects, and its program."""
    programs = [os.path.basename(argv[0]).rstrip(":") for argv in container.processes if argv]
    active = [program for program in programs if program not in IDLE_PROGRAMS]
    program = next(iter(active or programs), "")
    words = [word for argv in container.processes for word in argv]
    if database := next((each for each in programs if each in DATABASE_PROGRAMS), ""):
        return "database", database
    if find_java_store(container.processes) or ("beam.smp" in programs and "rabbit" in words):
        return "database", "rabbitmq" if "rabbit" in words else program
    if "beam.smp" in programs and "couchdb" in words:
        return "database", "couchdb"
    if TOOLS.search(f"{container.service} {container.image} {program}".lower()):
        return "tool", program
    lasting = list_lasting_programs(container) - CONFIG_WRITERS
    if lasting and lasting <= {*WEB_PROXIES, *DATABASE_PROXIES, *ADDRESS_MANAGERS}:
        return "proxy", min(lasting) if program in CONFIG_WRITERS else program
    return "server" if container.ports else "worker" if talks and active else "other", program


def find_links(containers: Mapping[str, Container], calls: Mapping[str, Collection[str]]) -> list[Link]:
    """Return the links between different services: observed connections, and host names in environment variables and commands."""
    names = {node: get_service_name(each) for node, each in containers.items()}
    hosts = {host.lower(): names[node] for node, each in containers.items() for host in (each.name, names[node])}
    links: dict[tuple[str, str], Link] = {}
    for node, container in containers.items():
        for peer in calls.get(node, ()):
            links.setdefault((names[node], names[peer]), Link(names[node], names[peer])).observed = True
        for place, host in list_named_hosts(container):
            if to := hosts.get(host.lower()):
                link = links.setdefault((names[node], to), Link(names[node], to))
                link.named_in = list(dict.fromkeys([*link.named_in, place]))
    return [link for (source, to), link in sorted(links.items()) if source != to]


def list_named_hosts(container: Container) -> Iterator[tuple[str, str]]:
    """Yield (a variable's name or "its command", a word in the position of a host). `POSTGRES_USER=postgres` names no host."""
    for place, text in [*container.env.items(), ("its command", " ".join(container.words()))]:
        if place.lower() == "no_proxy":
            continue
        yield from ((place, match[1] or match[2]) for match in HOST_IN_TEXT.finditer(text))
        if HOST_VARIABLE.search(place) and "ALLOWED" not in place:
            yield from ((place, word.strip()) for word in text.split(","))


def list_application_services(services: Collection[Service], links: Collection[Link]) -> list[str]:
    """Return the names of the services that make up the application, with its web proxies; [] if the project has no application."""
    own = {each.name: each for each in services if each.kind in APPLICATION_KINDS}
    databases = {each.name for each in services if each.kind == "database"}
    # Peers of an unknown system may be separate services (db1, db2), but they run the same program and use no database.
    talks = any(
        link.source in own and (link.to in databases or link.to not in own or own[link.to].runs != own[link.source].runs) for link in links
    )
    if not talks and not any(each.openapi for each in own.values()):
        return []
    fronts = {link.source for link in links if link.to in own}
    return [each.name for each in services if each.name in own or (each.kind == "proxy" and (each.name in fronts or each.runs == "nginx"))]


def classify_other_services(
    containers: Mapping[str, Container], calls: Mapping[str, Collection[str]], non_members: Collection[str]
) -> tuple[list[str], set[str]]:
    """Return the services of the application that a run does not test, and the services that random faults must not stop.

    The first is [] if there is no application, or if the target is a part of it. The second has the databases, which may lose their data,
    and the services that would not come back.
    """
    services, links = map_services(containers, detect_systems(containers), calls)
    names = list_application_services(services, links)
    is_tested = any(get_service_name(each) in names for node, each in containers.items() if node not in non_members)
    fragile = {get_service_name(each) for each in containers.values() if each.no_restart}
    return [] if is_tested else names, fragile | {each.name for each in services if each.kind == "database"}


def choose_entry(services: Collection[Service], links: Collection[Link]) -> Service | None:
    """Return the HTTP service that users most likely talk to: one that no other calls, then a proxy, then one with a published port."""
    observed_or_named = {link.to for link in links}
    return max(
        (each for each in services if each.http),
        key=lambda each: (each.name not in observed_or_named, each.kind == "proxy", bool(each.published), bool(each.openapi)),
        default=None,
    )
