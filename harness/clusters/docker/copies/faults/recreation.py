"""Recreates, multiplies and empties the containers of a copy. All calls block, and Docker's exceptions propagate."""

from __future__ import annotations

import json
import posixpath
import re
import tarfile
from collections.abc import Collection, Sequence
from io import BytesIO
from pathlib import Path
from typing import Any

from splitbrain.harness.clusters.docker.attached.roster import list_data_mounts
from splitbrain.harness.clusters.docker.compose.program import Compose
from splitbrain.harness.clusters.docker.copies.start.successors import Json, Successor
from splitbrain.harness.clusters.docker.engine.anonymous_volumes import ANONYMOUS_NAME, claim_volumes
from splitbrain.harness.clusters.docker.engine.engine import RUN, Engine, run_labels
from splitbrain.harness.clusters.docker.engine.helper import remove_container, run_once
from splitbrain.harness.clusters.docker.engine.images import LAUNCHER
from splitbrain.harness.clusters.docker.engine.labels import NUMBER, PROJECT, SERVICE
from splitbrain.harness.clusters.docker.nodes.created import make_tar
from splitbrain.harness.core.errors import SetupError, Unsupported
from splitbrain.harness.core.events.projects import Backing
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.protocols.node_changes import Replacement

DATA_PATH = re.compile(r"data|\bdb\b|wal|stor|^/var/lib/|^/bitnami", re.IGNORECASE)
INLINE_FOLDERS = {"configs": "/", "secrets": "/run/secrets"}


class CopyContainers:
    """The containers of one copy, each given by its name."""

    def __init__(self, engine: Engine, copy: Copy, owner_pid: int) -> None:
        self._engine, self._api, self._copy, self._owner_pid = engine, engine.api, copy, owner_pid

    def find_data(self, name: str, named: Sequence[str], nodes: Collection[str]) -> list[str]:
        """Return the paths of the volumes that have the container's data. Raise Unsupported if that is unclear."""
        inspection = self._api.inspect_container(name)
        own = {mount["Destination"]: mount["Name"] for mount in inspection["Mounts"] if self._is_own_volume(mount, name, nodes)}
        available = f"its own volumes: {', '.join(sorted(own)) or 'none'}"
        paths = [posixpath.normpath(path) for path in named]
        if wrong := [path for path in paths if path not in own]:
            raise Unsupported(f"data: {wrong[0]} is not a volume that only {name} uses; {available}")
        if paths:
            return paths
        candidates = sorted(self._list_data_paths(inspection))
        for path in candidates:
            # The copy of a folder of the host may as well have scripts, which a new node would have too.
            if path in own and (DATA_PATH.search(path) or "_sb-bind" not in own[path]):
                paths.append(path)
        unclear = [path for path in candidates if path not in paths and DATA_PATH.search(path)]
        if not paths:  # the data is in the container itself only if there is no other place
            unclear = [*candidates, *own]
        if unclear:
            raise Unsupported(f'{name} may have its data in {unclear[0]}; name the volumes to empty with data = "PATH" ({available})')
        return paths

    def _is_own_volume(self, mount: Json, name: str, nodes: Collection[str]) -> bool:
        """Return whether this is a writable volume of the copy that no other node, and nothing that runs, writes to."""
        if mount["Type"] != "volume" or not mount["RW"]:
            return False
        volume = mount["Name"]
        labels = self._api.inspect_volume(volume).get("Labels") or {}
        if labels.get(RUN) != self._copy.id and not ANONYMOUS_NAME.fullmatch(volume):
            return False
        for user in self._api.containers(all=True, filters={"volume": volume}):
            names = {each.lstrip("/") for each in user["Names"]}
            writes = any(each.get("Name") == volume and each["RW"] for each in user["Mounts"])
            if name not in names and writes and (user["State"] == "running" or names.intersection(nodes)):
                return False
        return True

    def recreate(self, name: str, replacement: Replacement) -> None:
        """Put a new container in the place of a stopped one. With another image, it gets only the data that `up` would hand on."""
        old = self._inspect_and_claim(name)
        if old["State"]["Running"]:
            raise Unsupported("it was started again before it could be replaced")
        successor = Successor.derive(old)
        emptied = set(replacement.emptied or ())
        if replacement.image:
            emptied |= self._list_dropped_volumes(old, replacement.image)
            successor.change_image(replacement.image, self._api.inspect_image(old["Image"]).get("Config") or {}, self._read_service(old))
        if replacement.launch is not None:
            successor.change_launch(replacement.launch)
        if replacement.launcher:
            successor.start_through(LAUNCHER, replacement.keeps_restart_policy)
            if self._engine.image_id(old["Config"]["Image"]) == old["Image"]:  # fixes depend on the image's name
                successor.config["Image"] = old["Config"]["Image"]
        inline_files = self._pack_inline_files(old)  # they may lie in a volume that is emptied
        if emptied:  # first, because Docker fills an empty volume with the image's files when it creates a container
            self._empty_volumes([mount["Name"] for mount in old["Mounts"] if mount["Destination"] in emptied])
        new = self._create(f"{name}-next", successor, inline_files)  # if this fails, the old one can start again
        if replacement.launcher:
            self._api.put_archive(new, "/", make_tar({LAUNCHER: replacement.launcher}, 0o755))
        remove_container(self._engine, old["Id"], volumes=False)
        self._api.rename(new, name)

    def create_successor(self, name: str) -> str:
        """Create a container that can run beside this one, on the same volumes. Return its id."""
        old = self._inspect_and_claim(name)
        successor = Successor.derive(old)
        successor.config["MacAddress"] = ""
        for endpoint in successor.endpoints.values():
            endpoint["IPAMConfig"] = None
        return self._create(f"{name}-next", successor, self._pack_inline_files(old))

    def hand_over(self, name: str, successor: str) -> None:
        """Remove a stopped container, and give its name to its successor."""
        remove_container(self._engine, name, volumes=False)
        self._api.rename(successor, name)

    def _get_added_volumes(self, inspection: Json) -> dict[str, list[str]]:
        """Return mount point -> data folders, for the container's volumes that the original lacks."""
        return dict(self._copy.disks.get("added", {}).get(inspection["Config"]["Labels"][SERVICE], {}))

    def _list_data_paths(self, inspection: Json) -> set[str]:
        return {mount["Destination"] for mount in list_data_mounts(inspection)} | self._get_added_volumes(inspection).keys()

    def _list_dropped_volumes(self, old: Json, image: str) -> set[str]:
        """Return the mount points whose files the original would lose if `up` gave it this image."""
        dropped = set(self._get_added_volumes(old))  # they stand for the container's own file system
        if self._read_service(old).get("volumes_from"):
            return dropped
        backings = self._copy.disks.get("backings", {}).get(old["Config"]["Labels"][SERVICE], {})
        declared = map(posixpath.normpath, (self._api.inspect_image(image).get("Config") or {}).get("Volumes") or ())
        undeclared = {point for point, backing in backings.items() if backing == Backing.IMAGE_VOLUME}.difference(declared)
        if undeclared and not Compose().is_legacy:  # Compose 1 also hands on a VOLUME that the new image lacks
            dropped |= undeclared
        return dropped

    def add_replica(self, like: str, data: Sequence[str], used_names: Collection[str]) -> str:
        """Start one more container of a service, and return its name."""
        original = self._api.inspect_container(like)
        service, settings = original["Config"]["Labels"][SERVICE], self._read_service(original)
        successor = Successor.derive(original)
        has_fixed_address = any(any((endpoint["IPAMConfig"] or {}).values()) for endpoint in successor.endpoints.values())
        if has_fixed_address or settings.get("hostname"):
            raise Unsupported(f"{service} has a fixed host name or address, so it can have only one container")
        replicas = self._api.containers(all=True, filters={"label": [f"{PROJECT}={self._copy.project}", f"{SERVICE}={service}"]})
        number = max(int(replica["Labels"][NUMBER]) for replica in replicas) + 1
        separator = "_" if like.startswith(f"{self._copy.project}_") else "-"
        while (name := separator.join([self._copy.project, service, str(number)])) in used_names:
            number += 1
        successor.make_replica(number, data)
        self._api.start(self._create(name, successor, self._pack_inline_files(original)))
        return name

    def remove(self, name: str) -> None:
        """Remove a container. Its volumes go with the copy."""
        remove_container(self._engine, self._inspect_and_claim(name)["Id"], volumes=False)

    def _inspect_and_claim(self, name: str) -> Json:
        inspection: Json = self._api.inspect_container(name)
        claim_volumes(self._engine, self._copy.id, self._owner_pid, inspection)
        return inspection

    def _read_model(self) -> Any:
        return json.loads(Path(self._copy.file).read_bytes())

    def _read_service(self, inspection: Json) -> Json:
        service: Json = self._read_model()["services"].get(inspection["Config"]["Labels"][SERVICE], {})
        return service

    def _empty_volumes(self, volumes: Sequence[str]) -> None:
        folders = {f"/emptied/{volume}": volume for volume in volumes}
        host = {"binds": [f"{volume}:{folder}:nocopy" for folder, volume in folders.items()]}
        command = ["find", *folders, "-mindepth", "1", "-delete"]
        result = run_once(self._engine, command, run_labels(self._copy.id, self._owner_pid, "once"), host)
        if result.code:
            raise SetupError(f"its data could not be removed: {result.err.strip()}")

    def _create(self, name: str, successor: Successor, inline_files: Sequence[bytes]) -> str:
        """Create a container, and return its id."""
        others = dict(successor.endpoints)  # older Engines take only one network with the request
        mode = successor.config["HostConfig"]["NetworkMode"]
        first = {mode: others.pop(mode)} if mode in others else {}
        body = {**successor.config, "NetworkingConfig": {"EndpointsConfig": first}}
        container = str(self._api.create_container_from_config(body, name)["Id"])
        try:
            for network, endpoint in others.items():
                self._connect(container, network, endpoint)
            for archive in inline_files:
                self._api.put_archive(container, "/", archive)
        except BaseException:
            remove_container(self._engine, container)
            raise
        return container

    def _connect(self, container: str, network: str, endpoint: Json) -> None:
        fixed = endpoint["IPAMConfig"] or {}
        self._api.connect_container_to_network(
            container,
            network,
            ipv4_address=fixed.get("IPv4Address"),
            ipv6_address=fixed.get("IPv6Address"),
            aliases=endpoint["Aliases"],
            links=[link.partition(":")[::2] for link in endpoint["Links"] or ()],
            driver_opt=endpoint["DriverOpts"],
        )

    def _pack_inline_files(self, original: Json) -> list[bytes]:
        """Return archives of the configs and secrets that have no file. Compose writes them into a container, instead of mounting them."""
        model, service = self._read_model(), self._read_service(original)
        paths = []
        for section, folder in INLINE_FOLDERS.items():
            for use in service.get(section, ()):
                if "file" not in model[section][use["source"]]:
                    paths.append(posixpath.join(folder, use.get("target") or use["source"]))
        return [self._pack_file(original["Id"], path) for path in paths]

    def _pack_file(self, container: str, path: str) -> bytes:
        chunks, _ = self._api.get_archive(container, path)
        archive = BytesIO()
        with tarfile.open(fileobj=BytesIO(b"".join(chunks))) as read, tarfile.open(fileobj=archive, mode="w") as written:
            member = read.getmembers()[0]
            member.name = path.lstrip("/")  # so that missing folders are created
            written.addfile(member, read.extractfile(member))
        return archive.getvalue()
