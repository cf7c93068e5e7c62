"""Only whole SQLite databases of a bearable size are adopted, and a restore writes only those that differ. The agent is a mock."""

from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from splitbrain.harness.apps.recording.state import sqlite
from splitbrain.harness.apps.recording.state.sqlite import SqliteState
from splitbrain.harness.apps.recording.state.sqlite_agent import BLOCK_BYTES, apply_patch, make_patch
from tests.harness.apps.recording.state.scripted_sql import catch

A, B, C = (letter * BLOCK_BYTES for letter in (b"a", b"b", b"c"))


class Agent:
    """The helper and its channel. `images` has the blocks of each database, and `errors` the answers for keys that fail."""

    def __init__(self):
        self.present, self.images, self.errors, self.known, self.requests = {}, {}, {}, {}, []
        self.steps, self.left_to_sqlite = [], []

    def add(self, key, size=512, kind="file", image=(A, B)):
        self.present[key] = SimpleNamespace(kind=kind, size=size)
        self.images[key] = list(image)

    def open_state(self):
        tree = SimpleNamespace(versions=self, name=lambda key: f"web:{key[1:]}", is_ignored="0/ignored".__eq__)
        tree.leave_to_sqlite = self.left_to_sqlite.append
        return SqliteState(tree, self)

    def locate(self):
        return ["the roots"]

    def connect(self):
        self.known = {}
        self.steps.append("connect")
        return SimpleNamespace(send=self.send, receive=self.receive, close=lambda: self.steps.append("disconnect"))

    def close(self):
        self.steps.append("close")

    def send(self, request, data):
        assert request.pop("roots") == ["the roots"]
        self.requests.append((request, data))

    def receive(self):
        request, data = self.requests[-1]
        key, known = request["key"], self.known.get(request["key"], [])
        if isinstance(error := self.errors.get(key), Exception):
            raise error
        if error:
            return error, b""
        if request["do"] == "read":
            self.known[key] = self.images[key]
            return make_patch(known, self.images[key])
        if request["do"] == "write":
            self.known[key] = self.images[key] = apply_patch(known, request, data)
        return {"is_database": bool(self.images[key])}, b""


@pytest.fixture
def agent(monkeypatch):
    monkeypatch.setattr(sqlite, "SqliteStore", lambda service, read: SimpleNamespace(service=service, read=read, begin_at=MagicMock()))
    monkeypatch.setattr(SqliteState, "_explain_unreadable", lambda self, key: "")  # these images are not databases
    return Agent()


def test_only_files_of_whole_pages_are_asked_about_and_only_databases_are_adopted(agent):
    for key, size in {"0/b": 1536, "0/a": 512, "0/empty": 0, "0/odd": 768, "0/ignored": 512, "0/gone": 512}.items():
        agent.add(key, size)
    agent.add("0/folder", kind="folder")
    agent.add("0/text", image=())
    agent.errors["0/gone"] = {"error": "no such file", "may_pass": False}
    state = agent.open_state()
    assert agent.requests == [({"do": "identify", "key": key}, b"") for key in ("0/a", "0/b", "0/gone", "0/text")]
    assert {key: store.service for key, store in state.stores.items()} == {"0/a": "SQLite", "0/b": "SQLite 2"}
    assert state.describe() == ["the SQLite database web:/a", "the SQLite database web:/b"]
    assert (agent.left_to_sqlite, state.left_out, agent.steps) == (["0/a", "0/b"], {}, ["connect"])


def test_at_most_eight_databases_of_64_mib_are_adopted(agent):
    for number in range(10):
        agent.add(f"0/{number}", (64 << 20) + (512 if number == 0 else 0))
    state = agent.open_state()
    assert list(state.left_out) == ["0/0", "0/9"]
    assert "64 MiB" in state.left_out["0/0"].why and "8 SQLite files" in state.left_out["0/9"].why
    assert agent.left_to_sqlite == list(state.stores) == [f"0/{number}" for number in range(1, 9)]


def test_an_old_sqlite_adopts_nothing_and_ends_the_agent(agent, monkeypatch):
    monkeypatch.setattr(sqlite, "sqlite3", SimpleNamespace(Connection=object, sqlite_version="3.31"))
    agent.add("0/a")
    why, hint = agent.open_state().left_out["0/a"]
    assert "3.31" in why and "Python" in hint
    assert agent.steps == ["connect", "disconnect", "close"]


def test_a_restore_sends_only_the_changed_blocks_and_tells_every_store(agent):
    agent.add("0/a")
    agent.add("0/b")
    state = agent.open_state()
    state.save(3)
    agent.images["0/b"] = [A, C, C]
    state.restore(3)
    writes = [each for each in agent.requests if each[0]["do"] == "write"]
    assert writes == [({"do": "write", "key": "0/b", "blocks": 2, "changed": [1]}, B)]
    for store in state.stores.values():
        store.begin_at.assert_called_once_with(A + B)
    assert catch(state.restore, 4).seen == "this state of SQLite could not be saved"


def test_only_the_named_database_is_locked(agent):
    agent.add("0/a")
    agent.add("0/b")
    agent.open_state().block_writes("SQLite 2", 1.5)
    assert agent.requests[2:] == [({"do": "lock", "key": "0/b", "seconds": 1.5}, b"")]


@pytest.mark.parametrize("may_pass", [False, True])
def test_an_error_is_final_unless_it_may_pass_and_a_store_gets_only_an_os_error(agent, may_pass):
    agent.add("0/a")
    state = agent.open_state()
    agent.errors["0/a"] = {"error": "it broke", "may_pass": may_pass}
    problem = "the SQLite database web:/a cannot be saved or restored: it broke"
    assert catch(state.save, 0, kind=ConnectionError if may_pass else sqlite.RestoreError).args == (problem,)
    assert catch(state.stores["0/a"].read, kind=ConnectionError).args == (problem,)
    assert agent.steps == ["connect"]


def test_a_lost_answer_ends_the_agent_and_the_next_call_starts_another(agent):
    agent.add("0/a")
    read = agent.open_state().stores["0/a"].read
    agent.errors["0/a"] = TimeoutError()
    catch(read, kind=TimeoutError)
    agent.errors.clear()
    assert (read(), agent.steps) == (A + B, ["connect", "disconnect", "close", "connect"])
