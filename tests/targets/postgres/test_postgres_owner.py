"""PostgreSQL as an owner has set it up: what the preflight check finds, and runs beside the owner's replication and application."""

import asyncio
import json
import re

import psycopg
import pytest

from splitbrain.harness.core.errors import Indefinite, UsageError
from splitbrain.targets.postgres.connection import PostgresConnection
from testkit import url_servers
from testkit.owner import beside_owner
from testkit.programs import needs_programs
from testkit.servers import PASSWORD
from testkit.sql_owners import SHORT_RUN, call, changed, make_target, open_postgres_shop, survey
from testkit.url_servers import POSTGRES_OBJECTS_SQL, ask_postgres, wait_until
from tests.targets.sql_statements import check_listed_statements

pytestmark = [pytest.mark.cluster, pytest.mark.slow, needs_programs("postgres")]
TABLE = ("--yes", "--isolation-table", "-o", "isolation=serializable")


@pytest.fixture(scope="module")
def shop():
    with open_postgres_shop() as opened:
        yield opened


def set_up_run(*urls, **options):
    """Do what a run does before its load, remove the tables again, and return the target."""

    async def set_up():
        target, site = make_target(*urls, **options)
        try:
            await target.read_settings(target.access(site.nodes[0], site))
        finally:
            await target.tidy(site, "5b117b-")
        return target

    return asyncio.run(set_up())


def trigger(shop, body):
    function = (
        f"create function on_ddl() returns event_trigger language plpgsql security definer as $$ declare r record; begin {body}; end $$"
    )
    create = [function, "create event trigger watch on ddl_command_end execute function on_ddl()"]
    return changed(shop.admin, create, ["drop event trigger watch", "drop function on_ddl"])


def beside_orders(shop, **readers):
    """The application logs in anew for each order."""

    def write(number):
        with psycopg.connect(shop.url) as connection:
            connection.execute("insert into orders values (%s)", [number])

    shop.admin("truncate orders")
    lists = {name: lambda ask=ask: [row[0] for row in ask("table orders")] for name, ask in {"primary": shop.admin, **readers}.items()}
    return beside_owner(write, lists, lambda: [ask(POSTGRES_OBJECTS_SQL) for ask in (shop.admin, *readers.values())])


@pytest.mark.timing
def test_run_beside_standby_subscriber_and_application_with_few_connections(shop, tmp_path):
    settings = ["alter user clerk connection limit 9", "alter user clerk set default_transaction_isolation = serializable"]
    with (
        url_servers.run_standby(shop.port) as port,
        shop.subscribed("table orders"),
        changed(shop.admin, settings, ["alter user clerk connection limit -1", "alter user clerk reset all"]),
        beside_orders(shop, subscriber=shop.copy, standby=lambda sql: ask_postgres(port, sql)),
    ):
        standby_url = shop.url.replace(str(shop.port), str(port))
        assert survey(standby_url).trouble == "no node is the primary"
        code, output = call(tmp_path, "run", shop.url, standby_url, *SHORT_RUN)
        assert code == 0 and "clients instead of 6" in output and re.search(r"also reached: [^:]*\(feed, walreceiver\)", output), output
        for text in (output, call(tmp_path, "check", "store/latest")[1]):
            assert "its existing configuration (isolation=serializable)" in text, text
        assert json.loads((tmp_path / "store/latest/results.json").read_text())["expected"] == "serializable"


@pytest.mark.timing
def test_publication_for_all_tables_is_refused_and_unlogged_tables_pass_it_by(shop, tmp_path):
    with shop.subscribed("all tables"), beside_orders(shop, subscriber=shop.copy):
        code, output = call(tmp_path, "run", shop.url, *TABLE)
        assert code == 254 and "publication feed (FOR ALL TABLES)" in output and "-o unlogged=true" in output, output
        for arguments in (TABLE, ("-o", "sql=all", *SHORT_RUN)):
            code, output = call(tmp_path, "run", shop.url, "-o", "unlogged=true", *arguments)
            assert code == 0, output
        assert "logical replica (feed)" in survey(f"postgresql://postgres:{PASSWORD}@127.0.0.1:{shop.port}/copy").warnings[0]


def test_published_schema_is_avoided_or_refused(shop):
    change = ["revoke create on database shop from clerk", "create publication feed for tables in schema public"]
    with changed(shop.admin, change, ["grant create on database shop to clerk", "drop publication feed"]):
        assert "publication feed (FOR TABLES IN SCHEMA)" in survey(shop.url).unsafe
        with changed(shop.admin, ["create schema work authorization clerk"], ["drop schema work"]):
            target, site = make_target(shop.url)
            assert asyncio.run(target.survey(site)).unsafe == ""
            assert target.list_writes("5b117b-") == ["tables named work.splitbrain_5b117b_* in the database shop"]
            set_up_run(shop.url)


def test_slot_that_streams_every_table_is_a_risk_and_an_inactive_one_is_named(shop):
    create = "select pg_create_logical_replication_slot('cdc', 'test_decoding'), pg_create_physical_replication_slot('old', true)"
    with changed(shop.admin, [create], ["select pg_drop_replication_slot('cdc'), pg_drop_replication_slot('old')"]):
        found = survey(shop.url)
        assert "slot cdc (test_decoding)" in found.risk and found.reaches[0].startswith("the slot old is inactive") and not found.unsafe
        assert survey(shop.url, unlogged="true").risk == ""
        reload = "select pg_reload_conf()"
        with changed(shop.admin, ["alter system set max_slot_wal_keep_size = '32MB'", reload], ["alter system reset all", reload]):
            wait_until(lambda: "the inactive slot old is lost after" in survey(shop.url).risk, 10)


@pytest.mark.parametrize(
    ("body", "field"),
    [
        ("raise warning 'do not drop or create (%)', tg_tag", "reaches"),
        ("insert into orders values (1)", "risk"),
        ("r := audit(tg_tag)", "risk"),
        ('r := "Audit"(tg_tag)', "risk"),
        ("if false then perform pglogical.replication_set_add_table('default', 1); end if", "unsafe"),
    ],
)
def test_event_trigger_is_judged_by_what_it_may_do(shop, body, field):
    with trigger(shop, body if field == "reaches" else f"if false then {body}; end if"):
        found = survey(shop.url)
    assert [name for name in ("reaches", "risk", "unsafe") if "event trigger watch" in str(getattr(found, name))] == [field]


def test_tables_that_a_trigger_publishes_are_rolled_back(shop):
    loop = "for r in select * from pg_event_trigger_ddl_commands() where command_tag = 'CREATE TABLE' and object_type = 'table' loop"
    before = shop.admin(POSTGRES_OBJECTS_SQL)
    with (
        changed(shop.admin, ["create publication feed"], ["drop publication feed"]),
        trigger(shop, f"{loop} execute 'alter publication feed add table ' || r.object_identity; end loop"),
    ):
        with pytest.raises(UsageError, match="the publication feed would include them"):
            set_up_run(shop.url)
        target, site = make_target(shop.url)
        with pytest.raises(Exception, match="the publication feed would include them"):
            asyncio.run(target.measure_isolation(site, [], print))
        assert shop.admin(POSTGRES_OBJECTS_SQL) == before


def test_warning_of_a_trigger_is_no_failure_but_its_error_ends_the_run(shop):
    with trigger(shop, "raise warning 'DDL needs a review'"):
        set_up_run(shop.url)
    with trigger(shop, "raise exception 'DDL is frozen'"), pytest.raises(UsageError, match=r"tables cannot be created .* DDL is frozen"):
        set_up_run(shop.url)


def test_missing_synchronous_standby_is_refused_and_a_cancelled_wait_is_no_success(shop):
    async def write():
        target, site = make_target(shop.url)
        client = target.client(target.access(site.nodes[0], site, 30))
        connection = await client.connect(client.access)
        writing = asyncio.ensure_future(connection.ask("insert into orders values (-1)"))
        await asyncio.to_thread(
            wait_until, lambda: shop.admin("select pg_cancel_backend(pid) from pg_stat_activity where wait_event = 'SyncRep'")
        )
        try:
            await writing
        finally:
            await connection.close()

    change = ["alter user clerk set client_min_messages = error", "alter system set synchronous_standby_names = '*'"]
    undo = ["alter system reset all", "select pg_reload_conf()", "alter user clerk reset all"]
    with changed(shop.admin, [*change, "select pg_reload_conf()"], undo):
        wait_until(lambda: "no standby is connected" in survey(shop.url).unsafe)
        assert survey(shop.url).may_be_starting
        shop.admin("checkpoint")  # the checkpointer passes the setting on to the sessions
        with pytest.raises(Indefinite, match="synchronous replication"):
            asyncio.run(write())
    wait_until(lambda: not survey(shop.url).unsafe)
    assert not survey(shop.url).may_be_starting


def test_connected_replica_does_not_stand_in_for_the_synchronous_standby(shop):
    def wait_for(names):
        change = [f"alter system set synchronous_standby_names = '{names}'", "select pg_reload_conf()"]
        return changed(shop.admin, change, ["alter system reset all", "select pg_reload_conf()"])

    with shop.subscribed("table orders"):
        with wait_for("absent"):
            wait_until(lambda: "commits would hang" in survey(shop.url).unsafe, 10)
        for names in ("any 1 (absent, Feed)", "*"):
            with wait_for(names):
                wait_until(lambda: not (found := survey(shop.url)).unsafe and "commits wait" in str(found.reaches), 10)


def test_refused_queries_are_named_and_do_not_look_like_silence(shop):
    objects = ["execute on function pg_control_system()", "select on pg_publication", "select on pg_stat_user_tables"]
    with changed(shop.admin, [f"revoke {each} from public" for each in objects], [f"grant {each} to public" for each in objects]):
        found = survey(shop.url)
    assert found.roles == {"n1": "primary"} and found.holds and "unknown whether a publication" in found.risk
    assert "permission denied for table pg_publication" in found.hidden[0]


def test_default_privileges_are_named(shop):
    alter = "alter default privileges for role clerk"
    with changed(shop.admin, [f"{alter} grant select on tables to public"], [f"{alter} revoke select on tables from public"]):
        assert survey(shop.url).reaches == ("default privileges open the run's tables to PUBLIC",)


@pytest.mark.parametrize(("limited", "free"), [("", 96), ("user clerk", 6), ("database shop", 6)])
def test_free_connections_follow_the_tightest_limit(shop, limited, free):
    change, undo = ([f"alter {limited} connection limit {limit}" if limited else "select"] for limit in (7, -1))
    with changed(shop.admin, change, undo), psycopg.connect(shop.url):
        wait_until(lambda: survey(shop.url).free_connections == free, 10)  # closed sessions linger for a moment


@pytest.mark.parametrize(
    ("own", "options", "model"),
    [
        ("serializable", {}, "serializable"),
        ("repeatable%5C%20read", {}, "snapshot-isolation"),
        ("read%5C%20uncommitted", {}, "read-committed"),
        ("serializable", {"isolation": "read-committed"}, "read-committed"),
    ],
)
def test_level_is_the_sessions_own_unless_an_option_gives_one(shop, own, options, model):
    assert set_up_run(f"{shop.url}?options=-c%20default_transaction_isolation%3D{own}", **options).model() == model


@needs_programs("pgbouncer")
def test_pooler_without_transactions_is_refused(shop):
    login = f"password '{url_servers.PASSWORD}' in role clerk"
    with changed(shop.admin, [f"create user app {login}"], ["drop user app"]), url_servers.run_pgbouncer(shop.port, "statement") as port:
        found = survey(f"postgresql://app:{url_servers.LOGIN}@127.0.0.1:{port}/shop")
    assert "not allowed in statement pooling mode" in found.unsafe and "transaction or session mode" in found.way_out
    assert "a pooler is in between" in found.hidden[0]


async def test_listed_statements_are_those_that_are_sent(shop, monkeypatch):
    await check_listed_statements(monkeypatch, PostgresConnection, shop.url, "read-committed")
