"""A row waits for a late failover only where there can be one."""

import pytest

from splitbrain.harness.store.events import read_events
from testkit.simulation.running import run
from testkit.simulation.stores import Store

FAILOVER_S = 20


@pytest.mark.parametrize(("nodes", "waits"), [(1, False), (3, True)])
def test_only_a_lone_server_settles_in_less_than_a_failover_time(tmp_path, nodes, waits):
    assessment = run(tmp_path, Store(nodes=nodes, syncs=False), "--nemesis", "assess,power-cut", "-o", f"T={FAILOVER_S}")
    part = assessment.get_part("power-cut")
    began = {event["phase"]: event["time"] / 1e9 for event in read_events(part.folder / "events.jsonl") if event["event"] == "phase"}
    assert (began["final"] - began["settle"] > FAILOVER_S / 2) == waits
    assert assessment.rows["power-cut"].lost > 0
