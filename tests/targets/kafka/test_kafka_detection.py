"""Kafka is detected with a usable listener and login, however its image has configured it."""

import subprocess
import sys

import pytest

from splitbrain.harness.clusters.attached.facts import add_named_files, describe_settings
from splitbrain.harness.clusters.survey.detection import detect_instances, detect_systems, instance_for_node
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.secrets.secret_search import find_secrets
from splitbrain.targets.kafka import Kafka
from splitbrain.targets.kafka.detect import OBSTACLE

SERVER = ("java", "-Djava.security.auth.login.config=/jaas.conf", "-cp", "/libs/kafka_2.13-3.9.0.jar", "kafka.Kafka", "server.properties")
ZOOKEEPER = ("java", "org.apache.zookeeper.server.quorum.QuorumPeerMain", "zoo.cfg")
KRAFT = "process.roles=broker,controller\nnode.id=7\ncontroller.listener.names=C\n"
SASL = "listeners=S://:9095\nlistener.security.protocol.map=S:SASL_PLAINTEXT\n"
ACCOUNTS = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_app="app;//secret" user_admin="admin-secret";'
PLAIN = f"{SASL}sasl.enabled.mechanisms=PLAIN\n"
INLINE = f"{PLAIN}listener.name.s.plain.sasl.jaas.config=\\\n  {ACCOUNTS}\n"
SCRAM = f"{SASL}sasl.enabled.mechanisms=SCRAM-SHA-512\n"


def make_container(properties="", jaas="", argv=SERVER, name="kafka", **env):
    container = Container(name=name, processes=(argv,), env=env, ports=(1,), host_names=(name,), networks={"default": f"ip-of-{name}"})
    files = {"/kafka/server.properties": properties, "/jaas.conf": jaas}
    return add_named_files(container, lambda path, limit: files.get(path), "/kafka")


@pytest.mark.parametrize(
    ("properties", "port"),
    [
        ("#listeners=PLAINTEXT://:1", 9092),
        ("listeners=C://:9093,HOST://:9092,PLAINTEXT://:19092", 19092),
        ("listeners = a://[::]:1, \\\n  b://kafka:2\ninter.broker.listener.name: B", 2),
        ("listeners=PLAINTEXT://localhost:1,OUT://0.0.0.0:2", 2),
        ("listeners=SSL://:1,C://:2,OUT://:3\ninter.broker.listener.name=SSL", 3),
        (f"{INLINE}listeners=S://:9095,OUT://:2\ninter.broker.listener.name=S", 2),
        (f"{INLINE}listeners=S://:9095,PLAINTEXT://:2\nauthorizer.class.name=A\nsuper.users=User:admin", 9095),
        (f"{SCRAM}listeners=S://:9095,PLAINTEXT://:2\nauthorizer.class.name=A", 9095),
        (f"{SCRAM}listeners=S://:9095,PLAINTEXT://:2\nauthorizer.class.name=A\nsuper.users=User:ANONYMOUS", 2),
    ],
)
def test_the_servers_file_decides_the_listener(properties, port):
    broker = Kafka.recognise(make_container(KRAFT + properties, KAFKA_LISTENERS="PLAINTEXT://:5"))
    assert (broker.ports, broker.member_id, broker.version) == ({"client": port}, "7", "3.9.0")
    assert OBSTACLE not in broker.settings


@pytest.mark.parametrize(
    ("argv", "env"),
    [
        (("bash", "/etc/kafka/docker/run"), {"KAFKA_LISTENERS": "PLAINTEXT://:5"}),
        (("bash", "/etc/confluent/docker/run"), {"COMPONENT": "kafka", "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://localhost:5"}),
        (("bash", "entrypoint.sh", "/opt/bitnami/scripts/kafka/run.sh"), {"KAFKA_CFG_LISTENERS": "PLAINTEXT://:5"}),
        (("/opt/kafka/kafka.Kafka", "start", "--config", "/unread"), {"KAFKA_LISTENERS": "PLAINTEXT://:5"}),
        ((*SERVER, "--override", "listeners=PLAINTEXT://:5"), {"KAFKA_LISTENERS": "PLAINTEXT://:6"}),
    ],
)
def test_variables_and_arguments_stand_in_for_the_file(argv, env):
    assert Kafka.recognise(make_container(argv=argv, **env)).ports == {"client": 5}


@pytest.mark.parametrize(
    "argv", [("bash", "/etc/confluent/docker/run"), ("pgrep", "kafka.Kafka", "-f"), ("java", "kafka.admin.TopicCommand")]
)
def test_tools_are_no_brokers(argv):
    assert Kafka.recognise(make_container(argv=argv, COMPONENT="kafka-connect", KAFKA_BROKER_ID="ignored")) is None


@pytest.mark.parametrize(
    ("container", "login"),
    [
        (make_container(INLINE), ("PLAIN", "app", "app;//secret")),
        (make_container(f"{INLINE}super.users=User:x;User:admin"), ("PLAIN", "admin", "admin-secret")),
        (make_container(PLAIN, f"KafkaServer {{ {ACCOUNTS} }};\n// KafkaServer {{ }};"), ("PLAIN", "app", "app;//secret")),
        (make_container(SCRAM, 'KafkaServer { ScramLoginModule required username="b" password="b-9x"; };'), ("SCRAM-SHA-512", "b", "b-9x")),
        (make_container(SCRAM, KAFKA_CLIENT_USERS="a,b", KAFKA_CLIENT_PASSWORDS="a-9x,b-9x"), ("SCRAM-SHA-512", "a", "a-9x")),
    ],
)
def test_a_login_is_found_and_kept_secret(container, login):
    broker = Kafka.recognise(container)
    assert (broker.options["mechanism"], broker.options["user"], broker.options["password"]) == login
    assert login[2] in find_secrets(describe_settings(container))
    assert login[2] not in repr(instance_for_node(broker, container))


def test_the_login_for_zookeeper_is_not_sent_to_a_broker():
    jaas = 'Client { PlainLoginModule required username="zk" password="zk-secret"; };'
    assert "user" not in Kafka.recognise(make_container(PLAIN, jaas)).options


@pytest.mark.parametrize(
    ("properties", "missing"), [("listeners=SASL_SSL://:1", "TLS"), (SASL, "GSSAPI"), ("listeners=A://[::1]:1", "::1")]
)
def test_an_unusable_listener_is_explained(properties, missing):
    assert missing in Kafka.recognise(make_container(properties)).settings[OBSTACLE]


def test_a_separate_controller_is_a_node_without_clients():
    controller = make_container(f"{KRAFT}process.roles=controller\nlisteners=C://:9093")
    (system,) = detect_systems({"n1": controller, "n2": make_container("process.roles=broker")})
    assert [instance.serves for instance in system.instances.values()] == [False, True]


@pytest.mark.parametrize(
    ("properties", "systems"),
    [
        ("zookeeper.connect=a:2181,b:2181", {"kafka": {"kafka", "a", "b"}}),
        ("zookeeper.connect=a:2181/kafka", {"kafka": {"kafka", "a"}, "zookeeper": {"b"}}),
        (KRAFT, {"kafka": {"kafka"}, "zookeeper": {"a", "b"}}),
    ],
)
def test_only_the_zookeeper_that_it_uses_is_part_of_kafka(properties, systems):
    containers = {"kafka": make_container(properties)} | {name: make_container(argv=ZOOKEEPER, name=name) for name in "ab"}
    assert {system.target: set(system.instances) for system in detect_systems(containers)} == systems
    assert set(detect_instances(Kafka, containers)) == systems["kafka"]


@pytest.mark.costly
def test_detection_does_not_load_the_client_library():
    subprocess.run([sys.executable, "-P", "-c", "import sys, splitbrain.targets.kafka; assert 'kafka' not in sys.modules"], check=True)
