"""A server does its background work only on a copy, and never in a way that changes the rows."""

import asyncio
import contextlib
from types import SimpleNamespace

import pytest

import splitbrain as sb
from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.subject import ChoreTried, Subject
from splitbrain.harness.core.protocols.target import get_declared_options
from splitbrain.harness.core.records.shared_data import SharedData
from splitbrain.harness.run.preflight.chores import record_chores
from splitbrain.targets.postgres import chores as postgres_chores
from tests.targets.accesses import make_accesses


def list_states(name, is_copy=True, shared_data=()):
    target_class = load_target_class(name)
    target = target_class({key: option.default for key, option in get_declared_options(target_class).items()})
    site = make_accesses(sb.Instance(name), **target.opt)[0].site
    site.is_copy, site.nodes = is_copy, site.nodes[:1]
    events, log = [], Events([Subject(shared_data=list(shared_data))])
    asyncio.run(record_chores(target, site, SimpleNamespace(now=lambda: 0, emit=events.append, log=log)))
    return [event.outcome.state if isinstance(event, ChoreTried) else event.tag for event in events]


def imitate_redis(monkeypatch, save="60 1", error=None, **info):
    """Return the list of the commands that it gets."""
    commands = []

    async def ask(access, *words):
        commands.append(words[0])
        if words == ("SAVE",) and error is not None:
            raise error
        fields = {"aof_enabled": 0, "rdb_changes_since_last_save": 0, "used_memory": 1000} | info
        return ["save", save] if words[0] == "CONFIG" else "\r\n".join(f"{name}:{value}" for name, value in fields.items())

    monkeypatch.setattr("splitbrain.targets.redis.topology.ask", ask)
    return commands


@pytest.mark.parametrize(
    ("server", "states", "saves"),
    [
        ({}, ["done"], True),
        ({"save": ""}, [], False),
        ({"error": sb.Definite("ERR")}, ["failed"], True),
        ({"error": sb.Definite("Background save already in progress")}, ["unknown"], True),
        ({"error": sb.Indefinite("no answer")}, ["warning"], True),
        ({"rdb_changes_since_last_save": 5}, ["unknown"], False),
        ({"rdb_changes_since_last_save": 5, "aof_enabled": 1}, ["done"], True),
        ({"used_memory": 1 << 30}, ["unknown"], False),
    ],
)
def test_a_snapshot(monkeypatch, server, states, saves):
    commands = imitate_redis(monkeypatch, **server)
    assert (list_states("redis"), "SAVE" in commands) == (states, saves)


def test_servers_that_share_their_files_are_not_asked(monkeypatch):
    commands = imitate_redis(monkeypatch)
    assert (list_states("redis", shared_data=[SharedData({"first": "/data", "second": "/data"})]), commands) == ([], [])


def test_a_running_project_is_not_asked(monkeypatch):
    commands = imitate_redis(monkeypatch)
    assert (list_states("redis", is_copy=False), commands) == ([], [])


@pytest.mark.parametrize(
    ("is_archiving", "polls", "states"),
    [
        (False, [], []),
        (True, [(None, 4), (True, 4)], ["done"]),
        (True, [(False, 5), (True, 5)], ["done"]),  # its second attempt succeeds
        (True, [(None, 5), (None, 6)], ["failed"]),
        (True, [], ["unknown"]),
    ],
)
def test_an_archive(monkeypatch, is_archiving, polls, states):
    answers = iter(polls)

    async def ask(statement, *values):
        if statement == postgres_chores.ARCHIVER_SQL:
            return [next(answers, (False, 4))]
        return [(is_archiving,)] if statement == postgres_chores.IS_ARCHIVING_SQL else [(4,)]

    monkeypatch.setattr(postgres_chores.topology, "connect", lambda access: contextlib.nullcontext(SimpleNamespace(ask=ask)))
    monkeypatch.setattr(postgres_chores, "POLL_S", 0.001)
    if states == ["unknown"]:
        monkeypatch.setattr(postgres_chores, "ARCHIVE_WAIT_S", 0.005)
    assert list_states("postgres") == states
