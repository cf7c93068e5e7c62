"""The example clients in four languages test a real Redis under faults; a client that hangs is reported and leaves no process."""

import subprocess
from pathlib import Path

import pytest

import splitbrain as sb
from testkit.harness.docker_clusters import docker_unavailable_reason
from testkit.programs import require_program
from tests.targets.programs import find_processes, write_program

EXAMPLES = Path(__file__).parents[3] / "examples"
pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timing,
    pytest.mark.docker,
    pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker"),
]


@pytest.fixture(scope="module")
def shop(splitbrain_compose):
    return splitbrain_compose(EXAMPLES / "shop-compose.yml")


@pytest.mark.parametrize(
    ("file", "needs", "workload"),
    [("redis.js", "node", "set"), ("redis.go", "go", "set"), ("redis-java", "java", "counter"), ("redis.py", "python3", "set")],
)
def test_each_example_tests_a_real_system(splitbrain_run, shop, tmp_path, file, needs, workload):
    require_program(needs)
    path = EXAMPLES / "clients" / file
    if needs == "go":
        path = tmp_path / "client"
        subprocess.run(["go", "build", "-o", path, EXAMPLES / "clients" / file], check=True)
    settings = {"nemesis": "pause", "interval": 3, "healthy": 2, "time_limit": 8, "seed": 7, "rate": 50}
    if needs == "java":  # each client compiles its source when it starts, and again after every timeout
        settings |= {"healthy": 12, "time_limit": 20, "op_timeout": 10, "concurrency": "1n"}
    result = splitbrain_run(client=path, options={"port": 6379}, compose=shop, workload=workload, **settings)
    assert result.valid
    assert not [*find_processes(str(path))]


def test_a_system_file_names_the_client_its_workload_and_an_option(splitbrain_run, shop):
    require_program("python3")
    settings = {"nemesis": "pause", "interval": 3, "healthy": 2, "time_limit": 8, "seed": 7, "rate": 50}
    result = splitbrain_run(EXAMPLES / "clients" / "redis.toml", options={"copies": 1}, compose=shop, **settings)
    tested = result.results.tested
    assert result.valid and (tested["target"], tested["workload"], str(tested["options"]["copies"])) == ("redis", "set", "1")
    assert not [*find_processes(str(EXAMPLES / "clients" / "redis.py"))]


def test_hanging_client_gives_setup_error_and_is_killed(splitbrain_run, shop, tmp_path):
    path = write_program(
        tmp_path, "if request['do'] == 'open': print('reading config', file=sys.stderr, flush=True); __import__('time').sleep(600)"
    )
    with pytest.raises(sb.SetupError, match="has not answered `open`; last output: reading config"):
        splitbrain_run(client=path, options={"port": 6379, "ready_timeout": 6}, compose=shop, workload="set")
    assert not [*find_processes(path)]


@pytest.mark.slow
def test_a_program_names_the_primary_for_a_schedule(splitbrain_run, shop, tmp_path):
    require_program("node")
    (tmp_path / "pause.toml").write_text('[[line]]\nat = "1s"\nfault = "pause"\ntarget = "one of others of primary"\nfor = "2s"')
    path, settings = EXAMPLES / "clients" / "redis.js", {"schedule": tmp_path / "pause.toml", "healthy": 3, "time_limit": 4, "rate": 50}
    result = splitbrain_run(client=path, options={"port": 6379}, compose=shop, workload="set", require_faults=True, **settings)
    assert result.valid and "primary-changed" in (result.folder / "events.jsonl").read_text()
    assert not [*find_processes(str(path))]
