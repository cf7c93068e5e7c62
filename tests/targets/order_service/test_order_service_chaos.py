"""Tests order_service under chaos: instances are killed and isolated, clocks are wrong, and requests are lost, late or unanswered.

Every invariant must hold, and once all is quiet the databases must be equal and free of old versions.
"""

import asyncio
import json
import random
import time
from types import SimpleNamespace

import pytest

from splitbrain.checkers.orders import Orders as OrdersChecker
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.targets.order_service import TIMEOUT_S
from splitbrain.targets.quorum_runtime.peer import Unreachable
from splitbrain.targets.quorum_runtime.quorum import Failure
from splitbrain.workloads.orders import OrdersWorkload
from testkit import virtual_time
from testkit.lab import run_workload
from tests.targets.order_service import shop_in_memory

LOST, LATE, LATE_S = 0.05, 0.08, 1.0
ALL = shop_in_memory.DATABASES


class ChaoticShop(shop_in_memory.Shop):
    """A shop whose instances run their background work as on a node, and can be killed."""

    def __init__(self, folder, world, **options):
        self.world, self.rng, self.working = world, world.rng, {}
        super().__init__(folder, **options)

    def start(self, config):
        node = super().start(config)
        node.cells.recover()
        ahead_s = self.rng.choice((0, 0, 3, -3, 20))
        node.wall = lambda: time.time() + ahead_s
        works = [work() for work in node.background] + [node.repeat_round(name) for name in node.rounds]
        self.working[node.name] = [asyncio.ensure_future(work) for work in works]
        return node

    async def kill(self, name):
        """Kill an instance and start it again."""
        node = self.instances.pop(name)
        for task in (*self.working[name], *node.replicas.running_tasks):
            task.cancel()
        while node.cells.log.busy:
            await asyncio.sleep(0.01)
        self.start(node.config)

    async def chaos(self):
        for _ in range(6):
            for name in shop_in_memory.INSTANCES:
                if self.rng.random() < 0.3:
                    await self.kill(name)
                self.reaches(name, *self.rng.sample(ALL, self.rng.choice((1, 2, 2, 3))))
            await asyncio.sleep(1)
        self.world.calm = True
        for name in shop_in_memory.INSTANCES:
            self.reaches(name, *ALL)

    def dumps(self):
        return [{place: sorted(held) for place, held in each.data.items() if place.startswith("gset/")} for each in self.databases.values()]

    def replaced(self):
        """Return the old versions that are still stored beside a newer one."""
        changed = [(place, json.loads(text)[1]) for place, held in self.dumps()[0].items() for text in held if '"changed"' in text]
        return len(changed) - len(set(changed))


class Customer:
    """The client of one instance."""

    def __init__(self, shop, name):
        self.shop, self.name = shop, name

    async def open(self):
        pass

    close = open

    async def ask(self, op, **fields):
        if (node := self.shop.instances.get(self.name)) is None:
            raise Definite("refused")
        asking = node.replicas.start(node.client_ops[op]({"op": op, **fields}, time.monotonic() + TIMEOUT_S))
        await asyncio.wait({asking})
        if asking.cancelled():
            raise Indefinite("it was killed")
        try:
            return asking.result()
        except Failure as failure:
            raise (Definite if failure.definite else Indefinite)(str(failure)) from None

    def offer(self, offer, units, closes, ext=None):
        return self.ask("offer", offer=offer, units=units, closes=closes)

    def order(self, offer, order, ext=None):
        return self.ask("order", offer=offer, order=order)

    def change(self, offer, order, text, ext=None):
        return self.ask("change", offer=offer, order=order, text=text)

    def orders(self, offers, ext=None):
        return self.ask("orders", offers=offers)


@pytest.fixture
def unsure(monkeypatch):
    """Make requests unreliable until the test calms things down."""
    world, ask, late = SimpleNamespace(rng=random.Random(7), calm=False), shop_in_memory.Transactions.ask, set()

    async def asked(self, message, timeout_s):
        await asyncio.sleep(world.rng.random() * 0.01)
        drawn, lost = (1.0, False) if world.calm else (world.rng.random(), world.rng.random() < LOST)
        if drawn < LATE and not self.cut:
            to = SimpleNamespace(name=self.name, database=self.database, cut=False, answered=[])
            late.add(asyncio.ensure_future(later(to, message)))
        if drawn < LATE + LOST:
            await asyncio.sleep(timeout_s)
            raise Unreachable("lost, or late")
        answer = await ask(self, message, timeout_s)
        if lost:
            raise Unreachable("its answer was lost")
        return answer

    async def later(link, message):
        await asyncio.sleep(world.rng.random() * LATE_S)
        await ask(link, message, 0)

    monkeypatch.setattr(shop_in_memory.Transactions, "ask", asked)
    return world


@pytest.mark.slow
@pytest.mark.parametrize(("without", "found"), [({}, set()), ({"stock": "naive"}, {"oversold"})], ids=["all patterns", "no claims"])
def test_invariants_hold_under_chaos(unsure, tmp_path, without, found):
    async def sell():
        patterns = {"closing": "interval", "hints": True, "read_repair": "background", "repair": 1.0, "compaction": "patient", **without}
        shop = ChaoticShop(tmp_path, unsure, **patterns)
        lab = SimpleNamespace(
            site=SimpleNamespace(nodes=[SimpleNamespace(name=name) for name in shop_in_memory.INSTANCES]),
            target=SimpleNamespace(serves=lambda node: True, client=lambda name: Customer(shop, name)),
            access=lambda name, timeout_s: name,
            ready=lambda: asyncio.sleep(4),
        )
        history = await run_workload(lab, OrdersWorkload, tmp_path, seconds=6, rate=200, threads=12, chaos=shop.chaos, op_timeout_s=2.0)
        async with asyncio.timeout(30):
            while shop.replaced() or any(dump != shop.dumps()[0] for dump in shop.dumps()):
                await asyncio.sleep(0.1)
        return history

    verdict = OrdersChecker().check(virtual_time.run(sell), CheckContext())
    assert {anomaly.type for anomaly in verdict.anomalies} >= found and verdict.valid is (not found), verdict
    assert min(verdict.facts[f] for f in ("order", "change", "read")) > 10, verdict
