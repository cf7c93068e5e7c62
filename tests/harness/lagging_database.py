"""A fake database whose nodes lag behind, and a run against it."""

import time

from splitbrain.checkers.set_full import SetFull
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.jobs.case import extract_phases
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.harness.history.read import read_history
from splitbrain.harness.store.plan import Plan
from splitbrain.workloads.set import SetWorkload
from testkit import virtual_time
from tests.harness.fake_fault_backend import FakeFaultBackend
from tests.harness.fake_load import FakeLoad, make_running

NODES = [Node(f"n{i + 1}", i) for i in range(3)]


class LaggingDatabase:
    """A set on three nodes. n3 lags, and catches up `in_s` seconds after it is first asked. No node has the elements in `lost`."""

    def __init__(self, in_s, lost=()):
        self.added, self.lost, self.in_s, self.asked = [], set(lost), in_s, None

    @property
    def caught_up(self):
        self.asked = self.asked or time.monotonic()
        return time.monotonic() - self.asked >= self.in_s

    def shown(self, node):
        return [n for n in self.added if n not in self.lost and (node != "n3" or n < 3 or self.caught_up)]


class Client:
    def __init__(self, access):
        self.store, self.node = access.options["store"], access.node.name

    async def open(self):
        pass

    async def close(self):
        pass

    async def add(self, name, element, ext=None):
        self.store.added.append(element)

    async def elements(self, name, ext=None):
        return self.store.shown(self.node)[:: -1 if self.node == "n2" else 1]  # in any order


class PlainTarget(Target):
    name = "plain"

    def client_class(self):
        return Client

    async def ready(self, access):
        return None


def run_set_workload(folder, target, store, final_wait=30.0, time_limit=0.1, **planned):
    """Run in virtual time, without faults. Return (the verdict, the event `final-reads`, the final ok ops, the printed lines)."""

    async def drive_run():
        plan = Plan("plain", workload="set", rate=200.0, healthy=0.05, time_limit=time_limit, final_wait=final_wait, **planned)
        running = make_running(target({"ready_timeout": 0.2, "T": None, "store": store}), NODES, FakeFaultBackend([0]))
        workload = SetWorkload(WorkloadContext([node.name for node in NODES], 6, "", {}, plan.consistency, 1))
        load = FakeLoad(folder, plan, running, workload, settle_s=0.1)
        return await load.drive(), load.said

    events, printed = virtual_time.run(drive_run)
    history, phases = read_history(folder / "history.jsonl"), extract_phases(Events.of(events))
    verdict = SetFull().check(history, CheckContext(nodes=["n1", "n2", "n3"], phases=phases, is_run=True))
    final_reads_event = next((event for event in events if event["event"] == "final-reads"), None)
    begun = next(phase.start for phase in phases if phase.name == "final")
    return verdict, final_reads_event, [op for op in history.ops if op.time >= begun and op.type == "ok"], printed
