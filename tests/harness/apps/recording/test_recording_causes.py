"""The cause of a race is the read that the other request's write made stale, or no read."""

import pytest

from splitbrain.harness.apps.scenarios.stale_reads import mark_stale_reads
from splitbrain.harness.apps.verdict.blame import choose_stale_read
from splitbrain.harness.apps.verdict.judge import Judge
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.store.trials import Injection, Message, Point, Request, Shown, Staleness, TrialRecord
from tests.harness.apps.simulated_recording import RecordedApplication, count_rows, pay_carelessly


def find_witness(monkeypatch, *lines, **handlers):
    app = RecordedApplication(**handlers)
    results = app.test(monkeypatch, *lines, scope="races")
    return results.anomalies[0].witness, results, app


@pytest.mark.costly
def test_the_stale_check_is_named_and_not_a_later_or_a_locked_read(monkeypatch):
    async def create(app, body):
        await app.query("SELECT teams", lambda: count_rows(app, "teams", name="another"))
        if await app.query("SELECT teams", lambda: count_rows(app, "teams", name="red")):
            return 409
        await app.query("SELECT settings")
        await app.query("SELECT teams FOR UPDATE", lambda: count_rows(app, "teams"))
        await app.query("SELECT teams", lambda: count_rows(app, "teams", name="a third"))
        await app.query("INSERT teams", lambda: app.db.add("teams", name="red"))
        return 201

    witness, results, app = find_witness(monkeypatch, "create", create=create)
    assert witness["cause"].endswith("api acted on SELECT teams, which the other request's INSERT teams made stale")
    proved = [each["point"]["occurrence"] for each in witness["trial"]["messages"] if each.get("stale", {}).get("is_proved")]
    assert proved == [2]
    at_write = next(each for each in app.log.trials if each.injections and each.injections[0].point.name == "INSERT teams")
    assert [each.point.occurrence for each in at_write.messages if each.stale and each.stale.is_proved] == [2, 5]  # in both requests
    text = make_report(results).format(in_full=True)
    assert "SELECT teams WHERE id = ?" in text and "INSERT teams WHERE id = ?" in text and "STALE" in text
    stored = [message for trial in app.log.trials for message in trial.messages]
    assert not any(each.digest or each.words or "settings" in each.statement for each in stored)


def count_in(app, table):
    return app.query(f"SELECT {table}", lambda: count_rows(app, table))


def test_a_read_of_the_wrong_table_is_preferred_to_another_stale_one(monkeypatch):
    async def pay(app, body):
        balance = await app.query("SELECT accounts", lambda: app.account["balance"])
        await count_in(app, "visits")
        await app.query("UPDATE accounts", lambda: app.account.update(balance=balance - 1))
        await app.query("INSERT visits", lambda: app.db.add("visits", page="pay"))
        return 200

    assert find_witness(monkeypatch, "pay", pay=pay)[0]["statements"] == ["SELECT accounts WHERE id = ?", "UPDATE accounts WHERE id = ?"]


def test_no_read_is_named_if_none_was_stale(monkeypatch):
    async def pay(app, body):
        balance = app.account["balance"]  # as if from memory
        await app.query("SELECT settings")
        await app.query("UPDATE accounts", lambda: app.account.update(balance=balance - 1))
        return 200

    witness = find_witness(monkeypatch, "pay", pay=pay)[0]
    assert "SELECT" not in witness["cause"] and "statements" not in witness


@pytest.mark.costly
def test_no_read_is_named_if_several_other_tables_were_stale(monkeypatch):
    async def draw(app, body):
        count = await count_in(app, "left") + await count_in(app, "right")
        await app.query("UPDATE accounts", lambda: app.account.update(balance=count))
        for table in ("left", "right"):
            await app.query(f"INSERT {table}", lambda table=table: app.db.add(table, size=1))
        return 200

    assert "statements" not in find_witness(monkeypatch, "draw", draw=draw)[0]


def test_a_key_with_capitals_is_recognized_as_the_wrong_one():
    messages = []
    for key in ("Stock:*", "visits"):
        read = Message(Point("api", "redis", f"GET {key}"), 0.0, reads=[key], stale=Staleness(len(messages) + 1, True))
        messages += [read, Message(Point("api", "redis", f"SET {key}"), 0.1, writes=[key])]
    assert choose_stale_read(TrialRecord(0, "", "", [], messages=messages), ["Stock:*"]).read is messages[0]


@pytest.mark.parametrize(
    ("read_name", "answer", "traits", "is_stale"),
    [
        ("SELECT t", "1 row", ["effect"], True),
        ("SELECT t FOR UPDATE", "1 row", ["effect"], False),
        ("SELECT t", "0 rows", ["effect"], False),
        ("SELECT t", "error 23505", ["effect"], False),
        ("SELECT t", "1 row", [], False),  # it was never committed
    ],
)
def test_only_a_write_that_took_effect_makes_an_unlocked_read_stale(read_name, answer, traits, is_stale):
    read = Message(Point("api", "db", read_name), 1, 1.1, "1 row", meanings=["read"], reads=["t"])
    held = Message(Point("api", "db", "INSERT u"), 2, 4.1, "1 row", fault="race", meanings=["write"], writes=["u"])
    write = Message(Point("api", "db", "UPDATE t"), 3, 3.1, answer, traits, meanings=["write"], writes=["t"])
    injection = Injection("race", held.point, released_s=4)
    mark_stale_reads(TrialRecord(0, "", "", ["first", "second"], injections=[injection], messages=[read, held, write]), [])
    assert (read.stale is not None) is is_stale


@pytest.mark.costly
def test_races_at_one_hold_with_different_stale_reads_are_not_merged(monkeypatch):
    async def order(app, body):
        if not await app.query("SELECT shops", lambda: count_rows(app, "shops")):
            return 409
        if not await app.query("SELECT users", lambda: count_rows(app, "users")):
            return 403
        await app.query("INSERT orders", lambda: app.db.add("orders", size=1))
        return 201

    def remove_rows(table):
        return len([app.db.rows.pop(key) for key in list(app.db.rows) if key[0] == table])

    def make_closer(table):
        async def close(app, body):
            await app.query(f"DELETE {table}", lambda: remove_rows(table))
            await app.query("DELETE orders", lambda: remove_rows("orders"))
            return 204

        return close

    app = RecordedApplication(order=order, close=make_closer("shops"), ban=make_closer("users"))
    app.db.add("shops", size=1)
    app.db.add("users", size=1)
    app.db.take_changes()
    results = app.test(monkeypatch, "order", "close", "ban", scope="races")
    causes = sorted(each.witness["statements"][0] for each in results.anomalies)
    assert causes == ["SELECT shops WHERE id = ?", "SELECT users WHERE id = ?"]


RELEASED_S = 10.0


def build_race(*reads, held="UPDATE posts", requests=()):
    """Return a race with these stale reads, each given as its statement, table and staleness, and then the held write."""
    messages = []
    for position, (statement, table, staleness) in enumerate(reads):
        answer = staleness.pop("answer", "1 row")
        stale = Staleness(len(reads) + 1 + position, **{"is_held": True, "is_proved": True} | staleness)
        point = Point("api", "db", f"SELECT {table}")
        messages.append(Message(point, position, answer=answer, reads=[table], statement=statement, stale=stale))
    messages.append(Message(Point("api", "db", held), len(reads), fault="race", writes=[held.split()[1]]))
    messages += [Message(Point("api", "db", f"UPDATE {table}"), len(reads) + 1, writes=[table]) for _, table, _ in reads]
    hold = Injection("race", messages[len(reads)].point, released_s=RELEASED_S)
    return TrialRecord(0, "", "", ["first", "second"], requests=list(requests), injections=[hold], messages=messages)


def name_cause(race, *tables):
    stale = choose_stale_read(race, tables)
    return stale and stale.read.statement


POST, COUNT = "SELECT * FROM posts", "SELECT COUNT(*) FROM comments"


def test_a_count_that_is_stored_next_is_the_cause_although_it_is_of_another_table():
    assert name_cause(build_race((POST, "posts", {}), (COUNT, "comments", {})), "posts") == COUNT
    assert name_cause(build_race((COUNT, "comments", {}), (POST, "posts", {})), "posts") == POST


def test_a_count_of_another_table_is_no_cause_if_more_happens_before_the_held_write():
    race = build_race((POST, "posts", {}), (COUNT, "comments", {}))
    race.messages[2].at_s = 2.5
    race.messages.insert(2, Message(Point("api", "db", "INSERT statistics"), 2, writes=["statistics"]))
    for read in race.messages[:2]:
        read.stale.write += 1
    assert name_cause(race, "posts") == POST


def test_a_last_count_of_the_wrong_table_is_preferred_to_a_list_of_its_rows():
    race = build_race(("SELECT * FROM comments", "comments", {"answer_in_turn": "2 rows"}), (COUNT, "comments", {}), held="INSERT comments")
    assert name_cause(race, "comments") == COUNT


def test_the_read_of_the_held_writes_table_is_preferred_to_a_later_one():
    assert name_cause(build_race((POST, "posts", {}), ("SELECT * FROM terms", "terms", {})), "posts", "terms") == POST


@pytest.mark.parametrize(
    ("answer", "is_read", "answered_s", "cause"),
    [
        ("1 row", False, RELEASED_S, None),
        ("1 row", False, RELEASED_S + 1, POST),  # it had to wait, and then acted on its read
        ("0 rows", False, RELEASED_S, POST),
        ("1 row", True, RELEASED_S, POST),
    ],
)
def test_a_writer_that_only_came_first_is_not_blamed(answer, is_read, answered_s, cause):
    rival = Request("second", "GET /posts", "api", "ok", "200", 0.0, answered_s, shown=Shown(1, "GET /posts", {}, is_read=is_read))
    assert name_cause(build_race((POST, "posts", {"is_held": False, "answer": answer}), requests=[rival]), "posts") == cause


@pytest.mark.slow
@pytest.mark.parametrize(
    ("statement", "answer", "fix"),
    [
        ("SELECT * FROM orders", "1 row", "a conditional update"),
        ("SELECT * FROM orders", "0 rows", "a unique constraint"),
        ("SELECT count(*) FROM orders", "1 row", "a unique constraint"),
        ("SELECT EXISTS (SELECT ? FROM orders)", "1 row", "a unique constraint"),
    ],
)
def test_a_constraint_is_suggested_only_if_the_check_has_missed_a_row(monkeypatch, statement, answer, fix):
    async def order(app, body):
        is_sold_out = await app.query("SELECT orders", lambda: count_rows(app, "orders"))
        app._messages[-1] |= {"statement": statement, "answer": answer}
        if is_sold_out:
            return 409
        await app.query("INSERT orders", lambda: app.db.add("orders", size=1))
        return 201

    assert find_witness(monkeypatch, "order", order=order)[0]["fix"].startswith(fix)


@pytest.mark.costly
def test_a_constraint_is_suggested_if_the_check_has_found_one_row_and_missed_another(monkeypatch):
    async def order(app, body):
        count = await app.query("SELECT orders", lambda: count_rows(app, "orders"))
        app._messages[-1]["answer"] = "2 rows" if count else "1 row"
        if count:
            return 409
        await app.query("INSERT orders", lambda: app.db.add("orders", size=1))
        return 201

    assert find_witness(monkeypatch, "order", order=order)[0]["fix"].startswith("a unique constraint")


def test_no_row_lock_is_suggested_for_a_stale_cache(monkeypatch):
    recognize = Judge.recognize
    monkeypatch.setattr(Judge, "recognize", lambda judge, trial: recognize(judge, trial)._replace(name="cache-aside-race"))
    assert find_witness(monkeypatch, "pay", pay=pay_carelessly)[0]["fix"].startswith("fill the cache only if")


@pytest.mark.parametrize(
    ("answer", "repeated", "cause"),
    [("error 40001", "posts", None), ("error 1213", "posts", None), ("error 40001", "tags", POST), ("1 row", "posts", POST)],
)
def test_a_read_that_was_rolled_back_and_repeated_is_no_cause(answer, repeated, cause):
    race = build_race((POST, "posts", {}))
    race.messages[1].answer = answer
    race.messages.append(Message(Point("api", "db", f"SELECT {repeated}"), RELEASED_S + 1))
    assert name_cause(race, "posts") == cause
