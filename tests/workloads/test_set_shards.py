"""The set workload on a sharded system: one set on each shard, and exact counts of what one of them lost."""

from collections import Counter, defaultdict

import pytest

from splitbrain.checkers.set_full.checker import SetFull
from splitbrain.harness.check.interface.protocol import CheckContext, Phase
from splitbrain.harness.core.generators import clients, limit
from splitbrain.harness.core.generators.simulate import perfect, simulate
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.harness.history.history import History
from splitbrain.workloads.set import SetWorkload

NODES, KEYS = ("n1", "n2"), ("a", "b", "c")


def make_workload(threads, **options):
    return SetWorkload(WorkloadContext(NODES, threads, "run-", options, "linearizable", 7, KEYS))


def list_invocations(generator, threads):
    return [op for op in simulate(clients(generator), perfect, threads) if op.type == INVOKE]


@pytest.mark.parametrize("threads", [1, 2, 5, 6, 7, 12])
def test_every_shard_gets_load_and_final_reads(threads):
    workload = make_workload(threads, removes=0.1)
    ops = list_invocations(limit(600, workload.load()), threads)
    adds = [op.value for op in ops if op.f == "add"]
    counts = Counter(value["key"] for value in adds)
    assert all(counts[key] > 100 for key in KEYS)
    assert all(op.value in adds for op in ops if op.f == "remove")
    reads = sorted((op.node, op.value["key"]) for op in list_invocations(workload.final(), threads))
    assert reads == [(node, key) for node in NODES for key in KEYS]


def test_a_shard_that_hangs_cannot_occupy_the_other_shards_threads():
    threads = defaultdict(set)
    for op in list_invocations(limit(100, make_workload(6).load()), 6):
        threads[op.value["key"]].add(op.process)
    assert threads == {"a": {0, 1}, "b": {2, 3}, "c": {4, 5}}


def check_final_state(sets):
    """Check a run that added 0 to 8 to the three sets in turn, and whose final reads returned these."""
    calls = [("add", "n1", KEYS[number % 3], number, number) for number in range(9)]
    calls += [("read", node, key, None, elements) for node in NODES for key, elements in sets.items()]
    ops = []
    for f, node, key, sent, received in calls:
        for kind, value in ((INVOKE, sent), (OK, received)):
            ops.append(Op(len(ops), len(ops), 0, kind, f, {"key": key, "value": value}, node=node))
    events = [{"event": "shards", "shards": [{"nodes": NODES, "key": key} for key in KEYS]}]
    return SetFull().check(History(ops), CheckContext(nodes=NODES, events=events, phases=[Phase("final", 18, 99)]))


def test_lost_writes_are_counted_over_all_shards():
    (at_end,) = check_final_state({"a": [0], "b": [1, 4, 7], "c": [2, 5]}).at_end
    assert (at_end.acknowledged, at_end.on_no_node, sum(loss.count for loss in at_end.lost)) == (9, 3, 3)


def test_a_shard_without_a_final_read_leaves_the_verdict_unknown():
    assert check_final_state({"a": [0, 3, 6], "b": [1, 4, 7], "c": [2, 5, 8]}).valid is True
    verdict = check_final_state({"a": [0, 3, 6], "b": [1, 4, 7]})
    assert verdict.valid == "unknown" and '"c"' in verdict.reason
