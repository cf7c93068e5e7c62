"""Finds a login for MySQL or MariaDB. Root's password may be random or have been changed, and then the application's own login is used."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator, Mapping
from typing import NamedTuple
from urllib.parse import unquote

from splitbrain.harness.apps.scenarios import queries
from splitbrain.harness.apps.scenarios.application import Application
from splitbrain.harness.apps.scenarios.queries import Server

# As in mysql+pymysql://app:secret@db:3306/shop, and in Go's app:secret@tcp(db:3306)/shop.
URL_LOGIN = re.compile(r"(?:jdbc:)?(?:mysql2?|mariadb)(?:\+\w+)?://(?P<user>[^:/@]+)(?::(?P<password>.*))?@(?P<host>[\w.-]+)", re.I)
DSN_LOGIN = re.compile(r"(?P<user>[^:/@]+)(?::(?P<password>.*))?@tcp\((?P<host>[\w.-]+)")
USER_VARIABLE = re.compile(r"((?:\w*_)?(?:DB|DATABASE|MYSQL|MARIADB)_*)USER(?:NAME)?", re.IGNORECASE)
HOST_VARIABLE = re.compile(r"(?:\w*_)?(?:DB|DATABASE|MYSQL|MARIADB)(?:_*(?:HOST|HOSTNAME|SERVER))?", re.IGNORECASE)
PASSWORD_SUFFIXES = ("PASSWORD", "PASSWD", "PASS")


class Login(NamedTuple):
    """An account's name and password."""

    user: str
    password: str


def choose_login(application: Application, name: str, server: Server) -> Server:
    """Return the server with the first login that it accepts: the detected one, or else one of the application. This blocks.

    If it accepts none or does not answer, the detected one stays, so that the caller's own attempt explains the problem.
    """
    if name not in application.mysql_logins:
        detected = Login(server.options.get("user") or "root", server.options.get("password", ""))
        others = [login for login in list_application_logins(application, name) if login != detected]
        if not others:
            application.mysql_logins[name] = detected
            return server
        try:
            accepted = (login for login in (detected, *others) if _is_accepted(use_login(server, login)))
            application.mysql_logins[name] = next(accepted, detected)
        except OSError:
            return server
    return use_login(server, Login(*application.mysql_logins[name]))


def use_login(server: Server, login: Login) -> Server:
    """Return the server with another login."""
    return server._replace(options={**server.options, "user": login.user, "password": login.password})


def list_application_logins(application: Application, name: str) -> list[Login]:
    """Return the logins for the server in a container that its own variables name, and those of the containers that point to it."""
    logins = list(_read_variables(application.containers[name].env))
    hosts = {name.lower(), application.get_service(name).lower()}
    for other, container in application.containers.items():
        if other == name:
            continue
        logins += _read_urls(container.env, hosts)
        named_hosts = (value for variable, value in container.env.items() if HOST_VARIABLE.fullmatch(variable))
        if any(host.lower().partition(":")[0] in hosts for host in named_hosts):
            logins += _read_variables(container.env)
    return list(dict.fromkeys(logins))


def _read_variables(env: Mapping[str, str]) -> Iterator[Login]:
    """Yield the logins in pairs of variables, such as DB_USER and DB_PASSWORD."""
    by_upper_name = {variable.upper(): value for variable, value in env.items()}
    for variable, user in by_upper_name.items():
        if user and (match := USER_VARIABLE.fullmatch(variable)):
            passwords = (by_upper_name[match[1] + suffix] for suffix in PASSWORD_SUFFIXES if match[1] + suffix in by_upper_name)
            yield Login(user, next(passwords, ""))


def _read_urls(env: Mapping[str, str], hosts: set[str]) -> Iterator[Login]:
    for value in env.values():
        if (match := URL_LOGIN.match(value)) and match["host"].lower() in hosts:
            yield Login(unquote(match["user"]), unquote(match["password"] or ""))
        elif (match := DSN_LOGIN.match(value)) and match["host"].lower() in hosts:
            yield Login(match["user"], match["password"] or "")


def _is_accepted(server: Server) -> bool:
    """Return whether a login works. Raise OSError if the server is unavailable."""
    pymysql = queries.import_driver("mariadb")
    try:
        with contextlib.closing(queries.connect_mysql(server, "", queries.TIMEOUT_S)):
            return True
    except pymysql.Error as error:
        code, message = queries.describe_mysql_error(error)
        if code in queries.MYSQL_UNAVAILABLE:
            raise ConnectionError(message) from error
        return False
