"""Detection and the preflight check of a running RabbitMQ, without a server."""

import asyncio
import contextlib
import importlib
from types import SimpleNamespace

import pytest

from splitbrain.harness.core.errors import Definite, Indefinite, UsageError
from splitbrain.harness.core.protocols.containers import Container, Instance, OfferedLogin
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.harness.core.util.install import install_hint
from splitbrain.targets.rabbitmq import RabbitMQ, connection, preflight, start, topology
from splitbrain.targets.rabbitmq.connection import classify_error
from splitbrain.targets.rabbitmq.detect import detect_rabbitmq
from tests.targets.judged_surveys import default_faults, withheld

ERLANG = ("/usr/lib/erlang/erts-13.1.5/bin/beam.smp", "-W", "w", "--", "-root", "/usr/lib/erlang")
BOOT = (*ERLANG, "-noinput", "-s", "rabbit", "boot", "-boot", "start_sasl")
COMMAND = (*ERLANG, "-noshell", "-extra", "/usr/lib/rabbitmq/bin/../escript/rabbitmq-diagnostics", "ping", "-s", "rabbit")


def container(*processes, ports=(4369, 5672, 25672), **env):
    return Container(name="broker", processes=processes, ports=ports, env=env)


def test_node_is_detected_among_other_processes():
    beside = (
        ("/bin/sh", "/usr/sbin/rabbitmq-server"),
        ("epmd", "-daemon"),
        ("erl_child_setup", "1024"),
        COMMAND,
        BOOT,
        ("inet_gethost", "4"),
    )
    found = detect_rabbitmq(container(*beside, RABBITMQ_DEFAULT_USER="shop", RABBITMQ_DEFAULT_PASS="pw", RABBITMQ_DEFAULT_VHOST="orders"))
    login = {"user": "shop", "password": "pw", "vhost": "orders"}
    assert found == Instance("RabbitMQ", ports={"client": 5672}, options=login, keeps_connections=True, logins=(OfferedLogin(login),))


@pytest.mark.parametrize(
    "argv", [COMMAND, (*ERLANG, "-s", "couch"), (*ERLANG, "-s", "ejabberd", "boot"), ("rabbit", "-s", "rabbit", "boot"), ()]
)
def test_other_erlang_programs_are_not_detected(argv):
    assert detect_rabbitmq(container(argv)) is None


@pytest.mark.parametrize(
    ("ports", "env", "found", "tls"),
    [
        ((5672, 15672), {}, {"client": 5672, "management": 15672}, False),
        ((5671, 25672), {}, {"client": 5671}, True),
        ((5671, 5673), {"RABBITMQ_NODE_PORT": "5673"}, {"client": 5673}, False),
    ],
)
def test_ports_are_detected_from_listening_ports(ports, env, found, tls):
    seen = detect_rabbitmq(container(BOOT, ports=ports, **env))
    assert seen.ports == found and seen.options.get("tls", False) is tls


def make_queue(name="orders", **more):
    return {"name": name, "type": "classic", "durable": True, "messages": 3, "messages_persistent": 3, "state": "running", **more}


MEMBERS = [
    {"name": "rabbit@a", "running": True, "partitions": [], "net_ticktime": 60},
    {"name": "rabbit@b", "running": True, "net_ticktime": 60},
]


async def run_preflight_with_mocks(monkeypatch, queues, *clusters):
    async def server(node, site, options):
        return {"version": "3.10.8"}

    async def managed(nodes, site, options, path):
        return list(clusters) if path == preflight.NODES_PATH else [queues if path == preflight.QUEUES_PATH else []] * len(clusters)

    monkeypatch.setattr(preflight, "_inspect_server", server)
    monkeypatch.setattr(preflight, "_query_management_api", managed)
    options = {"queue": "quorum", "vhost": "", "user": ""}
    return await preflight.inspect_rabbitmq(SimpleNamespace(nodes=[Node("n1", 0, label="a"), Node("n2", 1, label="b")]), options, 5.0)


@pytest.mark.parametrize(
    ("queues", "tick_s", "holds", "spared"),
    [
        ([], 60, "", set()),
        ([make_queue(), make_queue("splitbrain.r1-queue", durable=False)], 60, "1 queue with 3 messages", set()),
        ([make_queue(), make_queue("b", durable=False, messages=0)], 60, "2 queues with 3 messages", {"kill"}),
        ([make_queue(messages=1, messages_persistent=0)], 60, "1 queue with 1 message", {"kill"}),
        ([make_queue(type="stream", messages_persistent=0)], 60, "1 queue with 3 messages", set()),
        ([make_queue()], 10, "1 queue with 3 messages", {"partition", "pause"}),
    ],
)
async def test_destructive_faults_are_excluded(monkeypatch, queues, tick_s, holds, spared):
    found = await run_preflight_with_mocks(monkeypatch, queues, [{**each, "net_ticktime": tick_s} for each in MEMBERS])
    assert found.holds == holds and found.trouble == "" and found.versions == {"n1": "3.10.8", "n2": "3.10.8"}
    assert set(default_faults(found)) == {"partition", "pause", "kill"} - spared and spared <= set(withheld(found))


async def test_no_fault_is_safe_without_management_plugin(monkeypatch):
    found = await run_preflight_with_mocks(monkeypatch, [])
    assert default_faults(found) == () and "management plugin" in found.holds and {"kill", "partition"} <= set(withheld(found))


@pytest.mark.parametrize(
    ("members", "queues", "trouble"),
    [
        ([MEMBERS[0], {**MEMBERS[1], "running": False}], [], "rabbit@b is down"),
        ([{**MEMBERS[0], "partitions": ["rabbit@b"]}, MEMBERS[1]], [], "rabbit@a is still partitioned"),
        (MEMBERS, [make_queue(state="down")], "the queue orders is down"),
    ],
)
async def test_already_broken_system_is_reported(monkeypatch, members, queues, trouble):
    assert trouble in (await run_preflight_with_mocks(monkeypatch, queues, members)).trouble


async def test_mirrored_option_is_refused_for_attached_system():
    access = Access(Node("n1", 0, instance=Instance("RabbitMQ")), None, {}, 1.0)
    assert "-o queue=classic" in await RabbitMQ({"queue": "mirrored"}).ready(access)


async def test_several_clusters_are_refused(monkeypatch):
    with pytest.raises(UsageError, match="a, b belong to different clusters") as refused:
        await run_preflight_with_mocks(monkeypatch, [], MEMBERS[:1], MEMBERS[1:])
    assert "--service" in refused.value.way_out


def test_definite_errors_exist_in_library():
    errors = importlib.import_module("aiormq.exceptions")
    assert all(issubclass(getattr(errors, name), errors.AMQPError) for name in connection.DEFINITE_ERRORS)
    assert isinstance(classify_error(errors.ChannelNotFoundEntity("no queue")), Definite)
    for unclear in (errors.DeliveryError(None, None), errors.ConnectionClosed(320, "CONNECTION_FORCED"), errors.ChannelClosed(541, "")):
        assert isinstance(classify_error(unclear), Indefinite)


def test_missing_library_error_names_install_command(monkeypatch):
    def missing(name):
        raise ImportError(name)

    monkeypatch.setattr(connection.importlib, "import_module", missing)
    with pytest.raises(UsageError) as refused:
        RabbitMQ({})
    assert refused.value.way_out.endswith(install_hint("aiormq"))


def test_nodes_that_share_a_network_are_refused():
    site = SimpleNamespace(nodes=["n1"], data=str, conf=str, listen=lambda node: "127.0.0.1", address=lambda node: "127.0.0.2")
    with pytest.raises(UsageError, match="a separate network namespace") as refused:
        start.build_service("n1", site, {})
    assert "--cluster docker" in refused.value.way_out


@pytest.mark.parametrize(("answering", "explains_loss"), [("n1", False), ("n2", False), (None, True)])
async def test_a_loss_proves_nothing_unless_some_node_rules_out_a_policy(answering, explains_loss, monkeypatch):
    @contextlib.asynccontextmanager
    async def connect(access):
        if access.node.name != answering:
            raise Indefinite("no answer")
        yield None

    monkeypatch.setattr(topology, "connect", connect)
    monkeypatch.setattr(topology, "has_dropped_messages", lambda *_: asyncio.sleep(0, False))
    nodes = [SimpleNamespace(name=name, instance=Instance("RabbitMQ") if name != "web" else None) for name in ("n1", "n2", "web")]
    target, site = RabbitMQ({"queue": "quorum"}), SimpleNamespace(run_id="run", nodes=nodes)
    figures = [await target.figures(SimpleNamespace(node=node, site=site)) for node in nodes]
    assert any(each.get("explains_loss") for each in figures) is explains_loss


@pytest.mark.parametrize("flag", ["auto_delete", "exclusive"])
def test_a_queue_that_ends_with_its_consumer_is_protected(flag):
    queue = {"name": "jobs", "type": "classic", "durable": True, "messages": 1, "messages_persistent": 1}
    assert not preflight._find_destructive_faults([queue], False, 60)
    assert preflight._find_destructive_faults([{**queue, flag: True}], False, 60)


@pytest.mark.parametrize(
    ("versions", "may_discard"),
    [(["4.2.5", "4.2.5"], True), (["4.3.0", "4.2.5"], True), (["", ""], True), (["4.3.0", "4.10.1"], False), (["5.0.0-rc.1"] * 2, False)],
)
def test_a_partition_discards_a_side_only_before_version_4_3(versions, may_discard):
    members = [{"name": name, "running": True, "net_ticktime": 5} for name in ("n1", "n2")]
    survey = preflight._describe_queues(dict(zip(("n1", "n2"), versions, strict=True)), members, [], 10.0)
    assert bool(survey.endangered_by) is may_discard
