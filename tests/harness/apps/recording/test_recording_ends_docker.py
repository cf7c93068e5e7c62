"""Recordings of real projects that end badly: a driver is missing, the terminal is closed, or the process is killed."""

import shlex
import signal
from pathlib import Path

import pytest

from splitbrain.harness.apps.recording.state import journal
from testkit.harness.docker_clusters import docker_unavailable_reason
from testkit.harness.market import list_containers, run_docker
from testkit.programs import needs_programs
from testkit.url_servers import wait_until
from tests.harness.apps.recorded_shop import REDIS, WEB, build_command, run_command, start
from tests.harness.closed_terminal import open_terminal

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.docker,
    pytest.mark.timing,
    pytest.mark.slow,
    pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker"),
    needs_programs("curl"),
]
SERVICES = {"redis": REDIS, "web": {**WEB, "command": ["python3", "-m", "http.server"], "environment": {}}}


@pytest.fixture(scope="module")
def shop(tmp_path_factory):
    with start(tmp_path_factory.mktemp("ends"), SERVICES) as project:
        yield project


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))


def read_balance(project):
    return project.execute("redis", "redis-cli get balance")


def list_objects(kind, run_id):
    return run_docker(kind, "ls", "--quiet", f"--filter=label=splitbrain.run={run_id}").split()


def record_until(project, end):
    """Record tests that delete the balance, then call `end` with the terminal. Return the run's id and its exit code."""
    project.execute("redis", "redis-cli set balance 5")
    delete = shlex.join(["docker", "exec", *list_containers(project.name, "redis"), "redis-cli", "del", "balance"])
    tests = f"{delete} && touch {project.name}.deleted && sleep 300"
    with open_terminal(build_command([*project.run, "--yes", "--", "sh", "-c", tests])) as terminal:
        terminal.wait_until(Path(f"{project.name}.deleted").exists)
        end(terminal)
        code = terminal.process.wait(120)
    run_id = Path("store/latest").resolve().name.rpartition("-")[2]
    wait_until(lambda: not list_objects("container", run_id))
    return run_id, code


@pytest.mark.parametrize("command", ["run {} --yes -- touch started", "run {}", "run redis {}", "look {}"])
def test_a_missing_driver_is_named(shop, command):
    words = command.format(f"--compose {shop.name}").split()
    code, output = run_command(*words, prelude="import sys; sys.modules['redis'] = None")
    assert "redis, which is not installed" in " ".join(output.split()) and "pip install" in output
    assert code == 254 or words[0] == "look"
    assert "intercepting" not in output and not Path("started").exists()


@pytest.mark.smoke
def test_closing_the_terminal_puts_the_data_back(shop):
    run_id, code = record_until(shop, lambda terminal: terminal.close())
    assert (code, read_balance(shop)) == (130, "5")
    assert not list(journal.list_journals()) and not list_objects("volume", run_id)


def test_heal_keeps_to_its_project_and_outlives_its_terminal(shop, tmp_path):
    services = {name: {**service, "image": shop.inspect(name, "{{.Image}}")} for name, service in SERVICES.items()}
    for service in services.values():
        del service["build"]  # a second build would only take time
    with start(tmp_path / "other", services) as other:
        own_run, _ = record_until(shop, lambda terminal: terminal.process.kill())
        other_run, _ = record_until(other, lambda terminal: terminal.process.kill())
        with open_terminal(build_command(["heal", "--compose", shop.name, "--yes"])) as terminal:
            terminal.wait_until(lambda: "has not put back" in terminal.text)
            terminal.close()
            terminal.process.send_signal(signal.SIGHUP)
            assert terminal.process.wait(120) == 0
        assert (read_balance(shop), read_balance(other)) == ("5", "")
        assert not list_objects("volume", own_run) and list_objects("volume", other_run)
        assert run_command("heal", own_run, "--yes")[0] == 0 and read_balance(other) == ""
    code, output = run_command("heal", "--compose", other.name, "--yes")  # it is down now
    assert code == 1 and f"splitbrain heal {other_run}" in output and not list_objects("volume", other_run)
    assert [folder.name for folder in journal.list_journals()] == [other_run]
