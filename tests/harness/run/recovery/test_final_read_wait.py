"""Final reads wait for lagging replicas while these make progress, but not forever, and never in a way that hides a loss."""

import asyncio
from typing import ClassVar

import pytest

from splitbrain.harness.check.final_reads.final_wait import describe_final_wait
from splitbrain.harness.run.recovery import final_wait as final_wait
from splitbrain.harness.run.recovery.final_phase import LARGE_READ_TIMEOUT_S
from tests.harness.lagging_database import Client, LaggingDatabase, PlainTarget, run_set_workload


class TargetWithInSync(PlainTarget):
    async def in_sync(self, access):
        if access.node.name == "n1":
            return None
        return None if access.node.name == "n2" or self.opt["store"].caught_up else "its full resync is under way"


class DumpingClient(Client):
    async def dump(self, prefix):
        return {"set": sorted(self.store.shown(self.node))}


class TargetWithDumps(PlainTarget):
    def client_class(self):
        return DumpingClient


class SlowReadClient(Client):
    """A client whose set is slow to read. It records the timeouts that it was given."""

    limits: ClassVar[list[float]] = []

    def __init__(self, access):
        super().__init__(access)
        self.limit_s = access.timeout_s

    async def elements(self, name, ext=None):
        self.limits.append(self.limit_s)
        await asyncio.sleep(0.3)
        return await super().elements(name, ext)


class SlowReadTarget(PlainTarget):
    def client_class(self):
        return SlowReadClient


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    for name, value in {
        "REPLICAS_STALL_S": 0.6,
        "READS_STALL_S": 0.6,
        "PAUSE_S": 0.05,
        "MAX_PAUSE_S": 0.1,
        "MIN_REPORTED_WAIT_S": 0.1,
    }.items():
        monkeypatch.setattr(final_wait, name, value)


@pytest.mark.slow
@pytest.mark.parametrize(("target", "how"), [(TargetWithInSync, "in_sync"), (TargetWithDumps, "replicas"), (PlainTarget, "reads")])
def test_data_replicated_during_wait_is_not_lost(tmp_path, target, how):
    verdict, wait, reads, _ = run_set_workload(tmp_path, target, LaggingDatabase(0.4))
    [found] = verdict.at_end
    assert (wait["how"], wait["ended"], found.on_no_node, found.on_some_nodes) == (how, "in-sync", 0, 0)
    assert 0.3 < wait["waited_s"] < 3
    if how == "reads":  # a first read missed them: late, not lost
        assert verdict.counts.keys() == {"stale-read"} and found.late and found.late_reads == len(reads) // 3 - 1
    else:
        assert verdict.valid is True and len(reads) == 3


@pytest.mark.slow
@pytest.mark.parametrize(("target", "ended"), [(TargetWithInSync, "limit"), (TargetWithDumps, "standstill"), (PlainTarget, "standstill")])
def test_data_never_replicated_is_reported_missing_on_that_node(tmp_path, target, ended):
    limit_s = 1.0 if ended == "limit" else 30.0  # a standstill must not race with the limit
    verdict, wait, _, printed = run_set_workload(tmp_path, target, LaggingDatabase(1e9), final_wait=limit_s)
    [found] = verdict.at_end
    assert wait["ended"] == ended and 0.5 < wait["waited_s"] < 2
    assert found.on_no_node == 0 < found.on_some_nodes == found.not_on["n3"] == found.acknowledged - 3
    assert verdict.counts == {"lost-write": found.on_some_nodes}
    if target is TargetWithInSync:
        assert wait["behind"] == {"n3": "its full resync is under way"}
        assert printed == ["final reads wait up to 1 s for n3 (its full resync is under way)"]


@pytest.mark.slow
@pytest.mark.parametrize("target", [TargetWithInSync, TargetWithDumps, PlainTarget])
def test_waiting_hides_no_loss(tmp_path, target):
    verdict, _, _, _ = run_set_workload(tmp_path, target, LaggingDatabase(0.3, lost=[0, 1, 5]))
    [found] = verdict.at_end
    assert (found.on_no_node, found.on_some_nodes) == (3, 0) and verdict.counts["lost-write"] == 3


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("target", [TargetWithDumps, PlainTarget])
@pytest.mark.parametrize("planned", [{"full_final_wait": True}, {"consistency": "eventual-consistency"}], ids=["explicit", "eventual"])
def test_wait_outlasts_a_standstill(tmp_path, target, planned):
    verdict, wait, _, _ = run_set_workload(tmp_path, target, LaggingDatabase(1.5), **planned)
    assert wait["ended"] == "in-sync" and "lost-write" not in verdict.counts


@pytest.mark.slow
def test_explicit_wait_is_used_in_full_even_if_in_sync_sees_no_lag(tmp_path):
    class Optimist(PlainTarget):
        async def in_sync(self, access):
            return None

    _, wait, _, _ = run_set_workload(tmp_path, Optimist, LaggingDatabase(1e9), final_wait=1.0, full_final_wait=True)
    assert (wait["ended"], wait["limit_s"]) == ("limit", 1.0) and wait["waited_s"] >= 1.0


@pytest.mark.slow
def test_explicit_wait_outlasts_missed_dumps(tmp_path):
    class BusyClient(DumpingClient):
        async def dump(self, prefix):
            if self.node == "n3" and not self.store.caught_up:
                raise TimeoutError
            return await super().dump(prefix)

    class Busy(PlainTarget):
        def client_class(self):
            return BusyClient

    verdict, wait, _, _ = run_set_workload(tmp_path, Busy, LaggingDatabase(1.5), full_final_wait=True)
    assert (wait["how"], wait["ended"], verdict.valid) == ("replicas", "in-sync", True)


def test_no_wait_if_disabled_or_already_in_sync(tmp_path):
    (tmp_path / "a").mkdir()
    verdict, wait, reads, _ = run_set_workload(tmp_path / "a", PlainTarget, LaggingDatabase(0.3), final_wait=0)
    assert wait is None and len(reads) == 3 and verdict.counts.keys() == {"lost-write"}
    _, wait, reads, _ = run_set_workload(tmp_path, PlainTarget, LaggingDatabase(0))
    assert wait is None and len(reads) == 3


def test_wait_is_described_in_one_sentence():
    wait = {"how": "in_sync", "waited_s": 12.31, "limit_s": 30.0, "ended": "in-sync", "behind": {"n3": "its full resync is under way"}}
    assert describe_final_wait(wait) == ["final reads waited 12.3 s for lagging replicas (n3: its full resync is under way)"]
    assert "after 12.3 s" in describe_final_wait({**wait, "ended": "limit"})[0]
    assert describe_final_wait({**wait, "ended": "limit", "waited_s": 30.1}) == [
        "final reads began after 30 s, the limit (--final-wait); still behind: n3: its full resync is under way"
    ]
    assert describe_final_wait({**wait, "waited_s": 0.2}) == describe_final_wait({}) == []
    reads = {**wait, "how": "reads", "behind": {}}
    assert describe_final_wait(reads) == ["final reads were repeated for 12.3 s, until all nodes agreed"]
    assert describe_final_wait({**reads, "ended": "limit"})[0].endswith("for 30 s, the limit (--final-wait); nodes still differed")


def test_final_reads_of_whole_set_get_longer_timeout(tmp_path, monkeypatch):
    monkeypatch.setenv("SPLITBRAIN_SLOWDOWN", "1")
    verdict, _, reads, _ = run_set_workload(tmp_path, SlowReadTarget, LaggingDatabase(0.0), op_timeout=0.1)
    assert {op.node for op in reads if op.f == "read"} == {"n1", "n2", "n3"}
    assert verdict.valid is True
    assert set(SlowReadClient.limits) == {LARGE_READ_TIMEOUT_S}
