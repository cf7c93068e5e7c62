"""Runs a workload against a twin with the real interpreter and client workers in virtual time, and checks it like a run."""

import asyncio
import os
import random
import tempfile
import time
from pathlib import Path
from unittest import mock

from splitbrain.harness.check.interface.protocol import CheckContext, Phase
from splitbrain.harness.core import generators as gen
from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.faults import ConditionsDeclared
from splitbrain.harness.core.events.load import ClientsConfigured, SparseKeys
from splitbrain.harness.core.protocols.capabilities import ErrorTable, client_of, missing
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.harness.core.records.conditions import DeclaredConditions
from splitbrain.harness.core.settings.options import read_options
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.core.verdicts.verdict import Verdict, worst_verdict
from splitbrain.harness.history.history import History
from splitbrain.harness.history.read import read_history
from splitbrain.harness.run.load.pacing import pace_load
from splitbrain.harness.run.workers import interpreter
from splitbrain.harness.run.workers.client_worker import ClientWorker
from splitbrain.harness.store.journal import Journal
from testkit import virtual_time

NODES = ("n1", "n2", "n3")


class Twin:
    """One connection to an in-memory system, whose state `held` is shared by all connections.

    What a method does between `send_request` and `send_reply` is atomic. A request may be refused, or lost in either direction, and a
    correct system keeps its guarantees regardless.
    """

    errors = ErrorTable()
    refused = lost = 0.01
    nodes = NODES
    step_s = 0.002  # the mean of each delay

    def __init__(self, held, node, rng, broken, down):
        self.held, self.node, self.rng, self.broken, self.down = held, node, rng, broken, down

    async def open(self): ...

    def close(self): ...

    async def random_delay(self):
        await asyncio.sleep(self.rng.expovariate(1 / self.step_s))
        if self.node in self.down:
            raise ConnectionRefusedError(self.node)

    async def send_request(self):
        await self.random_delay()
        drawn = self.rng.random()
        if drawn < self.refused:
            raise Definite("refused")
        if drawn < self.refused + self.lost:
            raise Indefinite("no answer")

    async def send_reply(self):
        await self.random_delay()
        if self.rng.random() < self.lost:
            raise Indefinite("no answer")


def play(name, twin, *, broken, seed, rate=400, seconds=0.7, threads=6, nodes=NODES, step_s=Twin.step_s, gone=(), **options):
    """Run for this many simulated seconds, do the final reads, and return the history and verdict.

    The nodes in `gone` are down during the final reads.
    """
    cls = find("workloads", name)
    options = read_options(cls.options, options, name)
    needs = cls.needs(options)
    assert not missing(twin, needs)
    twin = type(twin.__name__, (twin,), {"nodes": nodes, "step_s": step_s})
    workload = cls(WorkloadContext(nodes, threads, "run1-", options, cls.model, seed))
    rng, held = random.Random(seed), {}
    phases, down = [], set()

    async def work():
        begun = time.monotonic_ns()
        workers = {
            i: ClientWorker(workload, lambda node: client_of(twin(held, node, rng, broken, down), needs), nodes[i % len(nodes)])
            for i in range(threads)
        }
        running = interpreter.Interpreter(workers, journal, clock=lambda: time.monotonic_ns() - begun, op_timeout_s=1.0)
        load = gen.time_limit(seconds, pace_load(workload, rate, seed))
        await running.run(load, seconds + 60)
        loaded = time.monotonic_ns() - begun
        down.update(gone)
        await asyncio.sleep(1)
        phases.extend([Phase("healthy", 0, loaded // 2), Phase("fault", loaded // 2, loaded), Phase("final", loaded + 1, 1 << 62)])
        if (final := workload.final()) is not None:
            await running.run(gen.clients(final), 60)
        await running.close()

    with tempfile.TemporaryDirectory(dir="/dev/shm" if os.path.isdir("/dev/shm") else None) as folder:
        path = Path(folder) / "history.jsonl"
        journal = Journal(path, {"splitbrain": 1})
        with mock.patch.object(interpreter, "gc"):  # it collects all garbage at each start, which takes longer than these runs
            virtual_time.run(work)
        journal.close()
        history = read_history(path)
    return history, check_history(workload, history, phases)


def check_prefixes(name, twin, *, seed, broken=False, consistency="", **options):
    """Yield the verdicts on the first 10 %, 20 %, ... of a history, as if the run were still in progress."""
    history, _ = play(name, twin, broken=broken, seed=seed, **options)
    cls = find("workloads", name)
    known = {key: value for key, value in options.items() if key in cls.options}
    workload = cls(WorkloadContext(NODES, 6, "run1-", read_options(cls.options, known, name), consistency or cls.model, seed))
    for tenth in range(1, 10):
        so_far = History(history.ops[: len(history.ops) * tenth // 10], dict(history.header))
        yield check_history(workload, so_far, [Phase("healthy", 0, 1 << 62)], of_runs=False)


def check_history(workload, history, phases, of_runs=True):
    """Return the worst verdict of the workload's checkers and, if `of_runs`, of the coverage checker."""
    context = CheckContext(workload.context.consistency, list(workload.context.nodes), phases, workload.requires(), is_run=True)
    events = [ClientsConfigured(workload.context.concurrency), ConditionsDeclared(DeclaredConditions(workload.conditions()))]
    if workload.sparse_prefix:
        events.append(SparseKeys(workload.sparse_prefix))
    context.events = Events(events).for_users()
    specs = [spec for spec in workload.judges() if not spec.informs]
    verdicts = {spec.name: find("checkers", spec.name)(**spec.options).check(history, context) for spec in specs}
    if of_runs:
        verdicts["coverage"] = find("checkers", "coverage")().check(history, context)
    valid = worst_verdict(verdict.valid for verdict in verdicts.values())
    reason = "; ".join(verdict.reason for verdict in verdicts.values() if verdict.valid is valid and verdict.reason)
    anomalies = [one for verdict in verdicts.values() for one in verdict.anomalies]
    return Verdict(valid, reason, anomalies, facts=verdicts["coverage"].facts if of_runs else {})
