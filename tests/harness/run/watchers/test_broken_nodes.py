"""A node that stays broken is reported soon, a slow one is awaited, and an interruption restarts no wait."""

import asyncio
import gc
import math
from itertools import count, islice
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from splitbrain import Container, Instance, Node
from splitbrain.harness.check.timeline.intervals import fault_intervals
from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.events.exits import MayExit, UnexpectedExit
from splitbrain.harness.core.events.faults import FaultRequest
from splitbrain.harness.core.events.run import Overloaded
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.run.workers.attached_load import is_any_server_full
from tests.harness.lagging_database import PlainTarget
from tests.harness.run.failing_over import PartitioningBackend
from tests.harness.run.late_system import PARTITION, Backlog, Client, Run

NOT_EMPTY = 'pg_basebackup: error: directory "/data" exists but is not empty'
EPISODE = '[[episode]]\nschedule = "cut.toml"\n'
MANY_CUTS = '[[line]]\nevery = 2\nfor = 1\nfault = "partition"\ntarget = "n1"\n'
SERVER = Instance("plain")
PORT = 7000
COPY = {"compose_files": ["compose.yaml"]}


def run_with_absence(
    folder, lines, until_s=math.inf, absent=("n1",), reply="refused", logs_from_s=1.5, repeats=None, then=None, **settings
):
    """Return a run in which some nodes do not serve from 1.5 s on, while the first of them logs these lines every two seconds."""
    store = Backlog()
    (folder / "cut.toml").write_text(f"{PARTITION}for = 1")

    def is_absent(node):
        return node in absent and 1.5 < store.now_s < until_s

    class Absent(PlainTarget):
        async def ready(self, access):
            return reply if is_absent(access.node.name) else None

        @classmethod
        def recognise(cls, container):
            is_server = ("server",) in container.processes or PORT in container.ports
            return SERVER if is_server else None

    class Refused(Client):
        async def open(self):
            if is_absent(self.node):
                raise Definite("refused")

        async def add(self, key, value, ext=None):
            await self.open()
            await super().add(key, value)

    def log_lines(number):
        with open(folder / "logs" / absent[0] / "service.log", "a") as file:
            file.writelines(f"12:00:00.000 2027-01-02 12:00:00.{number} [{number}] {line.format(number)}\n" for line in lines)

    async def write_log():
        (folder / "logs" / absent[0]).mkdir(parents=True)
        await asyncio.sleep(logs_from_s)
        for number in islice(count(), repeats):
            log_lines(number)
            await asyncio.sleep(2)

    async def beside(run):
        await asyncio.gather(write_log(), then(run) if then else asyncio.sleep(0))

    return Run(folder, "set", store, Refused, Absent, nodes=3, beside=beside, **({"faults": PARTITION, "rate": 10.0} | settings))


@pytest.fixture(autouse=True)
def busy_machine(monkeypatch):
    monkeypatch.setenv("SPLITBRAIN_SLOWDOWN", "3")


async def report_overload(run):
    while True:
        since = run.events.now()
        await asyncio.sleep(4)
        run.events.emit(Overloaded(since, lacks="CPU"))


@pytest.mark.costly
@pytest.mark.parametrize(("line", "limit_s"), [(NOT_EMPTY, 22), ("ERROR: the cluster id is wrong", 42)])
@pytest.mark.parametrize("node", [pytest.param("n1", marks=pytest.mark.costly), "n2"])
def test_a_repeating_error_is_reported_with_its_fault_despite_overload(tmp_path, line, limit_s, node):
    run = run_with_absence(tmp_path, [line, "Waiting for the primary"], absent=[node], then=report_overload)
    [anomaly] = run.check("not-recovered").anomalies
    assert anomaly.witness["node"] == node and line in anomaly.message and "partition" in anomaly.message
    assert run.took_s < limit_s


def test_a_stopped_thread_needs_no_log(tmp_path):
    run = run_with_absence(tmp_path, ["Aborted connection {}"], reply="replication has stopped: error 1236 when starting")
    assert "1236" in run.check("not-recovered").anomalies[0].message and run.took_s < 22


SLOW_NODES = {
    "silent": {"lines": []},
    "progress beside an error": {"lines": [NOT_EMPTY, "copied {} files"]},
    "progress in the error": {"lines": ["ERROR: skipped the corrupt record {}"]},
    "refuses the probes": {"lines": ["FATAL: the database system is starting up"]},
    "waits for a lease": {"lines": ["ERROR: the lock is held by another session"]},
    "says that it loads": {"lines": [NOT_EMPTY], "reply": "LOADING the dataset"},
    "logged it when healthy": {"lines": ["ERROR: metrics: permission denied"], "logs_from_s": 0},
    "checks its files": {"lines": ["scanning the segments for corruption", "no corrupt pages so far"]},
    "works off a queue": {"lines": ["the apply queue is not empty"]},
    "only informs": {"lines": ["INFO cannot raise the priority: permission denied", "level=debug msg=compacted error=nil"]},
    "its error has ceased": {"lines": [NOT_EMPTY], "logs_from_s": 4, "repeats": 3},
    "its peer is slow": {"lines": ["ERROR: no seed"], "absent": ["n1", "n2"]},
}


@pytest.mark.costly
@pytest.mark.parametrize("settings", SLOW_NODES.values(), ids=SLOW_NODES)
def test_a_slow_node_is_never_called_broken(tmp_path, settings):
    assert run_with_absence(tmp_path, until_s=50, **settings).check("not-recovered").valid is True


@pytest.mark.costly
@pytest.mark.parametrize(
    ("lines", "process", "was_detected", "valid"),
    [
        (["no base backup, trying again"], "sleep", True, False),
        (["no base backup, trying again"], "server", True, "unknown"),
        (["no base backup, trying again"], "sleep", False, "unknown"),
        (["no base backup, trying again", "copied {} files"], "sleep", True, "unknown"),
        (["waiting for the primary"], "sleep", True, "unknown"),
        pytest.param(["still restoring"], "sleep", True, "unknown", marks=pytest.mark.costly),
        pytest.param(["..."], "sleep", True, "unknown", marks=pytest.mark.costly),
    ],
)
def test_overload_does_not_excuse_a_script_that_loops_without_a_server(tmp_path, lines, process, was_detected, valid):
    async def read_containers():
        return {"n1": Container(name="n1", processes=((process,),))}

    async def attach(run):
        run.cluster.nodes[0] = Node("n1", 0, instance=SERVER if was_detected else None)
        run.cluster.read_containers = read_containers
        await report_overload(run)

    verdict = run_with_absence(tmp_path, lines, then=attach).check("not-recovered")
    assert verdict.valid == valid
    assert [anomaly.witness["line"].endswith(lines[0]) for anomaly in verdict.anomalies] == ([True] if valid is False else [])


@pytest.mark.costly
def test_a_server_that_is_known_only_by_its_port_may_be_running_without_listening(tmp_path):
    async def read_containers():
        return {"n1": Container(name="n1", processes=(("own-store",),))}

    async def attach(run):
        run.cluster.nodes[0] = Node("n1", 0, instance=Instance("plain", ports={"client": PORT}))
        run.cluster.read_containers = read_containers
        await report_overload(run)

    assert run_with_absence(tmp_path, ["merging segments"], then=attach).check("not-recovered").valid == "unknown"


@pytest.mark.costly
def test_a_silent_node_is_reported_with_the_first_fault_that_it_did_not_survive(tmp_path):
    run = run_with_absence(tmp_path, [], faults=MANY_CUTS, time_limit=8.0)
    first, *later = fault_intervals(run.history)
    assert later and f"({first.start / 1e9:.1f} to" in run.check("not-recovered").anomalies[0].witness["after"]


def test_no_episode_follows_a_broken_node(tmp_path):
    run = run_with_absence(tmp_path, [NOT_EMPTY], faults=EPISODE, time_limit=100.0, rate=50.0)
    assert len(fault_intervals(run.history)) == 1 and run.took_s < 25
    assert run.check("not-recovered").valid is False and any(NOT_EMPTY in line for line in run.said)


@pytest.mark.costly
def test_episodes_wait_for_a_majority(tmp_path):
    run = run_with_absence(tmp_path, [], 45, ["n1", "n2", "n3"], faults=EPISODE, time_limit=50.0, rate=50.0)
    assert fault_intervals(run.history)[1].start > 45e9


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(("absent", "is_excused", "is_ended"), [("n1 n2 n3", False, True), ("n1 n2 n3", True, False), ("n1", False, False)])
def test_a_schedule_ends_once_the_cluster_is_dead(tmp_path, absent, is_excused, is_ended):
    async def exit_nodes(run):
        await asyncio.sleep(1.5)
        run.cluster.status = AsyncMock(return_value=SimpleNamespace(running=False, exit_code=1))
        if is_excused:
            run.events.emit(MayExit(token="full disk", nodes=absent.split(), for_good=False))
        for node in absent.split():
            run.events.emit(UnexpectedExit(node, code=1))

    run = run_with_absence(tmp_path, [], absent=absent.split(), then=exit_nodes, faults=MANY_CUTS, time_limit=25.0)
    assert (run.took_s < 20) is is_ended


def interrupt_at(seconds):
    async def interrupt(run):
        await asyncio.sleep(seconds)
        run.stop.set()

    return interrupt


@pytest.mark.costly
def test_an_interruption_does_not_restart_the_wait_for_recovery(tmp_path):
    [event] = run_with_absence(tmp_path, [], then=interrupt_at(40)).list_events("not-recovered")
    assert 90 < event["time"] / 1e9 < 100


@pytest.mark.costly_after(5)
@pytest.mark.parametrize("workload", ["set", "write-once", "log", "total-queue", "counter"])
@pytest.mark.parametrize("at_s", [1.5, 3, 4.5, 12])
def test_an_interrupted_copy_ends_at_once_and_calls_no_late_write_lost(tmp_path, workload, at_s):
    store = Backlog(lambda number: 0 if number < 10 else 25)
    run = Run(tmp_path, workload, store, nodes=3, faults=PARTITION, beside=interrupt_at(at_s), **COPY)
    assert run.took_s < at_s + 1 and all(fault.end for fault in fault_intervals(run.history))
    assert run.check("not-recovered").valid == "unknown"
    assert not [kind for kind in run.check().counts if "lost" in kind or kind == "unseen"]


def test_the_disks_are_never_synced_under_load(tmp_path, monkeypatch):
    store, writes = Backlog(), []

    async def settle_disks(self):
        writes.append(store.count)
        await asyncio.sleep(0.5)
        writes.append(store.count)

    monkeypatch.setattr(PartitioningBackend, "settle_disks", settle_disks, raising=False)
    monkeypatch.setattr(find("schedules", "driver"), "possible", lambda *_: {"power": FaultRequest(possible=True, why="")})
    Run(tmp_path, "set", store)
    assert writes == [0, 0, 1, 1] and store.count > 20


async def test_a_cancelled_probe_leaves_no_call_unawaited(recwarn):
    probing = asyncio.create_task(is_any_server_full(PlainTarget({}), [None]))
    await asyncio.sleep(0)
    probing.cancel()
    await asyncio.wait([probing])
    del probing
    await asyncio.sleep(0)
    gc.collect()
    assert not [each for each in recwarn if "call_hook" in str(each.message)]
