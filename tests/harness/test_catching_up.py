"""Final reads wait for lagging replicas while these make progress, but not forever, and never in a way that hides a loss."""

import asyncio
from typing import ClassVar

import pytest

from splitbrain.harness.judge.final_wait import waited_text
from splitbrain.harness.run import final_wait as catching_up
from splitbrain.harness.run.drive import GROWN_S
from tests.harness.lagging_store import Client, Plain, Store, run


class Knows(Plain):
    async def in_sync(self, access):
        if access.node.name == "n1":
            return None
        return None if access.node.name == "n2" or self.opt["store"].caught_up else "its full resync is under way"


class Dumping(Client):
    async def dump(self, prefix):
        return {"set": sorted(self.store.shown(self.node))}


class Dumps(Plain):
    def client_class(self):
        return Dumping


class Large(Client):
    """A client whose set is slow to read. It records the timeouts that it was given."""

    limits: ClassVar[list[float]] = []

    def __init__(self, access):
        super().__init__(access)
        self.limit_s = access.timeout_s

    async def elements(self, name, ext=None):
        self.limits.append(self.limit_s)
        await asyncio.sleep(0.3)
        return await super().elements(name, ext)


class Slow(Plain):
    def client_class(self):
        return Large


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    for name, value in {"REPLICAS_STILL_S": 0.6, "READS_STILL_S": 0.6, "PAUSE_S": 0.05, "LONGEST_PAUSE_S": 0.1, "SAY_AFTER_S": 0.1}.items():
        monkeypatch.setattr(catching_up, name, value)


@pytest.mark.parametrize(("target", "how"), [(Knows, "in_sync"), (Dumps, "replicas"), (Plain, "reads")])
def test_what_arrives_in_time_is_not_lost(tmp_path, target, how):
    verdict, wait, reads, _ = run(tmp_path, target, Store(0.4))
    [found] = verdict.at_end
    assert (wait["how"], wait["ended"], found.on_no_node, found.on_some_nodes) == (how, "in-sync", 0, 0)
    assert 0.3 < wait["waited_s"] < 3
    if how == "reads":  # a first read missed them: late, not lost
        assert verdict.counts.keys() == {"stale-read"} and found.late and found.late_reads == len(reads) // 3 - 1
    else:
        assert verdict.valid is True and len(reads) == 3


@pytest.mark.parametrize(("target", "ended"), [(Knows, "limit"), (Dumps, "standstill"), (Plain, "standstill")])
def test_what_never_arrives_is_missing_there_and_told_so(tmp_path, target, ended):
    verdict, wait, _, printed = run(tmp_path, target, Store(1e9), final_wait=1.0)
    [found] = verdict.at_end
    assert wait["ended"] == ended and 0.5 < wait["waited_s"] < 2
    assert found.on_no_node == 0 < found.on_some_nodes == found.not_on["n3"] == found.acknowledged - 3
    assert verdict.counts == {"lost-write": found.on_some_nodes}
    if target is Knows:
        assert wait["behind"] == {"n3": "its full resync is under way"}
        assert printed == ["final reads wait 1 s at most for n3 (its full resync is under way)"]


@pytest.mark.parametrize("target", [Knows, Dumps, Plain])
def test_waiting_hides_no_loss(tmp_path, target):
    verdict, _, _, _ = run(tmp_path, target, Store(0.3, lost=[0, 1, 5]))
    [found] = verdict.at_end
    assert (found.on_no_node, found.on_some_nodes) == (3, 0) and verdict.counts["lost-write"] == 3


def test_nobody_waits_who_does_not_want_to_or_need_to(tmp_path):
    (tmp_path / "a").mkdir()
    verdict, wait, reads, _ = run(tmp_path / "a", Plain, Store(0.3), final_wait=0)
    assert wait is None and len(reads) == 3 and verdict.counts.keys() == {"lost-write"}
    _, wait, reads, _ = run(tmp_path, Plain, Store(0))
    assert wait is None and len(reads) == 3


def test_the_wait_is_told_in_a_sentence():
    wait = {"how": "in_sync", "waited_s": 12.31, "limit_s": 30.0, "ended": "in-sync", "behind": {"n3": "its full resync is under way"}}
    assert waited_text(wait) == ["final reads waited 12.3 s for replicas that were behind (n3: its full resync is under way)"]
    assert waited_text({**wait, "ended": "limit"}) == [
        "final reads after 30 s, the limit (--final-wait); still behind: n3: its full resync is under way"
    ]
    assert waited_text({**wait, "waited_s": 0.2}) == waited_text({}) == []
    reads = {**wait, "how": "reads", "behind": {}}
    assert waited_text(reads) == ["final reads were repeated for 12.3 s, until all nodes agreed"]
    assert waited_text({**reads, "ended": "limit"})[0].endswith("for 30 s, the limit (--final-wait); nodes still differed")


def test_reads_of_all_that_was_written_may_take_longer_than_other_operations(tmp_path, monkeypatch):
    monkeypatch.setenv("SPLITBRAIN_SLOWDOWN", "1")
    verdict, _, reads, _ = run(tmp_path, Slow, Store(0.0), op_timeout=0.1)
    assert {op.node for op in reads if op.f == "read"} == {"n1", "n2", "n3"}
    assert verdict.valid is True
    assert set(Large.limits) == {GROWN_S}
