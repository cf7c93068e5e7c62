"""MariaDB and MySQL as an owner has set them up: what the preflight check finds, and runs beside the owner's replicas and application."""

import asyncio

import pymysql
import pytest

from splitbrain.harness.core.errors import UsageError
from splitbrain.targets.mariadb.connection import MariadbConnection
from testkit.owner import beside_owner
from testkit.programs import needs_programs
from testkit.servers import PASSWORD
from testkit.sql_owners import SHORT_RUN, ask_mysql, call, changed, make_target, open_mysql_shops, survey
from testkit.url_servers import wait_until
from tests.targets.sql_statements import check_listed_statements

pytestmark = [pytest.mark.cluster, pytest.mark.slow]
PRODUCTS = [
    pytest.param("mariadb", marks=needs_programs("mariadbd")),
    pytest.param("mysql", marks=needs_programs("micromamba")),
]


@pytest.fixture(scope="module", params=PRODUCTS)
def shops(request):
    """A primary; a writable replica that takes only `shop`; and one that renames it, and whose source has a name."""
    with open_mysql_shops(request.param, [], ["--replicate-do-db=shop"], ["--replicate-rewrite-db=shop->shop_copy"]) as opened:
        primary, filtered, renamed = opened
        renamed.admin("set sql_log_bin = 0", "create database shop_copy", "rename table shop.orders to shop_copy.orders")
        filtered.follow(primary)
        renamed.follow(primary, "first")
        primary.admin("insert into shop.orders values (0)")
        wait_until(lambda: filtered.admin("select * from shop.orders") and renamed.admin("select * from shop_copy.orders"))
        yield opened


@pytest.fixture
def primary(shops):
    return shops[0]


def locally(server, change, undo):
    """Change something on this server only."""
    return changed(lambda *statements: server.admin("set sql_log_bin = 0", *statements), change, undo)


def use_tables(url, use=None, **options):
    """Create a run's tables, pass a client to `use`, and remove them. Return the target."""

    async def run():
        target, site = make_target(url, **options)
        try:
            await target.read_settings(target.access(site.nodes[0], site))
            client = target.client(target.access(site.nodes[0], site, 30))
            await (use(client) if use else client.write("k", 1))
            await client.close()
        finally:
            await target.tidy(site, "5b117b-")
        return target

    return asyncio.run(run())


def beside_orders(shops):
    """The application logs in anew for each order."""
    shops[0].admin("use shop", "delete from orders where id > 0")
    readers = {
        name: lambda server=server, name=name: [row[0] for row in server.admin(f"select id from {name.partition(' ')[0]}.orders")]
        for name, server in zip(("shop on the primary", "shop on its replica", "shop_copy"), shops, strict=True)
    }

    wait_until(lambda: all(read() == [0] for read in readers.values()))

    def write(number):
        ask_mysql(shops[0].port, "use shop", f"insert into orders values ({number})", user="clerk")

    return beside_owner(write, readers, lambda: [server.list_objects() for server in shops])


@pytest.mark.timing
def test_run_beside_filtered_replicas_and_application_with_few_connections(shops, primary, tmp_path):
    change = ["alter user clerk with max_user_connections 9", "set global transaction isolation level serializable"]
    undo = ["alter user clerk with max_user_connections 0", "set global transaction isolation level repeatable read"]
    with locally(primary, change, undo), beside_orders(shops):
        code, output = call(tmp_path, "run", primary.url, "-o", "sql=all", *SHORT_RUN)
    assert code == 0 and "clients instead of 6" in output and "also reached: the binary log (ROW)" in output, output
    assert "no violation of serializab" in output and "its existing configuration (isolation=serializable)" in output, output


@pytest.mark.parametrize("binlog_format", ["row", "statement"])
def test_filters_treat_tables_and_rows_alike_also_in_a_database_of_the_runs_own(shops, primary, binlog_format):
    with locally(primary, [f"set global binlog_format = {binlog_format}"], ["set global binlog_format = row"]), beside_orders(shops):
        for url in (primary.url, primary.admin_url):
            use_tables(url)


@pytest.mark.timing
def test_isolation_table_with_safe_updates_and_filtered_replicas(shops, primary, tmp_path):
    with locally(primary, ["set global sql_safe_updates = 1"], ["set global sql_safe_updates = 0"]), beside_orders(shops):
        code, output = call(tmp_path, "run", primary.url, "--yes", "--isolation-table", "-o", "isolation=repeatable-read")
    assert code == 0, output


def test_replica_is_recognized_with_and_without_the_privilege(shops):
    primary, *replicas = shops
    found = survey(primary.url)
    assert (found.unsafe, found.risk, found.trouble) == ("", "", "") and "whether 127.0.0.1" in found.hidden[0]
    for url in (each for server in replicas for each in (server.url, server.admin_url)):
        found = survey(url)
        assert found.trouble == "no node is the primary" and found.way_out.endswith("is a replica")
    found = survey(primary.admin_url, replicas[0].admin_url)
    assert found.trouble == "" and "is a replica" not in str(found.hidden) and "Replicate_Do_DB=shop" in found.warnings[0]


def test_stopped_replica_is_not_taken_for_a_primary(shops):
    replica = shops[1]
    with changed(replica.admin, [f"stop {replica.word}"], [f"start {replica.word}"]):
        assert "is a stopped replica" in survey(replica.admin_url).way_out
        found = survey(replica.url)
        assert "seems to be a replica" in found.unsafe and "grant this user REPLICA" in found.way_out


def test_filter_that_passes_tables_without_their_database_is_refused(shops):
    primary, _, replica = shops
    change = "set global first.replicate_wild_do_table = '{}'" if replica.product == "mariadb" else "change replication filter {}"
    values = ("%.t%", "") if replica.product == "mariadb" else ("replicate_wild_do_table = ('%.t%')", "replicate_wild_do_table = ()")
    stop, start = (f"{verb} all slaves" if replica.product == "mariadb" else f"{verb} replica" for verb in ("stop", "start"))
    with changed(replica.admin, *([stop, change.format(value), start] for value in values)):
        assert "would pass the run's tables but not its database" in survey(primary.admin_url, replica.admin_url).unsafe
        assert survey(primary.admin_url, replica.admin_url, database="shop").unsafe == ""


def test_own_database_needs_consent_until_all_replicas_are_named(shops):
    urls = [server.admin_url for server in shops]
    wait_until(lambda: "replicate-wild-do-table" in survey(*urls[:2]).risk, 10)  # an earlier test has restarted replication
    wait_until(lambda: survey(*urls).risk == "", 10)


def test_administrator_does_not_write_to_a_read_only_server(primary):
    with locally(primary, ["set global read_only = 1"], ["set global read_only = 0"]):
        assert survey(primary.admin_url).way_out.endswith("is read-only")


def test_limits_of_the_account_are_read(primary):
    alter = "alter user clerk with"
    with (
        locally(primary, [f"{alter} max_user_connections 7"], [f"{alter} max_user_connections 0"]),
        pymysql.connect(host="127.0.0.1", port=primary.port, user="clerk", password=PASSWORD),
    ):
        wait_until(lambda: survey(primary.url).free_connections == 6, 10)  # closed sessions linger for a moment
    assert 140 < survey(primary.url).free_connections <= 151
    for limit in ("QUERIES", "UPDATES", "CONNECTIONS"):
        with locally(primary, [f"{alter} max_{limit}_per_hour 500"], [f"{alter} max_{limit}_per_hour 0"]):
            assert f"MAX_{limit}_PER_HOUR 500" in survey(primary.url).unsafe


def test_user_whose_drop_is_withheld_in_the_database_is_refused(primary):
    grants = ["grant all on `sho%`.* to dev", "grant select, insert, update, delete, create on shop.* to dev"]
    if primary.product == "mysql":
        everything = "grant select, insert, update, delete, create, drop on *.* to dev"
        grants = ["set global partial_revokes = on", everything, "revoke drop on shop.* from dev"]
    with locally(primary, [f"create user dev identified by '{PASSWORD}'", *grants], ["drop user dev"]):
        with pytest.raises(pymysql.Error, match="DROP command denied"):
            ask_mysql(primary.port, "drop table shop.missing", user="dev")
        with pytest.raises(UsageError, match="lacks DROP on"):
            survey(primary.url.replace("clerk", "dev"))


def test_select_limit_does_not_cut_reads_short(primary):
    async def read_back(client):
        await client.add("s", 1), await client.add("s", 2)
        assert len(await client.elements("s")) == 2

    before = primary.list_objects()
    with locally(primary, ["set global sql_select_limit = 1"], ["set global sql_select_limit = default"]):
        use_tables(primary.url, read_back)
    assert primary.list_objects() == before


@pytest.mark.parametrize(
    ("level", "binlog_format", "message"),
    [("read uncommitted", "row", "own isolation level is READ UNCOMMITTED"), ("read committed", "statement", "refuses every write")],
)
def test_level_at_which_no_load_can_be_checked_is_refused(primary, level, binlog_format, message):
    change = [f"set global transaction isolation level {level}", f"set global binlog_format = {binlog_format}"]
    with locally(primary, change, ["set global transaction isolation level repeatable read", "set global binlog_format = row"]):
        with pytest.raises(UsageError, match=message):
            use_tables(primary.url)
        assert use_tables(primary.url, isolation="serializable").model() == "serializable"


async def test_listed_statements_are_those_that_are_sent(primary, monkeypatch):
    await check_listed_statements(monkeypatch, MariadbConnection, primary.url, "read-committed")


def test_a_replica_that_filters_the_runs_database_counts_as_untested(shops):
    urls = [server.admin_url for server in shops]
    found = survey(*urls)
    assert (found.replicas, found.without_replica) == (2, ("n2",))
    assert survey(*urls, database="shop").without_replica == ("n3",)


@pytest.mark.parametrize("product", PRODUCTS)
def test_a_copy_writes_to_the_database_that_the_primary_logs(product):
    with open_mysql_shops(product, ["--binlog-do-db=shop"], []) as (primary, replica):
        replica.follow(primary)
        assert survey(primary.admin_url, replica.admin_url).replicas == 1
        target, site = make_target(primary.admin_url, replica.admin_url)
        target.run_facts = target.run_facts._replace(is_on_copy=True)
        asyncio.run(target.read_settings(target.access(site.nodes[0], site)))
        wait_until(lambda: replica.admin("show tables from shop like '%things'"))
