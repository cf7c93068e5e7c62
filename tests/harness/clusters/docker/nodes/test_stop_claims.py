"""A run starts only the borrowed containers that its faults stopped, and leaves an orchestrator's alone. No Engine is used."""

import contextlib
import copy
from datetime import UTC, datetime
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from splitbrain.harness.clusters.docker import exits, followed_nodes
from splitbrain.harness.clusters.docker.attached import restart_policies
from splitbrain.harness.clusters.docker.cleanup import lasting_changes
from splitbrain.harness.clusters.docker.engine.engine import RUN
from splitbrain.harness.clusters.docker.facts.orchestrators import explain_ban
from splitbrain.harness.clusters.docker.followed_nodes import FollowedNodes
from splitbrain.harness.clusters.docker.nodes import record, stop_claims
from splitbrain.harness.clusters.docker.nodes.nodes import NodeContainers
from splitbrain.harness.clusters.docker.nodes.stop_claims import StopClaims
from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.protocols.site import Node

NODES = [Node("n1", 0, label="db"), Node("n2", 1, label="app")]
SWARM, KUBELET = "com.docker.swarm.task.id", "io.kubernetes.docker.type"


class Docker:
    """An Engine with two running containers, and a clock that only `end` advances."""

    def __init__(self):
        self.api, self.translate_errors, self.clock_ahead_s = self, contextlib.nullcontext, 0
        self.now_s, self.labels, self.containers = 1000, {}, {}
        for name in ("db", "app"):
            self.containers[name] = {"Id": name, "Name": f"/{name}", "Image": "", "Config": {"Labels": {}}, "HostConfig": {}}
            self.start(name)

    def start(self, name):
        self.containers[name]["State"] = {"Running": True, "Status": "running", "StartedAt": self._format_now(), "ExitCode": 0}

    def end(self, name, after_s=60):
        self.now_s += after_s
        self.containers[name]["State"] |= {"Running": False, "Status": "exited", "FinishedAt": self._format_now(), "ExitCode": 1}

    def list_running(self):
        return [name for name, container in self.containers.items() if container["State"]["Running"]]

    def _format_now(self):
        return datetime.fromtimestamp(self.now_s, UTC).isoformat()

    def inspect_container(self, name):
        return copy.deepcopy(self.containers[name])

    def create_volume(self, name, labels):
        self.labels[name] = labels

    def remove_volume(self, name):
        del self.labels[name]

    def volumes(self, filters):
        def matches(labels):
            return all(wanted in labels or wanted in map("=".join, labels.items()) for wanted in filters["label"])

        return {"Volumes": [{"Name": name, "Labels": labels} for name, labels in self.labels.items() if matches(labels)]}

    def info(self):
        return {}

    def version(self):
        return {"Version": "26.1.0"}


@pytest.fixture
def docker():
    return Docker()


@pytest.fixture
def claims(docker):
    record.write_record(docker, "run", 0, ["db", "app"])
    return StopClaims(docker, "run", 0)


@pytest.fixture(params=["heal", "end of the run", "heal after a killed run"])
def restore(request, docker, claims, tmp_path):
    """Return a function that starts what may be started, and returns the containers that run then."""
    containers = NodeContainers(docker, NODES, None, Mock(), tmp_path, Mock())
    containers.claims, containers._logs = claims, {node.name: Mock() for node in NODES}
    ways = {
        "heal": lambda: containers.start_all(NODES, {}),
        "end of the run": lambda: containers.restore(NODES, {}),
        "heal after a killed run": lambda: record.restore_containers(docker, "run", ["db", "app"], ""),
    }

    def start_and_list():
        ways[request.param]()
        return docker.list_running()

    return start_and_list


@pytest.mark.promise(name="own-stops-only")
def test_only_what_a_fault_stopped_is_started(docker, claims, restore):
    claims.claim_stops(["db"])
    docker.end("db")
    docker.end("app")
    assert restore() == ["db"]


def test_a_kill_does_not_claim_a_container_that_was_down_already(docker, claims, restore):
    docker.end("app")
    claims.claim_stops(["db", "app"])
    claims.allow_exits("limit", ["app"])
    docker.end("db")
    assert restore() == ["db"]


@pytest.mark.costly
@pytest.mark.parametrize(("life_s", "running"), [(2, ["db", "app"]), (60, ["db"])], ids=["its start failed", "it had come back"])
def test_a_claim_holds_until_the_container_has_come_back(docker, claims, restore, life_s, running):
    claims.claim_stops(["app"])
    docker.end("app")
    docker.start("app")
    docker.end("app", life_s)
    assert restore() == running


def test_an_exit_belongs_to_a_limit_only_while_that_lasts(docker, claims, restore):
    claims.allow_exits("limit", ["db", "app"])
    docker.end("db")
    claims.end_exits("limit")
    docker.end("app")
    assert restore() == ["db"]


def test_a_run_takes_over_what_another_run_has_stopped(docker, claims, restore):
    StopClaims(docker, "other", 0).claim_stops(["db"])
    docker.end("db")
    claims.take_over("db")
    record.remove_record(docker, "other")
    assert restore() == ["db", "app"]


def test_a_dead_runs_limit_claims_nothing_for_a_later_run(docker, claims, restore, monkeypatch):
    StopClaims(docker, "dead", 0).allow_exits("limit", ["app"])
    monkeypatch.setattr(stop_claims, "is_owner_alive", lambda labels: labels[RUN] != "dead")
    docker.end("app")
    assert restore() == ["db"]


def test_heal_names_what_it_leaves_down(docker, claims):
    docker.end("app")
    result = record.restore_containers(docker, "run", ["db", "app"], "")
    assert not result.failed and "docker start app" in result.notes[0]


@pytest.mark.parametrize("code", [0, 137, 143])
@pytest.mark.parametrize(("is_earlier", "running"), [(True, ["db"]), (False, [])])
def test_heal_starts_what_a_run_from_before_claims_may_have_stopped(docker, claims, code, is_earlier, running):
    if is_earlier:
        docker.labels["sb-run-record"].pop(stop_claims.CLAIMS_LABEL, None)
    docker.end("db")
    docker.end("app")
    docker.containers["db"]["State"]["ExitCode"] = code
    record.restore_containers(docker, "run", ["db", "app"], "")
    assert docker.list_running() == running


def test_claims_go_with_the_record(docker, claims):
    for _ in range(3):
        claims.claim_stops(["db"])
        docker.end("db")
        docker.start("db")
    assert record.remove_record(docker, "run") == 2 and not docker.labels


@pytest.mark.parametrize("label", [SWARM, KUBELET])
@pytest.mark.promise(name="swarm-untouched")
def test_an_orchestrators_container_is_neither_ended_nor_started(docker, claims, restore, label):
    docker.containers["db"]["Config"]["Labels"][label] = "x"
    with pytest.raises(Unsupported):
        claims.claim_stops(["app", "db"])
    claims.allow_exits("command", ["db"])
    docker.end("db")
    assert restore() == ["app"]


@pytest.mark.parametrize(
    ("label", "check", "permitted"),
    [
        ("other", ["CMD", "true"], ["process", "process-crash", "limit:memory", "disk:damage", "pause", "links", "command"]),
        (SWARM, ["NONE"], ["pause", "links", "command"]),
        (SWARM, ["CMD", "true"], ["command"]),
        (KUBELET, [], ["command"]),
    ],
)
def test_no_fault_is_permitted_that_would_make_an_orchestrator_replace_a_container(docker, label, check, permitted):
    docker.containers["app"]["Config"] = {"Labels": {label: "x"}, "Healthcheck": {"Test": check}}
    effects = ["process", "process-crash", "limit:memory", "disk:damage", "pause", "links", "command"]
    assert [effect for effect in effects if not explain_ban(effect, docker.containers.values())] == permitted


def test_a_swarm_task_is_not_said_to_need_a_restart_policy(docker):
    docker.containers["db"]["Config"]["Labels"][SWARM] = "x"
    docker.is_podman = False
    host = restart_policies.read_host(docker, SimpleNamespace(nodes=NODES, apart={}, entry_point=None), None)
    assert host.list_needed() == ["app"]


def test_a_container_whose_last_start_is_about_to_fail_is_not_called_running(docker, monkeypatch, tmp_path):
    monkeypatch.setattr(lasting_changes, "read_listening_ports", lambda engine, inspections: dict.fromkeys(inspections, ()))
    monkeypatch.setattr(lasting_changes, "time", SimpleNamespace(time=lambda: docker.now_s, sleep=lambda _: docker.end("db", 1)))
    docker.to_local_time = lambda text: datetime.fromisoformat(text).timestamp()
    baseline = lasting_changes.Baseline(docker, NODES)
    docker.end("db")
    docker.start("db")
    (change,) = baseline.describe_changes({"n1": False}, (), tmp_path)
    assert "db is still down (it exited with code 1" in change.says


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(("is_in_command", "running"), [(True, ["db", "app"]), (False, ["db"])])
def test_a_signal_from_outside_is_the_runs_only_during_a_command_of_its_schedule(docker, claims, restore, is_in_command, running):
    cluster = FollowedNodes()
    cluster.nodes, cluster._other_runs = NODES, Mock()
    cluster._nodes, cluster._roster = Mock(claims=claims), Mock(is_in_command=is_in_command)
    docker.end("app")
    cluster._on_signal("n2")
    assert restore() == running


@pytest.mark.parametrize(("ports", "kind"), [((8080,), "exit-apart"), ((), "job-finished")])
def test_an_application_that_shuts_down_cleanly_is_no_finished_job(docker, monkeypatch, ports, kind):
    monkeypatch.setattr(lasting_changes, "read_listening_ports", lambda engine, inspections: dict.fromkeys(inspections, ports))
    monkeypatch.setattr(exits, "_is_finished_job", lambda engine, name: True)
    monkeypatch.setattr(followed_nodes, "inspect_exit", lambda engine, container, closed_s, event: event)
    cluster = FollowedNodes()
    cluster.nodes, cluster.apart, cluster.spec = NODES, {"n2": "it runs no server"}, Mock(application=None)
    cluster._engine, cluster._baseline, cluster._exit_reports = docker, lasting_changes.Baseline(docker, NODES), Mock()
    cluster._nodes, cluster._other_runs = Mock(find_lifetime=lambda _: (0, 0)), Mock(may_have_killed=lambda _: False)
    cluster._on_exit("n2", 0, "")
    assert cluster._exit_reports.report.call_args.args[0].tag == kind
    assert ("n2" in cluster.finished) is (kind == "job-finished")
