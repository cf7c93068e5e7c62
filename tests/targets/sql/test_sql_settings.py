"""How the SQL targets read an existing system, without a server: operators, grants, hidden roles, and the sessions' own settings."""

from types import SimpleNamespace

import msgspec
import pytest

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.containers import Container, Survey
from splitbrain.targets.mariadb import Mariadb
from splitbrain.targets.mariadb.preflight import _has_privilege
from splitbrain.targets.postgres import Postgres
from splitbrain.targets.postgres.preflight import _find_destructive_faults
from splitbrain.targets.sql.isolation.interleave import Interleaving
from tests.targets import mysql_mock
from tests.targets.judged_surveys import default_faults, withheld
from tests.targets.postgres_mock import make_connection

OWN_UUID, OTHER_UUID = (f"{digit * 8}-0000-11f0-8000-000000000007" for digit in "12")
CNPG = ("/controller/manager", "instance", "run", "--status-port-tls")


def pod(*processes, sidecar=(), **facts):
    sidecars = (Container(name="db", processes=(sidecar,)),) if sidecar else ()
    return Container(name="db", command=processes[0], processes=processes, sidecars=sidecars, **facts)


@pytest.mark.parametrize(
    ("container", "manager"),
    [
        (pod(CNPG, ("postgres", "-D", "/var/lib/postgresql/data/pgdata")), "CloudNativePG"),
        (pod(CNPG), "CloudNativePG"),  # its processes could not be listed
        (pod(("postgres",), volumes=("/docker-entrypoint-initdb.d/primary_create_replication_role.sh",)), "Kubegres"),
        (pod(("stolon-keeper", "--data-dir", "/data"), ("postgres",)), "stolon-keeper"),
        (pod(("pg_autoctl:", "node", "active"), ("postgres",)), "pg_autoctl"),
        (pod(("postgres",), sidecar=("repmgrd", "-f", "/etc/repmgr.conf")), "repmgrd"),
    ],
)
def test_faults_that_make_an_operator_promote_a_standby_are_withheld(container, manager):
    assert Postgres.recognise(container).role == manager
    assert {"kill", "delete", "pause", "partition"} <= withheld(Survey(endangered_by=_find_destructive_faults([], manager))).keys()


@pytest.mark.parametrize(
    ("container", "manager"),
    [
        (pod(("mariadbd",), env={"MARIADB_NAME": "shop"}), "mariadb-operator"),
        (pod(("mysqld",), sidecar=("/moco-agent",)), "MOCO"),
        (pod(("/opt/percona/ps-entrypoint.sh", "mysqld"), ("mysqld",)), "Percona's operator"),
        (pod(("mysqld",)), ""),
    ],
)
async def test_faults_that_make_an_operator_promote_a_replica_are_withheld(monkeypatch, container, manager):
    target, (access,) = mysql_mock.attach(monkeypatch, mysql_mock.Server())
    access.site.nodes = [msgspec.structs.replace(access.node, instance=Mariadb.recognise(container))]
    found = await target.survey(access.site)
    assert withheld(found).get("kill", "").partition(" then promotes")[0] == manager and bool(default_faults(found)) is not bool(manager)


@pytest.mark.parametrize(
    ("grants", "may"),
    [
        (["GRANT CREATE, DROP ON *.* TO `a`@`%`", "REVOKE DROP ON `my_shop`.* FROM `a`@`%`"], False),
        (["GRANT CREATE, DROP ON *.* TO `a`@`%`", "REVOKE DROP ON `mysql`.* FROM `a`@`%`"], True),
        (["GRANT CREATE, DROP ON *.* TO `a`@`%`", "REVOKE CREATE ON `my_shop`.* FROM `a`@`%`"], True),
        (["GRANT DROP ON *.* TO `a`@`%`", "GRANT CREATE ON `my\\_shop`.* TO `a`@`%`"], True),
        (["GRANT DROP ON `my%`.* TO `a`@`%`", "GRANT CREATE ON `my\\_shop`.* TO `a`@`%`"], False),
        (["GRANT DROP ON `my%`.* TO `role`", "GRANT CREATE ON `my\\_shop`.* TO `a`@`%`"], True),
        (["GRANT DROP ON `my_sho\\_`.* TO `a`@`%`"], False),
    ],
)
def test_drop_privilege_follows_revokes_and_the_most_specific_grant(grants, may):
    assert _has_privilege(grants, "my_shop", "DROP") is may


class Server(mysql_mock.Server):
    """A mock server that also answers questions for named variables and status values."""

    def answer(self, statement, values):
        if statement.endswith("where variable_name in %s"):
            return [(name, value) for name, value in self.variables.items() if name in values[0]]
        if statement in ("show replicas", "show slave hosts") and statement not in self.errors:
            return [(number,) for number in range(self.variables.get("slaves_connected", 0))]
        return super().answer(statement, values)


@pytest.mark.parametrize(
    ("executed", "variables", "field"),
    [
        ("", {}, ""),
        (f"{OWN_UUID}:1-9", {"server_id": 7}, ""),
        (f"{OTHER_UUID}:1-9", {}, "unsafe"),
        (f"{OTHER_UUID}:1-9,\n{OWN_UUID}:1", {}, "risk"),  # a promoted replica, or one with an errant transaction
        ("", {"gtid_mode": "OFF", "server_id": 1}, ""),
        ("", {"gtid_mode": "OFF", "server_id": 2}, "risk"),
        ("", {"gtid_mode": "OFF", "server_id": 1, "com_replica_start": 1}, "risk"),
    ],
)
async def test_hidden_role_is_judged_by_the_signs_that_every_user_sees(monkeypatch, executed, variables, field):
    server = Server(errors={"show slave": 1227}, executed=executed, **{"server_uuid": OWN_UUID, "gtid_mode": "ON", **variables})
    target, (access,) = mysql_mock.attach(monkeypatch, server)
    found = await target.survey(access.site)
    assert "".join(name for name in ("unsafe", "risk") if getattr(found, name)) == field and "REPLICATION CLIENT" in found.hidden[-1]


@pytest.mark.parametrize(
    ("server", "database", "is_risk"),
    [
        ({}, "", False),
        ({"slaves_connected": 1}, "", True),
        ({"slaves_connected": 1}, "kiln", False),
        ({"slaves_connected": 1, "version": "11.4.5-MariaDB"}, "", True),
        ({"errors": {"show replicas": 1227}}, "", True),
        ({"errors": {"show replicas": 1227}, "log_bin": 0}, "", False),
        ({"errors": {"show replicas": 1064}}, "", False),
        ({"errors": {"show replicas": 1064}, "slaves_connected": 1}, "", True),
    ],
)
async def test_own_database_needs_consent_if_a_replica_with_unknown_filters_may_get_it(monkeypatch, server, database, is_risk):
    target, (access,) = mysql_mock.attach(monkeypatch, Server(**server), database=database)
    assert ("replicate-wild-do-table" in (await target.survey(access.site)).risk) is is_risk


async def test_galera_member_that_keeps_ddl_to_itself_is_refused(monkeypatch):
    target, (access,) = mysql_mock.attach(monkeypatch, Server("11.4.5-MariaDB", wsrep_on="ON", wsrep_osu_method="RSU"))
    assert "wsrep_OSU_method=RSU" in (await target.survey(access.site)).unsafe


@pytest.mark.parametrize(
    ("server", "options", "name", "value"),
    [
        ({"members": ("ONLINE",)}, {}, "group_replication_consistency", "eventual"),
        ({"members": ("ONLINE",)}, {"group_replication_consistency": "before"}, "group_replication_consistency", "before"),
        ({"version": "11.4.5-MariaDB", "wsrep_on": "ON", "wsrep_sync_wait": 0}, {}, "wsrep_sync_wait", 0),
        ({}, {}, "isolation", "serializable"),
        ({}, {"isolation": "repeatable-read"}, "isolation", "repeatable-read"),
    ],
)
async def test_attached_server_keeps_the_session_settings_that_no_option_gives(monkeypatch, server, options, name, value):
    target, (access,) = mysql_mock.attach(monkeypatch, Server(transaction_isolation="SERIALIZABLE", **server), **options)
    await target.preflight(access.site)
    await target.read_settings(access)
    assert target.opt[name] == value and (value != "eventual" or target.promise("objects").model == "eventual-consistency")
    assert target.report_settings().overrides == [f"{name}={value}"] * bool(options)


async def test_isolation_level_is_the_primarys(monkeypatch):
    replica, primary = Server(read_only=1, transaction_isolation="READ-COMMITTED"), Server(transaction_isolation="SERIALIZABLE")
    target, (access, _) = mysql_mock.attach(monkeypatch, replica, primary)
    await target.preflight(access.site)
    await target.adopt_settings(access)
    assert target.opt["isolation"] == "serializable"


@pytest.mark.parametrize(("reads", "each"), [("primary", 1), ("any", 2)])
async def test_connections_are_counted_on_the_fullest_server(monkeypatch, reads, each):
    servers = Server(max_connections=100, threads_connected=11), Server(read_only=1, max_connections=20, threads_connected=11)
    target, (access, _) = mysql_mock.attach(monkeypatch, *servers, reads=reads)
    found = await target.survey(access.site)
    assert (found.free_connections, found.connections_per_client) == (10, each)


async def test_database_is_selected_before_the_first_table_is_created(monkeypatch):
    target, (access,) = mysql_mock.attach(monkeypatch, server := Server(), database="kiln")
    await target.read_settings(access)
    sent = [text for text in server.connections[-1].statements if text.startswith(("use", "create"))]
    assert sent[0] == "use `kiln`" and sent[1].startswith("create table if not exists splitbrain_f00d_")


async def test_option_for_started_servers_is_reported_as_unused(monkeypatch):
    target, (access,) = mysql_mock.attach(monkeypatch, Server(), flush=0)
    assert await target.preflight(access.site) == ["-o flush only configures servers that a run starts, so it has no effect here"]


@pytest.mark.parametrize(("function", "is_doubtful"), [("SyncRepWaitForLSN", True), ("exec_stmt_raise", False)])
async def test_translated_warning_is_recognized_by_its_source(function, is_doubtful):
    connection = make_connection()
    warning = SimpleNamespace(severity_nonlocalized="WARNING", sqlstate="01000", message_primary="Achtung", source_function=function)
    connection._connection.answers["commit"] = lambda: connection._on_notice(warning) or "COMMIT"
    if is_doubtful:
        with pytest.raises(Indefinite, match="Achtung"):
            await connection.ask("commit")
    else:
        assert await connection.ask("commit") == []


async def test_session_behind_pgpool_is_usable_after_a_failed_commit():
    class Session:
        is_aborted = False

        async def ask(self, sql):
            if self.is_aborted and sql != "rollback":
                raise Definite("25P02 current transaction is aborted")
            self.is_aborted = sql == "commit"
            if self.is_aborted:
                raise Definite("40001 could not serialize access")
            return []

    session = Session()
    for _ in range(2):
        interleaving = Interleaving({"A": session}, None, ("40001",))
        await interleaving.play([("A", "begin"), ("A", "commit")])
        assert [each.sql for each in interleaving.statements] == ["begin", "commit"]
