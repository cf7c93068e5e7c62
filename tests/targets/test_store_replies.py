"""What the preflight checks of Redis, MongoDB and PostgreSQL conclude from a server's replies, without a server."""

import contextlib
from datetime import datetime, timedelta
from types import SimpleNamespace

import pytest

from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.targets.mongodb import reach as mongodb
from splitbrain.targets.mongodb.connection import PRIMARY
from splitbrain.targets.postgres import preflight as postgres
from splitbrain.targets.postgres.reach import SLOTS_SQL
from splitbrain.targets.redis import reach as redis
from splitbrain.targets.redis.cache_settings import is_persistence_switched_off
from splitbrain.targets.redis.preflight import _build_survey
from splitbrain.targets.sql.reach import Reach

NOW = datetime(2025, 1, 1)


def inspect_redis(config=(), **info):
    return redis.add_reach(Survey(), [redis.ServerFacts("db", {"role": "master", "maxclients": "9", **info}, dict(config), [], [])], "0")


@pytest.mark.parametrize("fields", ["state=stable_sync,lag=27", "offset=11918,lag=27"], ids=["dragonfly", "kvrocks"])
def test_a_healthy_replica_of_another_product_is_no_obstacle(fields):
    found = inspect_redis(slave0=f"ip=a,port=1,{fields}")
    assert not found.trouble and not found.warnings and "1 replica" in found.reaches[0]


@pytest.mark.parametrize(
    ("info", "stops", "is_refused"),
    [
        ({"aof_last_write_status": "err"}, "no", True),
        *(({"rdb_last_bgsave_status": "err"}, stops, stops == "yes") for stops in ("yes", "no")),
    ],
)
def test_a_server_that_cannot_write_to_its_disk_is_refused(info, stops, is_refused):
    assert ("MISCONF" in inspect_redis({"save": "60 1", "stop-writes-on-bgsave-error": stops}, **info).trouble) is is_refused


@pytest.mark.parametrize("info", [{"paused_actions": "write"}, {"master_failover_state": "waiting-for-sync"}])
def test_paused_writes_postpone_a_run(info):
    assert "paused writes" in inspect_redis(**info).trouble
    assert not inspect_redis(paused_actions="none", master_failover_state="no-failover").trouble


def test_a_memory_limit_that_info_omits_is_not_taken_for_none():
    assert "the memory limit of db" in inspect_redis().hidden[0] and not inspect_redis(maxmemory="0").hidden


@pytest.mark.parametrize(("flags", "is_risk"), [("oK", True), ("$E", True), ("hE", False), ("A", False)])
def test_only_events_that_a_run_causes_need_consent(flags, is_risk):
    assert bool(inspect_redis({"notify-keyspace-events": flags}, pubsub_patterns="1").risk) is is_risk


@pytest.mark.parametrize(
    ("aof", "withheld", "down_ms", "workload"),
    [("0", {}, 0, "set"), ("1", {}, 5000, "set"), ("1", {}, 0, "register"), ("0", {"ends-process": "no append-only file"}, 0, "register")],
)
def test_the_default_workload_reads_under_load_unless_writes_can_be_lost(aof, withheld, down_ms, workload):
    infos = {"n1": {"role": "master", "redis_version": "7.2.4", "aof_enabled": aof}}
    assert _build_survey(infos, len(withheld), withheld, down_ms, "").workload == workload


@pytest.mark.parametrize(
    ("version", "aof", "config", "is_cache"),
    [
        ("7.2.4", "0", {"save": ""}, True),
        ("7.2.4", "0", {"save": "3600 1"}, False),
        ("7.2.4", "1", {"save": ""}, False),
        ("7.2.4", "0", None, False),
        ("6.0.9", "0", {"save": ""}, False),
    ],
)
def test_only_an_explicit_setting_makes_redis_a_cache(version, aof, config, is_cache):
    assert is_persistence_switched_off(redis.ServerFacts("db", {"redis_version": version, "aof_enabled": aof}, config, [], [])) is is_cache


async def inspect_replica_set(hello, status=(), **replies):
    async def ask(database, command):
        return replies.get(next(iter(command)), {})

    primary = SimpleNamespace(ask=ask, role=PRIMARY, options={"w": "majority", "reads": "primary"})
    facts = mongodb.ServerFacts("a", {"setName": "rs", "hosts": ["a"], **hello}, dict(status), [], True)
    return await mongodb.add_reach(Survey(), primary, {"n1": facts}, "n1")


async def test_a_server_that_only_names_a_replica_set_can_be_tested():
    found = await inspect_replica_set({})  # as FerretDB answers
    assert not (found.unsafe or found.risk or found.reaches)


@pytest.mark.parametrize(("total_mb", "is_refused"), [(1100, True), (2000, False), (0, False)])
async def test_a_nearly_full_disk_is_refused(total_mb, is_refused):
    async def ask(database, command):
        disk = {"fsUsedSize": 1000 * mongodb.MB, "fsTotalSize": total_mb * mongodb.MB}
        return {"isMaster": {"ismaster": True, "setName": "rs", "hosts": ["a"]}, "dbStats": disk}.get(next(iter(command)), {})

    primary = SimpleNamespace(ask=ask, role=PRIMARY, run_id="", options={"w": "majority", "reads": "primary", "database": ""})
    found = await mongodb.add_reach(Survey(), primary, {"n1": await mongodb.read_facts(primary, "a")}, "n1")
    assert ("only 100 MB" in found.unsafe) is is_refused and ("disk space" in found.hidden[0]) == (not total_mb)


@pytest.mark.parametrize("hosts", [["a"], ["a", "b"]])
async def test_members_whose_change_streams_were_not_checked_are_mentioned(hosts):
    found = await inspect_replica_set({"hosts": hosts, "lastWrite": {"lastWriteDate": NOW}})
    assert any("change streams on the members" in text for text in found.hidden) == (len(hosts) > 1)


@pytest.mark.parametrize(
    ("state", "lag_s", "outcome"),
    [(2, 5, ""), (8, 5, "named"), (2, 300, "named"), (2, 900, "refused")],
    ids=["fresh", "down", "behind", "far"],
)
async def test_a_member_is_not_pushed_off_a_full_oplog(state, lag_s, outcome):
    member = {"name": "b", "state": state, "optimeDate": NOW - timedelta(seconds=lag_s)}
    found = await inspect_replica_set(
        {"lastWrite": {"lastWriteDate": NOW}},
        {"oplog": {"earliestOptime": SimpleNamespace(time=0), "latestOptime": SimpleNamespace(time=1000)}},
        replSetGetStatus={"members": [member]},
        replSetGetConfig={"config": {"members": [{"host": "a"}, {"host": "b"}]}},
        collStats={"maxSize": 1000 * mongodb.MB, "size": 1000 * mongodb.MB},
    )
    assert ("refused" if found.unsafe else "named" if "b, which is" in str(found.reaches) else "") == outcome


@pytest.mark.parametrize(("options", "is_risk"), [({}, True), ({"unlogged": True}, False)])
async def test_a_slot_on_a_standby_that_streams_every_table_needs_consent(monkeypatch, options, is_risk):
    async def ask(statement, *values):
        return [("cdc", "wal2json", True, True, None), ("copied", "pgoutput", False, True, 5)] if statement == SLOTS_SQL else []

    monkeypatch.setattr(postgres, "connect", lambda access: contextlib.nullcontext(SimpleNamespace(ask=ask)))
    await postgres._find_reach(SimpleNamespace(options=options), False, reach := Reach())
    assert [text.partition(" passes")[0] for text in reach.risks] == ["the slot cdc (wal2json)"] * is_risk and not reach.reaches
