"""Copies on platforms that are only imitated here: Docker Desktop, WSL 2 and the snap; and images that Compose would pull."""

import contextlib
import hashlib
import os
import pwd
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest
from docker.errors import NotFound

from splitbrain.harness.clusters.docker.cleanup.marker import mark_copy
from splitbrain.harness.clusters.docker.compose import origins
from splitbrain.harness.clusters.docker.copies.isolation import filling
from splitbrain.harness.clusters.docker.copies.isolation.images import ImageSupply
from splitbrain.harness.clusters.docker.copies.project.discovery import read_variables
from splitbrain.harness.clusters.docker.network.inspector import read_stop_grace_s
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.cluster import Completed
from splitbrain.harness.core.protocols.copies import CopySource
from splitbrain.harness.run.overrides.project import Project
from tests.harness.clusters.docker.copies.isolated import isolate

WSL_MOUNTS = "/run/desktop/mnt/host/wsl/docker-desktop-bind-mounts/Ubuntu"
# Like the snap's, it sees only the home folder's visible files.
SNAP = """#!/bin/sh
for word; do
  case $word in
    --file=HOME/[!.]*) ;;
    --file=*) echo "no such file or directory" >&2; exit 1 ;;
  esac
done
echo '{"services": {"question": {"labels": {"A": "value=1", "path": "=/1"}}}}'
"""


@pytest.mark.parametrize("spelling", ["{path}", "/host_mnt{path}", WSL_MOUNTS + "/{digest}"])
def test_a_folder_that_is_in_use_may_be_torn(spelling, tmp_path, monkeypatch):
    source = spelling.format(path=tmp_path, digest=hashlib.sha256(os.fsencode(tmp_path)).hexdigest())
    engine = MagicMock(translate_errors=contextlib.nullcontext)
    engine.api.containers.return_value = [{"Names": ["/live"], "Mounts": [{"Source": source, "Destination": "/data", "RW": True}]}]
    monkeypatch.setattr(filling, "_run_helper", MagicMock())
    blueprint = isolate({"db": {"volumes": [f"{tmp_path}:/data:rw"]}})
    filling.fill_private_copies(engine, blueprint)
    assert "live" in str(blueprint.notes)


@pytest.mark.parametrize(("settings", "seconds", "owners"), [({}, 10, None), ({"stop_grace_period": "1s"}, 1, 1)])
def test_a_stop_allows_ten_seconds_on_every_engine_unless_the_file_says_otherwise(settings, seconds, owners):
    db = isolate({"db": settings}).model["services"]["db"]
    assert db["stop_grace_period"] == f"{seconds}s"
    assert read_stop_grace_s({"Labels": db["labels"], "StopTimeout": seconds}) == owners  # without one, a fault's own `limit` applies


def test_the_snap_can_read_the_files_that_compose_is_given(tmp_path, monkeypatch):
    home, snap = tmp_path / "home", tmp_path / "snap"
    snap.write_text(SNAP.replace("HOME", str(home)))
    snap.chmod(0o755)
    (tmp_path / "docker").symlink_to(snap)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setenv("A", "1")
    monkeypatch.setattr(pwd, "getpwuid", lambda _: SimpleNamespace(pw_dir=str(home)))
    assert read_variables(["A"], str(tmp_path)) == {"A": "1"}
    assert Project(CopySource((str(home / "compose.yaml"),))).expand_path("/$A", []) == "/1"
    assert mark_copy(MagicMock(), "abc123", "compose.yaml").is_relative_to(home)
    assert len(origins._ask_compose([str(home / ".env")])) == 1


def supply(folder, present):
    """Return a supply on an imitated Engine that has these images, all for linux/amd64."""

    def create_container(image, platform, **_):
        if platform != "linux/amd64":
            raise NotFound("does not match the specified platform")

    engine = MagicMock(image_id=lambda tag: tag if tag in present or tag.startswith("splitbrain/") else "")
    engine.api = MagicMock(api_version="1.41", create_container=create_container)
    return ImageSupply(engine, MagicMock(run=MagicMock(return_value=Completed(0, "", ""))), Path(folder), print)


@pytest.mark.parametrize("is_default", [False, True])
def test_an_image_for_another_platform_is_refused_and_its_tag_stays(is_default, tmp_path, monkeypatch):
    images = supply(tmp_path, ["db:1"])
    images.provide({"services": {"db": {"image": "db:1", "platform": "linux/amd64"}}}, offline=False, reuse=False)
    monkeypatch.setenv("DOCKER_DEFAULT_PLATFORM", "linux/arm64" if is_default else "")
    with pytest.raises(SetupError) as refusal:
        images.provide({"services": {"db": {"image": "db:1", "platform": "" if is_default else "linux/arm64"}}}, False, False)
    assert "docker pull --platform linux/arm64 db:1" in refusal.value.way_out
    images.compose.run.assert_not_called()


def mount_image(source):
    return {"image": "db:1", "volumes": [{"type": "image", "source": source, "target": "/extension"}]}


def test_offline_pulls_no_image_for_a_mount(tmp_path):
    with pytest.raises(SetupError, match="offline"):
        supply(tmp_path, ["db:1"]).provide({"services": {"db": mount_image("extension:1")}}, offline=True, reuse=False)


@pytest.mark.parametrize("source", ["extension:1", "builder"])
def test_a_mount_of_a_built_image_gets_the_copys_build(source, tmp_path):
    services = {"db": mount_image(source), "builder": {"image": "extension:1", "build": {"context": "/shop"}}}
    supply(tmp_path, ["db:1"]).provide({"services": services}, offline=True, reuse=False)
    assert services["db"]["volumes"][0]["source"] == services["builder"]["image"]
