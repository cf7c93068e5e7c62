"""The postgres target without a server: detection, error classification, and the client's statements."""

import asyncio
import os
import struct
from types import SimpleNamespace

import msgspec
import psycopg
import pytest

from splitbrain.harness.core.decisions.target_loading import read_target_options
from splitbrain.harness.core.errors import Definite, Indefinite, UsageError
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.containers import Container, Instance
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.core.util.install import install_hint
from splitbrain.harness.store.resolve import get_promised_model
from splitbrain.targets.postgres import Postgres, preflight
from splitbrain.targets.postgres.client import PostgresClient
from splitbrain.targets.postgres.connection import DEFINITE_ERRORS, PostgresConnection, classify_error
from splitbrain.targets.postgres.managers import inspect_manager
from splitbrain.targets.postgres.preflight import _find_destructive_faults
from splitbrain.targets.sql.client import schema_name
from tests.targets.postgres_mock import make_connection

CHILDREN = (("postgres:", "checkpointer"), ("postgres:", "walwriter"))


def container(*argv, command=(), ports=(), **env):
    return Container(name="db", command=command or argv, processes=(argv, *CHILDREN), ports=ports, env=env)


@pytest.mark.parametrize(
    ("seen", "port", "login"),
    [
        (
            container("postgres", ports=(5432,), POSTGRES_USER="ann", POSTGRES_PASSWORD="p q", POSTGRES_DB="shop"),
            5432,
            ("ann", "p q", "shop"),
        ),
        (container("/usr/lib/postgresql/15/bin/postgres", "-D", "/data", "-p", "5433"), 5433, ("", "", "")),
        (container("postgres", "-c", "port=5434", ports=(5434, 9187), PGUSER="bo"), 5434, ("bo", "", "")),
        (container("postgres", "-p", "$PORT", ports=(7000,)), 7000, ("", "", "")),
        (container("postgres", POSTGRESQL_USERNAME="ann", POSTGRESQL_PASSWORD="x", PGPORT="5435"), 5435, ("ann", "x", "")),
    ],
)
def test_server_and_login_are_detected(seen, port, login):
    found = Postgres.recognise(seen)
    assert (found.system, found.ports["client"]) == ("PostgreSQL", port)
    assert tuple(found.options[name] for name in ("user", "password", "database")) == login


def test_client_container_is_not_detected_as_server():
    for program in ("psql", "postgres_exporter", "pgbouncer", "postgres:"):
        assert Postgres.recognise(Container(name="postgres", image="postgres:15", processes=((program, "x"),), ports=(5432,))) is None


def test_failover_manager_is_detected():
    seen = msgspec.structs.replace(
        container("postgres"), processes=(("python3", "/usr/bin/patroni", "/p.yml"), ("postgres", "-D", "/data"))
    )
    node = Node("n1", 0, instance=Postgres.recognise(seen))
    assert node.instance.role == "patroni" and Postgres.recognise(container("postgres")).role == ""
    assert Consequence.ISOLATES_NODE in _find_destructive_faults([], node.instance.role) and _find_destructive_faults([], "") == {}


@pytest.mark.parametrize(
    ("answer", "seconds", "rewinds_"),
    [
        ('{"ttl": 20, "postgresql": {"use_pg_rewind": true}}', 23, True),
        ('{"postgresql": {}}', 33, False),
        ("[]", 33, False),
        ("no JSON", 33, False),
    ],
)
async def test_patroni_settings_give_failover_time_and_rejoin(answer, seconds, rewinds_):
    async def serve(reader, writer):
        assert (await reader.readuntil(b"\r\n\r\n")).startswith((b"GET /config ", b"GET /cluster "))
        writer.write(f"HTTP/1.0 200 OK\r\nContent-Length: {len(answer)}\r\n\r\n{answer}".encode())
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        site = SimpleNamespace(endpoint=lambda node, port: server.sockets[0].getsockname())
        site.nodes = [Node("n1", 0, instance=Instance("PostgreSQL", "patroni", ports={"patroni": 8008}))]
        manager = await inspect_manager(site, {})
        assert (manager.failover_s, manager.rejoins) == (seconds, rewinds_)
        assert bool(manager.hidden) != answer.startswith("{")


@pytest.mark.parametrize(
    ("error", "proves"),
    [
        (psycopg.errors.SerializationFailure, Definite),
        (psycopg.errors.DeadlockDetected, Definite),
        (psycopg.errors.UniqueViolation, Definite),
        (psycopg.errors.QueryCanceled, Definite),
        (psycopg.errors.ReadOnlySqlTransaction, Definite),
        (psycopg.errors.StatementCompletionUnknown, Indefinite),
        (psycopg.errors.AdminShutdown, Indefinite),
        (psycopg.errors.ConnectionFailure, Indefinite),
        (psycopg.OperationalError, Indefinite),  # the connection ended: no code
    ],
)
def test_only_server_refusals_are_definite(error, proves):
    assert type(classify_error(error("why"))) is proves


def test_definite_error_codes_exist_in_library():
    known = {str(getattr(error, "sqlstate", "")) for error in vars(psycopg.errors).values() if isinstance(error, type)}
    assert not [code for code in DEFINITE_ERRORS if not any(each.startswith(code) for each in known)]


async def test_rolled_back_or_unreplicated_commit_is_not_success():
    with pytest.raises(Definite, match="became a rollback"):
        await make_connection(commit="ROLLBACK").ask("commit")
    unreplicated = make_connection()
    warning = SimpleNamespace(
        severity_nonlocalized="WARNING", sqlstate="01000", message_primary="canceling wait for synchronous replication"
    )
    unreplicated._connection.answers["commit"] = lambda: unreplicated._on_notice(warning) or "COMMIT"
    with pytest.raises(Indefinite, match="synchronous replication"):
        await unreplicated.ask("commit")
    assert await make_connection(commit="COMMIT").ask("commit") == []


async def test_timeout_is_indefinite_and_closes_connection(monkeypatch):
    silent, shut = make_connection(), asyncio.Event()
    monkeypatch.setattr(silent, "_shutdown_socket", lambda: setattr(silent, "broken", True) or shut.set())

    async def never(statement, values):
        await shut.wait()
        raise psycopg.OperationalError("server closed the connection")

    silent._connection.execute = never
    with pytest.raises(Indefinite, match="no answer within"):
        await silent.ask("insert")
    with pytest.raises(Definite, match="not sent"):
        await silent.ask("insert")


async def test_no_tables_are_created_outside_a_run():
    access = Access(Node("n1", 0), SimpleNamespace(run_id="", endpoint=lambda *_: pytest.fail("it connects")), {}, 1.0)
    with pytest.raises(Definite, match="only on data that a run wrote"):
        await PostgresClient(access).open()


async def test_a_lock_whose_release_was_refused_can_still_be_released(monkeypatch):
    client, asked = PostgresClient(None), []
    answers = {"insert": [[(7,)]], "update": [Definite("40001"), [(7,)]]}

    async def ask_write(statement, *values):
        asked.append(statement.split()[0])
        answer = answers[asked[-1]].pop(0)
        if isinstance(answer, Exception):
            raise answer
        return answer

    monkeypatch.setattr(client, "ask_write", ask_write)
    assert (await client.acquire("t-k")).ext == {"token": 7}
    with pytest.raises(Definite):
        await client.release("t-k")
    await client.release("t-k")
    assert asked == ["insert", "update", "update"]


@pytest.mark.parametrize(("commit", "hurrying"), [("on", 0), ("mixed", 2)])
def test_mixed_commit_makes_every_second_client_asynchronous(commit, hurrying):
    clients = [PostgresClient(Access(Node("n1", 0), None, {"commit": commit}, 1.0)) for _ in range(4)]
    assert sum(client._async_commit for client in clients) == hurrying


async def test_refused_login_on_two_servers_suggests_two_systems(monkeypatch):
    def refuses(access):
        raise Definite('not sent: connection failed: FATAL: password authentication failed for user "ann"')

    monkeypatch.setattr(preflight, "connect", refuses)
    with pytest.raises(UsageError, match="rejects the login") as refused:
        await preflight.inspect_postgres(SimpleNamespace(nodes=[Node("n1", 0), Node("n2", 1)]), {})
    assert "select one with --service" in refused.value.way_out


async def test_libpq_variables_do_not_redirect_connection(monkeypatch):
    reached = []

    async def server(host, port=0):
        async def accept(reader, writer):
            reached.append(host)
            writer.close()

        return await asyncio.start_server(accept, host, port)

    asked = await server("127.0.0.1")
    port = asked.sockets[0].getsockname()[1]
    async with asked, await server("127.0.0.2", port):
        monkeypatch.setenv("PGHOSTADDR", "127.0.0.2")
        with pytest.raises(Definite, match="not sent"):
            await PostgresConnection(("127.0.0.1", port), {}, 2.0).open()
    assert set(reached) == {"127.0.0.1"}


@pytest.mark.parametrize(
    ("isolation", "reads", "workload", "model"),
    [
        ("read-committed", "primary", "list-append", "read-committed"),
        ("repeatable-read", "primary", "rw-register", "snapshot-isolation"),
        ("serializable", "primary", "bank", "serializable"),
        ("serializable", "any", "bank", "snapshot-isolation"),  # a standby has no serializable transactions
        ("serializable", "any", "set", "eventual-consistency"),
        ("read-committed", "primary", "register", ""),  # single statements: linearizable at the primary, whatever transactions promise
    ],
)
def test_expected_model_follows_isolation_level(isolation, reads, workload, model):
    target, cls = Postgres(read_target_options(Postgres, {"isolation": isolation, "reads": reads})), find("workloads", workload)
    assert get_promised_model(target, cls, {name: option.default for name, option in cls.options.items()}) == model


def test_lists_that_are_written_back_may_lose_elements_at_read_committed():
    target = Postgres(read_target_options(Postgres, {"appends": "computed"}))
    assert get_promised_model(target, find("workloads", "list-append"), {}) == "read-uncommitted"


def test_schema_name_is_a_plain_identifier():
    assert schema_name("a1B2-") == schema_name("a1B2") == "splitbrain_a1b2"


def test_missing_library_error_names_install_command(monkeypatch):
    def missing(name):
        raise ImportError(name)

    monkeypatch.setattr("importlib.import_module", missing)
    with pytest.raises(UsageError) as refused:
        Postgres({})
    assert refused.value.way_out.endswith(install_hint("psycopg[binary]"))


async def log_in_and_never_answer(reader, writer):
    while True:
        size, code = struct.unpack("!II", await reader.readexactly(8))
        await reader.readexactly(size - 8)
        if code >> 16 == 3:  # else it asks for encryption
            break
        writer.write(b"N")
    writer.write(b"R" + struct.pack("!II", 8, 0) + b"Z" + struct.pack("!I", 5) + b"I")
    await reader.read()
    writer.close()


async def test_a_socket_is_not_closed_while_the_event_loop_watches_it(monkeypatch):
    """Otherwise uvloop silently aborts the whole run when a server stops answering."""
    loop, still_open = asyncio.get_running_loop(), []
    async with await asyncio.start_server(log_in_and_never_answer, "127.0.0.1", 0) as server:
        asked, remove = await PostgresConnection(server.sockets[0].getsockname(), {}, 30).open(), loop.remove_reader
        number = asked._connection.fileno()
        monkeypatch.setattr(loop, "remove_reader", lambda fd: (still_open.append(os.path.lexists(f"/proc/self/fd/{fd}")), remove(fd)))
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.05):
                await asked.ask("select 1")
        await asked.close()
        assert asked._pending.done() and still_open and all(still_open)
        assert not os.path.lexists(f"/proc/self/fd/{number}")
