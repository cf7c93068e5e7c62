"""Restarts are tried on a real copy of a running project, which itself stays untouched."""

import subprocess

import pytest

from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.testing.compose import ComposeProjects
from testkit.harness import copies
from testkit.harness.docker_clusters import docker_unavailable_reason
from tests.harness.prepared import prepare

pytestmark = [pytest.mark.docker, pytest.mark.slow, pytest.mark.timeout(300)]
SERVER = f"exec {' '.join(copies.REDIS)}"
IMPATIENT = "until redis-cli -h db ping; do sleep 1; done; while redis-cli -h db ping; do sleep 0.2; done; exit 1"
RESTARTS, ABSENCES = {Consequence.ENDS_PROCESS}, {Consequence.ISOLATES_NODE}


def docker(*words):
    return subprocess.check_output(["docker", *words], text=True)


@pytest.mark.parametrize(
    ("scripts", "command", "unproven"),
    [
        ({"db": SERVER}, "ping", set()),
        ({"db": SERVER}, "config set maxmemory 200mb", RESTARTS),
        ({"db": f"mkdir /data/first && {SERVER}"}, "ping", RESTARTS),
        ({"db": f"rm -rf /data/*; {SERVER}"}, "ping", RESTARTS),
        ({"db": SERVER, "app": IMPATIENT}, "ping", RESTARTS | ABSENCES),
    ],
    ids=["sound", "setting", "starts once", "erases", "application exits"],
)
def test_the_copy_decides_which_faults_may_be_chosen(tmp_path, scripts, command, unproven):
    if why := docker_unavailable_reason():
        pytest.skip(why)
    image, projects = copies.prepare_image(), ComposeProjects()
    services = {name: {"image": image, "command": ["sh", "-c", script], "volumes": ["/data"]} for name, script in scripts.items()}
    try:
        project = projects.up(copies.write_compose(tmp_path, services))
        of_project = ["ps", "--quiet", "--filter", f"label=com.docker.compose.project={project}"]
        docker("exec", docker(*of_project, "--filter", "label=com.docker.compose.service=db").strip(), "redis-cli", *command.split())
        read_starts = ["inspect", "--format", "{{.State.Status}} {{.State.StartedAt}}", *docker(*of_project).split()]
        before = docker(*read_starts)
        with copies.assert_nothing_remains():
            plan = prepare(Plan("", "docker", compose=project), confirmed=True)
        assert plan.admission.hazards.unproven.keys() & (RESTARTS | ABSENCES) == unproven
        assert docker(*read_starts) == before
    finally:
        projects.down()
