"""A system's place on its hosts decides which hosts the rows take, and what Swarm's rows do."""

from types import SimpleNamespace

import pytest

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.failures import find_failure
from splitbrain.harness.core.failures.layout import Layout
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.records.coordination import Coordination
from splitbrain.harness.core.records.hosts import Hosting, Placement, Update
from splitbrain.harness.run.preparation.absent_members import list_absent_members
from splitbrain.harness.run.preparation.hosts import survey_hosts
from splitbrain.harness.run.preparation.survey import NodeRow, SystemReport
from splitbrain.harness.store.plan import Plan


def design(failure, hosts, is_stack=False, count=0, storage="local", service="", primaries=("db1",), health=(), **placed):
    """Return a row for these containers and their hosts. Those named etcd are its coordinators."""
    servers, coordinators = ([name for name in hosts if name.startswith(kind)] for kind in ("db", "etcd"))
    rows = [NodeRow(name, name, "primary" if name in primaries else "replica", data_folders=("/data/db",)) for name in servers]
    rows += [NodeRow(name, name, "etcd", serves=False) for name in coordinators]
    system = SystemReport("postgres", "PostgreSQL", rows, coordination=Coordination(tuple(coordinators)))
    places = {"/data": "", "/scratch": "", "/backup": ""}
    containers = [Container(name=name, service=name, host_places=places, health_command=health) for name in hosts]
    mounts = {"/data": storage, "/backup": "shared"}
    placements = {name: Placement(service or name, host, mounts=mounts, **placed) for name, host in hosts.items()}
    layout = survey_hosts(Hosting(is_stack, count, placements), system, containers, is_narrowed=False)
    return find_failure(failure).design(Layout(len(servers), 1, True, 10.0, coordination=system.coordination, hosts=layout), 100)


def list_targets(row):
    assert not row.inapplicable
    return [line["target"] for line in row.lines]


THREE = {"db1": "a", "db2": "b", "db3": "c", "etcd1": "a", "etcd2": "b", "etcd3": "c", "proxy": "a"}


def test_a_host_fails_with_all_that_runs_on_it():
    (line,) = design("host-crash", THREE).lines
    assert (line["fault"], line["target"], line["only"]) == ("power", ["db1"], "db1,etcd1,proxy")
    assert list_targets(design("host-isolation", THREE)) == [["db1", "etcd1", "proxy"]]


@pytest.mark.parametrize(
    ("etcd", "targets"),
    [
        ("aba", [["db1", "etcd1", "etcd3"]]),
        ("abb", [["db1", "etcd1"], ["db2", "etcd2", "etcd3"]]),
        ("c", [["db1"], ["etcd1"]]),
        ("bbaa", [["db1", "etcd3", "etcd4"]]),
    ],
)
def test_the_host_without_which_no_majority_is_left_fails_too(etcd, targets):
    hosts = {"db1": "a", "db2": "b", **{f"etcd{number}": host for number, host in enumerate(etcd, 1)}}
    assert list_targets(design("host-isolation", hosts)) == targets


def test_one_host_has_no_such_rows():
    for failure in ("host-crash", "host-isolation"):
        assert design(failure, dict.fromkeys(THREE, "a")).inapplicable
        assert design(failure, dict.fromkeys(THREE, "a"), is_stack=True, count=1).inapplicable
    assert not design("host-crash", dict.fromkeys(THREE, "a"), is_stack=True).inapplicable


def test_the_host_with_most_primaries_fails_too():
    hosts = {"db1": "a", "db2": "b", "db3": "b", "db4": "b", "db5": "a", "db6": "a"}
    row = design("host-isolation", hosts, primaries=("db1", "db2", "db3"))
    assert list_targets(row) == [["db1", "db5", "db6"], ["db2", "db3", "db4"]]


def test_members_with_three_node_labels_share_one_of_two_hosts():
    hosts = {"db1": "m1", "db2": "m2", "db3": "m3"}
    assert list_targets(design("host-isolation", hosts, is_stack=True, count=2, is_by_label=True)) == [["db1", "db3"]]


def test_labels_elsewhere_give_a_system_no_rows_of_hosts():
    assert design("host-crash", {"db1": "", "db2": "", "other": "a"}).inapplicable
    assert design("host-crash", {**dict.fromkeys(THREE, "a"), "proxy": ""}).inapplicable


def test_a_member_without_a_label_is_refused():
    with pytest.raises(UsageError, match="etcd3"):
        design("host-crash", {**THREE, "etcd3": ""})
    assert list_targets(design("host-isolation", {**THREE, "proxy": ""})) == [["db1", "etcd1"]]


def test_coordinators_without_constraints_share_a_host_only_if_there_are_too_few():
    free = dict.fromkeys(THREE, "")
    assert design("host-crash", free, is_stack=True).inapplicable
    assert design("host-crash", free, is_stack=True, count=3).inapplicable
    assert list_targets(design("host-crash", free, is_stack=True, count=2)) == [["etcd1", "etcd3"]]


def test_a_node_label_that_all_servers_ask_for_ties_none():
    assert design("reschedule", {"db1": "ssd"}, is_stack=True, is_by_label=True).inapplicable
    assert not design("reschedule", {"db1": "ssd", "db2": "ssd"}, is_stack=True, is_by_label=True).inapplicable


def test_a_moved_task_loses_only_what_is_known_to_be_local():
    (line,) = design("reschedule", {"db1": "", "db2": ""}, is_stack=True).lines
    assert (line["target"], line["data"]) == ("db1", "/data,/scratch")
    for storage in ("shared", "unknown"):
        assert design("reschedule", {"db1": ""}, is_stack=True, storage=storage).inapplicable
    assert design("reschedule", {"db1": "a"}, is_stack=True).inapplicable
    assert design("reschedule", {"db1": "a"}).inapplicable


@pytest.mark.parametrize(
    ("placed", "is_played"),
    [({}, True), ({"has_service_address": True}, False), ({"has_service_address": True, "has_task_address": True}, True)],
)
def test_a_service_address_outlasts_its_task(placed, is_played):
    assert (not design("new-address", {"db1": ""}, is_stack=True, **placed).inapplicable) == is_played
    assert not design("new-address", {"db1": "", "db2": ""}, is_stack=True, **placed).inapplicable


def test_an_update_follows_its_settings():
    tasks = dict.fromkeys(["db1", "db2", "db3"], "")
    row = design("update", tasks, is_stack=True, service="db", update=Update("start-first", 2, 7.0))
    assert list_targets(row) == [["db1", "db2"], ["db3"]]
    assert [(line["how"], line.get("after"), line.get("data")) for line in row.lines] == [
        ("start-first", None, None),
        ("start-first", 7.0, None),
    ]
    assert list_targets(design("update", tasks, is_stack=True)) == [["db1"]]
    assert design("update", tasks, is_stack=True, storage="new").lines[0]["data"] == "/data,/scratch"


def test_the_delay_of_an_update_follows_the_health_check_and_not_the_recovery():
    tasks = dict.fromkeys(["db1", "db2", "db3"], "")
    row = design("update", tasks, is_stack=True, service="db", health=("redis-cli", "ping"), update=Update(delay_s=2.0))
    assert [(line.get("after"), line.get("await_health")) for line in row.lines] == [(None, True), (2.0, True), (2.0, None)]


@pytest.mark.parametrize(
    ("network", "member", "is_gap"), [("host", "10.0.0.2", True), ("host", "127.0.0.1", False), ("shop", "10.0.0.2", False)]
)
def test_selecting_services_does_not_leave_out_the_members_on_other_hosts(network, member, is_gap):
    system = SystemReport("redis", "Redis", [NodeRow("n1", "db", "primary")], absent_members=[member])
    project = SimpleNamespace(containers={"n1": Container(name="db", service="db", networks={network: ""})}, down={})
    gaps = list_absent_members(Plan("", compose="shop", service=["db"]), project, [system])
    assert [(each.name, each.gap) for each in gaps] == ([(member, "member")] if is_gap else [])
