"""URLs are accepted as applications have them. No parameter is ignored silently, and no password is shown. Nothing leaves this process."""

import asyncio
import random
import socket
import subprocess
import sys
import tempfile
from urllib.parse import quote

import pytest

from splitbrain.harness.cli.commands.url_commands import split_urls
from splitbrain.harness.cli.main import main
from splitbrain.harness.clusters.clients.unix_sockets import locate
from splitbrain.harness.clusters.clients.url_relay import UrlRelay
from splitbrain.harness.clusters.url.session import describe_unapplied
from splitbrain.harness.core.decisions.target_loading import find_target_for_url
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.cluster import Caps
from splitbrain.harness.core.secrets.masking import clear_secrets
from splitbrain.harness.core.settings.urls import Server, is_url, parse_url, strip_credentials
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import make_target


@pytest.fixture(autouse=True)
def _isolate(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    yield
    clear_secrets()


def load(url):
    urls = split_urls(url, ())[1]
    return make_target(Plan(find_target_for_url(urls[0]), urls=urls))


@pytest.mark.parametrize(
    ("url", "name", "servers"),
    [
        ("jdbc:postgresql://a:1,b/shop?user=app&password=Zq7", "postgres", "a:1 b:5432"),
        ("jdbc:postgresql:shop?user=app&password=Zq7", "postgres", "localhost:5432"),
        ("jdbc:aws-wrapper:postgresql://a/shop?password=Zq7&user=app", "postgres", "a:5432"),
        ("r2dbc:pool:postgresql://app:Zq7@a/shop", "postgres", "a:5432"),
        ("postgresql+psycopg2://app:Zq7@/shop?host=a:1&host=b:2", "postgres", "a:1 b:2"),
        ("postgis://app:Zq7@a/shop", "postgres", "a:5432"),
        ("host=a,b port=7 dbname = shop user=app password='Zq7'", "postgres", "a:7 b:7"),
        ("postgresql://app:Zq7@/shop?host=/run/db&port=7", "postgres", "/run/db/.s.PGSQL.7"),
        ("postgresql://app:Zq7@%2Frun%2Fdb/shop", "postgres", "/run/db/.s.PGSQL.5432"),
        ("jdbc:mysql:replication://a:1,b:2/shop?user=app&password=Zq7", "mysql", "a:1 b:2"),
        ("jdbc:mariadb:sequential://a/shop?user=app&password=Zq7", "mariadb", "a:3306"),
        ("mariadb+mariadbconnector://app:Zq7@a/shop", "mariadb", "a:3306"),
        ("mysql2://app:Zq7@a/shop?reconnect=true", "mysql", "a:3306"),
        ("mysql+pymysql://app:Zq7@/shop?unix_socket=/run/my.sock", "mysql", "/run/my.sock"),
        ("mysql://app:Zq7@localhost/shop?socket=(/run/my.sock)", "mysql", "/run/my.sock"),
        ("mysql://app:Zq7@%2Frun%2Fmy.sock/shop", "mysql", "/run/my.sock"),
        ("mongodb://app:Zq7@%2Frun%2Fm.sock/shop", "mongodb", "/run/m.sock"),
        ("unix://app:Zq7@/run/r.sock?db=2", "redis", "/run/r.sock"),
        ("redis+socket://app:Zq7@/run/r.sock?virtual_host=2", "redis", "/run/r.sock"),
        ("pyamqp://app:Zq7@a//", "rabbitmq", "a:5672"),
        ("nats://app:Zq7@a,nats://app:Zq7@b:2", "nats", "a:4222 b:2"),
    ],
)
def test_applications_url_names_the_same_servers_with_and_without_its_password(url, name, servers):
    target = load(url)
    assert (target.name, " ".join(server.label for server in target.run_facts.servers)) == (name, servers)
    assert (target.opt["user"], target.opt["password"]) == ("app", "Zq7") and target.opt.get("database", "2") in ("shop", "2", "")
    stored = [strip_credentials(each) for each in split_urls(url, ())[1]]
    again = make_target(Plan(name, urls=stored))
    assert "Zq7" not in "".join(stored) and again.opt["user"] == "app"
    assert [server.label for server in again.run_facts.servers] == servers.split()


@pytest.mark.parametrize(
    ("url", "names"),
    [
        ("postgresql://a/d?schema=public&connection_limit=5&pgbouncer=true", "connection_limit, pgbouncer, schema"),
        ("postgres://a/d?keepalives=1&pool=5&sslmode=require", "keepalives, pool"),
        ("jdbc:postgresql://a/d?ApplicationName=x&reWriteBatchedInserts=true", "ApplicationName, reWriteBatchedInserts"),
        ("jdbc:mysql://a/d?useSSL=false&serverTimezone=UTC&allowPublicKeyRetrieval=true", "serverTimezone, allowPublicKeyRetrieval"),
        ("mongodb://a/d?compressors=zstd&retryWrites=true&w=1", "compressors, retryWrites"),
        ("redis://a?socket_timeout=5&decode_responses=True", "socket_timeout, decode_responses"),
        ("amqp://a?heartbeat=30&frame_max=8192", "heartbeat, frame_max"),
    ],
)
def test_parameters_that_tune_a_driver_are_named(url, names):
    assert describe_unapplied(load(url)) == [f"not applied, since a run's clients have their own settings: {names}"]


@pytest.mark.parametrize(
    ("url", "expected"),
    [
        ("jdbc:postgresql://a/d?ssl=true", {"sslmode": "verify-full"}),
        ("jdbc:postgresql://a/d?ssl&sslfactory=org.postgresql.ssl.NonValidatingFactory", {"sslmode": "require"}),
        ("postgresql://a/d?ssl=true", {"sslmode": "require"}),
        ("postgresql+asyncpg://a/d?ssl=verify-ca", {"sslmode": "verify-ca"}),
        ("postgresql://a/d?sslaccept=strict&sslcert=ca.pem", {"sslmode": "verify-full", "sslrootcert": "ca.pem", "sslcert": None}),
        ("postgresql://a/d?schema=Shop", {"options": '-c search_path="Shop"'}),
        ("jdbc:postgresql://a/d?currentSchema=a,b&options=-c+jit=off", {"options": "-c jit=off -c search_path=a,b"}),
        (
            "postgres://a/d?default_transaction_isolation=repeatable%20read",
            {"options": r"-c default_transaction_isolation=repeatable\ read"},
        ),
    ],
)
def test_postgres_honours_other_drivers_parameters(url, expected):
    libpq = load(url).opt["libpq"]
    assert {name: libpq.get(name) for name in expected} == expected


@pytest.mark.parametrize(
    ("url", "expected"),
    [
        ("mysql://a/d?useSSL=false", {"tls": False, "prefer_tls": False}),
        ("jdbc:mysql://a/d?useSSL=true&requireSSL=true", {"tls": True, "verify": ""}),
        ("jdbc:mysql://a/d?useSSL=true&verifyServerCertificate=true", {"tls": True, "verify": "ca"}),
        ("jdbc:mysql://a/d?sslMode=VERIFY_IDENTITY", {"tls": True, "verify": "full"}),
        ("jdbc:mariadb://a/d?sslMode=trust", {"tls": True, "verify": ""}),
        ("jdbc:mariadb://a/d?useSsl=true", {"tls": True, "verify": "full"}),
        ("mysql://a/d?sslaccept=strict", {"tls": True, "verify": "full"}),
        ("mysql://a/d?tls=skip-verify", {"tls": True, "verify": ""}),
        ("jdbc:mysql://a/d?sessionVariables=transaction_isolation='READ-COMMITTED'", {"isolation": "read-committed"}),
    ],
)
def test_mysql_honours_other_drivers_parameters(url, expected):
    options = load(url).run_facts.servers[0].options
    assert {name: options.get(name, "") for name in expected} == expected


def test_mysql_verifies_against_a_ca_that_the_url_names():
    from splitbrain.targets.mariadb.url import read_mysql_url

    assert read_mysql_url(parse_url("mysql+pymysql://a/d?ssl_ca=ca.pem"))[0].options["verify"] == "ca"


def test_postgres_service_gives_the_server_and_the_login(tmp_path):
    (tmp_path / ".pg_service.conf").write_text("[shop]\nhost=db\nhostaddr=127.0.0.9\nport=7\nuser=app\npassword=Zq7\ndbname=shop\n")
    for url in ("postgresql://?service=shop", "service=shop"):
        target = load(url)
        assert target.run_facts.servers[0].label == "127.0.0.9:7"
        assert [target.opt[name] for name in ("server_name", "password", "database")] == ["db", "Zq7", "shop"]


@pytest.mark.parametrize(
    ("words", "says"),
    [
        (["postgresql://app:Zq7@a/d?service=nowhere"], "not defined"),
        (["postgresql://app:Zq7@a/d?sslidentity=me.p12"], "'sslidentity' is not supported"),
        (["postgresql://app:Zq7@a/d?ssl=maybe"], "neither true nor false"),
        (["jdbc:postgresql://a/d?password=Zq7&readOnly=true"], "a run writes"),
        (["jdbc:postgresql://a/d?password=Zq7&sslfactory=com.example.Mine"], "Java code"),
        (["jdbc:postgresql://a/d?password=x&Zq7=y"], "after 'password'"),
        (["jdbc:mysql://a/d;user=app;password=Zq7"], "malformed"),
        (["jdbc:mysql://a/d?user=app;password=Zq7"], "malformed"),
        (["jdbc:mysql://a/d?password=Zq7&user=a&sessionVariables=sql_log_bin=0"], "only the isolation level"),
        (["mysql://app:Zq7@a/d?init_command=SET%20a=1"], "not supported"),
        (["mysql://app:Zq7@a/d?ssl_cipher_cache=1"], "not supported"),
        (["mysql+srv://app:Zq7@a/d"], "no target takes"),
        (["redis+sentinel://:Zq7@a/0"], "no target takes"),
        (["jdbc:sqlserver://a;password=Zq7"], "malformed"),
        (["jdbc:oracle:thin:app/Zq7@a:1521"], "malformed"),
        (["redis://:Zq7@a?ssl=true"], "not supported"),
        (["unix://:Zq7@run/r.sock"], "three slashes"),
        (["mongodb://app:Zq7@a/d?maxStalenessSeconds=90"], "not supported"),
        (["Host=a;Username=app;Password=Zq7"], "malformed"),
        (["host=a;password=Zq7"], "malformed"),
        (["host=a password='Zq7"], "malformed"),
        (["host=a", "dbname=d", "password=Zq7"], "in quotes"),
    ],
)
def test_what_cannot_be_honoured_is_refused_without_the_password(words, says, capsys):
    assert main(["look", *words]) == 254
    output = "".join(capsys.readouterr())
    assert says in output and "Zq7" not in output


@pytest.mark.costly
def test_any_password_in_a_connection_string_or_jdbc_url_is_read_back_if_escaped_and_never_kept():
    rng = random.Random(39)
    for _ in range(1000):
        password = "Zq7" + "".join(rng.choices("@:/?#%&=, ;\\é'x", k=rng.randint(0, 5))) + "Wk9"
        quoted = password.replace("\\", "\\\\").replace("'", "\\'")
        for text in (f"host=a password='{quoted}' user=u", f"jdbc:mysql://a/d?password={quote(password, safe='@')}&user=u"):
            assert is_url(text) and parse_url(text).parameters["password"] == password and "Zq7" not in strip_credentials(text)
        for raw in (f"host=a password={password}", f"jdbc:postgresql://a/d?password={password}"):
            try:
                parse_url(raw).select_parameters(("host", "password"))
                shown = strip_credentials(raw)
            except UsageError as error:
                shown = str(error)
            assert "Zq7" not in shown and "Wk9" not in shown


@pytest.mark.parametrize("through_relay", [False, True])
async def test_port_of_a_unix_socket_serves_only_this_process(through_relay):
    async def greet(reader, writer):
        writer.write(b"hello")
        writer.close()

    with tempfile.TemporaryDirectory(dir="/tmp") as folder:  # a socket's path must be short
        server = Server("localhost", 1, socket=f"{folder}/s")
        relay = UrlRelay({"n1": server}, Caps())
        await relay.open()
        async with await asyncio.start_unix_server(greet, server.socket):
            address = relay.addresses["n1", "n1"] if through_relay else locate(server)

            def read_here():
                with socket.create_connection(address) as connection:
                    return connection.recv(5)

            script = f"import socket; print(socket.create_connection({address}).recv(5))"
            other = await asyncio.to_thread(subprocess.run, [sys.executable, "-S", "-c", script], capture_output=True)
            assert other.stdout == b"b''\n" or b"ConnectionResetError" in other.stderr
            assert await asyncio.to_thread(read_here) == b"hello"
        await relay.close()


@pytest.mark.parametrize(
    ("variables", "url", "server"),
    [
        ({"PGHOSTADDR": "127.0.0.9"}, "postgresql://a/d", "a:5432"),
        ({"PGHOSTADDR": "127.0.0.9", "PGHOST": "db"}, "postgresql:///d", "db:5432"),
        ({"PGSERVICE": "shop"}, "postgresql://a:1/d", "a:1"),
        ({"PGSERVICE": "shop"}, "postgresql:///d", "127.0.0.9:7"),
        ({}, "postgresql://a:1/d?service=shop", "a:1"),
        ({}, "host=a service=shop", "a:7"),
        ({}, "host=a hostaddr=127.0.0.8", "127.0.0.8:5432"),
        ({}, "host=db dbname=d host=a", "a:5432"),
        ({"PGHOST": "db", "PGPORT": "7"}, "postgresql:///d", "db:7"),
        ({"PGHOST": "db", "PGPORT": "7"}, "jdbc:postgresql:///d", "localhost:5432"),
        ({"PGSERVICE": "shop"}, "jdbc:postgresql://a/d", "a:5432"),
        ({}, "jdbc:postgresql://?service=shop", "127.0.0.9:7"),
    ],
)
def test_postgres_goes_only_to_the_server_that_the_url_means(tmp_path, monkeypatch, variables, url, server):
    (tmp_path / ".pg_service.conf").write_text("[shop]\nhost=db\nhostaddr=127.0.0.9\nport=7\n")
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    assert [each.label for each in load(url).run_facts.servers] == [server]
