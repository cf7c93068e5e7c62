"""A restore of Redis keeps its limits at their boundaries, and says exactly what it could not do."""

import re
from collections import Counter
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest
import redis

from splitbrain.harness.apps.recording.state import redis as restoring
from splitbrain.harness.apps.recording.state import redis_copy
from splitbrain.harness.apps.recording.state.programs import Exit
from splitbrain.harness.apps.recording.state.redis_definitions import read_definitions
from splitbrain.harness.apps.recording.state.redis_server import pair_up, read_max_bytes, read_time
from splitbrain.harness.apps.recording.state.restorable import INSTRUCTIONS, Site
from splitbrain.harness.core.errors import SetupError
from tests.harness.apps.recording.state.memory_redis import Value
from tests.harness.apps.recording.state.redis_restore_fixtures import KEYS, NOW, cache, refuse
from tests.harness.apps.recording.state.scripted_sql import catch

__all__ = ["cache"]  # a fixture
LONG = "x" * 201


def watch(cache, *verbs):
    """Return a list that gets each of these commands when it is sent."""
    sent = []
    cache.refuse = lambda *words: sent.append(words) if words[0] in verbs else None
    return sent


def test_privileges_are_tried_on_a_key_that_no_pattern_matches_and_nothing_is_run(cache):
    sent = watch(cache, "SELECT", "SCAN", "MULTI", "DUMP", "PTTL", "TYPE", "DEL", "RESTORE", "DISCARD", "EXEC")
    cache.open()
    key = next(words[1] for words in sent if words[0] == "DUMP")
    assert re.fullmatch(r"\^[0-9a-f]{16}\^", key)
    tried = [("DUMP", key), ("PTTL", key), ("TYPE", key), ("DEL", key), ("RESTORE", key, 0, "")]
    assert sent == [("SELECT", 0), ("SCAN", 0, "COUNT", 1), ("MULTI",), *tried, ("DISCARD",), ("MULTI",), ("EXEC",)]


def test_a_refusal_is_quoted_without_the_random_key_and_in_200_characters(cache):
    cache.refuse = lambda *words: redis.ResponseError(f"no {words[1]}{LONG}") if words[0] == "DUMP" else None
    error = catch(cache.open, kind=SetupError)
    assert error.seen == "cache refuses a command that is needed to restore it: no *" + "x" * 196
    assert error.way_out == "let the container's login run all commands on all keys (`+@all ~*`), and rename none of them"


def test_too_many_keys_or_a_stranger_are_refused_with_a_remedy(cache, monkeypatch):
    monkeypatch.setattr(restoring, "MAX_KEYS", 2)
    assert str(catch(cache.open, kind=SetupError)) == (
        "cache has more than 2 keys, too many to copy. Nothing was touched.\nhint: test with fewer keys."
    )
    cache.clients.append("addr=192.0.2.1:5 name= flags=N")
    assert catch(cache.open, kind=SetupError).way_out == "disconnect it, or run it as a service of the project"


def test_every_data_file_is_checked_also_if_its_name_is_no_utf8(cache):
    cache.settings["appendfilename"] = b"\xff.aof"
    cache.open()
    cache.check_paths.assert_called_once_with(["/data/dump.rdb", "/data/\ufffd.aof", "/data/aof"])


def test_the_servers_replies_are_read_in_their_units():
    link = MagicMock(**{"call.return_value": [b"12", b"999999"], "call_all.return_value": [None]})
    assert (read_time(link), read_max_bytes(link)) == (12_999, 512 * 1024 * 1024 * 9 // 10)
    catch(pair_up, [b"a name without a value"], kind=ValueError)


def test_only_commands_that_may_change_an_index_are_counted():
    link = MagicMock(**{"call_all.return_value": [b"OK", None, None]})
    counted = [b"cmdstat_flushdb", b"cmdstat__ft.create", b"cmdstat_FT._ALTERIFNX", b"cmdstat_ft.dictadd", b"cmdstat_FT.SYNUPDATE"]
    definitions = read_definitions(link, Counter([*counted, b"cmdstat_ft.info"]))
    assert (definitions.libraries, definitions.indexes, definitions.index_calls) == ({}, frozenset(), dict.fromkeys(counted, 1))
    link.call_all.assert_called_once_with([("SELECT", 0), ("FUNCTION", "LIST", "WITHCODE"), ("FT._LIST",)])


@pytest.mark.parametrize(("moved_ms", "written"), [(100, []), (-100, []), (101, [b"lock"])])
def test_before_redis_7_a_deadline_may_jitter_by_100_ms(cache, moved_ms, written):
    cache.refuse = refuse(redis.ResponseError("unknown command"), "PEXPIRETIME")
    cache.keys[0, b"lock"] = Value(b"me", NOW + 900_000)
    state = cache.begin()
    cache.put(b"lock", Value(b"me", NOW + 900_000 + moved_ms))
    state.finish()
    assert cache.list_written() == written


@pytest.mark.parametrize(("waited_ms", "written"), [(999, [b"lock"]), (1000, [])])
def test_a_key_whose_deadline_has_come_is_not_put_back(cache, waited_ms, written):
    cache.keys[0, b"lock"] = Value(b"me", NOW + 1000)
    state = cache.begin()
    cache.put(b"lock", None)
    cache.wait(waited_ms)
    assert (state.finish(), cache.list_written()) == ([], written)


def test_a_key_that_was_put_back_for_a_trial_is_written_again_only_at_the_end(cache):
    cache.keys[0, b"lock"] = Value(b"me", NOW + 900_000)
    state = cache.begin()
    cache.put(b"lock", None)
    state.restore(0)
    assert (cache.list_written(), cache.keys[0, b"lock"].deadline) == ([b"lock"], NOW + 900_001)
    state.restore(0)
    assert cache.list_written() == []
    state.finish()
    assert (cache.list_written(), cache.keys[0, b"lock"].deadline) == ([b"lock"], NOW + 900_000)


def test_a_value_whose_dump_differs_after_it_was_put_back_is_restored(cache):
    state = cache.begin()
    cache.put(b"cart:1", None)
    put = cache.put
    cache.put = lambda name, value, database: put(name, Value(b"in another order"), database)
    assert (state.finish(), cache.list_written()) == ([], [b"cart:1"])


@pytest.mark.parametrize(
    ("limit", "value", "batches"), [("BATCH", 2, [2, 2, 1]), ("BATCH_BYTES", 2, [2, 2, 1]), ("BATCH_BYTES", 0, [1] * 5)]
)
def test_each_transaction_is_as_large_as_the_limits_allow(cache, monkeypatch, limit, value, batches):
    monkeypatch.setattr(restoring, limit, value)
    cache.keys = original = {(0, b"k%d" % number): Value(b"x") for number in range(5)}
    state = cache.begin()
    cache.keys = {}
    cache.notify(None)
    sent = watch(cache, "RESTORE", "EXEC")
    state.restore(0)
    groups = "".join(words[0][0] for words in sent).split("E")
    assert ([len(group) for group in groups if group], cache.keys) == (batches, original)


def test_only_the_keys_with_a_notice_are_read(cache):
    state = cache.begin()
    cache.put(b"cart:1", Value(b"changed"))
    cache.log.clear()
    state.save(1)
    reads = [command for command in cache.log if command[0] in ("SCAN", "DUMP")]
    assert reads == [("DUMP", b"cart:1")] * 2  # in each database that has had keys


def test_a_value_of_the_largest_size_is_put_back(cache):
    cache.settings["proto-max-bulk-len"] = 100
    cache.put(b"big", Value(b"x" * 91))
    assert catch(cache.begin).way_out == "raise its proto-max-bulk-len and client-query-buffer-limit"
    cache.put(b"big", Value(b"x" * 90))
    state = cache.begin()
    cache.put(b"big", None)
    state.restore(0)
    assert cache.keys[0, b"big"] == Value(b"x" * 90)


def test_a_damaged_copy_stops_a_trials_restore_before_it_writes_and_costs_only_its_key_at_the_end(cache, tmp_path, monkeypatch):
    monkeypatch.setattr(restoring, "BATCH_BYTES", 0)
    state = cache.begin()
    (tmp_path / "contents").write_bytes((tmp_path / "contents").read_bytes().replace(b"three", b"wrong"))
    cache.keys = {(0, b"new:%d" % number): Value(b"x") for number in range(9)}
    cache.notify(None)
    problem = f"the copy {tmp_path}/contents is damaged"
    assert (catch(state.restore, 0).seen, cache.list_written()) == (problem, [])
    assert catch(state.finish).seen.endswith(f"job: {problem}")
    assert cache.keys.keys() == KEYS.keys() - {(2, b"job")}


@pytest.mark.parametrize(("error", "kind"), [(redis.ResponseError("BUSY script"), ConnectionError), (redis.ReadOnlyError(LONG), None)])
def test_a_server_that_accepts_no_write_is_not_asked_for_each_key(cache, error, kind):
    state, attempts = cache.begin(), []
    cache.keys = {}
    cache.refuse = lambda *words: attempts.append(words[1]) or error if words[0] == "RESTORE" else None
    caught = catch(state.finish, kind=kind or restoring.RestoreError)
    assert caught.args == ("BUSY script" if kind else "cache refused a command: " + "x" * 200,)
    assert attempts == [b"cart:1", b"cart:2", b"job"]


def test_everything_that_is_not_back_is_named(cache):
    cache.libraries = {b"lib": b"lib:1"}
    state = cache.begin()
    cache.libraries, cache.indexes, cache.keys = {}, {b"new"}, {}
    cache.refuse = lambda *words: redis.ResponseError(LONG) if words[0] in ("RESTORE", "FT.DROPINDEX") or "LOAD" in words else None
    assert catch(state.finish).seen.split("; ") == [
        "the search indexes of cache were not put back: the server lists others",
        "cache refused to take back its functions",
        f"3 keys of cache could not be put back, such as cart:*: the server answered '{'x' * 200}'",
    ]


def test_only_a_removed_index_stops_the_trials(cache):
    cache.indexes = {b"people"}
    state = cache.begin()
    for checkpoint, indexes in enumerate([{b"people", b"new"}, set()], start=1):
        cache.indexes = indexes
        state.save(checkpoint)
    removed = "a search index of cache was removed"
    reasons = [state.explain_unrestorable(*pair) for pair in ((0, 1), (1, 2), (2, 3))]
    assert reasons == ["", f"{removed} during or just after it, and is put back only at the end", ""]
    assert catch(state.restore, 0).seen == f"{removed}, as by a flush, and is put back only at the end"


def test_a_changed_setting_or_account_is_named_in_the_servers_words(cache):
    state = cache.begin()
    cache.calls["ACL|SETUSER"] += 1
    assert state.finish() == ["ACL SETUSER was run on cache, and was not undone"]


def test_heal_restores_the_keys_of_a_copy_that_has_no_definitions(cache, tmp_path, tmp_path_factory):
    cache.begin().close()
    (tmp_path / "definitions").unlink()
    cache.libraries, cache.indexes, saved = {b"lib": b"lib:1"}, {b"people"}, tmp_path_factory.mktemp("saved")
    for name in (b"cart:1", b"cart:2"):
        cache.put(name, None)
    recovery = cache.recover()
    assert recovery.describe_changes() == ["cache: keys cart:*: 2 removed"]
    recovery.save_current(saved)
    undoing = "SELECT 0\nDEL cart:1\nSELECT 0\nDEL cart:2\n"
    assert {path.name: path.read_text() for path in saved.iterdir()} == {"load-with-redis-cli--pipe.resp": undoing}
    assert (recovery.restore(), cache.keys, cache.libraries) == ([], KEYS, {b"lib": b"lib:1"})


def test_the_instructions_warn_of_what_loading_replaces(cache, tmp_path):
    cache.begin()
    assert (
        (tmp_path / INSTRUCTIONS).read_text().startswith("This is a complete copy of cache. Loading it replaces all that the server holds.")
    )


@pytest.mark.parametrize(("errors", "why"), [("first\nsecond\nno SYNC\n", "no SYNC"), (LONG, "x" * 200)])
def test_a_failed_dump_quotes_the_last_line_of_the_client(tmp_path, errors, why):
    link = MagicMock(connection=SimpleNamespace(username="", password=""), **{"call.return_value": b"tcp_port:1"})
    site = Site("cache", None, None, None, MagicMock(return_value=Exit(1, errors)))
    error = catch(redis_copy.dump_rdb, site, link, tmp_path)
    assert (error.seen, error.way_out) == (f"the search indexes of cache cannot be copied: {why}", "let its login run SYNC")
    redis_copy.explain_no_rdb(site, link)
    (dump, env, *_), (probe, *_) = (each.args for each in site.run_program.mock_calls)
    assert env == {} and probe[2].startswith("set -e\n") and probe[2].endswith(" EXIT\n")
    assert dump[2] == probe[2] + 'call --rdb "$folder/dump.rdb" >&2; cat "$folder/dump.rdb"'
