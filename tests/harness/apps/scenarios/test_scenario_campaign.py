"""Whole campaigns without rules against a simulated application: learning, the sweep, confirmation and the verdict together."""

import asyncio
import contextlib
import itertools
import random

import pytest

from splitbrain.harness.apps.report.facts import read_facts
from splitbrain.harness.apps.report.outline import outline_scenario_run
from splitbrain.harness.apps.report.summary import describe_coverage
from splitbrain.harness.apps.scenarios.scenario import Scenario
from splitbrain.harness.apps.scenarios.stores.discovery import Unseen
from splitbrain.harness.apps.verdict.verdict import check_trials
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.report.outline import iter_parts
from tests.harness.apps.simulated_application import SimulatedApplication


def build_scenario(name, steps="a", **fields):
    return Scenario(name, dict.fromkeys(steps, f"POST /{name}"), {"wallet": "POST /wallets"}, **fields)


def list_findings(results):
    return [each.witness["rule"] for each in results.anomalies]


async def pay(app, wallet):
    await app.send("api db", "UPDATE wallets", wallet, lambda: wallet.update(balance=wallet["balance"] - 1))
    return 200


async def pay_carelessly(app, wallet):
    balance = await app.send("api db", "SELECT wallets", wallet, lambda: wallet["balance"])
    await app.send("api db", "UPDATE wallets", wallet, lambda: wallet.update(balance=balance - 1))
    return 200


async def refuse(app, wallet):
    return 404


async def do_nothing(app, wallet):
    return 200


def ship_late(delay_s, retry_s=None):
    async def ship(app, wallet):
        await asyncio.sleep(delay_s)
        while not app.db.rows.get(("shipments", wallet["id"])):
            with contextlib.suppress(ConnectionError):
                row = {"wallet_id": wallet["id"]}
                await app.send("worker db", "INSERT shipments", wallet, lambda: app.db.rows.update({("shipments", wallet["id"]): row}))  # noqa: B023
            if retry_s is None:
                return
            await asyncio.sleep(retry_s)

    async def order(app, wallet):
        await pay(app, wallet)
        app.start_job(ship(app, wallet))
        return 202

    return order


def test_a_correct_application_is_valid(monkeypatch):
    app = SimulatedApplication(pay=pay)
    results = app.run(monkeypatch, build_scenario("pay", "ab"))
    assert results.valid is True and not results.warnings
    assert {each.injections[0].fault for each in app.log.trials if each.injections} == {"race", "lost-answer", "lost-request"}


@pytest.mark.costly
def test_a_race_is_confirmed_at_once_and_its_replay_fails(monkeypatch):
    app, scenario = SimulatedApplication(pay=pay_carelessly), build_scenario("pay", "ab")
    results = app.run(monkeypatch, scenario)
    [witness] = [each.witness for each in results.anomalies]
    assert witness["rule"] == "race: wallets" and witness["confirmed"] and "UPDATE wallets] was held" in witness["cause"]
    faulted = [each for each in app.log.trials if each.injections]
    assert faulted[1].repeats == faulted[0].number and sum(each.repeats is not None for each in faulted) == 3
    assert sum(line.startswith("found in pay: two concurrent POST /pay lost an update") for line in app.said) == 1
    replayed = SimulatedApplication(pay=pay_carelessly).run(monkeypatch, scenario, only=witness["replay"].split()[-1])
    assert list_findings(replayed) == ["race: wallets"]


def test_each_pattern_that_breaks_one_rule_is_confirmed_at_once(monkeypatch):
    async def fail_if_overtaken(app, wallet):
        balance = await app.send("api db", "SELECT wallets", wallet, lambda: wallet["balance"])
        await pay(app, wallet)
        return 200 if wallet["balance"] == balance - 1 else 500

    app = SimulatedApplication(pay=fail_if_overtaken)
    app.run(monkeypatch, build_scenario("pay", "ab", rule={"no request fails": "unsure == 0"}))
    faulted = [each for each in app.log.trials if each.injections]
    for fault in ("race", "lost-answer"):
        first = next(index for index, each in enumerate(faulted) if each.injections[0].fault == fault)
        assert faulted[first + 1].repeats == faulted[first].number


def test_a_scenario_that_does_not_work_leaves_the_others_running(monkeypatch):
    handlers = {"gone": refuse, "idle": do_nothing, "pay": pay, "race": pay_carelessly}
    results = SimulatedApplication(**handlers).run(monkeypatch, build_scenario("gone"), build_scenario("pay"))
    assert results.valid == "unknown" and "gone.do.a is always refused" in results.reason
    results = SimulatedApplication(**handlers).run(monkeypatch, build_scenario("idle"), build_scenario("race", "ab"))
    assert list_findings(results) == ["race: wallets"] and [each for each in results.notes if "idle.do got 200 and had no effect" in each]
    with pytest.raises(UsageError, match=r"shop\.toml: gone\.do\.a is always refused"):
        SimulatedApplication(**handlers).run(monkeypatch, build_scenario("gone"), build_scenario("idle"))


def test_a_write_to_a_database_that_is_not_observed_is_refused(monkeypatch):
    async def log_elsewhere(app, wallet):
        await app.send("api other", "INSERT orders", wallet)
        return await pay(app, wallet)

    app = SimulatedApplication(pay=log_elsewhere)
    app.unseen["other"] = Unseen("other runs Cassandra, which is not observed", "add a `see` step")
    with pytest.raises(UsageError, match="cannot be observed"):
        app.run(monkeypatch, build_scenario("pay"))


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(("after_error", "findings"), [("/basket/", []), ("/thanks/", ["missing-effect: wallets"])])
def test_a_redirect_is_a_success_only_where_a_success_leads(monkeypatch, after_error, findings):
    async def submit(app, wallet):
        with contextlib.suppress(ConnectionError):
            await pay(app, wallet)
            return "/thanks/"
        return after_error

    results = SimulatedApplication(submit=submit).run(monkeypatch, build_scenario("submit"))
    assert (results.valid, list_findings(results)) == (not findings, findings)


@pytest.mark.slow
@pytest.mark.parametrize("delay_s", [0.05, 2, 7])
@pytest.mark.parametrize(("retry_s", "findings"), [(1, []), (None, ["missing-effect: shipments"])])
def test_late_work_is_waited_for_and_gets_faults(monkeypatch, delay_s, retry_s, findings):
    results = SimulatedApplication(order=ship_late(delay_s, retry_s)).run(monkeypatch, build_scenario("order"))
    assert (results.valid, list_findings(results)) == (not findings, findings)


@pytest.mark.slow
@pytest.mark.parametrize("retry_s", [12, 25])
def test_a_retry_after_the_deadline_is_unknown(monkeypatch, retry_s):
    results = SimulatedApplication(order=ship_late(0.05, retry_s)).run(monkeypatch, build_scenario("order"))
    assert results.valid == "unknown" and "raise `within`" in results.reason


def test_a_row_that_the_first_trial_creates_for_all_is_still_compared(monkeypatch):
    async def count(app, wallet):
        total = await app.send("api db", "SELECT totals", wallet, lambda: app.db.rows.get(("totals", 0), {"sum": 0})["sum"])
        await app.send("api db", "UPDATE totals", wallet, lambda: app.db.rows.update({("totals", 0): {"sum": total + 1, **first}}))
        return 200

    async def count_for_owner(app, wallet):
        first.setdefault("wallet_id", wallet["id"])
        return await count(app, wallet)

    first = {}
    assert list_findings(SimulatedApplication(count=count_for_owner).run(monkeypatch, build_scenario("count", "ab"))) == ["race: totals"]


def test_a_value_that_has_drifted_is_not_blamed_on_a_fault(monkeypatch):
    async def order(app, wallet):
        rate = 1 + any("to try" in line for line in app.said)
        with contextlib.suppress(ConnectionError):
            await app.send("api db", "INSERT orders", wallet, lambda: app.db.add("orders", wallet_id=wallet["id"], rate=rate))
            return 200
        return 200 if any(row.get("wallet_id") == wallet["id"] for row in app.db.rows.values()) else 500

    app = SimulatedApplication(order=order)
    assert app.run(monkeypatch, build_scenario("order")).valid is True
    assert any("confirming" in line for line in app.said) and not [each for each in app.log.trials if each.repeats]


def test_a_confirmed_race_leaves_only_the_last_write_of_its_transaction_to_try(monkeypatch):
    async def transfer(app, wallet):
        balance = wallet["balance"]
        for table in ("first", "second", "last"):
            await app.send("api db", f"INSERT {table}", wallet, is_pending=True)
        await app.send("api db", "COMMIT wallets", wallet, lambda: wallet.update(balance=balance - 1))
        return 200

    app = SimulatedApplication(transfer=transfer)
    assert list_findings(app.run(monkeypatch, build_scenario("transfer", "ab"))) == ["race: wallets"]
    held = [each.injections[0].point.name for each in app.log.trials if each.injections and len(each.steps) > 1 and not each.repeats]
    assert held == ["INSERT first", "INSERT last"] and app.log.coverage.redundant == 2


def test_a_periodic_job_is_not_blamed(monkeypatch):
    async def import_wallets(app):
        while True:
            await asyncio.sleep(1.7)
            app.db.add("wallets", balance=0)

    app = SimulatedApplication(pay=pay)
    app.on_say = lambda line: line.endswith("running it without faults") and app.start_job(import_wallets(app))
    results = app.run(monkeypatch, build_scenario("pay", "ab"))
    assert results.valid is True and not results.warnings


def test_a_wrong_effect_that_does_not_repeat_is_a_warning(monkeypatch):
    errors = itertools.count()

    async def retry_once(app, wallet):
        with contextlib.suppress(ConnectionError):
            return await pay(app, wallet)
        return 500 if next(errors) else await pay(app, wallet)

    results = SimulatedApplication(pay=retry_once).run(monkeypatch, build_scenario("pay"))
    assert results.valid is True and [each for each in results.warnings if "had an effect twice" in each]


@pytest.mark.parametrize(("at", "findings"), [("  confirming", []), ("found in", ["race: wallets"])])
def test_an_interrupted_run_reports_what_it_had_confirmed(monkeypatch, at, findings):
    app = SimulatedApplication(pay=pay_carelessly)
    app.on_say = lambda line: line.startswith(at) and asyncio.current_task().cancel()
    results = app.run(monkeypatch, build_scenario("pay", "ab"))
    assert results.cut_short and (results.valid, list_findings(results)) == (False if findings else "unknown", findings)
    assert findings or "lost an update" in results.warnings[0]


def test_an_effect_that_the_first_trials_did_not_have(monkeypatch):
    calls = itertools.count(1)

    async def pay_later(app, wallet):
        if (call := next(calls)) == 4:
            await app.send("api db", "INSERT bonuses", wallet, lambda: app.db.add("bonuses", wallet_id=wallet["id"]))
        return await pay(app, wallet) if call > 2 else 200

    assert SimulatedApplication(pay=pay_later).run(monkeypatch, build_scenario("pay")).valid is True


def draw_variants(draw):
    """Return a correct request that stores `draw(app)`, and answers 200 also if only the database's answer was lost."""

    async def order(app, wallet):
        row = {"wallet_id": wallet["id"], "variant": draw(app)}
        with contextlib.suppress(ConnectionError):
            await app.send("api db", "INSERT orders", wallet, lambda: row.update(app.db.add("orders", **row)))
        return 200 if "id" in row else 500

    return order


@pytest.mark.costly
@pytest.mark.parametrize(("steps", "seed"), [("a", 68), ("ab", 1), ("ab", 5), ("ab", 39)])  # one repeat would confirm these
def test_a_random_value_is_no_finding(monkeypatch, steps, seed):
    chance = random.Random(seed)
    app = SimulatedApplication(order=draw_variants(lambda _: chance.random() < 0.2))
    assert app.run(monkeypatch, build_scenario("order", steps)).valid is True


@pytest.mark.slow
@pytest.mark.parametrize(("unusual", "valid"), [(1, True), (2, "unknown"), (3, "unknown"), (4, False)])
def test_a_difference_in_one_value_needs_three_repeats(monkeypatch, unusual, valid):
    faults = itertools.count()
    app = SimulatedApplication(order=draw_variants(lambda app: app.is_armed("lost-answer") and next(faults) < unusual))
    results = app.run(monkeypatch, build_scenario("order"))
    assert results.valid == valid and (valid != "unknown" or "only some of its repeats" in results.reason)


def test_a_refused_write_names_what_was_stored(monkeypatch):
    async def sign_up(app, wallet):
        await app.send("api mail", "POST mail", wallet)
        await pay(app, wallet)
        with contextlib.suppress(ConnectionError):
            await app.send("api db", "UPDATE sessions", wallet)
            return 200
        return 400

    results = SimulatedApplication(up=sign_up).run(monkeypatch, build_scenario("up"))
    [anomaly] = results.anomalies
    assert anomaly.witness["cause"].endswith("was lost, UPDATE wallets had taken effect on db, but the request was refused")
    assert anomaly.witness["values"].startswith("wallets.balance: -1, but unchanged is expected of a refusal") and not anomaly.kind
    assert [label for label, _ in iter_parts(outline_scenario_run(results))][:2] == ["expected", "actual"]


@pytest.mark.costly
def test_a_delivery_that_is_made_up_for_in_a_later_trial_is_not_that_trials(monkeypatch):
    undelivered = []

    async def notify(app, wallet):
        while undelivered and app.is_armed("lost-request"):
            await app.send("api hooks", "POST hook", undelivered.pop())
        try:
            await pay(app, wallet)
        except ConnectionError:
            undelivered.extend([wallet] * (wallet["balance"] < 10))
            return 200 if wallet["balance"] < 10 else 500
        await app.send("api hooks", "POST hook", wallet)
        return 200

    results = SimulatedApplication(notify=notify).run(monkeypatch, build_scenario("notify"))
    assert results.valid == "unknown" and "came later" in results.reason and "twice" not in str(results.warnings)


@pytest.mark.slow
@pytest.mark.parametrize("is_recognizable", [False, True])
@pytest.mark.parametrize(
    ("calls", "retry_s", "findings"),
    [
        (1, 0.3, ["double-effect: POST charge"]),
        (1, 8, ["double-effect: POST charge"]),
        (2, 3, ["double-effect: POST charge"]),
        (1, None, []),
    ],
)
def test_a_call_that_is_repeated_after_a_pause_is_found(monkeypatch, is_recognizable, calls, retry_s, findings):
    async def charge(app, wallet):
        left = calls
        while left:
            try:
                await app.send("worker bank", "POST charge", wallet, is_recognizable=is_recognizable)
            except ConnectionError as error:
                if (was_refused := str(error) == "lost-request") or retry_s:
                    await asyncio.sleep(0 if was_refused else retry_s)
                    continue
            left -= 1

    async def order(app, wallet):
        with contextlib.suppress(ConnectionError):
            await pay(app, wallet)
            app.start_job(charge(app, wallet))
            return 202
        return 500

    results = SimulatedApplication(order=order).run(monkeypatch, build_scenario("order"))
    assert list_findings(results) == findings and results.valid is (not findings)


async def repeat_after_errors(work, pause_s=3):
    while True:
        with contextlib.suppress(ConnectionError):
            return await work()
        await asyncio.sleep(pause_s)


def start_after_paying(job):
    async def order(app, wallet):
        await pay(app, wallet)
        app.start_job(job(app, wallet))
        return 202

    return order


@pytest.mark.slow
@pytest.mark.parametrize("is_idempotent", [False, True])
def test_a_retried_write_to_a_row_of_no_trial_is_found(monkeypatch, is_idempotent):
    async def pay_out(app, wallet):
        rows = []

        def insert():
            if not (rows and is_idempotent):
                rows.append(app.db.add("payouts", amount=1))

        await repeat_after_errors(lambda: app.send("worker db", "INSERT payouts", wallet, insert, is_recognizable=False))

    app = SimulatedApplication(order=start_after_paying(pay_out))
    results = app.run(monkeypatch, build_scenario("order", within=20))
    assert "  waiting 20 s (`within`) for a late retry" in app.said
    assert list_findings(results) == ["double-effect: payouts"] * (not is_idempotent) and results.valid is is_idempotent


@pytest.mark.costly
def test_a_job_that_runs_again_after_its_last_message_failed_is_found(monkeypatch):
    monkeypatch.setattr("splitbrain.harness.apps.scenarios.campaign.PAIRS_UNTIL_S", 0)

    async def charge(app, wallet):
        try:
            await app.send("worker bank", "POST charge", wallet, is_recognizable=False)
        except ConnectionError as error:
            if str(error) == "lost-request":
                raise
        await app.send("worker db", "COMMIT wallets", wallet, lambda: wallet.update(status="paid"))

    order = start_after_paying(lambda app, wallet: repeat_after_errors(lambda: charge(app, wallet)))
    assert set(list_findings(SimulatedApplication(order=order).run(monkeypatch, build_scenario("order")))) == {"double-effect: POST charge"}


def test_a_call_that_a_failed_request_leaves_to_a_job_is_found(monkeypatch):
    async def order(app, wallet):
        async def charge(pause_s):
            await asyncio.sleep(pause_s)
            await app.send("api bank", "POST charge", wallet, is_recognizable=False)

        await pay(app, wallet)
        try:
            await charge(0)
        except ConnectionError:
            app.start_job(repeat_after_errors(lambda: charge(3)))
            return 504
        return 200

    assert list_findings(SimulatedApplication(order=order).run(monkeypatch, build_scenario("order"))) == ["double-effect: POST charge"]


def test_a_call_that_only_a_fault_causes_is_noted(monkeypatch):
    async def order(app, wallet):
        with contextlib.suppress(ConnectionError):
            return await pay(app, wallet)
        await app.send("api alerts", "POST error", wallet)
        return 500

    results = SimulatedApplication(order=order).run(monkeypatch, build_scenario("order"))
    assert results.valid is True and "order: sent only after a fault, and so not compared: POST error to alerts" in results.notes


def test_what_only_a_second_step_sends_is_noted_without_learning_again(monkeypatch):
    async def edit(app, wallet):
        name = "COMMIT wallets" if wallet["balance"] == 10 else "UPDATE wallets"
        await app.send("api db", name, wallet, lambda: wallet.update(balance=wallet["balance"] - 1))
        return 200

    app = SimulatedApplication(edit=edit)
    notes = app.run(monkeypatch, build_scenario("edit", "ab")).notes
    assert [each for each in notes if "UPDATE wallets got no fault, because a step sends it only after another one" in each]
    assert ["".join(each.steps) for each in app.log.trials if not each.injections] == ["", "a", "a", "b", "ab", "ba"]


@pytest.mark.costly
def test_what_is_left_half_done_in_the_same_tables_is_one_warning(monkeypatch):
    async def buy(app, wallet):
        if not app.is_armed("lost-answer"):  # so that only the other faults show a dual write
            await app.send("api cache", "UPDATE caches", wallet)
        await pay(app, wallet)
        await app.send("api db", "INSERT receipts", wallet, lambda: app.db.add("receipts", wallet_id=wallet["id"]))
        return 200

    results = SimulatedApplication(buy=buy).run(monkeypatch, build_scenario("buy"))
    [warning] = [each["witness"] for each in results.checkers["scenarios"]["facts"]["warnings"]]
    assert warning["rule"] == "half-done: receipts" and warning["confirmed"] and warning["also"]


def test_the_next_step_after_one_scenario_is_the_others(monkeypatch):
    results = SimulatedApplication(pay=pay).run(monkeypatch, build_scenario("pay"), only="pay")
    assert dict(outline_scenario_run(results).next_steps)["next step"] == ["run without --trial to try every scenario"]


def test_scenarios_that_the_time_limit_left_out_are_named_together_and_not_as_tested(monkeypatch):
    names = ["one", "two", "three"]
    results = SimulatedApplication(**dict.fromkeys(names, pay)).run(monkeypatch, *map(build_scenario, names), time_limit_s=1)
    assert results.valid == "unknown" and results.reason.startswith("two, three could not be tested: the time limit")
    assert not [each for each in results.notes if "could not be tested" in each]
    assert dict(describe_coverage(results, read_facts(results)))["tested"][0].startswith("scenario one of shop.toml")


def test_a_scenario_that_stopped_working_after_some_trials_counts_as_tested(monkeypatch):
    app = SimulatedApplication(pay=pay)
    app.run(monkeypatch, build_scenario("pay"))
    app.log.scenarios[0].problem = "the stock is used up"
    results = check_trials(app.log, "run")
    assert results.valid == "unknown" and dict(describe_coverage(results, read_facts(results)))["tested"][0].startswith("scenario pay of")
