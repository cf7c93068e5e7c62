"""What a run's keys reach in an owner's Redis, and what its settings and permissions let a run do, on real servers."""

import asyncio
import contextlib
import re
import socketserver
import threading

import pytest
import redis

from splitbrain.harness.core.errors import Definite, UsageError
from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.targets.redis.reach import ServerFacts, add_reach
from splitbrain.targets.redis.topology import format_version
from testkit.programs import needs_programs
from testkit.url_servers import wait_until
from tests.targets.store_servers import RUN_ID, call_target, open_target, start_redis, start_redis_replica, survey

pytestmark = [pytest.mark.cluster, needs_programs("redis-server")]
MIB = 1 << 20


@pytest.fixture
def server():
    with start_redis() as client:
        yield client


def add_user(server, rules):
    server.execute_command("ACL", "SETUSER", "app", "on", ">very-secret", "&*", *rules.split())
    return server.url.replace("//", "//app:very-secret@")


@contextlib.asynccontextmanager
async def open_client(target, site):
    client = target.client(target.access(site.nodes[0], site, 30))
    await client.open()
    yield client
    await client.close()


def test_the_inspection_sends_no_write_not_even_in_a_transaction(server):
    url = add_user(server, "~* +@all -@write -multi")
    assert "refuses MULTI" in survey(url).unsafe and server.acl_log() == []


@pytest.mark.parametrize(("rules", "says"), [("-@write", "accepts no writes"), ("-unlink", "refuses UNLINK"), ("-@scripting", "")])
def test_the_inspection_finds_a_missing_permission_without_a_write(server, rules, says):
    found = survey(add_user(server, f"~splitbrain:* +@all {rules}"))
    assert says in found.unsafe and bool(found.unsafe) == ("-o user=NAME" in found.way_out) == bool(says) and not found.hidden
    server.execute_command("ACL", "SETUSER", "default", *rules.split())
    assert bool(survey(server.url).unsafe) == bool(says)
    assert server.acl_log() == [] and not {"cmdstat_set", "cmdstat_multi"} & set(server.info("commandstats"))


def test_the_inspection_says_that_a_restricted_default_user_was_not_tried(server):
    assert not survey(server.url).hidden
    server.execute_command("ACL", "SETUSER", "default", "-@all", "+@read", "+info", "+role")
    assert "whether user default may write" in survey(server.url).hidden[0]


@pytest.mark.parametrize(
    ("rules", "says"),
    [
        ("~splitbrain:* +@all -unlink", "refuses UNLINK"),
        ("~splitbrain:* +@all -scan", "refuses SCAN"),
        ("~splitbrain:check +@all", "accepts no writes"),
        ("%W~splitbrain:* +@all", "refuses GET"),
        ("~shop:* +@all (~splitbrain:* +set +get)", "refuses UNLINK"),
        ("~* +@all -multi", "refuses MULTI"),
    ],
)
def test_a_user_who_could_not_clean_up_writes_nothing(server, rules, says):
    for dry_run in ("", "-acl"):
        with pytest.raises(UsageError, match=says):
            call_target("preflight", add_user(server, f"reset on >very-secret {rules} {dry_run}"))
    assert server.dbsize() == 0


def test_commands_of_other_workloads_are_only_a_warning(server):
    assert call_target("preflight", add_user(server, "~* +@all -@scripting")) == ["this user may not run EVAL, which some workloads need"]


def test_a_replica_on_which_the_user_could_not_clean_up_after_a_failover_is_refused(server):
    with start_redis_replica(server) as replica, pytest.raises(UsageError, match=f"{replica.port} refuses UNLINK"):
        call_target("preflight", add_user(server, "~* +@all"), add_user(replica, "~* +@all -unlink -acl"))


@pytest.mark.slow
async def test_writes_stop_before_a_server_without_eviction_refuses_the_owners(server):
    server.config_set("maxmemory", server.info()["used_memory"] + 2 * MIB)
    target, site = open_target(server.url)
    assert "stops writing near the limit" in (await target.survey(site)).warnings[0]

    async def fill():
        async with open_client(target, site) as client:
            for number in range(3000):
                await client.write(f"{RUN_ID}-{number}", "y" * 1000)

    with pytest.raises(Definite, match=r"not sent: .* refuse other clients' writes"):
        await fill()
    assert server.set("cart", "x" * 1000)
    server.config_set("maxmemory", server.info()["used_memory"] + MIB // 2)
    assert "noeviction: a run's writes would make it refuse" in (await target.survey(site)).unsafe


def test_a_replica_that_evicts_by_itself_is_refused(server):
    with start_redis_replica(server, "--maxmemory-policy", "allkeys-lru") as replica:
        replica.config_set("maxmemory", replica.info()["used_memory"] + MIB // 2)
        assert not survey(server.url, replica.url).unsafe
        replica.config_set("replica-ignore-maxmemory", "no")
        assert f"{replica.port} uses" in survey(server.url, replica.url).unsafe


def test_free_connections_are_those_that_the_server_then_admits():
    with start_redis("--maxclients", 9) as server, start_redis_replica(server), contextlib.ExitStack() as stack:
        free = survey(server.url).free_connections
        wait_until(lambda: server.info()["connected_clients"] == 1)
        for _ in range(free):
            assert stack.enter_context(redis.Redis("127.0.0.1", server.port, protocol=2)).ping()
        with pytest.raises(UsageError, match="no free connection"):
            survey(server.url)


def test_a_writable_replica_is_not_written_to_but_cleaned_up(server):
    with start_redis_replica(server, "--replica-read-only", "no") as replica:
        assert f"is a replica of 127.0.0.1:{server.port}" in survey(replica.url).trouble
        assert "1 replica of" in survey(server.url).reaches[0] and "repl-backlog-size" in survey(server.url).reaches[0]
        replica.mset({f"splitbrain:{RUN_ID}-r0": "accepted after a switchover", "local": 1})
        target, site = open_target(server.url, replica.url)
        asyncio.run(target.tidy(site, f"{RUN_ID}-"))
        assert replica.keys() == ["local"]


def test_a_replica_that_was_not_inspected_is_mentioned(server):
    with start_redis_replica(server) as replica:
        assert "replicas that are not among" in survey(server.url).hidden[0] and not survey(server.url, replica.url).hidden


def test_clients_that_cache_by_prefix_are_named(server):
    assert not survey(server.url).reaches
    server.execute_command("CLIENT", "TRACKING", "ON", "BCAST")
    assert "CLIENT TRACKING" in survey(server.url).reaches[0]


def test_a_replica_in_a_full_resync_postpones_a_run(server):
    server.config_set("repl-diskless-sync-delay", 600)
    with start_redis("--replicaof", "127.0.0.1", server.port):
        wait_until(lambda: server.info()["connected_slaves"])
        assert "full resync" in survey(server.url).trouble


def test_a_stalled_replica_and_a_module_with_triggers_are_named():
    info = {"role": "master", "maxclients": "9", "slave0": "ip=a,port=1,state=online,offset=5,lag=30"}
    found = add_reach(Survey(), [ServerFacts("db", info, {}, [], ["redisgears_2"])], "0")
    assert "output buffer" in found.warnings[0] and "redisgears_2" in found.risk


def test_subscribers_of_keyspace_notifications_need_consent(server):
    server.config_set("notify-keyspace-events", "KEA")
    assert not survey(server.url).risk
    with server.pubsub() as subscriber:
        subscriber.subscribe("__keyevent@0__:del")
        wait_until(lambda: server.pubsub_channels())
        assert "the channel __keyevent@0__:del" in survey(server.url).risk and not survey(f"{server.url}/1").risk
        assert "needs CONFIG GET" in " ".join(survey(add_user(server, "~* +@all -config")).hidden)
        subscriber.psubscribe("__keyspace@*")
        wait_until(server.pubsub_numpat)
        assert "1 pattern subscription" in survey(f"{server.url}/1").risk
        server.config_set("notify-keyspace-events", "Ex")
        assert not survey(server.url).risk and "expired" in survey(server.url).reaches[0]


class _Proxy(socketserver.BaseRequestHandler):
    """Like twemproxy: it answers GET, and closes the connection at a command that it does not know."""

    def handle(self):
        while b"\r\nGET\r\n" in self.request.recv(1000):
            self.request.sendall(b"$-1\r\n")


def test_a_refused_info_is_not_reported_as_no_answer():
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), _Proxy) as proxy, start_redis("--rename-command", "INFO", "") as renamed:
        threading.Thread(target=proxy.serve_forever, args=(0.01,), daemon=True).start()
        try:
            for url in (f"redis://127.0.0.1:{proxy.server_address[1]}", f"redis://127.0.0.1:{proxy.server_address[1]}/2", renamed.url):
                with pytest.raises(UsageError, match="answers, but refuses INFO"):
                    survey(url)
        finally:
            proxy.shutdown()


def test_a_server_without_config_can_be_tested():
    with start_redis("--rename-command", "CONFIG", "") as server:
        found = survey(server.url)
    assert not (found.trouble or found.unsafe or found.risk) and found.free_connections


@pytest.mark.parametrize(
    ("info", "version"),
    [({}, "7.2.4"), ({"valkey_version": "9.1.0"}, "9.1.0 (Valkey)"), ({"dragonfly_version": "df-v1.2"}, "df-v1.2 (Dragonfly)")],
)
def test_another_product_is_named(info, version):
    assert format_version({"redis_version": "7.2.4", **info}) == version


async def test_the_listed_commands_are_those_that_are_sent(server):
    target, site = open_target(server.url)
    calls = dict.fromkeys(("dequeue", "drain", "pop", "take_largest", "increment", "acquire"), ())
    calls |= dict.fromkeys(("write", "add", "remove", "enqueue", "insert", "increase"), (1,))
    calls |= {"cas": (1, 2), "transfer": (f"{RUN_ID}-b", 1)}
    with server.monitor() as monitor:
        await target.preflight(site)
        async with open_client(target, site) as client:
            for name, arguments in calls.items():
                await getattr(client, name)(f"{RUN_ID}-{name}", *arguments)
            await client.release(f"{RUN_ID}-acquire")
            await client.txn([["append", f"{RUN_ID}-list", 1]])
            await client.next_id()
        await target.tidy(site, f"{RUN_ID}-")
        server.echo("end")
        events = list(iter(lambda: (event := monitor.next_command())["command"] != "ECHO end" and event, False))
    writing = {*server.acl_cat("write"), "eval"}
    sent = [each["command"] for each in events if each["client_type"] != "lua" and each["command"].split()[0].lower() in writing]
    listed = {word for line in target.list_statements(f"{RUN_ID}-")[1:] for word in re.findall(r"\b[A-Z]{3,}\b", line)}
    assert {command.split()[0] for command in sent} == listed and all(f" splitbrain:{RUN_ID}-" in command for command in sent)
    assert server.dbsize() == 0
