"""A SQL server in memory with its states and recoveries, and a clock, for quick tests of restoring."""

from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from splitbrain.harness.apps.recording.state import sql
from splitbrain.harness.apps.recording.state.restorable import Site
from splitbrain.harness.apps.recording.state.sql_recovery import RestorableSql, SqlRecovery
from tests.harness.apps.recording.state.memory_sql import MemoryDumper, MemoryServer

SHOP = "the database shop in db"
ITEM = "the table item in db/shop"


class Bench:
    """A server, and the states and recoveries of its folder."""

    def __init__(self, folder):
        self.folder, self.notes, self.is_halted = folder, [], False
        self.server, self.check_paths = MemoryServer(), MagicMock()
        self.site = Site("db", None, None, self.check_paths, report=self.notes.append, is_application_halted=lambda: self.is_halted)
        self.dumper = MemoryDumper(self.site, self.server)
        self.before = self.server.dump()

    @property
    def shop(self):
        return self.server.databases["shop"]

    def open(self):
        return RestorableSql(self.site, self.server.connect, self.dumper)

    def begin(self):
        state = self.open()
        state.begin(self.folder)
        return state

    def recover(self):
        return SqlRecovery(self.site, self.server.connect, self.dumper, self.folder)

    def leave_run(self, has_dump=True):
        """Begin a run that dies, and return the recovery from it."""
        self.dumper.missing = None if has_dump else "dump"
        self.begin().close()
        return self.recover()

    def is_back(self):
        return self.server.dump() == self.before


@pytest.fixture
def db(tmp_path, monkeypatch):
    monkeypatch.setattr(sql, "OUTSIDER_WAIT_S", 0)
    return Bench(tmp_path)


@pytest.fixture
def clock(monkeypatch):
    """Makes each pause of a restore last one second, without waiting."""
    clock = SimpleNamespace(now=100.0)

    def sleep(seconds):
        assert seconds > 0
        clock.now += 1

    monkeypatch.setattr(sql, "time", SimpleNamespace(monotonic=lambda: clock.now, sleep=sleep))
    return clock
