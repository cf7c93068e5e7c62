"""Runs faults on a real cluster and observes each while it lasts and after its heal.

Three nodes (`docker_node.py`) report which peers they hear, their clock and their resources. Each fault is injected as in a real run. Its
row is printed only if the effect appeared and was gone afterwards. Faults that need versions or membership are in `change_clusters.py`.

Usage: python -P -m testkit.nemeses.tour local|relays|docker|attached|ssh FOLDER FAULT ...
"""

import asyncio
import contextlib
import itertools
import json
import os
import sys
import time
import traceback
from collections.abc import Awaitable, Callable
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

import docker
import pytest

from splitbrain.harness.clusters.clients.backend import ClientFaultBackend
from splitbrain.harness.clusters.docker.engine.images import recipe_tag
from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.nemesis.fault import Running, View
from splitbrain.harness.core.protocols.cluster import Attach, ClusterSpec, Ssh
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.harness.core.settings import registry
from splitbrain.nemeses.schedule.parameters import parse_parameters
from testkit.harness.docker_target import PORT, Echo
from testkit.harness.stored_events import to_pair

NAMES = ["n1", "n2", "n3"]
SHORT_TIMEOUT_S, LONG_TIMEOUT_S = 0.4, 15.0


class NodeConnection:
    """A persistent connection to a node, which could not accept a new one under a descriptor limit."""

    def __init__(self, cluster, node):
        self.cluster, self.node, self.writer = cluster, node, None

    async def ask(self, words="?", within_s=5.0):
        """Send a request and return the reply. Raise OSError if there is none."""
        try:
            async with asyncio.timeout(within_s):
                if self.writer is None:
                    self.reader, self.writer = await asyncio.open_connection(*self.cluster.endpoint(self.node, PORT))
                self.writer.write(words.encode() + b"\n")
                if line := await self.reader.readline():
                    return json.loads(line)
                raise ConnectionError("the connection ended")
        except BaseException:
            self.close()
            raise

    async def until(self):
        """Retry until the node replies, and return the reply."""
        end = time.monotonic() + LONG_TIMEOUT_S
        while True:
            try:
                return await self.ask()
            except OSError:
                assert time.monotonic() < end, f"{self.node.name} says nothing"
                await asyncio.sleep(0.05)

    def close(self):
        if self.writer is not None:
            self.writer.close()
        self.writer = None


class Observation(NamedTuple):
    """A measurement (`at`), its format (`words`), and what it must show during the fault (`bites`) and afterwards (`over`)."""

    at: Callable[["Tour"], Awaitable[Any]]
    words: str
    bites: Callable[[Any], bool]
    over: Callable[[Any], bool]


async def count_greetings(tour, number=10):
    """Return how many greetings n2 receives from (n1, n3) while it receives `number` from n3."""
    first = (await tour.connections["n2"].until())["heard"]
    while True:
        now = (await tour.connections["n2"].until())["heard"]
        of_1, of_3 = (now.get(peer, 0) - first.get(peer, 0) for peer in ("n1", "n3"))
        if of_3 >= number:
            return of_1, of_3
        await asyncio.sleep(0.01)


async def answers(tour):
    """Report whether n1 answers, and how often its service has started. n2 must always answer."""
    await tour.connections["n2"].until()
    try:
        return f"an answer, by start {(await tour.connections['n1'].ask(within_s=SHORT_TIMEOUT_S))['starts']} of its service"
    except OSError:
        return "no answer"


async def clock(tour):
    """Return the offset and the rate of n1's wall clock."""
    first = await tour.connections["n1"].until()
    await asyncio.sleep(0.3)
    then = await tour.connections["n1"].until()
    return then["skew_ns"] / 1e9, 1 + (then["skew_ns"] - first["skew_ns"]) / 1e9 / (then["mono"] - first["mono"])


async def cpu(tour):
    """Return the shares of a CPU that n1 and n2 get at the same time."""
    found = await asyncio.gather(*(tour.connections[name].ask("spin 0.4", 30) for name in ("n1", "n2")))
    return [each["did"] for each in found]


async def memory(tour):
    """Report what happens when n1 allocates 64 MB."""
    await tour.connections["n1"].until()
    try:
        return f"it gets {(await tour.connections['n1'].ask('take 64', 3))['did']:g} MB"
    except TimeoutError:
        return "no answer within 3 s: what it runs is read from the disk again and again"
    except OSError:
        return "it is ended"


async def request_action(tour, what):
    await tour.connections["n1"].until()
    return (await tour.connections["n1"].ask(what))["did"]


async def priorities(tour):
    """Return how many different priorities n1's threads have within half a second, and the last ones."""
    seen = []
    for _ in range(10):
        seen.append(str(await request_action(tour, "threads")))
        await asyncio.sleep(0.05)
    return len(set(seen)), seen[-1]


async def reached(tour):
    """Return the nodes that answer n1's clients and those that answer n2's. All nodes must answer other connections."""
    for node in NAMES:
        await tour.connections[node].until()
    return [await answering(tour.clients[home]) for home in ("n1", "n2")]


async def answering(lines):
    """Return the names of the nodes that answer on these connections."""

    async def one(line):
        with contextlib.suppress(OSError):
            return bool(await line.ask(within_s=SHORT_TIMEOUT_S))
        return False

    reply = await asyncio.gather(*map(one, lines.values()))
    return "all" if all(reply) else " and ".join(name for name, answered in zip(lines, reply, strict=True) if answered)


HEARS = "n2 hears {0} greetings of n1 while it hears {1} of n3"
ANSWER = Observation(answers, "a question to the node: {}", lambda reply: reply == "no answer", lambda reply: reply != "no answer")
NAME = Observation(
    lambda tour: request_action(tour, "names"), "a node's question to its name server: {}", "no answer".__eq__, "an answer".__eq__
)
WALL = "its wall clock is {0:+.3f} s off, at a rate of {1:.2f}"
SHARES = "a busy node gets {0:.1%} of a CPU, another one beside it {1:.0%}"
THREADS = "priorities of its thread, seen within 0.5 s: {0}; policy and nice at last: {1}"
REACHED = "the run's clients that belong to n1 reach {0}, those of n2 {1}; everybody else reaches all"


def clients_reach(of_1, of_2):
    """Expect the clients of n1 and n2 to reach these nodes during the fault, and all nodes afterwards."""
    return Observation(reached, REACHED, [of_1, of_2].__eq__, ["all", "all"].__eq__)


LASTING_FAULTS: dict[str, tuple[dict[str, Any], Observation]] = {  # "fault[, variant]" -> (parameters, observation)
    "partition": ({}, Observation(count_greetings, HEARS, lambda n: n[0] == 0, lambda n: n[0] > n[1] / 2)),
    "clients": ({}, clients_reach("n2 and n3", "n2 and n3")),
    "partition, clients with n1": ({"clients_with": "target"}, clients_reach("n1", "n1")),
    "partition, clients with their nodes": ({"clients_with": "own"}, clients_reach("n1", "n2 and n3")),
    "flap": (
        {"period": 0.2},
        Observation(lambda tour: count_greetings(tour, 50), HEARS, lambda n: 0.1 < n[0] / n[1] < 0.9, lambda n: n[0] > 0.9 * n[1]),
    ),
    "dns": ({}, NAME),
    "kill": ({}, ANSWER),
    "stop": ({}, ANSWER),
    "pause": ({}, ANSWER),
    "clock, 5 s ahead": ({"offset": 5}, Observation(clock, WALL, lambda n: abs(n[0] - 5) < 0.01, lambda n: abs(n[0]) < 0.01)),
    "clock, drift, rate 3": (
        {"shape": "drift", "rate": 3.0},
        Observation(clock, WALL, lambda n: abs(n[1] - 3) < 0.05, lambda n: abs(n[0]) < 0.01 and abs(n[1] - 1) < 0.01),
    ),
    "slow_cpu": ({"percent": 5.0}, Observation(cpu, SHARES, lambda n: n[0] < min(0.08, n[1] / 1.5), lambda n: n[0] > max(0.08, n[1] / 2))),
    "memory": (
        {"headroom": 8.0},
        Observation(memory, "a node that takes 64 MB more: {}", lambda reply: reply != "it gets 64 MB", "it gets 64 MB".__eq__),
    ),
    "fds": ({}, Observation(lambda tour: request_action(tour, "open"), "an open gives {}", "EMFILE".__eq__, "a descriptor".__eq__)),
    "scheduling": ({"every": 0.1, "idle": 0.5}, Observation(priorities, THREADS, lambda n: n[0] > 2, lambda n: n == (1, "[[0, 0]]"))),
}
RESTART_FAULTS = ("restart", "rolling")
NOTHING_TO_BREAK = {("local", "dns")}  # the fault is refused there; the tour also checks that there is nothing to break


async def no_primaries():
    return ()


class Tour:
    """Injects faults, one after the other, into a running cluster of Echo nodes."""

    def __init__(self, cluster):
        self.cluster, self.plane = cluster, ClientFaultBackend(cluster.plane, cluster.spec.emit)
        self.connections = {node.name: NodeConnection(cluster, node) for node in cluster.nodes}
        self.clients = {}  # home -> its lines, once the run's clients can be cut off
        self.tokens = iter(range(1, 100))
        self.running = Running(cluster.spec.target, cluster, self.access)

    async def rows(self, faults):
        """Yield one row for each fault: {"fault", "cluster", "mechanism", "measured", "after_heal"}."""
        try:
            for name in faults:
                yield await self.run_fault(name)
                assert await self.plane.traces() == [], name
        finally:
            for line in itertools.chain(self.connections.values(), *(lines.values() for lines in self.clients.values())):
                line.close()
            await self.plane.stop_relay()

    async def connect_clients(self):
        """Connect clients through the relay, as a run does if its faults may block them."""
        await self.plane.start_relay()
        sites = {home: self.plane.site(self.cluster, home) for home in NAMES}
        self.clients = {home: {node.name: NodeConnection(site, node) for node in self.cluster.nodes} for home, site in sites.items()}

    async def run_fault(self, name):
        if (self.cluster.name, name) in NOTHING_TO_BREAK:
            return await self.refused(name, LASTING_FAULTS[name][1])
        return await (self.run_restart(name) if name in RESTART_FAULTS else self.run_lasting(name, *LASTING_FAULTS[name]))

    def access(self, node):
        found = next(each for each in self.cluster.nodes if each.name == node)
        return Access(found, self.cluster, self.cluster.spec.target.opt, 1.0)

    async def observe(self, name, look, holds):
        """Measure until the result is as expected, and return it as text. On a busy machine, the first measurement may be too early."""
        end = time.monotonic() + LONG_TIMEOUT_S
        while not holds(seen := await asyncio.wait_for(look.at(self), 2 * LONG_TIMEOUT_S)):
            assert time.monotonic() < end, f"{name}: {seen}"
        return look.words.format(*seen if isinstance(seen, tuple | list) else [seen])

    async def inject(self, name, targets, given):
        fault, token = registry.find("faults", name.partition(",")[0])(), f"tour{next(self.tokens)}"
        view = View(NAMES, {}, no_primaries, Random(7), 1.0, running=self.running)
        outcome = await fault.inject(self.plane, token, targets, parse_parameters(fault, given, "a test", failover_s=1.0), view)
        assert outcome.result == "injected" and outcome.evidence["in_place"], (name, outcome)
        return fault, token, outcome.evidence

    async def run_lasting(self, name, given, look):
        """Inject a lasting fault into n1, heal it, and return its row."""
        for line in self.connections.values():
            await line.until()
        if look.at is reached and not self.clients:
            await self.connect_clients()
        fault, token, evidence = await self.inject(name, ["n1"], given)
        measured = await self.observe(name, look, look.bites)
        healed = await fault.heal(self.plane, token)
        assert healed.result == "healed" and healed.evidence["exercised"], (name, healed)
        return self.row(name, evidence, measured, await self.observe(name, look, look.over))

    async def refused(self, name, look):
        """Check that a fault is refused, and that what it would break does not work without it either."""
        seen = await self.observe(name, look, lambda reply: not look.over(reply))
        with pytest.raises(Unsupported) as refusal:
            await self.inject(name, ["n1"], {})
        return self.row(name, {"mechanism": "none"}, f"refused: {refusal.value}", f"without any fault, {seen}")

    async def run_restart(self, name):
        """Restart n1, or all nodes in turn, and return the row."""
        nodes = NAMES if name == "rolling" else ["n1"]
        before = {node: await self.connections[node].until() for node in NAMES}
        _, _, evidence = await self.inject(name, nodes, {})
        for line in self.connections.values():
            line.close()
        after = {node: await self.connections[node].until() for node in NAMES}
        restarted = [node for node in NAMES if after[node]["starts"] == before[node]["starts"] + 1]
        at = [after[node]["since"] for node in restarted]
        assert restarted == nodes and at == sorted(at) and at[0] > before["n1"]["mono"], (before, after)
        later = ", ".join(f"{node} {each - at[0]:.1f} s" for node, each in zip(restarted, at, strict=True))
        measured = f"the services that began anew: {later}" if len(restarted) > 1 else "n1's service began anew, no other did"
        return self.row(name, evidence, measured, "all nodes answer")

    def row(self, name, evidence, measured, after):
        return {"fault": name, "cluster": self.cluster.name, "mechanism": evidence["mechanism"], "measured": measured, "after_heal": after}


@contextlib.asynccontextmanager
async def running(cls, folder, target, attach=None, **more):
    """Yield a running cluster of three nodes, and check that no service exits unexpectedly."""
    may_exit, ended = set(), []

    def emit(event):
        kind, fields = to_pair(event)
        if kind == "may-exit":
            may_exit.update(fields["nodes"])
        elif kind == "may-exit-no-more":
            may_exit.difference_update(fields["nodes"])
        elif kind == "unexpected-exit" and fields["node"] not in may_exit:
            ended.append(dict(fields))

    nodes = [] if attach else [Node(name, index) for index, name in enumerate(NAMES)]
    cluster = cls(
        ClusterSpec(
            target, target.opt, nodes, f"tour{os.getpid()}", folder / "logs", folder / "work", emit,
            lambda words: print(words, file=sys.stderr), attach=attach, **more,
        )
    )  # fmt: skip
    try:
        await cluster.up()
        await cluster.start(NAMES)
        yield cluster
        assert (await cluster.plane.heal())["healed"]
    finally:
        await cluster.down()
    assert ended == []


async def tour(cls, folder, faults, where, **more):
    """Print the rows as they come."""
    async with running(cls, folder, Echo({}), **more) as cluster, contextlib.aclosing(Tour(cluster).rows(faults)) as every:
        async for each in every:
            print(json.dumps(each | {"cluster": where}), flush=True)


def main(*arguments, **more):
    """Run the tour and return the exit code. Print errors here, because nothing else would inside the local cluster's namespaces."""
    try:
        asyncio.run(tour(*arguments, **more))
    except BaseException:
        traceback.print_exc()
        return 1
    return 0


@contextlib.contextmanager
def containers():
    """Start three containers to attach to, and yield their names."""
    engine, mark = docker.from_env(), f"tourists{os.getpid()}"
    network, made = engine.networks.create(mark), []
    serve = """echo '{"me": "x", "peers": {}, "data": "/tmp"}' > /tmp/c; exec python3 -I -u /splitbrain/files/node.py /tmp/c"""
    try:
        for number in range(1, 4):
            image = recipe_tag(Echo({}), Echo({}).recipe())
            made.append(engine.containers.run(image, ["sh", "-c", serve], name=f"{mark}_{number}", network=mark, detach=True))
        yield tuple(each.name for each in made)
    finally:
        for each in made:
            each.remove(force=True)
        network.remove()
        engine.close()


def run_on_cluster(name, folder, faults):
    """Prepare the named cluster, run the tour on it, and return the exit code."""
    if name == "relays":
        os.environ["SPLITBRAIN_LOCAL"] = "relay"
    cls = registry.find("clusters", {"relays": "local", "attached": "docker"}.get(name, name))
    cls.prepare(Echo({}), False, lambda words: print(words, file=sys.stderr))
    if name == "attached":
        with containers() as names:
            return main(cls, folder, faults, name, attach=Attach(containers=names))
    if name != "ssh":
        return cls.enclose(lambda: main(cls, folder, faults, name))
    from testkit.harness.ssh_hosts import Hosts

    hosts = Hosts(folder / "home")
    os.environ.update(hosts.env)
    try:
        return main(cls, folder, faults, name, ssh=Ssh((",".join(NAMES),)))
    finally:
        hosts.close()


if __name__ == "__main__":
    sys.exit(run_on_cluster(sys.argv[1], Path(sys.argv[2]), sys.argv[3:]))
