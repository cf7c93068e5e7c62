"""Compose projects with real Kafka brokers, from the unpacked release in KAFKA_HOME, and Kafka's own tools to inspect them."""

import functools
import os
import subprocess
from pathlib import Path

import pytest

from testkit.harness.copies import prepare_image, write_compose

KAFKA_HOME = os.environ.get("KAFKA_HOME", "")
needs_release = pytest.mark.skipif(not KAFKA_HOME, reason="KAFKA_HOME does not name an unpacked Kafka release (3.7 or later)")

COMBINED, SEPARATE, ZOOKEEPER = "combined", "separate", "zookeeper"
BROKERS = {1: "kafka1", 2: "kafka2", 3: "kafka3"}
CONTROLLER_ID = 9
IMAGE = "standin/kafka"
# As in Apache's image, the release's own wrapper turns the variables into settings. It formats the storage last, which fails harmlessly
# after a restart and in ZooKeeper mode.
DOCKERFILE = """
FROM debian:bookworm-slim
RUN apt-get update && apt-get install --yes --no-install-recommends default-jre-headless
COPY . /opt/kafka
RUN mkdir -p /etc/kafka/docker /mnt/shared/config && cp /opt/kafka/config/*log4j* /etc/kafka/docker
RUN (echo; echo tickTime=1000) >> /opt/kafka/config/zookeeper.properties
ENV PATH=/opt/kafka/bin:$PATH CLUSTER_ID=4L6g3nShT-eMCtK--X86sw
ENV KAFKA_HEAP_OPTS=-Xmx256m KAFKA_JVM_PERFORMANCE_OPTS="-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
CMD kafka-run-class.sh kafka.docker.KafkaDockerWrapper setup --default-configs-dir /etc/kafka/docker \\
        --mounted-configs-dir /mnt/shared/config --final-configs-dir /opt/kafka/config; \\
    exec kafka-server-start.sh /opt/kafka/config/server.properties
"""
# A failover takes about 5 s instead of 11 or 20 s.
SHORT_TIMERS = {
    "broker.session.timeout.ms": 3000,
    "broker.heartbeat.interval.ms": 500,
    "zookeeper.session.timeout.ms": 4000,
    "zookeeper.connection.timeout.ms": 60000,
    "replica.lag.time.max.ms": 5000,
}
SAFE_SETTINGS = {
    "default.replication.factor": 3,
    "min.insync.replicas": 2,
    "offsets.topic.num.partitions": 3,
    "transaction.state.log.num.partitions": 3,
}


@functools.cache
def build_image():
    """Return the tag of an image with the release."""
    prepare_image()  # also provides Debian's image
    subprocess.run(["docker", "build", "--quiet", "--tag", IMAGE, "--file", "-", KAFKA_HOME], input=DOCKERFILE, text=True, check=True)
    return IMAGE


def write_cluster(folder, layout, settings):
    """Write a Compose file with three brokers, which are safe but for these settings. Return its path."""
    shared = SHORT_TIMERS | SAFE_SETTINGS | {"log.dirs": "/var/lib/kafka/data"} | settings
    own = {"listeners": "PLAINTEXT://:9092"}
    services = {}
    if layout == ZOOKEEPER:
        if not Path(KAFKA_HOME, "bin/zookeeper-server-start.sh").exists():
            pytest.skip("the release in KAFKA_HOME has no ZooKeeper mode")
        shared["zookeeper.connect"] = "zookeeper:2181"
        services["zookeeper"] = {"image": build_image(), "command": "zookeeper-server-start.sh /opt/kafka/config/zookeeper.properties"}
    elif layout == SEPARATE:
        shared |= _describe_quorum({CONTROLLER_ID: "controller"})
        own["process.roles"] = "broker"
        controller = {"node.id": CONTROLLER_ID, "process.roles": "controller", "listeners": "CONTROLLER://:9093"}
        services["controller"] = _describe_service("controller", shared | controller)
    else:
        shared |= _describe_quorum(BROKERS)
        own = {"process.roles": "broker,controller", "listeners": "PLAINTEXT://:9092,CONTROLLER://:9093"}
    id_setting = "broker.id" if layout == ZOOKEEPER else "node.id"
    for number, name in BROKERS.items():
        services[name] = _describe_service(name, shared | own | {id_setting: number, "advertised.listeners": f"PLAINTEXT://{name}:9092"})
    return write_compose(folder, services)


def _describe_quorum(voters):
    addresses = ",".join(f"{number}@{name}:9093" for number, name in voters.items())
    return {"controller.quorum.voters": addresses, "controller.listener.names": "CONTROLLER"}


def _describe_service(name, settings):
    variables = {f"KAFKA_{setting.upper().replace('.', '_')}": str(value) for setting, value in settings.items()}
    return {"image": build_image(), "hostname": name, "environment": variables}


def run_tool(project, tool, *words, stdin=""):
    """Run one of Kafka's tools in a project's first broker, and return the lines that it prints."""
    filters = [f"--filter=label=com.docker.compose.{label}" for label in (f"project={project}", f"service={BROKERS[1]}")]
    container = subprocess.check_output(["docker", "ps", "--quiet", *filters], text=True).strip()
    command = ["docker", "exec", "--interactive", container, f"kafka-{tool}.sh", "--bootstrap-server", "localhost:9092", *words]
    return subprocess.check_output(command, input=stdin, text=True, timeout=120).strip().splitlines()


def consume_topic(project, topic):
    """Return all values of a topic with one partition and no transactions, as Kafka's Java consumer reads them."""
    [position] = run_tool(project, "get-offsets", "--topic", topic)
    count = position.rpartition(":")[2]
    values = run_tool(project, "console-consumer", "--topic", topic, "--partition", "0", "--offset", "earliest", "--max-messages", count)
    assert len(values) == int(count), "the consumer did not reach the end of the log"
    return values
