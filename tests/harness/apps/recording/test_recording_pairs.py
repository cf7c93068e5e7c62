"""Which recorded requests are raced with each other: those whose reads and writes conflict twice, on the same rows."""

import asyncio
import uuid

import pytest

from splitbrain.harness.apps.recording.choosing import MAX_ALIKE, Link, list_pairs
from splitbrain.harness.apps.verdict.scope import Stage
from tests.harness.apps.simulated_recording import RecordedApplication, count_rows, list_names
from tests.harness.apps.sql_application import SqlApplication
from tests.harness.recorded_footprints import book, record


def move(sql="BEGIN; {}; {}; COMMIT"):
    updates = (f"UPDATE t1 SET c1 = c1 + 5 WHERE id = {key}" for key in (1, 2))
    return record("POST /move", sql.format(*updates), *(("t1", {"id": key, "c1": 0}, {"id": key, "c1": 5}) for key in (1, 2)))


def list_raced(*footprints):
    return [(pair.link, pair.stage) for pair in list_pairs(footprints) if pair.stage is not None and len(set(pair.list_routes())) > 1]


def test_requests_that_check_each_others_table_are_a_pair_only_on_the_same_key():
    assert list_raced(book("t1", "t2", 7), book("t2", "t1", 7)) == [(Link.MUTUAL, Stage.LIKELY_RACE)]
    assert not list_raced(book("t1", "t2", 7), book("t2", "t1", 8))


def test_a_refused_request_is_paired_with_the_one_whose_row_it_saw():
    earlier, work, rest = book("t2", "t1", 8), book("t1", "t2", 7), book("t2", "t1", 7, 409)
    [pair] = [each for each in list_pairs([earlier, work, rest]) if each.link is not Link.SAME_ROW]
    assert (pair.link, pair.candidates) == (Link.MUTUAL, [(work, rest)])


@pytest.mark.parametrize(
    ("reads", "writes", "is_raced"),
    [
        ("SELECT c1 FROM t1 WHERE id = 1; SELECT c1 FROM t1 WHERE id = 2", "BEGIN; {}; {}; COMMIT", True),
        ("SELECT c1 FROM t1 WHERE id = 1; SELECT c1 FROM t1 WHERE id = 3", "BEGIN; {}; {}; COMMIT", False),
        ("SELECT sum(c1) FROM t1", "BEGIN; {}; {}; COMMIT", False),
        ("SELECT sum(c1) FROM t1", "{}; {}", True),
        ("SELECT 1 FROM t1 WHERE c1 = 0; SELECT 1 FROM t1 WHERE c1 = 5", "BEGIN; {}; {}; COMMIT", True),
    ],
)
def test_a_read_is_paired_with_a_write_that_it_can_see_half_done(reads, writes, is_raced):
    assert list_raced(move(writes), record("GET /total", reads)) == ([(Link.TWO_LOOKS, Stage.READ_RACE)] if is_raced else [])


def test_a_request_that_has_learned_a_new_id_is_not_paired_with_its_maker():
    rows = ("t1", None, {"id": 7, "c1": "a"}), ("t2", None, {"id": 9, "c1": 7})
    create = record("POST /new", "INSERT INTO t1 (c1) VALUES ('a'); INSERT INTO t2 (c1) VALUES (7)", *rows)
    assert not list_raced(create, record("GET /*", "SELECT * FROM t1 WHERE id = 7; SELECT * FROM t2 WHERE c1 = 7"))


def test_shared_code_is_raced_in_a_few_pairs_and_hides_no_other_conflict():
    def visit(route, sql="", *rows):
        touch = "SELECT c1 FROM t0 WHERE id = 1; UPDATE t0 SET c1 = 2 WHERE id = 1"
        return record(route, f"{touch}; {sql}", ("t0", {"id": 1, "c1": 1}, {"id": 1, "c1": 2}), *rows)

    def check_then_add(own, other):
        return visit(f"POST /{own}", f"SELECT 1 FROM {other}; INSERT INTO {own} VALUES (5)", (own, None, {"id": 5}))

    pairs = list_pairs([check_then_add("x", "y"), *(visit(f"POST /{name}") for name in "abcdefgh"), check_then_add("y", "x")])
    assert len(pairs) == 45 and sum(pair.stage is not None for pair in pairs) == MAX_ALIKE + 1
    assert next(pair.stage for pair in pairs if pair.list_routes() == ["POST /x", "POST /y"]) is Stage.LIKELY_RACE


@pytest.mark.costly
def test_write_skew_across_tables_is_found(monkeypatch):
    def check_then_add(table, other):
        async def handle(app, day):
            if await app.query(f"SELECT {other}", lambda: (other, day) in app.db.rows):
                return 409
            await app.query(f"INSERT {table}", lambda: app.db.rows.update({(table, day): {"booked": True}}))
            return 200

        return handle

    app = RecordedApplication(work=check_then_add("t1", "t2"), rest=check_then_add("t2", "t1"))
    [name] = list_names(app.test(monkeypatch, "rest 2", "work 1", "rest 1", scope="likely-races"))
    assert name.endswith(" in POST /rest + POST /work")


@pytest.mark.costly
@pytest.mark.parametrize("commits_first", [False, True])
def test_a_job_that_is_sent_before_its_commit_is_found(monkeypatch, commits_first):
    async def work(app, key):
        await asyncio.sleep(0.4)
        await app.query("DELETE queue", route="worker db")
        if await app.query("SELECT t1", lambda: count_rows(app, "t1", key=key), "worker db"):
            await app.query("INSERT t2", lambda: app.db.add("t2", size=1), "worker db")

    async def invite(app, body):
        key = str(uuid.uuid4())
        commit = app.query("COMMIT t1", lambda: app.db.add("t1", key=key))
        if commits_first:
            await commit
        await app.query("INSERT queue", lambda: app.start_job(work(app, key)))
        if not commits_first:
            await commit
        return 202

    assert RecordedApplication(invite=invite).test(monkeypatch, "invite", scope="likely-races").valid is commits_first


@pytest.mark.costly
@pytest.mark.parametrize("lines", [("get", "put", "get"), ("put", "get")], ids=" ".join)
def test_a_read_that_fills_a_cache_is_raced_with_the_write_that_invalidates_it(monkeypatch, lines):
    async def change_price(app, body):
        await app.sql("UPDATE products SET price = 20")
        await app.sql("DELETE FROM cache")
        return 204

    async def show(app, body):
        if not (rows := await app.sql("SELECT value FROM cache")):
            rows = await app.sql("SELECT price FROM products")
            await app.sql("REPLACE INTO cache VALUES (1, ?)", rows[0][0])
        return {"price": rows[0][0]}

    schema = "CREATE TABLE products (id INTEGER PRIMARY KEY, price); CREATE TABLE cache (id INTEGER PRIMARY KEY, value);"
    app = SqlApplication(schema + "INSERT INTO products VALUES (1, 10)", put=change_price, get=show)
    assert list_names(app.test(monkeypatch, *lines, scope="races")) == ["race: later answers in GET /get + POST /put"]
