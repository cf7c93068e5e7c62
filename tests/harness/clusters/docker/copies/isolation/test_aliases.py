"""What is one folder in the original is one in the copy, however it is mounted."""

import itertools
import posixpath
from unittest.mock import Mock

import pytest

from splitbrain.harness.clusters.docker.copies.isolation.binds import STAGE
from splitbrain.harness.clusters.docker.copies.isolation.original import survey_original
from splitbrain.harness.core.protocols.copies import CopySource
from tests.harness.clusters.docker.copies.isolated import isolate

KINDS = list(itertools.product(("bind", "volume"), repeat=2))


@pytest.fixture
def shop(tmp_path):
    for folder in ("state/inner", "other"):
        (tmp_path / folder).mkdir(parents=True)
    for link, target in {"link": "state", "here": ".", "shortcut": "state/inner", "other/exit": "../state"}.items():
        (tmp_path / link).symlink_to(target)
    return tmp_path


def isolate_mounts(shop, *mounts):
    """Each mount is a kind, a path and a mode. Return the blueprint, with a service for each."""
    services, volumes = {}, {}
    for number, (kind, path, mode) in enumerate(mounts):
        source = f"{shop}/{path}"
        if kind == "volume":
            volumes[f"v{number}"], source = {"driver_opts": {"type": "none", "o": "bind", "device": source}}, f"v{number}"
        services[f"s{number}"] = {"volumes": [f"{source}:/data:{mode}"]}
    return isolate(services, volumes=volumes)


def locate(blueprint, service, path="/data"):
    """Return where a service of the copy has a path, which must be private."""
    mounts = [mount for mount in blueprint.model["services"][service]["volumes"] if path.startswith(mount["target"])]
    mount = max(mounts, key=lambda mount: len(mount["target"]))
    assert mount["type"] == "volume" or (mount["source"].startswith(STAGE) and "volume" not in mount)
    return posixpath.normpath(posixpath.join(mount["source"], posixpath.relpath(path, mount["target"])))


@pytest.mark.parametrize("kinds", KINDS)
@pytest.mark.parametrize("modes", [("rw", "rw"), ("rw", "ro"), ("ro", "rw")])
@pytest.mark.parametrize(
    ("first", "second", "part"),
    [
        ("state", "state/", ""),
        ("state", "other/../state", ""),
        ("state", "link", ""),
        ("link", "here/state", ""),
        ("missing", "here/missing", ""),
        ("state", "state/inner", "/inner"),
        ("state", "link/inner", "/inner"),
        ("link", "shortcut", "/inner"),
    ],
)
@pytest.mark.promise(name="no-shared-folder")
def test_two_ways_to_one_folder_lead_to_one_private_copy(shop, kinds, modes, first, second, part):
    blueprint = isolate_mounts(shop, *zip(kinds, (first, second), modes, strict=True))
    assert locate(blueprint, "s0", f"/data{part}") == locate(blueprint, "s1")


@pytest.mark.parametrize("kinds", KINDS)
def test_separate_folders_stay_separate(shop, kinds):
    blueprint = isolate_mounts(shop, *zip(kinds, ("link", "other"), ("rw", "rw"), strict=True))
    assert locate(blueprint, "s0") != locate(blueprint, "s1") and not blueprint.staged


def test_a_link_out_of_a_copied_folder_leads_to_the_copy_of_its_target(shop):
    blueprint = isolate_mounts(shop, *(("bind", path, "rw") for path in ("other", "other/exit", "state")))
    assert locate(blueprint, "s1") == locate(blueprint, "s2")
    assert sorted(blueprint.seeds.values()) == [f"{shop}/other", f"{shop}/state"]


def test_an_external_volume_leads_to_the_copy_of_the_folder_that_the_engine_has_for_it(shop):
    made = {"Name": "ours", "Driver": "local", "Options": {"type": "none", "o": "bind", "device": f"{shop}/link"}}
    engine = Mock(**{"api.containers.return_value": [], "api.networks.return_value": [], "api.volumes.return_value": {"Volumes": [made]}})
    original = survey_original(engine, {"name": "shop", "services": {}}, CopySource(("/shop/compose.yaml",)))
    services = {"s0": {"volumes": [f"{shop}/state:/data:rw"]}, "s1": {"volumes": ["state:/data:rw"]}}
    blueprint = isolate(services, original=original, volumes={"state": {"external": True, "name": "ours"}})
    assert locate(blueprint, "s0") == locate(blueprint, "s1")


def test_only_the_mount_that_was_a_volume_is_filled_from_its_image(shop):
    services = isolate_mounts(shop, ("bind", "state", "rw"), ("volume", "state", "rw")).model["services"]
    assert [service["volumes"][0]["volume"]["nocopy"] for service in services.values()] == [True, False]
