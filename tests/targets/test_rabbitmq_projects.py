"""Detection and the preflight check of a running RabbitMQ, without a server."""

import importlib
from types import SimpleNamespace

import pytest

from splitbrain.harness.errors import Definite, Indefinite, UsageError
from splitbrain.harness.systems.facts import Container, Instance
from splitbrain.harness.target import Access, Node
from splitbrain.targets.rabbitmq import RabbitMQ, start, survey, wire
from splitbrain.targets.rabbitmq.recognise import recognise
from splitbrain.targets.rabbitmq.wire import told

pytestmark = pytest.mark.cluster

ERLANG = ("/usr/lib/erlang/erts-13.1.5/bin/beam.smp", "-W", "w", "--", "-root", "/usr/lib/erlang")
BOOT = (*ERLANG, "-noinput", "-s", "rabbit", "boot", "-boot", "start_sasl")
COMMAND = (*ERLANG, "-noshell", "-extra", "/usr/lib/rabbitmq/bin/../escript/rabbitmq-diagnostics", "ping", "-s", "rabbit")


def container(*processes, ports=(4369, 5672, 25672), **env):
    return Container(name="broker", processes=processes, ports=ports, env=env)


def test_a_node_is_known_among_the_processes_beside_it():
    beside = (
        ("/bin/sh", "/usr/sbin/rabbitmq-server"),
        ("epmd", "-daemon"),
        ("erl_child_setup", "1024"),
        COMMAND,
        BOOT,
        ("inet_gethost", "4"),
    )
    found = recognise(container(*beside, RABBITMQ_DEFAULT_USER="shop", RABBITMQ_DEFAULT_PASS="pw", RABBITMQ_DEFAULT_VHOST="orders"))
    assert found == Instance("RabbitMQ", ports={"client": 5672}, options={"user": "shop", "password": "pw", "vhost": "orders"})


@pytest.mark.parametrize(
    "argv", [COMMAND, (*ERLANG, "-s", "couch"), (*ERLANG, "-s", "ejabberd", "boot"), ("rabbit", "-s", "rabbit", "boot"), ()]
)
def test_other_erlang_programs_are_no_rabbitmq(argv):
    assert recognise(container(argv)) is None


@pytest.mark.parametrize(
    ("ports", "env", "found", "tls"),
    [
        ((5672, 15672), {}, {"client": 5672, "management": 15672}, False),
        ((5671, 25672), {}, {"client": 5671}, True),
        ((5671, 5673), {"RABBITMQ_NODE_PORT": "5673"}, {"client": 5673}, False),
    ],
)
def test_its_ports_are_those_that_it_listens_on(ports, env, found, tls):
    seen = recognise(container(BOOT, ports=ports, **env))
    assert seen.ports == found and seen.options.get("tls", False) is tls


def queue(name="orders", **more):
    return {"name": name, "type": "classic", "durable": True, "messages": 3, "messages_persistent": 3, "state": "running", **more}


MEMBERS = [
    {"name": "rabbit@a", "running": True, "partitions": [], "net_ticktime": 60},
    {"name": "rabbit@b", "running": True, "net_ticktime": 60},
]


async def surveyed(monkeypatch, queues, *clusters):
    async def server(node, site, options):
        return {"version": "3.10.8"}

    async def managed(nodes, site, options, path):
        return list(clusters) if path == survey.NODES else [[] if path in survey.POLICIES else queues] * len(clusters)

    monkeypatch.setattr(survey, "_server", server)
    monkeypatch.setattr(survey, "_managed", managed)
    options = {"queue": "quorum", "vhost": ""}
    return await survey.survey(SimpleNamespace(nodes=[Node("n1", 0, label="a"), Node("n2", 1, label="b")]), options, 5.0)


@pytest.mark.parametrize(
    ("queues", "tick_s", "holds", "spared"),
    [
        ([], 60, "", set()),
        ([queue(), queue("splitbrain.r1-queue", durable=False)], 60, "1 queue with 3 messages", set()),
        ([queue(), queue("b", durable=False, messages=0)], 60, "2 queues with 3 messages", {"kill"}),
        ([queue(messages=1, messages_persistent=0)], 60, "1 queue with 1 message", {"kill"}),
        ([queue(type="stream", messages_persistent=0)], 60, "1 queue with 3 messages", set()),
        ([queue()], 10, "1 queue with 3 messages", {"partition", "pause"}),
    ],
)
async def test_faults_that_could_cost_others_messages_are_spared(monkeypatch, queues, tick_s, holds, spared):
    found = await surveyed(monkeypatch, queues, [{**each, "net_ticktime": tick_s} for each in MEMBERS])
    assert found.holds == holds and found.trouble == "" and found.versions == {"n1": "3.10.8", "n2": "3.10.8"}
    assert set(found.faults) == {"partition", "pause", "kill"} - spared and spared <= set(found.losing)


async def test_without_the_management_plugin_nobody_knows_what_a_fault_may_cost(monkeypatch):
    found = await surveyed(monkeypatch, [])
    assert found.faults == () and "management plugin" in found.holds and {"kill", "partition"} <= set(found.losing)


@pytest.mark.parametrize(
    ("members", "queues", "trouble"),
    [
        ([MEMBERS[0], {**MEMBERS[1], "running": False}], [], "rabbit@b is down"),
        ([{**MEMBERS[0], "partitions": ["rabbit@b"]}, MEMBERS[1]], [], "rabbit@a is cut off"),
        (MEMBERS, [queue(state="down")], "the queue orders is down"),
    ],
)
async def test_what_is_broken_already_is_said(monkeypatch, members, queues, trouble):
    assert trouble in (await surveyed(monkeypatch, queues, members)).trouble


async def test_a_project_decides_itself_which_of_its_queues_are_mirrored():
    access = Access(Node("n1", 0, instance=Instance("RabbitMQ")), None, {}, 1.0)
    assert "-o queue=classic" in await RabbitMQ({"queue": "mirrored"}).ready(access)


async def test_several_clusters_are_refused(monkeypatch):
    with pytest.raises(UsageError, match="a, b are clusters of their own") as refused:
        await surveyed(monkeypatch, [], MEMBERS[:1], MEMBERS[1:])
    assert "--service" in refused.value.way_out


def test_each_error_of_the_table_is_one_that_the_library_has():
    errors = importlib.import_module("aiormq.exceptions")
    assert all(issubclass(getattr(errors, name), errors.AMQPError) for name in wire.REFUSED)
    assert isinstance(told(errors.ChannelNotFoundEntity("no queue")), Definite)
    for unclear in (errors.DeliveryError(None, None), errors.ConnectionClosed(320, "CONNECTION_FORCED"), errors.ChannelClosed(541, "")):
        assert isinstance(told(unclear), Indefinite)


def test_without_its_library_the_command_that_installs_it_is_named(monkeypatch):
    def missing(name):
        raise ImportError(name)

    monkeypatch.setattr(wire.importlib, "import_module", missing)
    with pytest.raises(UsageError) as refused:
        RabbitMQ({})
    assert refused.value.way_out.endswith("pip install aiormq")


def test_nodes_that_share_a_network_are_refused():
    site = SimpleNamespace(nodes=["n1"], data=str, conf=str, listen=lambda node: "127.0.0.1", address=lambda node: "127.0.0.2")
    with pytest.raises(UsageError, match="a network of their own") as refused:
        start.service("n1", site, {})
    assert "--cluster docker" in refused.value.way_out
