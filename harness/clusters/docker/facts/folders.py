"""Describes the folders that attached containers can write to: what each is, who else uses it, and whether it is meant for data.

File damage must affect only the selected node. This module collects what Docker knows from its lists of all containers and volumes; the
fault agent, which sees the disk, makes the decision (`ownership.py`). Paths are compared literally, and with symlinks resolved if the
Engine is on this machine. The agent finds other aliases of a folder by device and path.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import Any

from docker.errors import APIError

from splitbrain.harness.clusters.attached.data_folders import ANONYMOUS_VOLUME, is_within
from splitbrain.harness.clusters.docker.engine.engine import ROLE, Engine
from splitbrain.harness.clusters.docker.engine.labels import WORKING_DIR
from splitbrain.harness.clusters.docker.facts.container_image import inspect_image_of

MAX_INIT_DURATION = timedelta(minutes=5)  # init containers run shorter than this; a stopped service has usually run longer
NON_DATA_PATH = re.compile(  # folders for other things than data
    r"/((s?bin|lib\d*|boot|dev|proc|sys|run|var/run|etc)(/.*)?|usr|tmp|var|var/tmp|srv|opt|app|root|home(/[^/]+)?)?"
    r"|.*/(logs?|\.?cache|certs?|ssl|tls|pki|secrets?|keys?|conf|config|conf\.d|node_modules|site-packages|vendor|\.?venv|\.git|src|sources?"
    r"|code|workspaces?|repos?|backups?|plugins?|[^/]*tests?|test[-_]?data|fixtures?|seeds?|samples?|examples?|datasets?|migrations?"
    r"|docker-entrypoint-initdb\.d)(/.*)?"
)
DATA_PATH = re.compile(
    r".*/(([^/]+[-_.])?(data|db|datadir|dbdata|pgdata)\d*|var/lib/[^/]+|bitnami|storage|store|state|wal|raft|journal)(/.*)?"
)
HOST_SYSTEM_PATH = re.compile(  # system folders of a host, home folders, and folders that contain them
    r"/((usr|s?bin|lib\d*|boot|dev|proc|sys|run|etc|var/run|var/log|var/spool)(/.*)?|var|var/lib|opt|srv|mnt|media|tmp|root"
    r"|(home|Users)(/[^/]+)?)?"
)


def describe_folders(engine: Engine, containers: Mapping[str, str]) -> dict[str, dict[str, Any]]:
    """Return node -> what the agent must know about its container before damaging a file. `containers` maps nodes to container names.

    {"folders": [{"path", "what": a description, "host": it is a folder of the host, "names": other containers that mount it,
                  "why": why it is not for data}],
     "others": {running container: [pid, where it mounts the Engine's whole file system]}}
    """
    with engine.translate_errors("finding the owners of the nodes' folders"):
        return _ContainerInventory(engine).describe_all(containers)


class _ContainerInventory:
    """A snapshot of all containers of an Engine."""

    def __init__(self, engine: Engine) -> None:
        self._api = api = engine.api
        self._docker_root = str(api.info()["DockerRootDir"])
        volumes = {str(each["Name"]): each for each in api.volumes()["Volumes"] or ()}
        listed = [each for each in api.containers(all=True) if (each.get("Labels") or {}).get(ROLE) in (None, "node")]
        self._mounts = {str(each["Id"]): _mounts(each, volumes) for each in listed}
        self._inspected = {container_id: inspection for container_id in self._mounts if (inspection := self._inspect(container_id))}

    def describe_all(self, containers: Mapping[str, str]) -> dict[str, dict[str, Any]]:
        """Return the result of `describe_folders` for these containers."""
        id_by_name = {_name(inspection): container_id for container_id, inspection in self._inspected.items()}
        empty_description: dict[str, Any] = {"folders": [], "others": {}}  # for a container that was just removed
        return {node: self._describe(id_by_name[name]) if name in id_by_name else empty_description for node, name in containers.items()}

    def _describe(self, node_id: str) -> dict[str, Any]:
        others = [container_id for container_id in self._inspected if container_id != node_id]
        running = {
            _name(self._inspected[container_id]): [
                pid,
                [str(each["Destination"]) for each in self._mounts[container_id] if self._is_whole_host(each)],
            ]
            for container_id in others
            if (pid := int(self._inspected[container_id]["State"].get("Pid") or 0))
        }
        folders = []
        for mount in self._mounts[node_id]:
            if mount["RW"]:
                sharers = [
                    _name(self._inspected[container_id])
                    for container_id in others
                    if self._shares(container_id, mount) and not self._is_init_container(container_id, node_id)
                ]
                description, why = self._describe_mount(mount), self._why_not_data(node_id, mount)
                of_host = self._is_host_folder(mount)
                folders.append(
                    {"path": str(mount["Destination"]), "what": description, "host": of_host, "names": sorted(sharers), "why": why}
                )
        return {"folders": folders, "others": running}

    def _inspect(self, container_id: str) -> dict[str, Any]:
        try:
            inspection: dict[str, Any] = self._api.inspect_container(container_id)
        except APIError:  # removed since
            return {}
        return inspection

    def _is_whole_host(self, mount: Mapping[str, Any]) -> bool:
        """Return True if the mount contains all volumes. Such a container manages the host; it does not share one folder."""
        return any(is_within(f"{self._docker_root}/volumes", host_path) for host_path in mount["at"])

    def _shares(self, container_id: str, mount: Mapping[str, Any]) -> bool:
        """Return True if the container mounts this folder, a part of it or a parent, even read-only."""
        their_paths = [host_path for each in self._mounts[container_id] if not self._is_whole_host(each) for host_path in each["at"]]
        return any(
            is_within(own_path, their_path) or is_within(their_path, own_path) for own_path in mount["at"] for their_path in their_paths
        )

    def _is_init_container(self, container_id: str, node_id: str) -> bool:
        """Return True for an init container: it ran briefly and exited before the node's container started."""
        state, policy = (
            self._inspected[container_id]["State"],
            (self._inspected[container_id]["HostConfig"].get("RestartPolicy") or {}).get("Name"),
        )
        if state["Status"] != "exited" or state["ExitCode"] != 0 or policy not in (None, "", "no"):
            return False
        began, ended, node_started = (
            datetime.fromisoformat(when)
            for when in (state["StartedAt"], state["FinishedAt"], self._inspected[node_id]["State"]["StartedAt"])
        )
        return ended <= node_started and ended - began < MAX_INIT_DURATION

    def _is_host_folder(self, mount: Mapping[str, Any]) -> bool:
        """Return True if the mount is a folder of the host, even if it is declared as a volume."""
        return mount["Type"] == "bind" or (mount["at"][0].startswith("/") and not is_within(mount["at"][0], self._docker_root))

    def _describe_mount(self, mount: Mapping[str, Any]) -> str:
        name = str(mount.get("Name") or "")
        if self._is_host_folder(mount):
            return f"the folder {mount['at'][0]} of its host"
        return "an anonymous volume" if ANONYMOUS_VOLUME.fullmatch(name) else f"the volume {name}"

    def _why_not_data(self, node_id: str, mount: Mapping[str, Any]) -> str:
        """Return why the mount is not a place for a service's data, as the end of a sentence, or "" if it may be one."""
        path, project = str(mount["Destination"]), str((self._inspected[node_id]["Config"].get("Labels") or {}).get(WORKING_DIR, ""))
        if NON_DATA_PATH.fullmatch(path):
            return "which is not a usual data directory"
        if not self._is_host_folder(mount):
            return ""
        if any(
            HOST_SYSTEM_PATH.fullmatch(host_path) or is_within(host_path, self._docker_root) for host_path in mount["at"]
        ) or self._is_whole_host(mount):
            return "which is a system or home folder of the host"
        if project and any(is_within(project, host_path) for host_path in mount["at"]):
            return "which holds the whole project"
        return "" if DATA_PATH.fullmatch(path) or path in self._declared_volumes(node_id) else "and nothing marks it as a data directory"

    def _declared_volumes(self, container_id: str) -> Mapping[str, Any]:
        """Return the folders that the container's image declares as volumes."""
        try:
            return (inspect_image_of(self._api, self._inspected[container_id]).get("Config") or {}).get("Volumes") or {}
        except APIError:  # removed since
            return {}


def _mounts(listed: Mapping[str, Any], volumes: Mapping[str, Mapping[str, Any]]) -> list[dict[str, Any]]:
    """Return a container's mounts, each with "at": its path on the Engine's host, as written and with symlinks resolved.

    A volume without a path on the host is identified by its name.
    """
    mounts = []
    for mount in listed.get("Mounts") or ():
        host_path = str(mount.get("Source") or "")
        if mount["Type"] == "volume":
            volume = volumes.get(str(mount.get("Name")), {})
            options = volume.get("Options") or {}
            bound = "bind" in str(options.get("o", "")).split(",")
            host_path = str((options.get("device") if bound else volume.get("Mountpoint")) or host_path or f"volume {mount.get('Name')}")
        if host_path:  # a tmpfs has none
            mounts.append(
                {**mount, "at": list(dict.fromkeys((host_path, os.path.realpath(host_path) if host_path.startswith("/") else host_path)))}
            )
    return mounts


def _name(inspection: Mapping[str, Any]) -> str:
    return str(inspection["Name"]).lstrip("/")
