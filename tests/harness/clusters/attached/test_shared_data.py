"""Servers that keep their data in one place on the host are named, and no override touches them."""

from unittest.mock import MagicMock

import pytest

from splitbrain.harness.check.remedies.fixes import list_standing_risks
from splitbrain.harness.check.remedies.shared_data import explain_unsafe_change
from splitbrain.harness.clusters.attached.shared_data import Server, find_shared_data
from splitbrain.harness.clusters.docker.facts.storage import NOTHING_PROBED, add_storage, find_uninspected_sharers
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.subject import Subject
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.targets.redis.data_paths import APPEND_ONLY, list_server_paths
from splitbrain.targets.redis.reach import ServerFacts


def make_container(name, root="/volumes/data", point="/data", opened=(), is_writable=True, **facts):
    """The Engine's records differ for each container, so only the mount table shows that two have the same folder."""
    inspection = {"Mounts": [{"Type": "bind", "Source": f"/link/{name}", "Destination": point, "RW": is_writable}]}
    mountinfo = f"1 0 0:9 / / rw - overlay overlay rw\n2 1 8:1 {root} {point} rw - ext4 /dev/sda1 rw"
    probed = {**NOTHING_PROBED, "mountinfo": mountinfo, "opened": opened}
    return add_storage(None, Container(name=f"shop-{name}-1", **{"service": name} | facts), inspection, probed)


def make_redis(container, has_log=False, **config):
    config = {"dir": "/data", "dbfilename": "dump.rdb", "appenddirname": "appendonlydir", "appendfilename": "appendonly.aof"} | config
    paths = list_server_paths(ServerFacts("", {"aof_enabled": str(int(has_log))}, config, [], []))
    return Server(container, "redis", [config["dir"]], paths)


def record(*servers):
    return Subject(shared_data=find_shared_data(servers))


def explain(subject, service="first", settings=()):
    return explain_unsafe_change([subject], [service], settings)


@pytest.mark.parametrize(
    "second",
    [
        make_redis(make_container("second")),
        make_redis(make_container("second", point="/var/lib/redis"), dir="/var/lib/redis"),
        make_redis(make_container("second", root="/volumes", point="/all"), dir="/all/data"),
    ],
)
def test_servers_with_one_folder_are_named_and_no_override_recreates_them(second):
    subject = record(make_redis(make_container("first")), second)
    (risk,) = list_standing_risks(Events([subject]))
    assert all(word in risk.says for word in ("first", "second", "/data", "dump.rdb"))
    assert explain(subject)
    assert explain(subject, "second")
    assert not explain(subject, "web")


@pytest.mark.parametrize(
    "second",
    [
        make_redis(make_container("second", root="/volumes/other")),
        make_redis(make_container("second", root="/volumes/data/second")),
        make_redis(make_container("second"), dir="/data/second"),
        make_redis(make_container("second"), dbfilename="second.rdb", appendfilename="second.aof"),
        make_redis(make_container("second", is_writable=False)),
        Server(make_container("second"), "postgres", ["/data"], {}),
    ],
)
def test_other_subfolders_and_file_names_are_no_sharing(second):
    assert find_shared_data([make_redis(make_container("first")), second]) == []


@pytest.mark.parametrize("has_log", [False, True])
def test_no_override_makes_servers_share_an_append_only_file(has_log):
    subject = record(make_redis(make_container("first")), make_redis(make_container("second"), has_log, dbfilename="second.rdb"))
    assert list_standing_risks(Events([subject])) == []
    assert "appendonly.aof" in explain(subject, settings=[APPEND_ONLY])
    assert not explain(subject, settings=["first=unless-stopped"])


def test_the_containers_of_a_scaled_service_share_its_volume():
    servers = [Server(make_container(name, service="db"), "postgres", ["/data"], {}) for name in ("a", "b")]
    assert explain(record(*servers), "db")


@pytest.mark.parametrize(("file", "is_shared"), [("/data/a.db", True), ("/data/b.db", False)])
def test_the_open_files_decide_for_servers_that_name_no_folder(file, is_shared):
    first, second = make_container("first", opened=["/data/a.db"]), make_container("second", opened=[file])
    assert bool(find_shared_data([Server(first, "own", [], {}), Server(second, "own", [], {})])) is is_shared


def test_a_file_that_is_mounted_on_its_own_is_no_shared_folder():
    containers = [make_container(name, "/shop/sentinel.conf", "/etc/sentinel.conf") for name in ("a", "b")]
    assert find_shared_data([Server(each, "redis", [], {"/etc/sentinel.conf": ""}, serves=False) for each in containers]) == []


def test_servers_that_tell_nothing_get_no_override_and_no_warning():
    subject = record(*(Server(make_container(name), "redis", [], {}) for name in ("first", "second")))
    assert explain(subject)
    assert list_standing_risks(Events([subject])) == []


def test_a_server_outside_the_selection_prevents_an_override():
    mounts = [{"Type": "volume", "Name": "shop_data", "Destination": "/data", "RW": True}]
    engine = MagicMock()
    engine.api.containers.return_value = [
        {"Id": name, "ImageID": image, "Names": [f"/{name}"], "Mounts": mounts}
        for name, image in [("first", "redis"), ("queue", "redis"), ("backup", "restic")]
    ]
    sharers = find_uninspected_sharers(engine, {"n1": {"Id": "first", "Image": "redis", "Mounts": mounts}})["n1"]
    assert sharers == {"/data": {"queue": "/data"}}
    assert explain(record(make_redis(make_container("first", uninspected_sharers=sharers))))


@pytest.mark.parametrize(("subpath", "is_shared"), [("first", True), ("second", False)])
def test_the_subpath_counts_if_the_mount_table_is_hidden(subpath, is_shared):
    def mount(name, subpath):
        inspection = {
            "Mounts": [{"Type": "bind", "Source": "/volumes/data", "Destination": "/data", "RW": True}],
            "HostConfig": {"Mounts": [{"Target": "/data", "VolumeOptions": {"Subpath": subpath}}]},
        }
        return make_redis(add_storage(None, Container(name=name), inspection, NOTHING_PROBED))

    assert bool(find_shared_data([mount("first", "first"), mount("second", subpath)])) is is_shared
