"""A copy knows for which services its files may differ from the original's."""

import pytest

from splitbrain.harness.clusters.docker.copies.isolation.differences import list_storage_differences
from splitbrain.harness.core.protocols.copies import Copy
from tests.harness.clusters.docker.copies.isolated import isolate


def list_differing(db_mount, other_mount="other:/other:rw", without=(), archive=None):
    services = {"db": {"image": "postgres", "volumes": [db_mount]}, "other": {"image": "tool", "volumes": [other_mount]}}
    blueprint = isolate(services, without, volumes={"archive": {"name": "archive", **(archive or {})}, "other": {"name": "other"}})
    copy = Copy(
        "abc123", "sb", "", notes=tuple(blueprint.notes), dependencies={"db": ()}, storage_differences=blueprint.storage_differences
    )
    return list(copy.differences)


@pytest.mark.parametrize(
    ("project", "differs"),
    [
        ({}, False),
        ({"other_mount": "archive:/in:ro"}, False),
        ({"other_mount": "archive:/in:rw"}, True),
        ({"without": ["other"]}, True),
        ({"archive": {"external": True}}, True),
    ],
)
def test_a_named_volume(project, differs):
    assert ("db" in list_differing("archive:/archive:rw", **project)) == differs


@pytest.mark.parametrize(("mode", "differs"), [("rw", True), ("ro", False)])
def test_a_bind_mount(tmp_path, mode, differs):
    assert ("db" in list_differing(f"{tmp_path}:/archive:{mode}")) == differs


def test_an_original_that_exists_and_a_volume_that_only_the_copy_has():
    assert list(list_storage_differences({"services": {"db": {}}}, has_original=True)) == ["db"]
    assert list(Copy("abc123", "sb", "", disks={"added": {"db": {"/archive": []}, "other": {}}}).differences) == ["db"]


@pytest.mark.parametrize(("image", "volume", "is_named"), [("mariadb", "a", True), ("mariadb", "b", False), ("mysql-backup", "a", False)])
def test_servers_that_mount_one_data_folder_are_named_if_the_start_fails(image, volume, is_named):
    first, second = {"image": "mariadb", "volumes": ["a:/var/lib/mysql:rw"]}, {"image": image, "volumes": [f"{volume}:/var/lib/mysql:rw"]}
    blueprint = isolate({"first": first, "second": second}, volumes={"a": {"name": "a"}, "b": {"name": "b"}})
    assert ["first, second" in gap for gap in blueprint.gaps] == ([True] if is_named else [])
