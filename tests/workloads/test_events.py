"""The events workload: a balance encodes its deposits, each deposit is made once, and the final reads cover every account and node."""

import random
from collections import Counter, defaultdict

from splitbrain.harness.core.generators import limit
from splitbrain.harness.core.generators.simulate import perfect, simulate
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.workloads.events import BASE, DEPOSITS_PER_ACCOUNT, EventsWorkload, decode_deposits

NODES = ("n1", "n2", "n3")


def make_workload(**options):
    return EventsWorkload(WorkloadContext(NODES, 6, "run1-", options, "linearizable", 7))


def list_invocations(workload, count=2000):
    return [op for op in simulate(limit(count, workload.load()), perfect, 6) if op.type == "invoke"]


def test_balance_encodes_each_deposit_and_its_count():
    rng = random.Random(1)
    for _ in range(500):
        times = [rng.choice([0, 1, 1, 1, 2, BASE - 1]) for _ in range(DEPOSITS_PER_ACCOUNT)]
        balance = sum(BASE**n * count for n, count in enumerate(times))
        assert balance < 1 << 63
        assert Counter(decode_deposits(balance)) == Counter({n: count for n, count in enumerate(times) if count})
    assert decode_deposits(0) == []
    assert decode_deposits(-3) == [-3]  # what nobody deposited


def test_each_deposit_is_made_once_and_accounts_follow_each_other():
    deposits = defaultdict(list)
    ops = list_invocations(make_workload())
    for op in ops:
        if op.f == "add":
            deposits[op.value["key"]].append(op.value["value"])
    assert len(deposits) > 40
    assert all(numbers == list(range(len(numbers))) and len(numbers) <= DEPOSITS_PER_ACCOUNT for numbers in deposits.values())
    assert 0.4 < sum(op.f == "read" for op in ops) / len(ops) < 0.6
    assert {op.node for op in ops} == {None}
    assert {op.node for op in list_invocations(make_workload(hop=True))} == set(NODES)


def test_final_reads_cover_every_account_on_every_node():
    workload = make_workload()
    assert workload.final() is None
    workload.used = {"a": None, "b": None}
    ended = [op for op in simulate(workload.final(), perfect, 6) if op.type == "ok"]
    assert Counter((op.node, op.value["key"]) for op in ended) == {(node, key): 1 for node in NODES for key in "ab"}
