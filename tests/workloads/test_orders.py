"""The orders workload in simulated time: ids are used once, operations wait for what they depend on, and everything is read."""

from collections import Counter

import pytest

from splitbrain.harness.core.generators import limit
from splitbrain.harness.core.generators.simulate import perfect, simulate
from splitbrain.harness.core.op import FAIL, INFO, INVOKE, OK, Op
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.workloads.orders import LATE_ORDERS_NS, LIVE_OFFERS, SECOND, OrdersWorkload

NODES = ("n4", "n5")


def make_workload(**options):
    return OrdersWorkload(WorkloadContext(NODES, 6, "run1-", options, "linearizable", 7))


def complete_slowly(op):
    """Complete an operation after 5 ms. Every seventh order fails, and every eleventh often has an unknown outcome."""
    number = int(op.value.get("order", 0))
    ended = FAIL if number % 7 == 6 else INFO if number % 11 == 10 and op.time % 3 else OK
    return Op(-1, op.time + SECOND // 200, op.process, ended, op.f, op.value, None, op.node)


@pytest.fixture(scope="module")
def history():
    return simulate(limit(4000, make_workload().load()), complete_slowly, 6)


def test_order_id_is_reused_only_after_an_unknown_outcome(history):
    asked, unheard, again = set(), set(), 0
    for op in (op for op in history if op.f == "order"):
        which = op.value["offer"], op.value["order"]
        if op.type == INFO:
            unheard.add(which)
        elif op.type == INVOKE and which in asked:
            unheard.remove(which)
            again += 1
        asked.add(which)
    assert again > 100 and len(unheard) < 6


def test_offer_ids_are_unique_and_orders_continue_briefly_after_an_offer_closes(history):
    opened = {op.value["offer"]: op for op in history if op.f == "offer" and op.type == OK}
    offered = [op.value["offer"] for op in history if op.f == "offer" and op.type == INVOKE]
    ordered = list({op.value["order"]: op for op in reversed(history) if op.f == "order" and op.type == INVOKE}.values())
    assert len(set(offered)) == len(offered) > 4 and len(ordered) > 2000
    late = 0
    for op in ordered:
        ends = opened[op.value["offer"]].time + op.value.get("lasts", opened[op.value["offer"]].value["lasts"]) * SECOND
        assert opened[op.value["offer"]].time <= op.time < ends + LATE_ORDERS_NS
        late += op.time > ends
    assert late > 500
    live = max(
        sum(opened[o].time <= op.time < opened[o].time + opened[o].value["lasts"] * SECOND + LATE_ORDERS_NS for o in opened)
        for op in ordered
    )
    assert live == LIVE_OFFERS


def test_changes_to_an_order_are_sequential_and_increasing(history):
    last = {}
    acknowledged = {op.value["order"] for op in history if op.f == "order" and op.type == OK}
    for op in (op for op in history if op.f == "change"):
        number, state = last.get(op.value["order"], (0, OK))
        if op.type == INVOKE:
            assert state == OK and op.value["text"] == number + 1 and op.value["order"] in acknowledged
        last[op.value["order"]] = (op.value["text"], op.type)
    assert max(number for number, _ in last.values()) > 3


def test_all_offers_are_read_on_every_node_in_the_end():
    workload = make_workload()
    workload.used = dict.fromkeys(f"o{i}" for i in range(47))
    reads = [op for op in simulate(workload.final(), perfect, 6) if op.type == OK]
    assert Counter((op.node, offer) for op in reads for offer in op.value["offers"]) == {
        (node, o): 1 for node in NODES for o in workload.used
    }
