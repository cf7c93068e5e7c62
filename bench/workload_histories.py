"""Records a run folder of any size for each shipped workload, valid and invalid.

    python bench/workload_histories.py FOLDER OPERATIONS [ROW ...]

The workload's generator, its pace, the client workers and the journal are those of `splitbrain run`, with its default options: three
nodes, six clients, 200 operations a second. The system is the workload's twin (testkit/twins), and time is simulated. During partitions,
which last half of the time, 2 % of the requests are refused and 4 % of the answers never come. The invalid run is the valid one until
the twin's bug is switched on, for the last 5 % of the operations.
"""

from __future__ import annotations

import asyncio
import itertools
import os
import random
import shutil
import sys
import time
import traceback
from collections import deque
from pathlib import Path
from typing import Any
from unittest import mock

import msgspec

sys.path.insert(0, str(Path(__file__).parents[1]))

from splitbrain.harness.core import generators as gen
from splitbrain.harness.core.events.base import Event
from splitbrain.harness.core.events.cluster import Nodes
from splitbrain.harness.core.events.codec import encode_event
from splitbrain.harness.core.events.faults import ConditionsDeclared, FaultRequest, FaultsRequested
from splitbrain.harness.core.events.load import ClientsConfigured
from splitbrain.harness.core.events.run import PhaseBegan, Started
from splitbrain.harness.core.generators.simulate import quick, simulate
from splitbrain.harness.core.op import INVOKE, NEMESIS, OK, Op
from splitbrain.harness.core.protocols.capabilities import client_of
from splitbrain.harness.core.records.conditions import DeclaredConditions, Progress
from splitbrain.harness.run.load.pacing import pace_load
from splitbrain.harness.run.workers.client_worker import BUILTIN_CLIENT_PREFIX, ClientWorker
from splitbrain.harness.store.journal import Journal
from splitbrain.harness.store.plan import Plan, write_plan
from splitbrain.harness.store.resolve import make_workload
from testkit.twins.defaults import FAST_S
from testkit.twins.long_lived import LONG_LIVED
from testkit.twins.play import NODES
from testkit.twins.simulation import Loop, Simulation, draw_delay
from testkit.twins.table import TWINS

RUN_ID = "5b17a1"
BROKEN_SHARE = 0.05
ROWS = {  # row -> (workload, options, twin)
    **{name: (name, {}, twin) for name, (workload, _, twin, _) in TWINS.items() if name == workload},
    "register-cas": ("register", {"cas": True}, TWINS["register, cas"][2]),
    "set": ("set", {}, TWINS["set, racy"][2]),
    # By default topics are never replaced and consumers often start over, so a million operations would poll 60 GB.
    "log": ("log", {"max_writes_per_key": 1024}, TWINS["log"][2]),
}


def list_rows() -> list[str]:
    """Return the names of the rows: each shipped workload, and register with compare-and-set."""
    return list(ROWS)


def write_row(name: str, size: int, root: Path, broken_share: float = BROKEN_SHARE, seed: int = 1) -> tuple[Path, Path]:
    """Record `size` operations and the final reads, and return the run folders `root`/NAME and `root`/NAME-invalid."""
    valid, invalid = root / name, root / f"{name}-invalid"
    if (child := os.fork()) == 0:  # the recording replaces the clocks, and forks again where the two runs part
        try:
            _Recording(name, valid, seed).record(size, round(size * broken_share), invalid)
        except BaseException:
            traceback.print_exc()
            os._exit(1)
        os._exit(0)
    _wait_for(child)
    return valid, invalid


def _wait_for(child: int) -> None:
    if os.waitpid(child, 0)[1]:
        raise RuntimeError("the recording failed")


class _Recording:
    """One row's run: its twin, clients, faults and files."""

    def __init__(self, name: str, folder: Path, seed: int) -> None:
        workload, options, twin = ROWS[name]
        self.plan = Plan("quorum_store", workload=workload, workload_options=options, nemesis=["partition"], seed=seed)
        self.workload = make_workload(self.plan, NODES, RUN_ID)
        self.loop, self.folder, self.rng, self.lost = Loop(), folder, random.Random(seed), twin.lost
        # The module's name spares the workers from tracking the twin's tasks.
        self.twin: Any = type("Twin", (LONG_LIVED.get(twin, twin),), {"__module__": BUILTIN_CLIENT_PREFIX, "refused": 0.0, "lost": 0.0})
        if workload != "watch":  # its timeouts need real tasks
            self.twin.random_delay = draw_delay
        self.held: dict[Any, Any] = {}
        self.broken = False
        self.clients: deque[Any] = deque(maxlen=1000)  # the latest, which include the open ones
        self.events: list[Event] = []
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        header = {"splitbrain": 1, "run": f"{name}-{RUN_ID}", "workload": workload, "target": self.plan.target}
        self.journal = Journal(folder / "history.jsonl", header)

    def now(self) -> int:
        return round(self.loop.now * 1e9)

    def emit(self, event: Event) -> None:
        self.events.append(msgspec.structs.replace(event, time=self.now()))

    def record(self, size: int, broken_size: int, invalid: Path) -> None:
        """Write both runs. A child process goes on with the invalid one."""
        self.child = -1
        with mock.patch.multiple(time, monotonic=self.loop.time, monotonic_ns=self.now, time=self.loop.time):
            self.loop.run(self.run(size, broken_size, invalid))
        self.journal.flush()
        write_plan(self.plan, self.folder / "plan.toml")
        (self.folder / "events.jsonl").write_bytes(msgspec.json.Encoder().encode_lines(map(encode_event, self.events)))
        if self.child > 0:
            _wait_for(self.child)

    def open_client(self, node: str) -> Any:
        self.clients.append(twin := self.twin(self.held, node, self.rng, self.broken, ()))
        return client_of(twin, self.workload.needs(self.workload.context.options))

    def fork_broken_run(self, folder: Path) -> None:
        self.journal.flush()
        shutil.rmtree(folder, ignore_errors=True)
        shutil.copytree(self.folder, folder)
        self.child = os.fork()
        if self.child == 0:
            self.folder, self.broken = folder, True
            asyncio._set_running_loop(self.loop)  # type: ignore[arg-type]
            os.dup2(os.open(self.folder / "history.jsonl", os.O_WRONLY | os.O_APPEND), self.journal._fd)
            for twin in self.clients:
                twin.broken = True

    async def run(self, size: int, broken_size: int, invalid: Path) -> None:
        """Go through the phases of a run."""
        plan, threads = self.plan, self.workload.context.concurrency
        workers = [ClientWorker(self.workload, self.open_client, NODES[i % len(NODES)]) for i in range(threads)]
        running = Simulation(self.loop, workers, self.journal, use_tasks=plan.workload == "watch")
        self.emit(Started(wall_ns=0))
        self.emit(Nodes(NODES))
        self.emit(ClientsConfigured(threads, plan.rate, plan.op_timeout))
        self.emit(FaultsRequested({"partition": FaultRequest(possible=True, why="", mechanism="simulated")}))
        self.emit(ConditionsDeclared(DeclaredConditions(list(self.workload.conditions() or ()), {"partition": [Progress()]})))
        self.emit(PhaseBegan("healthy"))
        faults = asyncio.ensure_future(self.inject_faults())
        gaps = itertools.cycle(self.sample_gaps())
        await running.run(self.workload.load(), itertools.islice(gaps, size - broken_size))
        self.fork_broken_run(invalid)
        await running.run(running.generator, itertools.islice(gaps, broken_size))
        await running.finish()
        faults.cancel()
        plan.time_limit = max(1.0, round(self.loop.now - plan.healthy))
        self.emit(PhaseBegan("heal"))
        evidence = {"healed": True, "left": [], "ours": [], "tokens": {}}
        self.record_fault(NEMESIS, "heal", {"of": "all"}, {"result": "healed", "evidence": evidence, "not_recovered": []})
        self.twin.refused, self.twin.lost = 0.0, 0.0
        self.emit(PhaseBegan("settle"))
        await asyncio.sleep(3)
        self.emit(PhaseBegan("final"))
        self.twin.step_s = FAST_S  # so that all final reads fit into their time limit
        if (final := self.workload.final()) is not None:
            await running.run(final, itertools.repeat(0.0))
            await running.finish()
        self.emit(PhaseBegan("end"))

    def sample_gaps(self) -> list[float]:
        """Return seconds between invocations, as a run paces this workload."""
        paced = mock.Mock(wraps=self.workload, context=self.workload.context, load=lambda: gen.repeat({"f": "tick"}))
        ticks = simulate(pace_load(paced, self.plan.rate, self.plan.seed), quick, limit=10_001)
        return [(later - earlier) / 1e9 for earlier, later in itertools.pairwise(op.time for op in ticks if op.type == INVOKE)]

    async def inject_faults(self) -> None:
        """Isolate each node in turn. The twin knows no links: it only refuses requests and loses answers meanwhile."""
        await asyncio.sleep(self.plan.healthy)
        self.emit(PhaseBegan("fault"))
        for node in itertools.cycle(NODES):
            pairs = [pair for other in NODES if other != node for pair in ([node, other], [other, node])]
            result = {"nodes": [node], "pairs": pairs, "result": "injected", "mechanism": "simulated", "evidence": {"in_place": True}}
            index = self.record_fault(f"{NEMESIS}:0", "partition", {"line": 0, "target": "one", "params": {"shape": "isolate"}}, result)
            self.twin.refused, self.twin.lost = 0.02, 2 * self.lost
            await asyncio.sleep(self.plan.interval)
            self.record_fault(
                f"{NEMESIS}:0", "heal", {"of": index}, {"result": "healed", "evidence": {"exercised": True, "in_place": True}}
            )
            self.twin.refused, self.twin.lost = 0.0, 0.0
            await asyncio.sleep(self.plan.interval)

    def record_fault(self, process: str, f: str, value: dict[str, Any], result: dict[str, Any]) -> int:
        """Record both lines of a nemesis's operation, and return the index of the first."""
        self.journal.record(invocation := Op(-1, self.now(), process, INVOKE, f, value))
        self.journal.record(Op(-1, self.now(), process, OK, f, value | result))
        return invocation.index


if __name__ == "__main__":
    for row in sys.argv[3:] or list_rows():
        began = sum(os.times()[:4])
        folders = write_row(row, int(sys.argv[2]), Path(sys.argv[1]))
        print(
            f"{row}: {(folders[0] / 'history.jsonl').stat().st_size / 1e6:.0f} MB, {sum(os.times()[:4]) - began:.1f} s of CPU", flush=True
        )
