"""The mariadb target without a server: detection, error classification, the client's statements, and the preflight check."""

import asyncio
import importlib
import threading
from types import SimpleNamespace

import pymysql
import pytest

from splitbrain.harness.clusters.recognised import adopt, systems
from splitbrain.harness.errors import Definite, Indefinite, SetupError, UsageError
from splitbrain.harness.registry import find
from splitbrain.harness.setup import promised
from splitbrain.harness.systems.facts import Container
from splitbrain.harness.target import Access, Node
from splitbrain.harness.target_loading import target_options
from splitbrain.targets.mariadb import Mariadb, start, survey, wire
from splitbrain.targets.mariadb.client import MariadbClient
from splitbrain.targets.mariadb.recognise import FOUNDER
from splitbrain.targets.mariadb.survey import Said, _creates, _losing, _missing, _trouble
from splitbrain.targets.mariadb.wire import REFUSED, Wire, told

pytestmark = pytest.mark.cluster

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
def test_a_server_is_known_by_its_program_and_its_login_by_the_usual_variables(seen, system, port, options):
    found = Mariadb.recognise(seen)
    assert (found.system, found.ports["client"], found.options) == (system, port, options)


def test_what_only_talks_to_a_server_is_none():
    for program in ("mariadb", "mysqld_exporter", "mysql", "maxscale"):
        assert Mariadb.recognise(Container(name="mariadb", image="mariadb:10", processes=((program, "x"),), ports=(3306,))) is None


def test_an_arbitrator_votes_and_serves_nobody():
    group = {
        "n1": container("mariadbd", command=("sh", "-c", "exec mariadbd --wsrep-new-cluster"), ports=(3306, 4567)),
        "n2": container("garbd", "--address=gcomm://db", ports=(4567,)),
    }
    (found,) = systems(group)
    assert {name: (each.role, each.serves) for name, each in found.instances.items()} == {
        "n1": (FOUNDER, True),
        "n2": ("arbitrator", False),
    }
    target = Mariadb(target_options(Mariadb, {"isolation": "serializable"}))
    adopt(target, found.instances)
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
def test_only_what_the_server_refused_is_certain(number, proves):
    assert type(told(pymysql.err.OperationalError(number, "why"))) is proves


def test_an_error_without_a_number_proves_nothing():
    assert type(told(pymysql.err.InterfaceError())) is Indefinite


def test_each_number_of_the_table_is_one_that_the_server_has():
    known = {value for name, value in vars(importlib.import_module("pymysql.constants.ER")).items() if name.isupper()}
    assert REFUSED.keys() - known <= {1698, 1792}  # newer than the library's list


async def test_a_call_that_is_given_up_ends_its_connection():
    begun, ended = asyncio.Event(), threading.Event()
    loop, silent = asyncio.get_running_loop(), Wire(("127.0.0.1", 1), {}, 1.0)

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


class Scripted(MariadbClient):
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


async def test_only_a_row_that_is_there_makes_an_insert_a_no():
    assert await Scripted(insert=[(1, 0)]).cas("t-k", None, 1) is True
    assert await Scripted(insert=Definite("1062 Duplicate entry")).cas("t-k", None, 1) is False
    with pytest.raises(Definite, match="1213"):
        await Scripted(insert=Definite("1213 Deadlock found")).cas("t-k", None, 1)
    assert await Scripted(update=[(0, 0)]).cas("t-k", 1, 2) is False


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
def test_who_may_create_a_database_is_read_from_the_grants(grant, may):
    assert _creates(grant) is may


def said(**other):
    usual = {"version": "10.11.19-MariaDB", "read_only": False, "flush": 1, "logs": False, "syncs_log": False, "whole_pages": True}
    return Said(**{**usual, "member": {}, "source": {}, "may_write": True, "suspect_s": 0.0, **other})


def test_faults_that_cost_others_something_are_named():
    assert _losing([said()], False, []) == {}
    assert set(_losing([said(flush=2)], False, [])) == {"power"}
    assert "kill" in _losing([said(flush=0)], False, [])
    assert set(_losing([said(logs=True)], False, [])) == {"power"}  # the log decides which transactions a restarted server keeps
    assert "by hand" in _losing([said()], True, [])["kill"] and "partition" not in _losing([said()], True, [])
    assert "cake begins a new cluster" in _losing([said()], True, [Node("n1", 0, label="cake")])["restart"]


def test_what_is_broken_already_is_said():
    bread, cake = Node("n1", 0, label="bread"), Node("n2", 1, label="cake")
    synced, joins = said(member={"wsrep_local_state_comment": "Synced"}), said(member={"wsrep_local_state_comment": "Joining"})
    assert _trouble([bread, cake], {"n1": synced, "n2": synced}, [bread, cake], True) == ""
    assert _trouble([bread, cake], {"n1": synced, "n2": joins}, [bread, cake], True) == "cake is not in step with the cluster"
    three = said(member={"wsrep_cluster_size": "3"})
    assert (
        _missing([three], 1) == "the cluster has 3 members, and 1 of them run here" and _missing([three], 3) == _missing([said()], 1) == ""
    )
    receives = said(source={"Slave_IO_Running": "Yes", "Slave_SQL_Running": "Yes"})
    assert _trouble([bread, cake], {"n1": said(), "n2": receives}, [bread], False) == ""
    stopped = said(source={"Slave_IO_Running": "Yes", "Slave_SQL_Running": "No"})
    assert "cake does not receive" in _trouble([bread, cake], {"n1": said(), "n2": stopped}, [bread], False)
    assert _trouble([cake], {"n2": receives}, [], False) == "no node is the primary"


@pytest.mark.parametrize(
    ("text", "error", "words"),
    [
        ("not sent: 1045 Access denied for user 'root'@'h'", UsageError, "bread wants a password, and none was found"),
        ("1193 Unknown system variable 'innodb_snapshot_isolation'", UsageError, "does not have a setting that -o asks for"),
        ("not sent: 2003 Can't connect", SetupError, "bread does not answer"),
    ],
)
async def test_a_server_that_refuses_is_reported_with_a_way_out(monkeypatch, text, error, words):
    async def refuses(self):
        raise Definite(text)

    monkeypatch.setattr(Wire, "open", refuses)
    site = SimpleNamespace(nodes=[Node("n1", 0, label="bread")], endpoint=lambda node, port: ("127.0.0.1", port))
    with pytest.raises(error, match=words) as refused:
        await survey.survey(site, {"password": ""})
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
def test_transactions_are_judged_by_what_their_isolation_level_promises(options, workload, model):
    target, cls = Mariadb(target_options(Mariadb, options)), find("workloads", workload)
    assert promised(target, cls, {name: option.default for name, option in cls.options.items()}) == model


def test_one_server_is_not_started_on_several_nodes():
    site = SimpleNamespace(nodes=[Node("n1", 0), Node("n2", 1)])
    with pytest.raises(UsageError, match="topology=single is one server") as refused:
        start.service(site.nodes[0], site, {"topology": "single"})
    assert refused.value.way_out == "--nodes 1, or -o topology=replica"


async def test_without_a_run_no_tables_are_made():
    access = Access(Node("n1", 0), SimpleNamespace(run_id="", endpoint=lambda *_: pytest.fail("it connects")), {}, 1.0)
    with pytest.raises(Definite, match="only what a run wrote"):
        await MariadbClient(access).open()


def test_without_its_library_the_command_that_installs_it_is_named(monkeypatch):
    def missing(name):
        raise ImportError(name)

    monkeypatch.setattr(wire.importlib, "import_module", missing)
    with pytest.raises(UsageError) as refused:
        Mariadb({})
    assert refused.value.way_out.endswith("pip install pymysql")
