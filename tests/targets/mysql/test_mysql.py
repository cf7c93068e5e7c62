"""The target mariadb on products and versions that Debian 12 lacks: MySQL, Group Replication, MariaDB 11 and 12."""

import pytest

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.run.preflight.promised import update_promise
from splitbrain.harness.store.plan import Plan
from splitbrain.targets.mariadb import Mariadb
from testkit.harness.stored_events import to_pair
from tests.targets.judged_surveys import default_faults, withheld
from tests.targets.mysql_mock import Server, attach

ONLINE = ("ONLINE",) * 3
MULTI = {"group_replication_single_primary_mode": "OFF"}


def make_group(**third):
    return [Server(members=ONLINE, read_only=1), Server(members=ONLINE), Server(**{"members": ONLINE, "read_only": 1, **third})]


@pytest.mark.parametrize("value", ["ON", "NO_LOCK", "NO_LOCK_NO_ADMIN", b"ON", 1])
async def test_read_only_may_be_an_enumeration(monkeypatch, value):
    target, (first, _) = attach(monkeypatch, Server("12.1.2-MariaDB", read_only="OFF"), Server("12.1.2-MariaDB", read_only=value))
    assert (await target.survey(first.site)).roles == {"n1": "primary", "n2": "replica"}
    assert await target.primaries(first.site) == ["n1"]


@pytest.mark.parametrize(
    ("variables", "unsafe"),
    [
        ({"innodb_doublewrite": "DETECT_ONLY"}, True),
        ({"innodb_doublewrite": "fast"}, True),
        ({"innodb_doublewrite": "DETECT_AND_RECOVER"}, False),
        ({"innodb_doublewrite": 1}, False),
        ({"log_bin": "OFF", "sync_binlog": 0}, False),
    ],
)
async def test_doublewrite_setting_decides_whether_power_cut_is_safe(monkeypatch, variables, unsafe):
    target, (access,) = attach(monkeypatch, Server(**variables))
    assert ("power" in withheld(await target.survey(access.site))) is unsafe


@pytest.mark.parametrize(
    ("variables", "settings"),
    [
        ({}, []),
        ({"innodb_doublewrite": "DETECT_AND_RECOVER", "innodb_flush_method": "O_DIRECT"}, []),
        ({"innodb_doublewrite": "OFF", "sync_binlog": 1000}, ["sync_binlog=1", "innodb_doublewrite=ON"]),
        ({"innodb_doublewrite": "fast", "innodb_flush_method": "nosync"}, ["innodb_flush_method=fsync", "innodb_doublewrite=ON"]),
    ],
)
@pytest.mark.parametrize("errors", [{}, {"select variable_name from performance_schema": 1146}])
async def test_every_setting_that_a_power_cut_needs_has_a_change(monkeypatch, variables, settings, errors):
    target, (access,) = attach(monkeypatch, Server(errors=errors, **variables))
    assert [setting for risk in await target.read_server_risks(access) for setting in risk.change.settings] == settings


async def test_no_flag_is_offered_for_a_persisted_setting(monkeypatch):
    server = Server(sync_binlog=1000, innodb_doublewrite="OFF")
    server.persisted = ["sync_binlog"]
    target, (access,) = attach(monkeypatch, server)
    assert [bool(risk.change.obstacle) for risk in await target.read_server_risks(access)] == [True, False]


async def test_healthy_group_is_not_reported_as_broken(monkeypatch):
    target, accesses = attach(monkeypatch, *make_group())
    found = await target.survey(accesses[0].site)
    assert found.trouble == "" and found.roles == {"n1": "secondary", "n2": "primary", "n3": "secondary"}
    assert found.failover_s == 17 and default_faults(found) == ("partition", "pause")
    assert [(await target.ready(access), await target.in_sync(access)) for access in accesses] == [(None, None)] * 3


async def test_several_primaries_of_one_group_are_one_system(monkeypatch):
    target, (first, *_) = attach(monkeypatch, *(Server(members=ONLINE, **MULTI) for _ in range(3)))
    found = await target.survey(first.site)
    assert found.trouble == "" and set(found.roles.values()) == {"member"}
    await target.read_settings(first)
    assert await target.primaries(first.site) == []


@pytest.mark.parametrize(
    ("members", "problem"),
    [
        (("OFFLINE",), "is OFFLINE in its replication group"),
        (("ONLINE", "UNREACHABLE", "UNREACHABLE"), "reaches only 1 of the 3 members of its group"),
    ],
)
async def test_a_writable_member_outside_its_group_gets_no_writes(monkeypatch, members, problem):
    servers = make_group(members=members, read_only=0)
    target, (_, _, third) = attach(monkeypatch, *servers)
    assert (await target.survey(third.site)).trouble == f"n3 {problem}"
    assert await target.ready(third) == await target.in_sync(third) == f"it {problem}"
    client = target.client(third)
    await client.write("k", 1)
    await client.close()
    assert [any("insert" in text for each in server.connections for text in each.statements) for server in servers] == [False, True, False]


async def test_a_member_catches_up_by_gtids(monkeypatch):
    target, (_, _, third) = attach(monkeypatch, *make_group(executed=8))
    assert (await target.in_sync(third)).startswith("it lacks the transactions")


async def test_missing_privileges_do_not_make_system_look_broken(monkeypatch):
    denied = {"show slave": 1227, "show master": 1227, "select member_id": 1142}
    for members in ((), ONLINE):
        servers = Server(members=members, errors=denied), Server(members=members, errors=denied, read_only=1)
        target, (_, second) = attach(monkeypatch, *servers)
        assert (await target.survey(second.site)).trouble == "" and await target.in_sync(second) is None


@pytest.mark.parametrize(
    ("server", "options", "model"),
    [
        (Server("9.1.0"), {}, "read-committed"),
        (Server("9.1.0"), {"isolation": "serializable"}, "serializable"),
        (Server("9.1.0", members=("ONLINE",)), {"isolation": "serializable"}, "serializable"),
        (Server("9.1.0", members=("ONLINE",), **MULTI), {"isolation": "serializable"}, "read-committed"),
        (Server("10.5.9-MariaDB"), {}, "read-committed"),
        (Server("11.4.5-MariaDB", innodb_snapshot_isolation="OFF"), {}, "read-committed"),
        (Server("11.8.2-MariaDB", innodb_snapshot_isolation="ON"), {}, "snapshot-isolation"),
        (Server("11.8.2-MariaDB", innodb_snapshot_isolation="ON"), {"innodb_snapshot_isolation": "off"}, "read-committed"),
    ],
)
async def test_the_promise_follows_product_and_settings(monkeypatch, server, options, model):
    target, (access,) = attach(monkeypatch, server, **options)
    await target.read_settings(access)
    assert target.model() == model
    assert ("MySQL" in await target.version(access)) is ("MariaDB" not in server.version)
    assert ("mysql.com" in target.promise("transactions").source) is ("MariaDB" not in server.version)


async def test_run_records_promise_that_differs_from_plan(monkeypatch):
    _, (access,) = attach(monkeypatch, Server("11.8.2-MariaDB", innodb_snapshot_isolation="ON"))
    setup, events = set_up(Plan("mariadb")), []
    assert setup.plan.expected == "read-committed"
    updated = await update_promise(setup, access, lambda event: events.append(to_pair(event)))
    assert setup.plan.expected == "read-committed"
    assert updated.plan.expected == "snapshot-isolation" and events == [("promised", {"model": "snapshot-isolation"})]


def test_snapshot_isolation_is_not_expected_before_settings_are_read(monkeypatch):
    assert attach(monkeypatch, Server())[0].model() == "read-committed"


async def test_hint_for_missing_setting_suggests_serializable(monkeypatch):
    target, (access,) = attach(monkeypatch, Server(errors={"set session sql_mode": 1193}), innodb_snapshot_isolation="on")
    with pytest.raises(UsageError) as refused:
        await target.survey(access.site)
    assert refused.value.way_out.endswith("-o isolation=serializable")


@pytest.mark.parametrize(
    "root", [{"MYSQL_RANDOM_ROOT_PASSWORD": "yes"}, {"MYSQL_ROOT_PASSWORD": "r", "MYSQL_ROOT_HOST": "localhost"}], ids=["random", "local"]
)
def test_application_login_is_used_without_usable_root(root):
    env = {"MYSQL_USER": "potter", "MYSQL_PASSWORD": "glaze", "MYSQL_DATABASE": "kiln", **root}
    found = Mariadb.recognise(Container(name="db", processes=(("mysqld",),), ports=(33060, 3310), env=env))
    assert found.options == {"user": "potter", "password": "glaze", "database": "kiln"} and found.ports == {"client": 3310}


@pytest.mark.parametrize("variable", ["MYSQL_ALLOW_EMPTY_PASSWORD", "MARIADB_ALLOW_EMPTY_ROOT_PASSWORD"])
@pytest.mark.parametrize(
    ("image", "more", "login"),
    [
        ("mysql:8.4", {}, ("root", "")),
        ("mysql:8.4", {"MYSQL_ROOT_PASSWORD": "r"}, ("root", "r")),
        ("mysql:8.4", {"MYSQL_ROOT_PASSWORD_FILE": "/unreadable"}, ("potter", "glaze")),
        ("mysql:8.4", {"MYSQL_RANDOM_ROOT_PASSWORD": "1"}, ("potter", "glaze")),
        ("mysql:8.4", {"MYSQL_ROOT_HOST": "localhost"}, ("potter", "glaze")),
        ("mysql/mysql-server:8.0", {}, ("potter", "glaze")),
        ("mysql/mysql-server:8.0", {"MYSQL_ROOT_HOST": "%"}, ("root", "")),
    ],
)
def test_root_is_used_if_it_has_an_empty_password_and_may_connect(variable, image, more, login):
    env = {"MYSQL_USER": "potter", "MYSQL_PASSWORD": "glaze", variable: "yes", **more}
    found = Mariadb.recognise(Container(name="db", image=image, processes=(("mysqld",),), env=env))
    assert (found.options["user"], found.options["password"]) == login
