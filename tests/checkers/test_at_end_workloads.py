"""Tests that each workload's checker counts what the final reads miss, on random final states with known contents per node."""

import random

import pytest

from splitbrain.checkers.counter import Counter
from splitbrain.checkers.list_append import ListAppend
from splitbrain.checkers.orders import Orders
from splitbrain.checkers.staleness import Staleness
from splitbrain.checkers.total_queue import TotalQueue
from splitbrain.harness.check.final_reads.final_state import describe_complete_data, describe_losses
from splitbrain.harness.check.interface.protocol import CheckContext, Phase
from splitbrain.harness.history.history import History
from tests.checkers.end_state_logs import NODES, Log, S


def check_final_state(checker, log, final):
    phases = [Phase("fault", 0, final * S), Phase("final", final * S, len(log.ops) * S)]
    return checker.check(History(log.ops), CheckContext(nodes=NODES, phases=phases, is_run=True)).at_end


def sample_final_state(dice, things, loses):
    """Sample the items that each node holds at the end. Return them and the expected counts."""
    held = {node: {thing for thing in things if dice.random() >= loses} for node in NODES}
    somewhere, everywhere = set.union(*held.values()), set.intersection(*held.values())
    not_on = {node: len(somewhere - there) for node, there in held.items() if somewhere - there}
    return held, (len(things), len(things) - len(somewhere), len(somewhere) - len(everywhere), not_on)


def summarize(found):
    assert found.nodes == NODES and found.unread == []
    return found.acknowledged, found.on_no_node, found.on_some_nodes, found.not_on


@pytest.mark.parametrize("seed", range(40))
def test_missing_appends_are_counted_per_node(seed):
    dice, log = random.Random(seed), Log()
    things = [(key, element) for key in "xy" for element in range(dice.randrange(1, 7))]
    held, wanted = sample_final_state(dice, things, dice.choice([0, 0.2, 0.6]))
    for key, element in things:
        log.call("txn", [["append", key, element]], dice.choice(NODES))
    log.call("txn", [["append", "x", 99]], "n1", outcome="info")
    final = len(log.ops)
    for is_last in [False] * dice.randrange(2) + [True]:  # an item that the first final read misses may appear in the next
        for node in NODES:
            shown = {key: [e for k, e in things if k == key and (k, e) in held[node] and (is_last or dice.random() < 0.5)] for key in "xy"}
            log.call("txn", [["r", key, None] for key in "xy"], node, [["r", key, shown[key]] for key in "xy"])
    [found] = check_final_state(ListAppend(), log, final)
    assert summarize(found) == wanted


@pytest.mark.parametrize("seed", range(40))
def test_missing_latest_writes_are_counted_per_node(seed):
    dice, log = random.Random(seed), Log()
    keys = [f"k{number}" for number in range(dice.randrange(1, 6))]
    held, wanted = sample_final_state(dice, keys, dice.choice([0, 0.2, 0.6]))
    for key in keys:
        for value in (1, 2, 3):
            log.call("write", {"key": key, "value": value}, "n1")
    late = dice.randrange(3)
    for _ in range(late):
        log.call("read", {"key": keys[0], "value": None}, "n2", {"key": keys[0], "value": 2})
    final = len(log.ops)
    for node in NODES:
        for key in keys:
            log.call(
                "read", {"key": key, "value": None}, node, {"key": key, "value": 3 if key in held[node] else dice.choice([None, 1, 2])}
            )
    [found] = check_final_state(Staleness(), log, final)
    assert summarize(found) == wanted
    assert ((found.late_reads, found.late) == (late, late > 0) and (found.late_s or 0) > 0) or not late


@pytest.mark.parametrize("seed", range(40))
def test_missing_offers_orders_and_texts_are_counted_per_node(seed):
    dice, log = random.Random(seed), Log()
    things = [(offer, str(order)) for offer in "ab" for order in range(dice.randrange(1, 5))]
    held, wanted = sample_final_state(dice, things, dice.choice([0, 0.3]))
    newest, _ = sample_final_state(dice, things, dice.choice([0, 0.3]))
    for offer in "ab":
        log.call("offer", {"offer": offer, "units": 9, "lasts": 1e9}, "n1")
    for offer, order in things:
        asked = {"offer": offer, "order": order}
        log.call("order", asked, "n1", {**asked, "unit": int(order)})
        log.call("change", {**asked, "text": 1}, "n2")
    final = len(log.ops)
    for node in NODES:
        shown = {
            offer: {order: {"unit": int(order), "text": 1 if (o, order) in newest[node] else None} for o, order in held[node] if o == offer}
            for offer in "ab"
        }
        log.call("read", {"offers": ["a", "b"]}, node, {"offers": ["a", "b"], "orders": shown})
    found = {one.of: one for one in check_final_state(Orders(), log, final)}
    assert summarize(found["offers"]) == (2, 0, 0, {}) and summarize(found["orders"]) == wanted
    having = {thing: [thing in newest[node] for node in NODES if thing in held[node]] for thing in things}
    texts = [given for given in having.values() if given]
    if texts:
        gone, partly = sum(not any(given) for given in texts), sum(any(given) and not all(given) for given in texts)
        assert (found["texts"].acknowledged, found["texts"].on_no_node, found["texts"].on_some_nodes) == (len(texts), gone, partly)


@pytest.mark.parametrize("seed", range(40))
def test_counter_shortfall_is_counted_per_node(seed):
    dice, log = random.Random(seed), Log()
    amounts = [dice.randrange(1, 6) for _ in range(9)]
    for amount in amounts:
        log.call("add", amount, dice.choice(NODES))
    lacks = {node: dice.choice([0, 0, 2, 5]) for node in NODES}
    final = len(log.ops)
    for node in NODES:
        log.call("read", None, node, sum(amounts) - lacks[node])
    [found] = check_final_state(Counter(), log, final)
    least = min(lacks.values())
    more = {node: lack - least for node, lack in lacks.items() if lack > least}
    assert summarize(found) == (sum(amounts), least, max(lacks.values()) - least, more)


def test_each_workload_has_its_own_loss_message():
    log = Log()
    for element in range(3):
        log.call("enqueue", element, "n1")
    log.call("drain", None, "n1", [0])
    assert describe_losses(check_final_state(TotalQueue(), log, 99)) == ["2 of 3 acknowledged elements were never dequeued"]
    log = Log()
    log.call("add", 5, "n1")
    for node, value in zip(NODES, (1, 0, 1)):
        log.call("read", None, node, value)
    at_end = check_final_state(Counter(), log, 2)
    assert describe_losses(at_end, 30.0) == [
        "on every node the counter is at least 4 below the acknowledged total of 5",
        "nodes disagree on the counter: n2 at least 5 too low after 30 s",
    ]  # fmt: skip
    log = Log()
    for key in "xyz":
        log.call("write", {"key": key, "value": 1}, "n1")
    for node in NODES:
        for key in "xyz":
            log.call(
                "read", {"key": key, "value": None}, node, {"key": key, "value": 1 if key == "x" or (key, node) == ("y", "n1") else None}
            )
    assert describe_losses(check_final_state(Staleness(), log, 6)) == [
        "1 of 3 keys lost its last acknowledged write",
        "1 more key lacks its last acknowledged write on n2 and n3",
    ]  # fmt: skip
    for op in log.ops[6:]:
        op.value = {"key": op.value["key"], "value": 1 if op.type == "ok" else None}
    assert describe_complete_data(check_final_state(Staleness(), log, 6)) == [
        "every node shows the last acknowledged write of all 3 keys at the end"
    ]
