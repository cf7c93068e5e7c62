"""Real runs that look inside the nodes: invariants on etcd and on a Raft store, and assertions through the real Antithesis SDKs."""

import json
import subprocess
from pathlib import Path

import pytest

from splitbrain.harness.run.progress.early_check import check_so_far
from splitbrain.harness.store.assertions import list_satisfied_assertions, list_unexercised_assertions
from testkit.harness.docker_clusters import docker_unavailable_reason
from testkit.harness.ssh_hosts import Hosts
from testkit.inside.rust_sdk import build_program
from testkit.programs import needs_programs
from tests.harness.runs import find_only_run, splitbrain
from tests.harness.ssh_clusters import ALL

INSIDE = Path(__file__).parents[4] / "testkit" / "inside"
ASSERTING = INSIDE / "asserting_target.py"
RESTARTS = ["--schedule", INSIDE / "restarts.toml", "--healthy", "1", "--time-limit", "10"]
DOCKER_PROBLEM = docker_unavailable_reason()
needs_docker = pytest.mark.skipif(bool(DOCKER_PROBLEM), reason=DOCKER_PROBLEM)
pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timing]


def run(store, *arguments, env=None):
    """Return the folder, the results and the output of a run."""
    done = splitbrain("run", *arguments, "--seed", "1", "--rate", "30", "--store", store, env=env, timeout=400)
    assert done.returncode in (0, 1, 2), done.stdout + done.stderr
    folder = find_only_run(store)
    return folder, json.loads((folder / "results.json").read_text()), " ".join(done.stdout.split())


def assert_same_verdict_again(folder, results):
    again = json.loads(splitbrain("check", folder, "--json").stdout)
    assert (again["valid"], again["anomalies"]) == (results["valid"], results["anomalies"])


def assert_both_starts_are_found(folder, results, source):
    """Assert that the failures of n1's second and third start were both found, and that nothing else is blamed."""
    second, third = results["anomalies"]
    assert (results["valid"], results["counts"], results["warnings"]) == (False, {"failed-assertion": 2}, [])
    assert (second["kind"], third["kind"]) == ("no start is the second", "a third start")
    assert source in second["message"] and second["message"].endswith('details: {"node": "n1", "starts": 2}')
    assert list_satisfied_assertions(folder) == ["the node restarts", "the node starts"]
    assert list_unexercised_assertions(folder) == ["the node restarts very often"]


def test_etcd_keeps_its_invariants_across_restarts(tmp_path):
    _, results, _ = run(tmp_path / "store", "etcd", *RESTARTS)
    checker = results["checkers"]["status-invariants"]
    assert (checker["valid"], checker["facts"]["not_exercised"], len(checker["facts"]["rules"])) == (True, [], 4)
    assert results["valid"] is not False and not results["warnings"]


def test_a_raft_store_that_forgets_its_term_breaks_an_invariant(tmp_path):
    schedule = tmp_path / "alone.toml"  # nobody can tell the node its term again
    schedule.write_text(
        '[[line]]\nfault = "partition"\ntarget = "n1"\nat = "0s"\nfor = "5s"\n[[line]]\nfault = "restart"\ntarget = "n1"\nat = "3s"\n'
    )
    arguments = [INSIDE / "status_target.py", "--schedule", schedule, "--healthy", "1", "--time-limit", "6"]
    _, control, _ = run(tmp_path / "control", *arguments)
    assert control["valid"] is not False and control["checkers"]["status-invariants"]["facts"]["not_exercised"] == []
    folder, results, output = run(tmp_path / "store", *arguments, "-o", "bug=term-not-saved")
    assert 'INVALID n1 broke the invariant "term never decreases"' in output and "restart of n1" in output.partition("likely cause")[2]
    assert "Show in the timeline" in (folder / "report.html").read_text()
    assert_same_verdict_again(folder, results)
    (tmp_path / "copy").mkdir()
    assert check_so_far(folder, tmp_path / "copy").type == "broken-invariant"  # what --stop-on-anomaly asks


@pytest.mark.parametrize("sdk", ["appending", "truncating"])
def test_assertions_of_the_python_sdk_survive_restarts(tmp_path, sdk):
    folder, results, output = run(tmp_path / "store", ASSERTING, "-o", f"sdk={sdk}", *RESTARTS)
    assert_both_starts_are_found(folder, results, "asserting.py:12")
    assert 'INVALID the assertion "no start is the second" failed on n1' in output
    assert "kill of n1" in output.partition("likely cause")[2]
    assert_same_verdict_again(folder, results)


@pytest.mark.long
@needs_programs("cargo")
@pytest.mark.parametrize("sdk", ["appending", "truncating"])
def test_assertions_of_the_rust_sdk_survive_restarts(tmp_path, sdk):
    folder, results, _ = run(tmp_path / "store", ASSERTING, "-o", f"program={build_program(sdk)}", *RESTARTS)
    assert_both_starts_are_found(folder, results, "src/main.rs:17")


@needs_docker
@pytest.mark.docker
@pytest.mark.long
def test_assertions_survive_restarts_of_containers(tmp_path):
    folder, results, _ = run(tmp_path / "store", ASSERTING, "-o", "sdk=truncating", "--cluster", "docker", *RESTARTS)
    assert_both_starts_are_found(folder, results, "asserting.py:12")


@needs_docker
@pytest.mark.docker
@pytest.mark.long
def test_assertions_survive_restarts_on_hosts(tmp_path):
    (tmp_path / "home").mkdir()
    hosts = Hosts(tmp_path / "home")
    try:
        folder, results, _ = run(tmp_path / "store", ASSERTING, "-o", "sdk=truncating", "--ssh-hosts", ALL, *RESTARTS, env=hosts.env)
    finally:
        hosts.close()
    assert_both_starts_are_found(folder, results, "asserting.py:12")


@needs_docker
@pytest.mark.docker
@pytest.mark.long
def test_an_attached_container_is_blamed_only_for_what_it_asserts_during_the_run(tmp_path):
    target = [ASSERTING, "-o", "sdk=truncating"]
    kept, results, output = run(tmp_path / "kept", *target, "--cluster", "docker", "--keep", "--healthy", "1", "--time-limit", "2")
    run_id = kept.name.rpartition("-")[2]
    try:
        assert results["valid"] is True and 'sometimes "the node restarts"' in output.partition("not tested")[2]
        subprocess.run(["docker", "restart", "-t", "0", f"sb-{run_id}-n1"], check=True, capture_output=True)
        has_failed = "until grep -qs 'is the second' $ANTITHESIS_SDK_LOCAL_OUTPUT; do sleep 0.1; done"
        subprocess.run(["docker", "exec", f"sb-{run_id}-n1", "sh", "-c", has_failed], check=True, timeout=60)
        containers = ",".join(f"sb-{run_id}-n{number}" for number in (1, 2, 3))
        _, results, _ = run(tmp_path / "store", *target, "--containers", containers, "--yes", *RESTARTS)
    finally:
        splitbrain("heal", run_id)
    assert [anomaly["kind"] for anomaly in results["anomalies"]] == ["a third start"]
    assert any('"no start is the second"' in warning and "failed before the run" in warning for warning in results["warnings"])
