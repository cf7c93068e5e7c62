"""Says what cannot be tested before the user's tests run, so that nobody waits for a recording only to learn that."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from splitbrain.harness.apps.scenarios import queries
from splitbrain.harness.apps.scenarios.application import Application
from splitbrain.harness.apps.scenarios.stores.discovery import BROKERS, OTHER_SERVERS, Opened, list_programs, locate_server
from splitbrain.harness.clusters.survey.detection import detect_systems

HEADING = "This cannot be tested, or only in part:"


def describe_limits(application: Application, opened: Opened) -> list[str]:
    """Return the lines that the user reads before agreeing; none if nothing is known to be in the way. This blocks."""
    clauses = [*application.limits, *_list_unobserved(opened), *_list_server_limits(application), *_list_uncrashable(application)]
    return [HEADING, *(f"  {clause}" for clause in dict.fromkeys(clauses))] if clauses else []


def list_brokers(application: Application) -> list[str]:
    """Return the services that run a broker or an object store, whose content is never restored."""
    brokers = {name for name, container in application.containers.items() if list_programs(container).intersection(OTHER_SERVERS)}
    for system in detect_systems(application.containers):
        if system.target in BROKERS:
            brokers.update(name for name, instance in system.instances.items() if instance.serves)
    return sorted(set(map(application.get_service, brokers)))


def _list_unobserved(opened: Opened) -> Iterator[str]:
    for unseen in opened.unseen.values():
        yield f"{unseen.reason}, so requests that write only there are not tested"
    if not opened.stores:
        yield "no database of the project is observed, so only requests that send mail or calls are tested"


def _list_server_limits(application: Application) -> Iterator[str]:
    for system in detect_systems(application.containers):
        if system.target == "postgres":
            for name in system.instances:
                with contextlib.suppress(OSError, queries.import_driver("postgres").Error):  # opening its store has explained that
                    yield from _explain_postgres_tls(application, locate_server(application, system, name))
    for service in list_brokers(application):
        yield f"what {service} holds is not restored between trials, so a late retry can disturb a later trial"


def _explain_postgres_tls(application: Application, server: queries.Server) -> Iterator[str]:
    """Yield a clause if a server offers TLS. Most clients then take it, and one that is not connected now may be among them."""
    with contextlib.closing(queries.connect_postgres(server, server.options.get("database", ""))) as connection:
        if connection.execute("SHOW ssl").fetchone()[0] != "on":
            return
    settings = (f"{name}={value}".lower() for container in application.containers.values() for name, value in container.env.items())
    if not any("sslmode=disable" in setting for setting in settings):
        problem = f"{server.service} offers TLS; the statements of a client that takes it cannot be read, and races are placed blindly"
        yield f"{problem}; start it with -c ssl=off, or connect with sslmode=disable"


def _list_uncrashable(application: Application) -> Iterator[str]:
    servers = {application.get_service(name) for system in detect_systems(application.containers) for name in system.instances}
    for service in application.count_services():
        if service not in (*servers, *application.list_proxies()) and (why := application.explain_no_crash(service)):
            yield f"{service} is not crashed: {why}"
