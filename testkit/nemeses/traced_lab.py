"""A test bed for crash points: one node that runs any program under the tracer, with a fault agent, and without namespaces."""

import asyncio
import contextlib
import os
import sys
from pathlib import Path

from splitbrain.harness.clusters.backends.agent import AgentBackend
from splitbrain.harness.clusters.local.service_process import ServiceProcess
from splitbrain.harness.core.protocols.cluster import NodeLocation, Status
from splitbrain.harness.core.protocols.points import CALLS, DETAILS, UNTRACED, list_point_effects
from splitbrain.harness.core.protocols.site import Node
from splitbrain.nemeses.schedule.point_conditions import split_point

AGENT = [sys.executable, "-I", "-u", str(Path(__file__).parents[2] / "nemeses" / "agent")]
LIMIT_S = 30.0


class NoLinks:
    """A stand-in for the links backend, so that the agent probes no links."""

    mechanism = "none"


class TracedLab:
    """The AgentHost of the node n1."""

    links, traces_calls = NoLinks(), True

    def __init__(self, folder):
        self.folder, self.run_id, self.nodes = folder.resolve(), f"points{os.getpid()}", [Node("n1", 0)]
        self.data, self.record = self.folder / "data", str(self.folder / "record")
        self.data.mkdir()
        self.events, self.process, self.argv = [], None, []
        self.plane = AgentBackend(self, lambda event: self.events.append(event.tag), lambda line: None)
        self.points = self.plane.points

    def agent_argv(self):
        return [*AGENT, "of", self.run_id]

    async def run(self, script, wrapper=()):
        """Start a Python script in the data folder. `wrapper` is a command that runs the launcher."""
        self.argv = [*wrapper, str(self.folder / "launcher"), sys.executable, "-I", "-S", "-u", "-c", f"import os, time\n{script}"]
        await self.start(["n1"])

    async def start(self, nodes):
        if nodes and not (await self.status("n1")).running:
            if self.process is not None:
                self.process.close()
            self.process = ServiceProcess(self.argv, {}, str(self.data), "", self.folder / "log", lambda code: None)
            await self.points.adopt("n1", self.process.pid, str(self.data))

    async def kill(self, nodes):
        if self.process is not None:
            await self.process.kill()

    async def status(self, node):
        running = self.process is not None and self.process.exit_code is None
        return Status(running, [self.process.pid] if running else [])

    async def place(self, node):
        return NodeLocation((await self.status(node)).pids, "", [], {}, "", str(self.data))

    async def arm(self, text, key="p"):
        await self.points.arm(key, split_point(text, "a test").point, ["n1"])

    async def hit(self, key="p"):
        return await asyncio.wait_for(self.points.wait(key), LIMIT_S)

    async def output(self):
        """Wait for the program's exit, and return the lines that it printed."""
        await asyncio.wait_for(self.process.exited.wait(), LIMIT_S)
        return [line.partition(" ")[2] for line in (self.folder / "log").read_text().splitlines()]


@contextlib.asynccontextmanager
async def traced_lab(folder):
    """Yield a lab whose tracer watches and records every call. The fault agent starts only with `await lab.plane.open()`."""
    lab = TracedLab(folder)
    try:
        await lab.points.open([*AGENT, "trace", lab.run_id], list_point_effects((*CALLS, UNTRACED, DETAILS), record=True))
        (folder / "launcher").write_bytes(lab.points.launcher)
        (folder / "launcher").chmod(0o755)
        yield lab
    finally:
        await lab.plane.close()
        await lab.kill(["n1"])
        await lab.points.close()
        if lab.process is not None:
            lab.process.close()


async def wait_until(condition):
    """Wait until the function returns something true."""
    async with asyncio.timeout(LIMIT_S):
        while not condition():
            await asyncio.sleep(0.005)
