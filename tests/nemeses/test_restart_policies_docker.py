"""Real restart policies: a crash sets them off, and a reboot starts only what they ask for."""

import json

import pytest
import yaml

from testkit.harness.copies import REDIS, assert_nothing_remains, prepare_image, run_splitbrain, write_compose

pytestmark = [pytest.mark.cluster, pytest.mark.docker, pytest.mark.slow, pytest.mark.timeout(300)]


def test_a_policy_that_survives_a_crash_may_not_survive_a_reboot(tmp_path):
    image = prepare_image()
    db = {"image": image, "command": REDIS, "volumes": ["/data"], "restart": "on-failure"}
    job = {"image": image, "command": ["true"], "depends_on": ["db"]}
    write_compose(tmp_path, {"db": db, "job": job})
    with assert_nothing_remains():
        done = run_splitbrain(tmp_path, "run", "--nemesis", "assess,primary-crash,reboot", "--rate", "50")
    assert done.returncode == 1
    rows = json.loads((tmp_path / "store/latest/results.json").read_text())["assessment"]
    assert [(row["failure"], row["valid"], row["lost"]) for row in rows] == [("primary-crash", True, 0), ("reboot", False, 0)]
    assert [finding["name"] for finding in rows[1]["findings"]] == ["stays-down: reboot in db"]
    services = yaml.safe_load((tmp_path / "store/latest/fix.yaml").read_text())["services"]
    assert {name: service["restart"] for name, service in services.items()} == {"db": "unless-stopped"}
