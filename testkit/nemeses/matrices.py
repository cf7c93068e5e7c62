"""Runs two matrices of faults on a real cluster, whose nodes each take one case (`matrix_cases.py`) at a time.

    pairs       every ordered pair of process, clock and disk faults on one node, in each way to overlap
    launchers   each process fault, and the clock fault, under each usual way to start a server

It prints a JSON row for each case, and exits with 1 if any has a "problem".

Usage: python -P -m testkit.nemeses.matrices pairs|launchers local|relays|docker|ssh FOLDER [--faults NAME ...] [--shard I/N]
"""

import argparse
import asyncio
import contextlib
import itertools
import json
import os
import shlex
import sys
import time
import traceback
from functools import partial
from pathlib import Path
from random import Random

from splitbrain.harness.clusters.backends.disks import EFFECTS_NEEDING_VOLUME
from splitbrain.harness.core.protocols.cluster import ClusterSpec
from splitbrain.harness.core.protocols.points import POINT_EFFECT, SYNC_CALLS
from splitbrain.harness.core.protocols.recipe import Recipe, Service
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.nemeses import io_error
from testkit.harness.stored_events import to_pair
from testkit.nemeses.disk_clusters import TABLE, run_on_cluster
from testkit.nemeses.matrix_cases import DISK_FAULTS, FAULTS, PORT, PROCESS_FAULTS, TIMINGS, Case, ask_node

CASE_TIMEOUT_S = 45.0
PROGRAM = Path(__file__).with_name("matrix_node.py")
LAUNCHERS = {  # name -> a script for bash
    "exec": "exec {server}",
    "watched": "exec {server} watched",
    "wait": "{server} & wait",
    "fg": "set -m; {server} & fg %1",
    "su": "exec su -s /bin/sh root -c {quoted}",
    "tini": "exec tini -s -- {server}",
    "supervisord": "exec supervisord -n -c {conf}/supervisord.conf",
}
SUPERVISORD_CONF = "[supervisord]\nlogfile=/tmp/supervisord.log\npidfile=/tmp/supervisord.pid\n[program:server]\ncommand={server}\n"


class MatrixTarget(Target):
    """A target that starts each node's server with the launcher of the same index."""

    name = "fault_matrix_test"
    workloads = ("register",)
    ports = {"client": PORT}  # noqa: RUF012
    launchers = ()

    def recipe(self):
        packages = ("tini", "supervisor") if "supervisord" in self.launchers else ()
        return Recipe(apt=packages, python=True, files={"node.py": PROGRAM}, binaries=("python3",))

    def service(self, node, site):
        server = shlex.join([site.program("python3"), "-IS", site.file("node.py"), site.listen(node), str(PORT), site.data(node)])
        script = LAUNCHERS[self.launchers[node.index]].format(server=server, quoted=shlex.quote(f"exec {server}"), conf=site.conf(node))
        return Service(["/bin/bash", "-c", script], files={"supervisord.conf": SUPERVISORD_CONF.format(server=server)})

    async def ready(self, access):
        return None if await ask_node(access.site, access.node) else "no answer"


class Matrix:
    """Runs cases on a cluster. `events` has what the cluster has emitted, as (kind, fields)."""

    def __init__(self, cluster, events):
        self.cluster, self.events = cluster, events
        self.problems = 0

    async def run_pairs(self, faults, shard):
        cases = list(itertools.product(faults, faults, TIMINGS))
        Random(1).shuffle(cases)  # so that shards take equally long
        index, count = map(int, shard.split("/"))
        remaining = iter(cases[index - 1 :: count])

        async def work(node):
            for first, second, timing in remaining:
                await self._run_case(Case(self.cluster, node, (first, second), TIMINGS[timing]))

        await asyncio.gather(*map(work, self.cluster.nodes))

    async def run_launchers(self, faults):
        async def work(node):
            for name in faults:
                # Whether a parent sees a pause depends on a race, so that is tried several times.
                await self._run_case(Case(self.cluster, node, (name,), "A a " * 8 if name == "pause" else "A a"))

        await asyncio.gather(*map(work, self.cluster.nodes))

    async def _run_case(self, case):
        row = {"faults": case.names, "steps": case.steps, "launcher": case.launcher}
        began, first_event = time.monotonic(), len(self.events)
        try:
            state = await asyncio.wait_for(case.run(), CASE_TIMEOUT_S)
            if case.names == ("stop",) and case.injections["a"].outcome.result == "injected":
                assert state["was_stopped"], "the stop counts as graceful, but the server got no SIGTERM"
            self._check_events(case, self.events[first_event:])
        except Exception as error:
            self.problems += 1
            row["problem"] = f"{type(error).__name__}: {error}"
            await self._reset(case)
        outcomes = [each.outcome for each in case.injections.values() if each.outcome is not None]
        row.update(results=[each.result for each in outcomes], why=[each.why for each in outcomes], s=round(time.monotonic() - began, 1))
        print(json.dumps(row), flush=True)

    def _check_events(self, case, events):
        for kind, fields in events:
            assert kind not in ("agent-lost", "tracer-lost"), fields["says"]
            # A server that is still starting when its disk fails cannot open its log.
            if fields.get("node") == case.node.name and "disk_eio" not in case.names:
                assert kind not in ("unexpected-exit", "start-failed"), fields["says"]

    async def _reset(self, case):
        """Try to bring the node back after a failed case, so that the following ones mean something."""
        with contextlib.suppress(Exception):
            for injection in case.injections.values():
                await self.cluster.plane.undo(injection.token)
            await self.cluster.plane.start([case.node.name])


def choose_launchers(arguments):
    """Return the launcher of each node. The ssh test bed has three hosts, and only the Docker image has tini and supervisord."""
    if arguments.cluster == "ssh":
        return ("watched", "wait", "fg")
    if arguments.matrix == "pairs":
        return ("exec", "watched") * 3
    return tuple(name for name in LAUNCHERS if arguments.cluster == "docker" or name not in ("tini", "supervisord"))


async def run_matrix(arguments, cls, folder, **reached):
    """Start a cluster, run the matrix on it, and return the exit code."""
    faults = arguments.faults or (list(FAULTS) if arguments.matrix == "pairs" else [*PROCESS_FAULTS, "clock"])
    needs = EFFECTS_NEEDING_VOLUME if DISK_FAULTS.keys() & faults else frozenset()
    if "io_error" in faults:
        needs |= {POINT_EFFECT, *(f"{POINT_EFFECT}:{call}" for call in SYNC_CALLS)}
        io_error.SYNC_TIMEOUT_S = 1.0  # a node that is down makes no sync
    MatrixTarget.launchers = choose_launchers(arguments)
    target, events, say = MatrixTarget({}), [], partial(print, file=sys.stderr)
    nodes = [Node(f"n{index + 1}", index) for index in range(len(target.launchers))]
    cls.prepare(target, False, say)
    places = (folder / "logs", folder / "work")
    spec = ClusterSpec(
        target, target.opt, nodes, os.urandom(4).hex(), *places, lambda event: events.append(to_pair(event)), say, needs=needs, **reached
    )
    cluster = cls(spec)
    matrix = Matrix(cluster, events)
    try:
        await cluster.up()
        await cluster.start([node.name for node in nodes])
        for node in nodes:
            await cluster.put(node.name, f"{cluster.data(node)}/table", TABLE)
        await cluster.plane.settle_disks()
        await (matrix.run_pairs(faults, arguments.shard) if arguments.matrix == "pairs" else matrix.run_launchers(faults))
        left = await cluster.plane.traces()
        assert not left, left
    except Exception:
        traceback.print_exc()  # nothing else would print it inside the local cluster's namespaces
        return 1
    finally:
        await cluster.down()
    return 1 if matrix.problems else 0


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("matrix", choices=("pairs", "launchers"))
    parser.add_argument("cluster", choices=("local", "relays", "docker", "ssh"))
    parser.add_argument("folder", type=Path)
    parser.add_argument("--faults", nargs="+", choices=FAULTS)
    parser.add_argument("--shard", default="1/1")
    arguments = parser.parse_args()
    if arguments.cluster == "relays":
        os.environ["SPLITBRAIN_LOCAL"], arguments.cluster = "relay", "local"
    return run_on_cluster(arguments.cluster, arguments.folder, partial(run_matrix, arguments))


if __name__ == "__main__":
    sys.exit(main())
