"""A disk fault on a copy counts only if the node keeps no data outside its disks."""

import os
import time
from unittest.mock import MagicMock

import pytest

from splitbrain.nemeses.agent.disks import disks, uncovered
from splitbrain.nemeses.agent.disks.mounts import Mount
from splitbrain.nemeses.agent.disks.several import merge_by_node

MOUNTS = [Mount("0:9", "/", "/", False, "overlay"), Mount("7:1", "/", "/disk", False, "ext4"), Mount("0:8", "/", "/memory", False, "tmpfs")]
TEXT, BINARY = b"started\n", b"\1\0"
TABLE = {"/disk/table": BINARY}


@pytest.fixture
def explain(tmp_path, monkeypatch):
    def explain(files, opened=(), age_s=0, limit_s=60):
        for path, content in files.items():
            file = tmp_path / path[1:]
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(content)
            os.utime(file, (0, time.time() - age_s))
        monkeypatch.setattr(uncovered, "read_mounts", lambda place: MOUNTS)
        monkeypatch.setattr(uncovered, "read_device_number", {"loop": "7:1"}.get)
        monkeypatch.setattr(uncovered, "_list_files_open_for_writing", lambda root, pids: opened)
        place = {"root": str(tmp_path), "pids": [], "disks": {"/disk": "loop"}, "no_disk": {}}
        return uncovered.explain_uncovered_data("n1", place, time.time() - 60, limit_s)

    return explain


@pytest.mark.parametrize(
    ("on_disk", "path", "content", "is_open", "is_data"),
    [
        ({}, "/opt/values", TEXT, False, True),
        ({}, "/opt/values.log", TEXT, True, True),
        ({}, "/var/lib/mine/values", TEXT, False, True),
        ({"/disk/server.log": TEXT}, "/opt/values", TEXT, False, True),
        ({}, "/memory/data", BINARY, True, False),
        ({}, "/tmp/sentinel.conf", TEXT, False, False),
        ({}, "/var/cache/mine/values", TEXT, True, True),
        ({}, "/var/log/redis/1.aof", TEXT, True, True),
        ({}, "/var/log/server.log", TEXT, True, False),
        ({}, "/var/cache/ldconfig/aux-cache", BINARY, False, False),
        (TABLE, "/run/redis/1.aof", TEXT, True, True),
        (TABLE, "/run/counters", BINARY, True, False),
        (TABLE, "/opt/0003.log", BINARY, True, True),
        (TABLE, "/opt/server.log", TEXT, True, False),
        (TABLE, "/opt/wal/1", TEXT, False, True),
        (TABLE, "/tmp/healthy", TEXT, False, False),
    ],
)
def test_which_files_outside_the_disks_are_data(explain, on_disk, path, content, is_open, is_data):
    why = explain({**on_disk, path: content}, [path] if is_open else [])
    assert path in why if is_data else not why


def test_files_from_before_the_run_are_not_its_data(explain):
    assert not explain({"/opt/data": BINARY}, age_s=120)


def test_an_unfinished_search_proves_nothing(explain):
    with pytest.raises(TimeoutError):
        explain({"/opt/data": BINARY}, limit_s=-1)


def test_one_disk_that_was_not_shut_down_fails_the_fault_and_the_other_is_still_remounted():
    results = {"n1 /data": {"in_place": False, "returned": 5, "why": "refused"}, "n1 /wal": {"in_place": True, "returned": 0}}
    merged = merge_by_node(results)["n1"]
    assert (merged["in_place"], merged["returned"], merged["why"]) == (False, 0, "refused")


@pytest.mark.parametrize(("writer", "is_unused"), [("n1", False), ("n2", False), ("", True)])
def test_a_power_cut_counts_if_any_node_has_used_its_disks(monkeypatch, writer, is_unused):
    monkeypatch.setattr(disks, "explain_uncovered_data", lambda *_: "")
    monkeypatch.setattr(disks, "has_used_disks", lambda place, *_: place == writer)
    assert disks.Disks.find_uncovered(MagicMock(), {"n1": "n1", "n2": "n2"})["unused"] is is_unused
