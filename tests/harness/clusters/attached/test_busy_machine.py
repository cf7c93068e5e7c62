"""On an overloaded machine, an attached run may be UNKNOWN. It must give no wrong verdict, and leave nothing behind."""

import contextlib
import os
import subprocess
from typing import NamedTuple

import pytest

from splitbrain.harness.clusters.docker.engine.images import BASE
from tests.harness.long_runs import IN_DOCKER, LONG_RUNS, TOP, get_run_id, list_running, run_to_verdict, start_compose
from tests.harness.runs import splitbrain, wait_until_false
from tests.nemeses.fault_traces import find_leftovers

pytestmark = [*LONG_RUNS, *IN_DOCKER]

# The loops end when stdin closes, so they do not outlive the test, however that ends.
BUSY_LOOPS = 'for i in $(seq "$0"); do while :; do :; done & pids="$pids $!"; done; trap "" INT; cat >/dev/null; kill $pids'
FORBIDDEN_ANOMALIES = {"not-recovered", "unexpected-exit"}  # no case may report these


class Case(NamedTuple):
    """One run. An invalid verdict must include one of the anomalies in `finds`, which is empty for a control."""

    project: str
    arguments: str
    finds: tuple[str, ...] = ()


PROJECTS = {  # name -> compose file, variables
    "etcd": ("bench/projects/etcd/docker-compose.yml", {}),
    "postgres": ("bench/projects/postgres/docker-compose.yml", {}),
    "redis": ("bench/projects/redis/docker-compose.yml", {}),
    "guests": ("examples/guests/compose.yaml", {"CATCH_UP": "yes"}),
    "forgetful": ("examples/guests/compose.yaml", {"CATCH_UP": "no"}),
}
GUESTS = "examples/guests/target.py --consistency eventual --time-limit 15"
ETCD = "--time-limit 20 --interval 8 --op-timeout 6"  # its login hashes a password, which takes seconds under this load
CASES = {
    "etcd-partition": Case("etcd", f"{ETCD} --nemesis partition"),
    "etcd-kill": Case("etcd", f"{ETCD} --nemesis kill"),
    "etcd-stale-reads": Case("etcd", f"{ETCD} --nemesis partition -o reads=serializable", ("stale-read", "nonlinearizable")),
    "postgres-pause": Case("postgres", "--nemesis partition,pause --time-limit 15"),
    "postgres-kill": Case("postgres", "--nemesis kill -o isolation=serializable --time-limit 15"),
    "postgres-read-committed": Case(
        "postgres", "--nemesis pause --consistency serializable --time-limit 15", ("lost-update", "G-single-item", "G2-item")
    ),
    "redis-failover": Case("redis", "--time-limit 30", ("lost-write",)),
    "guests-partition": Case("guests", f"{GUESTS} --nemesis partition"),
    "guests-kill": Case("guests", f"{GUESTS} --nemesis kill"),
    "guests-no-catch-up": Case("forgetful", f"{GUESTS} --nemesis partition", ("lost-write", "diverged")),
}


@contextlib.contextmanager
def overload_cores():
    """Run twelve busy loops for each core. Those in a container compete with the nodes and the agent, the others with the harness."""
    cores = len(os.sched_getaffinity(0))
    in_container = ["docker", "run", "--rm", "-i", "--sig-proxy=false", "--network", "none", BASE]
    with (
        subprocess.Popen(["sh", "-c", BUSY_LOOPS, str(8 * cores)], stdin=subprocess.PIPE),
        subprocess.Popen([*in_container, "sh", "-c", BUSY_LOOPS, str(4 * cores)], stdin=subprocess.PIPE),
    ):
        yield


@pytest.mark.parametrize("case", CASES.values(), ids=list(CASES))
def test_the_verdict_is_not_wrong_and_nothing_is_left(case, tmp_path, monkeypatch):
    file, variables = PROJECTS[case.project]
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    with start_compose(TOP / file) as project:
        if file.startswith("bench"):  # these have jobs that set them up
            assert wait_until_false(lambda: splitbrain("look", "--compose", project).returncode, 120)
        running = list_running(project)
        with overload_cores():
            results = run_to_verdict(f"{case.arguments} --compose {project} --seed 7 --no-html --yes", tmp_path)
        assert list_running(project) >= running
    assert not find_leftovers(get_run_id(results["path"]))
    assert not results.get("cut_short")
    if results["valid"] is False:
        assert set(case.finds) & set(results["counts"])
        assert not FORBIDDEN_ANOMALIES & set(results["counts"])
    elif results["valid"] is True and case.finds:
        assert results["coverage"]["not_exercised"], "the anomaly was missed without a caveat"
