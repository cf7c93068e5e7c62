"""A test bed for disk faults: writer processes on their own volumes, in a separate mount namespace.

Each node appends numbered records to data/synced (with an fsync after each) and data/lazy (never synced). It prints each finished record
and the name of each error. Nothing outlives the lab, because only it holds its mount namespace and loop devices.
"""

import asyncio
import contextlib
import json
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

import pytest

from splitbrain.harness.clusters.backends.agent import AgentBackend
from splitbrain.harness.clusters.install import volumes
from splitbrain.harness.core.protocols.cluster import NodeLocation, Status
from splitbrain.harness.core.protocols.site import Node
from testkit.harness.stored_events import to_pair

AGENT = Path(__file__).parents[2] / "nemeses" / "agent"

WRITER = r"""
import errno, os, sys, time
folder = sys.argv[1]
kept = []
for name in ("synced", "lazy"):
    path = os.path.join(folder, name)
    lines = open(path, "rb").read().split(b"\n") if os.path.exists(path) else [b""]
    kept.append(sum(len(line) == 99 and line.strip(b"x").isdigit() for line in lines))
print("kept", *kept, flush=True)
files = [os.open(os.path.join(folder, name), os.O_CREAT | os.O_WRONLY | os.O_APPEND, 0o644) for name in ("synced", "lazy")]
number = 0
while True:
    number += 1
    record = (b"%d" % number).ljust(99, b"x") + b"\n"
    start = time.monotonic()
    try:
        os.write(files[1], record)
        os.write(files[0], record)
        os.fsync(files[0])
        print("did", number, round((time.monotonic() - start) * 1e3, 2), flush=True)
    except OSError as error:
        print("error", errno.errorcode[error.errno], flush=True)
        time.sleep(0.02)
    time.sleep(0.002)
"""


def skip_reason():
    """Return why disk faults cannot be tested on this machine, or "" if they can."""
    if os.geteuid() != 0:
        return "needs root: it makes file systems on loop devices"
    missing = [
        name for name in ("unshare", "nsenter", "mkfs.ext4") if shutil.which(name, path=os.environ["PATH"] + ":/usr/sbin:/sbin") is None
    ]
    if missing:
        return f"{', '.join(missing)} not installed"
    return "" if os.access("/dev/loop-control", os.W_OK) else "no loop devices"


needs_disks = pytest.mark.skipif(bool(skip_reason()), reason=skip_reason() or "disks")


class Writer:
    """One writer process and its output."""

    def __init__(self, argv):
        self.process = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)
        os.set_blocking(self.process.stdout.fileno(), False)
        self._rest, self.lines = b"", []

    def said(self):
        """Return the output so far, each line split into words."""
        with contextlib.suppress(BlockingIOError):
            while data := os.read(self.process.stdout.fileno(), 1 << 16):
                *lines, self._rest = (self._rest + data).split(b"\n")
                self.lines += [line.decode().split() for line in lines]
        return self.lines

    def done(self):
        """Return the number of the last acknowledged record."""
        return max((int(words[1]) for words in self.said() if words[0] == "did"), default=0)

    def errors(self):
        return {words[1] for words in self.said() if words[0] == "error"}

    def took_ms(self, since=0):
        """Return the duration of each record after `since`."""
        return [float(words[2]) for words in self.said() if words[0] == "did" and int(words[1]) > since]


class NoLinks:
    """A stand-in for the links backend, so that the agent probes no links."""

    mechanism = "none"


class DiskLab:
    """The test bed, which also serves as the AgentHost of its nodes."""

    links = NoLinks()

    def __init__(self, folder, count=2, there=None, needs=()):
        self.folder, self.run_id = Path(folder).resolve(), f"disks{os.getpid()}"
        self.nodes = [Node(f"n{i + 1}", i) for i in range(count)]
        self.there = there or [node.name for node in self.nodes]  # the other nodes exist in name only
        self.holder = subprocess.Popen(
            ["unshare", "--net", "--mount", "--propagation", "private", "sleep", "600"], stdin=subprocess.DEVNULL
        )
        self.writers, self.ended, self.events = {}, [], []
        self.held = []
        wait(lambda: Path(f"/proc/{self.holder.pid}/cmdline").read_bytes().startswith(b"sleep"), 5)
        places = {
            node: {"image": f"{self.folder}/{volumes.image_name(self.run_id, node)}", "mount": self.disk(node)} for node in self.there
        }
        argv = [sys.executable, "-I", str(AGENT), *volumes.make_arguments(self.run_id, places, autoclear=True, needs=needs)]
        self.volumes = json.loads(subprocess.run(self.inside(argv), capture_output=True, check=True).stdout)
        assert self.volumes["works"], self.volumes
        self.devices = self.volumes["devices"]
        self.held = [os.open(device, os.O_RDONLY) for device in self.devices.values()]
        self.plane = AgentBackend(self, lambda event: self.events.append(to_pair(event)), print)

    def inside(self, argv):
        """Return a command line that runs `argv` in the lab's namespaces."""
        return ["nsenter", f"--net=/proc/{self.holder.pid}/ns/net", f"--mount=/proc/{self.holder.pid}/ns/mnt", *argv]

    def disk(self, node):
        return f"{self.folder}/{node}/disk"

    def data(self, node):
        return f"{self.disk(node)}/data"

    def path(self, node, name):
        """Return the path by which the test can reach a node's file."""
        return Path(f"/proc/{self.holder.pid}/root{self.data(node)}/{name}")

    def agent_argv(self):
        return self.inside([sys.executable, "-I", "-u", str(AGENT)])

    async def place(self, node):
        status = await self.status(node)
        netns = f"/proc/{self.holder.pid}/ns/net"
        return NodeLocation(status.pids, netns, [], {}, "", self.data(node), self.disk(node), self.devices[node])

    async def kill(self, nodes):
        for node in nodes:
            self.writers[node].process.kill()
            self.writers[node].process.wait()

    async def start(self, nodes):
        for node in nodes:
            if node in self.writers:
                self.writers[node].said()
                self.ended.append(self.writers[node])
            self.writers[node] = Writer(self.inside([sys.executable, "-I", "-c", WRITER, self.data(node)]))
            await until(lambda node=node: self.writers[node].said(), 5)

    async def status(self, node):
        writer = self.writers.get(node)
        running = writer is not None and writer.process.poll() is None
        return Status(running, [writer.process.pid] if running else [], None if running or writer is None else writer.process.returncode)

    def close(self):
        for process in [*(writer.process for writer in self.writers.values()), self.holder]:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            process.wait()
        for fd in self.held:
            os.close(fd)
        wait(lambda: not self.left(), 5)

    def left(self):
        """Return this lab's remaining loop devices."""
        found = []
        for file in Path("/sys/block").glob("loop*/loop/backing_file"):
            with contextlib.suppress(OSError):
                if f"splitbrain-{self.run_id}-" in file.read_text():
                    found.append(file.parts[3])
        return found


@contextlib.asynccontextmanager
async def lab(folder, count=2, there=None, needs=()):
    """Yield a lab with running writers and an open fault backend."""
    made = DiskLab(folder, count, there, needs)
    try:
        await made.plane.open()
        await made.start(made.there)
        await until(lambda: all(writer.done() > 20 for writer in made.writers.values()), 10)
        yield made
    finally:
        await made.plane.close()
        made.close()
    assert not made.left()


def wait(condition, seconds):
    """Wait until the condition holds, and fail after `seconds`."""
    start = time.monotonic()
    while not condition():
        assert time.monotonic() - start < seconds, f"not within {seconds} s"
        time.sleep(0.01)


async def until(condition, seconds):
    """Like `wait`, but asynchronous."""
    start = time.monotonic()
    while not condition():
        assert time.monotonic() - start < seconds, f"not within {seconds} s"
        await asyncio.sleep(0.01)
