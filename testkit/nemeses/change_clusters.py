"""Runs the upgrade and membership faults on a real etcd cluster and measures their effect.

Usage: python -P -m testkit.nemeses.change_clusters local|docker|ssh FOLDER (prints one JSON row per fault)
"""

import asyncio
import json
import os
import sys
import urllib.request
from base64 import b64decode, b64encode
from pathlib import Path
from random import Random

from splitbrain.harness.core.decisions.readiness import await_node
from splitbrain.harness.core.nemesis.fault import Running, View
from splitbrain.harness.core.protocols.cluster import ClusterSpec
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import make_target
from splitbrain.nemeses.membership import Membership
from splitbrain.nemeses.schedule.parameters import parse_parameters
from splitbrain.nemeses.upgrade import Upgrade
from testkit.harness.stored_events import to_pair
from testkit.nemeses.disk_clusters import run_on_cluster

NAMES = ["n1", "n2", "n3"]
CLIENT, PEER = 2379, 2380
KEY, VALUE = "kept", "since before"


def http_request(cluster, node, path, body=None):
    """Send a plain HTTP request to a member. Return its JSON reply, or None if it does not answer."""
    host, port = cluster.endpoint(cluster.nodes[NAMES.index(node)], CLIENT)
    data = None if body is None else json.dumps(body).encode()
    try:
        with urllib.request.urlopen(urllib.request.Request(f"http://{host}:{port}/{path}", data), timeout=3) as answer:
            return json.load(answer)
    except OSError:
        return None


def to_base64(words):
    return b64encode(words.encode()).decode()


class Tour:
    """Injects both faults, one after the other, into a running cluster."""

    def __init__(self, cluster, target):
        self.cluster, self.target = cluster, target
        self.running = Running(target, cluster, lambda name: Access(cluster.nodes[NAMES.index(name)], cluster, target.opt, 2.0))

    async def ask(self, node, path, body=None):
        return await asyncio.to_thread(http_request, self.cluster, node, path, body)

    async def versions(self):
        return [(await self.ask(node, "version"))["etcdserver"] for node in NAMES]

    async def members(self):
        """Return the nodes in n1's member list, identified by their peer URLs."""
        listed = json.dumps(await self.ask("n1", "v3/cluster/member/list", {}))
        return [node.name for node in self.cluster.nodes if f"//{self.cluster.address(node)}:{PEER}" in listed]

    async def has_value(self, node):
        """Return True if this member's own copy still has the value that was written at the start."""
        found = await self.ask(node, "v3/kv/range", {"key": to_base64(KEY), "serializable": True})
        return found and [b64decode(pair["value"]).decode() for pair in found.get("kvs", ())] == [VALUE]

    async def inject(self, fault, token, targets):
        async def no_primaries():
            return ()

        view = View(NAMES, {}, no_primaries, Random(7), 1.5, running=self.running)
        outcome = await fault.inject(self.cluster.plane, token, targets, parse_parameters(fault, {}, "a test", failover_s=1.5), view)
        assert outcome.result == "injected", (fault.name, outcome)
        return outcome.evidence

    async def heal(self, fault, token):
        outcome = await fault.heal(self.cluster.plane, token)
        assert outcome.result == "healed", (fault.name, outcome)

    def row(self, fault, mechanisms, measured, after):
        mechanism = mechanisms[fault.effect].name
        return {"fault": fault.name, "cluster": self.cluster.name, "mechanism": mechanism, "measured": measured, "after_heal": after}

    async def rows(self):
        for node in self.cluster.nodes:
            assert await await_node(self.target, self.cluster, self.running.access(node.name), 30) == ""
        mechanisms = await self.cluster.plane.mechanisms()
        await self.ask("n1", "v3/kv/put", {"key": to_base64(KEY), "value": to_base64(VALUE)})
        before, upgrade, membership = await self.versions(), Upgrade(), Membership()
        await self.inject(upgrade, "1", NAMES)
        during = await self.versions()
        await self.heal(upgrade, "1")
        measured = {"before": before, "during": during}
        yield self.row(
            upgrade, mechanisms, measured, {"versions": await self.versions(), "kept": [await self.has_value(node) for node in NAMES]}
        )
        before = await self.members()
        await self.inject(membership, "2", ["n3"])
        measured = {"before": before, "during": await self.members(), "answers": await self.ask("n3", "version") is not None}
        await self.heal(membership, "2")
        yield self.row(membership, mechanisms, measured, {"members": await self.members(), "kept": await self.has_value("n3")})


async def print_rows(cls, folder, **reached):
    """Print the rows for one cluster as they are measured. `reached` holds extra arguments for ClusterSpec."""
    target, events = make_target(Plan("etcd")), []
    nodes = [Node(name, index) for index, name in enumerate(NAMES)]
    folder = Path(folder)
    spec = ClusterSpec(
        target, target.opt, nodes, f"become{os.getpid()}", folder / "logs", folder / "work", lambda event: events.append(to_pair(event)),
        lambda words: print(words, file=sys.stderr), needs=frozenset({"version", "membership"}), **reached,
    )  # fmt: skip
    cluster = cls(spec)
    try:
        await cluster.up()
        await cluster.start(NAMES)
        async for each in Tour(cluster, target).rows():
            print(json.dumps(each), flush=True)
        assert (await cluster.plane.heal())["healed"]
    finally:
        await cluster.down()
    ended = [fields["node"] for kind, fields in events if kind == "unexpected-exit"]
    assert set(ended) <= {"n3"}, ended  # a removed member may exit by itself before it is killed
    return 0


if __name__ == "__main__":
    etcd = make_target(Plan("etcd"))
    for version in etcd.versions:  # before entering the cluster's sandbox, which has no network
        find("clusters", sys.argv[1]).prepare(etcd.at(version), False, lambda words: print(words, file=sys.stderr))
    sys.exit(run_on_cluster(sys.argv[1], sys.argv[2], print_rows))
