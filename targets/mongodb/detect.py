"""Detects MongoDB in a container from its process, with its port, login and TLS mode.

The login comes from the variables of the official image (MONGO_INITDB_*), of MongoDB's own images (MONGODB_INITDB_*) or of Bitnami's. A
variable that ends in _FILE has been read already. Whether the server is in a replica set is visible only if it has no configuration file.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from splitbrain.harness.core.protocols.containers import Container, Instance, LoginRank, OfferedLogin, find_option_value
from splitbrain.targets.logins import NO_LOGIN, offer_logins
from splitbrain.targets.mongodb.connection import PORT
from splitbrain.targets.mongodb.topology import CONFIG_ROLE, ROUTER_ROLE

CONFIG_SERVER_SETTING = re.compile(r"^[^#\n]*clusterRole\W+configsvr", re.MULTILINE)
ACCOUNT_FIELDS = ("USERNAME", "PASSWORD", "DATABASE")
ROOT_LOGINS = (  # the variable with the user, its default, and the variable with the password
    ("MONGO_INITDB_ROOT_USERNAME", "", "MONGO_INITDB_ROOT_PASSWORD"),
    ("MONGODB_INITDB_ROOT_USERNAME", "", "MONGODB_INITDB_ROOT_PASSWORD"),
    ("MONGODB_ROOT_USER", "root", "MONGODB_ROOT_PASSWORD"),
    ("MONGODB_INITIAL_PRIMARY_ROOT_USER", "root", "MONGODB_INITIAL_PRIMARY_ROOT_PASSWORD"),
    ("MONGODB_PRIMARY_ROOT_USER", "root", "MONGODB_PRIMARY_ROOT_PASSWORD"),
)


def detect_mongodb(container: Container) -> Instance | None:
    """Return the MongoDB server that runs in the container, or None."""
    argv = container.process("mongod", "mongos")
    if argv is None:
        return None
    named_ports = (find_option_value(argv, "--port"), container.env.get("MONGODB_PORT_NUMBER", ""))
    port = next((int(text) for text in named_ports if text.isdigit()), PORT if PORT in container.ports else (*container.ports, PORT)[0])
    options: dict[str, object] = {}
    if find_option_value(argv, "--tlsMode", "--sslMode") in ("requireTLS", "requireSSL"):
        options["tls"] = True
    if container.process("mongod") and not find_option_value(argv, "--replSet", "--config", "-f"):
        options["topology"] = "standalone"
    role = _find_role(container, argv)
    return offer_logins(Instance("MongoDB", role, serves=not role, ports={"client": port}, options=options), _list_logins(container.env))


def _find_role(container: Container, argv: tuple[str, ...]) -> str:
    """Return the role of a server that holds none of the run's data, or "" for any other."""
    if argv == container.process("mongos"):
        return ROUTER_ROLE
    if "--configsvr" in argv or container.env.get("MONGODB_SHARDING_MODE") == "configsvr":
        return CONFIG_ROLE
    if any(CONFIG_SERVER_SETTING.search(text) for text in container.files.values()):
        return CONFIG_ROLE
    return "arbiter" if container.env.get("MONGODB_REPLICA_SET_MODE") == "arbiter" else ""


def _list_logins(env: Mapping[str, str]) -> list[OfferedLogin]:
    """Return the logins of the root user, and those of Bitnami's application users, each of which may use one database."""
    logins = []
    for user_variable, default_user, password_variable in ROOT_LOGINS:
        if (user := env.get(user_variable) or default_user) and env.get(password_variable):
            logins.append(OfferedLogin({"user": user, "password": env[password_variable]}))
    single = [env.get(f"MONGODB_{name}", "") for name in ACCOUNT_FIELDS]
    extra = [_split_fields(env.get(f"MONGODB_EXTRA_{name}S", "")) for name in ACCOUNT_FIELDS]
    for user, password, database in (single, *zip(*extra, strict=False)):
        if user and password and database:
            options = {"user": user, "password": password, "database": database, "auth_database": database}
            logins.append(OfferedLogin(options, LoginRank.POSSIBLE))
    return [*logins, NO_LOGIN]  # a command that bypasses the entry point creates no user


def _split_fields(text: str) -> list[str]:
    """Split a list as Bitnami's libmongodb.sh does: at commas if it has any, and otherwise at semicolons."""
    return text.split("," if "," in text else ";")
