"""Tests that the pytest fixture brings compose projects up with the installed version of Compose."""

import os
import subprocess

import pytest

from splitbrain.harness.clusters.docker.cluster import DockerCluster
from splitbrain.harness.clusters.docker.engine.images import BASE
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.testing.compose import ComposeProjects
from splitbrain.harness.testing.private_projects import PrivateProjects
from testkit.harness.docker_clusters import docker_unavailable_reason
from testkit.harness.docker_target import Echo

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.docker,
    pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker"),
]
COMPOSE = """
version: "2.4"
services:
  store:
    image: {image}
    network_mode: none
    stop_signal: SIGKILL
    command: sh -c 'sleep 1; touch /ready; exec sleep 300'
    healthcheck: {{test: [CMD, test, -e, /ready], interval: 500ms, retries: 600}}
  migrate:
    image: {image}
    network_mode: none
    command: sh -c 'echo no such table; exit {code}'
"""


@pytest.fixture
def bring_up(tmp_path):
    DockerCluster.prepare(Echo({}), False, print, attach=True)
    projects = ComposeProjects()

    def up(folder, code):
        (tmp_path / folder).mkdir()
        (tmp_path / folder / "compose.yaml").write_text(COMPOSE.format(image=BASE, code=code))
        return projects.up(tmp_path / folder / "compose.yaml")

    yield up
    projects.down()


def test_a_project_with_a_finished_job_in_an_oddly_named_folder_comes_up_healthy(bring_up):
    name = bring_up("_Größe v1.2", 0)
    command = ["docker", "ps", "--filter", f"label=com.docker.compose.project={name}", "--format", "{{.Status}}"]
    assert "(healthy)" in subprocess.run(command, capture_output=True, text=True).stdout


def test_failed_job_is_reported_with_its_last_line(bring_up):
    with pytest.raises(SetupError, match=r'migrate.1 exited with code 3; its last log line: "no such table"'):
        bring_up("shop", 3)


def test_the_users_volume_and_tag_are_as_before(tmp_path):
    DockerCluster.prepare(Echo({}), False, print, attach=True)
    tag, file = f"splitbrain-test-{os.getpid()}", tmp_path / "compose.yaml"
    (tmp_path / "Dockerfile").write_text(f"FROM {BASE}\nENV BUGS=all\n")
    services = f"services: {{job: {{build: ., image: {tag}, command: 'true', network_mode: none}}}}\n"
    projects = PrivateProjects()
    named = f"volumes: {{data: {{name: {tmp_path.name}_data}}}}\n"  # as Compose would name it for the user's own project
    file.write_text(services.replace("network_mode", "volumes: ['data:/data'], network_mode") + named)
    with pytest.raises(UsageError, match="the volume"):
        projects.up(file)
    file.write_text(services)
    subprocess.run(["docker", "tag", BASE, tag], check=True)
    try:
        projects.up(file)
        projects.down()
        assert len(set(subprocess.check_output(["docker", "inspect", "--format={{.Id}}", BASE, tag]).split())) == 1
    finally:
        subprocess.run(["docker", "rmi", tag], capture_output=True)
