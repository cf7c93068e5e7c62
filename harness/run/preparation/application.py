"""Detects the application in a project, and describes it for `splitbrain look`.

Only GET requests are sent, only to the project's own containers, and never to a database or a tool. Redirects are not followed.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import re
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import quote

import msgspec

from splitbrain.harness.clusters.survey.detection import detect_systems
from splitbrain.harness.clusters.survey.services import Link, Service, choose_entry, list_application_services, map_services
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.util.http_request import send_request
from splitbrain.harness.core.util.proxies import WEB_PROXIES
from splitbrain.harness.steps.host_headers import LOCAL_HOSTS, find_accepted_host
from splitbrain.harness.steps.openapi import Document, is_document

if TYPE_CHECKING:
    from splitbrain.harness.clusters.docker.attached.project import Project
    from splitbrain.harness.clusters.kubernetes.project import PodProject


DOCUMENT_PATHS = (
    *("/openapi.json", "/swagger.json", "/v3/api-docs", "/v2/api-docs", "/api/schema/", "/api/schema", "/v1/__api__", "/api-json"),
    *("/api/openapi.json", "/api/v1/openapi.json", "/api/swagger.json", "/swagger/v1/swagger.json", "/swagger/doc.json", "/q/openapi"),
    *("/api-docs", "/docs/json", "/schema/", "/swagger.v1.json"),
)
READY_PATHS = (
    *("/health", "/healthz", "/readyz", "/ready", "/health/", "/api/health", "/api/healthz", "/actuator/health", "/v1/__heartbeat__"),
    "/up",
)
HARMLESS_PATH = re.compile(r"(/[\w-]+)*/(healthz?|ready|readyz|version|ping|status|info)/?", re.ASCII)
DATABASE_PORTS = (1433, 1883, 2181, 2379, 2380, 3306, 4222, 4369, 5432, 5672, 6379, 6432, 9042, 9092, 11211, 25672, 26379, 27017)
FIRST_ANSWER_TIMEOUT_S, REQUEST_TIMEOUT_S, MAX_DOCUMENT_BYTES, MAX_PORTS = 2.0, 10.0, 10_000_000, 8

OpenApi = str | dict[str, Any]  # a document, or the path at which it is served; "" for the usual paths


class Api(NamedTuple):
    """What scenarios are drafted from: the service as NAME:PORT, a path that answers when it is ready, and its document and that path.

    `base` is the prefix at which the document's paths answer, if the document states another.
    """

    service: str
    ready: str = ""
    document: dict[str, Any] | None = None
    path: str = ""
    base: str | None = None


class ApplicationReport(msgspec.Struct):
    """An application in a project.

    members         the names of its services; `services` has those of the whole project
    entry           NAME:PORT of the HTTP service that users most likely talk to, or ""
    command         the command that drafts scenarios
    faults_command  the command that tests a database while random faults also hit the application's services
    """

    members: list[str]
    services: list[Service]
    links: list[Link]
    entry: str = ""
    command: str = ""
    faults_command: str = ""


async def inspect_application(
    project: Project | PodProject, send_requests: bool, openapi: OpenApi = ""
) -> tuple[ApplicationReport | None, Api | None]:
    """Return the project's application and its API, each None if there is none. Without `send_requests`, no container is contacted."""
    systems = detect_systems(project.seen)
    services, links = map_services(project.seen, systems, await asyncio.to_thread(project.read_calls))
    probed = [each for each in services if send_requests and _may_speak_http(each, services, links)]
    found = await asyncio.gather(*(_probe_service(project, each, services, openapi) for each in probed))
    if probed:  # the requests have made a proxy connect to what is behind it
        classified, links = map_services(project.seen, systems, await asyncio.to_thread(project.read_calls))
        services = [next((each for each in probed if each.name == service.name), service) for service in classified]
    apis = {service.name: api for service, api in zip(probed, found, strict=True) if api is not None}
    entry = choose_entry(services, links)
    entry_api = apis[entry.name] if entry else None
    # If the entry hides the document, a service behind it may serve one.
    behind = [apis[link.to] for link in links if entry and entry.kind == "proxy" and link.source == entry.name and link.to in apis]
    api = next((each for each in (entry_api, *behind) if each and each.document), entry_api)
    members = list_application_services(services, links)
    return ApplicationReport(members, services, links, entry_api.service if entry_api else "") if members else None, api


def _may_speak_http(service: Service, services: Sequence[Service], links: Sequence[Link]) -> bool:
    """Return False for databases and tools, and for a proxy that may pass a request on to a database."""
    if service.kind != "proxy":
        return service.kind == "server"
    behind = {each.kind for each in services for link in links if link.source == service.name and link.to == each.name}
    return "database" not in behind and (service.runs in WEB_PROXIES or "server" in behind)


async def _probe_service(project: Project | PodProject, service: Service, services: Sequence[Service], openapi: OpenApi) -> Api | None:
    """Fill in the service's HTTP ports and its document. Return its API, or None if no port answers HTTP."""
    databases = [name for each in services if each.kind == "database" for name in each.containers]
    ports = [port for port in service.ports if port not in DATABASE_PORTS][:MAX_PORTS]
    addresses, service.published = await project.locate_ports(service.containers[0], ports, databases)
    probes = (asyncio.to_thread(probe_port, address, f"{service.name}:{port}", openapi) for port, address in addresses.items())
    apis = {port: api for port, api in zip(addresses, await asyncio.gather(*probes), strict=True) if api is not None}
    if not apis:
        return None
    port = max(apis, key=lambda each: (apis[each].document is not None, each in service.published, each != 443))
    service.kind, service.http = "proxy" if service.kind == "proxy" else "http", list(apis)
    service.openapi = f"{port}{apis[port].path}" if apis[port].path else ""
    return apis[port]


def probe_port(address: tuple[str, int], service: str, openapi: OpenApi = "") -> Api | None:
    """Look for a readiness path and an OpenAPI document at the usual paths. Return None if the port does not answer HTTP."""

    def probe(host: str) -> int:
        return _get(address, host, READY_PATHS[0], FIRST_ANSWER_TIMEOUT_S)[0]

    if not (status := probe(service)):
        return None
    host, ready = find_accepted_host(service, status, LOCAL_HOSTS, probe) or service, ""
    for path in READY_PATHS:
        status, _ = _get(address, host, path, FIRST_ANSWER_TIMEOUT_S)
        ready = path if 200 <= status < 300 else ""
        if ready or not status:
            break
    if isinstance(openapi, dict):
        return _check_base(address, host, Api(service, ready, openapi))
    for path in [openapi] if openapi else DOCUMENT_PATHS:
        status, body = _get(address, host, path, REQUEST_TIMEOUT_S)
        if not status:  # do not wait for every other path too
            break
        with contextlib.suppress(ValueError, RecursionError):
            if status == 200 and is_document(document := json.loads(body)):
                return _check_base(address, host, Api(service, ready, document, path))
    return Api(service, ready)


def _check_base(address: tuple[str, int], host: str, api: Api) -> Api:
    """Find the prefix at which the document's paths answer, with one of its GET requests: a health check, or else a list of objects."""
    document = Document(api.document or {})
    operations, stated = list(document.list_operations()), document.get_base_path()
    reads = [
        each.path for each in operations if each.method == "GET" and not each.parameters and re.fullmatch(r"[\w/-]+", each.path, re.ASCII)
    ]
    collections = {each.path.rpartition("/{")[0] for each in operations}
    harmless = [*filter(HARMLESS_PATH.fullmatch, reads), *(each for each in reads if each.rstrip("/") in collections - {""})]
    bases = [
        quote(stated, errors="replace"),
        *(each.partition("?")[0].rpartition("/")[0] for each in (api.path, api.ready)),
        "/api",
        "/api/v1",
    ]
    for base in dict.fromkeys(bases) if harmless else ():
        status, body = _get(address, host, base + harmless[0], FIRST_ANSWER_TIMEOUT_S)
        # A single-page application answers every path with its page.
        if status in (401, 403) or (200 <= status < 300 and not body.lstrip().startswith(b"<")):
            return api if base == bases[0] else api._replace(base=base)
    return api


def read_openapi_option(value: str) -> OpenApi:
    """Return the document in the file that --openapi names, or else its value as a path of the application."""
    hint = "give the path at which the application serves it, such as /openapi.json, or a JSON file"
    if not os.path.isfile(value):
        if value and not re.fullmatch(r"/[!-~]*", value):
            raise UsageError(f"--openapi {value} is neither a file nor a path that begins with /", way_out=hint)
        return value
    try:
        with open(value, "rb") as file:
            document = json.loads(file.read(MAX_DOCUMENT_BYTES))
    except OSError as error:
        raise UsageError(f"{value} cannot be read: {error.strerror}", way_out=hint) from error
    except (ValueError, RecursionError) as error:
        raise UsageError(
            f"{value} is not JSON of at most {MAX_DOCUMENT_BYTES // 10**6} MB", way_out="convert YAML to JSON first"
        ) from error
    if not is_document(document):
        raise UsageError(f"{value} is not an OpenAPI or Swagger document", way_out="it needs the keys `paths`, and `openapi` or `swagger`")
    return dict(document)


def _get(address: tuple[str, int], host: str, path: str, timeout_s: float) -> tuple[int, bytes]:
    """Return the status and the body, which is empty if it is too large; or 0 if no complete HTTP answer came in time."""
    headers = {"Host": host, "Accept": "application/json", "User-Agent": "splitbrain look"}
    try:
        status, body = send_request(address, path, timeout_s, headers=headers, max_bytes=MAX_DOCUMENT_BYTES + 1)
    except OSError:
        return 0, b""
    return status, body if len(body) <= MAX_DOCUMENT_BYTES else b""


def format_application(application: ApplicationReport) -> Iterator[str]:
    """Yield the lines that show the application's services and links."""
    members = [each for each in application.services if each.name in application.members]
    names = {each.name: each.name + (f" ×{len(each.containers)}" if len(each.containers) > 1 else "") for each in members}
    yield "Application"
    for service in members:
        yield f"{names[service.name]:{max(map(len, names.values()))}}  {_describe_service(service, application.entry)}"
    if application.links:
        yield "what talks to what (observed: an open or recent connection; inferred: a setting names the host; there may be more):"
    width = max((len(link.source + link.to) for link in application.links), default=0) + len(" -> ")
    for link in application.links:
        yield f"  {f'{link.source} -> {link.to}':{width}}  {'observed' if link.observed else 'inferred from ' + ', '.join(link.named_in)}"


def _describe_service(service: Service, entry: str) -> str:
    kind = {"http": "HTTP service", "server": "server, no answer to plain HTTP"}.get(service.kind, service.kind)
    parts = [f"{kind} ({service.runs})"]
    if ports := service.http or service.ports:
        parts.append(f"port {', '.join(map(str, ports))}")
    if service.openapi:
        parts.append(f"OpenAPI document at /{service.openapi.partition('/')[2]}")
    return ", ".join(parts) + ("; probably the entry point" if entry.partition(":")[0] == service.name else "")
