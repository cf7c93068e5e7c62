"""The rows `clock-step` and `disk-full` on real servers."""

import json

import pytest

from testkit.harness.copies import REDIS, assert_nothing_remains, prepare_image, run_splitbrain, write_compose
from testkit.harness.official_images import build_stand_in

pytestmark = [pytest.mark.cluster, pytest.mark.docker, pytest.mark.long, pytest.mark.timeout(600)]


def assess(folder, service, failures):
    """Return the results, and the evidence of each row's injection."""
    write_compose(folder, {"db": {**service, "restart": "unless-stopped"}})
    with assert_nothing_remains():
        run_splitbrain(folder, "run", "--nemesis", f"assess,{failures}")
    results = json.loads((folder / "store/latest/results.json").read_text())
    evidence = {}
    for row in results["assessment"]:
        ops = map(json.loads, (folder / "store/latest" / row["part"] / "history.jsonl").read_text().splitlines())
        (evidence[row["failure"]],) = [
            op["value"]["evidence"] for op in ops if op.get("f") in ("clock", "disk_full") and op["type"] == "ok"
        ]
    return results, evidence


def test_redis_sees_the_step_and_meets_the_full_disk(tmp_path):
    results, evidence = assess(tmp_path, {"image": prepare_image(), "command": REDIS, "volumes": ["/data"]}, "clock-step,disk-full")
    assert [(row["valid"], row["lost"]) for row in results["assessment"]] == [(True, 0), (True, 0)]
    assert evidence["clock-step"]["confirmed_by_server"] == ["n1"]
    assert list(evidence["disk-full"]["met"]) == ["n1"]


@pytest.mark.slow
def test_redis_cannot_start_after_a_full_disk_unless_it_syncs_each_write(tmp_path):
    command = "redis-server --dir /data --appendonly yes --appendfsync everysec --protected-mode no"
    results, _ = assess(tmp_path, {"image": prepare_image(), "command": command, "volumes": ["/data"]}, "disk-full")
    assert "not-recovered" in [finding["type"] for finding in results["assessment"][0]["findings"]]
    assert [fix["change"]["settings"] for fix in results["fixes"]] == [["appendfsync=always"]]


@pytest.mark.slow
def test_postgres_meets_a_full_disk_at_its_next_segment(tmp_path):
    service = {"image": build_stand_in("postgres"), "environment": {"POSTGRES_HOST_AUTH_METHOD": "trust"}}
    results, evidence = assess(tmp_path, service, "disk-full")
    assert results["valid"] is True
    assert "No space left" in evidence["disk-full"]["met"]["n1"]
