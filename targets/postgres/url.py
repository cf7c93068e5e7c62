"""Reads a PostgreSQL URL as libpq does: what the URL omits comes from the PG* variables, the service file and ~/.pgpass.

libpq cannot be left to find the password itself, because it looks it up by port, and clients connect to the port of a relay.
"""

from __future__ import annotations

import os
import re
import stat
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.url_dialects import JDBC
from splitbrain.harness.core.settings.urls import SERVER_NAME, Server, Url, parse_host
from splitbrain.targets.postgres import url_parameters
from splitbrain.targets.postgres.connection import PORT, load_library

# Parameters that go to libpq as they are.
PASSED_ON = (
    *("sslmode", "sslrootcert", "sslcert", "sslkey", "sslcrl", "sslsni", "sslnegotiation", "ssl_min_protocol_version"),
    *("channel_binding", "require_auth", "gssencmode", "krbsrvname", "options"),
)
# These too, but only if the URL has them: an older libpq does not know all of them, and it reads the environment by itself.
PASSED_ON_IF_GIVEN = ("service", "sslcrldir", "sslcertmode", "sslcompression", "ssl_max_protocol_version", "gsslib", "gssdelegation")
OWN = ("host", "hostaddr", "port", "user", "password", "dbname", "passfile", "sslpassword", *PASSED_ON, *PASSED_ON_IF_GIVEN)
# They tune a driver, or choose among the servers, of which a run finds the primary itself.
REPLACED = (
    *("target_session_attrs", "targetServerType", "load_balance_hosts", "loadBalanceHosts", "hostRecheckSeconds", "async_fallback"),
    *("stringtype", "binaryTransfer", "assumeMinServerVersion", "preferQueryMode", "default_query_exec_mode", "reaping_frequency"),
    *("serverVersion", "advisory_locks", "min_messages", "uselibpqcompat", "disable_server_side_cursors", "supa"),
)
SOCKET_FOLDERS = ("/var/run/postgresql", "/run/postgresql", "/tmp")  # the defaults of common builds
SSL_MODES = ("disable", "allow", "prefer", "require", "verify-ca", "verify-full")
PGPASS_LINE = re.compile(r"((?:\\.|[^:\\])*):" * 4 + r"((?:\\.|[^:])*)")  # host:port:database:user:password; a backslash escapes


def read_postgres_url(url: Url, options: Mapping[str, Any]) -> list[Server]:
    """Return the URL's servers. Raise UsageError for an unsupported parameter or an unknown service."""
    given, unapplied = url.select_parameters(OWN, REPLACED, url_parameters.PARAMETERS)
    unapplied += url_parameters.translate(url, given)
    parts = {"user": url.user, "password": url.password, "dbname": url.path}
    defaults = _read_defaults(given.get("service", ""))
    # No default may send a run to another server or database than the URL means. JDBC's driver does not read the PG* variables.
    ignored = ("host", "hostaddr", "port", "dbname") if url.driver == JDBC and "service" not in given else ()
    for name in (*ignored, *(["hostaddr"] if "host" in given or any(host for host, _ in url.hosts) else [])):
        defaults.pop(name, None)
    settings = {**defaults, **{name: value for name, value in parts.items() if value}, **given}
    if settings.get("sslrootcert") == "system" and "sslmode" not in given:  # as in libpq
        settings["sslmode"] = "verify-full"
    if settings.get("sslmode", "prefer") not in SSL_MODES:
        raise UsageError(f"sslmode={settings['sslmode']} is not a valid choice", way_out=f"use one of {'|'.join(SSL_MODES)}")
    user = options["user"] or settings.get("user", "")
    database = options["database"] or settings.get("dbname") or user
    common = {"user": user, "database": database, "key_password": settings.get("sslpassword", "")}
    libpq = {name: settings[name] for name in PASSED_ON if name in settings} | {n: given[n] for n in PASSED_ON_IF_GIVEN if n in given}
    passfile = Path(settings.get("passfile") or os.path.expanduser("~/.pgpass"))
    servers = []
    for host, address, port in _list_addresses(url, given, settings):
        known_as = "localhost" if host in SOCKET_FOLDERS else host
        password = settings.get("password") or find_password(passfile, (known_as, str(port), database, user))
        if address.startswith(("/", "@")):  # libpq encrypts nothing on a Unix socket, and the server would refuse it
            own = {**common, "password": password, "libpq": {**libpq, "sslmode": "disable", "gssencmode": "disable"}}
            servers.append(Server("localhost", port, own, os.path.join(address, f".s.PGSQL.{port}"), unapplied))
        else:
            servers.append(Server(address, port, {**common, "password": password, "libpq": libpq, SERVER_NAME: host}, "", unapplied))
    return servers


def _read_defaults(service: str) -> dict[str, str]:
    """Return what libpq takes from the environment and from this service, or else from the one that PGSERVICE names."""

    def read(name: str | None) -> dict[str, str]:
        old = os.environ.pop("PGSERVICE", None)
        os.environ.update({"PGSERVICE": name} if name else {})
        try:
            found = load_library().pq.Conninfo.get_defaults()
        finally:
            os.environ.pop("PGSERVICE", None)
            os.environ.update({"PGSERVICE": old} if old is not None else {})
        return {each.keyword.decode(): os.fsdecode(each.val) for each in found if each.val and each.keyword != b"service"}

    service = service or os.environ.get("PGSERVICE", "")
    defaults = read(service)
    if service and defaults == read(None) and not _is_defined(service):  # libpq's defaults pass over an unknown service
        raise UsageError(f"the service {service!r} is not defined", way_out="define it in ~/.pg_service.conf, or set PGSERVICEFILE")
    if defaults.get("hostaddr") == os.environ.get("PGHOSTADDR"):  # it would send a run to another server than the URL names
        defaults.pop("hostaddr", None)
    return defaults


def _is_defined(service: str) -> bool:
    """Return whether the user's service file has this section, which then repeats only the defaults."""
    try:
        return f"[{service}]" in Path(os.environ.get("PGSERVICEFILE") or os.path.expanduser("~/.pg_service.conf")).read_text(
            errors="replace"
        )
    except OSError:
        return False


def _list_addresses(url: Url, given: Mapping[str, str], settings: Mapping[str, str]) -> list[tuple[str, str, int]]:
    """Return each host's name, its address or socket folder, and its port.

    The parameters override the URL's own hosts and ports, which override the environment.
    """
    hosts, ports = [host for host, _ in url.hosts], [port for _, port in url.hosts]
    if "port" in given or not any(ports):
        ports = [parse_host(f":{port}")[1] for port in settings.get("port", "").split(",")]
    if "host" in given or not any(hosts):
        hosts = settings.get("host", "").split(",")
        if any(re.fullmatch(r"[^:]+:\d+", host) for host in hosts):  # SQLAlchemy's ?host=a:5432&host=b:5433
            split = [re.fullmatch(r"(.*?)(:\d+)?", host, re.DOTALL) or ("", "", "") for host in hosts]
            hosts, ports = [each[1] for each in split], [parse_host(each[2] or "")[1] or ports[0] for each in split]
    addresses = settings["hostaddr"].split(",") if settings.get("hostaddr") else hosts
    hosts = hosts if any(hosts) else addresses
    if len(ports) not in (1, len(hosts)) or len(addresses) != len(hosts):
        raise UsageError("the numbers of hosts, addresses and ports differ", way_out="write each server as HOST:PORT in the URL")
    found = []
    for at, (host, address) in enumerate(zip(hosts, addresses, strict=True)):
        port = ports[at % len(ports)] or PORT
        address = address or host or ("localhost" if url.driver == JDBC else _find_socket_folder(port))
        found.append((host or address, address, port))
    return found


def _find_socket_folder(port: int) -> str:
    """Return the usual folder that has the socket for this port. Which one `psql` uses depends on how it was built."""
    return next((folder for folder in SOCKET_FOLDERS if os.path.exists(f"{folder}/.s.PGSQL.{port}")), SOCKET_FOLDERS[0])


def find_password(passfile: Path, wanted: Sequence[str]) -> str:
    """Return the password of the first line that matches (host, port, database, user), or "". A file that others can read is ignored."""
    try:
        mode = passfile.stat().st_mode
        lines = passfile.read_text(errors="replace").splitlines() if stat.S_ISREG(mode) else []
    except OSError:
        return ""
    if mode & (stat.S_IRWXG | stat.S_IRWXO):
        if lines:
            print(f"warning: {passfile} is ignored because others can read it: chmod 600 it", file=sys.stderr)
        return ""
    for match in filter(None, map(PGPASS_LINE.match, lines)):
        *patterns, password = match.groups()
        if all(pattern == "*" or _unescape(pattern) == value for pattern, value in zip(patterns, wanted, strict=True)):
            return _unescape(password)
    return ""


def _unescape(field: str) -> str:
    return re.sub(r"\\(.)", r"\1", field)
