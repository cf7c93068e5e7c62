"""The names for a run's devices are on the Engine's host, in memory, and go before the devices do."""

import os

import pytest

from splitbrain.nemeses.agent import boot_links
from splitbrain.nemeses.agent.disks import loops, volumes
from splitbrain.nemeses.agent.disks.mounts import Mount

pytestmark = pytest.mark.skipif(not os.path.isdir("/proc/self"), reason="the agent runs on Linux")


@pytest.fixture
def folder(tmp_path, monkeypatch):
    for name in ("RUN_FOLDER", "DEVICE_FOLDER"):
        monkeypatch.setattr(boot_links, name, str(tmp_path))
    monkeypatch.setattr(boot_links, "_find_runtime", os.getpid)
    return tmp_path


@pytest.mark.parametrize(("kind", "expected"), [("tmpfs", "/run"), ("ext4", "/dev")])
def test_a_link_is_never_on_a_disk(kind, expected, monkeypatch):
    monkeypatch.setattr(boot_links, "mounts_of", lambda _: [Mount("0:1", "/", "/run", False, kind)])
    monkeypatch.setattr(os, "symlink", lambda *_: None)
    assert os.path.dirname(boot_links.create_link("r1", "firewall", "/dev/null")) == expected


def test_a_disk_has_a_name_of_its_run_until_it_is_freed(folder, monkeypatch):
    monkeypatch.setattr(volumes, "unavailable_reason", lambda: ("", ""))
    monkeypatch.setattr(volumes, "_format", lambda image, size: open(image, "w").close())
    monkeypatch.setattr(loops, "attach", lambda *_: ("/dev/loop999", os.open(os.devnull, os.O_RDONLY)))
    monkeypatch.setattr(loops, "devices_of", lambda run: ["/dev/loop999"])
    others = {boot_links.create_link("r2", "loop999", "/dev/loop999"), boot_links.create_link("r1", "firewall", "/dev/null")}
    plan = {"run": "r1", "autoclear": False, "nodes": {"n1": {"image": str(folder / "image"), "link": True}}}
    assert os.readlink(volumes.create_volumes(plan)["links"]["n1"]) == "/dev/loop999"

    at_detachment = []
    monkeypatch.setattr(loops, "detach", lambda device: at_detachment.extend(map(str, folder.iterdir())))
    volumes.remove_volumes("r1")
    assert set(at_detachment) == others
