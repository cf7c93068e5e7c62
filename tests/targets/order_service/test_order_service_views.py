"""Tests order_service when instances reach different databases: whatever was acknowledged is visible in any two of them."""

import asyncio
import json
import time
from collections import Counter
from functools import partial
from types import SimpleNamespace

import pytest

from splitbrain.targets.order_service.app import compacting, report, true_time
from splitbrain.targets.quorum_runtime.peer import Unreachable
from splitbrain.targets.quorum_runtime.quorum import Failure
from tests.targets.order_service.shop_in_memory import Database, Shop, Transactions


@pytest.fixture
def shop(tmp_path, request):
    return Shop(tmp_path, **getattr(request, "param", {}))


@pytest.mark.parametrize("confirmed", [0, 1])
async def test_dependent_entries_survive_the_loss_of_one_database(shop, confirmed):
    entries = [["offered", 3, time.time() + 60], ["placed", "a", 2]]
    for name, held in zip(("n1", "n2", "n3"), (entries, entries[:confirmed], entries[:confirmed])):
        shop.databases[name].data["gset/o"] = dict.fromkeys(map(json.dumps, held))
    shop.reaches("n5", "n1", "n2")
    assert await shop.ask("n5", "order", offer="o", order="a") == 2  # asked again: its first answer never came
    await shop.ask("n5", "change", offer="o", order="a", text="red")
    shop.reaches("n5", "n2", "n3")
    assert await shop.ask("n5", "orders", offers=["o"]) == {"o": {"a": {"unit": 2, "text": "red"}}}


async def test_order_sent_to_two_instances_gets_one_unit(shop):
    await shop.ask("n4", "offer", offer="o", units=20, closes=time.time() + 60)
    orders = [str(order) for order in range(15)]
    units = [await asyncio.gather(*(shop.ask(instance, "order", offer="o", order=order) for instance in ("n4", "n5"))) for order in orders]
    assert all(one == other for one, other in units) and len({one for one, _ in units}) == len(orders)


async def test_lone_surrogates_work_in_names_and_texts(shop):
    odd = "\ud800"
    await shop.ask("n4", "offer", offer=odd, units=1, closes=time.time() + 60)
    assert await shop.ask("n5", "order", offer=odd, order=odd) == 0
    for text in (True, 1, 1.0, None, [odd]):
        await shop.ask("n4", "change", offer=odd, order=odd, text=text)
        assert json.dumps(await shop.ask("n5", "orders", offers=[odd])) == json.dumps({odd: {odd: {"unit": 0, "text": text}}})
    for units in (-1, 10**9, 10**999):  # an order looks at all of them
        with pytest.raises(Failure, match="up to 10000 units"):
            await shop.ask("n4", "offer", offer="large", units=units, closes=time.time() + 60)
    with pytest.raises(Failure, match="must be a time, not NaN"):  # NaN is equal to nothing and after nothing
        await shop.ask("n4", "offer", offer="endless", units=1, closes=float("nan"))


@pytest.mark.parametrize("shop", [{"r": 1, "read_repair": "blocking"}], indirect=True)
async def test_reading_a_missing_offer_repairs_nothing(shop):
    assert await shop.ask("n4", "orders", offers=["o"]) == {"o": None}


async def test_only_one_of_concurrent_offers_is_opened(shop):
    """If all were accepted and the smallest counted, units of the others could already have been sold."""
    terms = {units: time.time() + 60 - units for units in (3, 1, 2)}
    opening = (shop.ask(name, "offer", offer="o", units=units, closes=terms[units]) for name, units in zip(("n4", "n5", "n4"), terms))
    told = await asyncio.gather(*opening, return_exceptions=True)
    (opened,) = (units for units, refused in zip(terms, told) if refused is None)
    others = f"o already has other terms: {opened} units until {terms[opened]}"
    assert all(str(refused) == others for refused in told if refused is not None)
    for order in range(opened):
        await shop.ask("n5", "order", offer="o", order=str(order))
    with pytest.raises(Failure, match="sold out"):
        await shop.ask("n4", "order", offer="o", order="one more")


async def test_unanswered_offer_may_have_fixed_its_terms(shop, monkeypatch):
    ask, end = Transactions.ask, time.time() + 60

    async def unheard(self, message, timeout_s):
        answer = await ask(self, message, timeout_s)
        if message["op"] == "commands":
            raise Unreachable("the answer was lost")
        return answer

    with monkeypatch.context() as lossy:
        lossy.setattr(Transactions, "ask", unheard)
        with pytest.raises(Failure, match="these terms of o may have been stored") as failed:
            await shop.ask("n4", "offer", offer="o", units=3, closes=end)
    assert not failed.value.definite
    with pytest.raises(Failure, match="o already has other terms: 3 units"):
        await shop.ask("n5", "offer", offer="o", units=5, closes=end)
    assert await shop.ask("n5", "orders", offers=["o"]) == {"o": None}
    await shop.ask("n5", "offer", offer="o", units=3, closes=end)
    assert await shop.ask("n5", "orders", offers=["o"]) == {"o": {}}


@pytest.mark.parametrize("shop", [{"stock": "naive"}], indirect=True)
async def test_offer_has_the_same_end_in_every_quorum(shop):
    end = time.time() + 60
    await asyncio.gather(
        *(shop.ask("n4", "offer", offer="o", units=units, closes=end + units) for units in (3, 1, 2))
    )  # none saw the others
    for names in (("n1", "n2"), ("n2", "n3"), ("n3", "n1")):
        shop.reaches("n5", *names)
        with pytest.raises(Failure, match=f"already has other terms: 1 units until {end + 1}"):
            await shop.ask("n5", "offer", offer="o", units=9, closes=end)
        await shop.ask("n5", "offer", offer="o", units=1, closes=end + 1)  # the same again


@pytest.mark.parametrize("shop", [{"repair": 0.01}], indirect=True)
async def test_full_repair_does_not_wait_for_an_unreachable_database(shop, monkeypatch):
    monkeypatch.setattr(report, "REPORT_TIMEOUT_S", 0.1)
    one, two, _ = (shop.databases[name].data for name in ("n1", "n2", "n3"))
    one.update({f"gset/{offer}": {json.dumps(["offered", offer, 1.0]): None} for offer in range(50)})
    shop.reaches("n5", "n1", "n2")
    (repair,) = (work for work in shop.instances["n5"].background if "full_repair" in work.__module__)
    repairing = asyncio.create_task(repair())
    async with asyncio.timeout(10):  # with a wait for each offer it would take a minute and a half
        while two != one:
            await asyncio.sleep(0.01)
    repairing.cancel()


@pytest.mark.parametrize("shop", [{"compaction": "patient"}], indirect=True)
async def test_failed_compaction_is_retried(shop, monkeypatch):
    monkeypatch.setattr(compacting, "ROUND_TIMEOUT_S", 0.02)
    pause, rounds = asyncio.sleep, []
    monkeypatch.setattr(compacting, "asyncio", SimpleNamespace(sleep=lambda _: rounds.append(0) or pause(0.001)))
    await shop.ask("n4", "offer", offer="o", units=1, closes=time.time() + 60)
    await shop.ask("n4", "order", offer="o", order="a")
    for text in range(3):
        await shop.ask("n4", "change", offer="o", order="a", text=text)
    shop.reaches("n4")
    (compact,) = (work for work in shop.instances["n4"].background if "compacting" in work.__module__)
    rounds_go_on = asyncio.create_task(compact())
    async with asyncio.timeout(5):
        while len(rounds) < 3:
            await pause(0.001)
        shop.reaches("n4", "n1", "n2", "n3")
        while any(len(database.data["gset/o"]) != 3 for database in shop.databases.values()):  # the offer, the order, its last text
            await pause(0.001)
    rounds_go_on.cancel()


@pytest.mark.parametrize("shop", [{"compaction": "patient"}], indirect=True)
async def test_old_versions_are_eventually_removed_everywhere(shop, monkeypatch):
    """A hint or a repair may bring old versions back, and a removal may not arrive; they must still be removed eventually."""
    pause = asyncio.sleep
    monkeypatch.setattr(compacting, "asyncio", SimpleNamespace(sleep=lambda _: pause(0.001)))
    await shop.ask("n4", "offer", offer="o", units=1, closes=time.time() + 60)
    await shop.ask("n4", "order", offer="o", order="a")
    await shop.ask("n4", "change", offer="o", order="a", text="old")
    before = dict(shop.databases["n1"].data["gset/o"])
    await shop.ask("n4", "change", offer="o", order="a", text="new")

    deaf = ["n3"]
    carry_out = Database.execute
    monkeypatch.setattr(Database, "execute", lambda self, what, *words: carry_out(self, what, *words) if heard(self, what) else 0)

    def heard(database, what):
        return what != "SREM" or not deaf or database is not shop.databases[deaf[0]] or bool(deaf.clear())

    node = shop.instances["n5"]  # n4 was killed, say
    (compact,) = (work for work in node.background if "compacting" in work.__module__)
    rounds_go_on = asyncio.create_task(compact())

    async def compacted():
        async with asyncio.timeout(5):
            while any(len(database.data["gset/o"]) != 3 for database in shop.databases.values()):  # the offer, the order, its last text
                await pause(0.001)

    await compacted()
    hint = {"op": "join", "kind": "gset", "key": "o", "state": {text: json.loads(text) for text in before}}
    await node.replicas.ask(["n2"], hint, time.monotonic() + 1).all()
    assert len(shop.databases["n2"].data["gset/o"]) == 4
    await compacted()
    rounds_go_on.cancel()


@pytest.mark.parametrize("shop", [{"closing": "interval"}], indirect=True)
async def test_instance_takes_no_order_with_a_stale_time_after_suspend(shop, monkeypatch):
    monkeypatch.setattr(true_time, "POLL_INTERVAL_S", 0.001)
    wall, heard = dict.fromkeys(("n1", "n2", "n3", "n5"), 1000.0), Counter()
    monkeypatch.setattr(true_time, "time", SimpleNamespace(monotonic=lambda: 50.0, time=lambda: wall["n5"]))
    for name, database in shop.databases.items():
        database.clock = lambda name=name: heard.update([name]) or wall[name]
    node = shop.instances["n5"]
    asking = [asyncio.create_task(work()) for work in node.background if isinstance(work, partial)]

    async def closed():
        before = heard.copy()
        async with asyncio.timeout(5):
            while any(heard[name] < before[name] + 3 for name in shop.databases):  # each was asked again meanwhile
                await asyncio.sleep(0.001)
        return bool(node.shared["closed"](1300.0))

    assert not await closed()
    wall["n1"] = wall["n5"] = 1600.0  # two clocks jump: the time is what it was
    assert not await closed()
    wall["n2"] = wall["n3"] = 1600.0  # all do: it is this machine that stood still
    assert await closed()
    wall.update(dict.fromkeys(wall, 1000.0))
    assert not await closed()
    for task in asking:
        task.cancel()
