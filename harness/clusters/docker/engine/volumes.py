"""Gives each Docker node its own disk: a loop device that a helper container creates and Docker mounts when the node's container starts.

A simulated power failure needs a separate file system for each node. Only the node's volume changes, not its image. Docker's local volume
driver mounts the block device and unmounts it after the container exits, so the journal is replayed at the next start. Like containers, the
devices remain if the harness dies; `splitbrain heal` frees them.

A volume outlives a reboot, after which /dev/loop3 may be anybody's. So it names a link instead, which the reboot erases.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping, Sequence
from typing import Any

from splitbrain.harness.clusters.docker.engine.engine import LABEL, ROLE, RUN, Engine, run_labels
from splitbrain.harness.clusters.docker.engine.helper import run_once
from splitbrain.harness.clusters.docker.engine.images import AGENT, helper_tag
from splitbrain.harness.clusters.install import volumes

ROLE_DISKS = "disks"
MOUNT_OPTIONS = "noinit_itable"  # as nemeses/agent/disks/volumes.py mounts them
DISKS_FOLDER = "/disks"
# Container settings that allow the use of loop devices (major number 7) and /dev/loop-control (10:237).
LOOP_DEVICE_ACCESS: dict[str, Any] = {
    "binds": ["/dev:/dev"],
    "device_cgroup_rules": ["b 7:* rmw", "c 10:237 rmw"],
}
UNAVAILABLE_WHEN_ATTACHED = {
    "works": False,
    "attached": True,
    "why": "attached containers use your own disks, which also hold other data",
    "mend": "test a disposable copy, with --compose FILE",
}


def create_disks(
    engine: Engine, run_id: str, owner_pid: int, nodes: Sequence[str], needs: Collection[str] = (), whole: bool = False
) -> dict[str, Any]:
    """Create a device with a file system for each node, and return the fault agent's report. Docker's exceptions propagate."""
    if engine.is_rootless:
        return {"works": False, "why": "a rootless Engine cannot create loop devices", "mend": "use an Engine that runs as root"}
    name = f"sb-{run_id}-{ROLE_DISKS}"
    engine.api.create_volume(name, labels=run_labels(run_id, owner_pid, ROLE_DISKS))
    disk_specs = {node: {"image": f"{DISKS_FOLDER}/{volumes.image_name(run_id, node)}", "link": True} for node in nodes}
    command = ["python3", "-I", AGENT, *volumes.make_arguments(run_id, disk_specs, autoclear=False, needs=needs, whole=whole)]
    host_config = {**LOOP_DEVICE_ACCESS, "binds": [*LOOP_DEVICE_ACCESS["binds"], f"{name}:{DISKS_FOLDER}"]}
    result = run_once(engine, command, run_labels(run_id, owner_pid, "once"), host_config)
    return volumes.parse_volume_report(result.code, result.out, result.err)


def create_device_volume(engine: Engine, name: str, link: str, labels: dict[str, str]) -> None:
    """Create a volume for a file system, given one of the "links" in the report of `create_disks`."""
    engine.api.create_volume(name, driver="local", driver_opts={"type": "ext4", "device": link, "o": MOUNT_OPTIONS}, labels=labels)


def free_disks(engine: Engine, run_id: str) -> tuple[int, list[str]]:
    """Free the devices of a run whose containers are gone. Return the number freed and a message for each failure."""
    label_filter = {"label": [f"{RUN}={run_id}", f"{LABEL}=1"]}
    if not any(is_disk_image_volume(each) for each in engine.api.volumes(filters=label_filter)["Volumes"] or ()):
        return 0, []
    return free_loop_devices(engine, run_id)


def free_loop_devices(engine: Engine, run_id: str) -> tuple[int, list[str]]:
    """Like `free_disks`, even if no volume records that the run has any."""
    image = find_helper_image(engine)
    if not image:
        return 0, [f"loop devices of run {run_id}: the fault agent's image is missing (splitbrain prepare builds it)"]
    command = ["python3", "-I", AGENT, *volumes.drop_arguments(run_id)]
    result = run_once(engine, command, run_labels(run_id, 0, "once"), LOOP_DEVICE_ACCESS, image=image)
    try:
        answer = json.loads(result.out)
    except ValueError:
        return 0, [f"loop devices of run {run_id} could not be listed: {(result.err or result.out).strip()[-200:]}"]
    return len(answer["removed"]), list(answer["left"])


def is_disk_image_volume(volume: Mapping[str, Any]) -> bool:
    """Return True if the volume holds a run's disk images."""
    return (volume["Labels"] or {}).get(ROLE) == ROLE_DISKS


def find_helper_image(engine: Engine) -> str:
    """Return this version's helper image, else the newest of another version (which can also heal), else ""."""
    if engine.image_id(helper_tag()):
        return helper_tag()
    name = helper_tag().rpartition(":")[0]
    images = sorted(engine.api.images(name=name), key=lambda each: int(each["Created"]), reverse=True)
    return str(images[0]["Id"]) if images else ""
