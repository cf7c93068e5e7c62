"""A trial with late work ends when its jobs are seen to be done, and not before."""

import asyncio
import contextlib
import itertools
import time

import pytest

from splitbrain.harness.apps.recording import replaying
from splitbrain.harness.apps.recording.late_work import has_all_writes, is_driven_by_jobs
from splitbrain.harness.apps.recording.recorded import RecordedRequest
from splitbrain.harness.store.trials import Message, Point
from tests.harness.apps.simulated_recording import RecordedApplication, count_rows, list_names

SLOW_POLL_S, QUICK_POLL_S = 2.0, 0.1
SHIPPED_TWICE = "race: orders (more rows), shipments (more rows) in POST /order"


class Shop(RecordedApplication):
    """Its worker polls slowly during the recording, and then quickly, as one with a back-off does."""

    def __init__(self, handler):
        super().__init__(order=handler)
        self.poll_s = SLOW_POLL_S

    async def call(self, do, /, **fields):
        answer = await super().call(do, **fields)
        if do == "quiet":
            answer["quiet"] = time.monotonic() >= self._active_at + fields["seconds"]
        return answer

    async def publish(self, work, queued_s=0):
        await self.query("RPUSH jobs", route="api queue")
        self._messages[-1]["meanings"] = ["publish"]
        self.start_job(self._deliver(work, queued_s))

    async def _deliver(self, work, queued_s):
        await asyncio.sleep(self.poll_s + queued_s)
        with contextlib.suppress(ConnectionError):  # a job that meets a lost message is dropped
            await self.query("LPOP jobs", route="worker queue")
            self._messages[-1] |= {"on": "answer", "meanings": ["other"]}
            await work()

    async def ship(self):
        await self.query("INSERT shipments", lambda: self.db.add("shipments", account_id=1), "worker db")

    def run_races(self, monkeypatch):
        monkeypatch.setattr("tests.harness.apps.simulated_recording.RECORDED_WAIT_S", 5)
        return self.test(monkeypatch, "order", scope="likely-races", after_recording=lambda: setattr(self, "poll_s", QUICK_POLL_S))

    def list_serial_trials(self):
        return [trial for trial in self.log.trials if trial.messages and len(trial.steps) == 2 and not trial.injections]


def count_sent(trial, name):
    return sum(message.point.name == name for message in trial.messages)


async def order(app, body):
    await app.query("INSERT orders", lambda: app.db.add("orders", account_id=1))
    await app.publish(app.ship)
    return 201


async def order_once(app, body):
    if await app.query("SELECT orders", lambda: count_rows(app, "orders")):
        return 409
    return await order(app, body)


@pytest.mark.costly
@pytest.mark.parametrize(("handler", "shipments"), [(order, 2), (order_once, 1)])
def test_a_trial_ends_when_its_jobs_are_done(monkeypatch, handler, shipments):
    app = Shop(handler)
    app.run_races(monkeypatch)
    trials = app.list_serial_trials()
    assert trials
    for trial in trials:
        assert count_sent(trial, "INSERT shipments") == shipments
        assert trial.deadline.at_s < SLOW_POLL_S


@pytest.mark.costly
def test_the_job_that_a_race_adds_is_awaited(monkeypatch):
    assert list_names(Shop(order_once).run_races(monkeypatch)) == [SHIPPED_TWICE]


def test_a_call_of_a_timer_is_awaited_although_it_followed_a_delivery_in_the_recording(monkeypatch):
    async def remind(app):
        await asyncio.sleep(SLOW_POLL_S + 0.05)
        await app.query("POST /reminders", route="api mail")

    async def order_and_remind(app, body):
        app.start_job(remind(app))
        return await order(app, body)

    app = Shop(order_and_remind)
    assert app.run_races(monkeypatch).valid is True
    assert {count_sent(trial, "POST /reminders") for trial in app.list_serial_trials()} == {2}


def test_a_worker_is_given_the_pause_that_it_took_in_the_recording(monkeypatch):
    async def ship_slowly(app):
        await asyncio.sleep(1)
        await app.ship()

    async def order_with_a_gift_the_second_time(app, body):
        async def work():
            await ship_slowly(app)
            if count_rows(app, "shipments") == 2:
                await asyncio.sleep(1)
                await app.query("POST /gifts", route="worker mail")

        await app.query("INSERT orders", lambda: app.db.add("orders", account_id=1))
        await app.publish(work)
        return 201

    app = Shop(order_with_a_gift_the_second_time)
    app.run_races(monkeypatch)
    assert {count_sent(trial, "POST /gifts") for trial in app.list_serial_trials()} == {1}


def test_late_work_without_a_visible_job_gets_the_whole_time(monkeypatch):
    async def order_in_a_thread(app, body):
        async def work():
            await asyncio.sleep(app.poll_s)
            await app.ship()

        await app.query("INSERT orders", lambda: app.db.add("orders", account_id=1))
        app.start_job(work())
        return 201

    app = Shop(order_in_a_thread)
    app.run_races(monkeypatch)
    assert min(trial.deadline.at_s for trial in app.list_serial_trials()) > 2 * replaying.LATE_FACTOR * SLOW_POLL_S


def test_a_worker_whose_writes_cannot_be_read_gets_the_whole_time(monkeypatch):
    async def order_and_ship_over_tls(app, body):
        async def work():
            await asyncio.sleep(0.8)
            await app.ship()
            app._messages[-1] |= {"background": True, "traits": ["opaque"], "writes": ["*"]}

        await app.query("INSERT orders", lambda: app.db.add("orders", account_id=1))
        await app.publish(work)
        return 201

    app = Shop(order_and_ship_over_tls)
    assert app.run_races(monkeypatch).valid is True
    assert {count_sent(trial, "INSERT shipments") for trial in app.list_serial_trials()} == {2}


def test_a_write_that_has_failed_is_awaited_again(monkeypatch):
    async def order_with_a_retry_the_second_time(app, body):
        async def work():
            if count_rows(app, "shipments"):
                await app.query("INSERT shipments", route="worker db")
                app._messages[-1]["answer"] = "error 40001"
                await asyncio.sleep(1.5)
            await app.ship()

        await app.query("INSERT orders", lambda: app.db.add("orders", account_id=1))
        await app.publish(work)
        return 201

    app = Shop(order_with_a_retry_the_second_time)
    assert app.run_races(monkeypatch).valid is True
    assert {count_sent(trial, "INSERT shipments") for trial in app.list_serial_trials()} == {3}


def pay_and_ship(*repairs_s):
    """Return a handler whose worker repairs the n-th lost update after the n-th of these times, or the last. None is never."""
    delays = itertools.chain(repairs_s, itertools.repeat(repairs_s[-1]))

    async def pay(app, body):
        async def work():
            await app.ship()
            is_lost = count_rows(app, "shipments") == 2 and app.account["balance"] != 8
            if is_lost and (repair_s := next(delays)):
                await asyncio.sleep(repair_s)
                await app.query("UPDATE accounts", lambda: app.account.update(balance=8), "worker db")

        balance = await app.query("SELECT accounts", lambda: app.account["balance"])
        await app.query("UPDATE accounts", lambda: app.account.update(balance=balance - 1))
        await app.publish(work)
        return 201

    return pay


@pytest.mark.costly
def test_only_the_first_two_races_that_stay_wrong_are_watched_until_their_deadline(monkeypatch):
    app = Shop(pay_and_ship(None))
    assert list_names(app.run_races(monkeypatch)) == ["race: accounts (balance changed less) in POST /order"]
    within = app.log.scenarios[0].within
    races = [trial for trial in app.log.trials if trial.injections and trial.injections[0].point.receiver == "db"]
    first, second, *repeats = [trial.deadline.at_s for trial in races]
    assert min(first, second) > within
    assert repeats
    assert max(repeats) < within


def test_a_race_that_a_worker_repairs_before_the_deadline_is_no_finding(monkeypatch):
    assert Shop(pay_and_ship(3)).run_races(monkeypatch).valid is True


@pytest.mark.costly
@pytest.mark.parametrize("repairs_s", [(None, 3), (None, 3, None, 3)])
def test_a_repair_that_is_missed_is_not_confirmed_by_repeats_that_end_early(monkeypatch, repairs_s):
    assert Shop(pay_and_ship(*repairs_s)).run_races(monkeypatch).valid is not False


def test_a_job_that_the_recording_did_not_have_is_awaited(monkeypatch):
    async def order_with_another_job_the_second_time(app, body):
        if count_rows(app, "orders"):
            await app.publish(lambda: app.query("POST /gifts", route="worker mail"), queued_s=1.5)
        return await order(app, body)

    app = Shop(order_with_another_job_the_second_time)
    app.run_races(monkeypatch)
    assert {count_sent(trial, "POST /gifts") for trial in app.list_serial_trials()} == {1}


@pytest.mark.costly
def test_a_race_with_a_queued_job_is_watched_although_earlier_ones_have_stayed_wrong(monkeypatch):
    lost_updates = itertools.count(1)

    async def pay(app, body):
        async def repair():
            await app.query("UPDATE repairs", lambda: app.account.update(balance=8), "worker db")

        async def work():
            await app.ship()
            is_lost = count_rows(app, "shipments") == 2 and app.account["balance"] != 8
            if is_lost and next(lost_updates) > replaying.LASTING_RACES:
                await app.publish(repair, queued_s=5)

        balance = await app.query("SELECT accounts", lambda: app.account["balance"])
        await app.query("UPDATE accounts", lambda: app.account.update(balance=balance - 1))
        await app.publish(work)
        return 201

    app = Shop(pay)
    app.run_races(monkeypatch)
    with_repair = [trial for trial in app.log.trials if count_sent(trial, "RPUSH jobs") == 3]
    assert {count_sent(trial, "UPDATE repairs") for trial in with_repair} == {1}


@pytest.mark.costly
def test_late_work_gets_the_whole_time_after_a_lost_message(monkeypatch):
    waits_s, wait_for_jobs = [], replaying.ReplayRunner._wait_for_jobs

    async def measure_wait(runner, trial, sent):
        begun = time.monotonic()
        await wait_for_jobs(runner, trial, sent)
        if any(injection.fault.startswith("lost") for injection in trial.record.injections):
            waits_s.append(time.monotonic() - begun)

    monkeypatch.setattr(replaying.ReplayRunner, "_wait_for_jobs", measure_wait)
    app = Shop(order)
    app.test(monkeypatch, "order", after_recording=lambda: setattr(app, "poll_s", QUICK_POLL_S))
    assert min(waits_s) >= replaying.LATE_FACTOR * SLOW_POLL_S


PUBLICATION = Message(Point("api", "queue", "RPUSH jobs"), 0.5, traits=["effect"], meanings=["publish"])
DELIVERY = Message(Point("worker", "queue", "LPOP jobs", on="answer"), 2.0, traits=["effect"])


def build_request(*messages, **fields):
    return RecordedRequest(1, "api", 80, "POST", "/order", "POST /order", duration_s=1.0, messages=list(messages), **fields)


@pytest.mark.parametrize(("deliveries", "stores", "expected"), [(1, set(), True), (0, set(), False), (2, set(), False), (1, {"db"}, False)])
def test_jobs_show_the_end_only_if_each_was_delivered_once_and_no_store_is_embedded(deliveries, stores, expected):
    assert is_driven_by_jobs(build_request(PUBLICATION, *[DELIVERY] * deliveries, embedded_stores=stores)) is expected


def test_a_write_before_the_answer_does_not_stand_in_for_the_same_late_one():
    early, late = (Message(Point("api", "db", "UPDATE orders"), at_s, traits=["effect"]) for at_s in (0.5, 2.0))
    request = build_request(early, late)
    assert not has_all_writes([early], [request])
    assert has_all_writes([early, late], [request])
