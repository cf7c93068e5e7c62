"""Tests that a probe that has arrived counts, even if the agent is not scheduled again until after its deadline."""

import contextlib
import itertools
from types import SimpleNamespace

from splitbrain.nemeses.agent.network import probe


def test_probes_are_read_after_the_time_is_up(monkeypatch):
    monkeypatch.setattr(probe, "in_netns", lambda netns: contextlib.nullcontext())
    monkeypatch.setattr(probe, "time", SimpleNamespace(monotonic=itertools.count().__next__))  # a second passes between any two calls
    path = probe.ProbePath("127.0.0.1", "127.0.0.1", "one", "other")
    assert probe.probe([path], expect_arrival=True).arrived == {path}
