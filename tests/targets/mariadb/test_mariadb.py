"""The mariadb target without a server: detection, error classification, the client's statements, and the preflight check."""

import asyncio
import importlib
import threading
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pymysql
import pytest

from splitbrain.harness.clusters.survey.detection import adopt_instance_options, detect_systems
from splitbrain.harness.core.decisions.target_loading import read_target_options
from splitbrain.harness.core.errors import Definite, Indefinite, SetupError, UsageError
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.core.util.install import install_hint
from splitbrain.harness.store.resolve import get_promised_model
from splitbrain.targets.mariadb import Mariadb, connection, preflight, start
from splitbrain.targets.mariadb.client import MariadbClient
from splitbrain.targets.mariadb.connection import DEFINITE_ERRORS, MariadbConnection, classify_error
from splitbrain.targets.mariadb.detect import BOOTSTRAP_ROLE
from splitbrain.targets.mariadb.preflight import (
    ServerState,
    _allows_create,
    _describe_missing_members,
    _find_destructive_faults,
    _find_problem,
)

SECRET = "s3cret of the bakery"


def container(*argv, command=(), ports=(3306,), **env):
    return Container(name="db", command=command or argv, processes=(("tini",), argv), ports=ports, env=env)


@pytest.mark.parametrize(
    ("seen", "system", "port", "options"),
    [
        (container("mariadbd", MARIADB_ROOT_PASSWORD=SECRET, MARIADB_USER="ann"), "MariaDB", 3306, {"user": "root", "password": SECRET}),
        (container("mariadbd", MARIADB_USER="ann", MARIADB_PASSWORD="x"), "MariaDB", 3306, {"user": "ann", "password": "x"}),
        (container("/usr/sbin/mysqld", MARIADB_VERSION="1:10.4"), "MariaDB", 3306, {"user": "root", "password": ""}),
        (container("mysqld", ports=(3306, 33060), MYSQL_ROOT_PASSWORD=SECRET), "MySQL", 3306, {"user": "root", "password": SECRET}),
        (container("mariadbd", "--port=3307", ports=(3307,)), "MariaDB", 3307, {"user": "root", "password": ""}),
        (container("mysqld", ports=(4567, 3308)), "MariaDB", 3308, {"user": "root", "password": "", "topology": "galera"}),
    ],
)
def test_server_and_login_are_detected(seen, system, port, options):
    found = Mariadb.recognise(seen)
    assert (found.system, found.ports["client"], found.options) == (system, port, options)


def test_client_container_is_not_detected_as_server():
    for program in ("mariadb", "mysqld_exporter", "mysql", "maxscale"):
        assert Mariadb.recognise(Container(name="mariadb", image="mariadb:10", processes=((program, "x"),), ports=(3306,))) is None


def test_arbitrator_is_detected_as_non_serving_node():
    group = {
        "n1": container("mariadbd", command=("sh", "-c", "exec mariadbd --wsrep-new-cluster"), ports=(3306, 4567)),
        "n2": container("garbd", "--address=gcomm://db", ports=(4567,)),
    }
    (found,) = detect_systems(group)
    assert {name: (each.role, each.serves) for name, each in found.instances.items()} == {
        "n1": (BOOTSTRAP_ROLE, True),
        "n2": ("arbitrator", False),
    }
    target = Mariadb(read_target_options(Mariadb, {"isolation": "serializable"}))
    adopt_instance_options(target, found.instances)
    assert target.opt["topology"] == "galera" and target.model() == "read-committed"


@pytest.mark.parametrize(
    ("number", "proves"),
    [
        (1213, Definite),  # a deadlock, or another member of a Galera cluster came first
        (1205, Definite),
        (1020, Definite),
        (1047, Definite),
        (1290, Definite),
        (1062, Definite),
        (1180, Indefinite),  # an error during the commit
        (1317, Indefinite),
        (2006, Indefinite),
        (2013, Indefinite),
        (1927, Indefinite),
    ],
)
def test_only_server_refusals_are_definite(number, proves):
    assert type(classify_error(pymysql.err.OperationalError(number, "why"))) is proves


def test_error_without_number_is_indefinite():
    assert type(classify_error(pymysql.err.InterfaceError())) is Indefinite


def test_definite_error_numbers_exist_in_library():
    known = {value for name, value in vars(importlib.import_module("pymysql.constants.ER")).items() if name.isupper()}
    assert DEFINITE_ERRORS.keys() - known <= {1698, 1792}  # newer than the library's list


async def test_cancelled_call_closes_its_connection():
    begun, ended = asyncio.Event(), threading.Event()
    loop, silent = asyncio.get_running_loop(), MariadbConnection(("127.0.0.1", 1), {}, 1.0)

    def cursor():
        loop.call_soon_threadsafe(begun.set)
        assert ended.wait(5)

    sock = SimpleNamespace(shutdown=lambda how: ended.set())
    silent._connection, silent.broken = SimpleNamespace(_sock=sock, cursor=cursor, _force_close=lambda: None), False
    call = asyncio.ensure_future(silent.ask("insert"))
    await begun.wait()
    call.cancel()
    with pytest.raises(asyncio.CancelledError):
        await call
    assert ended.is_set()
    with pytest.raises(Definite, match="not sent"):
        await silent.ask("insert")
    await silent.close()


class ScriptedClient(MariadbClient):
    """A client that answers each kind of statement with a given result or error."""

    def __init__(self, **answers):
        super().__init__(None)
        self.answers, self.asked = answers, []

    async def ask_write(self, statement, *values):
        self.asked.append(statement.split()[0])
        answer = self.answers[self.asked[-1]]
        if isinstance(answer, Exception):
            raise answer
        return answer


async def test_cas_returns_false_only_for_duplicate_key_or_no_match():
    assert await ScriptedClient(insert=[(1, 0)]).cas("t-k", None, 1) is True
    assert await ScriptedClient(insert=Definite("1062 Duplicate entry")).cas("t-k", None, 1) is False
    with pytest.raises(Definite, match="1213"):
        await ScriptedClient(insert=Definite("1213 Deadlock found")).cas("t-k", None, 1)
    assert await ScriptedClient(update=[(0, 0)]).cas("t-k", 1, 2) is False


@pytest.mark.parametrize(
    ("grant", "may"),
    [
        ("GRANT ALL PRIVILEGES ON *.* TO `root`@`%` IDENTIFIED BY PASSWORD '*0' WITH GRANT OPTION", True),
        ("GRANT SELECT, INSERT, CREATE, DROP ON *.* TO `ann`@`%`", True),
        ("GRANT ALL PRIVILEGES ON `splitbrain\\_%`.* TO `ann`@`%`", True),
        ("GRANT ALL PRIVILEGES ON `bakery`.* TO `ann`@`%`", False),
        ("GRANT SELECT, CREATE TEMPORARY TABLES, CREATE VIEW ON *.* TO `ann`@`%`", False),
        ("GRANT USAGE ON *.* TO `ann`@`%`", False),
        ("GRANT CREATE ON `bakery`.`bread` TO `ann`@`%`", False),
    ],
)
def test_create_permission_is_read_from_grants(grant, may):
    assert _allows_create(grant) is may


def make_state(**other):
    usual = {"version": "10.11.19-MariaDB", "read_only": False, "flush": 1, "logs": False, "syncs_log": False, "whole_pages": True}
    return ServerState(**{**usual, "member": {}, "source": {}, "may_write": True, "suspect_s": 0.0, **other})


def test_destructive_faults_are_reported():
    assert _find_destructive_faults([make_state()], False, []) == {}
    assert set(_find_destructive_faults([make_state(flush=2)], False, [])) == {Consequence.DROPS_UNSYNCED}
    assert Consequence.ENDS_PROCESS in _find_destructive_faults([make_state(flush=0)], False, [])
    # The log decides which transactions a restarted server keeps.
    assert set(_find_destructive_faults([make_state(logs=True)], False, [])) == {Consequence.DROPS_UNSYNCED}
    of_group = _find_destructive_faults([make_state()], True, [])
    assert "by hand" in of_group[Consequence.ENDS_PROCESS] and Consequence.ISOLATES_NODE not in of_group
    with_bootstrap = _find_destructive_faults([make_state()], True, [Node("n1", 0, label="cake")])
    assert "cake bootstraps a new cluster" in with_bootstrap[Consequence.ENDS_PROCESS]


def test_already_broken_system_is_reported():
    bread, cake = Node("n1", 0, label="bread"), Node("n2", 1, label="cake")
    synced, joins = make_state(member={"wsrep_local_state_comment": "Synced"}), make_state(member={"wsrep_local_state_comment": "Joining"})
    assert _find_problem([bread, cake], {"n1": synced, "n2": synced}, [bread, cake], True) == ""
    assert _find_problem([bread, cake], {"n1": synced, "n2": joins}, [bread, cake], True) == "cake is not in sync with the cluster"
    assert _find_problem([bread, cake], {"n1": joins, "n2": joins}, [bread, cake], True).startswith("bread, cake are not in sync")
    three = make_state(member={"wsrep_cluster_size": "3"})
    assert (
        _describe_missing_members([three], 1) == "the cluster has 3 members, and 1 of them run here"
        and _describe_missing_members([three], 3) == _describe_missing_members([make_state()], 1) == ""
    )
    receives = make_state(source={"Slave_IO_Running": "Yes", "Slave_SQL_Running": "Yes"})
    assert _find_problem([bread, cake], {"n1": make_state(), "n2": receives}, [bread], False) == ""
    stopped = make_state(source={"Slave_IO_Running": "Yes", "Slave_SQL_Running": "No"})
    assert "cake is not replicating" in _find_problem([bread, cake], {"n1": make_state(), "n2": stopped}, [bread], False)
    assert _find_problem([cake], {"n2": receives}, [], False) == "no node is the primary"


@pytest.mark.parametrize(
    ("text", "error", "words"),
    [
        ("not sent: 1045 Access denied for user 'root'@'h'", UsageError, "bread requires a password, and none was found"),
        ("1193 Unknown system variable 'innodb_snapshot_isolation'", UsageError, "does not support a setting given with -o"),
        ("not sent: 2003 Can't connect", SetupError, "bread does not answer"),
    ],
)
async def test_refusal_is_reported_with_hint(monkeypatch, text, error, words):
    async def refuses(self):
        raise Definite(text)

    monkeypatch.setattr(MariadbConnection, "open", refuses)
    site = SimpleNamespace(nodes=[Node("n1", 0, label="bread")], endpoint=lambda node, port: ("127.0.0.1", port))
    with pytest.raises(error, match=words) as refused:
        await preflight.inspect_mariadb(site, {"password": ""})
    assert refused.value.way_out


@pytest.mark.parametrize(
    ("options", "workload", "model"),
    [
        ({"isolation": "read-committed"}, "list-append", "read-committed"),
        ({}, "rw-register", "read-committed"),
        ({"appends": "computed"}, "list-append", "read-uncommitted"),
        ({"appends": "computed", "innodb_snapshot_isolation": "on"}, "list-append", "snapshot-isolation"),
        ({}, "long-fork", "snapshot-isolation"),
        ({"innodb_snapshot_isolation": "on"}, "rw-register", "snapshot-isolation"),
        ({"reads": "any"}, "register", "eventual-consistency"),
        ({"reads": "any"}, "causal-reverse", "eventual-consistency"),
        ({"topology": "galera"}, "register", ""),
        ({"topology": "galera", "wsrep_sync_wait": 0}, "register", "eventual-consistency"),
        ({"isolation": "serializable"}, "bank", "serializable"),
        ({"isolation": "serializable", "topology": "galera"}, "bank", "read-committed"),  # its manual allows lost updates
        ({"isolation": "serializable", "reads": "any"}, "bank", "snapshot-isolation"),
        ({}, "register", ""),  # single statements: linearizable at the primary, whatever transactions promise
    ],
)
def test_expected_model_follows_isolation_level(options, workload, model):
    target, cls = Mariadb(read_target_options(Mariadb, options)), find("workloads", workload)
    assert get_promised_model(target, cls, {name: option.default for name, option in cls.options.items()}) == model


def test_single_topology_is_refused_on_several_nodes():
    site = SimpleNamespace(nodes=[Node("n1", 0), Node("n2", 1)])
    with pytest.raises(UsageError, match="topology=single requires exactly one node") as refused:
        start.build_service(site.nodes[0], site, {"topology": "single"})
    assert refused.value.way_out == "use --nodes 1, or -o topology=replica"


async def test_no_tables_are_created_outside_a_run():
    access = Access(Node("n1", 0), SimpleNamespace(run_id="", endpoint=lambda *_: pytest.fail("it connects")), {}, 1.0)
    with pytest.raises(Definite, match="only on data that a run wrote"):
        await MariadbClient(access).open()


def test_missing_library_error_names_install_command(monkeypatch):
    def missing(name):
        raise ImportError(name)

    monkeypatch.setattr(connection.importlib, "import_module", missing)
    with pytest.raises(UsageError) as refused:
        Mariadb({})
    assert refused.value.way_out.endswith(install_hint("pymysql"))


@pytest.mark.parametrize("member", [{}, {"wsrep_cluster_state_uuid": "a", "wsrep_cluster_size": "2"}], ids=["replica", "galera"])
async def test_plain_replication_does_not_fail_over(monkeypatch, member):
    states = [make_state(member=member), make_state(member=member, read_only=not member)]
    monkeypatch.setattr(preflight, "_inspect_server", AsyncMock(side_effect=states))
    monkeypatch.setattr(preflight, "_describe_existing_data", AsyncMock(return_value=""))
    monkeypatch.setattr(preflight, "_find_reach", AsyncMock(return_value=0))
    monkeypatch.setattr(preflight, "layout", AsyncMock(**{"read_data_folders.return_value": {}}))
    survey = await preflight.inspect_mariadb(SimpleNamespace(nodes=[Node("n1", 0), Node("n2", 1)]), {})
    assert survey.fails_over == bool(member)
