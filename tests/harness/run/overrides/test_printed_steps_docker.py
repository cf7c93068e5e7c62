"""For each system, a real row finds a flaw, and its printed steps put the fix into force in a project with data, all of which remains."""

import asyncio
import contextlib
import json
import shutil
import urllib.request
from pathlib import Path

import nats
import psycopg
import pymysql
import pytest
import redis

from splitbrain.harness.core.verdicts.fix_steps import CONFIRMATION
from splitbrain.targets.mariadb.fixes import PERSISTED_SQL
from testkit.harness.copies import use_compose, write_compose
from testkit.harness.docker_clusters import docker_unavailable_reason
from testkit.harness.official_images import build_stand_in
from tests.harness.run.overrides.owned_project import OwnedProject, retry, run

pytestmark = [pytest.mark.docker, pytest.mark.slow]
PATRONI = Path(__file__).parents[4] / "examples" / "patroni"
PASSWORD = "walnut-4-lantern"
NUMBERS = list(range(1000))
FILL_TABLE = ("create table orders (id int primary key)", f"insert into orders values {', '.join(f'({each})' for each in NUMBERS)}")
READ_TABLE = "select id from orders order by id"
SENTINEL = """if [ ! -f sentinel.conf ]; then
  until address=$$(getent hosts first); do sleep 0.2; done
  printf 'sentinel monitor shop %s 6379 2\\nsentinel down-after-milliseconds shop 2000\\n' $${address%% *} > sentinel.conf
  echo 'sentinel failover-timeout shop 6000' >> sentinel.conf
fi
exec redis-server sentinel.conf --sentinel"""


@pytest.fixture
def project(tmp_path, monkeypatch):
    if why := docker_unavailable_reason():
        pytest.skip(why)
    if not Path("/dev/loop-control").exists():
        pytest.skip("no loop devices")
    monkeypatch.chdir(tmp_path)
    project = OwnedProject()
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", project.name)
    return project


def await_equal(read, expected):
    def compare():
        assert read() == expected

    retry(compare)


def ask_mysql(project, service, *statements):
    """Return the first column of the last statement's rows."""

    def connect():
        return pymysql.connect(host=project.find_address(service), user="root", password=PASSWORD, database="shop", autocommit=True)

    with retry(connect) as connection, connection.cursor() as cursor:
        for statement in statements:
            cursor.execute(statement)
        return [row[0] for row in cursor.fetchall()]


def test_mariadb_with_a_replica_and_no_volume(project, monkeypatch):
    use_compose("legacy", monkeypatch)
    files = "/usr/local/bin/docker-entrypoint.sh /etc/mysql/conf.d/docker.cnf"
    move_data = f"sed -i s,/var/lib/mysql,/srv/mysql,g {files} && install -d -o mysql -g mysql /srv/mysql"
    Path("Dockerfile").write_text(f"FROM {build_stand_in('mariadb')}\nRUN {move_data}\n")
    login = {"MARIADB_ROOT_PASSWORD": PASSWORD, "MARIADB_REPLICATION_USER": "copier", "MARIADB_REPLICATION_PASSWORD": PASSWORD}
    common = {"build": ".", "image": "standin/mariadb-without-volume"}
    flags = "--log-bin --log-basename=db --innodb_flush_log_at_trx_commit=2 --innodb_doublewrite=OFF"
    primary = common | {"command": flags, "environment": login | {"MARIADB_DATABASE": "shop"}}
    replica = common | {"command": f"{flags} --server-id=2", "environment": login | {"MARIADB_MASTER_HOST": "one"}, "depends_on": ["one"]}
    write_compose(Path(), {"one": primary, "two": replica})
    project.assess("power-cut", "-o", "ready_timeout=40")
    with project.keep_up():
        ask_mysql(project, "one", *FILL_TABLE)
        project.follow_steps()
        assert ask_mysql(project, "one", f"insert into orders values ({len(NUMBERS)})", READ_TABLE) == [*NUMBERS, len(NUMBERS)]
        await_equal(lambda: ask_mysql(project, "two", READ_TABLE), [*NUMBERS, len(NUMBERS)])
        for service in ("one", "two"):
            settings = "select concat_ws(' ', @@innodb_flush_log_at_trx_commit, @@sync_binlog, @@innodb_doublewrite + 0)"
            assert ask_mysql(project, service, settings) == ["1 1 1"]


def test_mysql_in_its_images_anonymous_volume(project, monkeypatch):
    use_compose("current", monkeypatch)
    Path("fast.cnf").write_text("[mysqld]\nsync_binlog=0\ninnodb_flush_log_at_trx_commit=2\ninnodb_doublewrite=OFF\n")
    environment = {"MYSQL_ROOT_PASSWORD": PASSWORD, "MYSQL_DATABASE": "shop"}
    volumes = ["./fast.cnf:/etc/mysql/conf.d/fast.cnf:ro"]
    write_compose(Path(), {"db": {"image": build_stand_in("mysql"), "environment": environment, "volumes": volumes, "restart": "always"}})
    project.assess("power-cut,recreate")
    with project.keep_up():
        ask_mysql(project, "db", *FILL_TABLE)
        project.follow_steps()
        assert ask_mysql(project, "db", READ_TABLE) == NUMBERS
        settings = "select concat_ws(' ', @@innodb_flush_log_at_trx_commit, @@sync_binlog, @@innodb_doublewrite)"
        assert ask_mysql(project, "db", settings) == ["1 1 ON"]
        (container,) = project.inspect()
        named = [mount for mount in container["Mounts"] if project.name in mount.get("Name", "") and mount["RW"]]
        assert [mount["Destination"] for mount in named] == ["/var/lib/mysql"]
        # This is why a setting that was persisted gets no flag.
        assert ask_mysql(project, "db", "set persist sync_binlog = 100", PERSISTED_SQL) == ["sync_binlog"]
        run("docker", "restart", container["Id"])
        assert ask_mysql(project, "db", "select @@sync_binlog") == [100]


def test_a_nats_cluster_that_stores_below_tmp(project, monkeypatch):
    use_compose("current", monkeypatch)
    names = ["bus1", "bus2", "bus3"]
    routes = ", ".join(f'"nats://{name}:6222"' for name in names)
    cluster = f"cluster {{ name: shop, port: 6222, routes: [{routes}] }}"
    Path("nats.conf").write_text(f'http_port: 8222\njetstream: enabled\nauthorization {{ token: "{PASSWORD}" }}\n{cluster}\n')
    common = {"image": build_stand_in("nats"), "volumes": ["./nats.conf:/etc/nats/nats.conf:ro"]}
    write_compose(Path(), {name: common | {"command": f"-c /etc/nats/nats.conf --name {name}"} for name in names})
    project.assess("power-cut")
    monkeypatch.setenv(CONFIRMATION, "yes")  # no stream is in memory

    def use_streams(use):
        async def connect_and_use():
            client = await nats.connect(f"nats://{project.find_address('bus1')}", token=PASSWORD, max_reconnect_attempts=1)
            async with client:
                return await use(client.jetstream(timeout=3))

        return asyncio.run(connect_and_use())

    async def publish(streams):
        for number in NUMBERS:
            await streams.publish("orders", str(number).encode())

    async def read(streams):
        return [int((await streams.get_msg("orders", number + 1)).data) for number in NUMBERS]

    with project.keep_up():
        retry(lambda: use_streams(lambda streams: streams.add_stream(name="orders", subjects=["orders"], num_replicas=3)))
        use_streams(publish)
        project.follow_steps()
        assert retry(lambda: use_streams(read)) == NUMBERS
        for name in names:
            with urllib.request.urlopen(f"http://{project.find_address(name)}:8222/jsz") as answer:
                assert json.load(answer)["config"]["sync_always"]


def test_patroni(project, monkeypatch):
    use_compose("legacy", monkeypatch)
    shutil.copytree(PATRONI, Path(), dirs_exist_ok=True, ignore=shutil.ignore_patterns("store"))
    project.assess("primary-isolation")

    def ask(*statements):
        def connect():
            address = project.find_address("haproxy")
            return psycopg.connect(host=address, user="postgres", password="example-password", autocommit=True, connect_timeout=3)

        with retry(connect) as connection:
            return [row[0] for row in [connection.execute(statement) for statement in statements][-1]]

    with project.keep_up():
        await_equal(lambda: ask("select state from pg_stat_replication"), ["streaming"] * 2)
        ask(*FILL_TABLE, READ_TABLE)
        project.follow_steps()
        await_equal(lambda: ask("select sync_state from pg_stat_replication order by 1"), ["async", "sync"])
        assert ask(READ_TABLE) == NUMBERS


def test_a_redis_with_sentinels_and_no_volume(project, monkeypatch):
    use_compose("legacy", monkeypatch)
    common = {"image": build_stand_in("redis"), "restart": "unless-stopped"}
    server = common | {"working_dir": "/var/lib/redis"}
    command = "redis-server --save 3600 1 --repl-diskless-sync-delay 0"
    services = {"first": server | {"command": command}, "second": server | {"command": f"{command} --replicaof first 6379"}}
    sentinel = common | {"command": ["sh", "-c", SENTINEL], "depends_on": list(services)}
    write_compose(Path(), services | dict.fromkeys(["watch1", "watch2", "watch3"], sentinel))
    project.assess("power-cut")

    def ask(service, *words):
        with contextlib.closing(redis.Redis(project.find_address(service), decode_responses=True, protocol=2)) as client:
            return client.execute_command(*words)

    def ask_primary(*words):
        sentinels = redis.Sentinel([(project.find_address("watch1"), 26379)], sentinel_kwargs={"protocol": 2})
        with contextlib.closing(sentinels.master_for("shop", protocol=2)) as client:
            return client.execute_command(*words)

    def read(service):
        return sorted(map(int, ask(service, "SMEMBERS", "orders")))

    with project.keep_up():
        retry(lambda: ask_primary("SADD", "orders", *NUMBERS))
        await_equal(lambda: read("second"), NUMBERS)
        project.follow_steps()
        retry(lambda: ask_primary("SADD", "orders", len(NUMBERS)))
        for service in services:
            await_equal(lambda service=service: read(service), [*NUMBERS, len(NUMBERS)])
            assert ask(service, "CONFIG GET", "appendonly", "appendfsync") == {"appendonly": "yes", "appendfsync": "always"}
