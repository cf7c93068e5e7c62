"""A Redis server gets back its keys, deadlines, functions and search indexes, and is refused if it is not the project's alone."""

import contextlib
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest
import redis

from splitbrain.harness.apps.recording.state import redis as restoring
from splitbrain.harness.apps.recording.state import redis_copy
from splitbrain.harness.apps.recording.state.programs import Exit
from splitbrain.harness.apps.recording.state.restorable import INSTRUCTIONS, Site
from splitbrain.harness.core.errors import SetupError
from tests.harness.apps.recording.state.memory_redis import Value
from tests.harness.apps.recording.state.redis_restore_fixtures import KEYS, NOW, cache, refuse
from tests.harness.apps.recording.state.scripted_sql import catch

__all__ = ["cache"]  # a fixture
FULL = redis.exceptions.OutOfMemoryError("OOM")
OUTSIDER = "addr=192.0.2.1:5 name= flags=N"


def test_opening_changes_nothing_and_checks_the_data_files(cache):
    assert cache.open().describe() == ["all Redis keys in cache (3 now)"]
    assert cache.list_written() == []
    cache.check_paths.assert_called_once_with(["/data/dump.rdb", "/data/aof"])


@pytest.mark.parametrize("settings", [{"dir": "/data"}, {"dbfilename": "dump.rdb"}])
def test_if_the_data_files_are_unknown_every_mount_must_be_the_projects(cache, settings):
    cache.settings = settings
    cache.open()
    cache.check_paths.assert_called_once_with(["/"])


@pytest.mark.parametrize(
    ("client", "role", "host"),
    [
        (OUTSIDER, "client that may write", "192.0.2.1"),
        ("addr=[2001:db8::1]:5 name=app flags=S", "replica", "2001:db8::1"),
        ("addr=192.0.2.1:5 name= flags=P", "subscriber", "192.0.2.1"),
        ("addr=192.0.2.1:5 name= flags=O", "subscriber", "192.0.2.1"),
    ],
)
def test_a_client_from_outside_is_refused(cache, client, role, host):
    cache.clients += ["addr=10.0.0.2:5 name= flags=N", "addr=[fd00::2]:5 name= flags=N", "addr=/run/redis.sock:0 name= flags=U"]
    cache.open()
    cache.clients.append(client)
    error = catch(cache.open, kind=SetupError)
    assert (error.seen, error.left) == (f"cache has a {role} outside the project, at {host}", "nothing was touched")
    assert error.way_out.startswith("disconnect it")


@pytest.mark.parametrize(
    ("info", "problem", "hint"),
    [
        ("role:master\ncluster_enabled:1", "is part of a Redis Cluster, which cannot be restored", "test with a single server"),
        ("role:slave", "is a replica of a server outside the project", "run the primary in the project"),
    ],
)
def test_a_member_of_a_cluster_or_a_replica_is_refused(cache, info, problem, hint):
    cache.info, cache.refuse = info, refuse(redis.ReadOnlyError("READONLY"), "DEL")
    error = catch(cache.open, kind=SetupError)
    assert (error.seen, error.left, error.way_out) == (f"cache {problem}", "nothing was touched", hint)


@pytest.mark.parametrize("command", ["SCAN", "TIME", "DUMP", "PTTL", "TYPE", "DEL", "RESTORE", "MULTI"])
def test_a_login_that_lacks_a_command_is_refused(cache, command):
    cache.refuse = refuse(redis.ResponseError("NOPERM"), command)
    error = catch(cache.open, kind=SetupError)
    assert (error.seen, error.left) == ("cache refuses a command that is needed to restore it: NOPERM", "nothing was touched")
    assert "+@all ~*" in error.way_out


@pytest.mark.parametrize(("limit", "is_refused"), [(3, False), (2, True)])
def test_too_many_keys_are_refused(cache, monkeypatch, limit, is_refused):
    monkeypatch.setattr(restoring, "MAX_KEYS", limit)
    with pytest.raises(SetupError, match="cache has more than 2 keys") if is_refused else contextlib.nullcontext():
        cache.open()


def test_a_running_script_is_waited_for_and_another_refusal_is_not(cache):
    state = cache.begin()
    cache.refuse = refuse(redis.ResponseError("BUSY a script is running"), "TIME")
    catch(state.save, 1, kind=ConnectionError)
    catch(cache.open, kind=ConnectionError)
    cache.refuse = refuse(redis.ResponseError("NOPERM"), "TIME")
    assert catch(state.save, 1).seen == "cache refused a command: NOPERM"


@pytest.mark.parametrize("has_deadlines", [True, False])
def test_every_checkpoint_comes_back_and_only_what_differs_is_written(cache, has_deadlines):
    if not has_deadlines:  # before Redis 7
        cache.refuse = refuse(redis.ResponseError("unknown command"), "PEXPIRETIME")
    state = cache.begin()
    cache.put(b"cart:1", Value(b"changed"))
    cache.put(b"job", None, 2)
    cache.put(b"new", Value(b"four"), 5)
    state.save(1)
    later = dict(cache.keys)
    for checkpoint, keys in ((0, KEYS), (1, later), (0, KEYS)):
        state.restore(checkpoint)
        assert cache.keys == keys
        assert sorted(cache.list_written()) == [b"cart:1", b"job", b"new"]
    assert cache.observer.take_changes.call_count == 3  # so the observer does not report the restores
    state.restore(0)
    assert cache.list_written() == []
    assert (state.explain_unrestorable(0, 1), state.explain_no_copy(), state.finish()) == ("", "", [])


@pytest.mark.parametrize("has_deadlines", [True, False])
def test_a_trial_gets_the_time_to_live_of_its_checkpoint_and_the_end_gets_the_deadline(cache, has_deadlines):
    if not has_deadlines:
        cache.refuse = refuse(redis.ResponseError("unknown command"), "PEXPIRETIME")
    lives = {b"expired": 1000, b"due": 64_999, b"lasting": 65_000}
    cache.keys = {(0, name): Value(name, NOW + life) for name, life in lives.items()}
    state = cache.begin()
    cache.wait(5000)
    state.restore(0)
    assert {name: value.deadline - cache.now for (_, name), value in cache.keys.items()} == lives | {b"lasting": 60_000}
    state.finish()
    assert cache.keys == {(0, name): Value(name, NOW + lives[name]) for name in (b"due", b"lasting")}


def test_a_deadline_that_has_moved_by_a_millisecond_is_a_change(cache):
    cache.keys[0, b"lock"] = Value(b"me", NOW + 900_000)
    state = cache.begin()
    cache.put(b"lock", Value(b"me", NOW + 900_001))
    state.finish()
    assert cache.keys[0, b"lock"].deadline == NOW + 900_000


@pytest.mark.parametrize("cause", ["flush", "swapdb", "lost connection"])
def test_changes_without_a_notice_are_found(cache, cause):
    state = cache.begin()
    cache.keys = {(1, b"unseen"): Value(b"x")}
    if cause == "flush":
        cache.notify(None)
    elif cause == "swapdb":
        cache.calls["swapdb"] += 1
    else:
        cache.refuse = refuse(redis.ConnectionError("lost"), "PING")
        catch(state.restore, 0, kind=ConnectionError)
        cache.refuse = refuse(None)
    state.restore(0)
    assert cache.keys == KEYS


@pytest.mark.parametrize("command", ["xreadgroup", "xack", "xclaim", "xautoclaim", "xgroup|create", "xsetid", "xnack", "get"])
def test_a_stream_is_read_again_only_after_a_command_that_changes_it_silently(cache, command):
    cache.keys[0, b"events"] = Value(b"stream", kind=b"stream")
    state = cache.begin()
    cache.keys[0, b"events"] = Value(b"stream, consumed", kind=b"stream")
    cache.calls[command] += 1
    state.restore(0)
    assert cache.list_written() == ([] if command == "get" else [b"events"])


def test_the_value_of_a_module_is_always_read_again_and_the_end_reads_everything(cache):
    cache.keys[0, b"filter"] = Value(b"bits", kind=b"MBbloom--")
    state = cache.begin()
    cache.keys |= {(0, b"filter"): Value(b"other bits", kind=b"MBbloom--"), (0, b"cart:1"): Value(b"unseen")}
    state.restore(0)
    assert cache.list_written() == [b"filter"]
    state.finish()
    assert cache.list_written() == [b"cart:1"]


def test_a_client_from_outside_stops_a_restore_that_would_write(cache):
    state = cache.begin()
    cache.clients.append(OUTSIDER)
    state.restore(0)
    cache.put(b"theirs", Value(b"x"))
    assert "outside the project, at 192.0.2.1" in catch(state.restore, 0).seen
    assert cache.list_written() == []


@pytest.mark.parametrize("setting", ["proto-max-bulk-len", "client-query-buffer-limit"])
def test_a_value_that_the_server_would_not_take_back_is_named(cache, setting):
    cache.settings[setting], problem = 100, "a key big of cache is larger than the server accepts in one command"
    cache.put(b"big", Value(b"x" * 91))
    error = catch(cache.begin)
    assert error.seen == problem and setting in error.way_out
    cache.put(b"big", Value(b"x" * 90))
    state = cache.begin()
    for checkpoint, size in ((1, 89), (2, 91)):
        cache.put(b"big", Value(b"x" * size))
        state.save(checkpoint)
    assert [state.explain_unrestorable(*pair) for pair in ((0, 1), (1, 2))] == ["", problem]
    cache.put(b"big", None)
    assert catch(state.restore, 2).seen == problem


def test_removals_come_first_and_a_transaction_has_a_limited_size(cache, monkeypatch):
    monkeypatch.setattr(restoring, "BATCH_BYTES", 6)
    state, sent = cache.begin(), []
    for database, name in KEYS:
        cache.put(name, None, database)
    cache.put(b"new", Value(b"x"), 3)
    cache.refuse = lambda *words: sent.append(words[:2]) if words[0] in ("DEL", "RESTORE", "EXEC") else None
    state.restore(0)
    assert sent[1:] == [("DEL", b"new"), ("RESTORE", b"cart:1"), ("RESTORE", b"cart:2"), ("EXEC",), ("RESTORE", b"job"), ("EXEC",)]


def test_a_full_server_is_restored_after_room_has_been_made(cache):
    state = cache.begin()
    cache.put(b"cart:1", Value(b"changed"))
    cache.put(b"ballast", Value(b"x"), 2)
    cache.refuse = lambda *words: FULL if words[0] in ("MULTI", "RESTORE") and (2, b"ballast") in cache.keys else None
    cache.open()
    state.restore(0)
    assert cache.keys == KEYS


def test_keys_that_a_restore_evicts_are_an_error(cache):
    cache.evicted = 7
    state = cache.begin()
    cache.put(b"cart:1", None)
    cache.refuse = lambda *words: setattr(cache, "evicted", 8) if words[0] == "RESTORE" else None
    assert catch(state.restore, 0).seen == "cache is full, and evicted 1 keys while it was restored"


@pytest.mark.parametrize(("replicas", "waits"), [(0, []), (2, [("WAIT", 2, 2000)])])
def test_a_restore_waits_for_the_replicas(cache, replicas, waits):
    cache.info += "state=online\n" * replicas
    state = cache.begin()
    state.restore(0)
    cache.put(b"cart:1", None)
    state.restore(0)
    assert [command for command in cache.log if command[0] == "WAIT"] == waits


def test_a_key_that_cannot_come_back_costs_only_itself(cache):
    state = cache.begin()
    cache.keys = {(0, b"new"): Value(b"x")}
    cache.refuse = refuse(redis.ResponseError("bad payload"), "RESTORE", b"cart:2")
    assert catch(state.finish).seen == "1 key of cache could not be put back, such as cart:*: the server answered 'bad payload'"
    assert cache.keys.keys() == KEYS.keys() - {(0, b"cart:2")}


@pytest.mark.parametrize(("writes", "is_back"), [(2, True), (3, False)])
def test_the_last_restore_is_verified(cache, writes, is_back):
    state, late = cache.begin(), [b"late:%d" % number for number in range(writes)]
    cache.put(b"new", Value(b"x"))
    cache.refuse = lambda *words: cache.put(late.pop(), Value(b"x")) if words[0] == "DEL" and late else None
    if is_back:
        state.finish()
    else:
        assert catch(state.finish).seen.endswith("such as late:*: a client keeps writing")
    assert (cache.keys == KEYS) == is_back


def test_settings_and_accounts_that_were_changed_during_the_run_are_named(cache):
    cache.calls["acl|setuser"] = 1
    state = cache.begin()
    cache.calls.update(["config|set", "acl|deluser"])
    assert state.finish() == [f"{command} was run on cache, and was not undone" for command in ("CONFIG SET", "ACL DELUSER")]


@pytest.mark.parametrize(
    ("name", "value", "is_erased"),
    [(b"cart:1", None, True), (b"cart:1", Value(b"x"), False), (b"lock", None, False), (b"new", Value(b"x"), False)],
)
def test_only_a_removed_key_without_a_deadline_counts_as_erased(cache, name, value, is_erased):
    cache.keys[0, b"lock"] = Value(b"me", NOW + 900_000)
    state = cache.begin()
    cache.put(name, value)
    assert (state.is_erased(), cache.recover().is_erased()) == (is_erased, is_erased)


def test_the_complete_copy_loads_without_splitbrain(cache, tmp_path):
    cache.libraries, cache.keys = {b"lib": b"lib:1"}, {(0, b"cart"): Value(b"one"), (2, b"lock"): Value(b"me", NOW + 9)}
    cache.begin()
    assert (tmp_path / "complete.resp").read_text().splitlines() == [
        "FLUSHALL",
        "FUNCTION FLUSH",
        "FUNCTION LOAD lib:1",
        "RESTORE cart 0 one REPLACE ABSTTL",
        "SELECT 2",
        f"RESTORE lock {NOW + 9} me REPLACE ABSTTL",
    ]
    instructions = (tmp_path / INSTRUCTIONS).read_text()
    assert "copy of cache." in instructions
    assert "docker exec -i shop-cache-1 redis-cli -p 6380 --user app --pipe < complete.resp\n" in instructions
    assert cache.scripts == []
    cache.info += "valkey_version:8\n"
    cache.begin()
    assert " valkey-cli -p" in (tmp_path / INSTRUCTIONS).read_text()


def test_heal_shows_and_saves_what_it_overwrites(cache, tmp_path_factory):
    cache.libraries, saved = {b"lib": b"lib:1"}, tmp_path_factory.mktemp("saved")
    cache.begin().close()
    assert cache.recover().describe_changes() == []
    cache.keys = {(0, b"cart:1"): Value(b"changed"), (0, b"cart:3"): Value(b"new", NOW + 9), (2, b"job"): Value(b"three")}
    cache.libraries = {b"lib": b"lib:2"}
    recovery = cache.recover()
    assert recovery.describe_changes() == ["cache: keys cart:*: 1 added, 1 changed, 1 removed", "cache: functions changed"]
    recovery.save_current(saved)
    (script,) = saved.iterdir()
    assert [line for line in script.read_text().splitlines() if line != "SELECT 0"] == [
        "FUNCTION DELETE lib",
        "FUNCTION LOAD lib:2",
        "RESTORE cart:1 0 changed REPLACE ABSTTL",
        "DEL cart:2",
        f"RESTORE cart:3 {NOW + 9} new REPLACE ABSTTL",
    ]
    assert cache.list_written() == []
    assert recovery.restore() == []
    assert (cache.keys, cache.libraries) == (KEYS, {b"lib": b"lib:1"})


def test_functions_come_back_for_a_trial_and_a_refusal_is_a_loss(cache):
    cache.libraries = {b"kept": b"kept:1", b"lib": b"lib:1"}
    state = cache.begin()
    cache.libraries = {b"kept": b"kept:1", b"new": b"new:1"}
    state.restore(0)
    assert cache.libraries == {b"kept": b"kept:1", b"lib": b"lib:1"}
    cache.libraries, cache.keys = {}, {}
    cache.refuse = refuse(redis.ResponseError("NOPERM"), "FUNCTION", "LOAD")
    assert catch(state.restore, 0).seen == "cache refused a command: NOPERM"
    assert catch(state.finish).seen == "cache refused to take back its functions"
    assert cache.keys == KEYS


def test_a_removed_search_index_stops_the_trials_and_comes_back_at_the_end(cache, tmp_path, tmp_path_factory):
    cache.indexes, saved = {b"people"}, tmp_path_factory.mktemp("saved")
    cache.modules = [[b"path", b"/lib/search.so", b"args", [b"MAX", b"9"]], [b"path", b"", b"args", []]]
    state = cache.begin()
    assert state.explain_no_copy() == ""
    assert 'sh -c "$(cat load-rdb.sh)" < complete.rdb' in (tmp_path / INSTRUCTIONS).read_text()
    loader = (tmp_path / "load-rdb.sh").read_text()
    assert '"$client" -p 6380 --user app "$@"' in loader and ')" --loadmodule /lib/search.so MAX 9 >' in loader
    cache.indexes = {b"new"}
    state.save(1)
    assert state.explain_unrestorable(0, 1).startswith("a search index of cache was removed")
    assert catch(state.restore, 0).seen.startswith("a search index of cache was removed")
    assert cache.recover().describe_changes() == ["cache: search indexes may have changed"]
    cache.recover().save_current(saved)
    assert (saved / "complete.rdb").read_bytes() == b"new" and (saved / INSTRUCTIONS).exists()
    assert state.finish() == []
    assert cache.indexes == {b"people"}


@pytest.mark.parametrize(("command", "is_loaded"), [("FT.SEARCH", False), ("FT.ALIASDEL", True), ("flushall", True)])
def test_search_indexes_are_loaded_only_if_a_command_may_have_changed_them(cache, command, is_loaded):
    cache.indexes = {b"people"}
    state = cache.begin()
    cache.calls[command] += 1
    state.finish()
    assert any("REPLICAOF" in script for script in cache.scripts) == is_loaded


def test_a_new_search_index_is_dropped_without_a_load(cache):
    state = cache.begin()
    cache.indexes = {b"new"}
    state.finish()
    assert (cache.indexes, cache.scripts) == (set(), [])


@pytest.mark.parametrize(("ended", "why"), [(Exit(1, "a warning\nno login\n"), "no login"), (Exit(9), "sh exited with 9 in its container")])
def test_a_search_index_without_a_copy_is_announced_and_its_removal_is_a_loss(cache, ended, why):
    cache.indexes, cache.script_exit = {b"people"}, ended
    state = cache.begin()
    assert state.explain_no_copy() == f"the search indexes of cache cannot be copied: {why}"
    cache.indexes, cache.keys = set(), {}
    assert catch(state.finish).seen == "the search indexes of cache were not put back: there is no copy of them"
    assert cache.keys == KEYS


def test_a_failed_dump_of_the_rdb_file_is_an_error(tmp_path):
    link = MagicMock(connection=SimpleNamespace(username="", password=""), **{"call.return_value": b"tcp_port:1"})
    error = catch(redis_copy.dump_rdb, Site("cache", None, None, None), link, tmp_path)
    assert error.seen == "the search indexes of cache cannot be copied: no program can be run beside the server"
    assert not (tmp_path / redis_copy.LOADER_FILE).exists()


def test_a_hash_whose_fields_have_all_expired_is_no_loss(cache):
    state = cache.begin()
    cache.put(b"cart:1", None)
    put = cache.put
    cache.put = lambda name, value, database: put(name, None, database)  # the server accepts the hash, and drops it
    assert state.finish() == []


def test_a_key_that_a_full_server_refuses_to_show_is_not_taken_for_absent(cache):
    state = cache.begin()
    cache.put(b"cart:1", Value(b"changed"))
    cache.refuse = lambda *words: {"MULTI": FULL, "DUMP": redis.ResponseError("NOPERM")}.get(words[0])
    assert catch(state.save, 1).seen == "cache refused a command: NOPERM"
