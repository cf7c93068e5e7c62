"""The end of a run's load: the heal completes and settling takes its full time, even if the run is interrupted during either."""

import asyncio

import pytest

from splitbrain.harness.core import generators as gen
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.op import INVOKE
from splitbrain.harness.core.protocols.capabilities import ErrorTable, Register
from splitbrain.harness.core.protocols.cluster import Status
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.protocols.workload import Workload, WorkloadContext
from splitbrain.harness.history.read import read_history
from splitbrain.harness.store.plan import Plan
from tests.harness.fake_fault_backend import FakeFaultBackend
from tests.harness.fake_load import FakeLoad, make_running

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


async def report_running(node):
    return Status(True)


def drive(folder, heals, stop_when=None, up=True, **options):
    """Run until `stop_when(parts)` interrupts it. Return (fault backend, ops, events, the start time of the final phase)."""

    async def drive_run():
        plan = Plan("little", workload="reads", rate=100.0, healthy=0.05, time_limit=0.2, concurrency="2", nodes=1)
        plane, target = FakeFaultBackend(heals), MinimalTarget({"ready_timeout": 0.2, "T": None, **options})
        target.up = up
        running = make_running(target, [Node("n1", 0)], plane, status=report_running)
        load = FakeLoad(folder, plan, running, ReadWorkload(WorkloadContext(["n1"], 2, "", {}, "", 1)), SETTLE_S)
        events = load.events

        async def interrupt():
            while not stop_when(load.parts):
                await asyncio.sleep(0.005)
            load.stop.set()

        watch = asyncio.ensure_future(interrupt()) if stop_when else None
        await load.drive()
        if watch is not None:
            await watch
        final = next(event["time"] for event in events.log.for_users() if event.get("phase") == "final")
        return plane, read_history(folder / "history.jsonl").ops, events.log.for_users(), (events.origin_ns + final) / 1e9

    return asyncio.run(drive_run())


@pytest.mark.slow
@pytest.mark.parametrize(
    "stop_when", [None, lambda parts: parts.recovery.healer.healed_s], ids=["to its end", "interrupted while it settles"]
)
def test_final_reads_come_after_the_whole_settling_time(tmp_path, stop_when):
    plane, ops, _, final = drive(tmp_path, [0.05], stop_when)
    assert plane.begun == len(plane.done) == 1
    assert final - plane.done[0] >= SETTLE_S * 0.95
    assert ops[-1].type == "ok" and ops[-1].f == "read"


@pytest.mark.slow
def test_a_heal_that_was_interrupted_is_done_again_before_the_final_reads(tmp_path):
    plane, ops, _, final = drive(tmp_path, [0.3, 0.05], lambda parts: parts.plane.begun)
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
