"""Runs beside an owner's queues on a real RabbitMQ: policies, federation, the firehose, limits and alarms."""

import asyncio
import contextlib
import json
from types import SimpleNamespace

import aiormq
import pytest
import requests

from splitbrain.harness.core.errors import SetupError, UsageError
from testkit.owner import beside_owner
from testkit.programs import needs_programs
from testkit.servers import find_free_port, run_rabbitmq
from testkit.url_servers import wait_until
from tests.targets.judged_surveys import withheld
from tests.targets.owners import assert_valid_run, attach, run, survey

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.slow,
    pytest.mark.timing,
    needs_programs("rabbitmq-server"),
]
ALL = dict.fromkeys(("configure", "write", "read"), ".*")
DEAD_LETTERS = {"dead-letter-exchange": "failed"}


@contextlib.contextmanager
def open_broker():
    """Orders are published to an exchange in `shop`, which `backup` federates. The user `app` has no tag, and `clerk` only management."""
    http_port = find_free_port()
    config = f"management.tcp.ip = 127.0.0.1\nmanagement.tcp.port = {http_port}\ncollect_statistics_interval = 500\n"
    with run_rabbitmq(config, "rabbitmq_management,rabbitmq_federation") as port, requests.Session() as session:
        session.trust_env, session.auth, management = False, ("guest", "guest"), f"http://127.0.0.1:{http_port}"

        def api(method, path, body=None):
            response = session.request(method, f"{management}/api/{path}", json=body, timeout=60)
            assert response.ok, response.text
            return response.text and response.json()

        def url(user="guest"):
            return f"amqp://{user}:{'guest' if user == 'guest' else 'open-sesame'}@127.0.0.1:{port}/shop"

        for vhost, exchange in (("shop", "orders"), ("shop", "failed"), ("backup", "orders")):
            api("PUT", f"vhosts/{vhost}")
            api("PUT", f"exchanges/{vhost}/{exchange}", {"type": "fanout", "durable": True})
            api("PUT", f"queues/{vhost}/{exchange}", {"durable": True})
            api("POST", f"bindings/{vhost}/e/{exchange}/q/{exchange}", {})
        for user, tags in (("app", ""), ("clerk", "management")):
            api("PUT", f"users/{user}", {"password": "open-sesame", "tags": tags})
            api("PUT", f"permissions/shop/{user}", ALL)
        api("PUT", "parameters/federation-upstream/backup/shop", {"value": {"uri": url()}})
        api("PUT", "policies/backup/copy", {"pattern": "^orders$", "apply-to": "exchanges", "definition": {"federation-upstream": "shop"}})
        wait_until(lambda: len(api("GET", "exchanges/shop/orders/bindings/source")) == 2)
        wait_until(lambda: "mem_alarm" in api("GET", "nodes")[0])  # a new node has no statistics yet
        yield SimpleNamespace(api=api, url=url, management=management)


@pytest.fixture(scope="module")
def broker():
    with open_broker() as made:
        yield made


@contextlib.contextmanager
def setting(broker, path, body):
    broker.api("PUT", path, body)
    try:
        yield
    finally:
        broker.api("DELETE", path)


def policy(broker, definition, kind="policies"):
    return setting(
        broker, f"{kind}/shop/all", {"pattern": r"^(?!orders|failed|federation)", "apply-to": "queues", "definition": definition}
    )


def inspect(broker, user="guest"):
    return survey("rabbitmq", broker.url(user), management=broker.management)


def read_queue(broker, path):
    messages = broker.api("POST", f"queues/{path}/get", {"count": 100_000, "ackmode": "ack_requeue_true", "encoding": "auto"})
    return [json.loads(message["payload"]) for message in messages]


def list_queues(broker):
    return sorted((queue["vhost"], queue["name"]) for queue in broker.api("GET", "queues?columns=vhost,name"))


def test_the_owners_queues_federation_and_publisher_work_as_before(broker, tmp_path):
    async def publish(number):
        async with await aiormq.connect(broker.url("app")) as connection:
            await (await connection.channel()).basic_publish(b"%d" % number, exchange="orders")

    def snapshot():
        return list_queues(broker), broker.api("GET", "policies"), read_queue(broker, "shop/failed")

    readers = {vhost: lambda vhost=vhost: read_queue(broker, f"{vhost}/orders") for vhost in ("shop", "backup")}
    with policy(broker, DEAD_LETTERS), beside_owner(lambda number: asyncio.run(publish(number)), readers, snapshot):
        assert_valid_run(tmp_path, "rabbitmq", broker.url(), "-o", f"management={broker.management}")


def test_a_hidden_policy_gives_neither_a_violation_nor_dead_letters(broker, tmp_path):
    before = list_queues(broker)
    with policy(broker, DEAD_LETTERS | {"max-length": 10}):
        code, output = run(tmp_path, "rabbitmq", broker.url("app"), "--workload", "set", "--nemesis", "none")
    assert code == 2 and "proves nothing" in output and "dropped some of the run's messages" in output, output
    assert read_queue(broker, "shop/failed") == [] and list_queues(broker) == before


@pytest.mark.parametrize("queue", ["quorum", "classic"])
@pytest.mark.parametrize("limit", [{}, {"message-ttl": 0}])
async def test_only_a_ttl_counts_as_dropping_and_it_does_not_hinder_the_clean_up(broker, queue, limit):
    before = list_queues(broker)
    target, site = attach("rabbitmq", broker.url("app"), queue=queue)
    access = target.access(site.nodes[0], site, 30)
    with policy(broker, DEAD_LETTERS | limit):
        for _ in range(2):
            await target.set_up(site)
        client = target.client(access)
        await client.open()
        await client.enqueue("abc123-q", 7)
        while limit and await client.dequeue("abc123-q") is not None:
            await client.enqueue("abc123-q", 7)
        await client.close()
        assert ("explains_loss" in await target.figures(access)) == bool(limit)
        await target.tidy(site, "abc123-")
    assert list_queues(broker) == before and read_queue(broker, "shop/failed") == []


@pytest.mark.parametrize(
    ("kind", "definition", "says"),
    [("policies", {"federation-upstream-set": "all"}, "would federate"), ("operator-policies", {"message-ttl": 5000}, "message-ttl=5000")],
)
def test_harmful_policies_are_refused(broker, kind, definition, says):
    with policy(broker, definition, kind):
        found = inspect(broker)
    assert says in found.unsafe and "splitbrain." in found.way_out


def test_what_the_users_tags_hide_is_named(broker):
    assert inspect(broker).hidden == ()
    assert "-o management=" in survey("rabbitmq", broker.url("app")).hidden[0]
    assert "tag monitoring" in " ".join(inspect(broker, "clerk").hidden)
    with pytest.raises(UsageError, match="rejects this user"):
        inspect(broker, "app")
    for address, says in ((f"{broker.management}/other", "no management plugin answers"), ("http://u:p@localhost", "without a login")):
        with pytest.raises(UsageError, match=says):
            survey("rabbitmq", broker.url(), management=address)


def test_limits_on_connections_and_queues_are_reported(broker):
    with setting(broker, "vhost-limits/shop/max-connections", {"value": 9}):
        wait_until(lambda: 0 < inspect(broker).free_connections <= 8)  # the federation link has one
    with setting(broker, "vhost-limits/shop/max-queues", {"value": 10}):
        assert "7 more of 10 queues" in inspect(broker).unsafe
    with setting(broker, "vhost-limits/shop/max-queues", {"value": 3}):
        assert "queue limit" in survey("rabbitmq", broker.url("app")).unsafe
    for path in ("vhost-limits/shop/max-connections", "user-limits/app/max-connections"):
        with setting(broker, path, {"value": 0}), pytest.raises(UsageError, match=r"limit .*reached|reached .*limit"):
            survey("rabbitmq", broker.url("app"))


@pytest.mark.parametrize(("lacking", "says"), [("configure", "create or read"), ("read", "create or read"), ("write", "publish to")])
def test_each_missing_permission_is_refused(broker, lacking, says):
    with setting(broker, "users/weak", {"password": "open-sesame", "tags": ""}):
        broker.api("PUT", "permissions/shop/weak", ALL | {lacking: "^$"})
        with pytest.raises(UsageError, match=f"may not {says}"):
            survey("rabbitmq", broker.url("weak"))


def test_the_firehose_is_named_and_shows_that_a_survey_publishes_nothing(broker):
    with setting(broker, "queues/shop/trace", {"durable": True}):
        broker.api("POST", "bindings/shop/e/amq.rabbitmq.trace/q/trace", {"routing_key": "#"})
        broker.api("PUT", "vhosts/shop", {"tracing": True})
        try:
            assert "firehose" in inspect(broker).reaches[0]
            assert not broker.api("POST", "queues/shop/trace/get", {"count": 1, "ackmode": "ack_requeue_true", "encoding": "auto"})
        finally:
            broker.api("PUT", "vhosts/shop", {"tracing": False})


def test_a_broker_without_statistics_keeps_its_transient_messages():
    async def publish(url):
        async with await aiormq.connect(url) as connection:
            channel = await connection.channel()
            await channel.queue_declare("orders", durable=True)
            await channel.basic_publish(b"7", routing_key="orders")

    http_port = find_free_port()
    config = f"management.tcp.ip = 127.0.0.1\nmanagement.tcp.port = {http_port}\nmanagement_agent.disable_metrics_collector = true\n"
    with run_rabbitmq(config, "rabbitmq_management") as port:
        asyncio.run(publish(f"amqp://127.0.0.1:{port}"))
        found = survey("rabbitmq", f"amqp://127.0.0.1:{port}", management=f"http://127.0.0.1:{http_port}")
    assert found.holds == "1 queue" and "kill" in withheld(found) and "no statistics" in " ".join(found.hidden)


def test_an_alarm_ends_a_run_before_its_load():
    async def set_up(url):
        target, site = attach("rabbitmq", url)
        with pytest.raises(SetupError, match="alarm, which blocks all publishers"):
            await target.set_up(site)
        await target.tidy(site, "abc123-")

    with run_rabbitmq("vm_memory_high_watermark.absolute = 1MB\n") as port:
        asyncio.run(set_up(f"amqp://127.0.0.1:{port}"))


@pytest.mark.parametrize("kind", ["classic", "quorum"])
async def test_the_default_type_is_found_without_creating_a_queue(broker, kind):
    with setting(broker, "vhosts/typed", {"default_queue_type": kind, "defaultqueuetype": kind}):  # 3.10 knows only the second
        target, site = attach("rabbitmq", broker.url().replace("/shop", "/typed"), queue="")
        await target.survey(site)
        assert target.opt["queue"] == kind
        assert broker.api("GET", "queues/typed") == []
