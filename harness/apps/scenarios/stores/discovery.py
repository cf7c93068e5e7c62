"""Finds where an application keeps its data: opens the databases that can be observed, and says why the others cannot."""

from __future__ import annotations

import contextlib
import importlib
import re
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from types import ModuleType
from typing import NamedTuple

from splitbrain.harness.apps.scenarios.application import Application
from splitbrain.harness.apps.scenarios.queries import Server, run_query
from splitbrain.harness.apps.scenarios.stores.changes import LockReporter, Role, RowChange, Store, Table
from splitbrain.harness.apps.scenarios.stores.mysql_logins import choose_login
from splitbrain.harness.clusters.survey.detection import DetectedSystem, detect_systems
from splitbrain.harness.clusters.survey.known_stores import STORE_OF_PROGRAM
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.util.install import install_hint
from splitbrain.harness.steps.templates import QueryTemplate, StepError


class Observer(NamedTuple):
    """How a system is observed: by this class of this module of the package, which needs a driver from a PyPI package."""

    module: str
    store: str
    driver: str
    package: str


OBSERVERS = {  # by target, which is also the name of the driver's extra
    "postgres": Observer("postgres", "PostgresStore", "psycopg", "psycopg[binary]"),
    "mariadb": Observer("mysql", "MysqlStore", "pymysql", "pymysql"),
    "redis": Observer("redis", "RedisStore", "redis", "redis[hiredis]"),
    "mongodb": Observer("mongodb", "MongoStore", "pymongo", "pymongo"),
}
SQL_TARGETS = ("postgres", "mariadb")  # the modules of the others have a function `read_role`
BROKERS = ("kafka", "nats", "rabbitmq")  # what they hold is seen as messages
UNDETECTED = {program: store for program, store in STORE_OF_PROGRAM.items() if not store.is_detected and store.persists != "never"}
OTHER_DATABASES = {program: store.name for program, store in UNDETECTED.items() if store.kind in ("database", "cache")}
# What these get is seen as messages.
OTHER_SERVERS = tuple(program for program, store in UNDETECTED.items() if store.kind in ("broker", "object store"))
TOOLS = ("mailpit", "grafana", "grafana-server")  # their SQLite files are not the application's data
SQLITE_SETTING = re.compile(r"(?:jdbc:)?sqlite3?(?:\+\w+)?:.*|(?:django\.db\.backends\.)?sqlite3?|\S+\.sqlite3?", re.IGNORECASE)
DATABASE_URL = re.compile(
    r"(?:jdbc:)?(?:postgres(?:ql)?|postgis|mysql2?|mariadb|mongodb|rediss?|valkeys?|sqlserver|mssql)(?:\+\w+)?://"
    r"(?:[^/]*@)?(\[[\da-f:]+\]|[\w.-]+)(?=(?::\d+)?(?:[/?,;][^@]*)?$)",
    re.IGNORECASE,
)
DATABASE_HOST_VARIABLE = re.compile(r"(?:\w*_)?(?:DB|DATABASE|PG|POSTGRES(?:QL)?|MYSQL|MARIADB|MONGO(?:DB)?|REDIS)_*HOST(?:NAME)?", re.I)
HOST = re.compile(r"([\w.-]+)(?::\d+)?")
OpenOwn = Callable[[str, str, Callable[[], Server]], Store | None]
OUTSIDE = "which is outside the project"
SEE_HINT = "read that data in a `see` step, and write a `rule` for it"


class Unseen(NamedTuple):
    """Why some data cannot be observed, as a clause that begins with the service's name, and what the user can do about it."""

    reason: str
    hint: str


class Opened(NamedTuple):
    """One store for each observed service, which the caller closes, and service -> why data that it keeps or uses is not observed."""

    stores: list[Store]
    unseen: dict[str, Unseen]


class OpenServer(NamedTuple):
    """A server's store and address, and how to find and open the server again."""

    store: Store
    server: Server
    locate: Callable[[], Server]
    open_store: Callable[[Server], Store]


class ServiceStore:
    """The `Store` of a service: that of each of its primaries, which is opened again if a restart has changed its address."""

    def __init__(self, service: str) -> None:
        self.service = service
        self.unseen: dict[str, str] = {}
        self.views: set[str] = set()
        self._parts: list[OpenServer] = []
        self._taken: list[RowChange] = []  # kept while another part is unavailable

    def add(self, locate: Callable[[], Server], open_store: Callable[[Server], Store]) -> None:
        """Open one more server."""
        server = locate()
        store = open_store(server)
        self._parts.append(OpenServer(store, server, locate, open_store))
        self.unseen |= store.unseen
        self.views.update(store.views)

    def adopt(self, store: Store, server: Server) -> None:
        """Add a store that is open, and is never opened again."""
        self.add(lambda: server, lambda _: store)

    def take_changes(self) -> list[RowChange]:
        """Return the changes of all servers."""
        for index, part in enumerate(self._parts):
            if (moved := part.locate()) != part.server:
                try:
                    self._parts[index] = part._replace(store=part.open_store(moved), server=moved)
                except StepError as error:
                    raise ConnectionError(str(error)) from error
                part.store.close()
                self.unseen.setdefault("", "it came back from a restart at another address, so what changed meanwhile is not known")
            store = self._parts[index].store
            self._taken += store.take_changes()
            self.unseen |= store.unseen
            self.views.update(store.views)
        changes = self._taken
        self._taken = []
        return changes

    def has_lock_waiter(self) -> bool:
        """Return True if one of the servers says that a session waits for a lock."""
        return any(isinstance(store, LockReporter) and store.has_lock_waiter() for store, *_ in self._parts)

    def describe_table(self, table: str) -> Table:
        """Return the keys of a table, from the first server that knows any."""
        for store, *_ in self._parts:
            with contextlib.suppress(KeyError):
                if (described := store.describe_table(table)) != Table():
                    return described
        return Table()

    def close(self) -> None:
        """Close the connections to all servers."""
        for store, *_ in self._parts:
            store.close()


def open_stores(application: Application, open_own: OpenOwn | None = None, reports_sqlite: bool = True) -> Opened:
    """Open each database of the project. This blocks; call it from another thread than the event loop's.

    `open_own` gets the target, container and address of each primary, and may return a store that follows changes of address by itself.
    Without `reports_sqlite`, SQLite is left to the caller.
    """
    opened = Opened([], {})
    systems = detect_systems(application.containers)
    try:
        for system in systems:
            if name_target(system) in OBSERVERS:
                _open_system(application, system, opened, open_own)
            elif _holds_application_data(application, system):
                for name in _list_serving(system):
                    _add_unseen(opened, application.get_service(name), f"runs {system.title}, which is not observed", SEE_HINT)
        servers = {name for system in systems for name in system.instances}
        for name, container in application.containers.items():
            if name not in servers and not container.process(*TOOLS):
                in_sqlite = _find_sqlite(container, application.sqlite_files.get(name, ())) if reports_sqlite else ()
                for problem, hint in (*in_sqlite, *_find_other_data(application, container, bool(systems))):
                    _add_unseen(opened, application.get_service(name), problem, hint)
    except BaseException:
        for store in opened.stores:
            store.close()
        raise
    return opened


def locate_server(application: Application, system: DetectedSystem, name: str) -> Server:
    """Return the address and the login of a system's server in a container."""
    target = name_target(system)
    instance = system.instances[name]
    address = application.locate_container(name, instance.ports["client"])
    env = application.containers[name].env
    options = dict(instance.options)
    if target == "mariadb" and (database := env.get("MARIADB_DATABASE") or env.get("MYSQL_DATABASE")):
        options.setdefault("database", database)  # the detector gives it only for a login that is limited to it
    server = Server(target, application.get_service(name), *address, options)
    return choose_login(application, name, server) if target == "mariadb" else server


def name_target(system: DetectedSystem) -> str:
    """Return the target whose driver reaches a system."""
    return "mariadb" if system.target == "mysql" else system.target  # one driver serves both


def _list_serving(system: DetectedSystem) -> list[str]:
    return sorted(name for name, instance in system.instances.items() if instance.serves)


def _holds_application_data(application: Application, system: DetectedSystem) -> bool:
    words = (word for container in application.containers.values() for argv in container.processes for word in argv)
    return system.target not in BROKERS and not (system.target == "zookeeper" and "kafka.Kafka" in words)


def _add_unseen(opened: Opened, service: str, problem: str, hint: str) -> None:
    """Record a problem of a service, beside those that it has already."""
    if (known := opened.unseen.get(service)) is None:
        opened.unseen[service] = Unseen(f"{service} {problem}", hint)
    elif problem not in known.reason:
        opened.unseen[service] = known._replace(reason=f"{known.reason}, and {problem}")


def _open_system(application: Application, system: DetectedSystem, opened: Opened, open_own: OpenOwn | None) -> None:
    """Observe each primary, or one of each group of primaries that replicate each other."""
    target = name_target(system)
    names = _list_serving(system)
    observer = OBSERVERS[target]
    try:
        importlib.import_module(observer.driver)
    except ImportError:
        problem = f"cannot be observed without the Python package {observer.driver}"
        for name in names:
            _add_unseen(opened, application.get_service(name), problem, install_hint(observer.package))
        return
    module = importlib.import_module(f"{__package__}.{observer.module}")

    groups: set[str] = set()  # of the primaries that are observed; "" stands for those that are in none
    replicas: list[str] = []
    for name in names:
        service = application.get_service(name)
        locate = partial(locate_server, application, system, name)
        with _report_unobservable(application, opened, service):
            role = Role(True) if len(names) == 1 else _read_role(module, locate(), application.containers[name])
            if not role.is_primary:
                replicas.append(service)
                continue
            if role.group and role.group in groups:
                continue  # another member shows the same changes
            store = _find_service_store(opened, service)
            if open_own and (own := open_own(target, name, locate)):
                store.adopt(own, locate())
            else:
                store.add(locate, getattr(module, observer.store))
            if store not in opened.stores:
                opened.stores.append(store)
            groups.add(role.group)
    if not groups:
        for service in replicas:
            _add_unseen(opened, service, "is a replica whose primary is not observed", "run the primary in the project")


@contextlib.contextmanager
def _report_unobservable(application: Application, opened: Opened, service: str) -> Iterator[None]:
    """Record why a server could not be opened, and go on without it."""
    try:
        yield
    except StepError as error:
        _add_unseen(opened, service, f"cannot be observed: Splitbrain {error}", error.hint or SEE_HINT)
    except OSError as error:
        _add_unseen(opened, service, f"cannot be observed: {error}", f"read `{application.describe_logs(service)}`")


def _find_service_store(opened: Opened, service: str) -> ServiceStore:
    """Return the store that a service has already, or a new one without servers."""
    known = (store for store in opened.stores if isinstance(store, ServiceStore) and store.service == service)
    return next(known, ServiceStore(service))


def _read_role(module: ModuleType, server: Server, container: Container) -> Role:
    """Ask one of several servers whether it is a primary. `module` has the store of its system."""
    if server.target in SQL_TARGETS:
        return _read_sql_role(server, container)
    role: Role = module.read_role(server)
    return role


def _read_sql_role(server: Server, container: Container) -> Role:
    """Ask a server whether it takes writes of its own."""

    def query(sql: str) -> list[dict[str, object]]:
        template = QueryTemplate("SQL", server.service, "", sql)
        return list(run_query(template, str, container, lambda _: (server.host, server.port)))

    if server.target == "postgres":
        return Role(not query("SELECT pg_is_in_recovery() AS standby")[0]["standby"])
    rows = query("SHOW GLOBAL VARIABLES WHERE Variable_name IN ('read_only', 'group_replication_group_name')")
    rows += query("SHOW GLOBAL STATUS LIKE 'wsrep_cluster_state_uuid'")
    settings = {str(row["Variable_name"]): str(row["Value"] or "") for row in rows}
    if settings["read_only"] != "OFF":
        return Role(False)
    with contextlib.suppress(StepError):  # the login may lack the privilege
        if query("SHOW REPLICA STATUS"):
            return Role(False)
    return Role(True, settings.get("wsrep_cluster_state_uuid") or settings.get("group_replication_group_name", ""))


def _find_sqlite(main: Container, open_files: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Yield a problem and a hint if a container keeps data in SQLite."""
    if list_other_databases(main):
        return
    settings = {name: value for each in (main, *main.sidecars) for name, value in each.env.items()}
    hint = f"configure it for PostgreSQL or MySQL, or {SEE_HINT}"
    if open_files:
        yield f"keeps data in the SQLite file {open_files[0]}, which is not observed", hint
    elif named := [name for name, value in settings.items() if SQLITE_SETTING.fullmatch(value)]:
        yield f"keeps data in SQLite ({named[0]}), which is not observed", hint


def _find_other_data(application: Application, main: Container, has_servers: bool) -> Iterator[tuple[str, str]]:
    """Yield a problem and a hint for each place, other than a detected server or SQLite, where a container keeps data."""
    containers = (main, *main.sidecars)
    if products := list_other_databases(main):
        yield f"runs {products[0]}, which is not observed", SEE_HINT
        return
    settings = {name: value for each in containers for name, value in each.env.items()}
    for name, value in settings.items():
        found = DATABASE_URL.match(value) or (HOST.fullmatch(value) if DATABASE_HOST_VARIABLE.fullmatch(name) else None)
        if found and not _is_inside(application, host := found[1].strip("[]").lower(), has_servers):
            yield f"uses a database at {host} ({name}), {OUTSIDE}", f"run that database in the project, or {SEE_HINT}"


def list_other_databases(main: Container) -> list[str]:
    """Return the databases that a container or its sidecars run, and that no target detects."""
    programs = list_programs(main)
    return sorted(product for program, product in OTHER_DATABASES.items() if program in programs)


def list_programs(main: Container) -> set[str]:
    """Return the names of the programs and main classes that a container or its sidecars may be running."""
    processes = (argv for each in (main, *main.sidecars) for argv in each.processes)
    return {word.rpartition("/")[2] for argv in processes for word in _list_program_words(argv)}


def _list_program_words(argv: tuple[str, ...]) -> tuple[str, ...]:
    """Return the words that may name what a process runs. Only a virtual machine has that among its arguments."""
    return argv if argv and argv[0].rpartition("/")[2] in ("java", "beam.smp") else argv[:1]


def _is_inside(application: Application, host: str, has_servers: bool) -> bool:
    """Return True if a host may be one of the project's. A bare name or loopback can be a link or a sidecar that leads to its server."""
    return application.has_host(host) or (has_servers and (not re.search("[.:]", host) or host in ("127.0.0.1", "::1", "0.0.0.0")))
