"""How statements, keys and paths are named: as a developer would, and without values."""

import pytest

from splitbrain.nemeses.intercept.protocols.names import build_group_name, build_name, mask_key, mask_path, split_words
from splitbrain.nemeses.intercept.protocols.redis_commands import describe_command
from splitbrain.nemeses.intercept.protocols.sql import parse_query
from splitbrain.nemeses.intercept.protocols.transactions import Session


def track(sql, mysql=False):
    """Return the names of a query's exchanges, with ! after those that have an effect."""
    session = Session(mysql)
    exchanges = [session.track(statement) for statement in parse_query(sql.encode(), mysql)]
    return "; ".join(exchange.name + "!" * exchange.effect for exchange in exchanges if exchange)


@pytest.mark.parametrize(
    ("sql", "expected"),
    [
        ('/* a /* DELETE */ b */ -- c\n select * from public."Products" p join orders o on true', "SELECT Products"),
        ("SELECT extract(day FROM made), (SELECT 1 FROM inner_table) FROM products FOR NO KEY UPDATE", "SELECT products FOR UPDATE"),
        ("SELECT a IS DISTINCT FROM b FROM (SELECT * FROM products) AS x", "SELECT products"),
        ("(SELECT 1 FROM a) UNION (SELECT 1 FROM b)", "SELECT a"),
        ("WITH recent(id) AS (SELECT id FROM orders) SELECT * FROM recent", "SELECT orders"),
        ("WITH j AS (SELECT id FROM jobs FOR UPDATE SKIP LOCKED) UPDATE jobs SET a = 1 FROM j", "UPDATE jobs!"),
        (
            "WITH d AS (DELETE FROM outbox RETURNING *) INSERT INTO sent SELECT * FROM d ON CONFLICT (a) DO UPDATE SET a = 1",
            "DELETE outbox, INSERT sent!",
        ),
        ("INSERT INTO events_20240131 VALUES ($$ ; DELETE FROM a $$, $x$ $$; DROP $x$, E'\\'; COMMIT')", "INSERT events_*!"),
        ("UPDATE ONLY shop.products SET note = 'cut off; DELETE FROM secret", "UPDATE products!"),
        ('DELETE FROM "a\x1b[2Jb"', "DELETE a?[2Jb!"),
        ("CALL shop.restock(1)", "CALL restock!"),
        ("SELECT id FROM queue.fetch_job($1::varchar(10))", "SELECT fetch_job()!"),
        ("SELECT coalesce(defer_job('x'), 0)", "SELECT defer_job()!"),
        ("SELECT pg_advisory_xact_lock(7)", "SELECT pg_advisory_xact_lock()"),
        ("BEGIN; SELECT make_payment(1); COMMIT", "SELECT make_payment(); COMMIT (SELECT make_payment())!"),
        ("BEGIN; SELECT charge(id) FROM orders; COMMIT", "SELECT charge() FROM orders; COMMIT (SELECT charge() FROM orders)!"),
        ("SELECT DISTINCT ON (a) charge(id) FROM orders", "SELECT charge() FROM orders!"),
        ("SELECT * FROM orders o, LATERAL charge(o.id) c(total)", "SELECT charge() FROM orders!"),
        ("SELECT billing.round(1); SELECT field(1)", "SELECT round()!; SELECT field()!"),
        ("SELECT pg_advisory_xact_lock(7), charge(7)", "SELECT charge()!"),
        ("SELECT pg_terminate_backend(pid) FROM pg_stat_activity", "SELECT pg_terminate_backend()!"),
        ("VALUES (charge(1)); SELECT * INTO copy FROM orders", "SELECT charge()!; SELECT INTO!"),
        ("EXPLAIN DELETE FROM a; EXPLAIN (ANALYZE, BUFFERS) DELETE FROM b; ANALYZE c", "DELETE b!"),
        (
            "SELECT to_char(now(), 'Y'), sha256(a)::varchar(9), rank() OVER (ORDER BY (a)), mode() WITHIN GROUP (ORDER BY a), "
            "jsonb_build_object('a', nextval('s')) FROM orders, unnest(b) u(c) WHERE a BETWEEN (1) AND (2) HAVING (true) LIMIT (1)",
            "SELECT orders",
        ),
        ("SELECT pg_catalog.pg_table_is_visible(oid), pg_get_expr(a, b), obj_description(oid) FROM pg_class", ""),
        ("WITH claim AS (SELECT * FROM claim(1)) SELECT * FROM claim", "SELECT claim()!"),
        ("SELECT * FROM charge(1) AS (total int); SELECT public.next(1)", "SELECT charge()!; SELECT next()!"),
        ("SELECT a OPERATOR(pg_catalog.+) charge(1) FROM orders", "SELECT charge() FROM orders!"),
        (
            "WITH RECURSIVE c(n) AS (SELECT 1), d(m) AS NOT MATERIALIZED (VALUES (2)) SELECT * FROM c, d JOIN orders ON true",
            "SELECT orders",
        ),
        ("SELECT st_union(a), l2_distance(a, b) FROM t, unnest(c) WITH ORDINALITY u(d, n) WHERE e BETWEEN SYMMETRIC (1) AND 2", "SELECT t"),
        ("SELECT pg_notify('a', 'b')", "SELECT pg_notify()!"),
        ("CREATE TABLE IF NOT EXISTS a (b int); ALTER USER ann PASSWORD 'secret'", "CREATE TABLE a!; ALTER USER!"),
        ("PREPARE p (int) AS DELETE FROM jobs WHERE id = $1; EXECUTE p(1); DEALLOCATE p", "DELETE jobs!"),
        ("SELECT 1; SELECT pg_catalog.version(), now(); SELECT format_type(1) FROM pg_catalog.pg_type; ;", ""),
        ("SELECT * FROM information_schema.tables; SET a = 1; SHOW a; DISCARD ALL; COMMIT", ""),
        ("BEGIN; SELECT * FROM a; COMMIT; BEGIN; DELETE FROM a; ROLLBACK; COMMIT", "SELECT a; DELETE a"),
        (
            "START TRANSACTION; DELETE FROM a; DELETE FROM a; SELECT f(); END",
            "DELETE a; DELETE a; SELECT f(); COMMIT (DELETE a, SELECT f())!",
        ),
        ("BEGIN; DELETE FROM a; COMMIT AND CHAIN; DELETE FROM b", "DELETE a; COMMIT (DELETE a)!; DELETE b"),
        ("BEGIN; SAVEPOINT s; DELETE FROM a; ROLLBACK TO SAVEPOINT s; COMMIT", "DELETE a"),
    ],
)
def test_postgres_statements(sql, expected):
    assert track(sql) == expected


@pytest.mark.parametrize(
    ("sql", "expected"),
    [
        ('# note\nINSERT IGNORE INTO `shop`.`order` VALUES ("a\\"; DELETE FROM b") ON DUPLICATE KEY UPDATE a = 1', "INSERT order!"),
        ("SELECT replace(a, 'x', 'y') FROM t LOCK IN SHARE MODE; REPLACE INTO t VALUES (1)", "SELECT t FOR SHARE; REPLACE t!"),
        ("SELECT @@version, LAST_INSERT_ID() FROM DUAL; SET NAMES utf8mb4; USE shop", ""),
        ("SET @total = charge(1); SET sql_mode = concat(@@sql_mode, 'x'); SELECT age(1)", "SELECT charge()!; SELECT age()!"),
        ("SELECT date_format(a, 'x') FROM t USE INDEX (i) WHERE MATCH (a) AGAINST ('x')", "SELECT t"),
        ("SET autocommit=0; DELETE FROM a; SET @@session.autocommit = ON; DELETE FROM b", "DELETE a; COMMIT (DELETE a)!; DELETE b!"),
        ("SELECT SQL_NO_CACHE (a), `COUNT`(b), localtime() FROM t STRAIGHT_JOIN (SELECT 1) u", "SELECT t"),
        ("SET STATEMENT max_statement_time=1 FOR UPDATE t SET a = 1; SET STATEMENT a=1 FOR SELECT b FROM t", "UPDATE t!; SELECT t"),
        ("SET STATEMENT a=1 FOR", ""),
        ("BEGIN; DELETE FROM a; BEGIN; DROP TABLE b", "DELETE a; COMMIT (DELETE a)!; DROP TABLE b!"),
    ],
)
def test_mysql_statements(sql, expected):
    assert track(sql, mysql=True) == expected


@pytest.mark.parametrize("mysql", [False, True])
@pytest.mark.parametrize("prefix", sorted(split_words("pg current json jsonb array to txid regexp has inet uuid generate date make st")))
def test_a_function_is_not_taken_for_a_built_in_by_part_of_its_name(prefix, mysql):
    assert (
        track(f"SELECT {prefix}_invoice(1); SELECT touch_timestamp(1)", mysql) == f"SELECT {prefix}_invoice()!; SELECT touch_timestamp()!"
    )


def test_a_commit_has_the_values_that_its_writes_returned():
    session = Session()
    begin, update, commit = parse_query(b"BEGIN; UPDATE jobs SET state = 'taken' RETURNING id; COMMIT")
    session.track(begin)
    session.track(update, "17").answer_text = "4242"
    assert session.track(commit).text == "'taken' 17 4242"


@pytest.mark.parametrize(
    ("key", "expected"),
    [
        ("price:17", "price:*"),
        ("celery-task-meta-abcdefab-ceea-467f-a0e6-7a1b2c3d4e5f", "celery-task-meta-*"),
        (":1:user_42:{cart}", ":*:user_*:{cart}"),
        ("session:xKq-aBcD_zzQ", "session:*"),
        ("login:ann@example.com:v2", "login:*:v2"),
        ("bull:sendEmail:wait", "bull:sendEmail:wait"),
        ("a\x00\nb", "*"),
    ],
)
def test_keys(key, expected):
    assert mask_key(key) == expected


def test_paths():
    assert (
        mask_path("/api/v1/oauth2/line-items/17/xKqaBcDe/ann%40x.org/deadbeef/report.pdf") == "/api/v1/oauth2/line-items/*/*/*/*/report.pdf"
    )


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("BRPOP mail celery 1", "BRPOP celery mail"),
        ("BLMPOP 0 2 b a LEFT", "BLMPOP a b"),
        ("XREAD BLOCK 0 STREAMS events:1 events:2 $ $", "XREAD events:*"),
        ("EVALSHA ABCDEF0123 1 lock:7 hunter", "EVAL abcdef lock:*"),
        ("FCALL reserve 0 ack", "FCALL reserve ack"),
        ("SCAN 17 MATCH a", "SCAN"),
    ],
)
def test_redis_commands(command, expected):
    assert describe_command(command.split()[0], command.encode().split()).name == expected


def test_long_names_are_cut():
    assert build_name("GET", "a" * 200) == f"GET {'a' * 115}…"
    assert build_group_name("COMMIT", [f"UPDATE {letter * 40}" for letter in "abc"]) == f"COMMIT (UPDATE {'a' * 40}, UPDATE {'b' * 40}, …)"
