"""Scenarios without rules: rows go through the tracker and the comparison, and each kind of difference gets its verdict."""

import json
import random
import time
import uuid

import msgspec
import pytest

from splitbrain.harness.apps.report.outline import outline_scenario_run
from splitbrain.harness.apps.scenarios import tracker
from splitbrain.harness.apps.scenarios.cells import CellMasker
from splitbrain.harness.apps.scenarios.sends import SendFilter
from splitbrain.harness.apps.scenarios.stores.changes import RowChange, Table
from splitbrain.harness.apps.scenarios.tracker import Ledger
from splitbrain.harness.apps.verdict import roles
from splitbrain.harness.apps.verdict.judge import Judge
from splitbrain.harness.apps.verdict.verdict import check_trials
from splitbrain.harness.report.outline import escape_parts, iter_parts
from splitbrain.harness.store.trials import Change, Message, Point, TrialRecord
from tests.harness.memory_shop import NOTHING, Shop, pay


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(
    ("how", "valid", "findings", "warnings"),
    [
        ({}, True, [], []),
        ({"answer": 500}, True, [], []),
        ({**NOTHING, "answer": 500}, True, [], []),
        ({**NOTHING, "answer": 409}, True, [], []),
        ({**NOTHING, "answer": 200}, True, [], []),  # a form that shows an error
        ({"charges": 0}, False, ["missing-effect: POST /charges"], []),
        ({"status": "new"}, False, ["missing-effect: orders"], []),
        (NOTHING, False, ["missing-effect: POST /charges, orders, wallets"], []),
        ({"charges": 2}, False, ["double-effect: POST /charges"], []),
        ({"amount": 2, "answer": 500}, False, ["double-effect: wallets"], []),
        ({"orders": 2}, False, ["double-effect: orders"], []),
        ({"answer": 409}, False, ["refused-write: POST /charges, orders, wallets"], []),
        ({**NOTHING, "amount": 1, "answer": 409}, False, ["refused-write: wallets"], []),
        ({**NOTHING, "orders": 1, "status": "declined", "answer": 402}, True, [], ["other-data: orders"]),
        ({"charges": 0, "status": "failed"}, True, [], ["other-data: POST /charges, orders"]),
        ({"charges": 0, "answer": 500}, True, [], ["half-done: POST /charges"]),
        ({"audit": 2}, True, [], ["bookkeeping: audit_logs"]),
    ],
)
def test_one_request_under_a_fault(how, valid, findings, warnings):
    assert Shop(pay, "a").judge(lambda shop: {"a": pay(shop, "a", **how)}) == (valid, findings, warnings)


@pytest.mark.costly
@pytest.mark.parametrize(
    ("second", "valid", "findings", "warnings"),
    [
        ({}, True, [], []),
        ({**NOTHING, "answer": 409}, True, [], []),
        ({**NOTHING, "answer": 500}, True, [], []),
        ({"amount": 0}, False, ["race: wallets"], []),
        ({"orders": 2, "answer": 500}, False, ["race: orders"], []),
        ({"amount": 0, "answer": 500}, True, [], ["half-done: wallets"]),
        ({"audit": 0}, True, [], ["bookkeeping: audit_logs"]),
    ],
)
def test_two_concurrent_requests(second, valid, findings, warnings):
    assert Shop(pay).judge(lambda shop: {"a": pay(shop, "a"), "b": pay(shop, "b", **second)}, "race") == (valid, findings, warnings)


def test_a_lost_update_is_shown_in_the_applications_words():
    shop = Shop(pay)
    shop.judge(lambda shop: {"a": pay(shop, "a"), "b": pay(shop, "b", amount=0)}, "race")
    outline = outline_scenario_run(shop.results)
    assert outline.headline == "two concurrent POST /wallets/*/pay lost an update (s)"
    assert escape_parts(iter_parts(outline))[:2] == [("in turn", "wallets.balance -2"), ("concurrently", "wallets.balance -1")]
    assert shop.results.counts == {"wrong-effect": 1}
    assert shop.results.anomalies[0].witness["values"] == "wallets.balance: -1, but -2 in turn"


def test_numbers_that_vary_must_still_differ_from_each_other():
    def race(shop):
        statuses = {"a": pay(shop, "a"), "b": pay(shop, "b")}
        first, second = [row for (table, _), row in shop.db.rows.items() if table == "orders"][-2:]
        second["number"] = first["number"]
        return statuses

    assert Shop(pay).judge(race, "race") == (False, ["race: orders"], [])


def spend(shop, step):
    if shop.wallet["balance"] < 10:
        return 409
    shop.wallet["balance"] -= 10
    return 200


def close(shop, step):
    if shop.wallet["status"] == "closed":
        return 409
    shop.wallet |= {"status": "closed", "version": 2}
    return 200


def take(shop, step):
    if shop.wallet["owner_id"]:
        return 409
    shop.wallet["user_id"] = shop.wallet["owner_id"] = getattr(shop, step)["id"]
    return 200


@pytest.mark.parametrize(
    ("act", "verdict"),
    [(spend, (False, ["race: wallets"], [])), (take, (False, ["race: wallets"], [])), (close, (True, [], ["status: wallets"]))],
)
def test_two_successes_with_the_effect_of_one(act, verdict):
    assert Shop(act).judge(lambda shop: {"a": act(shop, "a"), "b": 200}, "race") == verdict


def test_of_two_successes_only_the_unusual_one_is_shown():
    shop = Shop(spend)
    shop.judge(lambda shop: {"a": spend(shop, "a"), "b": 200}, "race")
    assert shop.results.anomalies[0].witness["values"] == "b: 200, but 409 in turn; wallets.balance: -10, as in turn"


def test_a_refusal_that_changes_data_without_any_fault():
    def careless(shop, step):
        shop.shared["stock"] -= 1
        return spend(shop, step)

    shop = Shop(careless)
    shop.run(lambda shop: {step: careless(shop, step) for step in "ab"}, repeats=6)
    assert shop.judge(lambda shop: {"a": careless(shop, "a")})[:2] == (False, ["refused-write: products"])


def test_a_delivery_with_the_same_id_is_a_warning():
    def notify(shop, step, ids="1"):
        for each in ids:
            shop.send("POST /hooks", each)
        return 200

    assert Shop(notify, "a").judge(lambda shop: {"a": notify(shop, "a", "11")}) == (True, [], ["redelivery: POST /hooks"])
    assert Shop(notify, "a").judge(lambda shop: {"a": notify(shop, "a", "12")}) == (False, ["double-effect: POST /hooks"], [])


def test_work_that_is_still_queued_is_not_lost():
    def enqueue(shop):
        shop.db.add("outbox", wallet_id=shop.wallet["id"])
        return {"a": pay(shop, "a", charges=0)}

    shop = Shop(pay, "a")
    assert shop.judge(enqueue)[:2] == ("unknown", []) and "raise `within`" in shop.results.reason


def test_a_difference_must_be_confirmed_and_must_last():
    shop = Shop(pay, "a")
    first = shop.run(lambda shop: {"a": pay(shop, "a", charges=0)}, "lost-request")
    assert check_trials(shop.log, "run").valid == "unknown"
    repeat = shop.run(lambda shop: {"a": pay(shop, "a")}, "lost-request", repeats=first.number)
    results = check_trials(shop.log, "run")
    assert results.valid is True and len(results.warnings) == 1
    first.final = repeat.final = repeat.deadline
    repeat.deadline = first.deadline
    assert "came later" in check_trials(shop.log, "run").reason


@pytest.mark.costly
@pytest.mark.parametrize(
    ("fields", "warnings"),
    [
        ({"ignore": ["wallets"]}, []),
        ({"ignore": ["WALL*.balance"]}, []),
        ({"accept": {"race: orders, wallets": "known"}}, ["race: wallets"]),
        ({"rules": {"any": "ok >= 0"}}, ["race: wallets"]),
    ],
)
def test_what_is_ignored_accepted_or_left_to_rules_does_not_fail(fields, warnings):
    assert Shop(pay, **fields).judge(lambda shop: {"a": pay(shop, "a"), "b": pay(shop, "b", amount=0)}, "race") == (True, [], warnings)


@pytest.mark.parametrize("fields", [{"ignore": ["orders"]}, {"accept": {"race: orders": "known", "double-effect: wallets": "known"}}])
def test_other_findings_still_fail(fields):
    assert Shop(pay, **fields).judge(lambda shop: {"a": pay(shop, "a"), "b": pay(shop, "b", amount=0)}, "race")[0] is False


@pytest.mark.costly
@pytest.mark.parametrize("seed", range(8))
def test_background_work_and_random_values_are_never_blamed(seed):
    chance = random.Random(seed)

    def noisy(shop, step, **how):
        for _ in range(chance.randrange(3)):
            shop.db.add("orders", status="imported")  # into the same table as the request
        shop.db.add("receipts", wallet_id=shop.wallet["id"], text=str(chance.random()), size=chance.randrange(10**6))
        return pay(shop, step, **how)

    shop = Shop(noisy)
    assert shop.judge(lambda shop: {"a": noisy(shop, "a"), "b": noisy(shop, "b")}, "race") == (True, [], [])
    assert shop.judge(lambda shop: {"a": noisy(shop, "a", orders=2)})[:2] == (False, ["double-effect: orders"])


def test_a_late_change_goes_to_the_trial_whose_row_it_refers_to():
    shop, early, late = Shop(pay, "a"), Ledger(given="wallet"), Ledger(given=None)
    wallet = shop.db.add("wallets", balance=0)
    shop.update(early)
    early.given = None
    shop.db.add("order_lines", order_id=shop.db.add("shop_orders", wallet_id=wallet["id"])["id"])
    shop.shared["stock"] -= 1
    shop.update(late)
    assert sorted(each.table for each in shop.tracker.list_changes(early)) == ["order_lines", "shop_orders"]
    assert [(each.table, each.values, each.is_linked) for each in shop.tracker.list_changes(late)] == [("products", {"stock": -1}, False)]


@pytest.mark.parametrize(
    ("status", "rule", "valid"),
    [
        (200, "ok <= 1", "unknown"),
        (404, "ok <= 1", "unknown"),
        (403, "ok == 0", True),
        (403, "not did.a", True),
        (200, "answer.a == 1", True),
    ],
)
def test_no_valid_if_no_step_does_anything(status, rule, valid):
    shop = Shop(lambda *_: status, "a", rules={"mine": rule})
    assert shop.judge(lambda _: {"a": 500})[0] == valid and (valid is True or "could not fail" in shop.results.reason)


def test_no_valid_without_rules_if_changes_were_missed():
    shop = Shop(pay, "a")
    shop.db.unseen["reports"] = "it has no primary key"
    assert shop.judge(lambda shop: {"a": pay(shop, "a")})[0] is True
    shop.db.unseen["orders"] = "too many rows changed"
    assert shop.judge(lambda shop: {"a": pay(shop, "a")})[0] == "unknown" and "too many rows changed" in shop.results.reason


def test_no_secret_or_personal_value_is_stored():
    private = {
        "password": "hunter2",
        "apiToken": "tok_live",
        "email": "ann@example.com",
        "name": "Ann",
        "phone": 5551234,
        "note": "Annette",
    }

    def sign_up(shop, step):
        shop.db.add("accounts", wallet_id=shop.wallet["id"], **private, profile={"city": "Annecy", "bob@example.com": 1}, status="new")
        return 201

    stored = msgspec.json.encode(Shop(sign_up, "a").log).decode()
    assert '"status":"new"' in stored and not [each for each in ("hunter2", "tok_live", "example.com", "Ann", "5551234") if each in stored]
    masker = CellMasker()
    for text in (
        json.dumps(masker.mask_seen([{**private, "total": 7}])),
        masker.mask_text(f"rows = {json.dumps([{**private, 'total': 7}])}"),
    ):
        assert '"total": 7' in text and not [each for each in ("hunter2", "tok_live", "example.com", "5551234") if each in text]


def test_only_messages_that_leave_the_application_are_effects():
    def make(route, name, meaning, on="request", **fields):
        return Message(Point(*route.split(), name, on), 0, traits=["effect"], meanings=[meaning], **{"writes": ["*"], **fields})

    messages = [
        make("nginx api", "POST /orders", "write"),
        make("api db", "INSERT orders", "write", writes=["orders"]),
        make("api stock", "POST /reserve", "write"),
        make("stock db", "UPDATE stock", "write", writes=["stock"]),
        make("api pay", "gRPC /Pay/GetCharge", "read"),
        make("api rabbit", "publish jobs", "publish"),
        make("worker rabbit", "deliver jobs", "other", "answer"),
        make("worker pay", "POST /charges", "write", fault="lost-request"),
        make("worker pay", "POST /charges", "write", answer="503 Service Unavailable"),
        make("worker pay", "POST /charges", "write", fault="lost-answer"),
    ]
    sends = SendFilter({"nginx"}, {"db"})
    for message in messages:
        sends.note(message)
    found = sends.list_sends(TrialRecord(1, "s", "s", [], messages=messages))
    assert [(each.table, each.is_temporary) for each in found] == [("publish jobs", True), ("POST /charges", False)]


def test_bookkeeping_is_recognized_by_whole_words():
    assert all(map(roles.is_side_table, ["django_session", "AuditLogs", "analytics_userrecord", "versions", "stats:*", "login_attempts"]))
    assert not any(map(roles.is_side_table, ["catalog", "blocks", "package_version", "events", "status", "statements", "blog_posts"]))
    assert all(map(roles.is_side_table, ["wagtailcore_pagelogentry", "wagtailcore_modellogentry", "core_auditlog"]))
    assert all(map(roles.is_side_table, ["wagtailadmin_editingsession", "objectcache", "logging", "thumbnail_kvstore"]))
    assert not any(map(roles.is_side_table, ["thumbnail_orders", "geocache_purchases", "logging_permits"]))
    assert not any(map(roles.is_side_table, ["news_blogentry", "shop_catalogentry"]))
    assert roles.is_side_call("POST /products/_search") and not roles.is_side_call("POST /checkout") and not roles.is_side_call("send mail")


@pytest.mark.parametrize("is_idle", [True, False])
def test_a_change_that_is_not_linked_must_recur_and_never_occur_when_idle(is_idle):
    def act(shop, step, amount=1):
        shop.shared["stock"] -= amount * (is_idle or len(shop.log.trials) not in (1, 2))
        return pay(shop, step)

    shop = Shop(act, "a")
    shop.log.background = [Change("db", "products", "update", {"stock": "*"})] * is_idle
    if not is_idle:  # only one fault-free trial, of other steps, had it
        shop.run(lambda shop: {"b": act(shop, "b")}).steps = ["b"]
        assert "products" not in Judge(shop.log, shop.log.scenarios[0]).list_tables()
    assert shop.judge(lambda shop: {"a": act(shop, "a", amount=2)}) == (True, [], [])


def test_a_race_is_not_judged_before_every_order_has_run():
    shop = Shop(pay)
    shop.log.trials.pop()
    assert shop.judge(lambda shop: {"a": pay(shop, "a"), "b": pay(shop, "b", amount=0)}, "race")[:2] == ("unknown", [])


@pytest.mark.parametrize("table", ["price:*", "session:*"])
@pytest.mark.parametrize("is_declared", [False, True])
def test_keys_that_expire_count_only_if_they_are_declared_as_data(table, is_declared):
    def act(shop, step, keys=1):
        shop.sent += [Change("redis", table, "add", is_linked=True, is_temporary=True)] * keys
        return pay(shop, step)

    shop = Shop(act, "a")
    shop.log.data = [table] if is_declared else []
    verdict = (False, [f"missing-effect: {table}"], []) if is_declared else (True, [], [])
    assert shop.judge(lambda shop: {"a": act(shop, "a", keys=0)}) == verdict


def test_a_row_in_a_table_that_only_faults_reach_is_no_double_effect():
    def act(shop):
        shop.db.add("incidents", wallet_id=shop.wallet["id"])
        return {"a": pay(shop, "a")}

    assert Shop(pay, "a").judge(act) == (True, [], ["other-data: incidents"])


def test_the_order_of_rows_does_not_matter():
    def act(shop, step, totals=(1, 2)):
        for total in totals:
            shop.db.add("lines", wallet_id=shop.wallet["id"], total=total)
        return 201

    assert Shop(act, "a").judge(lambda shop: {"a": act(shop, "a", (2, 1))}) == (True, [], [])


def test_a_repeat_that_differs_elsewhere_confirms_nothing():
    shop = Shop(pay, "a")
    first = shop.run(lambda shop: {"a": pay(shop, "a", charges=2)}, "lost-answer")
    shop.run(lambda shop: {"a": pay(shop, "a", amount=2)}, "lost-answer", repeats=first.number)
    assert not check_trials(shop.log, "run").anomalies


@pytest.mark.parametrize(("answer", "valid", "name"), [(201, False, "missing-effect: see"), (500, True, "half-done: see")])
def test_a_difference_that_only_a_see_step_shows(answer, valid, name):
    shop = Shop(pay, "a")
    for trial in shop.log.trials:
        trial.deadline.seen = {"price": len(trial.steps)}
    for repeats in (None, 4):
        shop.run(lambda shop: {"a": pay(shop, "a", answer=answer)}, "lost-answer", repeats=repeats).deadline.seen = {"price": 7}
    assert check_trials(shop.log, "run").valid is valid
    assert [each.rule for each in Judge(shop.log, shop.log.scenarios[0]).list_broken(shop.log.trials[3], shop.log.trials[3].deadline)] == [
        name
    ]


def test_a_value_that_two_trials_have_marks_neither():
    shop, tenant, ledgers = Shop(pay, "a"), str(uuid.uuid4()), [Ledger(given=None) for _ in range(3)]
    for ledger in ledgers[:2]:
        shop.tracker.claim(ledger, [tenant])
    shop.db.add("orders", tenant=tenant)
    shop.update(ledgers[2])
    assert [[each.is_linked for each in shop.tracker.list_changes(ledger)] for ledger in ledgers] == [[], [], [False]]


def test_a_database_that_does_not_answer_leaves_the_trial_incomplete(monkeypatch):
    def fail():
        raise ConnectionError

    shop, ledger = Shop(pay, "a"), Ledger(given=None)
    monkeypatch.setattr(tracker, "RETRY_S", 0)
    shop.db.take_changes = fail
    shop.update(ledger)
    assert not ledger.is_complete and shop.log.missed == {"db": "it did not answer"}


def test_a_masked_value_cannot_be_guessed_in_another_run():
    names, one, other = ["Ann", "Bob"], CellMasker(), CellMasker()
    masked = [[masker.mask_cell("name", each) for each in names] for masker in (one, one, other)]
    assert masked[0] == masked[1] != masked[2]


def test_findings_with_one_name_have_one_accept_line():
    shop = Shop(pay, "a")
    shop.judge(lambda shop: {"a": pay(shop, "a", charges=0)})
    shop.results.anomalies *= 2
    assert [lines for label, lines in iter_parts(outline_scenario_run(shop.results)) if label == "to accept"] == [
        ['accept."missing-effect: POST /charges" = "YOUR REASON"'],
        ["the line of finding 1 covers this one too"],
    ]


@pytest.mark.parametrize("status", ["enrolled", "refundable", "before_deadline"])
def test_a_word_inside_a_status_does_not_excuse_a_lost_charge(status):
    assert Shop(pay, "a").judge(lambda shop: {"a": pay(shop, "a", charges=0, status=status)})[0] is False


@pytest.mark.costly
@pytest.mark.parametrize("evidence", ["none", "a statement", "the user's line"])
def test_a_name_lowers_a_lost_update_only_as_a_guess(evidence):
    def lock_funds(shop, step, amount=1):
        shop.wallet["locked_funds"] = shop.wallet.get("locked_funds", 0) + amount
        return pay(shop, step)

    shop = Shop(lock_funds)
    if evidence == "a statement":
        query = {"sender": "api", "receiver": "db", "reads": ["wallets"], "writes": [], "meanings": ["read"], "background": False}
        shop.tracker.uses.note_message(query | {"columns": ["locked_funds", "id", ""]})
    shop.log.data = ["wallets.locked_funds"] if evidence == "the user's line" else []
    verdict = shop.judge(lambda shop: {"a": lock_funds(shop, "a"), "b": lock_funds(shop, "b", 0)}, "race")
    assert verdict == ((True, [], ["bookkeeping: wallets"]) if evidence == "none" else (False, ["race: wallets"], []))
    assert ("guess from names" in str(outline_scenario_run(shop.results).rest)) == (evidence == "none")


@pytest.mark.parametrize(
    ("steps", "actions"), [("++", ["add", "add"]), ("--", ["remove", "remove"]), ("++-", ["add"]), ("+-", []), ("-+", []), ("+-+", ["add"])]
)
def test_equal_rows_of_a_table_without_a_key_each_count(steps, actions):
    shop, ledger, row = Shop(pay, "a"), Ledger(given=None), {"post": 7}
    shop.db.describe_table = lambda table: Table()
    shop.db.take_changes = lambda: [RowChange("likes", (7,), *((None, row) if step == "+" else (row, None))) for step in steps]
    shop.update(ledger)
    assert [each.action for each in shop.tracker.list_changes(ledger)] == actions


def test_the_present_is_recognized_on_our_clock_and_on_the_engines():
    masker = CellMasker(clock_ahead_s=1000)
    assert [masker.is_now(int(time.time()) + ahead_s) for ahead_s in (0, 1000, 5000)] == [True, True, False]
