"""The reads after a fault are few, leave most keys alone, and tell a lost write from one that is late or was deleted."""

import asyncio

import pytest

from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.harness.run.clients import write_sampler
from splitbrain.harness.run.clients.write_sampler import WritePool, WriteSampler, can_sample
from splitbrain.harness.run.workers.client_worker import ClientWorker
from splitbrain.harness.store.events import EventLog
from splitbrain.workloads.register import RegisterWorkload
from splitbrain.workloads.write_once import WriteOnceWorkload

WORKLOAD = WriteOnceWorkload(WorkloadContext(["n1", "n2"], 2, "", {}, "linearizable", 1))


def fill(pool, numbers, f="add"):
    for number in numbers:
        pool.observe(Op(number, 0, 0, "ok", f, {"key": f"k{number}", "value": number}))
    return pool


class Client:
    """Reads from a dict, or hangs without one."""

    def __init__(self, data):
        self.data = data

    def open(self):
        pass

    close = open

    def read(self, key, ext):
        return asyncio.sleep(60) if self.data is None else self.data.get(key)


def make_sampler(tmp_path, replicas, is_blocking=False):
    def make_workers():
        return [ClientWorker(WORKLOAD, lambda node: Client(replicas[node]), node, is_blocking) for node in replicas]

    events = EventLog(tmp_path / "events.jsonl")
    return WriteSampler(fill(WritePool("", True), (1, 2, 3)), make_workers, events, 10 if is_blocking else 0.3), events.log.for_users()


def test_samples_are_bounded_have_old_and_recent_writes_and_spare_most_keys():
    pool, sampled = WritePool("", False), set()
    for start in range(0, 800, 16):
        values = [write.value for write in fill(pool, range(start, start + 16)).choose()]
        assert len(values) <= 16 and values[0] < 16 and values[-1] >= start
        sampled.update(values)
    assert can_sample(WORKLOAD) and len(sampled) <= 800 / 8


@pytest.mark.parametrize("is_passive", [True, False])
def test_the_only_set_is_read_only_if_that_repairs_nothing(is_passive):
    pool = WritePool("", is_passive)
    pool.observe(Op(1, 0, 0, "ok", "add", 7))
    assert bool(pool.choose()) == is_passive


@pytest.mark.parametrize(("f", "change"), [("add", "remove"), ("write", "write"), ("write", "delete")])
def test_a_write_that_may_have_been_replaced_is_not_sampled(f, change):
    pool = fill(WritePool("k", True), (1, 2), f)
    pool.observe(Op(3, 0, 0, "invoke", change, {"key": "k1", "value": 1}))
    assert [write.value for write in pool.choose()] == [2]


@pytest.mark.parametrize("is_blocking", [True, False])
async def test_a_write_that_one_replica_lacks_is_undecided(tmp_path, is_blocking):
    sampler, events = make_sampler(tmp_path, {"n1": {"k1": 1, "k2": 2}, "n2": {"k1": 1}}, is_blocking)
    (undecided,) = await sampler.read_round(sampler.pool.choose())
    assert (events[-1]["present"], undecided.value, events[-1]["missing"], events[-1]["is_complete"]) == ([1], 2, [3], True)


async def test_a_node_that_hangs_may_have_the_write(tmp_path):
    sampler, events = make_sampler(tmp_path, {"n1": {}, "n2": None})
    await sampler.read_round(sampler.pool.choose())
    assert not events[-1]["is_complete"]


async def test_a_sample_waits_for_the_nodes_to_rejoin(tmp_path):
    sampler, events = make_sampler(tmp_path, {"n1": {}})
    absent = ["n1"]
    watching = asyncio.create_task(sampler.watch(lambda: bool(absent)))
    sampler.request()
    await asyncio.sleep(0.03)
    assert len(events) == 1
    absent.clear()
    async with asyncio.timeout(10):
        while len(events) == 1:
            await asyncio.sleep(0.01)
    watching.cancel()


async def test_a_late_write_of_unknown_outcome_is_no_loss(tmp_path):
    pool, events = WritePool("k", True), EventLog(tmp_path / "events.jsonl")
    pool.observe(Op(0, 0, 0, "info", "write", {"key": "k1", "value": 0}))
    worker = ClientWorker(RegisterWorkload(WORKLOAD.context), lambda node: Client({"k1": 0, "k2": 0, "k3": 3}), "n1")
    await WriteSampler(pool, lambda: [worker], events, 10).read_round(fill(pool, (1, 2, 3), "write").choose())
    assert (events.log.for_users()[-1]["missing"], events.log.for_users()[-1]["present"]) == ([2], [3])


async def test_a_node_that_stays_away_gets_one_sample_and_another_when_it_is_back(tmp_path, monkeypatch):
    monkeypatch.setattr(write_sampler, "MAX_REJOIN_WAIT_S", 0.001)
    monkeypatch.setattr(write_sampler, "ROUND_PAUSE_S", 0.001)
    sampler, events = make_sampler(tmp_path, {"n1": {}})
    absent = ["n2"]
    watching = asyncio.create_task(sampler.watch(lambda: bool(absent)))
    sampler.request()
    async with asyncio.timeout(10):
        for count, go_on in ((2, sampler.request), (3, absent.clear), (4, watching.cancel)):
            while len(events) < count:
                await asyncio.sleep(0.01)
            await asyncio.sleep(0.05)
            assert len(events) == count
            go_on()


async def test_an_error_that_ends_the_sampling_is_logged(tmp_path, caplog):
    sampler = WriteSampler(fill(WritePool("", True), [1]), lambda: 1 / 0, EventLog(tmp_path / "events.jsonl"), 1)
    sampler.request()
    await sampler.watch(lambda: False)
    assert "ZeroDivisionError" in caplog.text


async def test_a_sample_closes_its_connections(tmp_path, monkeypatch):
    closed = []
    monkeypatch.setattr(Client, "close", lambda client: closed.append(client))
    sampler, _ = make_sampler(tmp_path, {"n1": {}, "n2": None})
    await sampler.read_round(sampler.pool.choose())
    assert len(closed) == 2


def test_a_large_set_is_not_read():
    pool = WritePool("", True)
    for number in range(write_sampler.MAX_ELEMENTS + 1):
        pool.observe(Op(number, 0, 0, "ok", "add", number))
    assert not pool.choose()


async def test_an_element_that_is_removed_during_a_sample_is_not_missing(tmp_path):
    sampler, events = make_sampler(tmp_path, {"n1": {}})
    writes = sampler.pool.choose()
    sampler.pool.observe(Op(4, 0, 0, "invoke", "remove", {"key": "k1", "value": 1}))
    await sampler.read_round(writes)
    assert events[-1]["missing"] == [2, 3]


def test_the_last_write_before_a_fault_is_sampled():
    pool = fill(WritePool("", True), range(50))
    pool.observe(Op(50, 0, "nemesis:0", "invoke", "kill", {}))
    assert 49 in [write.value for write in fill(pool, range(51, 100)).choose()]
