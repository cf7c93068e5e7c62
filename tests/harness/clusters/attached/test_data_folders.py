"""Where a container's data is, and which faults could therefore destroy it."""

import json
import os
import subprocess
import sys
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from splitbrain import Consequence, Container
from splitbrain.harness.clusters.attached.data_folders import add_data_risk, derive_data_folders, find_host_named_folder
from splitbrain.harness.clusters.docker.facts import storage
from splitbrain.harness.clusters.docker.facts.health_watchers import find_health_watchers
from splitbrain.harness.clusters.docker.facts.storage import NOTHING_PROBED, add_storage
from splitbrain.harness.clusters.kubernetes import facts as pod_facts
from splitbrain.harness.core.decisions.hazards import Hazards
from splitbrain.harness.core.nemesis.fault_gate import judge_faults, load_faults
from splitbrain.harness.core.util.file_probe import probe_container

MOUNTINFO = r"""1 0 0:1 / / rw - overlay overlay rw
2 1 0:2 / /dev/shm rw - tmpfs shm rw
3 1 0:3 / /in\040memory rw - tmpfs tmpfs rw
4 1 8:1 /volumes/a/_data /kept rw - ext4 /dev/sda1 rw
5 1 0:4 /shop /from-host rw - tmpfs tmpfs rw
6 1 8:1 /volumes/b/_data /split rw - ext4 /dev/sda1 rw
7 6 0:5 / /split/pg_wal rw - ramfs ramfs rw
8 4 0:6 / /kept/pg_stat_tmp rw - tmpfs tmpfs rw
"""
SOCKET = [{"Source": "/var/run/docker.sock"}]
on_linux = pytest.mark.skipif(sys.platform != "linux", reason="it reads /proc")


@pytest.mark.parametrize(
    ("opened", "changed", "folders"),
    [
        (["/home/pg/a.etcd/member/wal/0.wal", "/home/pg/a.etcd/member/snap/db"], [], ["/home/pg/a.etcd"]),
        (["/tmp/kafka-logs/a-0/000.log", "/tmp/kafka-logs/b-0/000.log", "/opt/kafka/logs/server.log"], [], ["/tmp/kafka-logs"]),
        (["/srv/named/tables/1"], [], ["/srv/named"]),
        (["/var/cache/redis/appendonlydir/1.aof"], [], ["/var/cache/redis"]),
        (["/tmp/nats/jetstream/$G/streams/orders/msgs/1.blk"], [], ["/tmp/nats"]),
        ([], ["/data/.minio.sys/format.json"], ["/data"]),
        ([], ["/opt/shop/orders.db"], ["/opt/shop"]),
        (["/var/log/nginx/access", "/run/a.pid", "/tmp/x (deleted)"], ["/data/sentinel.conf", "/app/package.json", "/tmp/ready"], []),
    ],
)
def test_data_folders_follow_from_the_written_files(opened, changed, folders):
    volumes = ("/data", "/app")
    container = Container(name="db", processes=(("db", "--at=/srv/named"),), volumes=volumes, mounts=dict.fromkeys(("/", *volumes), ""))
    assert list(derive_data_folders(container, opened, changed)) == folders


@pytest.mark.parametrize(
    ("answered", "opened", "is_at_risk"),
    [
        ("/in memory/db", [], True),
        ("/dev/shm", [], True),
        ("/split", [], True),
        ("/kept", ["/dev/shm/linked/0001"], True),
        ("/kept", ["/dev/shm/PostgreSQL.12"], False),
        ("/from-host", [], False),
        ("/", [], False),
    ],
)
def test_the_mount_table_decides_whether_a_restart_keeps_the_data(answered, opened, is_at_risk):
    inspection = {"Mounts": [{"Type": "bind", "Destination": "/from-host"}]}
    container = add_storage(None, Container(name="db"), inspection, {**NOTHING_PROBED, "mountinfo": MOUNTINFO, "opened": opened})
    assert bool(add_data_risk(container, [answered]).no_restart) is is_at_risk


@pytest.mark.parametrize(
    ("host_name", "opened", "is_named"),
    [
        ("0a1b2c3d4e5f", "/var/lib/rabbitmq/mnesia/rabbit@0a1b2c3d4e5f/msg_stores/0.rdq", True),
        ("0a1b2c3d4e5f", "/var/lib/mysql/0a1b2c3d4e5f-relay-bin.000002", True),
        ("0a1b2c3d4e5f", "/var/lib/mysql/0a1b2c3d4e5f.err", False),
        ("0a1b2c3d4e5f", "/var/lib/mysql/binlog.000002", False),
        ("5f4e3d2c1b0a", "/var/lib/rabbitmq/mnesia/rabbit@5f4e3d2c1b0a/msg_stores/0.rdq", False),  # the owner has set it
        ("jobs", "/var/lib/rabbitmq/mnesia/rabbit@jobs/msg_stores/0.rdq", False),
    ],
)
def test_data_that_is_named_after_a_generated_host_name_is_noticed(host_name, opened, is_named):
    probed = {**NOTHING_PROBED, "mountinfo": MOUNTINFO, "opened": [opened]}
    inspection = {"Id": "0a1b2c3d4e5f6789", "Config": {"Hostname": host_name}}
    assert add_storage(None, Container(name="db"), inspection, probed).names_data_by_host is is_named


@pytest.mark.parametrize(
    ("files", "folder"),
    [
        (["/mnesia/rabbit@0a1b/queues/0.rdq", "/mnesia/rabbit@0a1b/quorum/rabbit@0a1b/1.wal"], "/mnesia/rabbit@HOSTNAME"),
        (["/mysql/0a1b-relay-bin.000002"], ""),
        (["/data/0a1b/spool", "/data/main.db"], ""),
    ],
)
def test_a_folder_is_left_behind_only_if_it_has_the_name_and_all_data(files, folder):
    assert find_host_named_folder(Container(name="db", generated_host_name="0a1b", open_data_files=tuple(files))) == folder


def test_a_volume_in_memory_is_at_risk_if_nothing_could_be_observed():
    engine = MagicMock()
    engine.api.inspect_volume.return_value = {"Options": {"type": "tmpfs"}}
    inspection = {"Mounts": [{"Type": "volume", "Name": "fast", "Destination": "/fast"}]}
    assert add_data_risk(add_storage(engine, Container(name="db", volumes=("/fast",)), inspection, NOTHING_PROBED)).no_restart


@on_linux
def test_only_files_that_are_open_for_writing_are_seen(tmp_path, monkeypatch):
    monkeypatch.setattr("splitbrain.harness.core.util.file_probe.MAX_ENTRIES", 0)
    (tmp_path / "read").touch()
    with open(tmp_path / "read"), open(tmp_path / "a table", "w") as written:
        probed = probe_container([os.getpid()], 0)["opened"]
        listing = subprocess.run(["ls", "-ln", f"/proc/{os.getpid()}/fd/"], capture_output=True, text=True).stdout
    for opened in (probed, pod_facts.WRITABLE_DESCRIPTOR.findall(listing)):
        assert [path for path in opened if path.startswith(str(tmp_path))] == [written.name]


@pytest.mark.parametrize(("file", "withheld"), [("/data/1.aof", set()), ("/srv/1.aof", {"kill", "pause"})])
def test_a_pod_whose_volume_misses_the_data_is_not_restarted_even_by_its_probe(file, withheld):
    def attempt(*words):
        mark = words[-2]
        return SimpleNamespace(code=0, stdout=f"A=1\0{mark}\n{mark}\ndb\0{mark} files\nl-wx------ 1 0 0 64 Jan  2 08:00 7 -> {file}\n")

    spec = {"name": "db", "volumeMounts": [{"name": "data", "mountPath": "/data/"}], "livenessProbe": {"tcpSocket": {"port": 1}}}
    container, *_ = pod_facts._inspect_container(MagicMock(attempt=attempt), MagicMock(), spec, None)
    assert list_withheld(Hazards(), add_data_risk(container)) == withheld


def list_withheld(hazards, container):
    return judge_faults(load_faults(), hazards.add_containers([container])).withheld.keys() & {"kill", "pause", "clients"}


@pytest.mark.parametrize(
    ("other", "variables", "config", "is_watched"),
    [
        ({"Image": "willfarrell/autoheal"}, ["AUTOHEAL_CONTAINER_LABEL=all"], {}, True),
        ({"Image": "willfarrell/autoheal"}, ["AUTOHEAL_CONTAINER_LABEL=autoheal"], {"Labels": {"autoheal": "true"}}, True),
        ({"Image": "willfarrell/autoheal"}, ["AUTOHEAL_CONTAINER_LABEL=autoheal"], {}, False),
        ({"Image": "mine", "Mounts": SOCKET}, [], {}, True),
        ({"Image": "traefik:3", "Mounts": SOCKET}, [], {}, False),
        ({"Image": "mine"}, [], {"Healthcheck": {"Test": ["CMD-SHELL", "redis-cli ping || kill 1"]}}, True),
        ({"Image": "mine"}, [], {"Healthcheck": {"Test": ["CMD-SHELL", "kill -0 1"]}}, False),
    ],
)
def test_a_pause_is_withheld_if_a_watcher_could_turn_it_into_a_harmful_restart(other, variables, config, is_watched):
    engine = MagicMock()
    engine.api.containers.return_value = [{"Id": "1", **other}]
    engine.api.inspect_container.return_value = {"Name": "/other", "Config": {"Env": variables}}
    watchers = find_health_watchers(engine, {"n1": {"State": {"Health": {"Status": "healthy"}}, "Config": config}})
    container = Container(name="db", health_watcher=watchers["n1"])
    assert list_withheld(Hazards({Consequence.ENDS_PROCESS: "in memory"}), container) == ({"kill", "pause"} if is_watched else {"kill"})
    assert not list_withheld(Hazards(), container)


@pytest.mark.parametrize(
    ("tmpfs", "argument", "is_at_risk"),
    [("/tmp", "--config-file=/etcd.yml", True), ("/run", "--data-dir=/dev/shm/etcd", True), ("/run", "--pid-file=/run/a.pid", False)],
)
def test_data_that_cannot_be_seen_may_be_in_memory(tmpfs, argument, is_at_risk):
    etcd, inspection = Container(name="db", processes=(("etcd", argument),)), {"HostConfig": {"Tmpfs": {tmpfs: ""}}}
    hidden = add_storage(None, etcd, inspection, NOTHING_PROBED)
    assert bool(add_data_risk(hidden).no_restart) is is_at_risk
    assert not add_data_risk(hidden, ["/srv"]).no_restart
    assert not add_data_risk(add_storage(None, etcd, inspection, {**NOTHING_PROBED, "is_complete": True})).no_restart


def test_the_helper_looks_if_only_some_containers_run_as_this_user(monkeypatch):
    seen = {"n1": {"is_complete": True}, "n2": {"is_complete": True}}
    monkeypatch.setattr(storage.file_probe, "probe_container", lambda pids, started: {"is_complete": pids == [1]})
    monkeypatch.setattr(storage, "run_once", lambda *_: SimpleNamespace(code=0, out=json.dumps(seen)))
    assert storage.probe_files(MagicMock(), {node: {"State": {}} for node in seen}, {"n1": [1], "n2": [2]}, is_local=True) == seen
