"""Limits, quotas and permissions of attached systems: a run reports them before its first write, and harms no existing data."""

import asyncio
import contextlib
import json
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from splitbrain.harness.core.errors import Definite, Indefinite, UsageError
from splitbrain.harness.core.protocols.containers import Container, Survey
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.etcd import attached
from splitbrain.targets.nats.logs import Logs
from splitbrain.targets.nats.preflight import list_version_warnings
from splitbrain.targets.nats.queues import Queues
from splitbrain.targets.rabbitmq import preflight as rabbitmq_survey
from splitbrain.targets.redis import Redis
from splitbrain.targets.redis.topology import ask, parse_info
from testkit.programs import require_program
from tests.targets.tls_servers import NODE, get_refusal, make_site, make_target, real_server, write_and_read

MIB = 1 << 20


@contextlib.asynccontextmanager
async def redis_server(folder):
    """Start a Redis server. Yield its site, and a function that sends a command as the default user."""
    common = [require_program("redis-server"), "--bind", "127.0.0.1", "--dir", str(folder), "--save", ""]
    async with real_server(lambda port: [*common, "--port", str(port)]) as site:
        yield site, lambda *words: ask(Access(NODE, site, {}, 10.0), *words)


async def fill_cache(command, free):
    """Write the owner's keys, then set a memory limit that leaves `free` bytes."""
    await command("EVAL", "for n = 1, 4000 do redis.call('SET', 'cart:' .. n, string.rep('x', 500)) end", 0)
    used = int(parse_info(await command("INFO", "memory"))["used_memory"])
    await command("CONFIG", "SET", "maxmemory", used + free, "maxmemory-policy", "allkeys-lfu")


async def write_until_refused(target, site, count):
    client = target.client(Access(NODE, site, target.opt, 10.0))
    try:
        for number in range(count):
            await client.write(f"r1-{number}", "y" * 1000)
    finally:
        await client.close()


@pytest.mark.slow
@pytest.mark.cluster
async def test_full_cache_is_refused_unless_eviction_is_accepted(tmp_path):
    async with redis_server(tmp_path) as (site, command):
        await fill_cache(command, 300_000)
        found = await make_target("redis").survey(site)
        assert "allkeys-lfu: a run's writes would evict existing keys" in found.unsafe and "-o evict=true" in found.way_out
        with pytest.raises(UsageError, match="would evict"):
            await make_target("redis").preflight(site)
        target = make_target("redis", evict=True)
        assert "evict existing keys" in (await target.preflight(site))[0]
        assert await target.figures(Access(NODE, site, target.opt, 10.0)) == {}
        await write_until_refused(target, site, 600)
        assert "during the run (maxmemory-policy allkeys-lfu)" in (await target.figures(Access(NODE, site, target.opt, 10.0)))["warning"]


@pytest.mark.cluster
async def test_writes_stop_before_cache_evicts(tmp_path):
    async with redis_server(tmp_path) as (site, command):
        await fill_cache(command, 2 * MIB)
        with pytest.raises(Definite, match="would evict"):
            await write_until_refused(make_target("redis"), site, 3000)
        assert parse_info(await command("INFO", "stats"))["evicted_keys"] == "0" and await command("EXISTS", "splitbrain:r1-100")


@pytest.mark.slow
@pytest.mark.cluster
async def test_missing_acl_permission_is_reported_with_working_hint(tmp_path):
    async with redis_server(tmp_path) as (site, command):
        await command("ACL", "SETUSER", "shop", "on", ">pw", "~*", "+@all", "-@dangerous")
        assert "-o user=NAME" in (await get_refusal("redis", site, user="shop", password="wrong")).way_out
        error = await get_refusal("redis", site, user="shop", password="pw")
        assert "user shop may not run INFO" in error.seen and "-o user=NAME" in error.way_out
        await command(*error.way_out.partition("redis-cli: ")[2].split())
        await write_and_read("redis", site, user="shop", password="pw")
        await command("ACL", "SETUSER", "shop", "-unlink")
        with pytest.raises(UsageError, match="refuses UNLINK"):
            await make_target("redis", user="shop", password="pw").preflight(site)


@pytest.mark.cluster
async def test_a_transfer_that_fails_between_its_writes_is_indeterminate(tmp_path):
    async with redis_server(tmp_path) as (site, command):
        await command("ACL", "SETUSER", "default", "-incrby")
        target = make_target("redis")
        client = target.client(Access(NODE, site, target.opt, 10.0))
        with pytest.raises(Indefinite):
            await client.transfer("a", "b", 3)
        await client.close()
        assert await command("GET", "splitbrain:a") == "-3"


@pytest.mark.parametrize(
    ("command", "env", "user"),
    [
        ((), {"VALKEY_USERNAME": "shop", "VALKEY_PASSWORD": "pw"}, "shop"),
        ((), {"REDIS_USERNAME": "shop", "REDIS_PASSWORD": "pw"}, "shop"),
        ((), {"REDIS_USER": "redis", "REDIS_PASSWORD": "pw"}, None),
        (("--requirepass", "pw"), {"REDIS_USERNAME": "shop"}, None),
    ],
)
def test_the_acl_user_is_taken_from_the_container(command, env, user):
    container = Container(name="db", command=command, processes=(("redis-server", "*:6379"),), env=env)
    assert Redis.recognise(container).options.get("user") == user


@pytest.mark.slow
@pytest.mark.cluster
async def test_nats_account_limits_are_reported(tmp_path):
    limits = {"roomy": {"max_file": 64 * MIB}, "strict": {"max_file": 64 * MIB, "max_bytes_required": True}, "none": "disabled"}
    accounts = {name: {"jetstream": each, "users": [{"user": name, "password": "pw"}]} for name, each in limits.items()}
    (tmp_path / "nats.conf").write_text(json.dumps({"jetstream": {"store_dir": str(tmp_path)}, "accounts": accounts}))
    common = [str(Path(sys.executable).with_name("nats-server")), "-c", str(tmp_path / "nats.conf"), "-a", "127.0.0.1"]
    async with real_server(lambda port: [*common, "-p", str(port)]) as site:
        assert "64.0 of 64.0 MiB left" in (await make_target("nats", user="roomy", password="pw").survey(site)).risk
        with pytest.raises(UsageError, match="requires max_bytes"):
            await make_target("nats", user="strict", password="pw").preflight(site)
        assert "-o user=NAME" in (await get_refusal("nats", site, user="none", password="pw")).way_out


@pytest.mark.parametrize(
    ("versions", "warned"),
    [(["2.9.10"] * 3, True), (["2.10.0", "2.9.20"], True), (["2.9.10"], False), (["2.9.21"] * 3, False), (["2.15.1-RC.1"] * 3, False)],
)
def test_a_nats_cluster_without_atomic_compare_and_set_gets_a_warning(versions, warned):
    assert ("issues/4320" in "".join(list_version_warnings(versions))) == warned


async def test_a_nats_poll_that_fails_after_it_consumed_messages_is_indeterminate(monkeypatch):
    client = Logs(Access(NODE, make_site(1), make_target("nats").opt, 1.0, {}))
    message = SimpleNamespace(reply="ack", data=b"1", metadata=SimpleNamespace(sequence=SimpleNamespace(stream=1)))

    async def consumer(kind, topic, group):
        if topic == "b":
            raise Definite("no leader")

    monkeypatch.setattr(client, "ensure_consumer", consumer)
    monkeypatch.setattr(client, "pull_message", lambda *arguments: asyncio.sleep(0, message))
    monkeypatch.setattr(client.connection, "ask", lambda subject: asyncio.sleep(0))
    for topics, outcome in ((["b"], Definite), (["a", "b"], Indefinite)):
        await client.subscribe(topics, {"group": "g"})
        with pytest.raises(outcome):
            await client.poll()


async def test_nats_queue_is_not_empty_if_value_arrives_behind_marker(monkeypatch):
    client = Queues(Access(NODE, make_site(1), make_target("nats").opt, 60.0, {}))
    stored = [(5, b'{"mark": true}'), (6, b"46")]
    messages = [SimpleNamespace(reply="ack", data=data, metadata=SimpleNamespace(sequence=SimpleNamespace(stream=n))) for n, data in stored]
    coming = iter([None, *messages])  # nothing at first: another client holds the head of the queue
    monkeypatch.setattr(client, "_fetch", lambda *arguments: asyncio.sleep(0, next(coming)))
    monkeypatch.setattr(client, "_enqueue_marker", lambda name: asyncio.sleep(0, 5))
    monkeypatch.setattr(client, "read_last_message", lambda *arguments: asyncio.sleep(0, (46, 6)))
    monkeypatch.setattr(client.connection, "ask", lambda subject: asyncio.sleep(0))
    assert await client.dequeue("q") == 46


@pytest.mark.parametrize(
    ("size", "errors", "field", "says"),
    [
        (1, [], "warnings", ""),
        (900, [], "warnings", "124.0 of 1024.0 MiB left"),
        (1020, [], "unsafe", "refuses all writes"),
        (1024, ["memberID:7 alarm:NOSPACE "], "trouble", "alarm:NOSPACE"),
    ],
)
async def test_etcd_quota_and_alarms_are_reported(size, errors, field, says, monkeypatch):
    status = {"header": {"cluster_id": "1", "member_id": "7"}, "leader": "7", "version": "3.5.9", "dbSize": size * MIB, "errors": errors}
    status["token"], paths = "for the login", []

    async def exchange(self, path, body):
        paths.append(path)
        return 200, b"etcd_server_quota_backend_bytes 1.073741824e+09\n" if path == "/metrics" else json.dumps(status).encode()

    monkeypatch.setattr("splitbrain.targets.http_json.JsonConnection.exchange", exchange)
    monkeypatch.setattr("splitbrain.targets.http_json.JsonConnection.open", lambda self: asyncio.sleep(0))
    found = await attached.inspect_etcd(make_site(1), make_target("etcd", user="root").opt)
    assert says in "".join(getattr(found, field)) and bool(says) == bool(found.warnings or found.unsafe or found.trouble)
    assert ("/v3/kv/txn" in paths) == (field == "warnings")  # near the quota even the permission check could raise the alarm


def policy(definition, pattern=".*", priority=0, vhost="/"):
    return {"name": "cap", "vhost": vhost, "apply-to": "queues", "pattern": pattern, "priority": priority, "definition": definition}


@pytest.mark.parametrize(
    ("member", "policies", "field", "says"),
    [
        ({"disk_free_alarm": True}, [], "trouble", "disk alarm"),
        ({"mem_used": 390 * MIB, "mem_limit": 400 * MIB}, [], "warnings", "10 MiB from its memory alarm"),
        ({}, [policy({"max-length": 500})], "unsafe", "max-length=500"),
        ({}, [policy({"message-ttl": 86_400_000})], "warnings", "message-ttl"),
        ({}, [policy({"max-length": 500, "overflow": "reject-publish"})], "unsafe", ""),
        ({}, [policy({"max-length": 500}, "^orders"), policy({"max-length": 500}, vhost="other")], "unsafe", ""),
        ({}, [policy({"max-length": 500}), policy({"queue-leader-locator": "balanced"}, priority=5)], "unsafe", ""),
        ({}, [policy({"max-length": 500}), policy({"ha-mode": "all"}, priority=5)], "unsafe", "max-length"),  # no key of quorum queues
        ({}, [policy({"queue-leader-locator": "balanced"}), policy({"max-length": 500})], "unsafe", "max-length"),  # equal priorities
        ({}, [policy({"max-length": 500}, r"^\p{L}+\.")], "unsafe", "max-length"),
        ({}, [policy({"delivery-limit": -1})], "unsafe", ""),
        ({}, [policy({"federation-upstream-set": "all"}, r"^(?!amq\.)")], "unsafe", "would federate"),
    ],
)
async def test_rabbitmq_alarms_and_dropping_policies_are_reported(member, policies, field, says, monkeypatch):
    async def managed(nodes, site, options, path):
        members = [{"name": "rabbit@a", "running": True, **member}]
        return [members if path.startswith("/api/nodes") else policies if path == "/api/policies" else []]

    monkeypatch.setattr(rabbitmq_survey, "_query_management_api", managed)
    monkeypatch.setattr(rabbitmq_survey, "_inspect_server", lambda *arguments: asyncio.sleep(0, {"version": "4.2.5"}))
    found: Survey = await make_target("rabbitmq").survey(make_site(1))
    assert says in "".join(getattr(found, field)) and bool(says) == bool(found.warnings or found.unsafe or found.trouble)
