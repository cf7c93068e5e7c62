"""Derives the settings of a new container from `docker inspect` of an existing one. Nothing here calls the Engine."""

from __future__ import annotations

import copy
import posixpath
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Any

from splitbrain.harness.clusters.docker.engine.images import LAUNCHER
from splitbrain.harness.clusters.docker.engine.labels import NUMBER, SERVICE
from splitbrain.harness.core.protocols.containers import Launch

Json = Mapping[str, Any]
# What Docker copies from an image into a container's settings -> the key by which a Compose service overrides it.
INHERITED = {
    "Entrypoint": "entrypoint",
    "Cmd": "command",
    "User": "user",
    "WorkingDir": "working_dir",
    "StopSignal": "stop_signal",
    "Healthcheck": "healthcheck",
}
ENDPOINT_SETTINGS = ("IPAMConfig", "Aliases", "Links", "DriverOpts")


@dataclass
class Successor:
    """The body of a request to create a container, and network -> the settings of its endpoint there."""

    config: dict[str, Any]
    endpoints: dict[str, dict[str, Any]]

    @classmethod
    def derive(cls, inspection: Json) -> Successor:
        """Return the settings of an equal container, which also has the same anonymous volumes, but is not traced."""
        inspection = copy.deepcopy(inspection)
        host = inspection["HostConfig"]
        host["Mounts"] = _list_mounts(inspection)
        host["Binds"] = [bind for bind in host.get("Binds") or () if bind.startswith("/")]  # the others are volumes
        config = {**inspection["Config"], "Image": inspection["Image"], "Volumes": None, "HostConfig": host}
        if LAUNCHER in (config.get("Entrypoint") or ()):
            config["Entrypoint"] = config["Entrypoint"][1:] or [""]
        networks = inspection["NetworkSettings"]["Networks"] or {}
        return cls(config, {name: {key: each.get(key) for key in ENDPOINT_SETTINGS} for name, each in networks.items()})

    def change_image(self, image: str, old_defaults: Json, service: Json) -> None:
        """Use another image, as `up` would. Drop what came from the old one's `Config`, unless the Compose service says the same."""
        config = self.config
        config["Image"] = image
        if not service.get("hostname"):  # Docker generates a new one, and some servers name their data after it
            self._forget_host_name()
        for field, key in INHERITED.items():
            if service.get(key) is None and config.get(field) == old_defaults.get(field):
                config.pop(field, None)
        if service.get("entrypoint") is not None and not config.get("Entrypoint"):
            config["Entrypoint"] = [""]  # this is how a request clears the image's
        own_variables = service.get("environment") or {}
        inherited = {entry for entry in old_defaults.get("Env") or () if own_variables.get(entry.partition("=")[0]) is None}
        config["Env"] = [entry for entry in config.get("Env") or () if entry not in inherited]

    def _forget_host_name(self) -> None:
        former = self.config.pop("Hostname", None)
        for endpoint in self.endpoints.values():  # older Engines list the container's short id there
            endpoint["Aliases"] = [alias for alias in endpoint["Aliases"] or () if alias != former]

    def change_launch(self, launch: Launch) -> None:
        """Start with this command and environment. The entry point keeps its number of words."""
        length = len([word for word in self.config.get("Entrypoint") or () if word])
        self.config["Entrypoint"] = list(launch.command[:length]) or [""]
        self.config["Cmd"] = list(launch.command[length:])
        self.config["Env"] = [f"{name}={value}" for name, value in launch.env.items()]

    def start_through(self, launcher: str, keeps_restart_policy: bool = False) -> None:
        """Put a program before the entry point. It waits for the run, also when Docker restarts the container by itself."""
        self.config["Entrypoint"] = [launcher, *filter(None, self.config.get("Entrypoint") or ())]
        if not keeps_restart_policy:
            self.config["HostConfig"]["RestartPolicy"] = {"Name": "no"}

    def make_replica(self, number: int, data: Collection[str]) -> None:
        """Become a further container of the service, with new anonymous volumes at the paths `data`."""
        self.config["Labels"][NUMBER] = str(number)
        self.config["Hostname"] = self.config["MacAddress"] = ""
        for mount in self.config["HostConfig"]["Mounts"]:
            if mount["Target"] in data:
                del mount["Source"]
        for endpoint in self.endpoints.values():
            endpoint.update(IPAMConfig=None, Aliases=[self.config["Labels"][SERVICE]])


def _list_mounts(inspection: Json) -> list[dict[str, Any]]:
    """Return the container's `HostConfig.Mounts`, with each of its volumes by name."""
    declared = {posixpath.normpath(mount["Target"]): mount for mount in inspection["HostConfig"].get("Mounts") or ()}
    for mount in inspection["Mounts"]:
        if mount["Type"] != "volume":
            continue
        path = mount["Destination"]
        options = declared.get(path, {}).get("VolumeOptions") or {"NoCopy": "nocopy" in mount.get("Mode", "")}
        declared[path] = {"Type": "volume", "Source": mount["Name"], "Target": path, "ReadOnly": not mount["RW"], "VolumeOptions": options}
    return list(declared.values())
