"""The conditions that keep an excuse from hiding a bug, and a run that could not have found one from being VALID."""

import itertools
from datetime import date, timedelta

import pytest

from splitbrain.harness.apps.verdict.verdict import check_trials
from splitbrain.harness.store.trials import Recorded, RequestGroup, TableUse
from tests.harness.apps.simulated_recording import list_names
from tests.harness.apps.sql_application import SqlApplication
from tests.harness.memory_shop import NOTHING, Shop, pay


def add(shop, table, **values):
    shop.db.add(table, wallet_id=shop.wallet["id"], **values)


@pytest.mark.parametrize(("method", "valid"), [("POST", False), ("PUT", True)])
def test_only_an_idempotent_request_may_be_granted_twice(method, valid):
    def grant(shop):
        shop.wallet["status"] = "used"
        add(shop, "sessions")
        return 200

    shop = Shop(lambda shop, _: grant(shop) if shop.wallet["status"] == "open" else 409, texts=dict.fromkeys("ab", f"{method} /codes"))
    assert shop.judge(lambda shop: {"a": grant(shop), "b": grant(shop)}, "race")[0] is valid


def test_two_requests_have_a_reference_for_every_refusal():
    def act(shop, step):
        is_early = step == "b" and shop.wallet["balance"] == 10
        return 409 if is_early else pay(shop, step)

    verdict = Shop(act).judge(lambda shop: {"a": 409, "b": pay(shop, "b", amount=0)}, "race")
    assert verdict[0] is False


def test_a_job_that_is_left_over_does_not_excuse_a_race():
    def race(shop):
        add(shop, "outbox")
        return {"a": pay(shop, "a"), "b": pay(shop, "b", amount=0)}

    assert Shop(pay).judge(race, "race")[0] is False


def test_a_surplus_that_a_query_selects_counts(monkeypatch):
    async def fill(app, body):
        for rounds in range(1, 9):
            [(old, _)] = await app.sql("SELECT litres, fee FROM tanks")
            if await app.sql("UPDATE tanks SET litres = ?, fee = ? WHERE litres = ?", old + 5, rounds, old):
                return 204
        return 409

    app = SqlApplication(
        "CREATE TABLE tanks (id INTEGER PRIMARY KEY, litres, fee, brand); INSERT INTO tanks VALUES (1, 0, 0, 0)", fill=fill
    )
    assert any("fee" in name for name in list_names(app.test(monkeypatch, "fill")))


def test_a_counter_that_guards_only_itself_is_no_version():
    def count(shop, step, amount=1):
        shop.wallet["balance"] += amount
        return 200

    shop = Shop(count, "a")
    shop.judge(lambda shop: {"a": count(shop, "a", 2)})
    shop.log.uses = [TableUse("db", "wallets", swapped=["balance"])]
    assert check_trials(shop.log, "run").valid is False


def test_a_number_that_a_statement_computes_is_no_state():
    shop = Shop(pay, "a")
    shop.judge(lambda shop: {"a": pay(shop, "a", amount=2, answer=500)})
    shop.log.uses = [TableUse("db", "wallets", computed=["balance"], filtered=["balance"])]
    assert check_trials(shop.log, "run").valid is False


def test_no_valid_if_the_effects_of_a_trial_could_not_be_read():
    shop = Shop(pay, "a")
    shop.run(lambda shop: {"a": pay(shop, "a")}, "lost-answer").deadline.changes = None
    results = check_trials(shop.log, "run")
    assert results.valid == "unknown" and "could not be read" in results.reason


def test_no_valid_if_a_built_in_check_had_no_trial():
    shop = Shop(pay, "a", rules={"mine": "serial"})
    assert shop.judge(lambda shop: {"a": pay(shop, "a")})[0] == "unknown" and "`serial` cannot be checked" in shop.results.reason


@pytest.mark.parametrize(("untested", "only", "valid"), [(2, "", True), (3, "", "unknown"), (1, "POST /a", "unknown")])
def test_no_valid_if_most_recorded_requests_could_not_be_tested(untested, only, valid):
    shop = Shop(pay, "a")
    shop.judge(lambda shop: {"a": pay(shop, "a", **NOTHING, answer=500)})
    shop.log.recorded = Recorded([RequestGroup("POST /a", 2), RequestGroup("POST /b", untested, "its replay failed")], only)
    assert check_trials(shop.log, "run").valid == valid


@pytest.mark.parametrize("origin", ["clock", "chance"])
def test_two_rows_may_get_the_same_date_or_the_same_of_few_values(origin):
    dates = (str(date(2050, 1, 1) + timedelta(days)) for days in itertools.count())
    values = dates if origin == "clock" else itertools.cycle(["red", "green", "blue"])

    def act(shop, step, value=None):
        add(shop, "tickets", c1=value or next(values))
        return 201

    shop, same = Shop(act), next(values)
    assert shop.judge(lambda shop: {step: act(shop, step, same) for step in "ab"}, "race") == (True, [], [])
