"""How the tracker shows references to older rows, and what it leaves out when one trial rewrites the rows of another."""

import asyncio

import pytest

from splitbrain.harness.apps.scenarios.stores.changes import RowChange, Table
from splitbrain.harness.apps.scenarios.stores.discovery import Opened
from splitbrain.harness.apps.scenarios.tracker import ChangeTracker, Ledger, list_new_keys
from splitbrain.harness.store.trials import TrialLog
from tests.harness.memory_shop import Database


def track(database):
    tracker = ChangeTracker(TrialLog("shop.toml", []))
    tracker.watch(Opened([database], {}))
    return tracker


def begin_trial(tracker, unique):
    ledger = Ledger(given=None)
    tracker.claim(ledger, [unique])
    return ledger


def test_a_foreign_key_to_an_older_row_is_a_reference_and_no_amount(monkeypatch):
    database = Database()
    monkeypatch.setattr(database, "describe_table", lambda table: Table(("id",), {"buyer": "users", "coupon": "coupons"}))
    tracker = track(database)
    ledger = begin_trial(tracker, "sbaaaaaa0000")
    order = database.add("orders", buyer=41, coupon=7)
    asyncio.run(tracker.update(None))
    order.update(buyer=42, coupon=None)
    asyncio.run(tracker.update(ledger))
    assert [change.values for change in tracker.list_changes(ledger)] == [{"buyer": "#42", "coupon": "null"}]


@pytest.mark.parametrize(("key", "ids"), [(("n",), {1}), ((), set())])
def test_the_only_column_of_a_table_without_a_key_is_no_id(monkeypatch, key, ids):
    database = Database()
    monkeypatch.setattr(database, "describe_table", lambda table: Table(key))
    monkeypatch.setattr(database, "take_changes", lambda: [RowChange("counter", (1,), None, {"n": 1})])
    ledger = Ledger(given=None)
    asyncio.run(track(database).update(ledger))
    assert ledger.rows and list_new_keys(ledger) == ids


def test_a_row_that_a_later_trial_evicts_stays_an_effect_of_its_own_trial():
    database = Database()
    tracker = track(database)
    early = begin_trial(tracker, "sbaaaaaa0000")
    oldest = database.add("recent_orders", note="sbaaaaaa0000")
    asyncio.run(tracker.update(early))
    late = begin_trial(tracker, "sbbbbbbb0000")
    database.add("recent_orders", note="sbbbbbbb0000")
    del database.rows["recent_orders", oldest["id"]]
    asyncio.run(tracker.update(late))
    assert [[change.action for change in tracker.list_changes(ledger)] for ledger in (early, late)] == [["add"], ["add"]]
