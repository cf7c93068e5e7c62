"""Whichever process of a run is killed, its faults end, apart from those that docs/concepts/safety.md leaves to `splitbrain heal`."""

import contextlib
import json
import os
import signal
import subprocess
import tempfile
import time
from random import Random

import pytest

from testkit.nemeses.disk_lab import needs_disks
from tests.harness.long_runs import CLUSTERS, IN_DOCKER, LONG_RUNS, get_run_id
from tests.harness.runs import build_command, splitbrain, wait_for_phase, wait_until_false
from tests.nemeses.engine_proxy import EngineProxy
from tests.nemeses.fault_traces import NEED_HEAL, extract_kinds, find_agent_pids, find_leftovers, find_traces, read_parent_pid

pytestmark = [*LONG_RUNS, needs_disks]

HEALING_S = 10
INITIAL_FAULTS = 7  # faults that start together; the rest follow, one every STEP_S
STEP_S = 0.6
SCHEDULE_LINES = (  # fault, selector, parameters
    ("partition", "minority", 'shape = "split"'),
    ("pause", "n2", ""),
    ("clock", "all", 'shape = "bump"\noffset = "700ms"'),
    ("slow_cpu", "n1", "percent = 10.0"),
    ("delay", "one", 'delay = "80ms"'),
    ("disk_slow", "n1", "kib_per_s = 64"),
    ("scheduling", "all", ""),
    ("kill", "n3", ""),
    ("fds", "n1", "left = 3"),
    ("disk_full", "n2", ""),
    ("flap", "one", 'period = "500ms"'),
    ("memory", "n2", "headroom = 16.0"),
    ("loss", "one", "chance = 0.3"),
    ("reset", "one", ""),
    ("dns", "n1", ""),
    ("disk_eio", "n3", ""),
    ("rate", "one", "kbit = 2000"),
    ("power", "n3", ""),
)
LASTING_FAULTS = ("partition", "pause", "clock", "slow_cpu", "delay", "disk_slow", "scheduling", "fds", "memory", "flap")


class Run:
    """A run of etcd that has reached its fault phase."""

    def __init__(self, process, place):
        self.process = process
        self.output = place / "output"
        self.folder = wait_for_phase(place / "store", "fault", 300)
        self.id = get_run_id(self.folder)

    def list_agent_pids(self):
        return find_agent_pids(self.id, self.process.pid)

    def list_injected(self):
        complete_lines = (self.folder / "history.jsonl").read_text().split("\n")[:-1]
        return {json.loads(line)["f"] for line in complete_lines if '"result":"injected"' in line}

    def find_effects(self):
        """Return the kinds of effect that can be seen from outside."""
        return extract_kinds(find_traces(self.id, self.list_agent_pids()))

    def assert_effects_end(self, except_for=frozenset()):
        assert wait_until_false(lambda: self.find_effects() - except_for, HEALING_S), find_traces(self.id)

    def assert_ends_without_finding(self):
        assert self.process.wait(150) in (0, 2), self.output.read_text()
        assert "Traceback" not in self.output.read_text()

    def assert_heal_leaves_nothing(self):
        done = splitbrain("heal", self.folder)
        assert done.returncode == 0, done.stdout + done.stderr
        assert not find_leftovers(self.id)
        assert not find_traces(self.id)


@contextlib.contextmanager
def start_run(place, cluster, lines, seconds, env=None):
    with (place / "faults.toml").open("w") as schedule:
        for position, (fault, target, parameters) in enumerate(lines, 1):
            at_s = 0.3 + max(0, position - INITIAL_FAULTS) * STEP_S
            schedule.write(f'[[line]]\nat = "{at_s:.1f}s"\nfault = "{fault}"\ntarget = "{target}"\nfor = "100s"\n{parameters}\n')
    options = ["--cluster", cluster, "--schedule", schedule.name, "--healthy", 1, "--time-limit", seconds, "--store", place / "store"]
    with (place / "output").open("w") as output:
        process = subprocess.Popen(build_command("run", "etcd", *options), stdout=output, stderr=output, env=env)
    try:
        yield Run(process, place)
    finally:
        process.kill()
        process.wait()
        for folder in place.glob("store/2*"):
            splitbrain("heal", folder)


@contextlib.contextmanager
def start_lasting_faults(place, cluster, env=None):
    lines = [line for line in SCHEDULE_LINES if line[0] in LASTING_FAULTS]
    with start_run(place, cluster, lines, 40, env) as run:
        wait_until_false(lambda: set(LASTING_FAULTS) - run.list_injected(), 25)  # a machine may lack some of them
        assert run.find_effects() - {"helper"}
        yield run


def kill_at_once(pids):
    for number in (signal.SIGSTOP, signal.SIGKILL):  # all stop first, so that none begins to heal when another dies
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):  # a short-lived child
                os.kill(pid, number)


@pytest.mark.parametrize("first", range(0, len(SCHEDULE_LINES), 3))
@pytest.mark.parametrize("cluster", CLUSTERS)
@pytest.mark.promise(name="healed")
def test_faults_end_if_the_harness_is_killed_at_any_moment(cluster, first, tmp_path):
    with start_run(tmp_path, cluster, SCHEDULE_LINES[first:] + SCHEDULE_LINES[:first], 60) as run:
        assert wait_until_false(lambda: not run.list_injected(), 25)
        time.sleep(Random(first).uniform(0, 9))
        run.process.kill()
        run.process.wait()
        run.assert_effects_end()
        assert splitbrain("check", run.folder).returncode in (0, 1, 2)
        run.assert_heal_leaves_nothing()


@pytest.mark.parametrize("victim", ["agent", "watchdog"])
@pytest.mark.parametrize("cluster", CLUSTERS)
def test_faults_end_and_the_run_notices_if_the_agent_or_its_watchdog_is_killed(cluster, victim, tmp_path):
    with start_lasting_faults(tmp_path, cluster) as run:
        pids = run.list_agent_pids()
        watchdog = next(pid for pid in pids if read_parent_pid(pid) not in pids)
        agent = next(pid for pid in pids if read_parent_pid(pid) == watchdog)
        os.kill(agent if victim == "agent" else watchdog, signal.SIGKILL)
        run.assert_effects_end(except_for={"helper"})
        run.assert_ends_without_finding()
        assert '"agent-lost"' in (run.folder / "events.jsonl").read_text()
        assert not find_leftovers(run.id)


@pytest.mark.parametrize("cluster", CLUSTERS)
def test_link_faults_expire_if_the_agent_and_its_watchdog_are_both_killed(cluster, tmp_path):
    with start_lasting_faults(tmp_path, cluster) as run:
        kill_at_once(run.list_agent_pids())
        run.assert_effects_end(except_for=NEED_HEAL | {"helper"})
        run.assert_ends_without_finding()
        run.assert_heal_leaves_nothing()


@pytest.mark.parametrize("cluster", CLUSTERS)
@pytest.mark.promise(name="healed")
def test_heal_undoes_the_rest_if_all_processes_are_killed(cluster, tmp_path):
    with start_lasting_faults(tmp_path, cluster) as run:
        lasting = run.find_effects() & NEED_HEAL
        kill_at_once([*run.list_agent_pids(), run.process.pid])
        run.process.wait()
        run.assert_effects_end(except_for=lasting)
        if cluster == "docker":  # local nodes end with the harness
            assert run.find_effects() == lasting
        run.assert_heal_leaves_nothing()


class TestLostEngine:
    pytestmark = IN_DOCKER

    @pytest.fixture
    def proxy(self):
        with tempfile.TemporaryDirectory() as folder:  # pytest's own folder is too long for a socket's address
            proxy = EngineProxy(f"{folder}/docker.sock")
            proxy.open()
            yield proxy
            proxy.close()

    @pytest.fixture
    def run(self, proxy, tmp_path):
        with start_lasting_faults(tmp_path, "docker", {**os.environ, "DOCKER_HOST": f"unix://{proxy.path}"}) as run:
            yield run

    def test_faults_end_if_it_stays_away(self, proxy, run):
        proxy.close()
        run.assert_effects_end()
        run.assert_ends_without_finding()
        run.assert_heal_leaves_nothing()

    def test_the_run_ends_cleanly_if_it_returns(self, proxy, run):
        proxy.close()
        time.sleep(12)
        proxy.open()
        run.assert_ends_without_finding()
        run.assert_heal_leaves_nothing()
