"""Tests order_service: its algorithms in isolation, and the application with three real Redis processes."""

import asyncio
import json
import random
import time
from types import SimpleNamespace

import pytest

from splitbrain.checkers.orders import Orders as OrdersChecker
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.clusters.install.recipes import local_programs
from splitbrain.harness.core.errors import Definite, UsageError
from splitbrain.harness.core.protocols.capabilities import Orders, Replica, missing
from splitbrain.harness.core.protocols.target import get_declared_options
from splitbrain.harness.core.settings.options import read_options
from splitbrain.harness.experiments.single_run import run_plan
from splitbrain.harness.store.plan import Plan
from splitbrain.targets.order_service import OrderService
from splitbrain.targets.order_service.app import claims, stock
from splitbrain.targets.order_service.app.compacting import superseded
from splitbrain.targets.order_service.app.offer import Offer, fold_offer
from splitbrain.targets.order_service.app.true_time import Sample, is_more_precise, samples_agree
from splitbrain.targets.order_service.client import PORT, DatabaseClient, OrderClient
from splitbrain.targets.quorum_runtime.peer import Unreachable
from splitbrain.targets.quorum_runtime.quorum import Failure, Replicas
from splitbrain.workloads.orders import OrdersWorkload
from testkit.lab import Lab, LoopbackSite, run_workload

pytestmark = [pytest.mark.cluster, pytest.mark.timing]


class UnreliableDatabase:
    """A fake database of write-once keys that loses requests, answers late, and sometimes executes a request without answering."""

    def __init__(self, rng):
        self.rng, self.held = rng, {}

    async def ask(self, message, timeout_s):
        for _ in range(self.rng.randrange(4)):
            await asyncio.sleep(0)
        if self.rng.random() < 0.1:
            raise Unreachable("lost on its way")
        (_, place, order, _), _ = message["commands"]
        held = self.held.setdefault(place, order)
        if self.rng.random() < 0.1:
            raise Unreachable("its answer was lost")
        return {"replies": [None, held]}


async def sell_concurrently(pattern, seed, orders=12, units=5):
    """Place concurrent orders, and return unit -> the orders that were told that they got it."""
    rng = random.Random(seed)
    replicas = Replicas("", None, {name: UnreliableDatabase(rng) for name in ("n1", "n2", "n3")})
    node = SimpleNamespace(replicas=replicas, shared={}, count=lambda what: None)
    pattern.install(node, {})
    having, refusals = {}, []

    async def order(name):
        try:
            unit = await node.shared["selling"]("o", name, Offer(units, 0.0, {}, {}), time.monotonic() + 0.4)
            having.setdefault(unit, []).append(name)
        except Failure as refused:
            refusals.append(refused.definite)

    await asyncio.gather(*(order(f"order {i}") for i in range(orders)))
    assert all(refusals)  # whoever was not sold a unit knows that there is no order
    return having


async def test_no_unit_is_claimed_twice_despite_lost_messages():
    rounds = await asyncio.gather(*(sell_concurrently(claims, seed) for seed in range(40)))
    assert all(len(orders) == 1 for having in rounds for orders in having.values())
    assert sum(map(len, rounds)) > 150  # of 200 units: conflicting claims waste few
    assert any(len(orders) > 1 for orders in (await sell_concurrently(stock, 1)).values())


def copies(rng):
    """Return three databases' copies of an offer, each with most of the entries."""
    entries = [["offered", 3, 1.0], *(["placed", str(order), order] for order in range(2))]
    entries += [["changed", str(rng.randrange(2)), text, [text, "n4", 1, text]] for text in range(1, 6)]
    return [{json.dumps(entry): entry for entry in entries if rng.random() < 0.7} for _ in range(3)]


def texts(state):
    return fold_offer({**state, "": ["offered", 3, 1.0]}).texts


def test_compaction_does_not_change_any_databases_result():
    removed = 0
    for seed in range(500):
        held = copies(random.Random(seed))
        old = superseded(held)
        left = [{text: entry for text, entry in state.items() if text not in old} for state in held]
        assert [texts(state) for state in left] == [texts(state) for state in held]
        everywhere = set.intersection(*map(set, held))
        for text, entry in ((text, entry) for state in left for text, entry in state.items() if entry[0] == "changed"):
            assert not any(
                other[0] == "changed" and other[1] == entry[1] and other[3] > entry[3] for other in map(json.loads, everywhere)
            ), text
        removed += len(old)
    assert removed > 200


def test_true_time_lies_between_request_and_answer():
    # The server said 1000.0 at some moment between 5.0 and 5.2 of our clock; ten seconds later that is as uncertain, and 0.12 s more.
    low, high = Sample(1000.0, 5.0, 5.2).at(15.2)
    assert (round(low, 2), round(high, 2)) == (1009.88, 1010.32)


def test_jumped_clock_is_ignored_until_drift_could_explain_it():
    old = Sample(1000.0, 5.0, 5.01)
    assert is_more_precise(old, Sample(1010.0, 15.0, 15.01)) and not is_more_precise(
        old, Sample(1010.0, 15.0, 15.3)
    )  # as uncertain; more uncertain
    for jump in (0.4, -0.4):
        assert not samples_agree(old, Sample(1010.0 + jump, 15.0, 15.01))
        assert samples_agree(old, Sample(1500.0 + jump, 505.0, 505.01))


def options(**given):
    return read_options(get_declared_options(OrderService), given, "target order_service")


def test_databases_sort_by_bytes_in_any_locale(tmp_path):
    lab = Lab(OrderService, LoopbackSite(tmp_path, 5, {"redis-server": "redis-server"}))
    assert lab.target.service(lab.site.nodes[0], lab.site).env["LC_ALL"] == "C"  # en_US puts "changed" before "Z", and each digest differs


def test_client_capabilities_and_node_roles():
    target = OrderService(options())
    assert not missing(target.client_class(), Orders) and not missing(DatabaseClient, Replica)
    assert [target.role(index) for index in range(5)] == ["db", "db", "db", "app", "app"]
    with pytest.raises(UsageError, match="needs 5 nodes, not 3: n1 to n3 are databases"):
        run_plan(Plan(target="order_service"), quiet=True)


@pytest.mark.parametrize("given", [{"r": 4}, {"w": 0}, {"repair": -1}, {"changes": "record"}])
def test_invalid_options_are_refused_with_a_hint(given):
    with pytest.raises(UsageError) as refused:
        OrderService(options(**given))
    assert "-o " in refused.value.way_out


@pytest.fixture
async def lab(tmp_path, request):
    programs = local_programs(OrderService(options()).recipe(), False, print)
    made = Lab(OrderService, LoopbackSite(tmp_path, 5, programs), **getattr(request, "param", {}))
    made.start()
    await made.ready()
    yield made
    made.kill()


async def raw(lab, line):
    reader, writer = await asyncio.open_connection(lab.site.listen(lab.site.nodes[3]), PORT)
    writer.write(line)
    answer = json.loads(await reader.readline())
    writer.close()
    return answer


@pytest.mark.slow
async def test_instances_share_sales_and_refuse_invalid_requests(lab):
    one, other = await lab.client("n4"), await lab.client("n5")
    assert isinstance(one, OrderClient)
    await one.offer("o", 2, time.time() + 60)
    units = [await one.order("o", "a"), await other.order("o", "b")]
    assert sorted(units) == [0, 1]
    assert await other.order("o", "a") == units[0]  # asked again: the same order
    await one.change("o", "a", 1)
    await other.change("o", "a", 2)
    assert await one.orders(["o", "none"]) == {
        "o": {"a": {"unit": units[0], "text": 2}, "b": {"unit": units[1], "text": None}},
        "none": None,
    }
    await other.offer("over", 2, time.time() - 1)
    for order, why in (
        (("o", "c"), "o is sold out"),
        (("over", "c"), "over is over: it may be"),
        (("none", "c"), "there is no offer none"),
    ):
        with pytest.raises(Definite, match=why):
            await one.order(*order)
    for line in (b'{"id": 1, "op": "order", "offer": 7}\n', b'{"id": 1, "op": "offer", "offer": "o", "units": true}\n', b"[]\n", b"\xff\n"):
        answer = await raw(lab, line)
        assert answer["definite"] and answer["error"] in lab.log("n4")
    assert await one.orders(["o"])


@pytest.mark.slow
async def test_databases_that_differ_are_reported_and_repaired(lab):
    client, database = await lab.client("n4"), await lab.client("n2")
    await client.offer("o", 2, time.time() + 60)
    await client.order("o", "a")
    whole = await (await lab.client("n1")).dump()
    assert len(whole["o"]) == 2
    end = time.monotonic() + 10
    while "o" not in (await client.report())["apart"]:  # a repair may come between
        assert time.monotonic() < end
        await database.ask(["DEL", "gset/o"])
    while await database.dump() != whole:
        assert time.monotonic() < end, lab.log("n5")
        await asyncio.sleep(0.05)


@pytest.mark.slow
async def test_run_with_killed_databases_is_valid(lab, tmp_path):
    async def chaos():
        for name in ("n1", "n3"):
            await asyncio.sleep(0.4)
            lab.kill(name)
            await asyncio.sleep(0.3)
            lab.start(name)
            await lab.ready()

    history = await run_workload(lab, OrdersWorkload, tmp_path, seconds=2, rate=300, threads=8, chaos=chaos)
    verdict = OrdersChecker().check(history, CheckContext())
    assert verdict.valid is True and verdict.facts["order"] > 10, verdict
