"""The fault agent of a run on a copy is a process in the copy's helper, and is as safe there as in a container of its own."""

import contextlib
import signal
import subprocess
import sys
import time

import pytest

from splitbrain.harness.clusters.docker.cleanup.marker import FILE_LABEL, list_copies
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.resident.processes import list_hosted_runs
from splitbrain.harness.core.events.faults import AgentLost
from splitbrain.harness.store.events import read_events
from testkit.harness import copies
from testkit.harness.copies import REDIS, run_splitbrain, write_compose
from testkit.harness.docker_clusters import docker_unavailable_reason

pytestmark = [pytest.mark.docker, pytest.mark.timing, pytest.mark.slow]
RUN = ["run", "redis", "--compose", "compose.yaml", "--healthy", "1", "--time-limit", "90", "--rate", "50", "--no-html", "-o", "T=0.3"]
PAUSES = ["--workload", "set", "--nemesis", "pause", "--interval", "0.5"]


def await_condition(is_met):
    deadline = time.monotonic() + 20
    while not is_met():
        assert time.monotonic() < deadline
        time.sleep(0.1)


class LiveRun:
    """A run whose faults have begun."""

    def __init__(self, process, engine, folder):
        assert any("load with faults" in line for line in process.stdout)
        self.process, self._engine, self._events = process, engine, folder / "store/latest/events.jsonl"
        (self.copy,) = [copy for copy, labels in list_copies(engine).items() if labels[FILE_LABEL].startswith(str(folder))]
        (self.id,) = self.list_agents()

    def list_agents(self):
        return list_hosted_runs(self._engine, self.copy)

    def has_lost_agent(self):
        return read_events(self._events).has(AgentLost)

    def end(self, number):
        self.process.send_signal(number)
        assert "Traceback" not in self.process.stdout.read()


@pytest.fixture
def run(tmp_path):
    if why := docker_unavailable_reason():
        pytest.skip(why)
    write_compose(tmp_path, {"db": {"image": copies.prepare_image(), "command": REDIS, "volumes": ["/data"]}})
    command, streams = [sys.executable, "-m", "splitbrain", *RUN, *PAUSES], {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with (
        copies.assert_nothing_remains(),
        contextlib.closing(Engine()) as engine,
        subprocess.Popen(command, cwd=tmp_path, text=True, **streams) as process,
    ):
        yield LiveRun(process, engine, tmp_path)
        process.terminate()
        print(process.communicate()[0])


def has_table(run_id):
    return f"splitbrain_{run_id}" in subprocess.check_output(["nft", "list", "tables"], text=True)


def test_heal_spares_the_run_and_its_agent_heals_once_it_is_killed(run, tmp_path):
    healing = run_splitbrain(tmp_path, "heal", run.id)
    assert run.id in healing.stdout + healing.stderr
    assert has_table(run.id) and not run.has_lost_agent()
    run.end(signal.SIGKILL)
    await_condition(lambda: not run.list_agents())
    assert not has_table(run.id)
    assert run_splitbrain(tmp_path, "heal", run.copy).returncode == 0


@pytest.mark.parametrize("order", ["stop", "kill"])
def test_a_helper_that_has_ended_is_replaced(run, order):
    subprocess.run(["docker", order, f"sb-{run.copy}-helper"], check=True)
    await_condition(run.has_lost_agent)
    await_condition(lambda: run.list_agents() == {run.id})
    run.end(signal.SIGTERM)
    assert run.process.wait() == 130 and not has_table(run.id)
