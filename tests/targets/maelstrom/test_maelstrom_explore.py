"""Exploring message orders: a rare bug is found, shrunk and stored; correct nodes pass, even if they depend on timers."""

import json
import os
import re
from types import SimpleNamespace

import pytest

from splitbrain.harness.maelstrom.explore.order import DeliveryPolicy, Order
from splitbrain.harness.maelstrom.explore.program import wait_for_any
from splitbrain.harness.maelstrom.explore.starter import ProgramStarter, find_python_interpreter
from splitbrain.harness.store.messages import read_messages
from tests.harness.runs import find_only_run, splitbrain, wait_until_false
from tests.targets.maelstrom.maelstrom_runs import EXAMPLES, NODES, build_go_program
from tests.targets.programs import find_processes

pytestmark = [pytest.mark.cluster, pytest.mark.timing]


def explore(orders, workload, node, *more):
    arguments = ["-w", workload, "--bin", node, "--node-count", 3, "--seed", 7, "--settle", 3, "--explore", orders]
    return splitbrain("maelstrom", "test", *arguments, "--quiet", *more)


def test_message_delay_and_loss_do_not_depend_on_other_messages():
    def fates(order, outputs):
        drawn = DeliveryPolicy(order, ["n0", "n1", "n2"])
        names = [drawn.name_message("n0", "n1", {"type": "gossip", "message": message, "msg_id": n}) for n, message in enumerate(outputs)]
        return {name: drawn.decide_delivery(name, "n0", "n1", 5, True) for name in names}

    order = Order(3, loss=0.3)
    whole = fates(order, [1, 2, 3, 3, 4, 5, 6, 7])
    assert len(whole) == 8 and len({due for due, _ in whole.values()}) == 8 and any(lost for _, lost in whole.values())
    assert fates(order, [3, 3, 7]).items() <= whole.items()
    calm = fates(Order(3, loss=0.3, calm=list(whole)), [1, 2, 3])
    assert set(calm.values()) == {(5 + 10**7, "")}


@pytest.mark.slow
def test_a_naive_broadcast_is_shrunk_to_the_one_loss_that_matters(tmp_path):
    done = explore(50, "broadcast", EXAMPLES / "broadcast_lossy.py", "--store", tmp_path, "--details")
    assert done.returncode == 1 and "shrunk to 1 operation and " in done.stdout and "LOST" in done.stdout, done.stdout + done.stderr
    folder = find_only_run(tmp_path)
    between = [each for each in read_messages(folder / "messages.jsonl") if not {each.src[0], each.dest[0]} & {"c"}]
    assert len(between) <= 2 and any(each.lost for each in between)
    for again in (["check", folder], ["run", folder, "--store", tmp_path / "again", "--quiet"]):
        assert "1 of 1 acknowledged add is missing from" in splitbrain(*again).stdout
    assert re.search(r"likely cause +(when|at) .*?\):\s+loss\s+from\s+\{?n", splitbrain("explain", folder).stdout, re.S)
    assert wait_until_false(lambda: [*find_processes("broadcast_lossy.py")], 5)


@pytest.mark.slow
def test_correct_nodes_pass_even_if_they_retry_on_timers():
    for workload, node in [("broadcast", EXAMPLES / "broadcast.js"), ("g-set", NODES / "g_set.py"), ("g-counter", NODES / "counter.py")]:
        done = explore(6, workload, node, "--json")
        assert done.returncode == 0, (workload, done.stdout, done.stderr)
        found = json.loads(done.stdout)
        assert found["valid"] is True and found["orders"] == 6 and found["succeeded"] > 50


@pytest.mark.slow
def test_stale_cache_is_found_by_exploration(tmp_path):
    program = build_go_program(EXAMPLES / "lin_kv.go", tmp_path)
    done = explore(300, "lin-kv", program)
    assert done.returncode == 0 and "VALID    no violation was found in 300 orders" in done.stdout
    done = explore(300, "lin-kv", program, "--store", tmp_path / "store", "cached")
    assert done.returncode == 1 and "shows nonlinearizable" in done.stdout


@pytest.mark.slow
def test_node_that_cannot_start_ends_exploration_with_its_stderr():
    done = explore(20, "echo", NODES / "bad.py", "dies")
    assert done.returncode == 254 and "RuntimeError: no configuration" in done.stderr and "hint: " in done.stderr
    assert wait_until_false(lambda: [*find_processes("nodes/bad.py")], 5)
    done = explore(20, "echo", NODES / "bad.py", "wrong-init")
    assert done.returncode == 254 and "instead of init_ok" in done.stderr


def test_warm_start_of_script_behaves_like_cold_start(tmp_path):
    script = tmp_path / "node"
    script.write_text(
        "#!/usr/bin/env python3\nimport json, os, sys\nfrom beside import word\n"
        "print(json.dumps([__name__, sys.argv[1:], word, os.getcwd(), sys.stdin.readline()]))\nsys.exit('the end')\n"
    )
    (tmp_path / "beside.py").write_text("word = 'here'\n")
    script.chmod(0o755)
    home = tmp_path / "home"
    home.mkdir()
    outputs = []
    for starter in (ProgramStarter([str(script), "a b"]), ProgramStarter([str(script), "a b"])):
        if outputs:
            starter.close()  # then it starts the program itself
        for _ in range(2):
            stdin, to = os.pipe()
            out, stdout = os.pipe()
            os.write(to, b"hello\n")
            with (tmp_path / "log").open("w") as log:
                running = starter.start(home, stdin, stdout, log.fileno())
            os.close(stdout)
            with os.fdopen(out) as file:
                outputs.append(
                    (json.load(file), wait_until_false(lambda running=running: running.poll() is None, 5), (tmp_path / "log").read_text())
                )
            os.close(stdin)
            os.close(to)
        starter.close()
    assert outputs == [(["__main__", ["a b"], "here", str(home), "hello\n"], True, "the end\n")] * 4


@pytest.mark.parametrize(
    ("first", "warm"), [("#!/usr/bin/env python3", True), ("#!/usr/bin/python3 -u", False), ("#!/bin/sh", False), ("", False)]
)
def test_only_plain_python_is_started_warm(first, warm, tmp_path):
    (tmp_path / "node").write_text(f"{first}\n")
    assert bool(find_python_interpreter(str(tmp_path / "node"))) is warm


def test_waiting_for_nodes_after_the_deadline_is_a_timeout():
    reader, writer = os.pipe()
    with open(reader, "rb"), open(writer, "wb"):
        assert wait_for_any([SimpleNamespace(_stdout_fd=reader, ended=False)], -0.001) is False
