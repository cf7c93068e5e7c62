"""A copy behaves as its project does: under the original's real names, after a slow first start, and with its hooks."""

import contextlib
import re
import subprocess

import pytest

from splitbrain.harness.clusters.docker.compose.compose_program import choose_program
from splitbrain.harness.clusters.docker.copies.isolation.networks import check_host_is_outside
from splitbrain.harness.clusters.docker.copies.lifecycle import open_copy
from splitbrain.harness.clusters.docker.copies.project.blueprint import Blueprint
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.protocols.copies import CopySource
from testkit.harness import copies
from testkit.harness.copies import COMPOSE_VERSIONS, REDIS, run_splitbrain, use_compose, write_compose
from testkit.harness.docker_clusters import docker_unavailable_reason

pytestmark = [pytest.mark.docker, pytest.mark.timing, pytest.mark.slow]


@pytest.fixture
def redis():
    if why := docker_unavailable_reason():
        pytest.skip(why)
    service = {"image": copies.prepare_image(), "command": REDIS, "volumes": ["/data"]}
    with copies.assert_nothing_remains():
        yield service


def run_compose(*words):
    return subprocess.check_output([*choose_program(), *map(str, words)], text=True, stdin=subprocess.DEVNULL).strip()


def ask_copy(copy, service, *words):
    return run_compose("-p", copy.project, "-f", copy.file, "exec", "-T", service, "redis-cli", *words)


@pytest.mark.parametrize("version", COMPOSE_VERSIONS)
@pytest.mark.smoke
def test_an_original_is_known_under_the_names_that_it_was_started_with(redis, version, tmp_path, monkeypatch):
    use_compose(version, monkeypatch)
    monkeypatch.chdir(tmp_path)
    file = write_compose(tmp_path, {"db": redis | {"ports": ["127.0.0.1::6379"]}})
    (tmp_path / "live.env").write_text("COMPOSE_PROJECT_NAME=renamed\n")
    original = ["--env-file", "live.env"]
    name = "renamed-db-1" if version == "current" else "renamed_db_1"
    with contextlib.ExitStack() as removal:
        removal.callback(run_compose, *original, "down", "-v", "-t", "0")
        run_compose(*original, "up", "-d")
        port = int(run_compose(*original, "port", "db", "6379").rpartition(":")[2])
        for command in (f"docker exec {name} redis-cli set a 1", f"redis-cli -p {port} set a 1"):
            with pytest.raises(UsageError), open_copy(CopySource((str(file),), set_up=command), print):
                pass
        with open_copy(CopySource((str(file),)), print) as copy:
            assert ask_copy(copy, "db", "-h", f"{name}.renamed_default", "set", "a", "1") == "OK"
        assert [(each.host_port, each.service, each.container_port) for each in copy.original_ports] == [(port, "db", 6379)]
        assert "live.env" in str(copy.notes)
        assert run_compose(*original, "exec", "-T", "db", "redis-cli", "dbsize") == "0"


@pytest.mark.parametrize("version", COMPOSE_VERSIONS)
def test_a_first_start_may_outlast_its_health_check_and_no_job_runs_twice(redis, version, tmp_path, monkeypatch):
    use_compose(version, monkeypatch)
    check = {"test": "redis-cli ping", "interval": "0.5s", "retries": 1}
    done, shared = {"condition": "service_completed_successfully"}, redis | {"volumes": ["shared:/shared"]}
    services = {
        "first": shared | {"command": "mkdir /shared/only-once"},
        "db": redis | {"command": ["sh", "-c", f"sleep 6; exec {' '.join(REDIS)}"], "healthcheck": check, "depends_on": {"first": done}},
        "job": shared
        | {"command": "redis-cli incr jobs", "network_mode": "service:db", "depends_on": {"db": {"condition": "service_healthy"}}},
        "app": redis | {"scale": 2, "depends_on": {"job": done}},
    }
    with open_copy(CopySource((str(write_compose(tmp_path, services, volumes={"shared": {}})),)), print) as copy:
        assert ask_copy(copy, "app", "-h", "db", "get", "jobs") == "1"


def test_an_upgrade_runs_the_hooks(redis, tmp_path, monkeypatch, request):
    use_compose("current", monkeypatch)
    image = "splitbrain-test/hooks:next"
    subprocess.run(["docker", "build", "-qt", image, "-"], input=f"FROM {redis['image']}\nENV NEXT=1\n", text=True, check=True)
    request.addfinalizer(lambda: subprocess.run(["docker", "rmi", image], check=True))
    trace = {"command": ["sh", "-c", "printf $$WORD, >>/data/trace"]}
    hooks = {kind: [trace | {"environment": {"WORD": kind}}] for kind in ("pre_start", "post_start", "pre_stop")}
    hooks["post_start"].append({"command": "sh -c 'until redis-cli config set protected-mode no; do sleep 0.2; done'"})
    command = ["sh", "-c", f"cat /data/trace; exec {' '.join(REDIS)} --protected-mode yes"]
    write_compose(tmp_path, {"db": redis | hooks | {"command": command, "restart": "always"}})
    (tmp_path / "s.toml").write_text(f'[[line]]\nfault = "upgrade"\nimage = "{image}"\nat = 0.5\n')
    short = ["--healthy", "1", "--time-limit", "10", "--rate", "50", "--no-html", "--workload", "set"]
    assert run_splitbrain(tmp_path, "run", "--compose", "compose.yaml", "--schedule", "s.toml", *short).returncode == 0
    (log,) = (tmp_path / "store/latest").rglob("service.log")
    assert "pre_start,post_start,pre_stop,pre_start," in log.read_text()


def test_heal_removes_the_container_of_a_failed_hook(redis, tmp_path, monkeypatch):
    use_compose("current", monkeypatch)
    write_compose(tmp_path, {"db": redis | {"pre_start": [{"image": redis["image"], "command": "ls /absent"}]}})
    done = run_splitbrain(tmp_path, "run", "--compose", "compose.yaml", "--keep")
    assert run_splitbrain(tmp_path, "heal", re.search(r"splitbrain heal (\w+)", done.stderr)[1]).returncode == 0
    assert "pre_start" in done.stderr


def test_a_subnet_in_which_the_host_has_an_address_is_refused(redis):
    def design(subnet):
        return Blueprint(
            "abc123", {"services": {"db": {"networks": ["lan"]}}, "networks": {"lan": {"ipam": {"config": [{"subnet": subnet}]}}}}
        )

    with contextlib.closing(Engine()) as engine:
        check_host_is_outside(engine, design("203.0.113.0/24"))
        with pytest.raises(SetupError):
            check_host_is_outside(engine, design("127.0.0.0/24"))


def test_only_a_limit_on_open_files_that_the_engine_refuses_is_lowered(redis, tmp_path):
    greedy = redis | {"ulimits": {"nofile": {"soft": 2000, "hard": 2**31 - 1}}}  # above any kernel's fs.nr_open
    file = write_compose(tmp_path, {"greedy": greedy, "modest": redis | {"ulimits": {"nofile": 3000}}})
    with open_copy(CopySource((str(file),)), print) as copy:
        execute = ["-p", copy.project, "-f", copy.file, "exec", "-T"]
        assert run_compose(*execute, "greedy", "sh", "-c", "ulimit -Sn") == "2000"
        assert run_compose(*execute, "modest", "sh", "-c", "ulimit -Hn") == "3000"
    assert [note.split()[0] for note in copy.notes if "nofile" in note] == ["greedy"]
