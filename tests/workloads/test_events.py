"""The events workload: a balance encodes its deposits, each deposit is made once, and the final reads cover every account and node."""

import random
from collections import Counter, defaultdict

from splitbrain.harness.generators import limit
from splitbrain.harness.generators.simulate import perfect, simulate
from splitbrain.harness.workload import WorkloadContext
from splitbrain.workloads.events import BASE, DEPOSITS, EventsWorkload, deposits_in

NODES = ("n1", "n2", "n3")


def made(**options):
    return EventsWorkload(WorkloadContext(NODES, 6, "run1-", options, "linearizable", 7))


def invoked(workload, count=2000):
    return [op for op in simulate(limit(count, workload.load()), perfect, 6) if op.type == "invoke"]


def test_a_balance_tells_which_deposits_are_in_it_and_how_often():
    rng = random.Random(1)
    for _ in range(500):
        times = [rng.choice([0, 1, 1, 1, 2, BASE - 1]) for _ in range(DEPOSITS)]
        balance = sum(BASE**n * count for n, count in enumerate(times))
        assert balance < 1 << 63
        assert Counter(deposits_in(balance)) == Counter({n: count for n, count in enumerate(times) if count})
    assert deposits_in(0) == []
    assert deposits_in(-3) == [-3]  # what nobody deposited


def test_each_deposit_is_made_once_and_accounts_follow_each_other():
    deposits = defaultdict(list)
    ops = invoked(made())
    for op in ops:
        if op.f == "add":
            deposits[op.value["key"]].append(op.value["value"])
    assert len(deposits) > 40
    assert all(numbers == list(range(len(numbers))) and len(numbers) <= DEPOSITS for numbers in deposits.values())
    assert 0.4 < sum(op.f == "read" for op in ops) / len(ops) < 0.6
    assert {op.node for op in ops} == {None}
    assert {op.node for op in invoked(made(hop=True))} == set(NODES)


def test_the_end_reads_every_account_on_every_node():
    workload = made()
    assert workload.final() is None
    workload.used = {"a": None, "b": None}
    ended = [op for op in simulate(workload.final(), perfect, 6) if op.type == "ok"]
    assert Counter((op.node, op.value["key"]) for op in ended) == {(node, key): 1 for node in NODES for key in "ab"}
