"""The target mysql: its share of detection, its options, and the restart of a replication group."""

import subprocess
import sys

import pytest

from splitbrain.harness.clusters.survey.detection import detect_systems, find_system
from splitbrain.harness.core.decisions.target_loading import read_target_options
from splitbrain.harness.core.errors import Definite, UsageError
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.target import get_failover_time
from splitbrain.targets.mysql import Mysql, replication
from testkit.lab import LoopbackSite
from tests.targets.mysql_mock import Server, attach

MYSQL = Container(name="orders", processes=(("mysqld",),), ports=(3306, 33060), env={"MYSQL_ROOT_PASSWORD": "r"})
MARIADB = Container(name="blog", processes=(("mariadbd",),), ports=(3306,))


def make_target(**options):
    return Mysql(read_target_options(Mysql, options))


def test_each_product_is_detected_once_by_its_own_target():
    assert [each.target for each in detect_systems({"n1": MYSQL})] == ["mysql"]
    found = detect_systems({"n1": MYSQL, "n2": MARIADB})
    assert {each.target: list(each.instances) for each in found} == {"mysql": ["n1"], "mariadb": ["n2"]}


def test_mariadb_still_accepts_mysql_when_it_is_named():
    assert find_system("mariadb", {"n1": MYSQL}).instances["n1"].options == {"user": "root", "password": "r"}


@pytest.mark.parametrize(
    ("topology", "model"), [("replica", "serializable"), ("group", "serializable"), ("multi-primary", "read-committed")]
)
def test_promise_follows_the_topology_before_the_servers_are_asked(topology, model):
    target = make_target(topology=topology, isolation="serializable")
    assert target.model() == model and target.promise("transactions") in Mysql.promises
    assert target.reforms is (topology != "replica") and get_failover_time(target) == (6 if target.reforms else 3)


async def test_mariadb_behind_a_mysql_url_is_held_to_its_own_manual(monkeypatch):
    _, (access,) = attach(monkeypatch, Server("11.8.2-MariaDB", innodb_snapshot_isolation="ON"))
    target = make_target()
    await target.read_settings(access)
    assert target.model() == "snapshot-isolation" and await target.version(access) == "11.8.2 (MariaDB)"


def test_image_replaces_the_package():
    assert make_target(image="mysql:9").recipe().image == "mysql:9" and make_target().recipe().conda == ("mysql-server=9.6.0",)


@pytest.mark.parametrize(("topology", "nodes", "message"), [("single", 2, "exactly one node"), ("group", 10, "at most 9 members")])
def test_impossible_topology_is_refused(topology, nodes, message, tmp_path):
    site = LoopbackSite(tmp_path, nodes)
    with pytest.raises(UsageError, match=message):
        make_target(topology=topology).service(site.nodes[0], site)


class FakeMember:
    """A server whose transaction set is a list of numbers."""

    def __init__(self, transactions, log):
        self.transactions, self.log = transactions, log

    async def ask(self, statement, *values):
        self.log.append((self.transactions, statement))
        return [(set(values[0].split(",")) <= set(values[1].split(",")) if values else self.transactions,)]


async def test_group_is_restarted_from_a_member_with_every_transaction_after_all_have_stopped():
    log = []
    await replication._bootstrap([FakeMember(each, log) for each in ("1", "1,2,3", "1,2")])
    assert [statement for _, statement in log[:3]] == ["stop group_replication"] * 3
    assert [member for member, statement in log if statement == "start group_replication"] == ["1,2,3"]
    assert log[-1] == ("1,2,3", "set global group_replication_bootstrap_group = off")
    with pytest.raises(Definite, match="diverged"):
        await replication._bootstrap([FakeMember(each, log) for each in ("1,2", "1,3")])


@pytest.mark.long
@pytest.mark.cluster
def test_group_keeps_its_writes_when_all_members_are_killed(tmp_path):
    arguments = "run mysql -o topology=group --workload set --schedule kill-all --time-limit 10 --healthy 2 --quiet --no-html --store"
    assert subprocess.run([sys.executable, "-P", "-m", "splitbrain", *arguments.split(), tmp_path]).returncode == 0
