"""One command and no code test each project in bench/projects. The verdict must be right, and the project unchanged afterwards."""

import os
import shlex
import signal
import subprocess
import tomllib

import psutil
import pytest

from testkit.harness.market import run_docker
from testkit.harness.sample_projects import READY_S, Project, build_base_image, has_all_answers
from tests.harness.long_runs import EXIT_CODES, IN_DOCKER, LONG_RUNS, TOP, prepare_base_image, run_to_verdict
from tests.harness.runs import build_command, splitbrain, wait_until_false

pytestmark = [*LONG_RUNS, *IN_DOCKER]

FOLDER = TOP / "bench" / "projects"
CASES = {path.parent.name: tomllib.loads(path.read_text()) for path in sorted(FOLDER.glob("*/case.toml"))}


@pytest.fixture
def project(name, monkeypatch):
    project = Project(FOLDER / name, f"sample{name}{os.getpid()}", CASES[name])
    monkeypatch.setenv("SECRET", project.read_secret())
    prepare_base_image()
    if "conda" in project.case:
        monkeypatch.setenv("BASE_IMAGE", build_base_image(name, project.case["conda"]))
    try:
        project.compose("up", "-d", "--build")
        assert has_all_answers(project.wait_until_settled())
        yield project
    finally:
        project.compose("down", "-v", "-t", "1")


def run_without_trace(project, arguments, store):
    """Return the results of a run that has left the project as it was, and has not revealed its secret."""
    before = project.wait_until_settled()
    line = f"--compose {project.name} {arguments.format(project=project.name)}"
    results = run_to_verdict(line, store, secrets=[project.read_secret()])
    assert project.read_state() == before
    return results


@pytest.mark.parametrize("name", CASES)
def test_the_verdict_is_right(project, tmp_path):
    results = run_without_trace(project, project.case["arguments"], tmp_path)
    found = set(results["counts"])
    if results["valid"] is False and "may_find" in project.case:
        assert found <= {*project.case["may_find"], *project.case["finds"]}
    else:
        assert EXIT_CODES[results["valid"]] == project.case["exit"], results["reason"]
        assert found >= set(project.case["finds"])


@pytest.mark.parametrize("name", [name for name, case in CASES.items() if "control" in case])
def test_the_safe_setting_is_valid(project, tmp_path):
    project.shell(project.case["control"][0])
    results = run_without_trace(project, project.case["arguments"], tmp_path)
    assert results["valid"] is True, results["reason"]


@pytest.mark.parametrize("name", ["redis"])
def test_writes_that_wait_for_a_replica_survive_a_failover(project, tmp_path):
    results = run_without_trace(project, "redis -o wait=1 --schedule abandoned-primary --time-limit 60", tmp_path)
    assert results["valid"] is True, results["reason"]


@pytest.mark.parametrize("name", ["redis"])
def test_heal_removes_the_data_of_a_killed_run_but_not_what_was_to_be_kept(project, tmp_path):
    before = project.read_state()
    options = ["--compose", project.name, "--store", tmp_path]
    with subprocess.Popen(build_command("run", *options, "--nemesis", "pause", "--quiet")) as run:
        try:
            assert wait_until_false(lambda: project.read_state()["data"] == before["data"], READY_S)
            for child in psutil.Process(run.pid).children(recursive=True):
                child.kill()
        finally:
            run.kill()
    assert project.wait_until_settled() != before
    assert splitbrain("heal", "--compose", project.name).returncode == 0
    assert project.wait_until_settled() == before

    splitbrain("run", *options, "--nemesis", "pause", "--time-limit", 5, "--keep-data", timeout=300)
    assert splitbrain("heal", "--compose", project.name).returncode == 0
    assert project.wait_until_settled()["data"] != before["data"]


def assert_refused(project, store, arguments=""):
    before = project.list_containers()
    options = ["--compose", project.name, *shlex.split(arguments), "--time-limit", 5, "--store", store]
    done = splitbrain("run", *options, env={"WRONG": "guessed", "READS": "reads"}, timeout=300)
    assert done.returncode == 254, done.stdout + done.stderr
    assert "hint: " in done.stderr
    assert project.list_containers() == before


def signal_container(container, number):
    for pid in run_docker("top", container, "-eo", "pid").split()[1:]:
        os.kill(int(pid), number)


@pytest.mark.parametrize("name", ["etcd", "mariadb", "nats", "patroni", "postgres", "rabbitmq", "redis", "redis-cluster", "zookeeper"])
def test_a_run_that_cannot_work_is_refused_and_changes_nothing(project, tmp_path):
    case = project.case
    before = project.read_state()["data"]
    if case.get("logins", True):
        assert_refused(project, tmp_path, "-o password=env:WRONG")
    assert_refused(project, tmp_path, "--service web")
    for obstacle in case.get("refused", ()):
        project.shell(obstacle["before"])
        assert_refused(project, tmp_path, obstacle.get("arguments", ""))
        project.shell(obstacle["after"])
    assert project.read_state()["data"] == before

    silent = f"{project.name}_{case.get('silent', case['state'][0][0])}_1"
    signal_container(silent, signal.SIGSTOP)
    assert_refused(project, tmp_path)
    signal_container(silent, signal.SIGCONT)

    run_docker("kill", *(f"{project.name}_{container}" for container in case["down"]))
    assert_refused(project, tmp_path)

    project.compose("stop", "-t", "1")
    assert_refused(project, tmp_path)
