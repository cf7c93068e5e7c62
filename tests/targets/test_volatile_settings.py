"""Targets report the settings that a restart would undo, and none that differ between equal projects. The servers are imitated."""

import contextlib
import json
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from splitbrain.harness.core.decisions.restart_evidence import RestartEvidence
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.containers import Instance
from splitbrain.harness.core.protocols.site import Node
from splitbrain.targets.mariadb import settings as mariadb
from splitbrain.targets.redis import settings as redis
from tests.targets.loopback_nodes import scripted_server
from tests.targets.tls_servers import NODE, make_site, make_target

OPEN_USER = "user default on nopass ~* +@all"


def is_undone(present, restarted):
    return bool(RestartEvidence("", settings={"db": restarted}).explain_lost_settings({"db": present}))


@pytest.mark.parametrize(
    ("config", "user", "has_sentinel", "is_lost"),
    [
        ({"requirepass": "plum"}, OPEN_USER, False, True),
        ({}, "user default on #12ab ~* +@all", False, True),
        ({"replicaof": "other 6379"}, OPEN_USER, False, True),
        ({"replicaof": "other 6379"}, OPEN_USER, True, False),
        ({"replica-announce-ip": "10.0.0.7"}, "user default on nopass sanitize-payload ~* +@all", False, False),
    ],
)
async def test_redis(monkeypatch, config, user, has_sentinel, is_lost):
    target, site = make_target("redis"), make_site(1)
    site.nodes += [Node("n2", 1, instance=Instance("Redis", serves=False, ports={"sentinel": 26379}))] * has_sentinel

    async def read(config, user):
        words = [word for pair in ({"requirepass": "", "replicaof": ""} | config).items() for word in pair]
        monkeypatch.setattr(redis, "ask", AsyncMock(side_effect=[words, [user]]))
        return await target.read_volatile_settings(target.access(NODE, site))

    assert is_undone(await read(config, user), await read({}, OPEN_USER)) is is_lost


@pytest.mark.parametrize(
    ("changed", "persisted", "is_lost"),
    [({"max_connections": "77"}, [], True), ({"max_connections": "77"}, [("max_connections",)], False), ({"server_uuid": "b"}, [], False)],
)
async def test_mysql(monkeypatch, changed, persisted, is_lost):
    async def read(changed, persisted):
        answers = [[("8.4.0",)], list(({"max_connections": "151", "server_uuid": "a"} | changed).items()), persisted]
        monkeypatch.setattr(mariadb, "connect", lambda _: contextlib.nullcontext(SimpleNamespace(ask=AsyncMock(side_effect=answers))))
        return await make_target("mysql").read_volatile_settings(None)

    assert is_undone(await read(changed, persisted), await read({}, [])) is is_lost


@pytest.mark.parametrize(
    ("sessions", "may_read", "is_at_risk"),
    [([], True, False), (["splitbrain/a1b2c3/"], True, False), (["leader"], True, True), ([], False, True)],
)
async def test_no_fault_is_chosen_that_could_end_a_session_of_consul(sessions, may_read, is_at_risk):
    about = {"Config": {"Server": True, "Version": "1.7.3"}, "DebugConfig": {}, "Stats": {"consul": {"leader": "true"}}}
    answers = [
        about,
        "127.0.0.1:8300",
        [{"Allow": True}],
        [],
        ["127.0.0.1:8300"],
        [{"Name": name} for name in sessions],
        [{"Allow": may_read}],
    ]
    with scripted_server(*((200, json.dumps(answer)) for answer in answers)) as (port, _):
        survey = await make_target("consul").survey(make_site(port))
    assert {bool(survey.endangered_by.get(each)) for each in (Consequence.ENDS_PROCESS, Consequence.ISOLATES_NODE)} == {is_at_risk}
