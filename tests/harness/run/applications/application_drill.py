"""A fake application whose database fails over, and a run on it in virtual time."""

import asyncio
import time
from types import SimpleNamespace

from splitbrain.harness.check.checking import read_and_check
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.core.errors import Indefinite
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.protocols.cluster import ClusterDefaults
from splitbrain.harness.core.protocols.containers import Instance
from splitbrain.harness.core.protocols.entry_point import EntryPoint
from splitbrain.harness.core.protocols.optional import with_defaults
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.verdicts.fixes import Risk
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.run.applications.application import Application
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.run.preflight.risks import record_risks
from splitbrain.harness.run.watchers.node_follower import describe_nodes
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.plan import Plan, write_plan
from splitbrain.workloads.write_once import WriteOnceWorkload
from testkit import virtual_time
from tests.harness.fake_load import FakeLoad
from tests.harness.run.failing_over import PartitioningBackend

NODES = [*(Node(f"n{i + 1}", i, instance=Instance("FakeSQL")) for i in range(3)), Node("n4", 3, "api")]
SCHEDULE = '[[line]]\nat = "4s"\nfault = "partition"\ntarget = "primary"\nfor = "8s"\n'
FAILOVER_S = 4.0


class Backend(PartitioningBackend):
    async def undo(self, token):
        return {"in_place": True, "exercised": True}

    def measure_age_s(self):
        return -1 if self.cut_at is None else time.monotonic() - self.cut_at


class Client:
    """Its option `fails(the age of the first fault, the operation)` says when it gets an error."""

    def __init__(self, access):
        self.options, self.plane = access.options, access.site.plane

    async def open(self):
        pass

    async def close(self):
        pass

    async def _reach_data(self, operation):
        await asyncio.sleep(0.005)
        if self.options["fails"](self.plane.measure_age_s(), operation):
            raise Indefinite("connection already closed")
        return self.options["data"]

    async def write(self, key, value, ext=None):
        (await self._reach_data("write"))[key] = value

    async def read(self, key, ext=None):
        return (await self._reach_data("read")).get(key)


class Api(Target):
    name, workloads = "api", ("register",)

    def client_class(self):
        return Client

    async def ready(self, access):
        return None


class Database(Api):
    name = "fakesql"

    async def read_client_risks(self, access):
        return [Risk(("failover",), "replication is asynchronous", "Wait for a replica", ("wait=1",))]

    async def primaries(self, site):
        return ["n2" if site.plane.measure_age_s() > FAILOVER_S else "n1"]


def during_failover(age_s, operation):
    return 0 <= age_s < FAILOVER_S


def make_cluster():
    entry = EntryPoint("api", 8000, ("n4",), {"n4": ""}, 3)
    cluster = SimpleNamespace(nodes=NODES, plane=Backend(), apart={"n4": "runs python"}, entry_point=entry, run_id="ab12cd")
    return with_defaults(cluster, ClusterDefaults)


def run_drill(folder, api_fails, database_fails=during_failover, **settings):
    """Return the results and the events of a run."""
    (folder / "drill.toml").write_text(SCHEDULE)
    schedule = "" if "nemesis" in settings else str(folder / "drill.toml")
    plan = Plan("program", workload="write-once", rate=15.0, time_limit=13, schedule=schedule, promised="eventual-consistency", **settings)
    options = {"ready_timeout": 15.0, "T": FAILOVER_S}
    api, database = Api({**options, "fails": api_fails, "data": {}}), Database({**options, "fails": database_fails, "data": {}})
    cluster = make_cluster()
    running = Running(database, cluster, lambda name: database.access(next(node for node in NODES if node.name == name), cluster))
    setup = Setup(plan, database, WriteOnceWorkload, {}, ClusterDefaults, [], application=api)

    async def drive():
        events = EventLog(folder / "events.jsonl")
        events.emit(describe_nodes(running))
        application = Application(setup, running, events)
        application.record()
        await application.bring_up(folder)
        await record_risks(setup, running.access("n1"), events.emit)
        workload = setup.make_workload(application.nodes, cluster.run_id)
        await FakeLoad(folder, plan, running, workload, events=events, application=application).drive()
        events.phase("end")
        return events.log.for_users()

    events = virtual_time.run(drive)
    write_plan(plan, folder / "plan.toml")
    _, results = read_and_check(folder, CheckRequest())
    print(make_report(results).format_run(False))
    assert not results.incomplete
    return results, events
