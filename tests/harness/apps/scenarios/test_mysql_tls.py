"""Clients that prefer TLS go without it through the relay, against a real MariaDB and a default MySQL. Those that need it get it back."""

import asyncio
import contextlib
import shutil

import pymysql
import pytest

from splitbrain.harness.apps.scenarios.mysql_tls import find_client_setting, withhold_tls
from splitbrain.nemeses.intercept.connection import Connection
from splitbrain.nemeses.intercept.mysql_tls import MysqlLogin, TlsOffers
from splitbrain.nemeses.intercept.traffic import Traffic
from testkit import servers, url_servers
from testkit.sql_owners import ask_mysql, prepare_mysql
from tests.harness.apps.loopback_containers import LoopbackApplication, build_container

ROUTE = ("web", "db")
GREETING = b"\x16\0\0\0" + b"\n8.4.0\0" + b"\1\0\0\0" + b"12345678\0" + b"\xff\xff"
LOGGED_IN = b"\3\0\0\2" + b"\0\0\0"


@pytest.fixture(scope="module", params=["mariadb", pytest.param("mysql", marks=pytest.mark.slow)])
def port(request):
    if not (servers.PROGRAMS["mariadb"] if request.param == "mariadb" else shutil.which("micromamba")):
        pytest.skip(f"{request.param} is not installed")
    with contextlib.ExitStack() as stack:
        if request.param == "mariadb":
            certificates = stack.enter_context(url_servers.make_certificates())
            run = servers.run_mariadb(f"--ssl-cert={certificates}/server.pem", f"--ssl-key={certificates}/server.key")
        else:
            run = stack.enter_context(prepare_mysql())()
        port = stack.enter_context(run)
        ask_mysql(port, f"CREATE USER strict IDENTIFIED BY '{servers.PASSWORD}' REQUIRE SSL", "CREATE TABLE shop.item (id int)")
        yield port


@contextlib.asynccontextmanager
async def open_relay(port):
    """Yield the relay's state, and a function that reads a table through it, as a client with these options."""
    traffic, tasks = Traffic(), []
    traffic.begin([], [], [])

    def connect():
        return asyncio.open_connection("127.0.0.1", port)

    async def relay(reader, writer):
        tasks.append(asyncio.current_task())
        await Connection(traffic, ROUTE, "web_1", (reader, writer), await connect(), connect).run()

    def read_table(options):
        login = {"user": "app", "password": servers.PASSWORD, **options}
        with pymysql.connect(host="127.0.0.1", port=front.sockets[0].getsockname()[1], **login) as connection:
            connection.query("SELECT * FROM shop.item" if login["user"] == "app" else "SELECT 1")

    async def ask(**options):
        try:
            await asyncio.to_thread(read_table, options)
        finally:
            await asyncio.wait(tasks)
        return {message["name"] for message in traffic.take_log()}

    async with await asyncio.start_server(relay, "127.0.0.1", 0) as front:
        yield traffic.tls_offers, ask


@pytest.mark.cluster
async def test_statements_get_their_names_once_the_offer_is_withheld(port):
    async with open_relay(port) as (offers, ask):
        if await ask() != {"exchange (TLS)"}:
            pytest.skip("this release of PyMySQL does not prefer TLS")
        offers.withhold([ROUTE])
        assert "SELECT item" in await ask()
        assert offers.working == {ROUTE} and not offers.given_back


@pytest.mark.cluster
async def test_an_account_that_needs_tls_gets_it_back_after_one_failure(port):
    async with open_relay(port) as (offers, ask):
        offers.withhold([ROUTE])
        await ask()
        options = {"user": "strict", "ssl": {"check_hostname": False}}
        with pytest.raises(pymysql.OperationalError):
            await ask(user="strict")
        assert offers.given_back == {ROUTE} and await ask(**options) == {"exchange (TLS)"}


@pytest.mark.cluster
async def test_a_client_that_insists_on_tls_gets_it_back_after_one_failure(port):
    async with open_relay(port) as (offers, ask):
        offers.withhold([ROUTE])
        try:
            await ask(ssl={"check_hostname": False})
        except pymysql.OperationalError:
            assert offers.given_back == {ROUTE} and await ask(ssl={"check_hostname": False}) == {"exchange (TLS)"}
        else:
            pytest.skip("this release of PyMySQL never insists on TLS")


async def attach(port, **env):
    """Return the routes on which TLS is withheld, and the limits."""
    database = build_container("db", "mysqld", MYSQL_USER="app", MYSQL_PASSWORD=servers.PASSWORD, MYSQL_RANDOM_ROOT_PASSWORD="1")
    application, routes = LoopbackApplication(database, build_container("web", "gunicorn", **env), db=port), []

    async def call(do, **fields):
        routes.extend(fields["routes"])

    application.call = call
    await withhold_tls(application, lambda _: None)
    assert len(application.notes) == 1
    return routes, application.limits


@pytest.mark.cluster
async def test_the_setting_that_requires_tls_is_named(port):
    assert await attach(port) == ([ROUTE], [])
    routes, [limit] = await attach(port, DATABASE_URL=f"mysql://strict:{servers.PASSWORD}@db/shop")
    assert not routes and limit.startswith("the account strict in db has REQUIRE SSL")
    routes, [limit] = await attach(port, DATABASE_URL="jdbc:mysql://db/shop?sslMode=VERIFY_CA")
    assert not routes and limit.startswith("web requires TLS to db (sslMode in DATABASE_URL)")
    with pymysql.connect(host="127.0.0.1", port=port, user="app", password=servers.PASSWORD) as admin:
        admin.query("SET GLOBAL require_secure_transport = ON")
        try:
            routes, [limit] = await attach(port)
        finally:
            admin.query("SET GLOBAL require_secure_transport = OFF")
    assert not routes and limit.endswith("--require-secure-transport=OFF")


@pytest.mark.parametrize(
    ("env", "expected"),
    [
        ({"DSN": "app:secret@tcp(db)/shop?parseTime=true&tls=true"}, "tls in DSN"),
        ({"URL": "mysql+pymysql://app@db/shop?ssl_ca=/ca.pem"}, "ssl_ca in URL"),
        ({"MYSQL_ATTR_SSL_CA": "/ca.pem"}, "MYSQL_ATTR_SSL_CA"),
        ({"URL": "mysql://app@db/shop?ssl-mode=PREFERRED", "DB_SSL": "false"}, ""),
        ({"URL": "postgresql://app@db/shop?sslmode=require", "SMTP_TLS": "true"}, ""),
    ],
)
def test_settings_with_which_a_client_asks_for_tls(env, expected):
    assert find_client_setting(env) == expected


def test_only_the_withheld_routes_are_reset_and_changed():
    offers, reset, other = TlsOffers(), [], ("replica", "db")
    logins = [MysqlLogin(offers, route, lambda route=route: reset.append(route)) for route in (ROUTE, other)]
    assert [login.pass_answer(GREETING) for login in logins] == [GREETING] * 2
    offers.withhold([ROUTE])
    assert reset == [ROUTE]
    assert [MysqlLogin(offers, route, list).pass_answer(GREETING)[-2:] for route in (ROUTE, other)] == [b"\xff\xf7", b"\xff\xff"]


@pytest.mark.parametrize("has_worked", [False, True])
def test_a_client_that_hangs_up_gets_tls_back_unless_a_login_has_worked(has_worked):
    offers = TlsOffers()
    offers.withhold([ROUTE])
    for answers in [[GREETING, LOGGED_IN], [GREETING]] if has_worked else [[GREETING]]:
        login = MysqlLogin(offers, ROUTE, list)
        for answer in answers:
            login.pass_answer(answer)
        login.note_closed()
    assert (ROUTE in offers.withheld) is has_worked
