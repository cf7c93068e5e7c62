"""Swarm's rows on a real copy."""

import json

import pytest

from splitbrain.harness.check.remedies.hosts import MECHANISM
from testkit.harness.copies import REDIS, assert_nothing_remains, prepare_image, run_splitbrain, write_compose

pytestmark = [pytest.mark.cluster, pytest.mark.docker, pytest.mark.timing, pytest.mark.timeout(300)]


@pytest.mark.smoke
def test_a_server_that_is_not_tied_to_a_host_loses_its_data_when_it_is_moved_but_not_when_it_is_updated(tmp_path):
    (tmp_path / "motto").write_text("slot {{.Task.Slot}}")
    has_its_config = 'test "$$(stat -c %u:%g:%a /motto) $$(cat /motto)" = "7:8:440 slot 1"'
    command = ["sh", "-c", f'{has_its_config} && exec {" ".join(REDIS)} --requirepass "$$(cat /run/secrets/password)"']
    service = {"image": prepare_image(), "entrypoint": command, "volumes": ["data:/data"], "secrets": ["password"]}
    service["configs"] = [{"source": "motto", "uid": "7", "gid": "8", "mode": 0o440}]
    sections = {"secrets": {"password": {"external": True}}, "configs": {"motto": {"file": "./motto", "template_driver": "golang"}}}
    file = write_compose(tmp_path, {"db": service}, "stack.yaml", volumes={"data": {}}, **sections)
    with assert_nothing_remains():
        done = run_splitbrain(tmp_path, "run", "--compose", file, "--nemesis", "assess,reschedule,update", "--jobs", "1")
    results = json.loads((tmp_path / "store/latest/results.json").read_text())
    assert "--read-as" in done.stderr.splitlines()[0]
    assert {row["failure"]: row["valid"] for row in results["assessment"]} == {"reschedule": False, "update": True}
    assert [fix["mechanism"] for fix in results["fixes"]] == [MECHANISM]
