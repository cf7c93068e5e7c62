"""How a run on recorded requests finishes: holds and waits that end on events, scopes, shards, and the estimate.

The sleeps and times here are those of a simulated clock, so a slow machine does not change them.
"""

import asyncio
import contextlib
from types import SimpleNamespace

import pytest

from splitbrain.harness.apps.recording import choosing
from splitbrain.harness.apps.report.facts import sanitize_command
from splitbrain.harness.apps.verdict.scope import Stage
from splitbrain.harness.report.kinds import make_report
from tests.harness.apps.simulated_recording import LOST_UPDATE, RecordedApplication, count_rows, list_names, pay_carelessly


def list_faults(app):
    return [each.injections[0] for each in app.log.trials if each.injections and not each.repeats]


def list_holds(app):
    return [each.point.name for each in list_faults(app) if each.fault == "race"]


class LockingApplication(RecordedApplication):
    """Its database has one lock, and says when a session waits for it."""

    def __init__(self, **handlers):
        super().__init__(**handlers)
        self._lock, self._waiters = asyncio.Lock(), 0
        self.db.has_lock_waiter = lambda: self._waiters > 0

    @contextlib.asynccontextmanager
    async def locked(self, name="SELECT accounts FOR UPDATE"):
        await self.query(name)
        self._waiters += 1
        async with self._lock:
            self._waiters -= 1
            yield

    async def call(self, do, /, **fields):
        return await super().call(do, **fields) | ({"blocked": self._waiters > 0} if do == "quiet" else {})


async def pay_under_lock(app, body):
    await asyncio.sleep(1)
    async with app.locked():
        balance = await app.query("SELECT accounts", lambda: app.account["balance"])
        for name in ("INSERT receipts", "UPDATE accounts"):
            await app.send("api db", name, {"key": ""}, is_pending=True)
        await app.query("COMMIT accounts", lambda: app.account.update(balance=balance - 1))
    return 200


def test_a_hold_ends_when_the_rival_waits_for_a_lock_and_stands_for_the_later_ones(monkeypatch):
    app = LockingApplication(pay=pay_under_lock)
    assert app.test(monkeypatch, "pay", scope="races").valid is True
    assert list_holds(app) == ["INSERT receipts", "SELECT accounts"]
    assert all(float(each.evidence.split()[4]) < 1.3 for each in list_faults(app))  # the rival reaches the lock after 1 s
    exhaustive = LockingApplication(pay=pay_under_lock)
    exhaustive.test(monkeypatch, "pay", scope="races", exhaustive=True)
    assert {"UPDATE accounts", "COMMIT accounts"} <= set(list_holds(exhaustive))


def test_a_lock_that_is_released_before_the_commit_hides_no_race(monkeypatch):
    async def pay(app, body):
        async with app.locked("SELECT get_lock()"):
            balance = await app.query("SELECT accounts", lambda: app.account["balance"])
            await app.send("api db", "UPDATE accounts", {"key": ""}, is_pending=True)
            await app.query("SELECT release_lock()")
        await app.query("COMMIT accounts", lambda: app.account.update(balance=balance - 1))
        return 200

    assert list_names(LockingApplication(pay=pay).test(monkeypatch, "pay", scope="races")) == [LOST_UPDATE]


@pytest.mark.costly
def test_a_check_before_the_lock_is_the_cause_although_the_rival_had_to_wait(monkeypatch):
    async def create(app, body):
        if await app.query("SELECT teams", lambda: count_rows(app, "teams")):
            return 409
        async with app.locked():
            await app.query("INSERT teams", lambda: app.db.add("teams", size=1))
        return 201

    [anomaly] = LockingApplication(create=create).test(monkeypatch, "create", scope="likely-races").anomalies
    assert anomaly.kind == "read-modify-write" and anomaly.witness["statements"][0].startswith("SELECT teams")


@pytest.mark.costly
def test_a_check_before_the_lock_is_found_although_a_rival_that_meets_the_lock_fails(monkeypatch):
    async def create(app, body):
        if await app.query("SELECT teams", lambda: count_rows(app, "teams")):
            return 409
        await app.query("SELECT teams FOR UPDATE")
        if app._lock.locked():
            return 500  # as with MySQL's gap locks, where both get the lock and one insert ends in a deadlock
        async with app._lock:
            await app.query("INSERT teams", lambda: app.db.add("teams", size=1))
        return 201

    [anomaly] = LockingApplication(create=create).test(monkeypatch, "create", scope="likely-races").anomalies
    assert anomaly.witness["names"] == ["race: teams (more rows) in POST /create"] and anomaly.kind == "read-modify-write"


def test_a_hold_before_the_first_conflict_is_skipped(monkeypatch):
    async def pay(app, body):
        await app.query("SELECT accounts")
        await app.query("SELECT prices")
        await app.query("UPDATE accounts", lambda: app.account.update(balance=app.account["balance"] - 1))
        return 200

    app = RecordedApplication(pay=pay)
    assert app.test(monkeypatch, "pay").valid is True and list_holds(app) == ["UPDATE accounts"]


def test_a_trial_ends_once_its_retry_has_been_seen(monkeypatch):
    async def rename(app, body):
        while True:
            with contextlib.suppress(ConnectionError):
                await app.query("UPDATE accounts", lambda: app.account.update(balance=0))
                return 200

    app = RecordedApplication(rename=rename)
    assert app.test(monkeypatch, "rename").valid is True and len(list_faults(app)) == 3
    assert app.seconds < 5  # `within` is 10 s


@pytest.mark.costly
@pytest.mark.parametrize(
    ("scope", "faults", "left_out"),
    [
        ("likely-races", 1, "the scope likely-races leaves out the less likely races, lost messages, duplicates and crashes"),
        ("races", 2, "the scope races leaves out lost messages, duplicates and crashes"),
    ],
)
def test_a_completed_scope_with_accepted_findings_is_valid_and_says_what_it_leaves_out(monkeypatch, scope, faults, left_out):
    async def pay(app, body):
        await pay_carelessly(app, body)
        await app.query("INSERT receipts", lambda: app.db.add("receipts", amount=1))
        return 200

    app = RecordedApplication(pay=pay)
    results = app.test(monkeypatch, "pay", scope=scope, accept={LOST_UPDATE: "known"})
    assert results.valid is True and [each.fault for each in list_faults(app)] == ["race"] * faults
    assert left_out in " ".join(make_report(results).format().split()) and left_out in make_report(results).list_cases()[0].text
    command = results.checkers["scenarios"]["facts"]["command"]
    assert f"--scope {scope}" in command and sanitize_command(command) == command
    assert list_names(RecordedApplication(pay=pay).test(monkeypatch, "pay", scope=scope)) == [LOST_UPDATE]


def test_a_scope_that_is_cut_short_is_unknown(monkeypatch):
    app = RecordedApplication(**{name: add_once(name) for name in "abc"})
    results = app.test(monkeypatch, *"abc", scope="likely-races", time_limit_s=0.1)
    assert results.valid == "unknown" and "time limit" in results.reason


def add_once(table):
    async def handle(app, body):
        if await app.query(f"SELECT {table}", lambda: count_rows(app, table)):
            return 409
        await app.query(f"INSERT {table}", lambda: app.db.add(table, size=1))
        return 201

    return handle


@pytest.mark.costly
def test_shards_together_try_each_case_of_the_whole_run_once(monkeypatch):
    def run(shard, lines):
        app = RecordedApplication(pay=pay_carelessly, tip=pay_carelessly, **{name: add_once(name) for name in "abcdef"})
        results = app.test(monkeypatch, *lines, shard=shard)
        return results, [each.name for each in app.log.trials if each.injections and not each.repeats]

    lines = [*"abcdef", "pay", "tip"]
    parts = [run("1/3", lines), run("2/3", lines), run("3/3", [*"fedcba", "pay", "tip"])]  # each job has its own recording
    assert sorted(name for _, names in parts for name in names) == sorted(run("", lines)[1])
    assert all(names for _, names in parts) and any(" + " in name for _, names in parts for name in names)
    assert "shard 1/3 leaves" in " ".join(make_report(parts[0][0]).format().split())


def test_a_shard_to_which_nothing_falls_is_unknown(monkeypatch):
    verdicts = [RecordedApplication(pay=pay_carelessly).test(monkeypatch, "pay", shard=f"{number}/2") for number in (1, 2)]
    assert {each.valid for each in verdicts} == {False, "unknown"}
    assert any(each.reason.startswith("no request or pair falls to shard") for each in verdicts)


def test_the_estimate_comes_before_the_first_fault_and_counts_the_trials(monkeypatch):
    async def pay(app, body):
        await asyncio.sleep(2)
        await app.query("UPDATE accounts", lambda: app.account.update(balance=app.account["balance"] - 1))
        return 200

    app = RecordedApplication(pay=pay, tip=pay)
    app.test(monkeypatch, "pay", "tip", scope="races")
    assert app.said[1].startswith("estimate: ") and f" for {app.state.restores} trials" in app.said[1] and "--scope all: " in app.said[1]
    estimates = app.log.recorded.estimated_s
    assert estimates["races"] == pytest.approx(app.seconds, rel=0.25) and estimates["all"] > estimates["races"]


def test_a_pair_is_held_at_a_write_only_if_the_other_request_uses_its_table(monkeypatch):
    async def move(app, body):
        for table in ("left", "unrelated", "right"):
            await app.query(f"INSERT {table}", lambda table=table: app.db.add(table, size=1))
        return 200

    async def total(app, body):
        for table in ("left", "right"):
            await app.query(f"SELECT {table}")
        await app.query("INSERT totals", lambda: app.db.add("totals", size=1))
        return 200

    app = RecordedApplication(move=move, total=total)
    app.test(monkeypatch, "move", "total", scope="races")
    held = {each.injections[0].point.name for each in app.log.trials if each.injections and " + " in each.scenario}
    assert "INSERT right" in held and "INSERT unrelated" not in held


def make_shop(routes, before=()):
    """Return an application whose routes all add to one balance under a lock, each with statements of its own."""

    def make_handler(number):
        async def handle(app, body):
            for name in before:
                await app.query("SELECT tokens")
                await app.query(name)
            async with app.locked():
                for step in range(3):
                    await app.query(f"SELECT accounts {'abc'[step]}{number}")
                    await app.query(
                        f"UPDATE accounts {'abc'[step]}{number}", lambda: app.account.update(balance=app.account["balance"] + 1)
                    )
            return 200

        return handle

    return LockingApplication(**{route: make_handler(number) for number, route in enumerate(routes)})


def list_pair_names(app):
    return [each.name for each in app.log.scenarios if " + " in each.name]


@pytest.mark.costly
def test_the_likely_pairs_are_no_more_than_the_requests_and_the_next_scope_has_the_rest(monkeypatch):
    monkeypatch.setattr(choosing, "MIN_LIKELY_PAIRS", 1)
    routes = ["a", "b", "c", "d"]
    likely, every = make_shop(routes), make_shop(routes)
    assert likely.test(monkeypatch, *routes, scope="likely-races").valid is True
    assert every.test(monkeypatch, *routes, scope="races").valid is True
    assert (len(list_pair_names(likely)), len(list_pair_names(every))) == (4, 6)


def make_pair(*routes, late=()):
    request = SimpleNamespace(late=late, messages=[])
    candidate = tuple(choosing.Footprint(request, choosing.Kind(route, "", frozenset())) for route in routes)
    return choosing.Pair([candidate], choosing.Link.SAME_ROW, Stage.LIKELY_RACE)


def test_a_likely_pair_with_late_work_counts_as_five():
    pairs = [make_pair("a", "b", late={"jobs"}), make_pair("a", "c", late={"jobs"}), make_pair("a", "d"), make_pair("a", "e")]
    assert [each.stage is Stage.LIKELY_RACE for each in choosing._limit_likely(pairs, 6)] == [True, False, True, False]


def test_any_two_routes_get_a_likely_pair_before_others_get_their_second():
    pairs = [make_pair("a", "b"), make_pair("b", "a"), make_pair("a", "c"), make_pair("a", "d")._replace(stage=None)]
    assert [each.stage for each in choosing._limit_likely(pairs, 2)] == [Stage.LIKELY_RACE, Stage.WRITE_RACE, Stage.LIKELY_RACE, None]


@pytest.mark.slow
@pytest.mark.parametrize(("routes", "first"), [("abcd", "UPDATE tokens"), ("abcde", "UPDATE accounts a0")])
def test_a_likely_pair_is_not_held_at_a_write_that_most_routes_send(monkeypatch, routes, first):
    app = make_shop(routes, before=["UPDATE tokens"])
    app.test(monkeypatch, *routes, scope="likely-races")
    races = [each for each in app.log.trials if each.injections and each.scenario == "POST /a + POST /b" and each.steps[0] == "first"]
    assert races[0].injections[0].point.name == first and len(races) <= 2
