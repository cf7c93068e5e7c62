"""While two nodes claim to be primary, clients use both."""

import asyncio
from types import SimpleNamespace

import pytest

from splitbrain.harness.core.op import INVOKE, Op
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.run.clients.client_restarts import ClientRestarts
from splitbrain.harness.run.workers.client_worker import ClientWorker
from splitbrain.targets.redis import topology
from splitbrain.workloads.set import SetWorkload
from testkit import virtual_time

NODES = ("n1", "n2", "n3")


class Application:
    """Six clients, each of which asks for the primary when it opens, and then keeps it."""

    def __init__(self, open_s=0.0):
        self.named, self.deposed, self.opened, self.used = "n1", set(), 0, []
        application = self

        class Client:
            async def open(self):
                await asyncio.sleep(open_s)
                self.primary = application.named
                application.opened += 1

            def add(self, name, element, ext=None):
                application.used.append(self.primary)

            def close(self): ...

        workload = SetWorkload(WorkloadContext(NODES, 6, "", {}, "linearizable", 1))
        self.workers = [ClientWorker(workload, lambda node: Client(), NODES[thread % 3]) for thread in range(6)]
        self.restarts = ClientRestarts(self.workers, NODES, self.deposed.__contains__)

    async def write(self, polls=1):
        """Return the primary that each client writes to after so many polls, each of which is followed by a round of writes."""
        for _ in range(polls):
            self.used.clear()
            self.restarts.poll()
            for worker in self.workers:
                await worker.invoke(Op(0, 0, 0, INVOKE, "add", 1))
        return self.used


def test_clients_of_the_deposed_primary_stay_and_the_others_find_its_successor_even_if_it_is_named_late():
    async def work():
        application = Application()
        assert await application.write(20) == ["n1"] * 6 and application.opened == 6
        application.deposed.add("n1")
        assert await application.write(3) == ["n1"] * 6
        application.named = "n2"
        assert await application.write(10) == ["n1", "n2", "n2"] * 2
        await application.write(80)
        assert application.opened == 6 + 4 * 5  # after 0, 1, 2, 4 and 8 s

    virtual_time.run(work)


def test_clients_that_are_slow_to_open_are_restarted_only_in_a_longer_split():
    async def work():
        application = Application(open_s=0.9)
        await application.write()
        application.deposed.add("n1")
        await application.write(20)
        assert application.opened == 6
        await application.write()
        assert application.opened == 6 + 4

    virtual_time.run(work)


@pytest.mark.parametrize("name", ["lock", "mutex", "fenced-mutex", "ack-queue", "log", "watch", "causal"])
def test_workloads_whose_clients_hold_something_between_operations_are_not_restarted(name):
    assert not find("workloads", name).may_reconnect


def test_clients_of_different_nodes_ask_different_sentinels_first(monkeypatch):
    servers = [Node(f"r{number}", number) for number in range(3)]
    sentinels = [Node(f"s{number}", 3 + number) for number in range(3)]

    async def name_primary(site, options, sentinel):
        return {"ip": "r0" if sentinel.name == "s0" else "r1"}  # s0 is cut off with the old primary

    monkeypatch.setattr(topology, "sentinel_nodes", lambda site, options: sentinels)
    monkeypatch.setattr(topology, "serving_nodes", lambda site: servers)
    monkeypatch.setattr(topology, "node_aliases", lambda node, site: (node.name,))
    monkeypatch.setattr(topology, "read_monitored_primary", name_primary)
    found = [asyncio.run(topology.locate_primary(Access(node, SimpleNamespace(), {}, 1.0))).name for node in servers]
    assert found == ["r0", "r1", "r1"]
