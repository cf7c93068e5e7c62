"""Tests freeing the loop devices of a Docker run, against a fake Engine that records its calls."""

import json
import socket
import struct

import pytest
from docker.errors import APIError, NotFound

from splitbrain.harness.clusters.docker.cleanup.removal import remove_run
from splitbrain.harness.clusters.docker.engine import volumes as docker_volumes
from splitbrain.harness.clusters.docker.engine.engine import ROLE
from splitbrain.harness.clusters.docker.engine.helper import EXIT_MARK
from splitbrain.harness.clusters.docker.engine.images import helper_tag


class RecordingEngine:
    """A fake Engine with one run's volumes and some helper images. `says` is what the helper prints."""

    api_version = "1.41"
    remaps_users = has_cpu_shares = is_rootless = False

    def __init__(self, images, says):
        self.images_here, self.says, self.api = images, says, self
        self.made, self.removed = [], []
        self.there = {"sb-r1-disks": {ROLE: docker_volumes.ROLE_DISKS}, "sb-r1-n1-data": {ROLE: "volume"}}

    def image_id(self, tag):
        return "id" if tag in self.images_here else ""

    def images(self, name):
        return [{"Id": tag, "Created": number} for number, tag in enumerate(self.images_here) if tag.startswith(name)]

    def volumes(self, filters):
        return {"Volumes": [{"Name": name, "Labels": labels} for name, labels in self.there.items()]}

    def remove_volume(self, name):
        self.removed.append(name)

    def containers(self, all, filters):
        return []

    def networks(self, filters):
        return []

    def create_host_config(self, **settings):
        return settings

    def create_container(self, image, command, **more):
        self.made.append((image, command, more["host_config"]))
        return {"Id": "c"}

    def start(self, ident):
        pass

    def attach_socket(self, ident, params):
        ours, theirs = socket.socketpair()
        with theirs:
            for stream, text in ((1, self.says), (2, f"{EXIT_MARK}0")):
                theirs.sendall(struct.pack(">BxxxI", stream, len(text)) + text.encode())
        return ours

    def remove_container(self, ident, **_):
        raise NotFound("gone")


def test_devices_are_freed_with_another_versions_helper():
    engine = RecordingEngine(
        ["splitbrain/helper:old", "splitbrain/helper:newer"], json.dumps({"removed": ["the volume on /dev/loop3"], "left": []})
    )
    assert remove_run(engine, "r1") == (3, [])
    ((image, command, host),) = engine.made
    assert image == "splitbrain/helper:newer" and command[-3:] == ["volume", "drop", "r1"]
    assert "/dev:/dev" in host["binds"] and "b 7:* rmw" in host["device_cgroup_rules"]
    assert engine.removed == ["sb-r1-disks", "sb-r1-n1-data"]


@pytest.mark.costly
def test_a_volume_that_the_engine_has_miscounted_gets_a_way_out():
    def remove_volume(name):
        raise APIError("refused", explanation=f"remove {name}: volume has active mounts")

    engine = RecordingEngine([helper_tag()], json.dumps({"removed": [], "left": []}))
    engine.remove_volume = remove_volume
    assert "restart" in remove_run(engine, "r1")[1][0]


@pytest.mark.costly
def test_this_versions_helper_is_preferred():
    engine = RecordingEngine(["splitbrain/helper:zzz", helper_tag()], json.dumps({"removed": [], "left": []}))
    docker_volumes.free_disks(engine, "r1")
    assert engine.made[0][0] == helper_tag()


@pytest.mark.costly
def test_devices_that_could_not_be_freed_are_found_again_by_the_next_heal():
    engine = RecordingEngine([], "")
    done, left = remove_run(engine, "r1")
    assert done == 1 and len(left) == 1 and "splitbrain prepare" in left[0]
    assert engine.removed == ["sb-r1-n1-data"]  # the volume that records the devices stays
    engine = RecordingEngine([helper_tag()], json.dumps({"removed": [], "left": ["the volume on /dev/loop3: busy"]}))
    assert remove_run(engine, "r1") == (1, ["the volume on /dev/loop3: busy"])
