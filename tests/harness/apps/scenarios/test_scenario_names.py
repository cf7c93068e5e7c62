"""A name may only lower a difference that nothing reads; the verdict then calls that a guess, and `data` overrules it."""

import secrets
import time

import pytest

from splitbrain.harness.apps.scenarios.cells import CellMasker, flatten
from splitbrain.harness.apps.verdict.verdict import check_trials
from splitbrain.harness.store.trials import Change, TableUse
from tests.harness.apps.simulated_recording import list_names
from tests.harness.apps.sql_application import SqlApplication
from tests.harness.memory_shop import Shop, pay


def list_guesses(results):
    return [place for warning in results.checkers["scenarios"]["facts"]["warnings"] for place in warning["witness"]["guessed"]]


def judge_rows(table, usual, faulted, answer=201, charges=1, **use):
    """Judge a request that adds the rows `usual`, and `faulted` under a fault. `use` says how the table is read."""

    def act(shop, step, rows=usual, **how):
        for row in rows:
            shop.db.add(table, wallet_id=shop.wallet["id"], **row)
        return pay(shop, step, **how)

    shop = Shop(act, "a")
    shop.judge(lambda shop: {"a": act(shop, "a", faulted, answer=answer, charges=charges)})
    shop.log.uses = [TableUse("db", table, **use)]
    return shop.log


PAID, FAILED = {"status": "paid"}, {"status": "failed"}
LOWERED = [  # the table, its usual rows, those after the fault, how else the trial ends, and the place that is guessed
    ("audit_log", [{}], [{}, {}], {}, "audit_log"),
    ("payments", [PAID], [PAID, FAILED], {}, "payments.status"),
    ("payments", [{"level": 1}], [{"level": 1}, {"level": 5}], {}, "payments.level"),
    ("payments", [{}], [{}, {"deleted_at": time.time()}], {}, "payments.deleted_at"),
    ("payments", [PAID], [FAILED], {"charges": 0}, "payments.status"),
    ("payments", [PAID], [{"status": "retry"}], {"charges": 0}, "payments.status"),
    ("payments", [{"version": 3}], [{"version": 2}], {}, "payments.version"),
    ("payments", [{"level": 1}], [{"level": 2}], {"answer": 500}, "payments.level"),
    ("jobs", [{}], [{}, {}], {}, "jobs"),
    ("tasks", [], [{}], {"charges": 0}, "tasks"),
]


@pytest.mark.costly
@pytest.mark.parametrize(("table", "usual", "faulted", "how", "place"), LOWERED)
def test_what_a_name_lowers_is_a_guess_that_one_line_overrules(table, usual, faulted, how, place):
    log = judge_rows(table, usual, faulted, **how)
    results = check_trials(log, "run")
    assert results.valid is not False and list_guesses(results) == [place]
    assert results.valid is True or f'data = ["{place}"]' in results.reason
    log.data = [place]
    assert check_trials(log, "run").valid is False


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(("table", "usual", "faulted", "how", "place"), LOWERED)
def test_a_name_does_not_lower_what_is_read(table, usual, faulted, how, place):
    column = place.partition(".")[2]
    log = judge_rows(table, usual, faulted, **how, **{"selected": [column]} if column else {"is_searched": True})
    assert check_trials(log, "run").valid is False


def test_a_warning_that_holds_under_any_name_is_no_guess():
    results = check_trials(judge_rows("audit_log", [{}], [], answer=500), "run")
    assert results.valid is True and results.warnings and not list_guesses(results)


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(("holds_keys", "column"), [(True, "value"), (True, ""), (False, "")])
@pytest.mark.parametrize("is_displayed", [True, False])
def test_keys_and_documents_that_a_reader_fetches_are_not_lowered(holds_keys, column, is_displayed):
    def act(shop, step, times=1):
        updates = [Change("store", "history", "update", {column: times}, is_linked=True)]
        shop.sent += updates if column else [Change("store", "history", "add", is_linked=True)] * times
        return pay(shop, step)

    shop = Shop(act, "a")
    shop.judge(lambda shop: {"a": act(shop, "a", 2)})
    shop.log.uses = [TableUse("store", "history", is_fetched_whole=True, is_displayed=is_displayed, holds_keys=holds_keys)]
    assert check_trials(shop.log, "run").valid is not is_displayed


@pytest.mark.costly
@pytest.mark.parametrize("column", ["status", "c1"])
@pytest.mark.parametrize(("usual", "other"), [("paid", "failed"), (1, 2), (True, False)])
def test_a_failed_attempt_comes_before_the_success_and_a_copy_after_it(column, usual, other):
    success, unusual = {column: usual}, {column: other}
    for rows, valid in (([unusual, success], True), ([success, unusual], False)):
        assert check_trials(judge_rows("payments", [success], rows, filtered=[column]), "run").valid is valid


@pytest.mark.parametrize("column", ["deleted_at", "c1"])
def test_a_row_that_statements_filter_out_is_no_double_effect(column):
    assert check_trials(judge_rows("payments", [{}], [{}, {column: time.time()}], filtered=[column]), "run").valid is True


@pytest.mark.parametrize("column", ["quantity", "c1"])
def test_an_upsert_that_is_applied_twice_is_found_under_any_name(column):
    assert check_trials(judge_rows("lines", [{column: 1}], [{column: 2}], answer=500), "run").valid is False


@pytest.mark.parametrize("column", ["level", "stage", "c1"])
def test_a_number_that_adds_up_is_no_state(column):
    def act(shop, step, amount=1, answer=200):
        shop.wallet[column] = shop.wallet.get(column, 0) + amount
        return answer

    assert Shop(act).judge(lambda shop: {"a": act(shop, "a", 2, 500)})[:2] == (False, ["double-effect: wallets"])


@pytest.mark.costly
@pytest.mark.parametrize("column", ["number", "c1"])
@pytest.mark.parametrize("is_same", [True, False])
def test_two_rows_must_not_get_the_same_of_values_that_never_repeat(column, is_same):
    def act(shop, step, code=""):
        shop.db.add("invoices", wallet_id=shop.wallet["id"], **{column: code or f"INV {secrets.token_hex(4)}"})
        return 201

    code = "INV 7" if is_same else ""
    assert Shop(act).judge(lambda shop: {step: act(shop, step, code) for step in "ab"}, "race")[0] is not is_same


def judge_seen(see, wrong):
    shop = Shop(pay)
    for trial in shop.log.trials:
        trial.deadline.seen = {"now": see(trial)}
    for repeats in (None, len(shop.log.trials) + 1):
        trial = shop.run(lambda shop: {step: pay(shop, step) for step in "ab"}, "race", repeats=repeats)
        trial.deadline.seen = {"now": see(trial) | wrong}
    return check_trials(shop.log, "run").valid


@pytest.mark.costly
@pytest.mark.parametrize("field", ["version", "bay_id", "total_time", "c1"])
def test_a_see_step_is_compared_whatever_its_fields_are_called(field):
    assert judge_seen(lambda trial: {"count": len(trial.steps), field: len(trial.steps)}, {field: 1}) is False


def test_a_see_step_is_masked_for_the_origin_of_its_values():
    def see(trial):
        return {"count": len(trial.steps), "c1": trial.number, "c2": 1_800_000_000, "c3": trial.number if len(trial.steps) > 1 else None}

    assert judge_seen(see, {"c2": 1_800_000_009}) is True


def test_no_name_removes_a_value_before_it_is_compared():
    masker = CellMasker()
    assert masker.mask_seen({"token_count": 1}) != masker.mask_seen({"token_count": 2})
    assert dict(flatten({"items": [{"c1": 2, "c2": time.time(), "c3": True}] * 2})).keys() == {"items", "items.length", "items.c1"}


def test_a_server_error_in_a_fault_free_trial_masks_nothing():
    shop = Shop(pay, "a")
    shop.run(lambda shop: {"a": pay(shop, "a", charges=0, answer=500)})
    assert shop.judge(lambda shop: {"a": pay(shop, "a", charges=2)}) == (False, ["double-effect: POST /charges"], [])


@pytest.mark.costly
@pytest.mark.parametrize("column", ["status", "c1"])
@pytest.mark.parametrize("states", [("new", "done"), (0, 7), (7, 0)])
def test_a_new_row_that_is_stuck_has_no_moved_id(monkeypatch, column, states):
    async def order(app, body):
        await app.sql(f"INSERT INTO orders ({column}) VALUES (?)", states[0])
        try:
            await app.sql(f"UPDATE orders SET {column} = ?", states[1])
        except ConnectionError:
            return 201
        return 201

    results = SqlApplication(f"CREATE TABLE orders (id INTEGER PRIMARY KEY, {column})", order=order).test(monkeypatch, "order")
    assert results.valid is False


@pytest.mark.slow
@pytest.mark.parametrize("column", ["total", "c1"])
@pytest.mark.parametrize(("change", "valid"), [(1, True), (-1, False), (50, False), (0.5, False)])
def test_only_a_slightly_higher_whole_number_may_come_from_a_sequence(monkeypatch, column, change, valid):
    async def order(app, body):
        number = 200
        try:
            await app.sql("UPDATE accounts SET seen = 1")
        except ConnectionError:
            number += change
            await app.sql("UPDATE accounts SET seen = 1")
        await app.sql(f"INSERT INTO orders ({column}) VALUES (?)", number)
        return 201

    schema = f"CREATE TABLE orders (id INTEGER PRIMARY KEY, {column}); CREATE TABLE accounts (id INTEGER PRIMARY KEY, seen);"
    assert SqlApplication(schema + "INSERT INTO accounts VALUES (1, 0)", order=order).test(monkeypatch, "order").valid is valid


@pytest.mark.costly
@pytest.mark.parametrize("column", ["status", "c1"])
@pytest.mark.parametrize("answer", [202, 500])
def test_a_numeric_state_may_say_that_the_application_has_given_up(monkeypatch, column, answer):
    async def charge(app, body):
        await app.sql(f"SELECT 1 FROM orders WHERE {column} = 0")
        try:
            await app.sql("INSERT INTO parcels (weight) VALUES (3)")
        except ConnectionError:
            await app.sql(f"UPDATE orders SET {column} = 2")
            return answer
        await app.sql(f"UPDATE orders SET {column} = 1")
        return 202

    schema = f"CREATE TABLE orders (id INTEGER PRIMARY KEY, {column}); CREATE TABLE parcels (id INTEGER PRIMARY KEY, weight);"
    assert SqlApplication(schema + "INSERT INTO orders VALUES (1, 0)", charge=charge).test(monkeypatch, "charge").valid is True


def test_a_filtered_amount_that_a_retry_moves_again_is_no_state(monkeypatch):
    async def take(app, body):
        while True:
            try:
                [(stock,)] = await app.sql("SELECT c1 FROM t1 WHERE c1 > 0")
                await app.sql("UPDATE t1 SET c1 = ?", stock - 1)
                return 204
            except ConnectionError:
                continue

    app = SqlApplication("CREATE TABLE t1 (id INTEGER PRIMARY KEY, c1); INSERT INTO t1 VALUES (1, 9)", take=take)
    assert "double-effect: t1 (loss at api) in POST /take" in list_names(app.test(monkeypatch, "take"))


@pytest.mark.costly
@pytest.mark.parametrize("is_displayed", [False, True])
def test_a_name_does_not_remove_what_a_refusal_writes(monkeypatch, is_displayed):
    async def claim(app, body):
        await app.sql("INSERT INTO wallet_history (cents) VALUES (5)")
        return 204 if await app.sql("UPDATE t2 SET c1 = 'taken' WHERE c1 = 'free'") else 409

    async def show(app, body):
        return {"paid": await app.sql("SELECT cents FROM wallet_history")}

    schema = "CREATE TABLE wallet_history (id INTEGER PRIMARY KEY, cents); CREATE TABLE t2 (id INTEGER PRIMARY KEY, c1);"
    app = SqlApplication(schema + "INSERT INTO t2 VALUES (1, 'free')", claim=claim, get=show)
    results = app.test(monkeypatch, "claim", *(["get"] if is_displayed else []))
    assert results.valid is not is_displayed and (is_displayed or "wallet_history" in list_guesses(results))
