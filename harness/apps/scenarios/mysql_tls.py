"""Lets the clients of MySQL and MariaDB go without TLS for the run, or names the setting that forbids it.

These servers offer TLS by default, and most clients take it. The relay then cannot read their statements, and races are placed blindly.
So it removes the offer from the server's greeting (nemeses/intercept/mysql_tls.py), unless the server, the account or the client needs TLS.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from splitbrain.harness.apps.scenarios import queries
from splitbrain.harness.apps.scenarios.application import Application
from splitbrain.harness.apps.scenarios.observer import call_in_thread
from splitbrain.harness.apps.scenarios.queries import Server
from splitbrain.harness.apps.scenarios.stores.discovery import locate_server, name_target
from splitbrain.harness.apps.scenarios.stores.mysql_logins import list_application_logins, use_login
from splitbrain.harness.apps.scenarios.stores.mysql_table import fetch
from splitbrain.harness.clusters.survey.detection import detect_systems
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.protocols.cluster import Say

TLS_CAPABILITY = 1 << 11
ACCOUNT_NEEDS_TLS = re.compile(r"\bREQUIRE (SSL|X509|CIPHER|ISSUER|SUBJECT)\b")
CONNECTION_STRING = re.compile(r"(?:jdbc:)?(?:mysql2?|mariadb)(?:\+\w+)?://|[^@]*@tcp\(", re.IGNORECASE)
TLS_PARAMETER = re.compile(r"[?&;]((?:ssl|tls|requireSSL)(?:[-_]?(?:mode|ca|cert))?)=([^&;]*)", re.IGNORECASE)
TLS_VARIABLE = re.compile(r"(?:\w*_)?(?:DB|DATABASE|MYSQL|MARIADB)_(?:\w*_)?(?:SSL|TLS)(?:_?(?:MODE|CA|CERT))?", re.IGNORECASE)
NOT_REQUIRED = ("", "0", "no", "off", "false", "disable", "disabled", "prefer", "preferred", "null", "none")
CONSEQUENCE = "so its statements cannot be read, and races are placed blindly"


class Offer(NamedTuple):
    """A server that offers TLS. `obstacle` says why none of its clients can go without it, and what to change; otherwise it is ""."""

    service: str
    obstacle: str


async def withhold_tls(application: Application, say: Say) -> None:
    """Have the relay remove the offer of TLS where that is possible, and say what it has done and what it cannot do."""
    routes: list[tuple[str, str]] = []
    offers = await call_in_thread(_list_offers, application)
    clients = {name: application.get_service(name) for name in application.containers}
    clients = {name: service for name, service in clients.items() if service not in {offer.service for offer in offers}}
    for server, obstacle in offers:
        if obstacle:
            application.add_limit(obstacle)
            continue
        settings = {service: find_client_setting(application.containers[name].env) for name, service in clients.items()}
        for client, setting in settings.items():
            if setting:
                application.add_limit(f"{client} requires TLS to {server} ({setting}), {CONSEQUENCE}; switch that off for the test")
            else:
                routes.append((client, server))
        if not all(settings.values()):
            note = f"during the run, {server} does not offer TLS inside the project, so that its statements can be read"
            application.notes.append(note)
            say(note)
    if routes:
        await application.call("withhold_tls", routes=routes)
        application.withholds_tls = True


async def note_needed_tls(application: Application) -> None:
    """Add a note for each client whose login failed without TLS, and which has therefore got it back."""
    with contextlib.suppress(SplitbrainError):  # the relay may have ended
        if application.withholds_tls:
            for client, server in (await application.call("needed_tls"))["routes"]:
                note = f"{client} could not log in to {server} without TLS, and got it back; see its connection settings and its account"
                if note not in application.notes:
                    application.notes.append(note)


def find_client_setting(env: Mapping[str, str]) -> str:
    """Return the variable, or the parameter in one, with which a client asks for TLS; or "" if there is none."""
    for variable, value in env.items():
        if TLS_VARIABLE.fullmatch(variable) and value.lower() not in NOT_REQUIRED:
            return variable
        if CONNECTION_STRING.match(value):
            for parameter, choice in TLS_PARAMETER.findall(value):
                if choice.lower() not in NOT_REQUIRED:
                    return f"{parameter} in {variable}"
    return ""


def _list_offers(application: Application) -> list[Offer]:
    """Return the servers that offer TLS. One that does not answer is left as it is; opening its store explains that."""
    offers: dict[str, Offer] = {}
    for system in detect_systems(application.containers):
        if name_target(system) == "mariadb":
            for name, instance in system.instances.items():
                with contextlib.suppress(OSError, queries.import_driver("mariadb").Error):
                    if instance.serves and (offer := _read_offer(application, name, locate_server(application, system, name))):
                        offers[offer.service] = offer
    return list(offers.values())


def _read_offer(application: Application, name: str, server: Server) -> Offer | None:
    service = server.service
    with contextlib.closing(queries.connect_mysql(server, "", queries.TIMEOUT_S)) as connection:
        if not connection.server_capabilities & TLS_CAPABILITY:
            return None
        settings = fetch(connection, "SHOW GLOBAL VARIABLES LIKE 'require_secure_transport'")
    if any(value == "ON" for _, value in settings):
        return Offer(service, f"{service} requires TLS, {CONSEQUENCE}; start it with --require-secure-transport=OFF")
    for user, requirement in _list_strict_accounts(application, name, server):
        problem = f"the account {user} in {service} has REQUIRE {requirement}"
        return Offer(service, f"{problem}, {CONSEQUENCE}; change that with ALTER USER and REQUIRE NONE")
    return Offer(service, "")


def _list_strict_accounts(application: Application, name: str, server: Server) -> Iterator[tuple[str, str]]:
    """Yield the application's accounts that need TLS, with what they require.

    Logging in also fills the cache of caching_sha2_password. Without that, many clients refuse to log in unencrypted.
    """
    for login in list_application_logins(application, name):
        with contextlib.suppress(queries.import_driver("mariadb").Error):  # it may be another server's login
            with contextlib.closing(queries.connect_mysql(use_login(server, login), "", queries.TIMEOUT_S)) as connection:
                connection.use_unicode = False  # MySQL's password hashes are binary
                definition = fetch(connection, "SHOW CREATE USER CURRENT_USER()")[0][0].decode(errors="replace")
            if match := ACCOUNT_NEEDS_TLS.search(definition):
                yield login.user, match[1]
