"""Many runs without faults on one cluster, which starts only once: for the clean sweep, where starting it for each run would take hours.

Each run has its own id, keys and folder, and is conducted and stored by the same code as `splitbrain run`. Several share the cluster at a
time, so the servers are busier than one run would make them.
"""

from __future__ import annotations

import asyncio
import json
import os
import secrets
import signal
import sys
import tempfile
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import uvloop

from splitbrain.harness.core.decisions.readiness import await_ready, retry_hook
from splitbrain.harness.core.errors import EXIT_INTERRUPTED, SetupError
from splitbrain.harness.core.events.base import Event
from splitbrain.harness.core.events.exits import UnexpectedExit
from splitbrain.harness.core.protocols.cluster import Cluster, ClusterDefaults, ClusterSpec
from splitbrain.harness.core.protocols.optional import with_defaults
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.run.orchestrator import _Orchestrator
from splitbrain.harness.run.planning.setup import Setup, set_up
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.runs import create_run_folder

TOGETHER = 10  # runs at a time
APART_S = 0.5  # between their starts: each begins by creating its tables or streams
RunAll = Callable[[Sequence[Plan]], Awaitable[list[Path]]]


class _Shared:
    """One run's view of a cluster that is up already and stays up."""

    def __init__(self, cluster: Cluster, spec: ClusterSpec) -> None:
        self._cluster, self.run_id = cluster, spec.run_id

    def __getattr__(self, name: str) -> Any:
        return getattr(self._cluster, name)

    async def up(self, *_: Any) -> None:
        """Nothing to do."""

    start = down = up


def with_cluster(plan: Plan, adapt: Callable[[Target], None] | None, use: Callable[[RunAll], Awaitable[Any]]) -> Any:
    """Start the plan's cluster, and call `use` with a function that conducts runs on it. Returns what `use` returns, which is JSON."""
    setup = set_up(plan)
    if adapt is not None:
        adapt(setup.target)
    setup.cluster.prepare(setup.target, False, print)
    # no crash is tested, so local nodes need not wait for a disk
    with tempfile.TemporaryDirectory(prefix="splitbrain-sweep-", dir="/dev/shm") as folder:
        answer = Path(folder) / "answer.json"

        def main() -> int:
            try:
                answer.write_text(json.dumps(uvloop.run(_start_and_use(setup, Path(folder) / "work", use))))
            except (KeyboardInterrupt, asyncio.CancelledError):
                return EXIT_INTERRUPTED
            except Exception as error:
                print(f"{type(error).__name__}: {error}", file=sys.stderr, flush=True)
            return 0

        if setup.cluster.enclose(main) == EXIT_INTERRUPTED:
            raise KeyboardInterrupt
        if not answer.is_file():
            raise SetupError("the cluster failed", "it is removed", f"read the lines above, and the logs in {plan.store}")
        return json.loads(answer.read_text())


async def _start_and_use(setup: Setup, work: Path, use: Callable[[RunAll], Awaitable[Any]]) -> Any:
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, asyncio.current_task().cancel)
    target, name = setup.target, secrets.token_hex(3)
    home = Path(setup.plan.store) / f"servers-{target.name}-{name}"
    (home / "logs").mkdir(parents=True)
    nodes = [Node(node, index, target.role(index)) for index, node in enumerate(setup.nodes)]
    cluster = setup.cluster(ClusterSpec(target, target.opt, nodes, name, home / "logs", work, _report_exit, print, owner_pid=os.getpid()))
    try:
        await cluster.up()
        await cluster.start(setup.nodes)
        by_name = {node.name: node for node in cluster.nodes}
        await retry_hook(target, "form_cluster", cluster, home)
        await await_ready(target, cluster, lambda node: Access(by_name[node], cluster, target.opt, 2.0), home)
        return await use(partial(_run_all, cluster))
    finally:
        await cluster.down(False)


async def _run_all(cluster: Cluster, plans: Sequence[Plan]) -> list[Path]:
    """Conduct the plans, several at a time; returns their folders."""
    folders, room = [], asyncio.Semaphore(TOGETHER)
    async with asyncio.TaskGroup() as runs:
        for plan in plans:
            setup = set_up(plan)
            setup.target.settle_s = 0.0  # no fault to recover from; the final reads still wait for the replicas
            await room.acquire()
            folders.append(create_run_folder(Path(plan.store), setup.plan, secrets.token_hex(3)))
            runs.create_task(_run(cluster, setup, folders[-1])).add_done_callback(lambda _: room.release())
            await asyncio.sleep(APART_S)
    return folders


async def _run(cluster: Cluster, setup: Setup, folder: Path) -> None:
    shared = setup._replace(cluster=with_defaults(lambda spec: _Shared(cluster, spec), ClusterDefaults))
    conductor = _Orchestrator(shared, folder, folder.name.rpartition("-")[2], quiet=True)
    try:
        await conductor._bring_cluster_up()
        await conductor._run_phases()
    except Exception as error:  # the other runs go on; this one has no verdict, which fails the case
        print(f"{folder.name}: {type(error).__name__}: {error}", file=sys.stderr, flush=True)
    else:
        await conductor._tear_down()


def _report_exit(event: Event) -> None:
    if isinstance(event, UnexpectedExit):
        print(event.says, file=sys.stderr, flush=True)
