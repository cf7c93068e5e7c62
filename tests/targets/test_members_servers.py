"""What real servers tell about their members, their failover manager and their data, when some of them are not among the nodes."""

import asyncio
import json
import os
from pathlib import Path
from types import SimpleNamespace

import msgspec
import psycopg
import pymysql
import pytest
import redis
import requests

from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.containers import Instance
from splitbrain.harness.core.protocols.site import Node
from testkit.programs import require_program
from testkit.servers import PASSWORD, find_free_port, run_mariadb, run_postgres, run_rabbitmq, serve
from testkit.url_servers import ask_postgres, run_standby, wait_until
from tests.targets.loopback_nodes import start_nodes
from tests.targets.store_servers import initiate_replica_set, start_minio, start_mongod, start_redis, start_redis_replica
from tests.targets.tls_servers import make_target

pytestmark = [pytest.mark.cluster, pytest.mark.slow]
HOST = "127.0.0.1"


def survey(target, *ports, system="", other_ports=(), **options):
    """Inspect the servers on these ports as if each were a container."""
    instances = [Instance(system, ports={"client": port, **dict(other_ports)}) for port in ports]
    nodes = [Node(f"n{index + 1}", index, instance=instance) for index, instance in enumerate(instances)]
    site = SimpleNamespace(nodes=nodes, run_id="abc123", endpoint=lambda node, port: (HOST, port), address=lambda node: HOST)
    return asyncio.run(make_target(target, **options).survey(site))


def test_redis_names_its_replica_and_a_sentinel_elsewhere(tmp_path):
    with start_redis("--dir", tmp_path) as primary, start_redis_replica(primary) as replica:
        whole = survey("redis", primary.port, replica.port)
        assert (whole.manager, whole.absent_members, whole.data_folders["n1"]) == ("", (), (str(tmp_path),))
        assert survey("redis", primary.port).absent_members == survey("redis", replica.port).absent_members == (HOST,)
        (tmp_path / "s.conf").write_text(f"bind {HOST}\nport {find_free_port()}\nsentinel monitor m {HOST} {primary.port} 1\n")
        with serve([require_program("redis-server"), str(tmp_path / "s.conf"), "--sentinel"], tmp_path, "monitor master"):
            wait_until(primary.pubsub_channels)
            watched = survey("redis", primary.port, replica.port)
            assert (watched.manager, watched.absent_members) == ("Sentinel", (HOST,))
            primary.execute_command("ACL", "SETUSER", "app", "on", f">{PASSWORD}", "~*", "+@all", "-config", "-pubsub", "-client")
            assert not survey("redis", primary.port, user="app", password=PASSWORD).data_folders


@pytest.mark.parametrize("is_on_at_start", [False, True])
def test_a_rewritten_configuration_does_not_show_that_redis_restarts_with_its_data(tmp_path, is_on_at_start):
    port = find_free_port()
    (tmp_path / "r.conf").write_text(f"bind {HOST}\nport {port}\n" + "appendonly yes\n" * is_on_at_start)
    with serve([require_program("redis-server"), str(tmp_path / "r.conf")], tmp_path, "Ready to accept"), redis.Redis(HOST, port) as client:
        client.set("a", 1)
        client.config_set("appendonly", "yes")
        client.config_rewrite()
        assert (Consequence.ENDS_PROCESS in survey("redis", port).endangered_by) != is_on_at_start


def test_postgres_names_its_standby_and_the_manager_that_is_logged_in():
    login = {"user": "postgres", "password": PASSWORD}
    with run_postgres() as primary, run_standby(primary) as standby:
        wait_until(lambda: ask_postgres(primary, "select 1 from pg_stat_replication where replay_lsn is not null", database="postgres"))
        whole = survey("postgres", primary, standby, **login)
        assert (whole.manager, whole.absent_members) == ("", ())
        assert Path(*whole.data_folders["n2"], "standby.signal").exists()
        assert survey("postgres", primary, **login).absent_members == survey("postgres", standby, **login).absent_members == (HOST,)
        ask_postgres(primary, f"create user app password '{PASSWORD}'", "grant create on database postgres to app", database="postgres")
        with psycopg.connect(host=HOST, port=primary, application_name="Patroni heartbeat", **login):
            limited = survey("postgres", primary, user="app", password=PASSWORD, database="postgres")
        assert (limited.manager, limited.fails_over, limited.data_folders) == ("Patroni", True, {})


def test_mariadb_is_not_killed_with_tables_that_are_not_crash_safe():
    login = {"user": "app", "password": PASSWORD, "database": "shop"}
    with run_mariadb() as port, pymysql.connect(host=HOST, port=port, **login) as owner:
        for engine, is_fragile in {"InnoDB": False, "Aria": False, "MyISAM": True, "Aria transactional=0": True, "MEMORY": True}.items():
            owner.cursor().execute(f"create or replace table orders (id int) engine={engine}")
            found = survey("mariadb", port, **login)
            assert (Consequence.ENDS_PROCESS in found.endangered_by) == is_fragile, engine
        assert [Path(folder, "ibdata1").exists() for folder in found.data_folders["n1"]] == [True]


def test_rabbitmq_keeps_the_consumers_of_an_auto_delete_queue_connected():
    http_port = find_free_port()
    config = f"management.tcp.ip = {HOST}\nmanagement.tcp.port = {http_port}\ncollect_statistics_interval = 500\n"
    with run_rabbitmq(config, "rabbitmq_management") as port, requests.Session() as session:
        session.trust_env, session.auth, api = False, ("guest", "guest"), f"http://{HOST}:{http_port}/api"
        session.put(f"{api}/queues/%2F/orders", json={"durable": True, "auto_delete": True}).raise_for_status()
        wait_until(lambda: "db_dir" in session.get(f"{api}/nodes").json()[0])
        found = survey("rabbitmq", port, other_ports={"management": http_port})
        assert {Consequence.ISOLATES_NODE, Consequence.ENDS_PROCESS} <= found.endangered_by.keys()
        assert not found.absent_members and list(Path(*found.data_folders["n1"]).glob("*/msg_stores"))


def test_minio_names_its_drive():
    with start_minio() as store:
        found = survey("s3", int(store.meta.endpoint_url.rpartition(":")[2]), system="MinIO", user="admin", password=PASSWORD)
        assert not found.absent_members and Path(*found.data_folders["n1"], ".minio.sys").exists()


def test_mongodb_names_its_members_and_its_folder(tmp_path):
    with start_mongod("--replSet=rs", folder=tmp_path) as (primary, host), start_mongod("--replSet=rs") as (_, other):
        initiate_replica_set(primary, [{"host": host}, {"host": other, "votes": 0}])
        found = survey("mongodb", int(host.partition(":")[2]))
        assert (found.absent_members, found.data_folders) == ((HOST,), {"n1": (str(tmp_path),)})


@pytest.mark.parametrize(("name", "count"), [("etcd", 3), ("consul", 3), ("zookeeper", 3), ("nats", 3), ("opensearch", 2)])
def test_a_cluster_names_the_member_that_is_left_out(tmp_path, name, count):
    target, ports = make_target(name), {"monitor": 8222} if name == "nats" else {}

    def adapt(service):
        return service._replace(argv=[*service.argv, "-m", "8222"]) if ports else service

    with start_nodes(target, count, tmp_path, adapt) as site:
        site.nodes = [
            msgspec.structs.replace(node, instance=Instance(name, ports=ports, addresses=(site.address(node),))) for node in site.nodes
        ]
        whole = asyncio.run(target.survey(site))
        assert not whole.absent_members
        for node in site.nodes if name != "etcd" else ():  # etcd does not tell
            assert all(folder.startswith(site.data(node)) and os.listdir(folder) for folder in whole.data_folders[node.name])
        last = site.nodes.pop()
        assert asyncio.run(target.survey(site)).absent_members in ((site.address(last),), (last.name,))


def test_a_nats_cluster_may_have_members_without_jetstream(tmp_path):
    def adapt(service):
        settings = json.loads(service.files["nats.conf"])
        if settings["server_name"] == "n1":
            del settings["jetstream"]
        return service._replace(files={"nats.conf": json.dumps(settings)})

    target = make_target("nats")
    with start_nodes(target, 4, tmp_path, adapt) as site:
        found = asyncio.run(target.survey(site))
        assert not (found.trouble or found.unsafe)
        assert [node for node, role in found.roles.items() if role == "server"] == ["n2", "n3", "n4"]
        risks = [asyncio.run(target.read_server_risks(target.access(node, site, 5.0))) for node in site.nodes]
        assert list(map(bool, risks)) == [False, True, True, True]
