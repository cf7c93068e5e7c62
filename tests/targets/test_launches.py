"""What the targets add to the launch of a container that runs their server."""

import pytest

from splitbrain.targets.postgres.server_programs import UNREADABLE
from tests.harness.clusters.docker.made_up_launches import record_launches

PROPERTIES = "/opt/kafka/config/server.properties"
KAFKA = {"program": "kafka", "config_path": PROPERTIES}
PATRONI = {"program": "patroni", "config_path": "/srv/p.yml"}


@pytest.mark.parametrize(
    ("process", "files", "expected"),
    [
        ("sleep 5", {}, {}),
        ("valkey-server *:7000 [cluster]", {}, {"server": "valkey-server", "port": 7000}),
        ("/bin/redis-server /etc/redis.conf", {}, {"server": "redis-server"}),
        ("redis-server *:26379 [sentinel]", {}, {}),
        ("nats-server -js", {}, {"server": "nats-server"}),
        ("/nats-server -c a.conf", {}, {"server": "nats-server", "program": "nats", "config_path": "/srv/a.conf"}),
        (f"java kafka.Kafka {PROPERTIES}", {"/opt/kafka/bin/kafka-configs.sh": ""}, KAFKA),
        (f"/opt/kafka/kafka.Kafka start --config {PROPERTIES}", {}, KAFKA | {"has_tools": False}),
        (
            "java kafka.Kafka /k.properties",
            {"/bitnami/kafka/config/server.properties": "a=b"},
            {"program": "kafka", "config_path": "/k.properties", "config_obstacle": "is copied from a mounted file"},
        ),
        ("python3 /bin/patroni p.yml", {"/srv/p.yml": "scope: a  # ours"}, PATRONI | {"config_text": "scope: a\n"}),
        ("python3 /bin/patroni p.yml", {"/srv/p.yml": "password: juniper-7"}, PATRONI | {"config_obstacle": "has a password"}),
        ("python3 /bin/patroni p.yml", {}, PATRONI | {"config_obstacle": UNREADABLE}),
    ],
)
def test_a_launch_has_what_the_writer_of_its_fixes_needs(monkeypatch, process, files, expected):
    recorded = record_launches(monkeypatch, ["db"], ["tini", process], {"/bin/sh": "", **files})
    assert recorded["nodes"]["db"] == {"service": "db", "image": "db", "mounts": {"/dev": True}, **expected}


def test_a_file_that_the_container_has_written_is_not_copied(monkeypatch):
    recorded = record_launches(monkeypatch, ["db"], ["python3 /bin/patroni p.yml"], {"/srv/p.yml": "scope: a"}, "2027-01-03T00:00:00Z")
    assert "config_text" not in recorded["nodes"]["db"] and recorded["nodes"]["db"]["config_obstacle"]
