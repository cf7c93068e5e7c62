"""A fake replicated system whose primary fails over, and a run with a schedule against it."""

import time
from types import SimpleNamespace

from splitbrain.harness.check.timeline.intervals import fault_intervals
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.harness.history.read import read_history
from splitbrain.harness.store.plan import Plan
from splitbrain.workloads.set import SetWorkload
from testkit import virtual_time
from tests.harness.fake_fault_backend import FakeFaultBackend
from tests.harness.fake_load import FakeLoad, make_running
from tests.harness.lagging_database import NODES, LaggingDatabase, PlainTarget


class PartitioningBackend(FakeFaultBackend):
    """Records when the first partition began, and when everything was healed."""

    def __init__(self):
        super().__init__([0])
        self.cut_at = None

    async def mechanisms(self):
        return {"links": SimpleNamespace(works=True, name="fake", how="fake")}

    async def cut(self, token, pairs):
        self.cut_at = self.cut_at or time.monotonic()
        return {"in_place": True, "pairs": [{"src": source, "dst": destination} for source, destination in pairs]}

    def is_healed_for(self, seconds):
        return bool(self.done) and time.monotonic() - self.done[0] >= seconds


class FailingOver(PlainTarget):
    """n2 takes over from n1 at the first partition. After the heal, n1 needs `steps_down_s` to notice, and `ready_s` to serve."""

    ready_s = steps_down_s = 0.0

    async def primaries(self, site):
        if site.plane.cut_at is None:
            return ["n1"]
        return ["n2"] if site.plane.is_healed_for(self.steps_down_s) else ["n1", "n2"]

    async def ready(self, access):
        return None if access.node.name != "n1" or access.site.plane.is_healed_for(self.ready_s) else "it is rewinding"


def run_schedule(folder, target_class, schedule, time_limit=0.3):
    """Return the faults and the events of a run in virtual time."""
    (folder / "drill.toml").write_text(schedule)
    return virtual_time.run(lambda: run_faults(folder, target_class, time_limit=time_limit, schedule=str(folder / "drill.toml")))


async def run_faults(folder, target_class, failover_s=None, **settings):
    """Return the faults and the events of a run whose plan has these settings. Without `failover_s`, it hardly settles."""
    target = target_class({"ready_timeout": 10, "T": failover_s or 0.1, "store": LaggingDatabase(0)})
    plan = Plan("plain", workload="set", rate=50.0, healthy=0.1, **settings)
    workload = SetWorkload(WorkloadContext([node.name for node in NODES], 3, "", {}, "", 1))
    settle_s = 0.1 + 3 * target.steps_down_s if failover_s is None else None
    events = await FakeLoad(folder, plan, make_running(target, NODES, PartitioningBackend()), workload, settle_s).drive()
    return fault_intervals(read_history(folder / "history.jsonl")), events
