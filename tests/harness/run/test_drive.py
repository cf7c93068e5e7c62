"""The end of a run's load: the heal completes and settling takes its full time, even if the run is interrupted during either."""

import asyncio
from types import SimpleNamespace

import pytest

from splitbrain.harness.core import generators as gen
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.op import INVOKE
from splitbrain.harness.core.protocols.capabilities import ErrorTable, Register
from splitbrain.harness.core.protocols.cluster import ClusterDefaults, Status
from splitbrain.harness.core.protocols.fault import Running
from splitbrain.harness.core.protocols.target import Access, Node, Target
from splitbrain.harness.core.protocols.workload import Workload, WorkloadContext
from splitbrain.harness.core.readiness import await_recovery
from splitbrain.harness.history.read import read_history
from splitbrain.harness.run.load_driver import LoadDriver
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.plan import Plan
from tests.harness.fake_fault_backend import FakeFaultBackend

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

SETTLE_S = 0.6


class Client:
    errors = ErrorTable()

    async def open(self):
        pass

    async def close(self):
        pass

    async def read(self):
        return 1


class MinimalTarget(Target):
    name, up = "little", True

    def client_class(self):
        return Client

    def client(self, access):
        return Client()

    async def ready(self, access):
        return None if self.up else "it is down"


class ReadWorkload(Workload):
    name, read_only = "reads", frozenset({"read"})

    @classmethod
    def needs(cls, options):
        return Register

    def load(self):
        return gen.repeat({"f": "read"})

    def final(self):
        return gen.limit(1, gen.repeat({"f": "read", "value": "final"}))

    def apply(self, client, op):
        return client.read()


class FakeCluster(ClusterDefaults):
    def __init__(self, plane):
        self.nodes, self.plane = [Node("n1", 0)], plane

    async def status(self, node):
        return Status(True)


def drive(folder, heals, stop_when=None, up=True, **options):
    """Run until `stop_when(run)` interrupts it. Return (fault backend, ops, events, the start time of the final phase)."""

    async def drive_run():
        plane, stop, events = FakeFaultBackend(heals), asyncio.Event(), EventLog(folder / "events.jsonl")
        plan = Plan("little", workload="reads", rate=100.0, healthy=0.05, time_limit=0.2, concurrency="2", nodes=1)
        target = MinimalTarget({"ready_timeout": 0.2, "T": None, **options})
        target.up = up
        cluster, view = FakeCluster(plane), SimpleNamespace(on_op=lambda op: None, say=print)
        access = lambda name: Access(Node(name, 0), None, {}, 1.0)  # noqa: E731
        workload = ReadWorkload(WorkloadContext(["n1"], 2, "", {}, "", 1))
        setup = Setup(plan, target, ReadWorkload, {}, FakeCluster, ["n1"])
        run = LoadDriver(setup, Running(target, cluster, access), workload, events, view, folder, stop)
        run.settle_s = SETTLE_S

        async def interrupt():
            while not (hasattr(run, "healer") and stop_when(run)):
                await asyncio.sleep(0.005)
            stop.set()

        watch = asyncio.ensure_future(interrupt()) if stop_when else None
        await run.run(lambda: await_recovery(target, cluster, access, events))
        if watch is not None:
            await watch
        final = next(event["time"] for event in events.seen if event.get("phase") == "final")
        return plane, read_history(folder / "history.jsonl").ops, events.seen, (events.origin_ns + final) / 1e9

    return asyncio.run(drive_run())


@pytest.mark.slow
@pytest.mark.parametrize("stop_when", [None, lambda run: run.healer.healed_s], ids=["to its end", "interrupted while it settles"])
def test_final_reads_come_after_the_whole_settling_time(tmp_path, stop_when):
    plane, ops, _, final = drive(tmp_path, [0.05], stop_when)
    assert plane.begun == len(plane.done) == 1
    assert final - plane.done[0] >= SETTLE_S * 0.95
    assert ops[-1].type == "ok" and ops[-1].f == "read"


@pytest.mark.slow
def test_a_heal_that_was_interrupted_is_done_again_before_the_final_reads(tmp_path):
    plane, ops, _, final = drive(tmp_path, [0.3, 0.05], lambda run: run.cluster.plane.begun)
    assert (plane.begun, len(plane.done)) == (2, 1)
    assert final - plane.done[0] >= SETTLE_S * 0.95
    assert [op.type for op in ops if op.f == "heal" and op.type != INVOKE] == ["info", "ok", "ok"]


@pytest.mark.slow
def test_recovery_is_checked_even_if_heal_failed(tmp_path):
    _, ops, events, _ = drive(tmp_path, [SetupError("n1 could not be started", "nothing", "see its log")], up=False)
    assert [event["node"] for event in events if event["event"] == "not-recovered"] == ["n1"]
    _, heal = [op for op in ops if op.f == "heal" and op.type != INVOKE]
    assert heal.type == "fail" and heal.error.startswith("n1 could not be started")
    assert heal.value["not_recovered"][0]["node"] == "n1"


@pytest.mark.slow
def test_heal_waits_for_long_ready_timeout(tmp_path, monkeypatch):
    for module in ("splitbrain.harness.run.workers.interpreter", "splitbrain.harness.run.recovery.heal_worker"):
        monkeypatch.setattr(f"{module}.NEMESIS_TIMEOUT_S", 0.3, raising=False)
    _, ops, events, _ = drive(tmp_path, [0.0], up=False, ready_timeout=0.6)
    assert [event["node"] for event in events if event["event"] == "not-recovered"] == ["n1"]
    assert [op.type for op in ops if op.f == "heal" and op.type != INVOKE] == ["ok", "ok"]
