"""Whole campaigns on recorded requests: trust in a replay, races, pairs, faults, and the verdict with its names and test cases."""

import asyncio
import contextlib
import itertools
import random
import secrets
import shlex
from xml.etree import ElementTree

import msgspec
import pytest

from splitbrain.harness.apps.report.facts import sanitize_command
from splitbrain.harness.report.junit import write_junit
from splitbrain.harness.report.kinds import make_report
from tests.harness.apps.simulated_recording import LOST_UPDATE, RecordedApplication, count_rows, list_names, pay_carelessly
from tests.harness.verdict_cases import assert_brief


def list_warnings(results):
    return [each["witness"]["names"][0] for each in results.checkers["scenarios"]["facts"]["warnings"]]


async def pay(app, body):
    await app.query("UPDATE accounts", lambda: app.account.update(balance=app.account["balance"] - 1, receipt=secrets.token_urlsafe()))
    return "/thanks/"


def register(is_unique):
    async def handle(app, email):
        if await app.query("SELECT users", lambda: count_rows(app, "users", email=email)):
            return 409
        is_added = await app.query(
            "INSERT users", lambda: not (is_unique and count_rows(app, "users")) and app.db.add("users", email=email)
        )
        return 201 if is_added else 500

    return handle


async def rename(app, nickname):
    if nickname == app.account["nickname"]:
        return 200
    account = await app.query("SELECT accounts", lambda: dict(app.account))
    await app.query("UPDATE accounts", lambda: app.account.update(account, nickname=nickname))
    return 200


async def change_password(app, password):
    await app.query("UPDATE accounts", lambda: app.account.update(password=password))
    return 200


def ship_late(retry_s):
    async def ship(app):
        await asyncio.sleep(0.5)
        for _ in range(2 if retry_s else 1):
            with contextlib.suppress(ConnectionError):
                await app.query("INSERT shipments", lambda: app.db.rows.update({("shipments", 1): {"sent": True}}), "worker db")
                return
            if count_rows(app, "shipments"):
                return
            await asyncio.sleep(retry_s)

    async def order(app, body):
        await pay(app, body)
        app.start_job(ship(app))
        return 202

    return order


def test_a_correct_application_is_valid_after_few_short_trials(monkeypatch):
    app = RecordedApplication(pay=pay)
    results = app.test(monkeypatch, "pay", "pay", "pay")
    assert results.valid is True and not results.warnings
    assert make_report(results).describe_headline() == "no bug in 3 requests under 3 faults"
    assert [each.injections[0].fault for each in app.log.trials if each.injections] == ["race", "lost-answer", "lost-request"]
    assert app.state.restores == 8 and app.seconds < 0.5 * app.state.restores


@pytest.mark.slow
def test_a_finding_is_named_by_its_route_and_can_be_tried_alone_or_accepted(monkeypatch):
    handlers, lines = {"pay": pay_carelessly, "register": register(False)}, ["register ann@example.com", "pay"]
    app = RecordedApplication(**handlers)
    results = app.test(monkeypatch, *lines)
    assert list_names(results) == ["race: users (more rows) in POST /register", LOST_UPDATE]
    assert [each.witness["fix"].partition(";")[0] for each in results.anomalies] == [
        "a unique constraint",
        "an atomic update (SET n = n + 1)",
    ]
    assert sum(line.startswith("found: two concurrent POST /pay lost an update") for line in app.said) == 1
    text = make_report(results).format(in_full=True)
    assert "2 bugs in 2 requests" in text and "HELD" in text and f"--trial '{LOST_UPDATE}' -- COMMAND" in text
    assert b"example.com" not in msgspec.json.encode(app.log)

    again = RecordedApplication(**handlers)
    assert list_names(again.test(monkeypatch, "pay", *lines, only=LOST_UPDATE)) == [LOST_UPDATE]
    assert {(each.scenario, each.injections[0].fault) for each in again.log.trials if each.injections} == {("POST /pay", "race")}
    assert RecordedApplication(pay=pay).test(monkeypatch, "pay", only=LOST_UPDATE).valid is True
    assert "no recorded request" in RecordedApplication(**handlers).test(monkeypatch, lines[0], only=LOST_UPDATE).reason

    accepting = RecordedApplication(**handlers).test(monkeypatch, *lines, accept={LOST_UPDATE: "known"})
    assert list_names(accepting) == ["race: users (more rows) in POST /register"] and list_warnings(accepting) == [LOST_UPDATE]


def test_a_server_error_with_the_right_data_is_a_warning(monkeypatch):
    results = RecordedApplication(register=register(True)).test(monkeypatch, "register ann")
    assert results.valid is True and list_warnings(results) == ["server-error: answers in POST /register"]


@pytest.mark.costly
def test_a_pair_on_one_row_shows_that_an_edit_undoes_a_password_change(monkeypatch):
    app = RecordedApplication(rename=rename, password=change_password)
    results = app.test(monkeypatch, "rename anne", "password new secret")
    assert list_names(results) == ["race: accounts (other password) in POST /password + POST /rename"]
    assert "accounts.password" in results.anomalies[0].message and b"secret" not in msgspec.json.encode(app.log)
    again = RecordedApplication(rename=rename, password=change_password)
    assert list_names(again.test(monkeypatch, "rename anne", "password new secret", only=list_names(results)[0])) == list_names(results)
    assert len(again.log.scenarios) == 1


@pytest.mark.costly
def test_findings_with_one_cause_are_merged(monkeypatch):
    results = RecordedApplication(rename=rename, password=change_password, pay=pay).test(monkeypatch, "rename anne", "password new", "pay")
    [witness] = [each.witness for each in results.anomalies]
    assert sorted(witness["names"]) == [
        "race: accounts (balance changed less) in POST /pay + POST /rename",
        "race: accounts (other password) in POST /password + POST /rename",
    ]
    assert [each.outcome for each in make_report(results).list_cases()] == ["failure"] * 3


async def add_to_basket(app, body):
    """Adding to a line can lose an update. The first item of a line is the last in stock, and can be added twice."""
    key = "lines", body
    if body == "last":
        if await app.query("SELECT lines", lambda: key in app.db.rows):
            return 409
        line = await app.query("INSERT lines", lambda: app.db.rows.setdefault(key, {"quantity": 0}))
        await app.query("UPDATE lines", lambda: line.update(quantity=line["quantity"] + 1))
    else:
        value = await app.query("SELECT lines", lambda: app.db.rows["lines", 1][body])
        await app.query("UPDATE lines", lambda: app.db.rows["lines", 1].update({body: value + 1}))
    return 200


@pytest.mark.slow
def test_different_bugs_in_one_table_and_route_are_named_reported_and_accepted_apart(monkeypatch):
    def run(**settings):
        app = RecordedApplication(add=add_to_basket)
        app.db.rows["lines", 1] = {"quantity": 1, "points": 1}
        app.db.take_changes()
        results = app.test(monkeypatch, "add quantity", "add points", "add last", **settings)
        found = [each.witness["names"] for each in results.anomalies]
        assert sum(line.startswith("found: ") for line in app.said) == sum(map(len, found))
        return sorted(each for each in found if each[0].startswith("race"))

    symptoms = ("other quantity added", "points changed less", "quantity changed less")
    assert run() == (names := [[f"race: lines ({each}) in POST /add"] for each in symptoms])
    assert run(accept={names[2][0]: "known"}) == names[:2]


@pytest.mark.costly
def test_a_stale_copy_of_a_wide_row_is_one_finding_with_a_short_name(monkeypatch):
    async def fill(app, body):
        await app.query("UPDATE accounts", lambda: app.account.update(dict.fromkeys(columns, body), balance=app.account["balance"] + bonus))
        return 200

    async def rename(app, nickname):
        account = await app.query("SELECT accounts", lambda: dict(app.account))
        await app.query("UPDATE accounts", lambda: app.db.rows.update({("accounts", 1): account | {"nickname": nickname}}))
        return 200

    def run(**settings):
        return RecordedApplication(rename=rename, fill=fill).test(monkeypatch, "rename anne", "fill text", **settings)

    columns, routes, bonus = ("motto", "colour", "theme", "language"), "POST /fill + POST /rename", 0
    assert list_names(run()) == [f"race: accounts in {routes}"]
    long_name = f"race: {', '.join(f'accounts (other {each})' for each in sorted(columns))} in {routes}"  # as earlier releases printed it
    assert [run(accept={name: "known"}).valid for name in (f"race: accounts in {routes}", long_name)] == [True, True]
    assert run(accept={f"race: accounts (other motto) in {routes}": "known"}).valid is False
    bonus = 5
    assert list_names(run(accept={f"race: accounts in {routes}": "known"})) == [
        f"race: accounts, accounts (balance changed less) in {routes}"
    ]


@pytest.mark.costly
@pytest.mark.parametrize("charges_again", [True, False])
def test_a_job_that_fails_in_a_race_is_watched_until_its_retry(monkeypatch, charges_again):
    async def work(app, job, fails):
        def finish(status, amount=1):
            if app.db.rows.get(("jobs", job["id"])) is job:  # not after a restore
                app.account["balance"], job["status"] = app.account["balance"] - amount, status

        await asyncio.sleep(0.3)
        await app.query("UPDATE accounts", lambda: finish("error" if fails else "done"), "worker db")
        if fails:
            await asyncio.sleep(3)
            await app.query("UPDATE jobs", lambda: finish("done", charges_again), "worker db")

    async def order(app, body):
        count = await app.query("SELECT jobs", lambda: count_rows(app, "jobs"))
        job, clashes = await app.query("INSERT jobs", lambda: (app.db.add("jobs", status="new"), count_rows(app, "jobs") != count + 1))
        app.start_job(work(app, job, clashes))
        return 202

    assert RecordedApplication(order=order).test(monkeypatch, "order", only="race: jobs in POST /order").valid is not charges_again


@pytest.mark.costly
def test_a_difference_among_many_values_is_not_cut_off(monkeypatch):
    async def renumber(app, body):
        position = await app.query("SELECT lines", lambda: count_rows(app, "lines"))
        await app.query("INSERT lines", lambda: [app.db.add("lines", amount=each) for each in (1, 1, 1, 7 + position)])
        return 201

    [anomaly] = RecordedApplication(renumber=renumber).test(monkeypatch, "renumber").anomalies
    concurrently, in_turn = anomaly.witness["values"].split("but")
    assert "lines.amount" in concurrently and "7" in concurrently
    assert "11" in in_turn


@pytest.mark.costly
def test_requests_with_late_work_and_writes_that_change_nothing_come_last(monkeypatch):
    async def authenticate_and_pay(app, body):
        await app.query("UPDATE tokens")
        return await pay(app, body)

    app = RecordedApplication(order=ship_late(1), pay=authenticate_and_pay)
    app.test(monkeypatch, "order", "pay")
    first, second, *_ = (each for each in app.log.trials if each.injections)
    assert [(first.scenario, first.injections[0].point.name), second.scenario] == [("POST /pay", "UPDATE accounts"), "POST /order"]


def test_a_row_that_a_race_leaves_out_is_no_lost_update(monkeypatch):
    async def book(app, body):
        number = await app.query("SELECT tickets", lambda: count_rows(app, "tickets"))
        await app.query("INSERT tickets", lambda: app.db.rows.update({("tickets", number): {"seat": "a"}}))
        return 201

    [anomaly] = RecordedApplication(book=book).test(monkeypatch, "book").anomalies
    assert anomaly.witness["names"] == ["race: tickets (fewer rows) in POST /book"] and "lost an update" not in anomaly.message


@pytest.mark.costly
@pytest.mark.parametrize("seed", [50, 55, 87])  # with these, one repeat differs as its trial did
def test_a_value_that_the_application_draws_is_no_bug(monkeypatch, seed):
    rng = random.Random(seed)

    async def order(app, body):
        await app.query("INSERT orders", lambda: app.db.add("orders", variant=rng.choice("ab")))
        return 201

    assert RecordedApplication(order=order).test(monkeypatch, "order").valid is not False


@pytest.mark.costly
def test_a_refused_request_races_the_one_that_took_the_last_item(monkeypatch):
    async def buy(app, buyer):
        if await app.query("SELECT orders", lambda: count_rows(app, "orders")):
            return "/basket/"
        is_added = await app.query(
            "INSERT orders", lambda: not count_rows(app, "orders", buyer=buyer) and app.db.add("orders", buyer=buyer)
        )
        return "/thanks/" if is_added else "/basket/"

    assert RecordedApplication(buy=buy).test(monkeypatch, "buy ann").valid is True
    assert list_names(RecordedApplication(buy=buy).test(monkeypatch, "buy ann", "buy bob")) == [
        "race: orders (more rows) in POST /buy + POST /buy"
    ]


@pytest.mark.costly
def test_a_request_that_takes_the_last_item_is_raced_although_an_equal_one_was(monkeypatch):
    async def take(app, body):
        if await app.query("SELECT accounts", lambda: app.account["balance"]) < 4:
            return 409
        await app.query("UPDATE accounts", lambda: app.account.update(balance=app.account["balance"] - 4))
        return 200

    assert RecordedApplication(take=take).test(monkeypatch, "take").valid is True
    assert list_names(RecordedApplication(take=take).test(monkeypatch, "take", "take")) == [
        "race: accounts (balance changed more) in POST /take"
    ]


@pytest.mark.costly
@pytest.mark.parametrize(("reopens", "valid"), [(True, False), (False, True)])
def test_the_loser_of_a_race_must_not_undo_the_winners_effect(monkeypatch, reopens, valid):
    async def close(app, body):
        if await app.query("SELECT accounts", lambda: app.account.get("status")):
            return "/basket/"
        if await app.query("INSERT orders", lambda: not count_rows(app, "orders") and app.db.add("orders", total=1)):
            await app.query("UPDATE accounts", lambda: app.account.update(status="closed"))
            return "/thanks/"
        await app.query("UPDATE accounts", lambda: app.account.pop("status", None) if reopens else app.db.add("complaints"))
        return 200

    assert RecordedApplication(close=close).test(monkeypatch, "close").valid is valid


def test_a_value_that_is_made_from_a_skipped_id_is_no_bug(monkeypatch):
    async def issue(app, body):
        number = count_rows(app, "invoices") + 1
        try:
            await app.query("SELECT ids")
        except ConnectionError:
            number += 1
        await app.query("INSERT invoices", lambda: app.db.add("invoices", title=f"invoice {max(number, count_rows(app, 'invoices') + 1)}"))
        return 201

    results = RecordedApplication(issue=issue).test(monkeypatch, "issue")
    assert results.valid is True and list_warnings(results) == ["other-data: invoices in POST /issue"]


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(("retry_s", "valid"), [(0, False), (4, True), (15, "unknown")])
def test_late_work_is_waited_for(monkeypatch, retry_s, valid):
    results = RecordedApplication(order=ship_late(retry_s)).test(monkeypatch, "order")
    assert results.valid == valid
    assert list_names(results) == ["missing-effect: shipments (loss at worker) in POST /order"] * (valid is False)
    assert ("came later" in results.reason) == (valid == "unknown")


@pytest.mark.costly
def test_a_write_that_a_worker_repeats_after_a_pause_is_found(monkeypatch):
    async def ship(app):
        while True:
            try:
                return await app.query("INSERT shipments", lambda: app.db.add("shipments", account_id=1), "worker db")
            except ConnectionError:
                await asyncio.sleep(4)

    async def order(app, body):
        await app.query("UPDATE accounts", lambda: app.account.update(balance=app.account["balance"] - 1))
        app.start_job(ship(app))
        return 202

    results = RecordedApplication(order=order).test(monkeypatch, "order")
    assert list_names(results) == ["double-effect: shipments (loss at worker) in POST /order"]


@pytest.mark.slow
@pytest.mark.parametrize(("delay_s", "verb"), [(2.7, "UPDATE"), (4, "UPDATE"), (4, "SET")])
def test_a_lost_update_in_a_slow_worker_is_found_or_a_note_says_why_not(monkeypatch, delay_s, verb):
    async def settle(app):
        await asyncio.sleep(delay_s)
        with contextlib.suppress(ConnectionError):
            balance = await app.query("SELECT accounts", lambda: app.account["balance"], "worker db")
            await app.query(f"{verb} accounts", lambda: app.account.update(balance=balance - 1), "worker db")

    async def pay_later(app, body):
        await app.query("INSERT orders", lambda: app.db.add("orders", total=1))
        app.start_job(settle(app))
        return 202

    monkeypatch.setattr("tests.harness.apps.simulated_recording.RECORDED_WAIT_S", 10)
    results = RecordedApplication(pay=pay_later).test(monkeypatch, "pay")
    assert (LOST_UPDATE in list_names(results)) == (verb == "UPDATE")
    assert any(note.startswith(f"races at worker -> db: {verb} accounts may be missed") for note in results.notes) == (verb == "SET")


@pytest.mark.costly
def test_a_refused_request_that_succeeds_in_a_pair_is_given_time_for_its_late_work(monkeypatch):
    async def buy(app, buyer):
        if not await app.query("INSERT orders", lambda: not count_rows(app, "orders") and app.db.add("orders", total=1)):
            return 409
        return await ship_late(1)(app, buyer)

    app = RecordedApplication(buy=buy)
    results = app.test(monkeypatch, "buy ann", "buy bob")
    assert results.valid is True and not any(name.startswith(("race", "refused")) for name in list_warnings(results))
    paired = [each for each in app.log.trials if "+" in each.scenario and each.steps]
    assert paired and all("shipments" in {one.table for one in each.deadline.changes} for each in paired)


def expire_after(count):
    calls = itertools.count()

    async def handle(app, body):
        await app.query("SELECT accounts")
        return await pay_carelessly(app, body) if next(calls) < count else 401

    return handle


@pytest.mark.costly
def test_a_replay_that_differs_is_not_tested_and_junit_has_a_case_for_each_route(monkeypatch, tmp_path):
    app = RecordedApplication(once=expire_after(1), register=register(False), password=change_password)
    results = app.test(monkeypatch, "once", "register ann", "password new")
    assert "1 bug in 2 requests; 1 more not tested" in make_report(results).format()
    assert "it got 401 and not 302 /thanks/; its login or token has probably expired" in app.log.recorded.groups[0].problem
    write_junit(tmp_path / "junit.xml", [(results, 3.0)], "shop")
    suite = ElementTree.parse(tmp_path / "junit.xml").find("testsuite")
    cases = {case.get("name"): case[0].tag for case in suite}
    assert cases == {"POST /once": "skipped", "POST /register": "failure", "POST /password": "system-out"}
    assert [suite.get(name) for name in ("tests", "failures", "errors", "skipped")] == ["3", "1", "0", "1"]


def test_a_run_that_could_test_nothing_is_unknown(monkeypatch):
    seen = set()

    async def pay_once(app, body):  # it keeps state in memory
        return "/thanks/" if body in seen else seen.add(body) or await pay(app, body)

    results = RecordedApplication(pay=pay_once).test(monkeypatch, "pay")
    assert results.valid == "unknown" and "accounts.balance: unchanged, but -1 when recorded" in results.reason
    assert RecordedApplication(pay=expire_after(0)).test(monkeypatch, "pay").reason.startswith("no recorded request changed data")
    assert make_report(results).list_cases()[-1].outcome == "error"


def test_a_token_that_expires_during_the_run_gives_no_valid_verdict(monkeypatch):
    results = RecordedApplication(pay=expire_after(4)).test(monkeypatch, "pay")
    assert results.valid == "unknown" and "stopped working during the run" in results.reason


def test_the_time_limit_gives_unknown(monkeypatch):
    app = RecordedApplication(pay=pay, register=register(True), password=change_password)
    assert "time limit" in app.test(monkeypatch, "pay", "register ann", "password new", time_limit_s=0.1).reason


def test_ctrl_c_waits_until_a_crashed_container_is_back(monkeypatch):
    app, events, campaigns = RecordedApplication(pay=pay), [], []

    async def crash(name):
        campaigns[0].cancel()
        await asyncio.sleep(1)
        events.append("crashed")
        return "it was killed"

    async def restart(name):
        await asyncio.sleep(1)
        events.append("restarted")

    app.explain_no_crash, app.crash, app.restart = lambda service: "", crash, restart
    with pytest.raises(asyncio.CancelledError):
        app.test(monkeypatch, "pay", after_recording=lambda: campaigns.append(asyncio.current_task()))
    assert events == ["crashed", "restarted"]


def test_a_stored_run_cannot_suggest_a_command_of_its_own():
    command = shlex.join(["splitbrain", "run", "--compose", "shop", "--trial", LOST_UPDATE, "--", "COMMAND"])
    assert sanitize_command(command) == command and sanitize_command("splitbrain run --compose shop --record")
    for other in ("--compose shop -- rm x", "--compose shop -- rm -- COMMAND", "--compose shop --yes --yes -- COMMAND"):
        assert not sanitize_command(f"splitbrain run {other}")


@pytest.mark.costly
def test_verdicts_are_brief(monkeypatch):
    buggy = RecordedApplication(pay=pay_carelessly, register=register(False), once=expire_after(1))
    brief, _ = assert_brief(buggy.test(monkeypatch, "once", "register ann", "pay"))
    assert "2 bugs in 2 requests; 1 more not tested" in brief and "also found    two concurrent POST /pay lost an update" in brief
    assert assert_brief(RecordedApplication(pay=pay).test(monkeypatch, "pay"))[0].startswith("VALID")
    assert assert_brief(RecordedApplication(pay=expire_after(4)).test(monkeypatch, "pay"))[0].startswith("UNKNOWN")


@pytest.mark.parametrize("others", [[], ["password a", "password b"]])
def test_a_request_whose_only_effect_depends_on_memory_is_not_tested(monkeypatch, others):
    cache = {"balance": 10}

    async def top_up(app, body):  # it loses updates, but no two replays write the same balance
        balance = cache["balance"] + 5
        await app.query("UPDATE accounts", lambda: app.account.update(balance=balance))
        cache["balance"] = balance
        return 200

    app = RecordedApplication(topup=top_up, password=change_password)
    results = app.test(monkeypatch, "topup", *others)
    assert results.valid == (True if others else "unknown")
    case = make_report(results).list_cases()[0]
    assert case.outcome == "skipped"
    assert "none of its effects could be compared: accounts.balance" in app.log.recorded.groups[0].problem
    assert "memory" in app.log.recorded.groups[0].problem


def test_a_server_error_that_no_fault_caused_is_not_waited_for(monkeypatch):
    calls = itertools.count()

    async def pay_once(app, body):
        return 500 if next(calls) else await pay(app, body)

    app = RecordedApplication(pay=pay_once)
    results = app.test(monkeypatch, "pay")
    assert results.valid == "unknown" and "it got 500" in results.reason and "memory" in results.reason
    assert app.seconds < 5
