"""Tells which addresses and which storage belong to a project, since nothing else may be overwritten."""

from __future__ import annotations

import contextlib
import ipaddress
import os
import posixpath
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from pathlib import PurePosixPath
from typing import Any, NamedTuple

from docker.errors import NotFound

from splitbrain.harness.apps.recording.state.programs import run_in_container
from splitbrain.harness.apps.recording.state.restorable import UNTOUCHED, Site
from splitbrain.harness.apps.scenarios.application import Application
from splitbrain.harness.apps.scenarios.containers import ContainerApplication
from splitbrain.harness.apps.scenarios.queries import Server
from splitbrain.harness.clusters.docker.attached.attach import read_own_labels
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.host_paths import find_host_path
from splitbrain.harness.clusters.docker.engine.labels import PROJECT
from splitbrain.harness.clusters.docker.nodes.record import record_halt
from splitbrain.harness.core.errors import SetupError

ANONYMOUS = "com.docker.volume.anonymous"
MOUNT_OPTION = "--restore"


class Mount(NamedTuple):
    """A writable mount of a container.

    source   a volume's name, a folder of Docker's host, or "" for a tmpfs
    foreign  what it is, such as "the bind mount /srv/data", if it is neither the project's own nor named by the user; otherwise ""
    subpath  the folder of the volume that is mounted, or "" for all of it
    host_path  the folder of this machine that is mounted, or ""
    """

    path: str
    kind: str
    source: str
    foreign: str
    subpath: str = ""
    host_path: str = ""


class Project:
    """The containers of an application in Docker. `mounts` and `ids` are by container; `named` are the mounts that the user has named.

    `folders` are those of `named` that have the form SERVICE:/PATH, as the two parts.
    """

    def __init__(self, application: Application, run_id: str, named: Sequence[str] = ()) -> None:
        self.application = application
        self.run_id = run_id
        self.named = tuple(named)
        self.engine = Engine()
        self.databases: set[str] = set()  # the containers whose data is restored through their server
        self.data_paths: dict[str, set[str]] = {}  # where the server in each of those keeps its data
        self.unrecognized: dict[str, str] = {}  # a container that was found to run an unknown server -> a clause that says so
        self._halted: set[str] = set()
        parts = [name.partition(":/") for name in named]
        self.folders = [(service, posixpath.normpath(f"/{path.lstrip('/')}")) for service, mark, path in parts if mark]
        self.refresh()

    def refresh(self) -> None:
        """Inspect the containers again. One that was recreated keeps its name, and may have another id, address and mounts."""
        inspected = {}
        with self.engine.translate_errors("inspecting the containers"):
            for name in self.application.containers:
                with contextlib.suppress(NotFound):  # it was removed
                    inspected[name] = self.engine.api.inspect_container(name)
            self.ids: dict[str, str] = {name: each["Id"] for name, each in inspected.items()}
            projects = {self._find_project(each["Config"].get("Labels"), each.get("Image", "")) for each in inspected.values()}
            self.compose_projects: tuple[str, ...] = tuple(sorted(projects))  # for the manifest, by which `heal --compose` finds a copy
            self._projects = projects - {""}
            self.mounts = {
                name: [self._classify(mount, each) for mount in each.get("Mounts") or () if mount.get("RW", True)]
                for name, each in inspected.items()
            }
        self._hosts = {"", "localhost", *inspected, *(each["Config"]["Hostname"] for each in inspected.values())}
        for name, each in inspected.items():
            for network, settings in (each["NetworkSettings"].get("Networks") or {}).items():
                self._hosts |= {f"{name}.{network}", settings.get("IPAddress") or "", settings.get("GlobalIPv6Address") or ""}
        self._on_host = {name for name, each in inspected.items() if each["HostConfig"].get("NetworkMode") == "host"}

    def follow_recreated(self) -> None:
        """Refresh if a container was removed or recreated. This costs only one request if none was."""
        names = self.application.containers
        with self.engine.translate_errors("listing the containers"):
            listed = self.engine.api.containers(all=True, filters={"name": list(names)})
        ids = {name[1:]: container["Id"] for container in listed for name in container["Names"] if name[1:] in names}
        if ids != self.ids:
            self.refresh()

    def owns_volume(self, name: str) -> bool:
        """Return True if a volume exists, and is the project's own."""
        with self.engine.translate_errors(f"inspecting the volume {name}"), contextlib.suppress(NotFound):
            return not self._describe_foreign_volume(name)
        return False

    @contextlib.contextmanager
    def halt(self, name: str, keep_mounted: bool) -> Iterator[None]:
        """Keep a container from running during a block, and then start it anew, also if this process dies. Blocks may be nested.

        With `keep_mounted`, its own file system can be reached during the block.
        """
        assert isinstance(self.application, ContainerApplication)
        with contextlib.ExitStack() as stack:
            if name not in self._halted:
                stack.enter_context(record_halt(self.engine, self.run_id, os.getpid(), name))
                stack.enter_context(self.application.reboot(name, keep_mounted))
                self._halted.add(name)
                stack.callback(self._halted.remove, name)
            yield

    def check_named(self) -> None:
        """Raise SetupError if the user has named a mount that no container has. A copy has its own in place of the original's."""
        if self.application.copy is not None:
            return
        mounts = [mount for each in self.mounts.values() for mount in each]
        if unknown := [name for name in self.named if ":/" not in name and not any(_is_named(mount, [name]) for mount in mounts)]:
            sources = ", ".join(sorted({mount.source for mount in mounts if mount.foreign})) or "none"
            raise SetupError(f"no container of the project writes to a mount {unknown[0]}", UNTOUCHED, f"those to name are: {sources}")

    def list_named_sources(self) -> tuple[str, ...]:
        """Return the named mounts as Docker has them, which does not depend on the current folder."""
        sources = {mount.source for each in self.mounts.values() for mount in each if _is_named(mount, self.named)}
        return (*sorted(sources), *(name for name in self.named if ":/" in name))

    def build_site(self, container: str, locate: Callable[[], Server]) -> Site:
        """Return the site of a container's database server."""
        service = self.application.get_service(container)
        if container in self._on_host:
            problem = f"{service} uses the host's network, so its clients cannot be told from those outside the project"
            raise SetupError(problem, UNTOUCHED, "remove its `network_mode: host`")
        self.databases.add(container)
        return Site(
            service,
            locate,
            self.is_inside,
            check_paths=partial(self.check_paths, container),
            run_program=partial(run_in_container, self.engine, container),
            container=container,
            list_hosts=partial(self._list_own_hosts, container),
        )

    def is_inside(self, host: str) -> bool:
        """Return True if a client's address or name, as a server in a container shows it, is that of a container of the project."""
        with contextlib.suppress(ValueError):
            address = ipaddress.ip_address(host)
            address = getattr(address, "ipv4_mapped", None) or address
            if address.is_loopback:
                return True
            host = str(address)
        if host not in self._hosts:  # a container may have got another address
            self.refresh()
        return host in self._hosts

    def check_paths(self, container: str, paths: Iterable[str]) -> None:
        """Raise SetupError if a path, or something below it, is on a mount that must not be overwritten."""
        for path in map(PurePosixPath, paths):
            self.data_paths.setdefault(container, set()).add(str(path))
            above = [mount for mount in self.mounts[container] if path.is_relative_to(mount.path)]
            below = [mount for mount in self.mounts[container] if path in PurePosixPath(mount.path).parents]
            for mount in (*sorted(above, key=lambda mount: len(mount.path))[-1:], *below):
                if mount.foreign:
                    problem = f"{self.application.get_service(container)} keeps its data on {mount.foreign}, which is not the project's own"
                    raise SetupError(problem, UNTOUCHED, f"if that data may be overwritten, add {MOUNT_OPTION} {mount.source}")

    def _find_project(self, labels: dict[str, str] | None, image: str) -> str:
        return read_own_labels(self.engine, labels, image).get(PROJECT, "")

    def _list_own_hosts(self, container: str) -> list[str]:
        """Return the addresses at which a container reaches itself."""
        with self.engine.translate_errors(f"inspecting {container}"):
            networks = self.engine.api.inspect_container(container)["NetworkSettings"].get("Networks") or {}
        return ["127.0.0.1", *(network["IPAddress"] for network in networks.values() if network.get("IPAddress"))]

    def _classify(self, mount: dict[str, Any], container: dict[str, Any]) -> Mount:
        kind = mount.get("Type", "bind")
        source = mount.get("Name") or mount.get("Source") or ""
        path = mount["Destination"]
        labels = container["Config"].get("Labels") or {}
        found = Mount(path, kind, source, "")
        if self.application.copy is not None:  # all that it can write is private
            return found._replace(subpath=_read_subpath(container, path))
        if kind == "volume":
            options = self.engine.api.inspect_volume(source).get("Options") or {}
            found = found._replace(foreign=self._describe_foreign_volume(source), subpath=_read_subpath(container, path))
            if "bind" in options.get("o", ""):
                found = found._replace(host_path=find_host_path(options.get("device", ""), path, labels, self.named))
        elif kind != "tmpfs":
            host_path = find_host_path(source, path, labels, self.named)
            found = found._replace(foreign=f"the bind mount {host_path}", host_path=host_path)
        return found._replace(foreign="") if _is_named(found, self.named) else found

    def _describe_foreign_volume(self, name: str) -> str:
        volume = self.engine.api.inspect_volume(name)
        labels = volume.get("Labels") or {}
        options = volume.get("Options") or {}
        is_anonymous = ANONYMOUS in labels or has_generated_name(name)
        if not is_anonymous and labels.get(PROJECT) not in self._projects:
            return f"the external volume {name}"
        if volume.get("Driver") != "local" or (options.get("device") and options.get("type") != "tmpfs"):
            return f"the volume {name}, a mount of {options.get('device') or 'the driver ' + volume['Driver']}"
        for user in self.engine.api.containers(all=True, filters={"volume": name}):
            if user["Names"][0].startswith(f"/sb-{self.run_id}-"):  # our own helper
                continue
            project = self._find_project(user.get("Labels"), user.get("ImageID", ""))
            if user["Id"] not in self.ids.values() and project not in self._projects:
                return f"the volume {name}, shared with {user['Names'][0].lstrip('/')}"
        return ""


def has_generated_name(volume: str) -> bool:
    """Return True for the name of an anonymous volume."""
    return len(volume) == 64 and not volume.strip("0123456789abcdef")


def _read_subpath(container: dict[str, Any], path: str) -> str:
    """Return the subpath of the volume at a path, which Docker shows only among the mounts that were asked for."""
    for asked in container["HostConfig"].get("Mounts") or ():
        if posixpath.normpath(asked["Target"]) == path:
            subpath: str = (asked.get("VolumeOptions") or {}).get("Subpath") or ""
            return posixpath.normpath(f"/{subpath}").lstrip("/")
    return ""


def _is_named(mount: Mount, named: Sequence[str]) -> bool:
    spellings = {spelling for name in named if name for spelling in (name, os.path.abspath(name), os.path.realpath(name))}
    return mount.source in spellings or (mount.kind == "bind" and mount.host_path in spellings)
