"""Detects PostgreSQL in a container from its process, with its port and logins.

An image can have any name, but the program's name is fixed, and the common images take user, password and database from environment
variables. A server's child processes set their title to `postgres: activity`, so only the parent matches, and it has the options.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from splitbrain.harness.clusters.attached.facts import is_bitnami
from splitbrain.harness.core.protocols.containers import Container, Instance, LoginRank, OfferedLogin
from splitbrain.targets.database import first_env
from splitbrain.targets.logins import list_loose_passwords, offer_logins
from splitbrain.targets.postgres import auto_failover, patroni, repmgr
from splitbrain.targets.postgres.standing_risks import read_orphan_setting
from splitbrain.targets.sql.failover import find_failover_manager

PROGRAMS = ("postgres", "postmaster")
FAILOVER_MANAGERS = ("patroni", "repmgrd", "pg_autoctl", "stolon-keeper", "pg-coordinator")  # programs that promote a standby by themselves
OPERATOR_PATHS = {  # a program or mounted file in the pods of an operator that does so -> the operator
    "/controller/manager": "CloudNativePG",
    "/docker-entrypoint-initdb.d/primary_create_replication_role.sh": "Kubegres",
}
PATRONI_BACKENDS = ("etcd", "zookeeper", "consul")  # targets in which Patroni may keep its leader key
USER_VARS = ("POSTGRES_USER", "POSTGRESQL_USERNAME", "POSTGRESQL_USER")
PASSWORD_VARS = ("POSTGRES_PASSWORD", "POSTGRESQL_PASSWORD")
# Bitnami's and Red Hat's images have these for the user postgres, beside an application's login.
SUPERUSER_PASSWORD_VARS = ("POSTGRESQL_POSTGRES_PASSWORD", "POSTGRES_POSTGRES_PASSWORD", "POSTGRESQL_ADMIN_PASSWORD")
DEFAULT_USER = "postgres"
DATABASE_VARS = ("POSTGRES_DB", "POSTGRESQL_DATABASE", "PGDATABASE")
# Bitnami's postgresql-env.sh takes more names, and prefers its own.
BITNAMI_USER_VARS = ("POSTGRESQL_USERNAME", "POSTGRES_USERNAME", "POSTGRES_USER", "POSTGRESQL_USER")
BITNAMI_PASSWORD_VARS = ("POSTGRESQL_PASSWORD", "POSTGRES_PASSWORD")
BITNAMI_DATABASE_VARS = ("POSTGRESQL_DATABASE", "POSTGRES_DATABASE", "POSTGRES_DB", "PGDATABASE")


def detect_postgres(container: Container) -> Instance | None:
    """Return the PostgreSQL server that runs in the container, or None. Its role names the failover manager, if it has one."""
    argv = container.process(*PROGRAMS)
    if argv is None:  # pg_auto_failover stops the server while it copies or rewinds the data
        argv = container.process("pg_autoctl:")
    if argv is None and container.command[:3] == ("/controller/manager", "instance", "run"):  # a pod whose processes are not visible
        argv = container.command
    if argv is None:
        return None
    flags = dict(parse_settings([*container.words(), *argv]))
    default_port = 5432 if 5432 in container.ports else (*container.ports, 5432)[0]
    port = next((text for text in (flags.get("port", ""), container.env.get("PGPORT", "")) if text.isdigit()), default_port)
    options = {"database": first_env(container.env, BITNAMI_DATABASE_VARS if is_bitnami(container.env) else DATABASE_VARS)}
    manager = find_failover_manager(container, {**{name: name for name in FAILOVER_MANAGERS}, **OPERATOR_PATHS})
    if auto_failover.is_monitor(container):
        return Instance("PostgreSQL", auto_failover.MONITOR_ROLE, serves=False, ports={"client": int(port)})
    if manager == repmgr.MANAGER:
        if repmgr.is_witness(container):
            return Instance("PostgreSQL", repmgr.WITNESS_ROLE, serves=False, ports={"client": int(port)})
        server = Instance("PostgreSQL", manager, ports={"client": int(port)}, options=options, failover_s=repmgr.read_failover_s(container))
        return offer_logins(server, _list_logins(container, {}), DEFAULT_USER)
    of_manager = auto_failover.find_login(container) if manager == auto_failover.MANAGER else {}
    if manager != patroni.MANAGER and not patroni.has_started_server(container, flags):
        settings = read_orphan_setting(container, PROGRAMS)
        server = Instance("PostgreSQL", manager, ports={"client": int(port)}, options=options | of_manager, settings=settings)
        return offer_logins(server, _list_logins(container, of_manager), DEFAULT_USER)
    ports = {"client": int(port), patroni.MANAGER: patroni.find_port(container)}
    server = Instance("PostgreSQL", patroni.MANAGER, ports=ports, options=options, helpers=PATRONI_BACKENDS)
    return offer_logins(server, _list_logins(container, patroni.find_login(container)), DEFAULT_USER)


def _list_logins(container: Container, of_manager: Mapping[str, str]) -> Iterator[OfferedLogin]:
    """Yield the logins that the container offers. `of_manager` has what the settings of its failover manager say."""
    env = container.env
    user = first_env(env, BITNAMI_USER_VARS if is_bitnami(env) else USER_VARS)
    password = first_env(env, BITNAMI_PASSWORD_VARS if is_bitnami(env) else PASSWORD_VARS)
    # These two are for clients in the container. In a standby's, they are often those of the replication user.
    client_user, client_password = env.get("PGUSER", ""), env.get("PGPASSWORD", "")

    def offer(name: str, secret: str, rank: LoginRank) -> OfferedLogin:
        return OfferedLogin({"user": name, "password": secret}, rank)

    if of_manager:
        yield offer(of_manager.get("user", user), of_manager.get("password", password or client_password), LoginRank.PREFERRED)
    if user or password:
        yield offer(user or client_user, password or client_password, LoginRank.POSSIBLE if of_manager else LoginRank.PREFERRED)
    for secret in filter(None, map(env.get, PASSWORD_VARS)):
        yield offer(user, secret, LoginRank.POSSIBLE)
    for secret in filter(None, map(env.get, SUPERUSER_PASSWORD_VARS)):
        yield offer("", secret, LoginRank.POSSIBLE)
    if client_user or client_password:
        yield offer(client_user, client_password, LoginRank.POSSIBLE)
    elif not (of_manager or user or password):
        yield offer("", "", LoginRank.POSSIBLE)
    for secret in list_loose_passwords(container):
        yield offer(user, secret, LoginRank.LAST_RESORT)


def parse_settings(words: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Yield (name, value) for each setting on a server's command line: -p 5433, -c port=5433, --port=5433."""
    for word, following in zip(words, [*words[1:], ""], strict=True):
        if word == "-p":
            yield "port", following
        elif word == "-c" and "=" in following:
            name, _, value = following.partition("=")
            yield name, value
        elif word.startswith("--") and "=" in word:
            name, _, value = word[2:].partition("=")
            yield name.replace("-", "_"), value
