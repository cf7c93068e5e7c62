"""Users' data stays out of the names and numbers of a stored log, and masking it changes no verdict."""

import base64
import itertools

import msgspec
import pytest

from splitbrain.harness.apps.recording.recorded import RecordedRequest
from splitbrain.harness.apps.recording.request_data import note_request
from splitbrain.harness.apps.scenarios.origins import NameMasker, Origin
from splitbrain.harness.apps.scenarios.stored_log import mask_log
from splitbrain.harness.apps.scenarios.stores.changes import Table
from splitbrain.harness.apps.verdict.facts import Place
from splitbrain.harness.apps.verdict.verdict import check_trials
from splitbrain.nemeses.intercept.traffic import Traffic
from tests.harness.apps.simulated_recording import RecordedApplication, list_names, pay_carelessly
from tests.nemeses.protocol_cases import CASES, replay_all

LOST_VOTE = "race: score:* (* changed less) in POST /vote/*/*"
CARD = 4111111111111111


def build_app(handlers, **account):
    """Return an application in which tables with a colon are Redis keys."""
    app = RecordedApplication(**handlers)
    app.db.describe_table = lambda table: Table(kind="keys") if ":" in table else Table(("id",))
    app.account.update(account)
    app.db.take_changes()
    return app


def assert_hidden(app, results, *values):
    stored = msgspec.json.encode([app.log, results, app.said]).decode().lower()
    assert [value for value in values if str(value).lower() in stored] == []
    unmasked = check_trials(app.live_log, "run")
    assert (results.valid, results.counts) == (unmasked.valid, unmasked.counts)


def run_vote(monkeypatch, user, voter, **settings):
    async def vote(app, body):
        count = await app.query(f"HGET score:{user}", lambda: app.db.rows[f"score:{user}", 1][voter])
        await app.query(f"HSET score:{user}", lambda: app.db.rows[f"score:{user}", 1].update({voter: count + 1}))
        return f"/people/{user}"

    app = build_app({f"vote/{user}/{voter}": vote})
    app.db.rows[f"score:{user}", 1] = {voter: 1}
    app.db.take_changes()
    return app, app.test(monkeypatch, f"vote/{user}/{voter}", **settings)


@pytest.mark.costly
@pytest.mark.parametrize("users", [("zebulonia", "quuxington"), ("mary-jo", "McLeod"), ("deadpool", "x_ray9")])
def test_a_findings_name_is_the_same_for_all_users(monkeypatch, users):
    app, results = run_vote(monkeypatch, *users)
    assert list_names(results) == [LOST_VOTE] and f"  to try only this: {LOST_VOTE}" in app.said
    assert_hidden(app, results, *users)


@pytest.mark.costly
@pytest.mark.parametrize("name", [LOST_VOTE, "race: score:zebulonia (quux changed less) in POST /vote/zebulonia/quux"])
def test_a_name_with_or_without_users_is_accepted_and_tried(monkeypatch, name):
    app, results = run_vote(monkeypatch, "zebulonia", "quux", only=name)
    assert list_names(results) == [LOST_VOTE]
    assert_hidden(app, results, "zebulonia", "quux")
    app, results = run_vote(monkeypatch, "zebulonia", "quux", accept={name: "known"})
    assert results.valid is True and b"zebulonia" not in msgspec.json.encode(app.log)
    assert not any(line.startswith("found") for line in app.said)
    assert run_vote(monkeypatch, "bob", "quux", accept={name: "known"})[1].valid is (name == LOST_VOTE)


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(("pattern", "is_ignored"), [("score:zeb*", True), ("score:zebulonia.quux", True), ("*data*", False)])
def test_ignore_matches_the_real_names(monkeypatch, pattern, is_ignored):
    log, names = run_vote(monkeypatch, "zebulonia", "quux")[0].live_log, NameMasker()
    names.note_value(["zebulonia", "quux"], Origin.USER)
    log.scenarios[0].ignore = [pattern]
    assert bool(check_trials(mask_log(log, names), "run").anomalies) is not is_ignored


def test_an_old_value_of_a_touched_row_is_masked_in_the_path(monkeypatch):
    app = build_app({"reset/oldzebulon": pay_carelessly}, kuerzel="OldZebulon")
    results = app.test(monkeypatch, "reset/oldzebulon")
    assert list_names(results) == ["race: accounts (balance changed less) in POST /reset/*"]
    assert_hidden(app, results, "zebulon")


@pytest.mark.costly
def test_keys_of_json_long_numbers_and_typed_states_are_masked(monkeypatch):
    async def join(app, body):
        row = {"votes": {"Zebulonia Quux": 3, "xanthe": 1}, "card": CARD, "nino": 123456789, "sim": 10**21 + 7, "state": "Texas"}
        await app.query("INSERT members", lambda: app.db.add("members", **row, status="enrolled", amount=2500000))
        return await pay_carelessly(app, body)

    app = build_app({"join": join})
    results = app.test(monkeypatch, 'join {"friends": ["xanthe"], "region": "Texas"}')
    assert_hidden(app, results, "zebulonia", "quux", "xanthe", CARD, 123456789, 10**21 + 7, "Texas")
    assert all(text in msgspec.json.encode(app.log) for text in (b'"enrolled"', b'"amount":2500000'))


def test_the_reason_why_a_request_is_not_tested_is_masked(monkeypatch):
    calls = itertools.count()

    async def save_once(app, body):
        await app.query("UPDATE accounts", lambda: next(calls) or app.account.update(cards={"xanthe": CARD}))
        return 200

    app = build_app({"save/xanthe": save_once}, motto="again")
    results = app.test(monkeypatch, "save/xanthe")
    assert "POST /save/*: sent again, it had other effects (accounts.cards.*: unchanged" in results.reason
    assert_hidden(app, results, "xanthe", CARD)


@pytest.mark.parametrize("is_once", [False, True])
def test_a_lost_update_of_a_long_number_is_still_found(monkeypatch, is_once):
    async def grant(app, body):
        wei = await app.query("SELECT accounts", lambda: app.account["wei"])
        if wei and is_once:
            return 409
        await app.query("UPDATE accounts", lambda: app.account.update(wei=wei + 7000000001))
        return 200

    [anomaly] = build_app({"grant": grant}, wei=0).test(monkeypatch, "grant").anomalies
    assert "lost an update" in anomaly.message
    assert anomaly.witness["effects"][-1][-1] == ("+<number 1>" if is_once else "+7000000001")  # only what adds up is an amount


@pytest.mark.costly
def test_a_route_that_a_row_records_stays_readable(monkeypatch):
    async def recharge(app, body):
        await app.query("INSERT ledger", lambda: app.db.add("ledger", reason="recharge", about="accounts", path="/recharge"))
        return await pay_carelessly(app, body)

    assert list_names(build_app({"recharge": recharge}).test(monkeypatch, "recharge"))[0].endswith("POST /recharge")


@pytest.mark.parametrize(
    ("value", "name", "masked"),
    [
        ("Zeb van Quux", "GET /by/zeb-van-quux.json", "GET /by/*.json"),
        ("Zeb van Quux", "basic.publish inbox.quux", "basic.publish inbox.*"),
        ("zeb@example.com", "EXEC (SET cart_zeb, DEL zebra)", "EXEC (SET cart_*, DEL zebra)"),
        ("zeb_42", "GET cart:zeb_*", "GET cart:*_*"),
        ('{"user": "Zoë"}', "likes.zoë", "likes.*"),
        ("please rotate the tyres", "POST /tyres/rotate", "POST /tyres/rotate"),
        ("delete", "DELETE orders", "DELETE orders"),
    ],
)
def test_a_value_is_recognized_in_its_usual_spellings(value, name, masked):
    names = NameMasker()
    names.note_value(value, Origin.USER)
    assert names.mask_route(name) == masked


@pytest.mark.parametrize("name", ["sessions", "zeb_queue", "lastLogin", "sign_in_count", "journal_entry", "locked_zeb_balance", "feed:zeb"])
def test_masking_keeps_the_role_of_a_name(name):
    names = NameMasker()
    names.note_value([name, *name.split("_"), "zeb"], Origin.USER)

    def describe_roles(name):
        return Place("", name, "add").is_side, Place("", name, "add").is_queue, Place("", "t", "update", name).is_side

    assert "zeb" not in names.mask_name(name) and describe_roles(names.mask_name(name)) == describe_roles(name)


@pytest.mark.parametrize(
    "header",
    [
        (b"x-tenant", b"zeb"),
        (b"cookie", b"a=1; who=zeb"),
        (b"authorization", b"Basic " + base64.b64encode(b"zeb:pw")),
        (b"authorization", b"Bearer eyJhbGci." + base64.urlsafe_b64encode(b'{"sub": "zeb"}').rstrip(b"=") + b".x"),
    ],
)
def test_the_sender_of_a_request_is_data(header):
    names = NameMasker()
    note_request(names, RecordedRequest(1, "web", 80, "POST", "/", "POST /", headers=[header]))
    assert names.mask_route("INCR quota:zeb") == "INCR quota:*"


@pytest.mark.parametrize(
    ("case", "expected"),
    [
        ("postgres_autocommit", "new"),
        ("mariadb_transactions", "2024-01-01 00:00:00"),
        ("mongodb_pymongo", "products"),
        ("redis_commands", "new"),
    ],
)
def test_the_relay_passes_on_the_values_of_statements_and_results(case, expected):
    traffic = Traffic()
    traffic.begin([], [], [])
    for exchange in replay_all(CASES[case][0]):
        traffic.note_request(("web", "db"), "web", exchange)
    assert expected in [value for entry in traffic.take_log() for value in entry["data"]]
