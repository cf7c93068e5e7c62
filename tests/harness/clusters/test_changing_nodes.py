"""The decisions about changed nodes that need no containers: who is blamed, what a new container gets, and what needs consent."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock

import pytest

from splitbrain.harness.cli.replay import Replay
from splitbrain.harness.clusters.docker.attached.roster import Storage, classify_change
from splitbrain.harness.clusters.docker.copies.faults.recreation import CopyContainers
from splitbrain.harness.clusters.docker.copies.start.successors import Successor
from splitbrain.harness.clusters.docker.engine.engine import RUN
from splitbrain.harness.clusters.docker.nodes.exit_reports import ExitReports
from splitbrain.harness.core.errors import Unsupported, UsageError
from splitbrain.harness.core.events.exits import UnexpectedExit
from splitbrain.harness.core.protocols.containers import Container, Launch
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.nemeses.membership import Membership
from splitbrain.nemeses.shared.container_change import ContainerChange
from splitbrain.targets.etcd.container_members import ContainerMembers, change_setting
from testkit.harness.decisions import decide_on

SECOND = 10**9


def changed(node, change, basis="none"):
    return {"event": "node-changed", "time": 10 * SECOND, "took_s": 2, "node": node, "change": change, "basis": basis, "says": ""}


def judge_crash(events, at_s=20, nodes=("n1", "n2", "n3")):
    verdict = Verdict(False, anomalies=[Anomaly("unexpected-exit", "", witness={"time": at_s * SECOND})])
    return decide_on({"exit": verdict}, [{"event": "nodes", "nodes": nodes, "serving": nodes}, *events]).valid


@pytest.mark.parametrize("change", ["added", "removed", "emptied", "failed"])
def test_a_violation_after_a_change_counts_only_if_the_system_allows_the_change(change):
    assert [judge_crash([changed("n1", change, basis)]) for basis in ("none", "promised", "api")] == ["unknown", False, False]


def test_a_violation_counts_before_a_change_began_and_after_a_harmless_one():
    assert [judge_crash([changed("n1", "emptied")], at_s) for at_s in (7, 9)] == [False, "unknown"]
    assert judge_crash([changed("n1", "upgraded"), changed("n2", "recreated"), changed("web", "added")]) is False


def test_no_promise_covers_emptying_the_only_node_a_majority_or_a_shard():
    first, second = changed("n1", "emptied", "promised"), changed("n2", "removed", "promised")
    assert judge_crash([first], nodes=["n1"]) == "unknown"
    assert judge_crash([first, second]) == "unknown"
    assert judge_crash([{"event": "shards", "shards": [{"nodes": ["n1"]}]}, first]) == "unknown"
    assert judge_crash([first, {"event": "caught-up", "node": "n1"}, second]) is False


@pytest.mark.parametrize(
    ("count", "least", "down", "is_refused"), [(1, 1, "", True), (2, 2, "", True), (2, 1, "", False), (3, 2, "n2", True)]
)
async def test_a_node_is_emptied_only_while_enough_others_serve(count, least, down, is_refused):
    cluster = SimpleNamespace(nodes=[Node(f"n{i + 1}", i) for i in range(count)], apart={}, editor=object())
    running = SimpleNamespace(
        cluster=cluster, target=Target({}), serves=AsyncMock(side_effect=lambda node, _: "down" if node == down else "")
    )
    change = ContainerChange(None, "1", running, "n1", {**Membership.params, "least": least})
    assert bool(await change.find_obstacle()) == is_refused


@pytest.mark.parametrize(
    ("before", "now", "is_member", "change"),
    [
        ({("data", 0)}, {("data", 0)}, True, "recreated"),
        ({("data", 0)}, {("data", 1)}, True, "emptied"),
        ({("data", 0)}, {("other", 0)}, False, "emptied"),
        (set(), set(), True, "emptied"),
        (set(), set(), False, "recreated"),
    ],
)
def test_a_new_container_has_the_data_only_with_the_same_volumes(before, now, is_member, change):
    assert classify_change(Storage("old", before), Storage("new", now), is_member) == change


def test_a_command_explains_only_the_exits_of_the_nodes_that_it_changed():
    seen = []
    reports = ExitReports(lambda event: seen.append(event.node))
    reports.defer()
    for node in ("n1", "n2"):
        reports.report(UnexpectedExit(node))
    reports.release(["n1"])
    reports.report(UnexpectedExit("n1"))
    assert seen == ["n2", "n1"]


def test_a_command_explains_no_crash_of_a_node_that_it_changed():
    seen = []
    reports = ExitReports(lambda event: seen.append(event.code))
    reports.defer()
    for code in (0, 134, 137, 139, 143):
        reports.report(UnexpectedExit("n1", code))
    reports.release(["n1"])
    assert seen == [134, 139]


def test_another_image_brings_its_own_defaults():
    defaults = {"Env": ["VERSION=1", "MODE=a"], "Cmd": ["old"], "Entrypoint": ["init"], "User": "db"}
    successor = Successor({**defaults, "Env": [*defaults["Env"], "PEER=b"]}, {})
    successor.change_image("db:2", defaults, {"environment": {"MODE": "a", "PEER": "b"}, "user": "db"})
    assert successor.config == {"Image": "db:2", "Env": ["MODE=a", "PEER=b"], "User": "db"}


@pytest.mark.parametrize(("service", "host_name"), [({}, None), ({"hostname": "0123456789ab"}, "0123456789ab")])
def test_an_upgrade_keeps_the_host_name_only_if_the_file_sets_it(service, host_name):
    successor = Successor({"Hostname": "0123456789ab"}, {"default": {"Aliases": ["mq", "0123456789ab"]}})
    successor.change_image("mq:2", {}, service)
    assert successor.config.get("Hostname") == host_name
    assert successor.endpoints["default"]["Aliases"] == list(filter(None, ["mq", host_name]))


def find_data(volumes, named=()):
    """Return what is emptied of a container with these path -> volume. The volumes `foreign` and `shared` are not its own."""
    engine = MagicMock()
    mounts = [{"Type": "volume", "RW": True, "Destination": path, "Name": name} for path, name in volumes.items()]
    engine.api.inspect_container.return_value = {"Mounts": mounts, "Config": {"Labels": {"com.docker.compose.service": "db"}}}
    engine.api.inspect_volume = lambda name: {"Labels": {} if name == "foreign" else {RUN: "abc"}}
    engine.api.containers.return_value = [{"Names": ["/peer"], "State": "exited", "Mounts": [{"Name": "shared", "RW": True}]}]
    return CopyContainers(engine, Copy("abc", "sb-abc", ""), 0).find_data("db", named, ["db", "peer"])


def test_only_data_is_emptied():
    assert find_data({"/data": "a", "/certs": "b", "/scripts": "sb-abc_sb-bind0-scripts", "/archive": "shared"}) == ["/data"]
    assert find_data({"/srv": "a"}, ["/srv/"]) == ["/srv"]


@pytest.mark.parametrize(("volumes", "named"), [({"/data": "shared"}, []), ({"/data": "foreign"}, ["/data"]), ({"/srv": "a"}, [])])
def test_unclear_or_foreign_data_is_refused(volumes, named):
    with pytest.raises(Unsupported):
        find_data(volumes, named)


@pytest.mark.parametrize(
    "command",
    [
        ("etcd", "--initial-cluster", "{}"),
        ("etcd", "-initial-cluster={}"),
        ("sh", "-c", "etcd --initial-cluster-token t --initial-cluster {};"),
    ],
)
def test_a_joining_etcd_gets_each_setting_once(command):
    old, new = (Launch(tuple(word.format(value) for word in command), {}) for value in ("a=http://a:1", "b=http://b:1"))
    assert change_setting(old, "initial-cluster", "b=http://b:1") == new
    assert change_setting(old, "initial-cluster-state", "existing") == old._replace(env={"ETCD_INITIAL_CLUSTER_STATE": "existing"})


def test_an_etcd_whose_script_has_the_members_is_not_replaced():
    with pytest.raises(Unsupported):
        ContainerMembers().check_launch(Container(name="e1", command=("start.sh",), processes=(("etcd", "--initial-cluster=a=b"),)))


@pytest.mark.parametrize("schedule", ["upgrade.toml", "episodes.toml"])
def test_the_image_of_a_foreign_run_needs_consent(tmp_path, capsys, schedule):
    (tmp_path / "plan.toml").write_text('target = "redis"\n')
    (tmp_path / "upgrade.toml").write_text('[[line]]\nat = 1\nfault = "upgrade"\nimage = "stranger/redis"\n')
    (tmp_path / "episodes.toml").write_text('[[episode]]\nschedule = "upgrade.toml"\n')
    replay = Replay(tmp_path / "plan.toml", of_run=True)
    replay.plan.schedule = str(tmp_path / schedule)
    with pytest.raises(UsageError):
        replay.confirm(allow_code=False)
    assert "stranger/redis" in capsys.readouterr().err
    replay.confirm(allow_code=True)
