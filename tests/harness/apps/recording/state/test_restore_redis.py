"""Checkpoints of real Redis and Valkey servers on loopback, compared with all their keys as read by ordinary commands."""

import contextlib
import os
import random
import re
import signal
import socket
import subprocess
import time

import pytest
import redis

from splitbrain.harness.apps.recording.state import redis as restoring
from splitbrain.harness.apps.recording.state import redis_copy
from splitbrain.harness.apps.recording.state.programs import Exit
from splitbrain.harness.apps.recording.state.restorable import RestoreError, Site
from splitbrain.harness.apps.recording.state.versions import Versions
from splitbrain.harness.apps.scenarios.queries import Server
from splitbrain.harness.apps.scenarios.stores.redis import Link
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.steps.templates import StepError
from testkit.url_servers import wait_until
from tests.targets.loopback_nodes import needs_micromamba
from tests.targets.store_servers import fetch_program, start_redis, start_redis_replica

DATABASES = (0, 3)
LIBRARY = "#!lua name={}\nredis.register_function('answer', function() return {} end)"
SEARCH_SERVER = os.environ.get("REDIS_WITH_SEARCH", "").split()  # such as `redis-server --loadmodule redisearch.so`
cluster = pytest.mark.cluster


def build_site(port, is_inside=lambda host: host == "127.0.0.1", check_paths=lambda paths: None, **login):
    return Site("cache", lambda: Server("redis", "cache", "127.0.0.1", port, login), is_inside, check_paths, run_here, "cache-1")


def run_here(argv, env, write, stdin=()):
    done = subprocess.run(argv, env=os.environ | env, input=b"".join(stdin), capture_output=True, check=False)
    write(done.stdout)
    return Exit(done.returncode, done.stderr.decode())


def follow_instructions(folder):
    command = re.search("docker exec -i cache-1 (.*)", (folder / "HOW-TO-LOAD.txt").read_text())[1]
    subprocess.run(["sh", "-c", command], cwd=folder, check=True)


@contextlib.contextmanager
def begin(port, folder):
    with contextlib.closing(restoring.open_state(build_site(port))) as state:
        state.begin(folder)
        yield state


def retry(function, *arguments):
    for _ in range(2):  # it has two subscriptions, which a test may have ended
        with contextlib.suppress(ConnectionError):
            return function(*arguments)
    return function(*arguments)


def connect(port, database=0):
    connection = redis.Connection(host="127.0.0.1", port=port, db=database, protocol=2)
    return lambda *command: (connection.send_command(*command), connection.read_response())[1]


def read_all(port, exact=False):
    """Return each key's value without using DUMP, and its deadline or else only whether it has one."""
    found = {}
    for database in DATABASES:
        call = connect(port, database)
        for key in call("KEYS", "*"):
            kind = call("TYPE", key).decode()
            read = {"string": ("GET", key), "hash": ("HGETALL", key), "list": ("LRANGE", key, 0, -1), "set": ("SMEMBERS", key)}
            read |= {"zset": ("ZRANGE", key, 0, -1, "WITHSCORES"), "stream": ("XINFO", "STREAM", key, "FULL", "COUNT", 0)}
            value, deadline = call(*read[kind]), call("PEXPIRETIME", key)
            value = (
                dict(zip(value[::2], value[1::2], strict=True)) if kind in ("hash", "stream") else set(value) if kind == "set" else value
            )
            found[database, key] = kind, value, deadline if exact else deadline > 0
    return found


def write_randomly(calls, rng):
    key, other, stream = b"k\xff:%d" % rng.randrange(12), b"k\xff:%d" % rng.randrange(12), f"s:{rng.randrange(2)}"
    value, many = rng.randbytes(rng.choice([0, 3, 100])), [rng.randbytes(70) for _ in range(20)]
    commands = [
        *(("SET", key, value), ("SET", key, 1, "EX", 9999), ("INCR", key), ("DEL", key), ("RENAME", key, other), ("SETBIT", key, 99, 1)),
        *(("EXPIRE", key, 999), ("EXPIRE", key, 50), ("PERSIST", key), ("PFADD", key, value), ("PFCOUNT", key), ("GETEX", key, "EX", 99)),
        *(("HSET", key, *many), ("HINCRBYFLOAT", key, "n", 0.1), ("RPUSH", key, value, value), ("LPOP", key), ("SADD", key, *many)),
        *(("SPOP", key), ("ZINCRBY", key, rng.random(), value), ("ZADD", key, "inf", "x"), ("MOVE", key, rng.choice(DATABASES))),
        *(("XADD", stream, "MAXLEN", 5, "*", "f", value), ("XGROUP", "CREATE", stream, "g", 0), ("XGROUP", "SETID", stream, "g", 0)),
        *(("XREADGROUP", "GROUP", "g", "c", "COUNT", 1, "STREAMS", stream, ">"), ("XAUTOCLAIM", stream, "g", "d", 0, 0)),
        ("EVAL", "redis.call('set', ARGV[1], ARGV[2])", 0, key, value),
    ]
    rare = [("FLUSHDB",), ("SWAPDB", *DATABASES), ("CLIENT", "KILL", "TYPE", "pubsub")]
    with contextlib.suppress(redis.ResponseError):  # the wrong type
        rng.choice(calls)(*rng.choice(rare if rng.random() < 0.01 else commands))


def test_versions_against_whole_copies():
    rng, versions, copies = random.Random(1), Versions(), []
    for number in range(60):
        for _ in range(rng.randrange(4)):
            versions.put(rng.randrange(6), rng.choice([None, "a", "b"]))
        for at, copy in enumerate(copies):
            assert versions.compare(at) == {key: copy.get(key) for key in range(6) if copy.get(key) != versions.present.get(key)}
        versions.save(number)
        copies.append(dict(versions.present))
        at = rng.randrange(len(copies))
        assert sorted(versions.list_changed(number, at)) == [key for key in range(6) if copies[at].get(key) != copies[-1].get(key)]


@pytest.mark.slow
@cluster
@pytest.mark.parametrize(("name", "seed"), [("redis", 0), ("redis", 1), pytest.param("valkey-server", 2, marks=needs_micromamba)])
def test_random_jumps(tmp_path, name, seed):
    rng = random.Random(seed)
    with start_redis(program=None if name == "redis" else fetch_program(name)) as server:
        calls = [connect(server.port, each) for each in DATABASES]
        for _ in range(100):
            write_randomly(calls, rng)
        original, copies = read_all(server.port, exact=True), [read_all(server.port)]
        with begin(server.port, tmp_path) as state:
            for _ in range(80):
                for _ in range(rng.choice([0, 1, 3, 30])):
                    write_randomly(calls, rng)
                if rng.random() < 0.5:
                    retry(state.save, len(copies))
                    copies.append(read_all(server.port))
                else:
                    retry(state.restore, at := rng.randrange(len(copies)))
                    assert read_all(server.port) == copies[at] and state.take_changes() == []
            assert retry(state.finish) == []
        assert read_all(server.port, exact=True) == original


@pytest.mark.slow
@cluster
def test_a_trial_gets_the_time_to_live_of_its_checkpoint_and_the_end_the_deadline(tmp_path):
    with start_redis("--enable-debug-command", "yes") as server:
        server.execute_command("DEBUG", "SET-ACTIVE-EXPIRE", 0)  # so no notice tells that a key has expired
        server.set("session", "a", ex=50)
        with begin(server.port, tmp_path) as state:
            deadline = server.pexpiretime("session")
            server.set("token", "b", px=1000)
            token = server.pexpiretime("token")
            state.save(1)
            time.sleep(1.05)
            state.restore(1)
            assert server.pexpiretime("session") - deadline == server.pexpiretime("token") - token > 1000
            assert state.finish() == [] and server.keys() == ["session"] and server.pexpiretime("session") == deadline


@cluster
def test_only_what_has_changed_is_read_and_written(tmp_path):
    with start_redis() as server:
        server.mset({f"k:{number}": number for number in range(2000)})
        server.sadd("unordered", *(f"m{number}" for number in range(999)))
        server.expire("unordered", 9999)
        with begin(server.port, tmp_path) as state:
            server.spop("unordered")
            state.restore(0)
            server.config_resetstat()
            for number in range(1, 4):
                server.incr("k:1")
                state.save(number)
                assert len(state.take_changes()) == 1
                state.restore(0)
            calls = server.info("commandstats")
            assert calls["cmdstat_restore"]["calls"] == 3 and calls["cmdstat_dump"]["calls"] < 20


@pytest.mark.slow
@cluster
def test_heal_after_a_kill_in_the_middle_of_a_restore(tmp_path):
    with start_redis() as server:
        server.mset({f"k:{number}": number for number in range(1200)})
        server.set("session:1", "secret", ex=999)
        original = read_all(server.port, exact=True)
        if not (child := os.fork()):
            try:
                with begin(server.port, tmp_path) as state:
                    connect(server.port)("FLUSHALL")
                    split = restoring._split
                    restoring._split = lambda plan: (os.kill(os.getpid(), 9) if at else each for at, each in enumerate(split(plan)))
                    state.restore(0)
            finally:
                os._exit(1)
        assert os.waitpid(child, 0)[1] == signal.SIGKILL
        server.mset({"k:0": "later", "new": 1})
        damaged = read_all(server.port, exact=True)
        with contextlib.closing(restoring.recover(build_site(server.port), tmp_path)) as recovery:
            lines = ["cache: keys k:*: 1 changed, 700 removed", "cache: keys new: 1 added", "cache: keys session:*: 1 removed"]
            assert recovery.describe_changes() == lines
            (saved := tmp_path / "saved").mkdir()
            recovery.save_current(saved)
            assert read_all(server.port, exact=True) == damaged
            assert recovery.restore() == [] and read_all(server.port, exact=True) == original and recovery.describe_changes() == []
        subprocess.run(["redis-cli", "-p", str(server.port), "--pipe"], input=next(saved.iterdir()).read_bytes(), check=True)
        assert read_all(server.port, exact=True) == damaged


@cluster
def test_a_damaged_copy_a_full_server_and_a_value_that_is_too_large(tmp_path):
    with start_redis("--proto-max-bulk-len", "1mb") as server:
        server.set("a", "original")
        with begin(server.port, tmp_path) as state:
            server.rpush("large", *(os.urandom(500_000) for _ in range(12)))
            server.set("a", "changed")
            state.save(1)
            assert "a key large of cache is larger" in state.explain_unrestorable(0, 1)
            server.config_set("maxmemory", server.info()["used_memory"] - 1_000_000)
            state.restore(0)
            with pytest.raises(RestoreError, match="larger than"):
                state.restore(1)
            assert server.keys() == ["a"] and server.get("a") == "original"
            assert state.finish() == ["CONFIG SET was run on cache, and was not undone"]
            server.mset({"a": "changed", "b": 1})
            (tmp_path / "contents").write_bytes(b"")
            with pytest.raises(RestoreError, match="is damaged"):
                state.restore(0)
            assert server.mget("a", "b") == ["changed", "1"]


@cluster
def test_refusals(tmp_path):
    def refuse(message, port, **options):
        with pytest.raises(SetupError, match=message):
            restoring.open_state(build_site(port, **options))

    with start_redis("--protected-mode", "no") as server:
        server.client_setname("splitbrain")
        server.set("a", 1)
        for name, rules in {"reader": "~* +@all -restore", "some": "~a* +@all", "single": "~* +@all -multi"}.items():
            server.execute_command("ACL", "SETUSER", name, "on", ">x", "&*", *rules.split())
            refuse("refuses a command that is needed", server.port, user=name, password="x")
        paths = []
        restoring.open_state(build_site(server.port, check_paths=paths.extend)).close()
        assert f"{server.config_get('dir')['dir']}/dump.rdb" in paths
        with begin(server.port, tmp_path) as state, socket.create_connection(("127.0.0.1", server.port), 5, ("127.0.0.2", 0)) as outsider:
            server.set("a", 2)
            with pytest.raises(RestoreError, match=r"a client that may write outside the project, at 127\.0\.0\.2"):
                state.restore(0)
            outsider.sendall(b"SUBSCRIBE news\r\n")
            outsider.recv(99)
            refuse("a subscriber outside", server.port)
        with start_redis_replica(server) as replica:
            refuse("has a replica outside", server.port, is_inside=lambda host: False)
            refuse("is a replica", replica.port)
        assert server.keys() == ["a"] and server.get("a") == "2"


@cluster
@pytest.mark.parametrize("way", ["finish", "heal", "redis-cli", "RDB file"])
def test_keys_and_functions_come_back(tmp_path, way):
    rng = random.Random(3)
    with start_redis() as server:
        site, calls = build_site(server.port), [connect(server.port, each) for each in DATABASES]
        for _ in range(100):
            write_randomly(calls, rng)
        server.function_load(LIBRARY.format("old", 1))
        original = read_all(server.port, exact=True)
        with begin(server.port, tmp_path) as state:
            if way == "RDB file":
                with contextlib.closing(Link(site.locate())) as link:
                    redis_copy.dump_rdb(site, link, tmp_path)
                    redis_copy.write_instructions(site, link, tmp_path)
            server.flushall()
            server.set("new", 1)
            server.function_flush()
            server.function_load(LIBRARY.format("new", 2))
            if way == "finish":
                assert state.finish() == []
            elif way == "heal":
                with contextlib.closing(restoring.recover(site, tmp_path)) as recovery:
                    assert "cache: functions changed" in recovery.describe_changes()
                    assert recovery.restore() == []
            else:
                follow_instructions(tmp_path)
        assert read_all(server.port, exact=True) == original and server.fcall("answer", 0) == 1
        assert server.info()["role"] == "master" and "dump.rdb" not in os.listdir(server.config_get("dir")["dir"])


@cluster
def test_a_key_that_cannot_come_back_costs_only_itself(tmp_path):
    with start_redis() as server:
        server.mset({"a": 1, "b": 2, "c": 3})
        with begin(server.port, tmp_path) as state:
            server.flushall()
            server.execute_command("ACL", "SETUSER", "default", "resetkeys", "%R~*", "~a", "~c")
            with pytest.raises(RestoreError, match="1 key of cache could not be put back, such as b"):
                state.finish()
        assert server.mget("a", "b", "c") == ["1", None, "3"]


@cluster
def test_evicted_keys_are_an_error(tmp_path):
    with start_redis("--maxmemory-policy", "allkeys-random") as server:
        server.mset({f"k:{number}": os.urandom(100_000) for number in range(60)})
        with begin(server.port, tmp_path) as state:
            server.config_set("maxmemory", "5mb")
            with pytest.raises(RestoreError, match="is full, and evicted"):
                state.finish()


@cluster
def test_a_lost_search_index_without_a_copy_is_an_error(tmp_path, monkeypatch):
    call_all = Link.call_all

    def list_indexes_from_a_key(link, commands, **options):
        return call_all(link, [("SMEMBERS", "indexes") if command == ("FT._LIST",) else command for command in commands], **options)

    monkeypatch.setattr(Link, "call_all", list_indexes_from_a_key)
    with start_redis() as server:
        server.sadd("indexes", "products")
        with contextlib.closing(restoring.open_state(build_site(server.port)._replace(run_program=None))) as state:
            assert "search indexes of cache cannot be copied" in state.explain_no_copy()
            state.begin(tmp_path)
            server.flushdb()
            with pytest.raises(RestoreError, match="search indexes of cache were not put back"):
                state.finish()


@pytest.mark.slow
@cluster
@needs_micromamba
def test_valkey_loads_an_rdb_file_despite_its_built_in_module(tmp_path, monkeypatch):
    program = os.path.realpath(fetch_program("valkey-server"))
    monkeypatch.setenv("PATH", os.path.dirname(program), prepend=":")
    with start_redis(program=program) as server:
        site = build_site(server.port)
        server.set("stock", 7)
        with contextlib.closing(restoring.Keyspace(site)) as keys, keys.connect():
            redis_copy.dump_rdb(site, keys.tracker.link, tmp_path)
            redis_copy.write_instructions(site, keys.tracker.link, tmp_path)
            server.flushall()
            assert (redis_copy.load_rdb(site, keys.tracker.link, tmp_path), server.get("stock")) == ("", "7")
        server.flushall()
        follow_instructions(tmp_path)
        assert server.get("stock") == "7"


@cluster
@pytest.mark.skipif(not SEARCH_SERVER, reason="REDIS_WITH_SEARCH is not set, and neither Debian nor conda-forge has RediSearch 2")
@pytest.mark.parametrize("change", ["FLUSHDB", "FT.ALIASDEL alias", "FT.DROPINDEX people DD", "FT.CREATE new SCHEMA n TAG"])
def test_search_indexes_come_back(tmp_path, change):
    with start_redis(*SEARCH_SERVER[1:], "--appendonly", "yes", "--masterauth", "unused", program=SEARCH_SERVER[0]) as server:
        call = connect(server.port)
        call("FT.CREATE", "people", "SCHEMA", "name", "TEXT", "PHONETIC", "dm:en")
        call("FT.ALIASADD", "alias", "people")
        server.hset("person:1", "name", "John")
        with begin(server.port, tmp_path) as state:
            assert state.explain_no_copy() == ""
            call(*change.split())
            assert state.finish() == []
        assert call("FT._LIST") == [b"people"] and call("FT.SEARCH", "alias", "Jon", "NOCONTENT") == [1, b"person:1"]


@cluster
@pytest.mark.parametrize("login", [{"password": "unused"}, {"user": "app", "password": "unused"}])
def test_a_login_that_the_server_does_not_want(login):
    with start_redis() as server:
        restoring.open_state(build_site(server.port, **login)).close()
        server.config_set("requirepass", "another")
        with pytest.raises(StepError, match="cannot log in"):
            restoring.open_state(build_site(server.port, **login))


@pytest.mark.slow
@cluster
@needs_micromamba
def test_an_expired_hash_field_is_no_change(tmp_path):
    with start_redis(program=fetch_program("valkey-server")) as server:
        server.hset("some", mapping={"brief": 1, "long": 2, "lasting": 3})
        server.hset("all", "brief", 1)
        for key, field, ms in (("some", "brief", 700), ("all", "brief", 700), ("some", "long", 999_000)):
            server.execute_command("HPEXPIRE", key, ms, "FIELDS", 1, field)
        with begin(server.port, tmp_path) as state:
            wait_until(lambda: not server.exists("all") and server.hlen("some") == 2)
            assert state.take_changes() == []
            server.hdel("some", "long")
            assert len(state.take_changes()) == 1
            state.restore(0)
            wait_until(lambda: not server.exists("all") and server.hlen("some") == 2)
            assert state.take_changes() == []
            assert state.finish() == []
        assert server.hgetall("some") == {"long": "2", "lasting": "3"} and not server.hgetall("all")


@cluster
def test_only_a_removed_key_without_a_deadline_counts_as_erased(tmp_path):
    with start_redis() as server:
        server.set("stock", 1)
        server.set("lock", 1, ex=1000)
        with begin(server.port, tmp_path) as state:
            server.mset({"stock": 2, "new": 1})
            server.delete("lock")
            assert not state.is_erased()
            server.flushall()
            assert state.is_erased()


@cluster
@pytest.mark.parametrize("schedule", ["", "3600 1"])
def test_a_restart_loads_no_state_of_a_trial(tmp_path, schedule):
    (data := tmp_path / "data").mkdir()
    (journal := tmp_path / "journal").mkdir()
    with start_redis("--dir", data, "--save", schedule) as server:
        server.set("user", "ann")
        with begin(server.port, journal) as state:
            server.rpush("outbox", "mail of a trial")
            server.save()
            assert state.finish() == []
        snapshot = (data / "dump.rdb").read_bytes()
    assert b"ann" in snapshot and b"outbox" not in snapshot


@cluster
def test_a_server_without_snapshots_gets_none(tmp_path):
    (data := tmp_path / "data").mkdir()
    with start_redis("--dir", data) as server, begin(server.port, tmp_path) as state:
        server.set("user", "ann")
        assert state.finish() == [] and not list(data.iterdir())
