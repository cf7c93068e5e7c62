"""A container that was just restarted is watched until it has run for ten seconds, and no longer."""

import time
from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.docker.engine import states


@pytest.mark.parametrize(("age_s", "exits_at_s", "runs", "waited_s"), [(7, 99, True, 3), (0, 99, True, 10), (7, 9, False, 2)])
def test_the_watch_counts_from_the_start(monkeypatch, age_s, exits_at_s, runs, waited_s):
    slept = []
    monkeypatch.setattr(states, "time", SimpleNamespace(time=time.time, monotonic=lambda: sum(slept), sleep=slept.append))

    def inspect_container(_):
        is_running = age_s + sum(slept) < exits_at_s
        return {"RestartCount": 1, "State": {"StartedAt": "", "Running": is_running, "Restarting": not is_running}}

    engine = SimpleNamespace(api=SimpleNamespace(inspect_container=inspect_container), to_local_time=lambda _: time.time() - age_s)
    listed = {"Id": "db", "State": "running", "Status": f"Up {age_s} seconds"}
    assert states.classify_container(engine, listed, []).runs is runs
    assert sum(slept) == pytest.approx(waited_s, abs=0.5)
