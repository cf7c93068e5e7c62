"""What changes in Redis, against a real server on loopback and a brute-force comparison of all its keys."""

import contextlib
import json
import random
import threading
import time
from collections import Counter

import pytest
import redis

from splitbrain.harness.apps.scenarios.queries import Server
from splitbrain.harness.apps.scenarios.stores import redis as observing
from splitbrain.harness.apps.scenarios.stores.changes import RowChange
from splitbrain.harness.apps.scenarios.stores.redis import RedisStore
from splitbrain.harness.apps.scenarios.stores.redis_keys import name_table
from splitbrain.harness.steps.templates import StepError
from splitbrain.nemeses.intercept.protocols.names import mask_key
from testkit import servers
from testkit.harness.row_changes import apply_changes
from testkit.programs import require_program

DATABASES = (0, 3)


@pytest.fixture(scope="module")
def port():
    require_program("redis-server")
    with servers.run_redis() as port:
        yield port


def connect(port, database=0):
    return redis.Redis("127.0.0.1", port, database, servers.PASSWORD, protocol=2, decode_responses=True)


@pytest.fixture
def client(port):
    with connect(port) as client:
        client.flushall()
        yield client


def open_store(port, **login):
    return contextlib.closing(RedisStore(Server("redis", "cache", "127.0.0.1", port, {"password": servers.PASSWORD, **login})))


def read_rows(port):
    """Return (table, key) -> row for the whole server. All values are JSON."""

    def build_row(text):
        return value if isinstance(value := json.loads(text), dict) else {"value": value}

    rows = {}
    for database in DATABASES:
        with connect(port, database) as client:
            for key in client.keys("*"):
                kind, parts = client.type(key), {}
                if kind == "string":
                    parts[()] = build_row(client.get(key))
                elif kind == "hash":
                    parts[()] = {name: json.loads(value) for name, value in client.hgetall(key).items()}
                elif kind == "list":
                    members = client.lrange(key, 0, -1)
                    parts = {(each, members[:index].count(each)): build_row(each) for index, each in enumerate(members)}
                elif kind == "set":
                    parts = {(each,): build_row(each) for each in client.smembers(key)}
                elif kind == "zset":
                    parts = {(each,): {**build_row(each), "score": score} for each, score in client.zrange(key, 0, -1, withscores=True)}
                else:
                    parts = {(entry,): {"f": json.loads(fields["f"])} for entry, fields in client.xrange(key)}
                rows |= {(f"{database}/k:*".removeprefix("0/"), (key, *place)): row for place, row in parts.items()}
    return rows


def write_randomly(clients, rng):
    key, other, client = f"k:{rng.randrange(12)}", f"k:{rng.randrange(12)}", rng.choice(clients)
    value = rng.choice(["1", "2", "2.5", '{"n": 1}', '{"n": 2, "m": [1]}'])
    commands = [
        *(("SET", key, value), ("INCR", key), ("DEL", key), ("UNLINK", key, other), ("RENAME", key, other), ("EXPIRE", key, 999)),
        *(("HSET", key, rng.choice("ab"), value), ("HINCRBY", key, "n", 2), ("HDEL", key, "a")),
        *(("RPUSH", key, value, value), ("LPOP", key), ("RPOPLPUSH", key, other), ("SADD", key, value), ("SREM", key, value)),
        *(("ZINCRBY", key, 1.5, value), ("ZPOPMIN", key), ("SUNIONSTORE", key, other), ("XADD", key, "MAXLEN", 3, "*", "f", value)),
        *(("MOVE", key, rng.choice(DATABASES)), ("EVAL", "redis.call('set', ARGV[1], ARGV[2])", 0, key, value)),
    ]
    rare = [("FLUSHDB",), ("SWAPDB", *DATABASES), ("CLIENT", "KILL", "TYPE", "pubsub")]
    with contextlib.suppress(redis.ResponseError):  # the wrong type
        client.execute_command(*rng.choice(rare if rng.random() < 0.015 else commands))


def take_changes(store):
    try:
        return store.take_changes()
    except OSError:
        return store.take_changes()


@pytest.mark.parametrize(
    "key",
    [
        *("price:17", "celery-task-meta-0b0e7a3c-1111-4222-8333-444455556666", "user:ann@example.com:cart", "lock_sb12ab340123"),
        *(":1:django.contrib.sessions.cachex7k2", "bull:mailQueue:wait", "{a}:deadbeef:v2", "sess:Xy-_zQ9", "a" * 40, "é:größe"),
    ],
)
def test_a_table_is_named_as_in_messages(key):
    assert name_table(0, key.encode()) == mask_key(key)


@pytest.mark.slow
@pytest.mark.cluster
@pytest.mark.parametrize("seed", range(3))
def test_random_writes(port, client, seed):
    rng, clients, actions = random.Random(seed), [connect(port, each) for each in DATABASES], Counter()
    for _ in range(40):
        write_randomly(clients, rng)
    with open_store(port) as store:
        rows = read_rows(port)
        for _ in range(60):
            for _ in range(rng.choice([0, 1, 3, 20])):
                write_randomly(clients, rng)
            actions += apply_changes(rows, take_changes(store))
            assert rows == read_rows(port)
        assert not store.unseen and min(actions[each] for each in ("add", "update", "remove")) > 0


@pytest.mark.slow
@pytest.mark.cluster
def test_writes_while_it_reads(port, client):
    def write(rng):
        clients = [connect(port, each) for each in DATABASES]
        for _ in range(3000):
            write_randomly(clients, rng)

    with open_store(port) as store:
        rows, writer = {}, threading.Thread(target=write, args=[random.Random(1)])
        writer.start()
        while writer.is_alive():
            with contextlib.suppress(OSError):
                apply_changes(rows, store.take_changes())
        apply_changes(rows, take_changes(store))
        assert rows == read_rows(port) and not store.unseen


@pytest.mark.cluster
def test_an_expiry_is_no_change(port, client):
    client.set("old", 1, ex=999)
    with open_store(port) as store:
        client.pipeline().set("session:1", "ann", px=300).set("hits", 5, px=300).delete("old").execute()
        assert sorted(store.take_changes(), key=lambda each: each.table) == [
            RowChange("hits", ("hits",), None, {"value": 5}, expires=True),
            RowChange("old", ("old",), {"value": 1}, None, expires=True),
            RowChange("session:*", ("session:1",), None, {"value": "ann"}, expires=True),
        ]
        time.sleep(0.31)
        client.incr("hits")
        assert store.take_changes() == [RowChange("hits", ("hits",), None, {"value": 1})]
        assert not client.exists("session:1") and store.take_changes() == []


@pytest.mark.cluster
def test_a_key_that_is_deleted_while_it_is_copied_has_not_expired(port, client, monkeypatch):
    def delete_first(link, commands, **options):
        if commands and commands[0][0] == "PTTL":
            client.delete("job")
        return call_all(link, commands, **options)

    client.set("session", 1, ex=999)
    call_all = observing.Link.call_all
    with open_store(port) as store:
        client.set("job", 1)
        store.take_changes()
        store.close()  # so that all keys are copied again
        monkeypatch.setattr(observing.Link, "call_all", delete_first)
        assert store.take_changes() + store.take_changes() == [RowChange("job", ("job",), {"value": 1}, None)]


@pytest.mark.cluster
def test_values_that_are_not_json(port, client):
    with open_store(port) as store:
        client.hset(b"\xff", mapping={"zip": "007", b"\x80": b"\x80\x04", "nan": "[NaN]", "deep": "[" * 10**5})
        client.zadd("z", {"a": "inf"})
        rows = {each.key: each.after for each in store.take_changes()}
    assert rows == {("ff",): {"zip": "007", "80": "8004", "nan": ["NaN"], "deep": "[" * 10**5}, ("z", "a"): {"value": "a", "score": "inf"}}


@pytest.mark.cluster
def test_only_written_keys_are_read_and_nothing_remains(port, client):
    client.mset({f"other:{number}": number for number in range(3000)})
    with open_store(port) as store:
        client.config_resetstat()
        client.incr("other:7")
        assert store.take_changes() == [RowChange("other:*", ("other:7",), {"value": 7}, {"value": 8})]
        assert client.info("stats")["total_commands_processed"] < 25 and client.info("clients")["tracking_clients"] == 1
    client.ping()
    assert client.info("clients")["tracking_clients"] == 0 and client.dbsize() == 3000


@pytest.mark.cluster
def test_long_keys(port, client, monkeypatch):
    monkeypatch.setattr(observing, "MAX_MEMBERS", 5)
    client.sadd("tags", *range(6))
    for number in range(1, 14):
        client.xadd("long" if number < 9 else "growing", {"n": number}, f"{number}-0")
    with open_store(port) as store:
        assert store.take_changes() == [] and not store.unseen
        client.sadd("tags", "new")
        for number in (20, 21):
            client.xadd("growing", {"n": number}, f"{number}-0")
            client.xadd("long", {"n": number}, f"{number}-0")
            assert store.take_changes() == [RowChange(key, (key, f"{number}-0"), None, {"n": number}) for key in ("growing", "long")]
        assert list(store.unseen) == ["tags"]


@pytest.mark.cluster
def test_a_value_that_was_not_copied_is_not_taken_for_new(port, client, monkeypatch):
    monkeypatch.setattr(observing, "MAX_COPY_S", 0)
    client.set("stock:1", 5)
    with open_store(port) as store:
        client.pipeline().decr("stock:1").set("order:1", 1).execute()
        assert [each.table for each in store.take_changes()] == ["order:*"] and "earlier value" in store.unseen["stock:*"]
        client.decr("stock:1")
        assert store.take_changes() == [RowChange("stock:*", ("stock:1",), {"value": 4}, {"value": 3})]


@pytest.mark.cluster
def test_an_eviction_is_no_removal():
    with servers.run_redis("--maxmemory", "4mb", "--maxmemory-policy", "allkeys-lru") as port, connect(port) as client:
        client.mset({f"page:{number}": "x" * 10_000 for number in range(100)})
        with open_store(port) as store:
            for number in range(600):
                client.set(f"new:{number}", "x" * 10_000)
            changes = store.take_changes()
            assert changes and all(each.after for each in changes) and "evicted" in store.unseen["page:*"]


@pytest.mark.cluster
def test_a_restart_without_persistence():
    port = servers.find_free_port()
    with contextlib.ExitStack() as stack:
        with servers.run_redis("--port", str(port)), connect(port) as client:
            client.mset({"lost": 1, "kept": 1})
            store = stack.enter_context(open_store(port))
        for _ in range(2):
            with pytest.raises(OSError):
                store.take_changes()
        with servers.run_redis("--port", str(port)), connect(port) as client:
            client.set("kept", 1)
            assert store.take_changes() == [RowChange("lost", ("lost",), {"value": 1}, None)]
            client.incr("kept")
            assert [each.after for each in store.take_changes()] == [{"value": 2}] and not store.unseen


@pytest.mark.slow
@pytest.mark.cluster
def test_a_member_of_a_cluster():
    with servers.run_redis("--cluster-enabled", "yes", "--cluster-port", str(servers.find_free_port())) as port, connect(port) as client:
        client.execute_command("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        while "cluster_state:ok" not in str(client.execute_command("CLUSTER", "INFO")):
            time.sleep(0.05)
        client.pipeline(transaction=False).set("a", 1).set("b", 1).execute()
        with open_store(port) as store:
            client.incr("b")
            assert store.take_changes() == [RowChange("b", ("b",), {"value": 1}, {"value": 2})]


@pytest.mark.cluster
def test_logins(port, client):
    with pytest.raises(StepError, match="cannot log in to cache as default"):
        open_store(port, password="wrong")
    client.set("a", 1)
    client.execute_command("ACL", "SETUSER", "blind", "on", ">secret", "~*", "+@all", "-get", "-mget")
    with pytest.raises(StepError, match="was refused a command by cache"):
        open_store(port, user="blind", password="secret")
    client.execute_command("ACL", "SETUSER", "plain", "on", ">secret", "~*", "+@all", "-client")  # as before Redis 6
    with open_store(port, user="plain", password="secret") as store:
        client.incr("a")
        assert store.take_changes() == [RowChange("a", ("a",), {"value": 1}, {"value": 2})] and store.take_changes() == []
