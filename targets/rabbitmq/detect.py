"""Detects RabbitMQ in a container from its process, with its ports and logins.

Users, passwords and virtual hosts come from the environment variables that the common images use, from rabbitmq.conf, and from the
definitions that it imports.
"""

from __future__ import annotations

import json
from collections.abc import Mapping

from splitbrain.harness.clusters.attached.facts import is_bitnami
from splitbrain.harness.core.protocols.containers import Container, Instance, LoginRank, OfferedLogin
from splitbrain.targets.database import first_env
from splitbrain.targets.logins import list_loose_passwords, offer_logins
from splitbrain.targets.rabbitmq.config import is_rabbitmq_node, read_rabbitmq_config
from splitbrain.targets.rabbitmq.topology import MANAGEMENT_PORT, PORT

DEFAULT_USER = "guest"
TLS_PORT = 5671
PORT_VARS = ("RABBITMQ_NODE_PORT", "RABBITMQ_NODE_PORT_NUMBER")
USER_VARS = ("RABBITMQ_DEFAULT_USER", "RABBITMQ_USERNAME")
PASSWORD_VARS = ("RABBITMQ_DEFAULT_PASS", "RABBITMQ_PASSWORD")
VHOST_VARS = ("RABBITMQ_DEFAULT_VHOST", "RABBITMQ_VHOST")
BITNAMI_DEFAULTS = {"user": "user", "password": "bitnami", "vhost": ""}  # from its rabbitmq-env.sh


def detect_rabbitmq(container: Container) -> Instance | None:
    """Return the RabbitMQ node that runs in the container, or None."""
    if not any(map(is_rabbitmq_node, container.processes)):
        return None
    configured_port = first_env(container.env, PORT_VARS)
    port = int(configured_port) if configured_port.isdigit() else PORT
    tls_only = port not in container.ports and TLS_PORT in container.ports
    ports = {"client": TLS_PORT if tls_only else port, **({"management": MANAGEMENT_PORT} if MANAGEMENT_PORT in container.ports else {})}
    node = Instance("RabbitMQ", ports=ports, options={"tls": True} if tls_only else {}, keeps_connections=True)
    return offer_logins(node, _list_logins(container), DEFAULT_USER)


def _list_logins(container: Container) -> list[OfferedLogin]:
    settings, definitions = read_rabbitmq_config(container, container.files.get)
    in_file = {option: settings.get(f"default_{name}", "") for option, name in (("user", "user"), ("password", "pass"), ("vhost", "vhost"))}
    in_variables = _read_login_variables(container.env)
    combined = {option: in_variables[option] or in_file[option] for option in in_file}  # each variable overrides its own setting
    if is_bitnami(container.env):
        combined = {option: value or BITNAMI_DEFAULTS[option] for option, value in combined.items()}
    logins = [OfferedLogin(options) for options in (combined, in_file) if options["user"] or options["password"]]
    logins += _list_defined_users(definitions)
    logins += [OfferedLogin({**combined, "password": password}, LoginRank.LAST_RESORT) for password in list_loose_passwords(container)]
    if not in_variables["user"] and not in_variables["password"]:  # a volume that is older than the file still has the default user
        logins.append(OfferedLogin(in_variables, LoginRank.POSSIBLE))
    return logins


def _read_login_variables(env: Mapping[str, str]) -> dict[str, str]:
    names = {"user": USER_VARS, "password": PASSWORD_VARS, "vhost": VHOST_VARS}
    if is_bitnami(env):  # it prefers its own names, which come last
        return {option: first_env(env, variables[::-1]) for option, variables in names.items()}
    return {option: first_env(env, variables) for option, variables in names.items()}


def _list_defined_users(text: str) -> list[OfferedLogin]:
    """Return a login for each virtual host of each user in these definitions, unless it has only a password's hash there."""
    try:
        definitions = json.loads(text)
        passwords = {user["name"]: user["password"] for user in definitions["users"] if "password" in user}
        permitted = [(each["user"], each["vhost"]) for each in definitions["permissions"] if each["user"] in passwords]
    except (ValueError, LookupError, TypeError, RecursionError):
        return []
    return [
        OfferedLogin({"user": str(user), "password": str(passwords[user]), "vhost": str(vhost)}, LoginRank.POSSIBLE)
        for user, vhost in permitted
    ]
