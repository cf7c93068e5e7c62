"""What a message may read and write, and the id by which its receiver could recognize it."""

import pytest

from splitbrain.nemeses.intercept.protocols.deliveries import hash_id
from splitbrain.nemeses.intercept.protocols.exchange import Exchange
from splitbrain.nemeses.intercept.protocols.redis_commands import describe_command
from splitbrain.nemeses.intercept.protocols.sql import parse_query
from splitbrain.nemeses.intercept.protocols.transactions import Session
from splitbrain.nemeses.intercept.traffic import Traffic
from tests.nemeses.protocol_cases import CASES, READY, STARTUP, postgres, replay_all, request, talk
from tests.nemeses.recording_relay import replay


def describe_access(each):
    return f"{' '.join(each.reads)} -> {' '.join(each.writes)}".strip()


BOTH = {
    "SELECT * FROM shop.A x JOIN b ON x.i = b.i, c AS y LEFT JOIN d USING (i) WHERE i IN (SELECT i FROM e) ORDER BY i, j": "a b c d e ->",
    "SELECT (SELECT max(i) FROM a), extract(year FROM t), j FROM (b JOIN (c, d) ON true), (SELECT i, j FROM e) s, f": "a b c d e f ->",
    "SELECT i FROM a GROUP BY i, j UNION SELECT i FROM b FOR UPDATE": "a b ->",
    "WITH a AS (SELECT * FROM a), x (i) AS (SELECT 1 FROM b) SELECT replace(i, 'a', 'b') FROM a, x": "a b x ->",
    "SELECT a.set, a.from FROM a JOIN b ON a.values = b.where, c": "a b c ->",
    "SELECT * FROM quick JOIN b ON true": "b quick ->",
    "SELECT * FROM events_20240131": "events_* ->",
    "INSERT INTO a (i, j) VALUES (1, now()), (2, (SELECT 1 FROM b))": "b -> a",
    "INSERT INTO a SELECT * FROM b, c": "b c -> a",
    "UPDATE a SET i = 1, j = (SELECT j FROM b) WHERE k IS DISTINCT FROM l": "a b -> a",
    "DELETE FROM a WHERE i IN (SELECT i FROM b)": "a b -> a",
    "SELECT charge(id) FROM a": "* -> *",
    "UPDATE a SET i = charge(i)": "* -> *",
    "INSERT INTO a VALUES (charge(1))": "* -> *",
    "CALL pay": "* -> *",
    "TRUNCATE a, b": "* -> *",
    "EXECUTE unknown": "* -> *",
    f"SELECT * FROM a WHERE i = '{'x' * (1 << 18)}": "* -> *",
}
POSTGRES = {
    'SELECT * FROM "Shop"."Orders", unnest(i) u, LATERAL (TABLE b) c': "b orders ->",
    "INSERT INTO a (i) VALUES (nextval('s')) ON CONFLICT (i) DO UPDATE SET i = 2, j = 3 RETURNING i, j": "a -> a",
    "UPDATE ONLY a SET i = 1 FROM b, c RETURNING i, j": "a b c -> a",
    "DELETE FROM a USING b, c": "a b c -> a",
    "WITH x AS (DELETE FROM a RETURNING *), y AS (UPDATE b SET i = 1) INSERT INTO c SELECT * FROM x": "a b x -> a b c",
    "WITH x AS (SELECT i FROM a FOR UPDATE SKIP LOCKED) UPDATE b SET i = 1 FROM x": "a b x -> b",
    "MERGE INTO a USING b ON true WHEN MATCHED THEN UPDATE SET i = 1 WHEN NOT MATCHED THEN INSERT (i) VALUES (1)": "a b -> a",
    "SELECT pg_advisory_lock(1)": "* ->",
    "SELECT * INTO b FROM a": "* -> *",
}
MYSQL = {
    "UPDATE `A` JOIN b ON true, c SET b.i = 1, j = 2": "a b c -> a b c",
    "DELETE a, b FROM a JOIN b WHERE i IN (SELECT i FROM c)": "a b c -> a b",
    "INSERT IGNORE a (i) VALUES (1) ON DUPLICATE KEY UPDATE i = VALUES(i), j = 1": "a -> a",
    'SELECT * FROM a JOIN "b" LIMIT 1, 2': "* a ->",  # with ANSI_QUOTES
    "REPLACE INTO a SET i = 1": "a -> a",
    "SELECT * FROM a USE INDEX FOR ORDER BY (i), b STRAIGHT_JOIN c": "a b c ->",
}


@pytest.mark.parametrize(("mysql", "cases"), [(False, BOTH | POSTGRES), (True, BOTH | MYSQL)], ids=["postgres", "mysql"])
def test_tables_of_statements(mysql, cases):
    found = {query[:200]: describe_access(parse_query(query.encode(), mysql)[0]) for query in cases}
    assert found == {query[:200]: expected for query, expected in cases.items()}


def test_a_commit_has_the_writes_of_its_transaction():
    script = b"PREPARE p AS DELETE FROM c; BEGIN; SELECT * FROM a; INSERT INTO b VALUES (1); EXECUTE p; COMMIT; BEGIN; SELECT pay(); END\0"
    found = [describe_access(each) for each in replay(talk(STARTUP, READY, postgres(b"Q", script)))]
    assert found == ["a ->", "-> b", "c -> c", "-> b c", "* -> *", "-> *"]


@pytest.mark.parametrize("mysql", [False, True])
@pytest.mark.parametrize("query", ["SELECT charge(id) FROM orders", "SELECT shop.charge(1)", "SELECT 1 FROM a WHERE charge(id) > 0"])
def test_a_select_that_calls_a_function_is_a_write(query, mysql):
    exchange = Session(mysql).track(*parse_query(query.encode(), mysql))
    assert (exchange.effect, exchange.meanings, exchange.writes) == (True, ("write",), ("*",))


def test_collections_of_mongodb_commands():
    found = {(each.name.partition(" ")[0], describe_access(each)) for each in replay_all(CASES["mongodb_pymongo"][0])}
    assert found >= {
        ("find", "products ->"),
        ("delete", "orders -> orders"),
        ("aggregate", "jobs orders products -> reports"),
        ("commitTransaction", "-> orders products"),
        ("createIndexes", "* -> *"),
    }


@pytest.mark.parametrize(
    ("case", "expected"), [("smtp_smtplib", "<17@shop.test>"), ("grpc_grpcio", "k"), ("kafka_librdkafka", 4242), ("kafka_python", "e")]
)
def test_delivery_ids_of_recordings(case, expected):
    assert replay_all(CASES[case][0])[0].delivery_id == hash_id(expected)


def test_keys_of_redis_commands():
    cases = {
        "GET price:17": "price:* ->",
        "MGET a b:1": "a b:* ->",
        "MSET a x b y": "a b -> a b",
        "LMOVE a b LEFT RIGHT": "a b -> a b",
        "KEYS a*": "* ->",
        "SUNIONSTORE a b": "* -> *",
        "EVAL x 1 a": "* -> *",
        "FLUSHDB": "* -> *",
    }
    assert {line: describe_access(describe_command(line.split()[0], line.encode().split())) for line in cases} == cases
    assert describe_access(*replay(talk(b"MULTI\r\nGET a\r\nDEL b\r\nEXEC\r\n"))) == "a b -> b"


@pytest.mark.parametrize(
    ("line", "headers", "body", "expected"),
    [
        (b"POST /a", b"Idempotency-Key: k\r\nWebhook-Id: w\r\n", b'{"id": 1}', "k"),
        (b"POST /a", b"X-Gitea-Delivery: d\r\n", b"", "d"),
        (b"POST /a", b"Ce-Id: c\r\n", b"", "c"),
        (b"POST /a", b"X-Request-Id: r\r\nTraceparent: t\r\n", b'{"order": {"id": 1}, "id": null}', ""),
        (b"POST /a", b"", b'{"id": 1, "eventId": "e", "long": "%b"}' % (b"x" * 20000), "e"),
        (b"POST /a", b"", b'[{"id": 1}]', ""),
        (b"PUT /a/17", b"", b'{"id": 1}', "/a/17"),
        (b"GET /a/17", b"Idempotency-Key: k\r\n", b"", ""),
    ],
    ids=range(8),
)
def test_delivery_ids_of_http(line, headers, body, expected):
    (exchange,) = replay(talk(request(line, headers + b"Content-Length: %d\r\n" % len(body), body)))
    assert exchange.delivery_id == hash_id(expected)


@pytest.mark.parametrize(
    ("case", "verb"), [("redis_celery", "LPUSH"), ("redis_dramatiq", "enqueue"), ("rabbitmq_celery", "publish celery")]
)
def test_each_job_has_its_own_delivery_id(case, verb):
    ids = [each.delivery_id for each in replay_all(CASES[case][0]) if verb in each.name]
    assert ids and all(ids) and len(set(ids)) == len(ids)


def test_a_transaction_has_the_first_delivery_id_of_its_members():
    whole = Exchange("MULTI")
    for delivery_id in ("", "first", "second"):
        whole.include(Exchange("LPUSH jobs", delivery_id=delivery_id))
    assert whole.delivery_id == "first"


def test_the_log_has_tables_and_delivery_ids():
    traffic = Traffic()
    traffic.begin([], [], [])
    for exchange in replay(talk(request(b"GET /a") + request(b"DELETE /a"))):
        traffic.note_request(("shop", "api"), "shop-1", exchange)
    logged = [(each["reads"], each["writes"], each["delivery_id"]) for each in traffic.take_log()]
    assert logged == [(["*"], [], ""), (["*"], ["*"], hash_id("/a"))]


@pytest.mark.parametrize(
    ("query", "fetched", "filtered", "swapped"),
    [
        ("SELECT a, t.b FROM t WHERE c = 1 ORDER BY d", "a t.b d", "c", ""),
        ('SELECT "t".* FROM "t" JOIN u ON u.a = "t"."b"', "t.*", "u.a t.b", ""),
        ("SELECT count(*), sum(a * 2) FROM t GROUP BY b", "", "a b", ""),
        ("UPDATE t SET a = a + b, c = 1 WHERE d > 0", "a b", "d", ""),
        ("UPDATE t SET a = 1, b = 2 WHERE b = 1 RETURNING c", "c", "b", "b"),
        ("UPDATE t SET a = 1 WHERE a < 1", "", "a", ""),
        ("INSERT INTO t (a, b) SELECT 1, c FROM u WHERE d IN (SELECT a FROM t)", "c a", "d", ""),
        ("INSERT INTO t (a, b) VALUES (1, 2) ON DUPLICATE KEY UPDATE a = 1, b = b + 1", "b", "", ""),
    ],
)
def test_the_columns_that_a_statement_reads(query, fetched, filtered, swapped):
    columns = Session(False).track(*parse_query(query.encode())).columns
    found = [{name for name in names.split() if len(name.rpartition(".")[2]) == 1} for names in columns]  # without keywords
    assert found == [set(fetched.split()), set(filtered.split()), set(swapped.split())]
