"""Lets the effects that work on one disk serve a node of a Compose copy, which has a disk for each of its volumes, or none.

Such a node's place has "disks": mount point -> device. It is split into one place for each disk, named "NODE MOUNT_POINT", and the results
for these are merged again. The places of other nodes pass unchanged.
"""

from __future__ import annotations

import contextlib
import os
from collections import Counter
from typing import Any

from .loops import LOOP_MAJOR
from .mounts import Mount, mounts_of

Places = dict[str, dict[str, Any]]


def split_by_disk(places: Places) -> Places:
    """Return a place for each disk. "whole" says that the data is at the disk's root."""
    parts = {}
    for node, place in places.items():
        if "disks" not in place:
            parts[node] = place
        for path, device in place.get("disks", {}).items():
            point = _find_mount_point(place, device) or path
            parts[f"{node} {path}"] = {**place, "data": point, "disk": point, "device": device, "whole": True}
    return parts


def get_node(part: str) -> str:
    """Return the node to which a key of `split_by_disk` belongs."""
    return part.partition(" /")[0]


def read_mounts(place: dict[str, Any]) -> list[Mount]:
    """Return the mounts of a container, whose root is /proc/PID/root. Raise OSError if it is down."""
    return mounts_of(os.path.basename(os.path.dirname(place["root"])))


def read_device_number(device: str) -> str:
    """Return "major:minor" for a loop device's path."""
    return f"{LOOP_MAJOR}:{os.minor(os.stat(device).st_rdev)}"


def _find_mount_point(place: dict[str, Any], device: str) -> str:
    """Return where the device is mounted, or "". The path that Docker names may lead through a symbolic link."""
    with contextlib.suppress(OSError):
        number = read_device_number(device)
        return next((mount.point for mount in read_mounts(place) if mount.device == number and not mount.read_only), "")
    return ""


def merge_by_node(results: Places) -> Places:
    """Turn the results for the keys of `split_by_disk` into results for nodes. "disks" keeps those of a node with several."""
    by_node: dict[str, Places] = {}
    for part, result in results.items():
        node = get_node(part)
        by_node.setdefault(node, {})[part[len(node) + 1 :]] = result
    return {node: _merge_disks(disks) for node, disks in by_node.items()}


def _merge_disks(disks: Places) -> dict[str, Any]:
    results = list(disks.values())
    if len(results) == 1:
        return results[0]
    merged = {**results[0], "disks": disks, "in_place": all(result["in_place"] for result in results)}
    if reasons := [result["why"] for result in results if result.get("why")]:
        merged["why"] = "; ".join(reasons)
    for key in ("exercised", "busy", "replayed"):
        if any(result.get(key) for result in results):
            merged[key] = True
    if any(result.get("returned") == 0 for result in results):  # one disk that is shut down is enough to need a remount
        merged["returned"] = 0
        merged["open_files"] = sum(result.get("open_files", 0) for result in results)
    if states := [result["state"] for result in results if "state" in result]:
        merged["state"] = max(states, key=lambda state: (bool(state.get("partial")), state.get("file_count", 0), bool(state["loss"])))
        lost: Counter[str] = Counter()
        for result in results:
            lost.update(result.get("lost", {}))
        merged["lost"] = dict(lost)
    return merged
