"""Real systems keep their owner's data and their members, unless the user names a fault that destroys them."""

import json

import pytest
import tomli_w

from splitbrain.harness.core.settings.registry import list_registered
from testkit.harness.docker_clusters import docker_unavailable_reason
from testkit.harness.owned_systems import SYSTEMS, start_owned_system
from tests.harness.runs import splitbrain

pytestmark = [pytest.mark.docker, pytest.mark.timing, pytest.mark.slow]
ALLOW_ALL = f"--allow-faults={','.join(list_registered('faults'))}"  # so that only the data keeps a fault away
SHORT = ["--healthy", "1", "--rate", "15", "--no-html", ALLOW_ALL]
COMMANDS = {
    "default": ["run", *SHORT, "--seed", "10", "--time-limit", "30"],
    "mix": ["run", *SHORT, "--schedule", "mix", "--seed", "12", "--time-limit", "25"],
    "search": ["search", "--rate", "15", "--time-limit", "8", "--for", "40s", "--no-shrink", ALLOW_ALL],
}


@pytest.fixture
def project(request, tmp_path):
    if why := docker_unavailable_reason():
        pytest.skip(why)
    with start_owned_system(request.param, tmp_path) as started:
        yield started


def read_faults(folder):
    return json.loads((folder / "store/latest/results.json").read_text())["coverage"]["faults"]


def run_schedule(project, folder, seconds, **tables):
    (folder / "faults.toml").write_text(tomli_w.dumps(tables))
    done = splitbrain("run", *project.arguments, *SHORT, "--schedule", "faults.toml", "--time-limit", str(seconds), cwd=folder)
    print(done.stderr, done.stdout)
    return done


@pytest.mark.long
@pytest.mark.timeout(400)
@pytest.mark.parametrize("command", COMMANDS)
@pytest.mark.parametrize("project", SYSTEMS, indirect=True)
def test_the_faults_that_splitbrain_chooses_leave_data_and_members_alone(project, command, tmp_path):
    before = project.read_state()
    done = splitbrain(*COMMANDS[command], *project.arguments, cwd=tmp_path, timeout=300)
    print(done.stderr, done.stdout)
    assert all(before) and project.read_state() == before
    assert done.returncode in (0, 2)
    if command != "search":
        assert any(facts["exercised"] for facts in read_faults(tmp_path).values())


@pytest.mark.smoke
@pytest.mark.parametrize("project", ["redis"], indirect=True)
def test_no_fault_empties_a_redis_until_it_is_named(project, tmp_path):
    names = [name for name in list_registered("faults") if name not in ("command", "io_error")]
    lines = [{"at": index / 4, "fault": name, "target": "all", "for": 0.2} for index, name in enumerate(names)]
    lines.append({"at": 1, "fault": "command", "run": "redis-cli flushall"})
    run_schedule(project, tmp_path, 9, drawn=True, line=lines)
    assert all(project.read_state()) and read_faults(tmp_path)["pause"]["in_place"]

    nothing_left = run_schedule(project, tmp_path, 2, line=[{"at": 0, "fault": "power", "fallback": "kill", "for": 1}])
    assert nothing_left.returncode == 2 and "kill" in nothing_left.stdout and all(project.read_state())

    named = run_schedule(project, tmp_path, 3, line=[{"at": 0, "fault": "rolling"}])
    assert named.stderr.count("warning: rolling") == 1
    assert read_faults(tmp_path)["rolling"]["in_place"] and read_faults(tmp_path)["rolling"]["danger"]


@pytest.mark.parametrize("project", ["etcd"], indirect=True)
def test_unsupported_faults_touch_nothing(project, tmp_path):
    before, names = project.read_state(), ["membership", "upgrade", "power", "delete", "disk_full", "disk_eio"]
    done = run_schedule(project, tmp_path, 3, line=[{"at": 1, "fault": name, "for": 1} for name in names])
    assert done.returncode == 2 and all(name in done.stderr for name in names)
    assert {name: facts["all_skipped"] for name, facts in read_faults(tmp_path).items()} == dict.fromkeys(names, True)
    assert all(before) and project.read_state() == before
