"""The contended keys of the register workload in simulated time: values, keys, groups of threads, crashes, final reads."""

from collections import defaultdict
from itertools import pairwise

import pytest
from msgspec.structs import replace

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.generators import delay, limit
from splitbrain.harness.core.generators.simulate import imperfect, perfect, perfect_info, simulate
from splitbrain.harness.core.op import FAIL, INFO, OK, TIMED_OUT, Op
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.workloads.register import CAS_MISMATCH, MAX_CRASHES, RegisterWorkload, choose_group_size

NODES = ("n1", "n2", "n3")


def make_workload(concurrency=6, cas=False, seed=7, nodes=NODES, **options):
    return RegisterWorkload(WorkloadContext(nodes, concurrency, "run1-", {"cas": cas, "lasting": False, **options}, "linearizable", seed))


def list_invocations(history):
    return [op for op in history if op.type == "invoke"]


def group_by_key(ops):
    keys = defaultdict(list)
    for op in ops:
        keys[op.value["key"]].append(op)
    return keys


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("complete", [perfect, perfect_info, imperfect()])
@pytest.mark.parametrize("cas", [False, True])
def test_values_of_a_key_are_unique_and_growing_over_all_phases(complete, cas):
    load = make_workload(cas=cas).load()
    history = simulate(limit(1400, load), complete, 6)
    for key, ops in group_by_key(list_invocations(history)).items():
        assert key.startswith("run1-r")
        values = [op.value["value"][1] if op.f == "cas" else op.value["value"] for op in ops if op.f != "read"]
        assert values == list(range(1, len(values) + 1))


def test_one_group_of_six_reads_on_every_node_while_the_key_is_written():
    # processes 0-2 read (n1, n2, n3: worker i sits on node i mod n), 3-5 write
    history = simulate(limit(300, make_workload().load()), perfect, 6)
    for ops in group_by_key(list_invocations(history)).values():
        assert {op.process for op in ops if op.f == "read"} <= {0, 1, 2}
        assert {op.process for op in ops if op.f == "write"} <= {3, 4, 5}
    first = group_by_key(list_invocations(history))["run1-r0"]
    assert {op.process for op in first if op.f == "read"} == {0, 1, 2}
    assert 25 < len(first) <= 50


def test_keys_follow_one_another_and_every_eighth_lives_longer():
    keys = group_by_key(list_invocations(simulate(limit(3000, make_workload().load()), perfect, 6)))
    lengths = [len(ops) for ops in keys.values()][:-1]
    assert all(25 < length <= 50 for i, length in enumerate(lengths) if i % 8 != 7)
    assert all(200 < length <= 400 for i, length in enumerate(lengths) if i % 8 == 7)
    ends = [(ops[0].index, ops[-1].index) for ops in keys.values()]
    assert all(end < start for (_, end), (start, _) in pairwise(ends))


def test_key_is_retired_after_the_crash_limit():
    # every op crashes, reads too (a simulation knows nothing of read_only): six are in flight when the last crash is seen
    keys = group_by_key(list_invocations(simulate(limit(200, make_workload().load()), perfect_info, 6)))
    assert all(MAX_CRASHES <= len(ops) <= MAX_CRASHES + 6 for ops in list(keys.values())[:-1])


def test_definite_failures_do_not_retire_a_key():
    def count_keys(complete):
        return len(group_by_key(list_invocations(simulate(limit(200, make_workload().load()), complete, 6))))

    assert count_keys(lambda op: replace(perfect(op), type=FAIL)) == count_keys(perfect)


@pytest.mark.parametrize("outcome", [FAIL, INFO])
@pytest.mark.parametrize("crash_ns", range(20, 60, 10))
def test_a_group_without_readers_reads_a_key_after_an_outage_before_it_overwrites_it(outcome, crash_ns):
    def complete(op):
        return replace(perfect(op), type=outcome if crash_ns <= op.time < crash_ns + 30 else OK)

    history = simulate(limit(25, make_workload(2, nodes=("n1",), lasting=True)._make_contended_load()), complete, 2)
    later = [op.f for op in list_invocations(history) if op.time >= crash_ns + 30]
    assert later[0] == "read" and "write" in later


def test_a_cas_that_finds_another_value_does_not_turn_the_next_change_into_a_read():
    def list_reads(complete):
        load = make_workload(2, cas=True, nodes=("n1",), lasting=True)._make_contended_load()
        return [op.f == "read" for op in list_invocations(simulate(limit(100, delay(1, load)), complete, 2))]

    def mismatch(op):
        return replace(perfect(op), type=FAIL, error=CAS_MISMATCH) if op.f == "cas" else perfect(op)

    assert list_reads(mismatch) == list_reads(perfect)


def test_without_lasting_keys_writes_go_on_during_an_outage_so_that_it_is_measured():
    history = simulate(limit(200, make_workload(2, nodes=("n1",)).load()), lambda op: replace(perfect(op), type=FAIL), 2)
    assert "rrrr" not in "".join(op.f[0] for op in list_invocations(history))


def test_writes_go_on_while_requests_hang():
    load = make_workload(2, nodes=("n1",), lasting=True)._make_contended_load()
    history = simulate(limit(200, load), lambda op: replace(perfect_info(op), error=TIMED_OUT), 2)
    assert "rrrr" not in "".join(op.f[0] for op in list_invocations(history))


def test_two_groups_work_on_two_keys_at_once():
    history = list_invocations(simulate(limit(40, make_workload(concurrency=12).load()), perfect, 12))
    keys = group_by_key(history)
    assert list(keys)[:2] in (["run1-r0", "run1-r1"], ["run1-r1", "run1-r0"])
    assert {op.process for op in keys["run1-r0"]} <= set(range(6)) and {op.process for op in keys["run1-r1"]} <= set(range(6, 12))


def test_fewer_readers_than_nodes_go_from_node_to_node():
    history = list_invocations(simulate(limit(60, make_workload(concurrency=2).load()), perfect, 2))
    assert [op.node for op in history if op.f == "read"][:6] == ["n1", "n2", "n3"] * 2


def test_a_single_thread_writes_and_reads_in_turn():
    history = list_invocations(simulate(limit(8, make_workload(concurrency=1).load()), perfect, 1))
    assert [(op.f, op.node) for op in history] == [
        ("write", None), ("read", "n1"), ("write", None), ("read", "n2"), ("write", None), ("read", "n3"), ("write", None), ("read", "n1"),
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("nodes", "concurrency", "size"),
    # 7: one group of seven; 13: 13 = 2 * 6 + 1, a thread stays idle; 100 threads on 5 nodes: ten groups of ten
    [(3, 6, 6), (3, 12, 6), (3, 7, 7), (3, 13, 6), (5, 100, 10), (3, 1, 1), (3, 2, 2), (1, 8, 2), (3, 24, 6)],
)
def test_groups_have_about_two_threads_a_node(nodes, concurrency, size):
    assert choose_group_size(nodes, concurrency) == size


@pytest.mark.parametrize("concurrency", range(1, 26))
def test_every_concurrency_works(concurrency):
    history = list_invocations(simulate(limit(100, make_workload(concurrency=concurrency).load()), perfect, concurrency))
    used = {op.process for op in history}
    assert len(history) == 100 and len(used) >= concurrency - concurrency % choose_group_size(3, concurrency) * 1


def test_cas_expects_one_of_the_last_written_values():
    history = simulate(limit(600, make_workload(cas=True).load()), perfect, 6)
    left, seen = defaultdict(list), 0
    for op in history:
        key, value = op.value["key"], op.value["value"]
        if op.type == "invoke" and op.f == "cas":
            seen += 1
            assert value[0] in left[key][-3:]
        elif op.type == OK and op.f != "read":
            left[key].append(value[1] if op.f == "cas" else value)
    assert seen > 100


def simulate_roles(threads, **options):
    """Return key -> process -> the operations that it invoked on that key, as (first letter of f, node)."""
    parts = defaultdict(lambda: defaultdict(list))
    for op in list_invocations(simulate(limit(600, make_workload(concurrency=threads, **options).load()), perfect, threads)):
        parts[op.value["key"]][op.process].append((op.f[0], op.node))
    return parts


def test_sessions_that_hop_read_and_write_in_turn_each_time_on_another_node():
    # a simulation has all threads in lock-step: the same node again and again, if the choice hung on how many ops the key has had
    for threads in simulate_roles(6, hop=True).values():
        for ops in threads.values():
            assert all(one[0] != two[0] and one[1] != two[1] for one, two in pairwise(ops))
    where = {op for threads in simulate_roles(6, hop=True, ops_per_key=200).values() for ops in threads.values() for op in ops}
    assert where == {(letter, node) for letter in "rw" for node in NODES}


@pytest.mark.parametrize("nodes", [2, 3, 4, 5])
def test_a_session_that_hops_reads_and_writes_on_every_node(nodes):
    names = tuple(f"n{number}" for number in range(nodes))
    for ops in simulate_roles(1, hop=True, nodes=names, ops_per_key=200)["run1-r0"].values():
        assert set(ops) == {(letter, node) for letter in "rw" for node in names}


def test_threads_follow_their_parts_and_parts_rotate_between_keys():
    keys = simulate_roles(6, parts="wWr,r", ops_per_key=60)
    for number, threads in enumerate(list(keys.values())[:-1]):
        writer = -number % 6
        home, following = NODES[writer % 3], NODES[(writer + 1) % 3]
        assert threads[writer][:4] == [("w", home), ("w", following), ("r", following), ("r", following)]
        assert all(set(ops) == {("r", NODES[thread % 3])} for thread, ops in threads.items() if thread != writer)


def test_a_part_that_ends_with_a_capital_goes_on_from_node_to_node():
    for ops in simulate_roles(6, parts="wR")["run1-r0"].values():
        assert [letter for letter, _ in ops] == ["w"] + ["r"] * (len(ops) - 1)
        assert all(one[1] != two[1] for one, two in pairwise(ops))


@pytest.mark.parametrize(
    ("parts", "concurrency", "says"),
    [
        ("wx", 6, "is not a list of per-thread scripts"),
        ("wr,,r", 6, "is not a list of per-thread scripts"),
        ("r,rR", 6, "lacks reads or writes"),
        ("r,w", 1, "names 2 threads, but each key has only 1"),
        ("r,r,r,r,w", 8, "names 5 threads, but each key has only 4"),  # two groups of four: nobody would write
    ],
)
def test_invalid_parts_and_parts_without_a_thread_are_refused(parts, concurrency, says):
    with pytest.raises(UsageError, match=says):
        make_workload(concurrency=concurrency, parts=parts)


def test_the_same_seed_makes_the_same_ops_and_another_does_not():
    def shape(seed):
        return [
            (op.f, op.value["key"]) for op in list_invocations(simulate(limit(200, make_workload(cas=True, seed=seed).load()), perfect, 6))
        ]

    assert shape(1) == shape(1) != shape(2)


class Client:
    def __init__(self):
        self.calls = []

    def read(self, key, ext=None):
        self.calls.append(("read", key))
        return 5

    def write(self, key, value, ext=None):
        self.calls.append(("write", key, value))

    def cas(self, key, old, new, ext=None):
        self.calls.append(("cas", key, old, new))
        return False


def test_ops_become_calls_and_answers_become_completions():
    workload, client = make_workload(cas=True), Client()
    read = Op(0, 0, 0, "invoke", "read", {"key": "k", "value": None})
    cas = Op(0, 0, 0, "invoke", "cas", {"key": "k", "value": [1, 2]})
    assert workload.complete(read, workload.apply(client, read))[:2] == (OK, {"key": "k", "value": 5})
    assert workload.complete(cas, workload.apply(client, cas))[:2] == (FAIL, {"key": "k", "value": [1, 2]})
    assert client.calls == [("read", "k"), ("cas", "k", 1, 2)]


@pytest.mark.parametrize("concurrency", [1, 2, 3, 6])
def test_the_latest_keys_are_read_on_every_node_at_the_end(concurrency):
    workload, client = make_workload(concurrency=concurrency), Client()
    for number in range(4):
        workload.apply(client, Op(0, 0, 0, "invoke", "write", {"key": f"run1-r{number}", "value": 1}))
    history = list_invocations(simulate(workload.final(), perfect, concurrency))
    for node in NODES:
        assert [op.value["key"] for op in history if op.node == node] == [f"run1-r{number}" for number in range(4)]


def test_a_run_without_ops_has_no_final_reads():
    assert make_workload().final() is None


def test_a_final_read_that_fails_is_tried_three_times():
    workload = make_workload()
    workload.apply(Client(), Op(0, 0, 0, "invoke", "write", {"key": "run1-r0", "value": 1}))
    history = simulate(workload.final(), lambda op: Op(-1, op.time + 10, op.process, FAIL, op.f, op.value, "refused", op.node), 6)
    assert len(list_invocations(history)) == 9 and not [op for op in history if op.type == INFO]


@pytest.mark.parametrize("cas", [True, False])
def test_create_lets_writers_race_from_no_value_only_with_cas(cas):
    history = simulate(limit(600, make_workload(cas=cas, create=True).load()), perfect, 6)
    for ops in list(group_by_key(list_invocations(history)).values())[:-1]:
        changes = [op for op in ops if op.f != "read"]
        creates = [op for op in changes if op.f == "cas" and op.value["value"][0] is None]
        assert creates == changes[: len(creates)] and len(changes) > len(creates)
        assert len({op.process for op in creates}) >= 2 if cas else not creates
