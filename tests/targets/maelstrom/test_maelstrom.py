"""Maelstrom nodes run through its command line: correct nodes pass, and faulty ones are caught."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from splitbrain.harness.store.messages import read_messages
from splitbrain.targets.maelstrom.topology import TOPOLOGIES, neighbours
from tests.targets.maelstrom.maelstrom_runs import EXAMPLES, NODES, build_go_program, run

pytestmark = [pytest.mark.cluster, pytest.mark.timing]


@pytest.mark.parametrize("name", TOPOLOGIES)
@pytest.mark.parametrize("count", [1, 2, 3, 5, 9, 25])
def test_a_topology_connects_all_nodes_both_ways(name, count):
    nodes = [f"n{i}" for i in range(count)]
    of = neighbours(name, nodes)
    assert list(of) == nodes and all(a in of[b] and a != b for a, near in of.items() for b in near)
    reached, left = {"n0"}, ["n0"]
    while left:
        new = set(of[left.pop()]) - reached
        reached |= new
        left += new
    assert reached == set(nodes)
    assert max(map(len, of.values())) <= {"line": 2, "grid": 4, "total": count - 1}.get(
        name, int(name[4:] or 2) + 1 if "tree" in name else 0
    )


@pytest.mark.smoke
@pytest.mark.slow
def test_a_naive_broadcast_loses_messages_in_a_partition_and_a_careful_one_does_not(tmp_path):
    cut = ["--node-count", 3, "--time-limit", 6, "--rate", 60, "--nemesis", "partition", "--nemesis-interval", 2]
    with ThreadPoolExecutor() as pool:  # both mostly wait
        naive = pool.submit(run, tmp_path / "naive", "broadcast", EXAMPLES / "broadcast_lossy.py", *cut)
        careful = pool.submit(run, tmp_path / "careful", "broadcast", EXAMPLES / "broadcast.js", *cut)
    code, results, folder = naive.result()
    assert (code, results["valid"]) == (1, False) and results["counts"]["lost-write"]
    lost = [each for each in read_messages(folder / "messages.jsonl") if each.lost == "cut"]
    assert lost and {each.src for each in lost} <= {"n0", "n1", "n2"}
    code, results, _ = careful.result()
    assert (code, results["valid"]) == (0, True), results["reason"]
    figures = results["checkers"]["messages"]["facts"]
    assert figures["messages_per_op"] > 0.5 and figures["latency_ms"]["median"] < 100 and figures["spread_ms"]["max"] > 0


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.parametrize(
    ("workload", "node", "wrong", "found"),
    [
        ("unique-ids", NODES / "unique_ids.go", "wrong", "duplicate-id"),
        ("g-set", NODES / "g_set.py", "wrong", "lost-write"),
        ("g-counter", NODES / "counter.py", "wrong", "counter-out-of-bounds"),
        ("pn-counter", NODES / "counter.py", "wrong", "counter-out-of-bounds"),
        ("kafka", NODES / "kafka.js", "wrong", "lost-write"),
        ("lin-kv", EXAMPLES / "lin_kv.go", "cached", "nonlinearizable"),
        ("txn-list-append", NODES / "txn.py", "wrong", "incompatible-order"),
        ("txn-rw-register", NODES / "txn.py", "wrong", ""),
    ],
)
def test_each_workload_passes_correct_node_and_catches_faulty_one(workload, node, wrong, found, tmp_path):
    program = build_go_program(node, tmp_path) if node.suffix == ".go" else node
    quick = ["--node-count", 3, "--time-limit", 4, "--rate", 100]
    code, results, _ = run(tmp_path / "right", workload, program, *quick)
    assert (code, results["valid"]) == (0, True), results["reason"]
    code, results, _ = run(tmp_path / "wrong", workload, program, *quick, wrong)
    assert (code, results["valid"]) == (1, False) and (results["counts"].get(found) or not found)
