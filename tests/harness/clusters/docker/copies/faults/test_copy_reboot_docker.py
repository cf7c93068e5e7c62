"""A copy that was left behind cannot start after a reboot of the host, and `heal` still removes it."""

import contextlib
import os
import subprocess
from pathlib import Path

import pytest
from docker.errors import APIError

from splitbrain.harness.clusters.docker.cleanup.leftovers import heal
from splitbrain.harness.clusters.docker.copies.lifecycle import CopySettings, open_copy
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.core.protocols.copies import CopySource
from splitbrain.nemeses.agent.disks import loops
from testkit.harness import copies
from testkit.harness.copies import COMPOSE_VERSIONS, REDIS, use_compose, write_compose
from testkit.harness.docker_clusters import docker_unavailable_reason

pytestmark = [pytest.mark.docker, pytest.mark.slow]


def list_links(copy):
    return [link for folder in ("/run", "/dev") for link in Path(folder).glob(f"splitbrain-{copy.id}-*")]


@contextlib.contextmanager
def give_away(device, image):
    """Put somebody else's file system on a device of the copy, as may happen after a reboot."""
    subprocess.run(["mkfs.ext4", "-q", image, "8M"], check=True)
    loops.detach(device)
    subprocess.run(["losetup", device, image], check=True)
    try:
        yield
    finally:
        loops.detach(device)


@pytest.mark.parametrize("version", COMPOSE_VERSIONS)
@pytest.mark.promise(name="stays-down")
def test_an_abandoned_copy_cannot_start_after_a_reboot(version, tmp_path, monkeypatch):
    if why := docker_unavailable_reason():
        pytest.skip(why)
    if not os.access(loops.CONTROL, os.W_OK):
        pytest.skip("no loop devices")
    use_compose(version, monkeypatch)
    image, foreign = copies.prepare_image(), tmp_path / "foreign.img"
    services = {
        "db": {"image": image, "command": REDIS, "restart": "always", "volumes": ["data:/data"]},
        "cache": {"image": image, "command": ["redis-server"], "restart": "always", "read_only": True},
    }
    source = CopySource((str(write_compose(tmp_path, services, volumes={"data": {}})),))
    with contextlib.closing(Engine()) as engine, contextlib.ExitStack() as stack:
        with open_copy(source, print, CopySettings(keep=True)) as copy:
            stack.callback(heal, True, print, copy.id)
        containers = engine.api.containers(filters={"label": f"com.docker.compose.project={copy.project}"})
        assert len(containers) == len(services)
        for container in containers:
            engine.api.restart(container, timeout=0)
            engine.api.stop(container, timeout=0)

        for link in list_links(copy):
            link.unlink()
        device = copy.disks["devices"][f"{copy.project}_data"]
        stack.enter_context(give_away(device, foreign))
        content = foreign.read_bytes()
        for container in containers:
            with pytest.raises(APIError, match=f"splitbrain-{copy.id}"):
                engine.api.start(container)

        assert heal(True, print, copy.id)[1] == 0
        assert not [name for name in copies.list_objects() if copy.id in name]
        assert (loops.backing_file_name(device), foreign.read_bytes()) == (foreign.name, content)
