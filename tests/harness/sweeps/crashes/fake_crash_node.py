"""A fake node with its session and faults, on which the real crash runner acts and which lists the runner's steps."""

import asyncio
import itertools
from collections import defaultdict
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock

from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.nemesis.fault import Outcome
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.points import CallPattern, Hit
from splitbrain.harness.core.verdicts.verdict import Verdict
from splitbrain.harness.store.crashes import Crash
from splitbrain.harness.store.results import combine_verdicts
from splitbrain.harness.sweeps.crashes import runner as crashing

SYNC, WRITE = CallPattern("fsync", "./log"), CallPattern("write", "./log")
CHECKED = ["read", "check"]
RESTART = ["heal", *CHECKED]
SECOND_KILL = ["load 5", "inject kill", *RESTART]


def judge(valid):
    verdict = Verdict.unknown("no-final-read", "no read succeeded") if valid == "unknown" else Verdict(valid)
    return combine_verdicts("history", {"set": verdict}, "", [])


class Nodes(tuple):
    """A `Running`."""

    names, roles = ["n1"], {}


class FakeSession:
    """Each operation is a write, which succeeds while `world.accepts_writes`."""

    def __init__(self, world, workload):
        self.world, self.workload = world, workload
        self.ops, self.invoked_at, self.acknowledged, self.halted, self.is_loading = [], [], 0, False, False
        self.close, self.reconnect = AsyncMock(), MagicMock()

    async def load(self, ops, seconds=0.0):
        if ops > 0:
            self.world.steps.append(f"load {ops}")
            self.invoked_at += [0] * ops
            self.acknowledged += ops if self.world.accepts_writes else 0

    async def read(self):
        self.world.steps.append("read")

    def record(self, process, type_, f, value, error=""):
        self.ops.append(Op(len(self.ops), 0, process, type_, f, value, error or None))
        return len(self.ops) - 1

    def describe_last_error(self):
        return "; the last error was: locked"


class World:
    """One node, with everything that a runner acts on. `steps` lists what the runner did, and the other attributes say what happens."""

    def __init__(self, monkeypatch, folder):
        self.steps, self.verdicts, self.injections, self.healings = [], [], [], []
        self.is_running = self.starts = self.accepts_writes = self.is_hit = True
        self.maintenance = {}
        self.hit = Hit("key", "n1", 0, "before", "fsync", "log", to="", pid=1, thread=1, offset=0, size=0, result=None, previous=None)
        self.plane = AsyncMock(**{"traces.return_value": [], "points.begin_write.return_value": ""})
        self.plane.stop.side_effect = lambda token, nodes, limit_s: self.set_running(f"stop {' '.join(nodes)}", False)
        self.plane.kill.side_effect = lambda token, nodes: self.set_running(f"kill {' '.join(nodes)}", False)
        self.plane.undo.side_effect = lambda token: self.set_running("start", self.starts)
        self.cluster = AsyncMock(plane=self.plane, **{"status.side_effect": self.read_status})
        self.cluster.name = "docker"
        self.target = MagicMock(reforms=False, opt={"ready_timeout": 1}, ready=self.probe, maintenance=lambda: self.maintenance)
        self.watch = MagicMock(calls=defaultdict(list), beginnings=[1], kinds=["add"], mark=itertools.count(1).__next__)
        self.watch.configure_mock(update=AsyncMock(), forget=AsyncMock(), arm=AsyncMock(return_value="key"), wait_for_hit=self.wait_for_hit)
        self.watch.configure_mock(list_calls=AsyncMock(return_value=[]), has_recurred=AsyncMock(return_value=True))
        self.watch.list_unsynced.return_value, self.watch.list_done.return_value, self.watch.find_held.return_value = [], [], None
        self.events = MagicMock(log=Events(), now=itertools.count(0, 10**9).__next__)
        self.setup = MagicMock(failover_s=0.0)
        replaced = {
            "Session": lambda setup, running, workload, path, clock, mark: FakeSession(self, workload),
            "CallWatch": lambda points, run_id: self.watch,
            "list_serving_nodes": lambda target, cluster: ["n1"],
            "find": lambda group, kind: lambda: SimpleNamespace(params={"down": 1}, inject=self.inject_as(kind), heal=self.heal),
            "View": MagicMock(),
            "check_session": self.check,
            "await_recovery": AsyncMock(side_effect=lambda *arguments: [] if self.is_running else ["n1"]),
            "await_ready": AsyncMock(),
            "update_promise": AsyncMock(return_value=self.setup),
            "retry_hook": AsyncMock(side_effect=lambda target, hook, cluster, folder: self.steps.append(hook)),
            "load_until_point": AsyncMock(side_effect=lambda session, watch, crash, node, stop: self.steps.append("load to the point")),
            "load_until_delete": AsyncMock(),
            "WRITE_LIMIT_S": 0.02,
            "WRITE_POLL_S": 0.001,
        }
        for name, value in replaced.items():
            monkeypatch.setattr(crashing, name, value)
        running = Nodes((self.target, self.cluster, MagicMock()))
        self.runner = crashing.CrashRunner(self.setup, running, self.events, folder, "a1", asyncio.Event())
        self.runner.open_session(folder / "history.jsonl")

    def set_running(self, step, is_running):
        self.steps.append(step)
        self.is_running = is_running

    def read_status(self, node):
        assert node in self.runner.serving
        return SimpleNamespace(running=self.is_running)

    async def probe(self, access):
        return None if self.is_running else "it is down"

    async def wait_for_hit(self, key, crash, node, activity):
        assert (key, node) == ("key", "n1") and crash.point
        await asyncio.sleep(0)
        return self.hit if self.is_hit else "it never came"

    def inject_as(self, kind):
        async def inject(plane, token, nodes, params, view):
            assert plane is self.plane
            outcome = self.injections.pop(0) if self.injections else Outcome("injected")
            self.steps.append(f"inject {kind}")
            if isinstance(outcome, Exception):
                raise outcome
            self.is_running = self.is_running and (kind == "io_error" or outcome.result != "injected")
            self.last_injection = SimpleNamespace(token=token, nodes=nodes, params=params)
            return outcome

        return inject

    async def heal(self, plane, token):
        assert plane is self.plane and token
        if self.steps[-1] != "heal":
            self.set_running("heal", self.starts)
        return self.healings.pop(0) if self.healings else Outcome("healed")

    def check(self, setup, session, events, begun_ns):
        assert (setup, session, list(events)) == (self.setup, self.runner.session, list(self.events.log)) and begun_ns >= 0
        self.steps.append("check")
        return judge(self.verdicts.pop(0) if self.verdicts else True)

    async def crash(self, *arguments, **fields):
        return await self.runner.try_crash(Crash(*arguments, **{"max_ops": 9} | fields))
