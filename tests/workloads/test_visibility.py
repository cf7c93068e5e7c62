"""The visibility workload in simulated time: each key has one writer with increasing values, and a crashed write retires its key."""

from collections import Counter, defaultdict

import pytest

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.generators import clients, limit
from splitbrain.harness.core.generators.simulate import imperfect, perfect, simulate
from splitbrain.harness.core.op import INFO
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.workloads.visibility import VisibilityWorkload


def load(concurrency):
    return VisibilityWorkload(WorkloadContext(("n1", "n2", "n3"), concurrency, "run1-", {}, "linearizable", 7)).load()


@pytest.mark.parametrize("concurrency", [2, 6, 12])
@pytest.mark.parametrize("crashing", [False, True])
def test_each_key_has_one_writer_that_counts_up_and_ends_with_a_crash(concurrency, crashing):
    history = simulate(clients(limit(900, load(concurrency))), imperfect(concurrency) if crashing else perfect, concurrency)
    writes = defaultdict(list)
    for op in history:
        if op.f == "write":
            writes[op.value["key"]].append(op)
    for ops in writes.values():
        assert len({op.process % concurrency for op in ops}) == 1
        assert [op.type for op in ops[::2]] == ["invoke"] * len(ops[::2])  # one at a time: each completes before the next
        assert [op.value["value"] for op in ops[::2]] == list(range(1, len(ops[::2]) + 1))
        assert all(op.type != INFO for op in ops[:-1])
    assert (len(writes) > 3) == crashing
    assert {op.value["key"] for op in history if op.f == "read"} <= writes.keys() | {f"run1-r{thread}-0" for thread in range(3)}


def test_every_reader_reads_every_key_about_as_often():
    # Threads come in rotation. Keys in rotation too would bind each reader to one writer: its own node's, at worst, which is never stale.
    history = simulate(clients(limit(2400, load(12))), perfect, 12)
    pairs = Counter((op.process, op.value["key"]) for op in history if op.f == "read" and op.type == "invoke")
    assert len(pairs) == 9 * 3 and min(pairs.values()) > 1800 / 27 / 2


@pytest.mark.parametrize("concurrency", [2, 3])
def test_one_thread_reads_even_if_each_could_write_to_a_node_of_its_own(concurrency):
    history = simulate(clients(limit(60, load(concurrency))), perfect, concurrency)
    assert {op.process for op in history if op.f == "read"} == {concurrency - 1}


def test_one_thread_cannot_write_and_read():
    with pytest.raises(UsageError, match="at least two threads, a writer and a reader"):
        load(1)
