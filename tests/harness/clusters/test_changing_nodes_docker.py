"""Real systems under load, while faults or a user's commands replace, add, remove and upgrade their nodes."""

import json
import secrets
import subprocess

import pytest
import tomli_w

from splitbrain.harness.clusters.docker.compose.compose_program import choose_program
from testkit.harness.copies import (
    COMPOSE_VERSIONS,
    REDIS,
    assert_nothing_remains,
    prepare_image,
    run_splitbrain,
    use_compose,
    write_compose,
)
from testkit.harness.docker_clusters import docker_unavailable_reason

pytestmark = [pytest.mark.docker, pytest.mark.timing, pytest.mark.slow, pytest.mark.timeout(240)]
SHORT = ["--healthy", "1", "--rate", "40", "--no-html"]
REPLICATED = ["--workload", "set", "--consistency", "eventual-consistency", "-o", "T=1"]
SYSTEM_FILE = """
port = 6379
write = { run = "redis-cli -h main set {key} {value}", ok = { exit = 0, text = 'OK' } }
read.run = "redis-cli --no-raw get {key}"
read.ok = { exit = 0, text = '^"' }
read.missing = { exit = 0, text = 'nil' }
read.value.regex = '"(.*)"'
ready = { run = "redis-cli info replication", ok = { exit = 0, text = 'role:master|link_status:up' } }
"""


@pytest.fixture(autouse=True)
def compose(request, monkeypatch):
    """The command that runs Compose. Nothing may remain after the test."""
    if why := docker_unavailable_reason():
        pytest.skip(why)
    use_compose(getattr(request, "param", "current"), monkeypatch)
    with assert_nothing_remains():
        yield " ".join(choose_program())


def write_redis(folder, **replica):
    server = {"image": prepare_image(), "command": [*REDIS, "--repl-diskless-sync-delay", "0"], "volumes": ["/data"]}
    follower = {**server, "command": [*REDIS, "--replicaof", "main", "6379"], "scale": 2, "depends_on": ["main"], **replica}
    return write_compose(folder, {"main": server, "replica": follower}, networks={"back": {}})


def write_etcd(folder):
    names = ["e1", "e2", "e3"]
    shared = "etcd --data-dir /data/etcd --listen-client-urls http://0.0.0.0:2379 --listen-peer-urls http://0.0.0.0:2380"
    shared += " --initial-cluster " + ",".join(f"{name}=http://{name}:2380" for name in names)
    own = "--name {0} --advertise-client-urls http://{0}:2379 --initial-advertise-peer-urls http://{0}:2380"
    image = prepare_image("etcd")
    services = {name: {"image": image, "command": f"{shared} {own.format(name)}", "volumes": [f"{name}:/data"]} for name in names}
    return write_compose(folder, services, volumes={name: {} for name in names})


class Run:
    """A finished run."""

    def __init__(self, folder, *words):
        self.done = run_splitbrain(folder, "run", *words)
        self.folder = (folder / "store/latest").resolve()
        self.results = json.loads((self.folder / "results.json").read_text())
        self.events = list(map(json.loads, (self.folder / "events.jsonl").read_text().splitlines()))
        self.ops = list(map(json.loads, (self.folder / "history.jsonl").read_text().splitlines()[1:]))
        self.changes = [(event["node"], event["change"]) for event in self.list_events("node-changed")]

    def list_events(self, *kinds):
        return [event for event in self.events if event["event"] in kinds]

    def list_injections(self, fault):
        return [op["value"] for op in self.ops if op["f"] == fault and op["type"] == "ok"]

    def list_final_nodes(self):
        start = next(event["time"] for event in self.list_events("phase") if event["phase"] == "final")
        return sorted({op["node"] for op in self.ops if op["time"] > start and op["type"] == "ok" and op.get("node")})

    def assert_valid(self):
        assert self.done.returncode == 0
        assert not self.list_events("unexpected-exit", "exit-by-others", "not-recovered", "start-failed", "address-changed")


def run_steps(folder, project, seconds, steps, *words):
    """Run these lines of a schedule one after the other."""
    lines = [{"name": f"s{i}", **({"when": f"s{i - 1} done"} if i else {"at": 0.5}), **step} for i, step in enumerate(steps)]
    (folder / "steps.toml").write_text(tomli_w.dumps({"line": lines}))
    return Run(folder, "--compose", project, "--schedule", "steps.toml", "--time-limit", seconds, *SHORT, *words)


def beside(command, target="n1", **more):
    return {"fault": "command", "where": "beside", "target": target, "run": command, "limit": 40, **more}


@pytest.fixture
def project(tmp_path, compose, monkeypatch):
    """A running Redis with two replicas."""
    name = f"drill{secrets.token_hex(3)}"
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", name)
    monkeypatch.setenv("COMPOSE_FILE", str(write_redis(tmp_path)))
    try:
        subprocess.run(f"{compose} up -d", shell=True, check=True, capture_output=True)
        yield name
    finally:
        subprocess.run(f"{compose} down -v -t 0", shell=True, check=True, capture_output=True)


def test_a_command_replaces_a_node(tmp_path, project, compose):
    step = beside(f"docker rm -fv $SPLITBRAIN_NAME && {compose} up -d --no-recreate", "n3")
    run = run_steps(tmp_path, project, 7, [step], *REPLICATED)
    run.assert_valid()
    assert run.changes == [("n3", "emptied")]
    assert "Redis is starting" in (run.folder / "logs/n3/service.log").read_text()


def test_a_command_scales_out(tmp_path, project, compose):
    steps = [beside(f"{compose} up -d --no-recreate --scale replica=3"), {"fault": "partition", "target": "primary", "for": 1, "after": 1}]
    promotion = 'redis-cli failover to "$SPLITBRAIN_ADDRESS_n4" 6379 && for n in $SPLITBRAIN_ADDRESS_n2 $SPLITBRAIN_ADDRESS_n3; do '
    promotion += 'redis-cli -h $n replicaof "$SPLITBRAIN_ADDRESS_n4" 6379; done'
    run = run_steps(tmp_path, project, 12, [*steps, {"fault": "command", "target": "n1", "run": promotion, "after": 2}], *REPLICATED)
    assert ["n1", "n4"] in run.list_injections("partition")[0]["pairs"]
    run.assert_valid()
    assert run.list_events("primary-changed")[-1]["primaries"] == ["n4"]
    assert run.results["tested"]["nodes"] == 4 and "n4" in run.list_final_nodes()
    assert "Redis is starting" in (run.folder / "logs/n4/service.log").read_text()
    assert [event["what"] for event in run.list_events("left-behind")] == ["added"]


def test_a_command_scales_in(tmp_path, project):
    run = run_steps(tmp_path, project, 5, [beside("docker stop $SPLITBRAIN_NAME && docker rm -v $SPLITBRAIN_NAME", "n3")], *REPLICATED)
    run.assert_valid()
    assert run.changes == [("n3", "removed")] and run.list_final_nodes() == ["n1", "n2"]


@pytest.mark.parametrize("compose", COMPOSE_VERSIONS, indirect=True)
def test_a_command_recreates_nodes_of_a_copy_and_scales_it(tmp_path, compose):
    up = f"{compose} up -d --no-deps"
    commands = [f"{up} --force-recreate main", f"{up} --no-recreate --scale replica=3 replica", f"{up} --no-recreate replica"]
    run = run_steps(tmp_path, write_redis(tmp_path), 16, list(map(beside, commands)), *REPLICATED)
    run.assert_valid()
    assert run.changes[:2] == [("n1", "recreated"), ("n4", "added")] and run.changes[2][1] == "removed"
    assert not run.list_events("tidied", "left-behind")


def test_nodes_of_a_copy_are_added_emptied_and_removed_and_that_replays(tmp_path):
    file = write_redis(tmp_path, networks={"default": {}, "back": {"aliases": ["spare"]}})
    steps = [
        {"fault": "command", "target": "n2", "run": "touch /data/old /old"},
        {"fault": "membership", "how": "add", "target": "n2"},
        {"fault": "membership", "target": "n2", "for": 0.5, "after": 2},
        {"fault": "command", "target": "n2", "after": 2, "run": "! test -e /data/old -o -e /old && getent ahosts spare"},
        {"fault": "membership", "how": "remove", "target": "n3"},
        {"fault": "partition", "target": "s1", "for": 1},
    ]
    first = run_steps(tmp_path, file, 18, steps, *REPLICATED)
    first.assert_valid()
    for run in (first, Run(tmp_path, first.folder, "--allow-commands", "--no-html")):
        run.assert_valid()
        assert run.changes == [("n4", "added"), ("n2", "emptied"), ("n3", "removed")]
        assert ["n4", "n1"] in run.list_injections("partition")[0]["pairs"]
        assert run.list_final_nodes() == ["n1", "n2", "n4"]


@pytest.mark.parametrize(("promised", "code"), [(False, 2), (True, 1)])
def test_the_loss_after_emptying_a_primary_counts_only_if_promised(tmp_path, promised, code):
    step = {"fault": "membership", "target": "primary", "for": 0.2, "promised": promised}
    run = run_steps(tmp_path, write_redis(tmp_path), 5, [step], *REPLICATED)
    assert run.changes == [("n1", "emptied")] and run.done.returncode == code
    assert ("promised = true" in run.done.stdout) != promised


def test_etcd_is_upgraded_node_by_node(tmp_path):
    step = {"fault": "upgrade", "target": "all", "image": prepare_image("etcd", version="3.5.1")}
    run = run_steps(tmp_path, write_etcd(tmp_path), 20, [step])
    run.assert_valid()
    reports = run.list_injections("upgrade")[0]["evidence"]["nodes"].values()
    assert [(report["before"], report["says"]) for report in reports] == [("3.4.23", "3.5.1")] * 3


def test_a_member_of_etcd_is_replaced_by_an_empty_one_and_another_leaves(tmp_path):
    steps = [{"fault": "membership", "target": "n1", "for": 1}, {"fault": "membership", "how": "remove", "target": "n3"}]
    run = run_steps(tmp_path, write_etcd(tmp_path), 20, steps)
    assert run.done.returncode == 0
    assert run.changes == [("n1", "emptied"), ("n3", "removed")] and run.list_final_nodes() == ["n1", "n2"]
    assert {event["basis"] for event in run.list_events("node-changed")} == {"api"}


def test_a_system_file_gets_an_empty_node_and_an_image_that_does_not_fit(tmp_path):
    (tmp_path / "system.toml").write_text(SYSTEM_FILE)
    command = ["sh", "-c", "exec redis-server /etc/own/replica.conf"]
    file = write_redis(tmp_path, command=command, configs=[{"source": "own", "target": "/etc/own/replica.conf"}])
    configs = {"own": {"content": "replicaof main 6379\ndir /data\nprotected-mode no\n"}}
    file.write_text(json.dumps(json.loads(file.read_text()) | {"configs": configs}))
    steps = [
        {"fault": "membership", "target": "n2", "for": 0.5, "promised": True},
        {"fault": "upgrade", "target": "n3", "image": prepare_image("etcd"), "limit": 2},
    ]
    options = ["--rate", 3, "-o", "T=1", "-o", "ready_timeout=8", "--final-wait", 1]
    run = run_steps(tmp_path, file, 12, steps, "system.toml", *options)
    assert run.changes == [("n2", "emptied"), ("n3", "upgraded"), ("n3", "failed")]
    assert run.done.returncode == 2 and run.list_final_nodes() == ["n1", "n2"]


def test_a_missing_image_is_reported_before_the_load(tmp_path):
    file = write_compose(tmp_path, {"main": {"image": prepare_image(), "command": REDIS}})
    (tmp_path / "up.toml").write_text(tomli_w.dumps({"line": [{"at": 1, "fault": "upgrade", "image": "splitbrain/none:1"}]}))
    done = run_splitbrain(tmp_path, "run", "--compose", file, "--schedule", "up.toml")
    assert done.returncode > 1 and "splitbrain/none:1" in done.stderr
    assert not list(tmp_path.glob("store/*/history.jsonl"))
