"""What the survey tells the assessment about how a Redis keeps its data. The server is imitated."""

from unittest.mock import AsyncMock

import pytest

from splitbrain.harness.clusters.survey.client_site import ClientSite
from splitbrain.harness.core.decisions.target_loading import read_target_options
from splitbrain.harness.core.protocols.containers import Instance
from splitbrain.harness.core.protocols.site import Node
from splitbrain.targets.redis import Redis, members, preflight
from splitbrain.targets.redis.cache_settings import describe_cache_settings
from splitbrain.targets.redis.reach import ServerFacts

DEFAULT_SNAPSHOTS = "3600 1 300 100 60 10000"


@pytest.mark.parametrize(("snapshots", "is_cache"), [(DEFAULT_SNAPSHOTS, False), ("60 1", False), ("", True)])
async def test_the_survey_reports_the_persistence_and_the_data_folder(monkeypatch, snapshots, is_cache):
    info = {"role": "master", "connected_slaves": "0", "aof_enabled": "0", "redis_version": "7.0.15"}
    facts = ServerFacts("cache", info, {"save": snapshots, "dir": "/data"}, [], [])
    for name, answer in {"_inspect_server": info, "read_facts": facts, "_find_denial": "", "_has_other_writers": False}.items():
        monkeypatch.setattr(preflight, name, AsyncMock(return_value=answer))
    monkeypatch.setattr(members, "is_monitored", AsyncMock(return_value=False))
    monkeypatch.setattr(members, "find_absent_servers", AsyncMock(return_value=()))
    target = Redis(read_target_options(Redis, {}))
    node = Node("n1", 0, instance=Instance("Redis", ports={"client": 6379}))
    survey = await target.survey(ClientSite([node], target.opt, None, "abc123"))
    assert bool(survey.cache) is is_cache
    assert survey.data_folders == {"n1": ("/data",)}


@pytest.mark.parametrize(("is_copy", "is_monitored", "is_watched"), [(False, True, True), (False, False, False), (True, True, False)])
async def test_other_writers_are_watched_only_if_a_failover_could_harm_them(monkeypatch, is_copy, is_monitored, is_watched):
    info = {"role": "master", "connected_slaves": "0", "aof_enabled": "1", "redis_version": "7.0.15", "db0": "keys=5,expires=0"}
    infos = AsyncMock(side_effect=[{**info, "master_repl_offset": offset, "rdb_changes_since_last_save": offset} for offset in "12"])
    monkeypatch.setattr(preflight, "_inspect_server", infos)
    monkeypatch.setattr(preflight, "WRITE_SAMPLE_S", 0)
    monkeypatch.setattr(preflight, "_add_limits", AsyncMock(side_effect=lambda survey, *_: survey))
    for name, answer in {"is_monitored": is_monitored, "find_absent_servers": (), "find_absent_sentinels": ()}.items():
        monkeypatch.setattr(members, name, AsyncMock(return_value=answer))
    site = ClientSite([Node("n1", 0, instance=Instance("Redis", ports={"client": 6379}))], read_target_options(Redis, {}), None)
    site.is_copy = is_copy
    survey = await preflight.inspect_redis(site, site.options)
    assert infos.await_count == 1 + is_watched
    assert bool(survey.endangered_by) is is_watched


def describe_server(save=DEFAULT_SNAPSHOTS, **info):
    return ServerFacts("db", {"aof_enabled": "0", "redis_version": "7.0.15", **info}, {"save": save}, [], [])


EVICTING = describe_server(aof_enabled="1", maxmemory="1000", maxmemory_policy="allkeys-lru")


@pytest.mark.parametrize(
    ("servers", "is_cache"),
    [
        ([describe_server()], False),
        ([describe_server(save="")], True),
        ([describe_server(save="", aof_enabled="1")], False),
        ([describe_server(save="", redis_version="6.0.9")], False),
        ([EVICTING], True),
        ([describe_server(maxmemory="0", maxmemory_policy="allkeys-lru")], False),
        ([describe_server(maxmemory="1000", maxmemory_policy="volatile-lru")], False),
        ([describe_server(maxmemory="1000", maxmemory_policy="noeviction")], False),
        ([describe_server(save=""), describe_server()], False),
        ([describe_server(save=""), EVICTING], True),
    ],
)
def test_a_cache_stores_nothing_or_may_evict_any_key_on_every_server(servers, is_cache):
    assert bool(describe_cache_settings(servers)) is is_cache
