"""Recorded requests are judged by what clients can see and by what the application reads, whatever its tables are called."""

import asyncio
import re
import secrets
import time
from datetime import UTC, datetime
from pathlib import Path

import msgspec
import pytest

from splitbrain.harness.apps.recording import probing
from splitbrain.harness.apps.recording.accepted import load_accepted
from splitbrain.harness.apps.verdict.judge import SEEN
from splitbrain.harness.apps.verdict.rules import RULES
from splitbrain.harness.apps.verdict.verdict import check_trials
from splitbrain.harness.apps.verdict.weights import GROUNDS
from splitbrain.harness.report.kinds import make_report
from tests.harness.apps.simulated_recording import list_names
from tests.harness.apps.sql_application import SqlApplication

NAMES = [("accounts", "balance"), ("t1", "c1"), ("class_sessions", "seats_left"), ("log", "history"), ("jobs", "attempts")]


def list_rules(results):
    return [each.witness["decided_by"] for each in results.anomalies]


def list_warnings(results):
    return [each["witness"] for each in results.checkers["scenarios"]["facts"]["warnings"]]


@pytest.fixture(params=["cheap", "slow"])
def probes(request, monkeypatch):
    """Probes that follow every trial, and probes that follow only one whose stored data differs."""
    monkeypatch.setattr(probing, "CHEAP_S", 10 if request.param == "cheap" else -1)


@pytest.mark.costly
@pytest.mark.parametrize(("table", "column"), NAMES)
@pytest.mark.parametrize("fetched", ["column", "row"])
@pytest.mark.parametrize("is_atomic", [False, True])
def test_a_lost_update_does_not_depend_on_names(monkeypatch, table, column, fetched, is_atomic):
    async def take(app, body):
        [(*_, old)] = await app.sql(f"SELECT {column if fetched == 'column' else '*'} FROM {table} WHERE id = 1")
        if is_atomic:
            await app.sql(f"UPDATE {table} SET {column} = {column} - 1 WHERE id = 1")
        else:
            await app.sql(f"UPDATE {table} SET {column} = ? WHERE id = 1", old - 1)
        return 204

    app = SqlApplication(f"CREATE TABLE {table} (id INTEGER PRIMARY KEY, {column}); INSERT INTO {table} VALUES (1, 10)", take=take)
    results = app.test(monkeypatch, "take")
    assert list_names(results) == ([] if is_atomic else [f"race: {table} ({column} changed less) in POST /take"])
    assert results.valid is is_atomic


@pytest.mark.costly
@pytest.mark.parametrize("table", ["loans", "loan_history", "t1", "session"])
def test_a_request_is_tested_whatever_its_table_is_called(monkeypatch, table):
    async def lend(app, body):
        if await app.sql(f"SELECT 1 FROM {table} WHERE book = 7"):
            return 409
        await app.sql(f"INSERT INTO {table} (book) VALUES (7)")
        return 204

    results = SqlApplication(f"CREATE TABLE {table} (id INTEGER PRIMARY KEY, book)", lend=lend).test(monkeypatch, "lend", "lend")
    assert list_names(results) == [f"race: {table} (more rows) in POST /lend"]
    assert "decided by    the rule too-much (queried)" in make_report(results).format(in_full=True)


@pytest.mark.costly
@pytest.mark.parametrize("column", ["tries", "intentos"])
def test_a_diagnostic_that_nothing_reads_is_a_warning_whatever_it_is_called(monkeypatch, probes, column):
    async def fill(app, body):
        for tries in range(1, 9):
            [(old,)] = await app.sql("SELECT litres FROM tanks")
            if await app.sql(f"UPDATE tanks SET litres = ?, {column} = ? WHERE litres = ?", old + 5, tries, old):
                return 204
        return 409

    app = SqlApplication(f"CREATE TABLE tanks (id INTEGER PRIMARY KEY, litres, {column}); INSERT INTO tanks VALUES (1, 0, 0)", fill=fill)
    results = app.test(monkeypatch, "fill")
    assert results.valid is True
    assert [(each["grounds"], each["guessed"]) for each in list_warnings(results)] == [(["never-read"], [])]


def test_a_lost_update_of_a_date_is_found(monkeypatch):
    async def pay(app, body):
        [(until,)] = await app.sql("SELECT paid_until FROM meters")
        await app.sql("UPDATE meters SET coins = coins + 1, paid_until = datetime(?, '1 hour')", until)
        return 204

    schema = "CREATE TABLE meters (id INTEGER PRIMARY KEY, coins, paid_until); INSERT INTO meters VALUES (1, 0, '2050-05-05 12:00:00')"
    [anomaly] = SqlApplication(schema, pay=pay).test(monkeypatch, "pay").anomalies
    assert anomaly.witness["values"] == "meters.paid_until: moved by +3600 s, but moved by +7200 s in turn"


@pytest.mark.costly
@pytest.mark.parametrize("column", ["bay_id REFERENCES bays", "bay_id", "c1"])
def test_one_resource_that_is_given_to_two_requests_is_found(monkeypatch, column):
    name = column.split()[0]

    async def park(app, body):
        [(bay,)] = await app.sql(f"SELECT min(id) FROM bays WHERE id NOT IN (SELECT {name} FROM cars)")
        await app.sql(f"INSERT INTO cars ({name}) VALUES (?)", bay)
        return 204

    schema = "CREATE TABLE bays (id INTEGER PRIMARY KEY); INSERT INTO bays VALUES (1), (2), (3);"
    schema += f"CREATE TABLE cars (id INTEGER PRIMARY KEY, {column})"
    assert SqlApplication(schema, park=park).test(monkeypatch, "park").valid is False


def test_the_clock_and_chance_are_masked_in_rows_and_answers(monkeypatch, probes):
    async def log_in(app, body):
        now, token = datetime.now(UTC), secrets.token_hex(8)
        await app.sql("UPDATE t1 SET c1 = ?, c2 = ?, c3 = ?, c4 = c4 + 1", now.isoformat(), time.time() + 86400, token)
        await app.sql("SELECT c1, c2, c3 FROM t1")
        return {"token": token, "at": now.isoformat()}

    async def show(app, body):
        [(token, count)] = await app.sql("SELECT c3, c4 FROM t1")
        return f"<html><p>{token}</p><b>{count}</b><i>{time.monotonic():.0f} s ago</i><input value='{secrets.token_hex(4)}'></html>"

    schema = (
        f"CREATE TABLE t1 (id INTEGER PRIMARY KEY, c1, c2, c3, c4); INSERT INTO t1 VALUES (1, '2020-01-01 00:00', {time.time()}, '', 0)"
    )
    results = SqlApplication(schema, login=log_in, get=show).test(monkeypatch, "login", "get")
    assert results.valid is True
    assert "only counted, because their values vary between equal trials: t1.c3" in results.notes


def test_a_late_repeat_is_not_blamed_for_the_minute_in_its_answer(monkeypatch):
    async def visit(app, body):  # a race leaves a warning, which is repeated at the end
        count = await app.sql("SELECT 1 FROM accounts WHERE status = 'new'")
        await app.sql("UPDATE accounts SET status = 'seen'")
        for _ in count:
            await app.sql("INSERT INTO visits (page) VALUES (1)")
        # What varies only in the second answer makes the references run twice, before the minute changes.
        token = "" if count else secrets.token_hex(8)
        return {"minute": sum(line.startswith("  confirming") for line in app.said), "token": token}

    schema = "CREATE TABLE accounts (id INTEGER PRIMARY KEY, status); INSERT INTO accounts VALUES (1, 'new');"
    results = SqlApplication(schema + "CREATE TABLE visits (id INTEGER PRIMARY KEY, page)", visit=visit).test(monkeypatch, "visit")
    assert results.valid is True and not any(each["expression"] == "race" for each in list_warnings(results))


def build_closing(shows):
    """Two concurrent requests each write a row to a log that is only read by its key, if at all."""

    async def close(app, body):
        if await app.sql("SELECT 1 FROM accounts WHERE status = 'open'"):
            await app.sql("UPDATE accounts SET status = 'closed'")
            await app.sql("INSERT INTO audit_log (text) VALUES ('closed by Zebulonia')")
        return 204

    async def show(app, body):
        texts = [text for (text,) in await app.sql("SELECT text FROM audit_log WHERE id > 0")]
        return {"texts": texts} if shows == "json" else f"<ul class=log>{''.join(f'<li>{text}' for text in texts)}</ul>"

    schema = "CREATE TABLE accounts (id INTEGER PRIMARY KEY, status); INSERT INTO accounts VALUES (1, 'open');"
    return SqlApplication(schema + "CREATE TABLE audit_log (id INTEGER PRIMARY KEY, text)", close=close, get=show)


@pytest.mark.costly
def test_a_name_lowers_what_nothing_reads_and_one_line_overrules_it(monkeypatch, tmp_path):
    app = build_closing("")
    results = app.test(monkeypatch, "close")
    assert results.valid is True and [each["guessed"] for each in list_warnings(results)] == [["audit_log"]]
    assert "1 taken for harmless by a guess from names" in " ".join(make_report(results).format().split())
    assert 'data = ["audit_log"] overrules' in " ".join(make_report(results).format(in_full=True).split())

    (tmp_path / "accepted.toml").write_text('data = ["audit_log"]')
    suite, _ = load_accepted(str(tmp_path / "accepted.toml"), [])
    monkeypatch.setattr("tests.harness.apps.simulated_recording.Suite", lambda _: suite)
    assert list_names(build_closing("").test(monkeypatch, "close")) == ["race: audit_log (more rows) in POST /close"]


@pytest.mark.slow
@pytest.mark.parametrize(("shows", "path"), [("json", "texts"), ("html", "ul.log > li")])
def test_what_a_probe_shows_counts_whatever_it_is_called(monkeypatch, probes, shows, path):
    app = build_closing(shows)
    results = app.test(monkeypatch, "close", "get")
    [anomaly] = [each for each in results.anomalies if each.witness["names"][0].endswith("in POST /close")]
    assert anomaly.witness["grounds"] == ["shown"] and anomaly.witness["effects"][1][0] == f"{path} in the answer to GET /get"
    assert b"zebulonia" not in msgspec.json.encode([app.log, results]).lower()
    assert check_trials(app.live_log, "run").counts == results.counts


@pytest.mark.costly
@pytest.mark.parametrize(("lifetime_s", "valid"), [(3600, False), (5, True)])
def test_a_stale_cache_is_found_unless_it_expires_in_time(monkeypatch, probes, lifetime_s, valid):
    async def raise_price(app, body):
        [(price,)] = await app.sql("UPDATE products SET price = price + 10 RETURNING price")
        await app.sql("UPDATE cache SET value = ?, until = ?", price, time.monotonic() + lifetime_s)
        return 204

    async def show(app, body):
        cached = await app.sql("SELECT value FROM cache WHERE until > ?", time.monotonic())
        return {"price": (cached or await app.sql("SELECT price FROM products"))[0][0]}

    schema = "CREATE TABLE products (id INTEGER PRIMARY KEY, price); CREATE TABLE cache (id INTEGER PRIMARY KEY, value, until);"
    app = SqlApplication(schema + "INSERT INTO products VALUES (1, 10); INSERT INTO cache VALUES (1, 0, 0)", up=raise_price, get=show)
    results = app.test(monkeypatch, "up", "get", only="race: later answers in POST /up")
    assert results.valid is valid
    if not valid:
        assert list_names(results) == ["race: later answers in POST /up"]
        assert results.anomalies[0].witness["values"] == "price in the answer to GET /get: 20, but 30 in turn"


@pytest.mark.parametrize("is_atomic", [False, True])
def test_two_requests_must_not_be_told_the_same_number(monkeypatch, is_atomic):
    async def draw(app, body):
        own = await app.sql("UPDATE counters SET n = n + 1 RETURNING n")
        latest = await app.sql("SELECT n FROM counters")
        return {"ticket": (own if is_atomic else latest)[0][0]}

    app = SqlApplication("CREATE TABLE counters (id INTEGER PRIMARY KEY, n); INSERT INTO counters VALUES (1, 40)", draw=draw)
    results = app.test(monkeypatch, "draw")
    assert list_rules(results) == ([] if is_atomic else ["same-answer"]) and results.valid is is_atomic


@pytest.mark.parametrize(("answer", "rules"), [({"discount": 10}, ["granted-twice"]), (204, [])])
def test_a_voucher_that_is_granted_twice_leaves_the_rows_of_one(monkeypatch, answer, rules):
    async def redeem(app, body):
        if not await app.sql("SELECT 1 FROM vouchers WHERE status = 'new'"):
            return 409
        await app.sql("UPDATE vouchers SET status = 'used'")
        return answer

    app = SqlApplication("CREATE TABLE vouchers (id INTEGER PRIMARY KEY, status); INSERT INTO vouchers VALUES (1, 'new')", redeem=redeem)
    assert list_rules(app.test(monkeypatch, "redeem")) == rules


@pytest.mark.slow
@pytest.mark.parametrize(("gives_up", "valid"), [(True, True), (False, False)])
@pytest.mark.parametrize("states", [("s1", "s2", "s3"), ("enrolled", "paid", "failed"), ("failed", "refunded", "done")])
def test_a_worker_that_records_its_failure_is_told_from_one_that_is_stuck(monkeypatch, states, gives_up, valid):
    new, done, failed = states

    async def ship(app):
        await asyncio.sleep(0.2)
        try:
            await app.sql("SELECT status FROM orders", sender="worker")
            await app.sql("INSERT INTO parcels (weight) VALUES (3)", sender="worker")
        except ConnectionError:
            if gives_up:
                await app.sql("UPDATE orders SET status = ?", failed, sender="worker")
            return
        while True:
            try:
                await app.sql("UPDATE orders SET status = ?", done, sender="worker")
                return
            except ConnectionError:
                continue

    async def order(app, body):
        await app.sql("INSERT INTO orders (status) VALUES (?)", new)
        app.start_job(ship(app))
        return 202

    schema = "CREATE TABLE orders (id INTEGER PRIMARY KEY, status); CREATE TABLE parcels (id INTEGER PRIMARY KEY, weight)"
    results = SqlApplication(schema, order=order).test(monkeypatch, "order", only="missing-effect: parcels in POST /order")
    assert results.valid is valid


def test_a_version_that_a_retry_has_raised_is_no_double_effect(monkeypatch):
    async def rename(app, body):
        while True:
            try:
                [(version,)] = await app.sql("SELECT c2 FROM t1")
                if await app.sql("UPDATE t1 SET c1 = 'new', c2 = ? WHERE c2 = ?", version + 1, version):
                    return 204
            except ConnectionError:
                continue

    app = SqlApplication("CREATE TABLE t1 (id INTEGER PRIMARY KEY, c1, c2); INSERT INTO t1 VALUES (1, 'old', 1)", rename=rename)
    results = app.test(monkeypatch, "rename")
    assert results.valid is True and [each["grounds"] for each in list_warnings(results)] == [["version"]]


@pytest.mark.costly
@pytest.mark.parametrize("is_displayed", [False, True])
def test_a_refusal_may_count_as_an_attempt(monkeypatch, is_displayed):
    async def claim(app, body):
        await app.sql("UPDATE t1 SET c1 = c1 + 1")
        await app.sql("SELECT 1 FROM t1 WHERE c1 > 100")
        return 204 if await app.sql("UPDATE t2 SET c1 = 'taken' WHERE c1 = 'free'") else 409

    async def show(app, body):
        return {"used": await app.sql("SELECT c1 FROM t1")}

    schema = "CREATE TABLE t1 (id INTEGER PRIMARY KEY, c1); CREATE TABLE t2 (id INTEGER PRIMARY KEY, c1);"
    app = SqlApplication(schema + "INSERT INTO t1 VALUES (1, 0); INSERT INTO t2 VALUES (1, 'free')", claim=claim, get=show)
    results = app.test(monkeypatch, "claim", *(["get"] if is_displayed else []))
    assert ("careless-refusal" in list_rules(results)) is is_displayed and results.valid is not is_displayed


def test_a_request_whose_only_effect_expires_unread_is_not_tested(monkeypatch):
    async def note(app, body):
        await app.sql("INSERT INTO cache (value) VALUES (1)")
        return 204

    results = SqlApplication("CREATE TABLE cache (id INTEGER PRIMARY KEY, value)", note=note).test(monkeypatch, "note")
    assert results.valid == "unknown" and "none of its effects could be compared" in results.reason


def test_the_reference_lists_the_grounds_and_rules_in_their_order():
    page = (Path(__file__).parents[4] / "harness/apps/verdict/README.md").read_text()
    listed = [name for cell in re.findall(r"(?m)^\| (`[^|]+)", page) for name in re.findall(r"`([\w-]+)`", cell)]
    assert listed == [*(ground.name for ground in GROUNDS), *(rule.name for rule in RULES), SEEN]


@pytest.mark.costly
@pytest.mark.parametrize("table", ["t1", "attempts"])
@pytest.mark.parametrize("is_atomic", [False, True])
def test_a_lost_first_count_does_not_depend_on_names(monkeypatch, table, is_atomic):
    async def guess(app, body):
        rows = await app.sql(f"SELECT * FROM {table} WHERE id = 1")
        if is_atomic:
            await app.sql(f"INSERT INTO {table} VALUES (1, 1) ON CONFLICT DO UPDATE SET c1 = c1 + 1")
        else:
            await app.sql(f"REPLACE INTO {table} VALUES (1, ?)", rows[0][1] + 1 if rows else 1)
        return 204

    app = SqlApplication(f"CREATE TABLE {table} (id INTEGER PRIMARY KEY, c1)", guess=guess)
    assert app.test(monkeypatch, "guess", scope="races").valid is is_atomic


def test_a_request_that_only_writes_a_log_leaves_the_verdict_valid_and_is_named_as_a_guess(monkeypatch):
    async def visit(app, body):
        await app.sql("INSERT INTO audit_log (c1) VALUES (1)")
        return 204

    results = SqlApplication("CREATE TABLE audit_log (id INTEGER PRIMARY KEY, c1)", visit=visit).test(monkeypatch, "visit", scope="races")
    assert results.valid is True and any("guess" in note and "audit_log" in note for note in results.notes)


@pytest.mark.costly
@pytest.mark.parametrize("slow_trials", range(1, 6))
def test_a_timer_that_fires_in_every_second_trial_is_no_finding(monkeypatch, slow_trials):
    refreshed = set()

    async def create(app, body):
        trial = app.state.restores
        if trial not in refreshed and (trial <= slow_trials or (trial - slow_trials) % 2 == 0):
            refreshed.add(trial)
            await app.sql("INSERT INTO stamps (number) VALUES (1)")  # whenever a cache in memory has expired
        await app.sql("SELECT balance FROM accounts")
        await app.sql("UPDATE accounts SET balance = balance + 1")
        return 204

    schema = "CREATE TABLE accounts (id INTEGER PRIMARY KEY, balance); INSERT INTO accounts VALUES (1, 0);"
    app = SqlApplication(schema + "CREATE TABLE stamps (id INTEGER PRIMARY KEY, number)", create=create)
    assert list_names(app.test(monkeypatch, "create", scope="races")) == []


@pytest.mark.parametrize("is_atomic", [False, True])
def test_a_refusal_that_counts_an_attempt_does_not_pass_as_not_sent(monkeypatch, is_atomic):
    async def verify(app, body):
        [(failures,)] = await app.sql("SELECT c1 FROM cards WHERE id = 1")
        if body == "right":
            return 204
        await app.sql(f"UPDATE cards SET c1 = {'c1' if is_atomic else failures} + 1 WHERE id = 1")
        return 403

    app = SqlApplication("CREATE TABLE cards (id INTEGER PRIMARY KEY, c1); INSERT INTO cards VALUES (1, 0)", verify=verify)
    assert app.test(monkeypatch, "verify wrong", "verify right", scope="races").valid is is_atomic


@pytest.mark.costly
@pytest.mark.parametrize("lines", [["buy"], ["buy", "get"]])
@pytest.mark.parametrize("counts_again", [True, False])
def test_a_retry_that_skips_an_id_and_stores_its_tries_is_no_race(monkeypatch, lines, counts_again):
    async def buy(app, body):
        [(count,)] = await app.sql("SELECT count(*) FROM t")
        if not await app.sql("INSERT INTO t (id, c2, c3) VALUES (?, ?, ?) ON CONFLICT DO NOTHING", count + 1, count + 1, 1):
            [(now,)] = await app.sql("SELECT count(*) FROM t")
            await app.sql(
                "INSERT INTO t (id, c2, c3) VALUES (?, ?, ?) ON CONFLICT DO NOTHING", now + 2, (now if counts_again else count) + 1, 2
            )
        return 204

    async def get(app, body):
        return [{"id": key, "number": number} for key, number in await app.sql("SELECT id, c2 FROM t")]

    app = SqlApplication("CREATE TABLE t (id INTEGER PRIMARY KEY, c2, c3)", buy=buy, get=get)
    results = app.test(monkeypatch, *lines, scope="races")
    assert results.valid is counts_again, make_report(results).format(in_full=False)
