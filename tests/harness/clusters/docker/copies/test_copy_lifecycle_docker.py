"""A copy starts as its file says, fails with the cause, and leaves nothing behind however its command ends."""

import json
import re
import shlex
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest
import tomli_w

from splitbrain.harness.clusters.docker.compose.compose_program import choose_program
from splitbrain.harness.clusters.docker.copies.lifecycle import open_copy
from splitbrain.harness.core.protocols.copies import CopySource
from testkit.harness import copies
from testkit.harness.copies import COMPOSE_VERSIONS, REDIS, run_splitbrain, use_compose, write_compose
from testkit.harness.docker_clusters import docker_unavailable_reason
from testkit.programs import needs_programs

pytestmark = [pytest.mark.docker, pytest.mark.timing, pytest.mark.slow]
SHORT = ["--healthy", "1", "--time-limit", "2", "--rate", "100", "--no-html", "--workload", "set", "-o", "T=0.3"]
RUN = ["run", "redis", "--compose", "compose.yaml", *SHORT]
FAILING_CHECK = {"test": "echo no quorum; false", "interval": "0.2s", "retries": 1}
FAILURES = {  # what the service has, and what the message must quote
    "rejected": ({"imagee": "x"}, "imagee"),
    "variable": ({"command": "${NOT_SET:?say which}"}, "say which"),
    "image": ({"image": "127.0.0.1:1/none:1"}, "connection refused"),
    "build": ({"build": "."}, "no compiler"),
    "program": ({"command": ["nosuch"]}, "nosuch"),
    "exit": ({"command": ["sh", "-c", "echo bad login $$PASSWORD; exit 3"], "environment": {"PASSWORD": "s3cr3t-word"}}, "bad login"),
    "unhealthy": ({"healthcheck": FAILING_CHECK}, "no quorum"),
}


@pytest.fixture
def redis():
    if why := docker_unavailable_reason():
        pytest.skip(why)
    service = {"image": copies.prepare_image(), "command": REDIS, "volumes": ["/data"]}
    with copies.assert_nothing_remains():
        yield service


@pytest.mark.parametrize("version", COMPOSE_VERSIONS)
@pytest.mark.parametrize("failure", FAILURES)
def test_a_failed_start_gives_its_cause(redis, failure, version, tmp_path, monkeypatch):
    use_compose(version, monkeypatch)
    changes, quoted = FAILURES[failure]
    (tmp_path / "Dockerfile").write_text(f"FROM {redis['image']}\nRUN echo no compiler; false\n")
    dependent = {"app": redis | {"depends_on": {"db": {"condition": "service_healthy"}}}} if "healthcheck" in changes else {}
    write_compose(tmp_path, {"db": redis | changes, **dependent})
    done = run_splitbrain(tmp_path, *RUN, *(["-o", "ready_timeout=15"] if dependent else []))
    error, hint = done.stderr.splitlines()[-2:]
    assert done.returncode == 254 and hint.startswith("hint:")
    assert quoted in error and "s3cr3t" not in done.stderr


@pytest.mark.parametrize("version", COMPOSE_VERSIONS)
def test_the_load_waits_for_the_job_and_the_set_up_and_a_replay_gets_a_fresh_copy(redis, version, tmp_path, monkeypatch):
    use_compose(version, monkeypatch)
    (tmp_path / "Dockerfile").write_text(f"FROM {redis['image']}\n")
    (tmp_path / ".env").write_text("WORD=s3cr3t-word\n")
    job = {"image": "never-tagged", "command": ["sh", "-c", "sleep 2; redis-cli -h db append log $$PASSWORD"], "profiles": ["jobs"]}
    write_compose(tmp_path, {"db": redis | {"build": ".", "image": "never-tagged"}, "job": job})
    write_compose(tmp_path, {"job": {"environment": {"PASSWORD": "${WORD}"}}}, "compose.override.yaml")
    set_up = f"{shlex.join(choose_program())} exec -T db redis-cli get log >>seen"
    assert run_splitbrain(tmp_path, *RUN, "--profile", "jobs", "--set-up", set_up, "--nemesis", "none").returncode == 0
    assert run_splitbrain(tmp_path, "run", "store/latest", "--no-html").returncode == 0
    assert (tmp_path / "seen").read_text().split() == ["s3cr3t-word"] * 2
    assert json.loads((tmp_path / "store/latest/results.json").read_text())["tested"]["copy_of"] == [
        "compose.yaml",
        "compose.override.yaml",
    ]
    assert not [path for path in (tmp_path / "store").rglob("*") if path.is_file() and b"s3cr3t" in path.read_bytes()]
    assert not subprocess.check_output(["docker", "images", "-q", "never-tagged"])


@pytest.mark.parametrize("version", COMPOSE_VERSIONS)
def test_stores_with_anonymous_volumes_may_depend_on_each_other(redis, version, tmp_path, monkeypatch):
    use_compose(version, monkeypatch)
    file = write_compose(tmp_path, {"redis": redis, "redis-replica": redis | {"depends_on": ["redis"]}})
    with open_copy(CopySource((str(file),)), print) as copy:
        assert copy.data_services == ("redis", "redis-replica")


@pytest.mark.parametrize(
    ("moment", "number", "heal"),
    [
        ("starting a copy", signal.SIGINT, []),
        ("starting a copy", signal.SIGTERM, []),
        ("starting a copy", signal.SIGKILL, ["--compose", "compose.yaml"]),
        ("load with faults", signal.SIGINT, []),
        ("load with faults", signal.SIGKILL, ["latest"]),
    ],
)
def test_nothing_remains_after_a_signal(redis, moment, number, heal, tmp_path):
    write_compose(tmp_path, {"db": redis})
    command = [sys.executable, "-m", "splitbrain", *RUN, "--nemesis", "kill,power", "--interval", "0.3", "--time-limit", "60"]
    streams = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    with subprocess.Popen(command, cwd=tmp_path, preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL), **streams) as process:
        assert any(moment in line for line in process.stdout)
        time.sleep(0.7)
        process.send_signal(number)
        assert "Traceback" not in process.stdout.read()
    if heal:
        assert run_splitbrain(tmp_path, "heal", *heal).returncode == 0
    else:
        assert process.returncode == 130


def test_a_kept_copy_answers_until_it_is_healed(redis, tmp_path):
    write_compose(tmp_path, {"db": redis})
    listing, healing = re.findall(r"`(.+?)`", run_splitbrain(tmp_path, *RUN, "--keep", "--nemesis", "none").stderr.splitlines()[-1])
    keys = subprocess.getoutput(f"{listing.removesuffix(' ps')} exec -T db redis-cli dbsize </dev/null")
    assert run_splitbrain(tmp_path, *healing.split()[1:]).returncode == 0
    assert int(keys) > 0


def test_the_verdict_says_why_a_node_came_back_empty(redis, tmp_path):
    write_compose(tmp_path, {"db": redis | {"volumes": [], "tmpfs": ["/data"]}})
    done = run_splitbrain(tmp_path, *RUN, "--nemesis", "kill")
    assert done.returncode == 1 and "tmpfs" in done.stdout


@needs_programs("node")
def test_a_client_program_sees_the_loss_in_a_power_cut(redis, tmp_path):
    write_compose(tmp_path, {"db": redis | {"command": [*REDIS, "--appendfsync", "no"]}})
    client = ["--client", Path(__file__).parents[5] / "examples/clients/redis.js", "-o", "port=6379"]
    done = run_splitbrain(tmp_path, "run", *client, "--compose", "compose.yaml", *SHORT, "--nemesis", "power")
    assert done.returncode == 1
    assert "lost-write" in {each["type"] for each in json.loads((tmp_path / "store/latest/results.json").read_text())["anomalies"]}


def test_an_ordinary_user_can_cut_the_power_of_a_bind_mount(redis, ordinary_user):
    data = ordinary_user.home / "data"
    data.mkdir(mode=0o700)  # the user cannot even read it
    write_compose(ordinary_user.home, {"db": redis | {"command": [*REDIS, "--appendfsync", "no"], "volumes": ["./data:/data"]}})
    done = ordinary_user.run("splitbrain", *RUN, "--nemesis", "power")
    assert done.returncode == 1 and "appendfsync" in done.stdout, done.stderr + done.stdout
    assert not list(data.iterdir())


def test_a_sync_can_fail_or_be_the_moment_of_a_power_cut(redis, tmp_path):
    write_compose(tmp_path, {"db": redis | {"init": True, "restart": "always"}})
    lines = [
        {"name": "error", "fault": "io_error", "at": "0s", "for": "0.3s"},
        {"fault": "power", "when": "before sync *.aof #20 since error done", "for": "0.3s"},
    ]
    (tmp_path / "calls.toml").write_text(tomli_w.dumps({"line": [line | {"target": "db"} for line in lines]}))
    done = run_splitbrain(tmp_path, *RUN, "--schedule", "calls.toml", "--time-limit", "8")
    faults = json.loads((tmp_path / "store/latest/results.json").read_text())["coverage"]["faults"]
    assert done.returncode == 0
    assert (faults["io_error"]["exercised"], faults["power"]["exercised"]) == (1, 1)
