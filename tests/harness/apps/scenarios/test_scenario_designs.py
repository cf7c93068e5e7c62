"""Scenarios without rules, on the designs that real applications have: none may get a false alarm, or hide a bug."""

import itertools
import json
import secrets
import time
import uuid

import msgspec
import pytest

from splitbrain.harness.apps.scenarios.cells import CellMasker
from splitbrain.harness.apps.scenarios.sends import SendFilter
from splitbrain.harness.apps.scenarios.tracker import Ledger
from splitbrain.harness.store.trials import Change, Message, Point, Request, TrialRecord
from tests.harness.memory_shop import NOTHING, Shop, pay


def add(shop, table, **values):
    return shop.db.add(table, wallet_id=shop.wallet["id"], **values)


def judge_fault(act, **how):
    return Shop(act, "a").judge(lambda shop: {"a": act(shop, "a", **how)})


def judge_race(act, **how):
    return Shop(act).judge(lambda shop: {"a": act(shop, "a"), "b": act(shop, "b", **how)}, "race")


def write_rows(table, usual):
    def act(shop, step, rows=(usual,), answer=201):
        for row in rows:
            add(shop, table, **row)
        return answer

    return act


@pytest.mark.parametrize(
    ("table", "job"), [("jobs", {"payload": "i:17"}), ("oban_jobs", {"args": {"order": 17}}), ("retry", {"args": [17]})]
)
def test_a_job_that_waits_for_its_retry_is_pending_although_nothing_links_it(table, job):
    def fail(shop):
        shop.db.add(table, **job)
        return {"a": pay(shop, "a", charges=0)}

    shop = Shop(pay, "a")
    assert shop.judge(fail)[:2] == ("unknown", []) and "still queued" in shop.results.reason


@pytest.mark.parametrize(
    ("how", "verdict"),
    [
        ({"executions_count": 2, "errors": ["timeout"], "atm": 2}, (True, [], ["other-data: good_jobs"])),
        ({"charges": 0, "finished_at": None, "error_kind": "retry"}, ("unknown", [], ["pending: POST /charges, good_jobs"])),
        ({"finished_at": None}, ("unknown", [], ["pending: good_jobs"])),
    ],
)
def test_a_queue_that_keeps_its_finished_jobs(how, verdict):
    def act(shop, step, charges=1, **job):
        add(shop, "good_jobs", **{"executions_count": 1, "errors": [], "atm": 1, "finished_at": time.time(), **job})
        return pay(shop, step, charges=charges)

    assert judge_fault(act, **how) == verdict


def test_a_worker_that_has_restarted_is_no_job():
    def fail(shop):
        shop.db.add("_kombu.binding.celery.pidbox")
        return {"a": pay(shop, "a", charges=0)}

    assert Shop(pay, "a").judge(fail) == (False, ["missing-effect: POST /charges"], [])


def test_a_dead_letter_is_not_waiting():
    def fail(shop):
        add(shop, "failed_jobs")
        return {"a": pay(shop, "a", charges=0)}

    assert Shop(pay, "a").judge(fail) == (True, [], ["other-data: POST /charges, failed_jobs"])


@pytest.mark.parametrize(
    ("table", "row"), [("tasks", {"title": "x"}), ("journal_entries", {"amount": 5}), ("session_bookings", {}), ("activity_tickets", {})]
)
def test_own_data_with_a_name_like_a_queue_or_bookkeeping(table, row):
    assert judge_fault(write_rows(table, row), rows=[row, row]) == (False, [f"double-effect: {table}"], [])


@pytest.mark.costly
@pytest.mark.parametrize(
    ("usual", "failed"),
    [
        ({"status": "paid"}, {"status": "failed"}),
        ({"status": 1}, {"status": 2}),
        ({"success": True}, {"success": False}),
        ({"amount": 5}, {"amount": 5, "deleted_at": time.time()}),
    ],
)
def test_a_row_for_a_failed_attempt_is_no_double_effect(usual, failed):
    act = write_rows("payments", usual)
    assert judge_fault(act, rows=[failed, usual]) == (True, [], ["other-data: payments"])
    assert judge_fault(act, rows=[failed, usual, usual]) == (False, ["double-effect: payments"], [])


def test_the_usual_words_of_a_refund_record_no_failure():
    row = {"type": "refund"}

    def refund(shop, step, rows=2):
        return write_rows("postings", row)(shop, step, [row] * rows)

    assert judge_fault(refund, rows=1) == (False, ["missing-effect: postings"], [])


def test_the_loser_of_a_race_may_record_its_refusal():
    assert judge_race(pay, **{**NOTHING, "orders": 1, "status": "rejected", "answer": 409}) == (True, [], ["other-data: orders"])
    assert judge_race(pay, **{**NOTHING, "orders": 1, "answer": 409}) == (False, ["race: orders"], [])


@pytest.mark.parametrize("answer", [201, 500])
def test_an_upsert_that_is_applied_twice(answer):
    act = write_rows("basket_lines", {"quantity": 1})
    assert judge_fault(act, rows=[{"quantity": 2}], answer=answer) == (False, ["double-effect: basket_lines"], [])


def test_an_upsert_may_tell_both_that_it_created_the_row():
    def put(shop, step, answer=0):
        is_new, shop.wallet["status"] = shop.wallet["status"] == "open", f"by_{step}"
        return answer or (201 if is_new else 200)

    assert judge_race(put, answer=201) == (True, [], ["status: wallets"])


@pytest.mark.costly
@pytest.mark.parametrize("column", ["version", "lock_version", "__v", "run_count", "request_count", "seq"])
def test_a_counter_of_writes_is_no_effect(column):
    def act(shop, step, writes=1, **how):
        shop.wallet[column] = shop.wallet.get(column, 0) + writes
        return pay(shop, step, **how)

    assert judge_fault(act, writes=2)[:2] == (True, [])
    assert judge_fault(act, **NOTHING, answer=409)[:2] == (True, [])


def test_a_new_row_may_have_been_saved_more_often():
    assert judge_fault(write_rows("orders", {"version": 1}), rows=[{"version": 2}])[:2] == (True, [])


def test_a_refusal_that_was_compensated_leaves_only_a_time():
    def act(shop, step, **how):
        shop.wallet["updated_at"] = time.time()
        return pay(shop, step, **how)

    assert judge_fault(act, **NOTHING, answer=409)[:2] == (True, [])


@pytest.mark.parametrize("column", ["token_balance", "locked_amount", "visits_left"])
def test_an_amount_with_a_name_like_a_secret_or_a_statistic(column):
    def act(shop, step, amount=1):
        shop.wallet[column] = shop.wallet.get(column, 0) + amount
        return 200

    assert judge_race(act, amount=0) == (False, ["race: wallets"], [])


@pytest.mark.parametrize("is_pushed", [True, False])
def test_a_lost_update_in_an_array_of_documents(is_pushed):
    def act(shop, step, is_lost=False):
        items = shop.wallet.setdefault("items", [])
        if not is_lost and (is_pushed or not items):
            items.append({"_id": secrets.token_hex(12), **({} if is_pushed else {"qty": 1})})
        elif not is_lost:
            items[0]["qty"] += 1
        return 200

    assert judge_race(act, is_lost=True) == (False, ["race: wallets"], [])


def test_a_lost_update_in_a_hash_whose_fields_are_ids():
    def act(shop, step, amount=1):
        field = f"user:{shop.a['id']}"
        shop.shared[field] = shop.shared.get(field, 0) + amount
        return pay(shop, step)

    assert judge_race(act, amount=0) == (False, ["race: products"], [])


@pytest.mark.costly
def test_four_equal_requests_of_which_one_meets_a_version_conflict():
    def race(**last):
        return lambda shop: {step: pay(shop, step, **last if step == "d" else {}) for step in "abcd"}

    assert Shop(pay, "abcd").judge(race(**NOTHING, answer=409), "race")[:2] == (True, [])
    assert Shop(pay, "abcd").judge(race(amount=0), "race")[:2] == (False, ["race: wallets"])


def test_a_rate_limit_in_a_fault_free_trial_masks_nothing():
    shop = Shop(pay, "a")
    shop.run(lambda _: {"a": 429})
    assert shop.judge(lambda shop: {"a": pay(shop, "a", amount=2)}) == (False, ["double-effect: wallets"], [])


def test_a_job_without_a_visible_effect_is_reported_if_it_is_never_sent():
    def act(shop, step, jobs=1):
        shop.sent += [Change("rabbit", "publish events", "send", is_temporary=True)] * jobs
        return pay(shop, step)

    assert judge_fault(act, jobs=0) == (True, [], ["other-data: publish events"])
    assert judge_fault(act, jobs=2) == (True, [], [])


def test_amounts_that_cannot_be_compared_are_named():
    prices = itertools.count(1)

    def act(shop, step):
        shop.shared["stock"] -= 1
        return pay(shop, step, amount=next(prices))

    shop = Shop(act, "a")
    shop.log.background = [Change("db", "products", "update", {"stock": "*"}), Change("db", "rates", "update", {"euro": "*"})]
    shop.log.trials[1].messages = [Message(Point("api", "db", "UPDATE products"), 0, writes=["products"])]
    shop.log.trials[1].deadline.changes += shop.log.background
    shop.judge(lambda shop: {"a": act(shop, "a")})
    assert [each for each in shop.results.notes if each.endswith(": products.stock, wallets.balance")]


def list_tables(shop, change):
    ledger = Ledger(given=None)
    change()
    shop.update(ledger)
    return [each.table for each in shop.tracker.list_changes(ledger)]


def test_a_shared_row_with_a_uuid_does_not_stay_with_the_first_trial():
    shop, first, total = Shop(pay, "a"), Ledger(), {"sum": 0}
    shop.db.rows["daily_totals", str(uuid.uuid4())] = total
    shop.update(first)
    first.given = None
    shop.tracker.release(first)
    assert list_tables(shop, lambda: total.update(sum=1)) == ["daily_totals"]


def test_a_shared_row_does_not_stay_with_the_trial_to_which_it_last_referred():
    shop = Shop(pay, "a")
    shop.shared["last_wallet_id"] = shop.shared["wallet_id"] = shop.wallet["id"]
    shop.update(None)
    assert list_tables(shop, lambda: shop.shared.update(stock=1)) == ["products"]


@pytest.mark.parametrize(("table", "values"), [("project_members", {"member_id": 1}), ("nonmembers", {})])
def test_an_id_does_not_refer_to_a_table_that_only_ends_like_it(table, values):
    shop = Shop(pay, "a")
    row = shop.db.add(table, **values)
    shop.update(Ledger())
    assert list_tables(shop, lambda: shop.db.add("posts", member_id=row["id"])) == ["posts"]


@pytest.mark.parametrize("given", ["wallet", None])
def test_what_a_later_trial_rewrites_is_no_effect_of_an_earlier_one(given):
    shop, earlier = Shop(pay, "a"), Ledger()
    prepared, dropped = (shop.db.add("wallets", balance=5, position=1) for _ in range(2))
    shop.update(earlier)
    earlier.given, added = None, shop.db.add("wallets", wallet_id=prepared["id"], position=1)
    shop.update(earlier)
    for _ in range(2):
        shop.db.add("wallets", position=0)
        shop.db.rows.pop(("wallets", dropped["id"]), None)
        prepared["position"] = added["position"] = added["position"] + 1
        prepared["balance"] -= 1  # as a worker does late, and as the step does when it runs alone
        shop.update(Ledger(given=given))
    values = [{column: each.values.get(column) for column in ("position", "balance")} for each in shop.tracker.list_changes(earlier)]
    assert values == [{"position": 1, "balance": None}, {"position": None, "balance": -2}]


def test_the_outcome_of_the_last_delivery_is_bookkeeping():
    def act(shop, step, status=1):
        shop.wallet["last_status"] = status
        return pay(shop, step)

    assert judge_fault(act, status=None) == (True, [], ["bookkeeping: wallets"])


def test_a_number_that_was_not_finite_can_be_stored():
    def act(shop, step):
        shop.shared["ratio"] = float("inf")
        shop.update(None)
        shop.shared["ratio"] = 1.0
        return pay(shop, step)

    assert judge_fault(act)[0] is True


def test_a_mock_that_sends_webhooks_is_still_a_mock():
    routes = ["nginx api", "worker pay", "pay api", "api stock", "stock db"]
    messages = [Message(Point(*each.split(), "POST /x"), 0, traits=["effect"], meanings=["write"], writes=["*"]) for each in routes]
    sends = SendFilter({"nginx"}, {"db"})
    for message in messages:
        sends.note(message)
    trial = TrialRecord(1, "s", "s", ["a"], requests=[Request("a", "POST /x", "nginx", "ok", "200", 0, 0)], messages=messages)
    assert [each.source for each in sends.list_sends(trial)] == ["pay"]


def test_secrets_in_numbers_names_and_nested_fields_are_not_stored():
    def act(shop, step):
        add(shop, "accounts", verification_code=7654321, msisdn=7654321, credit_card=7654321)
        shop.db.add("otp:*", value=7654321)
        shop.db.add("logins", **{"Zq3xK9vTb2LmW8rYp5Hd": 1, "+447654321": 1, "oauth2_scope": 1})
        return 201

    stored = msgspec.json.encode(Shop(act, "a").log).decode()
    assert "oauth2_scope" in stored and "7654321" not in stored and "Zq3x" not in stored
    seen = {"address": {"city": "Annecy"}, "tokens": ["Annecy"], "private_key": "Annecy", "apikey": "Annecy", "total": {"net": 7}}
    assert "Annecy" not in (text := json.dumps(CellMasker().mask_seen(seen))) and '"net": 7' in text
