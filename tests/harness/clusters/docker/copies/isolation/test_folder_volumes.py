"""A named volume that stands for a folder of the project starts with that folder's files."""

import pytest

from splitbrain.harness.clusters.docker.copies.isolation.host_files import FOLDER, MISSING, PathFacts
from tests.harness.clusters.docker.copies.isolated import isolate

SMALL = PathFacts(FOLDER)


def isolate_folders(mounts, facts):
    """`mounts` has the folder and the mount point of each service's volume."""
    volumes = {name: {"driver_opts": {"type": "none", "o": "bind", "device": folder}} for name, (folder, _) in mounts.items()}
    services = {name: {"volumes": [f"{name}:{target}:rw"]} for name, (_, target) in mounts.items()}
    return isolate(services, volumes=volumes, survey=lambda paths: {path: facts.get(path, SMALL) for path in paths})


def test_only_the_projects_own_folders_are_copied_and_none_is_shared():
    blueprint = isolate_folders({"scripts": ("/shop/scripts/", "/scripts"), "disk": ("/shop/../mnt/db", "/data")}, {})
    assert blueprint.seeds == {"scripts": "/shop/scripts"}
    assert not any("driver_opts" in volume for volume in blueprint.model["volumes"].values())
    assert [("disk" in gap, "scripts" in gap) for gap in blueprint.gaps] == [(True, False)]


@pytest.mark.parametrize("unfit", [PathFacts(FOLDER, is_large=True), PathFacts(FOLDER, "cannot be read"), PathFacts(MISSING)])
def test_a_folder_that_cannot_be_copied_leaves_those_of_its_peers_empty_too(unfit):
    mounts = {"primary": ("/shop/a", "/data"), "replica": ("/shop/b", "/data"), "scripts": ("/shop/scripts", "/scripts")}
    assert list(isolate_folders(mounts, {"/shop/a": unfit}).seeds) == ["scripts"]
