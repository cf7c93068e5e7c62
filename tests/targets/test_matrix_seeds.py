"""The safe side of quorum_store's matrix rows, in memory and in virtual time: no seed may give an invalid verdict.

Links are slow and uneven, as on a busy machine; partitions and clock offsets follow the row's faults. Kills and power cuts are not
simulated. SPLITBRAIN_MATRIX_SEEDS sets the number of seeds.
"""

import asyncio
import json
import os
import random
import time
from pathlib import Path

import pytest

from splitbrain.harness.check.interface.protocol import CheckContext, Phase
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.check.jobs.checker_options import make_checker
from splitbrain.harness.core import generators as gen
from splitbrain.harness.experiments.matrix import read_matrix_rows
from splitbrain.harness.history.read import read_history
from splitbrain.harness.run.workers.client_worker import ClientWorker
from splitbrain.harness.run.workers.interpreter import Interpreter
from splitbrain.harness.store.journal import Journal
from splitbrain.harness.store.resolve import make_workload
from splitbrain.targets.quorum_runtime.peer import Unreachable
from splitbrain.targets.quorum_store import QuorumStore
from testkit import virtual_time
from tests.targets.nodes_in_memory import InMemoryNodes

ROWS = {row.pattern: row for row in read_matrix_rows(QuorumStore.matrix)}
SEEDS = range(1, 1 + int(os.environ.get("SPLITBRAIN_MATRIX_SEEDS", "1")))
LOAD_S, SETTLE_S, FAULT_S = 4.0, 8.0, 1.0


@pytest.fixture(autouse=True)
def skip_syncs(monkeypatch):
    for name in ("fsync", "fdatasync"):
        monkeypatch.setattr(os, name, lambda descriptor: None)


class SlowLink:
    """A peer behind a link with random delays, which a partition blocks."""

    serial, failed = 0, -1.0

    def __init__(self, node, ends, rng, isolated):
        self.node, self.ends, self.rng, self.isolated = node, ends, rng, isolated

    async def ask(self, message, timeout_s):
        try:
            async with asyncio.timeout(timeout_s):
                return await asyncio.shield(self._exchange(json.dumps(message), timeout_s))  # a request that was sent still arrives
        except TimeoutError:
            raise Unreachable("no answer") from None

    async def _exchange(self, text, timeout_s):
        if await self._travel():
            answer = json.dumps(await self.node.as_replica(json.loads(text)))
            if await self._travel():
                return json.loads(answer)
        await asyncio.sleep(timeout_s + 1)
        return None

    async def _travel(self):
        await asyncio.sleep(self.rng.choice((0.001, 0.001, 0.01, 0.1)) * self.rng.random())
        return len(self.isolated & self.ends) != 1


def start_nodes(plan, folder, rng, isolated, offsets):
    nodes = InMemoryNodes(folder, plan.nodes, plan.target_options)
    for name, server in nodes.servers.items():
        node = server.node
        node.replicas.peers.update({to: SlowLink(nodes.servers[to].node, {name, to}, rng, isolated) for to in node.replicas.peers})
        if not plan.target_options.get("skew_bound"):  # the monitor reads the machine's clock itself
            node.wall = lambda name=name: time.time() + offsets.get(name, 0.0)
        for work in [*(work() for work in node.background), *(node.repeat_round(each) for each in node.rounds)]:
            node.replicas.start(work)
    return nodes


async def inject_faults(plan, names, rng, isolated, offsets):
    schedule = Path(plan.schedule).stem
    skew_s = 0.08 if schedule == "bounded-skew" else 3.0 if "clock" in plan.nemesis or "clock" in schedule else 0.0
    partitions = "partition" in plan.nemesis or schedule in ("split-in-two", "away-and-restart", "fast-clock-far-away")
    for _ in range(round(LOAD_S / FAULT_S / 2)):
        await asyncio.sleep(FAULT_S)
        isolated.update(rng.sample(names, len(names) // 2) if partitions else ())
        offsets.update({name: rng.choice((-skew_s, 0.0, skew_s)) for name in names})
        await asyncio.sleep(FAULT_S)
        isolated.clear()
        offsets.clear()


async def simulate(plan, workload, folder):
    """Run the load and the final reads, and return the time at which the final phase began."""
    rng, isolated, offsets, names = random.Random(plan.seed), set(), {}, list(workload.context.nodes)
    random.seed(plan.seed)
    nodes, start = start_nodes(plan, folder, rng, isolated, offsets), time.monotonic_ns()

    def make_worker(thread):
        session = {}

        def make_client(node):
            client = nodes.client(node)
            client.access = client.access._replace(session=session)
            return client

        return ClientWorker(workload, make_client, names[thread % len(names)])

    journal = Journal(folder / "history.jsonl", {"splitbrain": 1, "workload": workload.name})
    workers = {thread: make_worker(thread) for thread in range(workload.context.concurrency)}
    interpreter = Interpreter(workers, journal, clock=lambda: time.monotonic_ns() - start, op_timeout_s=plan.op_timeout)
    faults = asyncio.ensure_future(inject_faults(plan, names, rng, isolated, offsets))
    await interpreter.run(gen.clients(gen.time_limit(LOAD_S, gen.stagger(1 / plan.rate, workload.load(), plan.seed))), LOAD_S + 20)
    await faults
    await asyncio.sleep(SETTLE_S)
    final_start = time.monotonic_ns() - start
    if (final := workload.final()) is not None:
        await interpreter.run(gen.clients(final), 60)
    await interpreter.close()
    journal.close()
    return final_start


def check_side(row, side, seed, folder):
    """Simulate one side of a row, and return the verdicts of the workload's checkers."""
    plan = row.build_plan(side, seed, str(folder), "local")
    names = [f"n{i + 1}" for i in range(plan.nodes)]
    workload = make_workload(plan, names, "run")
    final_start = virtual_time.run(lambda: simulate(plan, workload, folder))
    history = read_history(folder / "history.jsonl")
    phases = [Phase("fault", 0, final_start), Phase("final", final_start, history.ops[-1].time + 1)]
    context = CheckContext(expected=plan.expected or workload.model, nodes=names, phases=phases, is_run=True)
    return [make_checker(spec, CheckRequest()).check(history, context) for spec in workload.judges() if not spec.informs]


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("pattern", ROWS)
def test_the_safe_side_of_a_row_is_valid(pattern, seed, tmp_path):
    for verdict in check_side(ROWS[pattern], "on", seed, tmp_path):
        assert verdict.valid is True, (verdict.reason, verdict.counts, [each.message for each in verdict.anomalies[:1]])


@pytest.mark.slow
@pytest.mark.parametrize("seed", [2, 6, 10])
def test_strict_quorums_are_not_held_to_snapshots_and_sloppy_ones_are_still_caught(seed, tmp_path):
    """With these seeds, two reads of the safe side each have a concurrent add that the other lacks."""
    for side in ("on", "off"):
        (tmp_path / side).mkdir()
    assert check_side(ROWS["strict quorums"], "on", seed, tmp_path / "on")[0].valid is True
    assert "stale-read" in check_side(ROWS["strict quorums"], "off", seed, tmp_path / "off")[0].broken
