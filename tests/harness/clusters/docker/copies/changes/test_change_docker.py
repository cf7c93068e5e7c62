"""`--apply` on a real copy loses what `up` would lose in the original, and keeps what a fix's steps keep."""

import json
import shlex

import pytest

from splitbrain.harness.core.verdicts.fix_steps import STEPS_KEY
from testkit.harness.copies import COMPOSE_VERSIONS, assert_nothing_remains, run_splitbrain, use_compose, write_compose
from testkit.harness.official_images import build_stand_in

pytestmark = [pytest.mark.cluster, pytest.mark.docker, pytest.mark.slow, pytest.mark.timeout(400)]
PASSWORD, NEW_PASSWORD = "walnut-4-lantern", "saffron-3-bridge"
SERVER = "redis-server --appendonly yes"


def run(folder, *words):
    with assert_nothing_remains():
        done = run_splitbrain(folder, *words)
    assert PASSWORD not in done.stdout and NEW_PASSWORD not in done.stdout
    return json.loads((folder / "store/latest/results.json").read_text())


def apply(folder, db, services, **sections):
    """Return the row and the results for an override to a Redis with a named volume."""
    write_compose(folder, {"db": {"image": build_stand_in("redis"), "volumes": ["db:/data"], **db}}, volumes={"db": {}})
    write_compose(folder, services, "change.yaml", **sections)
    results = run(folder, "run", "--apply", "change.yaml", "--nemesis", "assess,apply", "--rate", "50", "--no-html")
    (row,) = results["assessment"]
    return row, results


@pytest.mark.parametrize("version", COMPOSE_VERSIONS)
def test_the_printed_command_rehearses_the_steps_of_a_fix(tmp_path, monkeypatch, version):
    use_compose(version, monkeypatch)
    db = {"image": build_stand_in("redis"), "working_dir": "/var/lib/redis", "restart": "always"}
    write_compose(tmp_path, {"db": db | {"command": f'redis-server --save "" --requirepass {PASSWORD}'}})
    weak = run(tmp_path, "run", "--nemesis", "assess,recreate", "--rate", "50", "--no-html")
    fixed = run(tmp_path, *shlex.split(weak["assessed"]["override"]["command"])[1:])
    assert [(row["failure"], row["valid"], row["lost"]) for row in fixed["assessment"]] == [("apply", True, 0), ("recreate", True, 0)]


def test_data_in_the_containers_layer_goes_with_it(tmp_path, monkeypatch):
    use_compose("current", monkeypatch)
    row, results = apply(tmp_path, {"command": SERVER, "working_dir": "/var/lib/redis"}, {"db": {"ports": ["16379:6379"]}})
    assert (row["valid"], row["lost"] > 0, list(results["tested"]["applied"]["emptied"])) == (False, True, ["db"])


def test_the_clients_follow_a_new_password_and_a_service_is_added(tmp_path, monkeypatch):
    use_compose("current", monkeypatch)
    services = {"db": {"command": f"{SERVER} --requirepass {NEW_PASSWORD}"}, "cache": {"image": build_stand_in("redis")}}
    row, results = apply(tmp_path, {"command": f"{SERVER} --requirepass {PASSWORD}"}, services)
    assert (row["valid"], row["lost"], results["tested"]["applied"]["added"]) == (True, 0, ["cache"])


def test_no_client_writes_to_a_service_that_takes_the_old_address(tmp_path, monkeypatch):
    use_compose("current", monkeypatch)
    cache = {"image": build_stand_in("redis"), "healthcheck": {"test": "redis-cli ping", "interval": "2s"}}
    db = {"command": f"{SERVER} --save ''", "depends_on": {"cache": {"condition": "service_healthy"}}}
    row, _ = apply(tmp_path, {"command": SERVER}, {"db": db, "cache": cache})
    assert (row["valid"], row["lost"]) == (True, 0)


def test_a_file_that_only_the_override_mounts_is_there(tmp_path, monkeypatch):
    use_compose("current", monkeypatch)
    (tmp_path / "redis.conf").write_text("appendonly yes\nprotected-mode no\n")
    db = {"command": "redis-server /etc/own.conf", "volumes": ["./redis.conf:/etc/own.conf"]}
    row, _ = apply(tmp_path, {"command": SERVER}, {"db": db})
    assert (row["valid"], row["lost"]) == (True, 0)


def test_a_removed_password_is_a_finding(tmp_path, monkeypatch):
    use_compose("current", monkeypatch)
    row, _ = apply(tmp_path, {"command": f"{SERVER} --requirepass {PASSWORD}"}, {"db": {"command": SERVER}})
    assert ([finding["type"] for finding in row["findings"]], row["lost"]) == (["login-removed"], 0)


@pytest.mark.parametrize("service", ["db", "added"])
def test_a_service_that_does_not_start_is_quoted(tmp_path, monkeypatch, service):
    use_compose("current", monkeypatch)
    broken = {"image": build_stand_in("redis"), "command": "redis-server --no-such-setting 1"}
    row, results = apply(tmp_path, {"command": SERVER}, {service: broken})
    assert ([finding["type"] for finding in row["findings"]], row["not_recovered"]) == (["not-recovered"], [service])
    assert any("Bad directive" in anomaly["message"] for anomaly in results["anomalies"])


def test_a_failed_step_ends_the_steps(tmp_path, monkeypatch):
    use_compose("current", monkeypatch)
    step = {"kind": "exec", "says": "Check", "services": ["db"], "arguments": ["ls", "/no-such-folder"]}
    row, results = apply(tmp_path, {"command": SERVER}, {"db": {"environment": {"NEW": "1"}}}, **{STEPS_KEY: [step]})
    assert [finding["type"] for finding in row["findings"]] == ["step-failed"]
    assert "recreated" not in results["tested"]["applied"]
