"""Differences in recorded requests that are no wrong data, each beside a similar one that is: history, swapped ids and flags."""

import pytest

from splitbrain.harness.apps.scenarios.stores.changes import RowChange
from splitbrain.harness.apps.scenarios.tracker import Ledger, list_new_ids
from tests.harness.apps.simulated_recording import LOST_UPDATE, RecordedApplication, count_rows, list_names, pay_carelessly


@pytest.mark.slow
@pytest.mark.parametrize(
    ("table", "columns", "valid"),
    [
        ("bill_version", "amount transaction_id end_transaction_id operation_type", True),
        ("transaction", "issued_at remote_addr", True),
        ("bill_aud", "amount REV REVTYPE", True),
        ("shop_historicalbill", "amount history_id history_date history_type", True),
        ("transactions", "Field OldValue NewValue", True),
        ("transaction", "issued_at remote_addr amount", False),
        ("changelog", "message", True),
        ("price_versions", "amount valid_from", False),
        ("payments", "amount transaction_id operation_type", False),
        ("wallet_ledger", "old_value new_value amount_cents", False),
        ("wallet_ledger", "field old_value new_value amount_cents", False),
        ("change_requests", "field old_value new_value status", False),
        ("shop_historicalbill_tags", "m2m_history_id history_id tag_id", True),
        ("bill_version", "amount transaction_id operation_type", True),
        ("reversion_version", "object_id serialized_data revision_id", True),
        ("shop_billevent", "amount pgh_id pgh_label pgh_created_at", True),
    ],
)
def test_a_second_row_of_history_is_only_a_warning(monkeypatch, table, columns, valid):
    async def close(app, body):
        if not await app.query("SELECT accounts", lambda: app.account.get("status")):
            row = dict.fromkeys(columns.split(), 1)
            await app.query("UPDATE accounts", lambda: app.account.update(status="closed"))
            await app.query(f"INSERT {table}", lambda: app.db.rows.update({(table, count_rows(app, table)): row}))
        return 200

    results = RecordedApplication(close=close).test(monkeypatch, "close")
    assert results.valid is valid
    assert any(note.startswith(f"taken for bookkeeping, where a difference is only a warning: {table};") for note in results.notes) is valid


@pytest.mark.costly
def test_a_document_of_history_does_not_hide_the_others_in_its_collection(monkeypatch):
    async def note(app, body):
        await app.query("INSERT accounts", lambda: app.db.add("accounts", field="email", oldValue="a", newValue="b"))
        return 200

    assert list_names(RecordedApplication(pay=pay_carelessly, note=note).test(monkeypatch, "note", "pay")) == [LOST_UPDATE]


def test_a_change_that_awaits_approval_is_no_history(monkeypatch):
    async def approve(app, body):
        count = await app.query("SELECT change_requests", lambda: app.db.rows["change_requests", 1]["approvals"])
        await app.query("UPDATE change_requests", lambda: app.db.rows["change_requests", 1].update(approvals=count + 1))
        return 200

    app = RecordedApplication(approve=approve)
    app.db.rows["change_requests", 1] = {"field": "iban", "old_value": "a", "new_value": "b", "status": "pending", "approvals": 0}
    app.db.take_changes()
    assert list_names(app.test(monkeypatch, "approve")) == ["race: change_requests (approvals changed less) in POST /approve"]


def add_numbered(app, table, **values):
    key = count_rows(app, table) + 1
    app.db.rows[table, key] = {"nid" if table == "node" else "id": key, **values}
    return key


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(
    ("parent", "column", "valid"),
    [
        ("transactions", "transactionid", True),
        ("mdl_course", "courseid", True),
        ("order_items", "orderitemid", True),
        ("tblinvoices", "invoiceid", True),
        ("node", "nid", True),
        ("t1", "c1", True),
        ("transactions", "amountpaid", False),
        ("approvals", "valid", False),
    ],
)
def test_ids_that_a_race_swaps_are_no_bug_whatever_their_column_is_called(monkeypatch, parent, column, valid):
    def write(table):
        async def handle(app, body):
            await app.query("UPDATE accounts", lambda: app.account.update({table: True}))
            key = await app.query(f"INSERT {parent}", lambda: add_numbered(app, parent))
            await app.query(f"INSERT {table}", lambda: add_numbered(app, table, **{column: key if valid else 50 * key}))
            await app.query("UPDATE accounts", lambda: app.account.update(nickname=table))
            return 200

        return handle

    app = RecordedApplication(note=write("notes"), reply=write("replies"))
    assert app.test(monkeypatch, "note", "reply", only="race: notes in POST /note + POST /reply").valid is valid


@pytest.mark.slow
@pytest.mark.parametrize("column", ["orderid", "order_id"])
@pytest.mark.parametrize("takes_latest", [True, False])
def test_the_rows_of_two_requests_must_not_refer_to_the_same_new_row(monkeypatch, takes_latest, column):
    async def order(app, body):
        own = await app.query("INSERT orders", lambda: add_numbered(app, "orders"))
        latest = await app.query("SELECT orders", lambda: count_rows(app, "orders"))
        for _ in range(2):
            await app.query("INSERT lines", lambda: add_numbered(app, "lines", **{column: latest if takes_latest else own}))
        return 200

    assert RecordedApplication(order=order).test(monkeypatch, "order").valid is not takes_latest


def test_a_column_that_a_new_row_has_itself_does_not_refer_to_it():
    row = RowChange("project_users", (2,), None, {"id": 2, "user_id": 2})
    assert list(list_new_ids(Ledger(rows={("db", "project_users", "2"): row}))) == [("db", "projectuserid", "2")]


@pytest.mark.costly
def test_a_parent_that_is_created_twice_is_named_without_the_rows_that_refer_to_it(monkeypatch):
    async def add(app, body):
        basket = await app.query("SELECT baskets", lambda: count_rows(app, "baskets"))
        basket = basket or await app.query("INSERT baskets", lambda: add_numbered(app, "baskets"))
        await app.query("INSERT lines", lambda: add_numbered(app, "lines", basket_id=basket))
        return 200

    [name] = list_names(RecordedApplication(add=add).test(monkeypatch, "add"))
    assert "baskets" in name and "lines" not in name


@pytest.mark.costly
@pytest.mark.parametrize(
    ("column", "old", "new", "valid"),
    [
        ("disabled", 0, 1, True),
        ("active", 1, 0, True),
        ("access_level", 10, 30, True),
        ("credits", 0, 1, False),
        ("seats_approved", 0, 1, False),
        ("blocked", 0, 50, False),
        ("stock_level", 1, 0, False),
    ],
)
def test_two_requests_may_both_report_setting_a_numeric_flag(monkeypatch, column, old, new, valid):
    async def disable(app, body):
        if await app.query("SELECT accounts", lambda: app.account[column] != old):
            return 400
        await app.query("UPDATE accounts", lambda: app.account.update({column: new}))
        return 204

    app = RecordedApplication(disable=disable)
    app.account[column] = old
    app.db.take_changes()
    assert app.test(monkeypatch, "disable").valid is valid
