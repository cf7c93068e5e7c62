"""Quotas in memory and a clock that a test sets, for tests of the runs' claims and leases."""

from types import SimpleNamespace

import pytest

from splitbrain.nemeses.agent.undo import claims
from splitbrain.nemeses.agent.undo.claims import Claims
from splitbrain.nemeses.agent.undo.kinds import KINDS, ValueKind

LEASE_S = 8.0
EMPTY = {"runs": {}, "things": {}}


class Killed(BaseException):
    """Stands for SIGKILL: no handler of errors sees it."""


class Quotas(ValueKind):
    """Limits in memory, of which the lowest wins. A write raises `error` if that is set, and with `is_applied` takes effect first."""

    name = "quota"

    def __init__(self):
        self.values = {"n1": 100, "n2": 50}
        self.error, self.is_applied = None, False

    def read(self, key):
        if key not in self.values:
            raise ProcessLookupError(key)
        return self.values[key]

    def write(self, key, value):
        if self.error is None or self.is_applied:
            self.values[key] = value
        if self.error is not None:
            raise self.error

    def combine(self, original, requests):
        return min(original, *requests)


@pytest.fixture
def quotas(monkeypatch):
    monkeypatch.setitem(KINDS, "quota", Quotas())
    return KINDS["quota"]


@pytest.fixture
def clock(monkeypatch):
    """The time of the leases, which passes only when a test sets `now`."""
    clock = SimpleNamespace(now=0.0, monotonic=lambda: clock.now, sleep=lambda seconds: None)
    monkeypatch.setattr(claims, "time", clock)
    return clock


@pytest.fixture
def folder(tmp_path):
    return tmp_path / "shared"


@pytest.fixture
def join(folder, clock):
    """Return a function that gives a run its claims in the test's own record."""

    def join(run):
        own = Claims()
        own.configure(run, LEASE_S, str(folder))
        return own

    return join
