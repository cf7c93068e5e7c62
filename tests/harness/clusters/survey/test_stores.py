"""Which services beside a known database are stores, with imitated containers."""

import pytest

from splitbrain import Container
from splitbrain.harness.clusters.survey.detection import detect_systems
from splitbrain.harness.clusters.survey.known_tools import is_operators_tool
from splitbrain.harness.clusters.survey.stores import StoreFinder
from splitbrain.harness.core.protocols.copies import Copy

POSTGRES_DATA, ANONYMOUS = "/var/lib/postgresql/data", "0f" * 32


def make(name, program, *volumes, ports=(8000,), **facts):
    sources = facts.pop("mount_sources", {path: f"{name}{path}" for path in volumes})
    processes = (tuple(program.split()),)
    return Container(name=name, service=name, processes=processes, ports=ports, volumes=tuple(sources), mount_sources=sources, **facts)


def list_stores(*others, copy=None):
    known = make("db", "postgres", POSTGRES_DATA, ports=(5432,)), make("queue", "redis-server", ports=(6379,))
    containers = {each.name: each for each in (*known, *others)}
    finder = StoreFinder(containers, detect_systems(containers), copy)
    return [service.name for service in finder.services if not finder.explain_no_store(service)]


STORES = {
    "open log": [make("it", "ledgerd", "/ledger", open_data_files=("/ledger/000001.log",))],
    "open log without a volume": [make("it", "ledgerd", open_data_files=("/opt/journal/000001.log",))],
    "open log, and a cache": [make("it", "ledgerd", "/ledger", open_data_files=("/ledger/1.log",), calls=("queue",))],
    "no request yet": [make("it", "ledgerd", "/var/lib/ledger")],
    "closed files, and a client": [make("it", "blobd", "/blobs", data_folders=("/blobs",)), make("web", "node", calls=("it",))],
    "SQLite beside the source": [make("it", "gunicorn", "/app", database_files=("/app/db.sqlite3",), calls=("queue",))],
    "database that has yet to write": [make("it", "dragonfly")],
    "broker with a volume": [make("it", "mosquitto", "/mosquitto/data")],
    "broker whose files are hidden": [make("it", "mosquitto", hides_files=True)],
    "database with only a dashboard": [make("it", "influxd", "/var/lib/influxdb"), make("grafana", "grafana", calls=("it",))],
    "database that an application shares with monitoring": [
        make("it", "influxd", "/var/lib/influxdb"),
        make("agent", "telegraf", calls=("it",)),
        make("web", "node", calls=("it",)),
    ],
    "project named like a tool": [make("it", "ledgerd", "/data", image="grafana-demo-it:latest")],
}
NO_STORES = {
    "uploads": [make("web", "node", "/data/uploads", data_folders=("/data/uploads",))],
    "a client's data folder": [make("web", "gitea", "/data", open_data_files=("/data/queues/000001.log",), calls=("db",))],
    "a client by its settings": [make("web", "php", "/data", env={"DATABASE_URL": "postgres://u@db/shop"})],
    "a client of the pooler": [make("web", "php", "/data", calls=("pool",)), make("pool", "pgbouncer")],
    "source": [make("web", "next", "/app", "/srv/node_modules", data_folders=("/app",), open_data_files=("/app/.next/trace",))],
    "logs and certificates": [make("web", "node", "/var/log/web", "/data/certs", data_folders=("/data/certs",))],
    "scheduler": [make("beat", "celery", "/app", ports=(), database_files=("/app/celerybeat-schedule.db",), calls=("queue",))],
    "proxy": [make("front", "caddy", "/data", data_folders=("/data",))],
    "Grafana": [make("graphs", "grafana", "/var/lib/grafana", database_files=("/var/lib/grafana/grafana.db",))],
    "mail catcher": [make("mail", "dotnet", "/smtp4dev", image="rnwood/smtp4dev", database_files=("/smtp4dev/database.db",))],
    "backups": [make("copies", "mono", "/data", image="duplicati/duplicati", database_files=("/data/Duplicati-server.sqlite",))],
    "Prometheus": [make("metrics", "prometheus", "/prometheus", open_data_files=("/prometheus/wal/00000000",))],
    "by its image": [make("logs", "main", "/data", image="registry:5000/loki:3", open_data_files=("/data/wal/1",))],
    "database of monitoring": [make("metrics", "influxd", "/var/lib/influxdb"), make("agent", "telegraf", calls=("metrics",))],
    "broker that persists nothing": [make("bus", "mosquitto", mount_sources={"/mosquitto/data": ANONYMOUS})],
    "the database's own volume": [make("files", "browser", mount_sources={"/data": f"db{POSTGRES_DATA}"}, data_folders=("/data",))],
    "state that nobody asks for": [make("vpn", "gluetun", "/gluetun", data_folders=("/gluetun",))],
}


@pytest.mark.parametrize("services", STORES.values(), ids=STORES)
def test_a_store(services):
    assert list_stores(*services) == ["it"]


@pytest.mark.parametrize("services", NO_STORES.values(), ids=NO_STORES)
def test_no_store(services):
    assert list_stores(*services) == []


@pytest.mark.parametrize("file", [{"dependencies": {"web": ("db",)}}, {"disks": {"backings": {"web": {"/data": "image-volume"}}}}])
def test_the_file_of_a_copy_counts_too(file):
    web = make("web", "node", "/data")
    assert (list_stores(web), list_stores(web, copy=Copy("1", "sb-1", "file", **file))) == (["web"], [])


@pytest.mark.parametrize(("name", "image"), [("temporal", "temporalio/server"), ("ledger", "acme/ledger:nginx"), ("locky", "")])
def test_a_part_of_a_word_or_a_tag_makes_no_tool(name, image):
    assert not is_operators_tool(name, image)


@pytest.mark.parametrize(
    ("program", "stores"),
    [
        ("java -jar /opt/activemq/bin/activemq.jar start", ["it", "used"]),
        ("java org.apache.pulsar.PulsarStandaloneStarter", ["it", "used"]),
        ("java org.apache.cassandra.service.CassandraDaemon", ["used"]),
        ("fdbserver", ["used"]),
        ("java -cp /lib/org.neo4j.driver.jar com.shop.Main", ["it"]),
    ],
)
def test_a_service_with_open_data_files_is_a_store_unless_it_uses_a_database(program, stores):
    ledger = make("it", "ledgerd", "/ledger", open_data_files=("/ledger/1.log",), calls=("used",))
    assert list_stores(ledger, make("used", program)) == stores
