"""What the preflight checks of RabbitMQ, etcd, Consul, NATS and OpenSearch conclude from imitated answers."""

import asyncio
import json
from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.url.session import confirm_writes
from splitbrain.harness.core.errors import Definite, UsageError
from splitbrain.harness.core.protocols.containers import Instance, Survey
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.targets.consul import preflight as consul
from splitbrain.targets.etcd import Etcd, attached
from splitbrain.targets.etcd.coordination import CoordinatingClient
from splitbrain.targets.nats import reach as nats
from splitbrain.targets.opensearch import limits as opensearch
from splitbrain.targets.rabbitmq import limits, preflight
from tests.targets.judged_surveys import default_faults, withheld
from tests.targets.owners import attach
from tests.targets.tls_servers import make_site, make_target

MIB = 1 << 20
MEMBER = {"name": "rabbit@a", "running": True, "net_ticktime": 60, "mem_alarm": False}
CAP = {"max-length-bytes": 500}


def make_policy(definition, priority=0, kind="queues"):
    return {"name": "cap", "vhost": "/", "apply-to": kind, "pattern": ".*", "priority": priority, "definition": definition}


def apply_limits(queue="quorum", **lists):
    state = limits.BrokerState(**dict.fromkeys(limits.BrokerState._fields, ()) | lists)
    return limits.add_limits(Survey(), state, {"vhost": "", "user": "", "queue": queue}, "")


@pytest.mark.parametrize("key", ["federation-upstream", "federation-upstream-set", "federation-upstream-pattern"])
@pytest.mark.parametrize(("queue", "kind"), [("quorum", "all"), ("classic", "classic_queues"), ("classic", "quorum_queues")])
def test_rabbitmq_refuses_any_federation_of_any_of_its_queues(key, queue, kind):
    assert "would federate" in apply_limits(queue, policies=[make_policy({key: "far"}, kind=kind)]).unsafe
    assert not apply_limits(queue, policies=[make_policy({key: "far"}, kind="exchanges")]).unsafe


@pytest.mark.parametrize(
    ("queue", "definition", "is_passed_over"),
    [
        ("classic", {"delivery-limit": 5}, True),
        ("classic", {"ha-mode": "all"}, False),
        ("quorum", {"max-age": "7D"}, True),
        ("quorum", {"a-later-key": 1}, True),
        ("quorum", {"delivery-limit": 50}, False),
        ("stream", {"dead-letter-exchange": "failed"}, True),
        ("stream", {"max-age": "7D"}, False),
    ],
)
def test_rabbitmq_passes_over_a_policy_with_a_key_of_another_queue_type(queue, definition, is_passed_over):
    assert bool(apply_limits(queue, policies=[make_policy(definition, priority=5), make_policy(CAP)]).unsafe) == is_passed_over


@pytest.mark.parametrize(
    ("queue", "overflow", "operators", "drops"),
    [
        ("quorum", "reject-publish", {}, False),
        ("classic", "reject-publish-dlx", {}, False),
        ("quorum", "reject-publish-dlx", {}, True),
        ("stream", "reject-publish", {}, True),
        ("classic", "reject-publish", {"overflow": "drop-head"}, True),
    ],
)
def test_rabbitmq_drops_unless_the_queue_really_rejects(queue, overflow, operators, drops):
    found = apply_limits(queue, policies=[make_policy(CAP | {"overflow": overflow})], operator_policies=[make_policy(operators)])
    assert bool(found.unsafe) == drops


def test_rabbitmq_streams_expire_by_age_and_promise_no_unknown_verdict():
    assert "max-age=30s" in apply_limits("stream", policies=[make_policy({"max-age": "30s"})]).unsafe
    (warning,) = apply_limits("stream", policies=[make_policy({"max-age": "1M"})]).warnings
    assert "max-age=1M" in warning and "UNKNOWN" not in warning
    assert "UNKNOWN" not in apply_limits("stream", policies=None).hidden[0]


@pytest.mark.parametrize(
    ("lists", "may_drop"),
    [({}, False), ({"policies": [make_policy({"expires": 10**8})]}, True), ({"policies": None}, True), ({"operator_policies": None}, True)],
)
def test_rabbitmq_looks_for_dropped_messages_unless_that_is_ruled_out(lists, may_drop):
    assert limits.may_drop_messages(apply_limits(**lists)) == may_drop


def test_rabbitmq_counts_connections_and_channels_against_the_right_limit():
    connections = [{"user": "guest", "vhost": "/", "channels": 7}, {"user": "app", "vhost": "other", "channels": 2}]
    user_limits = [{"user": "guest", "value": {"max-channels": 10}}, {"user": "app", "value": {"max-connections": 1}}]
    assert apply_limits(user_limits=user_limits, connections=connections).free_connections == 3
    assert apply_limits(nodes=[MEMBER | {"sockets_total": 0, "sockets_used": 0}]).free_connections is None  # RabbitMQ 4


def imitate_rabbitmq(monkeypatch, answers):
    async def query(nodes, site, options, path):
        return [answers.get(path, [])] if answers else []

    monkeypatch.setattr(preflight, "_query_management_api", query)
    monkeypatch.setattr(preflight, "_inspect_server", lambda *arguments: asyncio.sleep(0, {"version": "4.2.5"}))


async def test_rabbitmq_without_statistics_is_not_taken_for_empty_and_unalarmed(monkeypatch):
    queue = {"name": "orders", "vhost": "/", "type": "classic", "durable": True}
    imitate_rabbitmq(monkeypatch, {preflight.NODES_PATH: [{"name": "rabbit@a", "running": True}], preflight.QUEUES_PATH: [queue]})
    found = await make_target("rabbitmq").survey(make_site(1))
    assert found.holds == "1 queue" and "kill" not in default_faults(found) and "may not be persistent" in withheld(found)["kill"]
    assert "alarms" in found.hidden[0] and "statistics" in found.hidden[0]


async def test_rabbitmq_names_unknown_policies_before_consent_is_asked(monkeypatch, capsys):
    imitate_rabbitmq(monkeypatch, {})
    target, site = attach("rabbitmq", "amqp://broker.invalid")
    found, before = await target.survey(site), []
    monkeypatch.setattr("splitbrain.harness.clusters.url.session.is_agreed", lambda question: before.append(capsys.readouterr().err))
    with pytest.raises(UsageError, match="not confirmed"):
        confirm_writes(target, "abc123", False, survey=found)
    assert "not checked: policies" in before[0] and "may federate" in before[0]


@pytest.fixture
def etcd(monkeypatch):
    """An imitated member with a quota of 1 GiB, which records its requests."""
    member = SimpleNamespace(size=MIB, metrics=b"etcd_server_quota_backend_bytes 1.073741824e+09\n", requests=[])

    async def exchange(self, path, body):
        member.requests.append((path, body))
        status = {"header": {"cluster_id": "1", "member_id": "7"}, "leader": "7", "version": "3.5.9", "dbSize": member.size, "token": "t"}
        return 200, member.metrics if path == "/metrics" else json.dumps(status).encode()

    monkeypatch.setattr("splitbrain.targets.http_json.JsonConnection.exchange", exchange)
    monkeypatch.setattr("splitbrain.targets.http_json.JsonConnection.open", lambda self: asyncio.sleep(0))
    return member


async def test_etcds_permission_check_has_no_put_which_could_raise_the_alarm_of_an_unknown_quota(etcd):
    etcd.metrics = b""
    found = await attached.inspect_etcd(make_site(1), make_target("etcd", user="root").opt)
    (probe,) = [body for path, body in etcd.requests if path == "/v3/kv/txn"]
    assert "quota and watchers are unknown" in found.hidden[0] and "requestPut" not in repr(probe) and "failure" not in probe
    assert [(each["target"], each["result"], each["version"]) for each in probe["compare"]] == [("VERSION", "LESS", 0)]


@pytest.mark.parametrize("is_subclass", [False, True])
async def test_etcds_quota_stops_every_kind_of_write_but_no_read_or_deletion(etcd, is_subclass):
    class OwnClient(CoordinatingClient):
        pass

    class OwnEtcd(Etcd):
        def client_class(self):
            return OwnClient

    etcd.size = 1020 * MIB
    target = (OwnEtcd if is_subclass else Etcd)(make_target("etcd").opt)
    client = target.client(Access(Node("n1", 0, instance=Instance("etcd")), make_site(1), target.opt, 1.0))
    assert isinstance(client, OwnClient) == is_subclass
    for write in (lambda: client.cas("k", 1, 2), lambda: client.write("k", 1)):
        with pytest.raises(Definite, match="close to its quota"):
            await write()
    assert await client.read("k") is None and await client.remove_prefix("k") == 0


@pytest.mark.parametrize(("status", "text", "writes"), [(401, "ACL support disabled", 0), (404, "", 1)])
def test_consuls_permission_check_falls_back_only_on_a_write_that_must_fail(status, text, writes):
    puts = []
    session = SimpleNamespace(post=lambda *arguments, **options: SimpleNamespace(status_code=status, text=text))
    agent = SimpleNamespace(
        http=SimpleNamespace(session=session, uri=str, verify=True, cert=None),
        kv=SimpleNamespace(put=lambda key, value, cas=0: puts.append(cas)),
    )
    assert consul._check_permissions(agent, "splitbrain/check/", "n1")
    assert len(puts) == writes and all(cas > 1 << 60 for cas in puts)


async def test_nats_says_so_if_a_server_lists_only_some_connections():
    async def ask_all(subject, payload):
        page = {"total": 2000, "num_connections": 1024} if subject == nats.CONNECTIONS_SUBJECT else {}
        return [SimpleNamespace(data=b"a wildcard subscriber's answer"), SimpleNamespace(data=json.dumps({"server": {}, "data": page}))]

    found = await nats.add_reach(Survey(), SimpleNamespace(ask_all=ask_all), [])
    assert "too many connections" in found.hidden[-1] and not found.unsafe


@pytest.mark.parametrize(("free_mib", "is_refused"), [(700, True), (1500, False)])
def test_opensearch_keeps_its_distance_from_the_flood_stage(free_mib, is_refused):
    marks = {"low": "90%", "high": "0.94", "flood_stage": "500mb"}
    settings = {f"{opensearch.ALLOCATION}.disk.watermark.{name}": value for name, value in marks.items()}
    disk = {"node": "n1", "disk.avail": str(free_mib * MIB), "disk.total": str(10_000 * MIB)}
    assert ("flood-stage" in opensearch._find_disk_problem([disk], settings, 1)) == is_refused
