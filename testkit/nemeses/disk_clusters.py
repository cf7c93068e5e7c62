"""Runs every disk fault on a real cluster and measures its effect.

Usage: python -P -m testkit.nemeses.disk_clusters local|docker|ssh FOLDER (prints one JSON row per fault)
"""

import asyncio
import contextlib
import json
import os
import signal
import sys
import time
from pathlib import Path
from random import Random

from splitbrain.harness.clusters.backends.disks import EFFECTS_NEEDING_VOLUME
from splitbrain.harness.core.nemesis.fault import View
from splitbrain.harness.core.protocols.cluster import ClusterSpec, Ssh
from splitbrain.harness.core.protocols.recipe import Recipe, Service
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.settings.registry import find
from splitbrain.nemeses.bit_flip import BitFlip
from splitbrain.nemeses.chunks import Chunks
from splitbrain.nemeses.disk_eio import DiskEio
from splitbrain.nemeses.disk_full import DiskFull
from splitbrain.nemeses.disk_slow import DiskSlow
from splitbrain.nemeses.power import Power
from splitbrain.nemeses.truncate import Truncate
from testkit.harness.stored_events import to_pair
from testkit.nemeses.disk_lab import WRITER

NAMES = ["n1", "n2", "n3"]
TABLE = b"".join(number.to_bytes(4, "big") for number in range(16384))  # no chunk is like another


class DiskWriter(Target):
    """A target whose nodes append numbered records to two files: one is synced after each record, the other never."""

    name = "disk_writer_test"
    workloads = ("register",)
    ports = {"client": 7098}  # noqa: RUF012
    program = Path(__file__)

    def recipe(self):
        return Recipe(python=True, files={"writer.py": self.program}, binaries=("python3",))

    def service(self, node, site):
        return Service([site.program("python3"), "-I", "-u", site.file("writer.py"), site.data(node)])


class ServiceLog:
    """Reads a node's service log."""

    def __init__(self, logs, node):
        self.path = logs / node / "service.log"
        self.start()

    def start(self):
        """Ignore everything that has been logged so far."""
        self.at = self.path.stat().st_size if self.path.exists() else 0

    def lines(self):
        with self.path.open("rb") as file:
            file.seek(max(0, self.at - 1))
            if self.at:
                file.readline()  # skip the rest of a partly written line
            return [words[1:] for line in file if line.endswith(b"\n") and len(words := line.decode().split()) > 1]

    def done(self):
        return [(int(words[1]), float(words[2])) for words in self.lines() if words[0] == "did"]

    def last(self):
        return max((number for number, _ in self.done()), default=0)

    def errors(self):
        return sorted({words[1] for words in self.lines() if words[0] == "error"})

    def kept(self):
        return [(int(words[1]), int(words[2])) for words in self.lines() if words[0] == "kept"][-1]

    def mean_ms(self):
        took = [ms for _, ms in self.done()]
        return round(sum(took) / len(took), 1) if took else None


async def until(condition, seconds=15):
    end = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < end, f"not within {seconds} s"
        await asyncio.sleep(0.02)


async def no_primaries():
    return ()


class Tour:
    """Injects all disk faults, one after the other, into a running cluster."""

    def __init__(self, cluster, logs):
        self.cluster, self.plane = cluster, cluster.plane
        self.logs = {name: ServiceLog(logs, name) for name in NAMES}
        self.n1 = self.logs["n1"]
        self.tokens = iter(range(1, 100))

    async def rows(self):
        for each in self.logs.values():
            each.at = 0
        await until(lambda: all(each.last() > 20 for each in self.logs.values()))
        self.mechanisms = await self.plane.mechanisms()
        for step in (self.power(), self.measure_errors(DiskFull()), self.measure_errors(DiskEio()), self.slow()):
            yield await step
        for fault, params in ((BitFlip(), {"count": 5}), (Truncate(), {"bytes": 1000}), (Chunks(), {"chunk_kib": 1})):
            yield await self.damage(fault, params)

    async def inject(self, fault, targets, **params):
        token = str(next(self.tokens))
        view = View(NAMES, {}, no_primaries, Random(7), 1.0)
        outcome = await fault.inject(self.plane, token, targets, {**fault.params, **params}, view)
        assert outcome.result == "injected", (fault.name, outcome.why)
        return token, outcome.evidence

    async def heal(self, fault, token):
        outcome = await fault.heal(self.plane, token)
        assert outcome.result == "healed" and outcome.evidence["exercised"], (fault.name, outcome)
        assert await self.plane.traces() == []

    def row(self, fault, measured, after_heal):
        mechanism = self.mechanisms[fault.effect].name
        return {"fault": fault.name, "cluster": self.cluster.name, "mechanism": mechanism, "measured": measured, "after_heal": after_heal}

    async def writes_again(self):
        self.n1.start()
        await until(lambda: len(self.n1.done()) > 20)
        return {"errors": self.n1.errors(), "sync_ms": self.n1.mean_ms()}

    async def replace_agent(self):
        """Kill the agent and its watchdog and wait for a new one. The nodes' volumes must survive that."""
        before = self.plane.agent_pids
        if self.cluster.name == "ssh":  # these pids belong to the first host, and would mean other processes here
            assert (await self.cluster.exec("n1", ["kill", "-9", *map(str, before)])).code == 0
        else:
            for pid in before:
                os.kill(pid, signal.SIGKILL)
        await until(lambda: self.plane.agent_pids != before, 30)

    async def power(self):
        await self.replace_agent()
        await self.plane.settle_disks()
        start = self.n1.last()
        await until(lambda: self.n1.last() > start + 60)
        token, evidence = await self.inject(Power(), ["n1", "n2"])
        await asyncio.sleep(0.1)  # let its last output reach the log
        acknowledged = self.n1.last()
        assert all(shown["replayed"] for shown in evidence["nodes"].values())
        self.n1.start()
        await self.heal(Power(), token)
        await until(lambda: self.n1.last() > 5)
        synced, unsynced = self.n1.kept()
        after = await self.writes_again()
        apart_ms = abs(evidence["nodes"]["n1"]["at_ns"] - evidence["nodes"]["n2"]["at_ns"]) / 1e6
        figures = {"acknowledged": acknowledged, "synced_kept": synced, "unsynced_kept": unsynced, "apart_ms": round(apart_ms, 2)}
        return self.row(Power(), figures, after)

    async def measure_errors(self, fault):
        """Inject a fault that the writer sees as an error, and return its row."""
        self.n1.start()
        token, _ = await self.inject(fault, ["n1"])
        await until(lambda: self.n1.errors())
        errors = self.n1.errors()
        await self.heal(fault, token)
        return self.row(fault, {"errors": errors}, await self.writes_again())

    async def slow(self):
        before = (await self.writes_again())["sync_ms"]
        token, _ = await self.inject(DiskSlow(), ["n1"], kib_per_s=0, ops_per_s=8)
        self.n1.start()
        await until(lambda: len(self.n1.done()) > 5)
        slow = self.n1.mean_ms()
        await self.heal(DiskSlow(), token)
        await asyncio.sleep(0.3)  # let queued writes finish
        return self.row(DiskSlow(), {"sync_ms": slow, "sync_ms_before": before}, await self.writes_again())

    async def damage(self, fault, params):
        path = f"{self.cluster.data(self.cluster.nodes[2])}/table"
        await self.cluster.put("n3", path, TABLE)
        token, _ = await self.inject(fault, ["n3"], files="table", **params)
        now = await self.cluster.get("n3", path)
        await self.heal(fault, token)
        differ = sum(bin(a ^ b).count("1") for a, b in zip(TABLE, now, strict=False))
        measured = {"bits_differ": differ, "bytes_missing": len(TABLE) - len(now)}
        return self.row(fault, measured, {"damage_stays": await self.cluster.get("n3", path) == now})


async def print_rows(cls, folder, **reached):
    """Print the rows for one cluster, and check that nothing is left behind. `reached` holds extra arguments for ClusterSpec."""
    folder = Path(folder)
    DiskWriter.program = folder / "writer.py"
    DiskWriter.program.write_text(WRITER)
    events, run_id = [], f"disk{os.getpid() % 100000}x{int(time.time()) % 10000}"
    (folder / "run").write_text(run_id)
    nodes = [Node(name, index) for index, name in enumerate(NAMES)]
    spec = ClusterSpec(
        DiskWriter({}), {}, nodes, run_id, folder / "logs", folder / "work",
        lambda event: events.append(to_pair(event)), lambda words: print(words, file=sys.stderr),
        needs=EFFECTS_NEEDING_VOLUME, **reached,
    )  # fmt: skip
    cls.prepare(spec.target, False, lambda words: print(words, file=sys.stderr))
    cluster = cls(spec)
    try:
        await cluster.up()
        await cluster.start(NAMES)
        async with contextlib.aclosing(Tour(cluster, folder / "logs").rows()) as every:
            async for each in every:
                print(json.dumps(each), flush=True)
        assert (await cluster.plane.heal())["healed"]
    finally:
        await cluster.down()
    left = [file.read_text() for file in Path("/sys/block").glob("loop*/loop/backing_file")]
    assert not any(f"splitbrain-{run_id}-" in name for name in left), left
    assert not [event for event in events if event[0] == "unexpected-exit"], events
    return 0


def run_on_cluster(name, folder, figures):
    """Run `figures` on the named cluster. For ssh, create hosts first, and check afterwards that nothing is left on them."""
    if name != "ssh":
        cls = find("clusters", name)
        return cls.enclose(lambda: asyncio.run(figures(cls, folder)))
    from testkit.harness.ssh_hosts import Hosts

    hosts = Hosts(Path(folder) / "home", disks=NAMES)
    try:
        os.environ.update(hosts.env)
        code = asyncio.run(figures(find("clusters", name), folder, ssh=Ssh((",".join(NAMES),))))
        assert hosts.left() == []
        return code
    finally:
        hosts.close()


if __name__ == "__main__":
    sys.exit(run_on_cluster(sys.argv[1], sys.argv[2], print_rows))
