"""Real primaries recycle their logs, unless a setting keeps them, and a standby that has lost its WAL is not ready."""

import asyncio
import contextlib
import signal

import pytest

from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.protocols.log_recycling import Recycling
from splitbrain.targets.postgres.streaming import is_primary_or_streaming
from testkit.programs import require_program
from testkit.servers import NOBODY, PASSWORD, find_free_port, run_postgres, serve
from testkit.url_servers import wait_until
from tests.targets.postgres_primaries import ask, copy_primary, format_url
from tests.targets.store_servers import open_target, start_redis, start_redis_replica

pytestmark = [pytest.mark.cluster, pytest.mark.timing]
MB = 1 << 20


def open_access(url):
    target, site = open_target(url)
    return target, target.access(site.nodes[0], site, 20.0)


def recycle(url):
    target, access = open_access(url)
    return asyncio.run(target.recycle_log(access))


def list_segments(port):
    return {name for (name,) in ask(port, "select name from pg_ls_waldir()")}


def recycle_wal(port):
    """Return the outcome, and whether the segment that was being written is still there."""
    ((segment,),) = ask(port, "select pg_walfile_name(pg_current_wal_insert_lsn())")
    return recycle(format_url(port)), segment in list_segments(port)


@contextlib.contextmanager
def run_standby(folder, awaited_line):
    """Yield the access to a standby that retries so often that a probe meets its receiver."""
    port = find_free_port()
    command = [require_program("postgres"), "-D", "data", "-p", str(port), "-h", "127.0.0.1", "-k", folder, "-F"]
    with serve([*command, "-c", "wal_retrieve_retry_interval=20ms"], folder, awaited_line, signal.SIGQUIT, **NOBODY):
        yield open_access(format_url(port))[1]


def is_streaming(access):
    return asyncio.run(is_primary_or_streaming(access))


def test_a_standby_without_a_slot_loses_its_wal_and_is_never_ready():
    with run_postgres() as port, copy_primary(port) as folder:
        with run_standby(folder, "started streaming WAL") as access:
            wait_until(lambda: is_streaming(access))
        outcome, is_kept = recycle_wal(port)
        assert (outcome.held_by, is_kept) == ("", False)
        assert outcome.risk.change.settings == ("wal_keep_size=1GB",)
        with run_standby(folder, outcome.symptom) as access:
            assert not any(is_streaming(access) for _ in range(10))


@pytest.mark.slow
def test_a_standby_that_stays_connected_keeps_streaming():
    with run_postgres() as port, copy_primary(port) as folder, run_standby(folder, "started streaming WAL") as access:
        assert recycle_wal(port)[1] is False
        ((end,),) = ask(port, "select pg_current_wal_lsn()::text")
        wait_until(lambda: ask(port, f"select replay_lsn >= '{end}' from pg_stat_replication") == [(True,)])
        assert is_streaming(access)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("settings", "has_slot", "holder"),
    [
        (["wal_keep_size=64MB"], False, "wal_keep_size = 64MB"),
        ([], True, "the slot standby (until the disk is full)"),
        (["max_slot_wal_keep_size=1GB"], True, "the slot standby (up to max_slot_wal_keep_size = 1GB)"),
        (["archive_mode=on", "archive_command=false"], False, "the archiver"),
        (["synchronous_standby_names=ANY 1 (standby)"], False, "synchronous_standby_names"),
    ],
)
def test_wal_that_something_retains_is_not_dropped(settings, has_slot, holder):
    with run_postgres(*(f"--{setting}" for setting in settings)) as port:
        if has_slot:
            ask(port, "select pg_create_physical_replication_slot('standby', true)")
        outcome, is_kept = recycle_wal(port)
        assert is_kept and outcome.held_by.startswith(holder) and outcome.risk is None


@pytest.mark.slow
def test_archived_wal_is_recycled_and_the_risk_names_the_way_back():
    with run_postgres("--archive_mode=on", "--archive_command=true") as port:
        outcome, is_kept = recycle_wal(port)
        assert not is_kept and "restore_command" in outcome.risk.says


@pytest.mark.slow
def test_a_retention_that_the_test_could_exceed_is_left_alone():
    with run_postgres("--wal_keep_size=16MB") as port:
        segments = list_segments(port)
        with pytest.raises(Unsupported, match="wal_keep_size = 16MB"):
            recycle(format_url(port))
        assert list_segments(port) == segments


@pytest.mark.slow
def test_an_ordinary_user_is_told_what_it_takes():
    with run_postgres() as port:
        ask(port, f"create user shop password '{PASSWORD}'")
        with pytest.raises(Unsupported, match=r"only a superuser.*no slot or wal_keep_size"):
            recycle(format_url(port, "shop"))


def test_redis_overruns_its_backlog_and_keeps_its_keys_and_replicas():
    with start_redis() as primary, start_redis_replica(primary):
        primary.set("owned", "1")
        offset = primary.info()["master_repl_offset"]
        assert recycle(primary.url) == Recycling()
        info = primary.info()
        assert info["repl_backlog_first_byte_offset"] > offset + 1
        assert (primary.keys(), info["connected_slaves"], info["sync_full"]) == (["owned"], 1, 1)


@pytest.mark.parametrize("settings", [("--repl-backlog-size", 64 * MB), ("--maxmemory", 3 * MB, "--maxmemory-policy", "allkeys-lru")])
def test_redis_is_not_filled_at_the_risk_of_its_keys(settings):
    with start_redis(*settings) as primary:
        with pytest.raises(Unsupported, match="repl-backlog-size"):
            recycle(primary.url)
        assert "cmdstat_set" not in primary.info("commandstats")


def test_redis_that_needs_its_replica_cannot_move_on():
    with start_redis("--min-replicas-to-write", 1) as primary:
        assert "min-replicas-to-write" in recycle(primary.url).held_by
