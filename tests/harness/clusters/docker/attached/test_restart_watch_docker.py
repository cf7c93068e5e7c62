"""A busy application that drops its data when it starts gets no fault unasked, and a named fault that restarts it does not pass."""

import json
import shlex
import subprocess

import pytest

from splitbrain.harness.testing.compose import ComposeProjects
from testkit.harness.copies import prepare_image, run_splitbrain, write_compose
from tests.harness.runs import wait_until_false

pytestmark = [pytest.mark.cluster, pytest.mark.docker, pytest.mark.slow, pytest.mark.timeout(300)]
SERVER = ["redis-server", "--appendonly", "yes", "--appendfsync", "always", "--protected-mode", "no"]
APPLICATION = (
    "until redis-cli -h db del orders; do sleep 0.2; done; redis-cli -h db set started yes; "
    "while timeout 2 redis-cli -h db llen orders; do sleep 0.2; done; exit 7"
)


@pytest.mark.promise(name="restarts-end-faults")
def test_an_application_that_is_not_selected_restarts_and_ends_the_faults(tmp_path):
    image, projects = prepare_image(), ComposeProjects()
    services = {
        "db": {"image": image, "command": SERVER, "volumes": ["/data"]},
        "app": {"image": image, "entrypoint": ["sh", "-c", APPLICATION], "restart": "always"},
    }
    try:
        project = projects.up(write_compose(tmp_path, services))
        labels = [f"--filter=label=com.docker.compose.{label}" for label in (f"project={project}", "service=db")]
        client = ["docker", "exec", subprocess.check_output(["docker", "ps", "-q", *labels], text=True).strip(), "redis-cli"]
        assert wait_until_false(lambda: subprocess.check_output([*client, "get", "started"], text=True).strip() != "yes", 30)
        subprocess.run([*client, "rpush", "orders", "paid"], check=True)

        refused = run_splitbrain(tmp_path, "run", "--compose", project, "--service", "db", "--yes", "--no-html")
        assert refused.returncode == 254
        assert sorted(subprocess.check_output([*client, "keys", "*"], text=True).split()) == ["orders", "started"]

        allowed = run_splitbrain(tmp_path, *shlex.split(refused.stderr.splitlines()[-1])[1:])
        results = json.loads((tmp_path / "store/latest/results.json").read_text())
        assert allowed.returncode == 2 and results["reasons"][0]["code"] == "restarted-unasked"
        assert len(results["assessment"]) == 1 and ["app" in name for name in results["broken_containers"]] == [True]
    finally:
        projects.down()
