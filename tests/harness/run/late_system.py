"""A fake system that applies acknowledged writes later, or never, and a run against it in virtual time."""

import asyncio
import time
from collections import defaultdict

from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.jobs.case import extract_phases
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.history.read import read_history
from splitbrain.harness.store.plan import Plan
from testkit import virtual_time
from tests.harness.fake_load import FakeLoad, make_running
from tests.harness.lagging_database import PlainTarget
from tests.harness.run.failing_over import PartitioningBackend

PARTITION = '[[line]]\nat = 0\nfault = "partition"\ntarget = "n1"\n'


class Backlog:
    """Shows its nth write from `get_due_s(n)` seconds after the start of the run."""

    def __init__(self, get_due_s=lambda number: 0):
        self.get_due_s, self.count, self.written, self.taken = get_due_s, 0, defaultdict(list), set()

    @property
    def now_s(self):
        return time.monotonic() - virtual_time.Loop.now

    def put(self, key, value):
        self.written[key].append((self.get_due_s(self.count), value))
        self.count += 1
        return len(self.written[key]) - 1

    def list_records(self, key):
        now_s = self.now_s
        return [(offset, value) for offset, (due_s, value) in enumerate(self.written[key]) if due_s <= now_s]


class Backend(PartitioningBackend):
    async def undo(self, token):
        return {"in_place": True, "exercised": True}


class Client:
    def __init__(self, access):
        self.store, self.node, self.positions = access.options["store"], access.node.name, {}

    async def open(self):
        pass

    async def close(self):
        pass

    async def add(self, key, value, ext=None):
        return self.store.put(key, value)

    write = send = enqueue = add

    async def elements(self, key, ext=None):
        return [value for _, value in self.store.list_records(key)]

    async def read(self, key, ext=None):
        return [None, *await self.elements(key)][-1]

    async def value(self, key, ext=None):
        return sum(await self.elements(key))

    async def txn(self, mops, ext=None):
        for f, key, value in mops:
            if f == "append":
                self.store.put(key, value)
        return [[f, key, await self.elements(key) if f == "r" else value] for f, key, value in mops]

    async def dequeue(self, key, ext=None):
        return None

    async def drain(self, key, ext=None):
        elements = set(await self.elements(key)) - self.store.taken
        self.store.taken |= elements
        return elements

    async def assign(self, topics, ext=None):
        self.positions = dict.fromkeys(topics, 0)

    async def seek(self, topic, offset, ext=None):
        self.positions[topic] = offset

    async def poll(self, ext=None):
        polled = {key: [each for each in self.store.list_records(key) if each[0] >= start] for key, start in self.positions.items()}
        self.positions |= {key: records[-1][0] + 1 for key, records in polled.items() if records}
        return polled


class Run:
    """A run of one workload. `beside` is a coroutine function that gets this object while the run goes on."""

    def __init__(self, folder, workload, store, client=Client, target=PlainTarget, nodes=1, faults="", options=(), beside=None, **planned):
        settings = {"rate": 30.0, "healthy": 1.0, "time_limit": 1.0, "consistency": "eventual-consistency"} | planned
        if faults:
            (folder / "drill.toml").write_text(faults)
            settings["schedule"] = str(folder / "drill.toml")
        self.folder, self.plan = folder, Plan("plain", workload=workload, **settings)
        self.nodes = {f"n{index + 1}": Node(f"n{index + 1}", index) for index in range(nodes)}
        context = WorkloadContext(list(self.nodes), 3, "", dict(options), self.plan.consistency, 1, is_promised=True)
        self.workload = find("workloads", workload)(context)
        self.target = type("Late", (target,), {"client_class": lambda _: client})({"ready_timeout": 30.0, "T": 1.0, "store": store})
        virtual_time.run(lambda: self._drive(beside))
        self.history = read_history(folder / "history.jsonl")

    async def _drive(self, beside):
        running = make_running(self.target, list(self.nodes.values()), Backend())
        load = FakeLoad(self.folder, self.plan, running, self.workload)
        self.cluster, self.events, self.stop, self.said = running.cluster, load.events, load.stop, load.said
        self.task = asyncio.create_task(beside(self)) if beside else None
        await load.drive()
        self.took_s = self.events.now() / 1e9

    def list_events(self, name):
        return [event for event in self.events.log.for_users() if event["event"] == name]

    def check(self, checker=""):
        events, spec = self.events.log.for_users(), self.workload.judges()[0]
        phases, expected = extract_phases(self.events.log), self.plan.consistency
        context = CheckContext(nodes=list(self.nodes), phases=phases, is_run=True, events=events, expected=expected)
        return find("checkers", checker or spec.name)(**({} if checker else spec.options)).check(self.history, context)
