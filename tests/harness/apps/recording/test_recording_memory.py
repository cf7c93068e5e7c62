"""A simulated application with a cache in memory is restarted between trials, and one without is restarted at most once."""

import random
from types import SimpleNamespace

import pytest

from tests.harness.apps.simulated_recording import LOST_UPDATE, RecordedApplication, list_names, pay_carelessly


class RestartedApplication(RecordedApplication):
    """Its `memory` is lost at a restart."""

    def __init__(self, **handlers):
        super().__init__(**handlers)
        self.containers, self._services = {"api_1": SimpleNamespace()}, {"api_1": "api"}
        self.memory, self.restarts = {}, 0

    def explain_no_crash(self, service):
        return ""

    async def crash(self, name):
        self.memory, self.restarts = {}, self.restarts + 1

    async def restart(self, name):
        pass


async def pay_from_cache(app, body):
    if "balance" not in app.memory:
        app.memory["balance"] = await app.query("SELECT accounts", lambda: app.account["balance"])
    balance = app.memory["balance"] - 1
    await app.query("UPDATE accounts", lambda: app.account.update(balance=balance))
    app.memory["balance"] = balance
    return "/thanks/"


async def claim_once(app, body):
    if app.memory.get("claimed"):
        return 409
    app.memory["claimed"] = True
    await app.query("INSERT prizes", lambda: app.db.add("prizes", amount=5))
    return 201


def test_a_lost_update_in_a_cache_is_found(monkeypatch):
    app = RestartedApplication(pay=pay_from_cache)
    results = app.test(monkeypatch, "pay", scope="races")
    assert list_names(results) == [LOST_UPDATE] and not app.log.recorded.groups[0].problem
    assert "POST /pay depends on a cache in memory, so it is tested again, with a restart of api before each trial" in app.log.notes


def test_trials_with_restarts_show_how_many_requests_are_left_and_no_time(monkeypatch):
    app = RestartedApplication(claim=claim_once, pay=pay_from_cache)
    app.test(monkeypatch, "claim", "pay", scope="races")
    announced = next(at for at, line in enumerate(app.said) if "depends on a cache in memory, so" in line)
    progress = {line.partition("]")[0] for line in app.said[announced:] if line.startswith("  [")}
    assert "  [with restarts: 1 request or pair left" in progress
    assert not any("about" in text for text in progress)


def test_a_request_that_its_memory_refuses_is_tested_after_all(monkeypatch):
    app = RestartedApplication(claim=claim_once, pay=pay_from_cache)
    results = app.test(monkeypatch, "claim", "pay", scope="races")
    assert list_names(results) == [LOST_UPDATE] and [group.problem for group in app.log.recorded.groups] == ["", ""]
    assert RestartedApplication(claim=claim_once).test(monkeypatch, "claim", scope="races").valid is True


@pytest.mark.costly
@pytest.mark.parametrize(("handlers", "restarts"), [({}, 0), ({"draw": 1, "spin": 2}, 1)])
def test_without_a_cache_there_is_at_most_one_restart(monkeypatch, handlers, restarts):
    rng = random.Random(1)

    async def draw(app, body):
        await app.query("INSERT tickets", lambda: app.db.add("tickets", number=rng.randrange(1000)))
        return 201

    app = RestartedApplication(pay=pay_carelessly, **dict.fromkeys(handlers, draw))
    assert list_names(app.test(monkeypatch, "pay", *handlers, scope="races")) == [LOST_UPDATE]
    assert app.restarts == restarts and not any("cache in memory" in note for note in app.log.notes)


def test_a_login_in_memory_serves_all_other_trials_before_a_restart_ends_it(monkeypatch):
    async def pay_if_logged_in(app, body):
        return await pay_carelessly(app, body) if app.memory.get("user") else 401

    app = RestartedApplication(claim=claim_once, pay=pay_if_logged_in)
    app.memory["user"] = "ann"
    assert list_names(app.test(monkeypatch, "claim", "pay", scope="races")) == [LOST_UPDATE]
    assert [group.problem for group in app.log.recorded.groups] == ["", ""]


@pytest.mark.costly
@pytest.mark.parametrize(("scope", "has_pairs"), [("likely-races", False), ("races", True)])
def test_the_quickest_scope_restarts_for_no_pair_and_says_so(monkeypatch, scope, has_pairs):
    app = RestartedApplication(pay=pay_from_cache, spend=pay_carelessly)
    app.test(monkeypatch, "pay", "spend", scope=scope)
    names = [each.name for each in app.log.scenarios]
    assert (" + " in names[-1]) is has_pairs
    assert any("only against themselves" in note for note in app.log.notes) is not has_pairs
