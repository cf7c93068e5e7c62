"""Reads a MySQL or MariaDB URL. What it omits comes from where the `mysql` client takes it: option files, then the environment."""

from __future__ import annotations

import getpass
import os
import re
import stat
from collections.abc import Iterator, Mapping
from pathlib import Path

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.urls import Server, Url, parse_host
from splitbrain.targets.mariadb.connection import PORT
from splitbrain.targets.mariadb.url_parameters import read_parameters

OPTION_FILES = ("/etc/my.cnf", "/etc/mysql/my.cnf", "~/.my.cnf")  # later ones override earlier ones
GROUPS = ("client", "mysql", "client-mariadb", "mariadb-client")
VARIABLES = {"password": "MYSQL_PWD", "host": "MYSQL_HOST", "port": "MYSQL_TCP_PORT"}
VERIFY_BY_MODE = {"DISABLED": "", "PREFERRED": "", "REQUIRED": "", "VERIFY_CA": "ca", "VERIFY_IDENTITY": "full"}
OPTION_LINE = re.compile(r"""(?:loose-)?([\w-]+)\s*(?:=\s*(?:"(.*)"|'(.*)'|([^#]*?)))?\s*(?:#.*)?""")
ESCAPES = {"b": "\b", "t": "\t", "n": "\n", "r": "\r", "s": " ", "\\": "\\", '"': '"', "'": "'"}


def read_mysql_url(url: Url) -> list[Server]:
    """Return the URL's servers. Raise UsageError for an unsupported parameter."""
    settings = {name: os.environ.get(variable, "") for name, variable in VARIABLES.items()}
    for file in OPTION_FILES:
        settings.update(read_option_file(Path(os.path.expanduser(file))))
    given, unapplied = read_parameters(url, _get_tls_mode(settings))
    parts = {"user": url.user, "password": url.password, "database": url.path}
    settings |= {name: value for name, value in parts.items() if value} | given
    mode = _get_tls_mode(settings)
    if mode not in VERIFY_BY_MODE:
        raise UsageError(f"ssl-mode={mode} is not a valid choice", way_out=f"use one of {'|'.join(VERIFY_BY_MODE)}")
    options = {
        **{name: settings.get(name, "") for name in ("password", "database")},
        **{name: settings.get(f"ssl-{name}", "") for name in ("ca", "cert", "key") if mode != "DISABLED"},
        "user": settings.get("user") or getpass.getuser(),
        "tls": mode not in ("DISABLED", "PREFERRED"),
        "prefer_tls": mode == "PREFERRED",
        "verify": VERIFY_BY_MODE[mode],
    }
    options |= {"isolation": given["isolation"]} if "isolation" in given else {}
    usual_port = parse_host(f":{settings['port']}")[1] or PORT
    addresses = [(host or settings["host"] or "localhost", port or usual_port) for host, port in url.hosts]
    if socket := given.get("socket", "").strip("()") or (addresses[0][0] if addresses[0][0].startswith("/") else ""):
        if len(addresses) > 1:
            raise UsageError("the URL has a socket and several hosts", way_out="give each server a URL of its own")
        return [Server("localhost", addresses[0][1], options, os.path.abspath(socket), unapplied)]
    return [Server(host, port, options, "", unapplied) for host, port in addresses]


def _get_tls_mode(settings: Mapping[str, str]) -> str:
    verifies = settings.get("ssl-verify-server-cert", "0").lower() in ("1", "on", "true")  # MariaDB's form of VERIFY_IDENTITY
    return settings.get("ssl-mode", "VERIFY_IDENTITY" if verifies else "PREFERRED").upper()


def read_option_file(path: Path) -> Iterator[tuple[str, str]]:
    """Yield the (name, value) pairs of a file's client groups. As in `mysql`, a file that everybody can write is ignored."""
    try:
        lines = [] if path.stat().st_mode & stat.S_IWOTH else path.read_text(errors="replace").splitlines()
    except OSError:
        return
    group = ""
    for line in map(str.strip, lines):
        if line.startswith("["):
            group = line[1:].partition("]")[0].strip().lower()
        elif group in GROUPS and (match := OPTION_LINE.fullmatch(line)):
            name, value = match[1].replace("_", "-"), next((each for each in match.groups()[1:] if each is not None), None)
            if value is not None or name != "password":  # without a value it would ask for the password; other options are switched on
                yield name, "1" if value is None else re.sub(r"\\(.)", lambda escape: ESCAPES.get(escape[1], escape[0]), value)
