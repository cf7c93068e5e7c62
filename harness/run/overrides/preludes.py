"""Gives a container what must be there before its server starts. All of it is in the override, which so needs no other file."""

from __future__ import annotations

import posixpath
import shlex

from splitbrain.harness.clusters.attached.data_folders import is_within
from splitbrain.harness.clusters.docker.compose.model import escape_dollars
from splitbrain.harness.clusters.docker.copies.disks.disks_folders import get_target, list_tmpfs_points
from splitbrain.harness.run.overrides import scripts
from splitbrain.harness.run.overrides.errors import Unwritable
from splitbrain.harness.run.overrides.services import Insertion, Service, make_digest

WRITABLE_FOLDER = "/tmp"
FIRST_WITH_INLINE_CONFIGS = (2, 23, 1)  # https://docs.docker.com/reference/compose-file/configs/


def add_prelude(service: Service, script: str) -> None:
    """Run a shell script at each start, before the entry point. If it fails, the server does not start."""
    if not service.launch.has_shell:
        raise Unwritable(f"it needs `sh` in the image of {service.name}")
    variable = f"FIX_PRELUDE_{make_digest(script).upper()}"
    service.set_variable(variable, escape_dollars(script))
    wrapper = ["sh", "-c", f'sh -ec "$${variable}" && exec "$$@"', scripts.PRELUDE]
    entrypoint = scripts.split_command(service.get_command("entrypoint"))
    scripts.set_command(service, "entrypoint", [*wrapper, *entrypoint], [Insertion(f"{' '.join(wrapper)} ")])


def can_write_files(service: Service) -> bool:
    """Return whether a prelude can write into WRITABLE_FOLDER."""
    return service.launch.has_shell and (not service.settings.get("read_only") or WRITABLE_FOLDER in list_tmpfs_points(service.settings))


def format_writing(path: str, content: str) -> str:
    """Return the lines of a prelude that write a file."""
    return f"mkdir -p {shlex.quote(posixpath.dirname(path))}\nprintf %s {shlex.quote(content)} > {shlex.quote(path)}\n"


def add_config(service: Service, path: str, content: str) -> None:
    """Have Compose copy a file into each new container."""
    version = service.project.compose.version
    if version and version < FIRST_WITH_INLINE_CONFIGS:
        needed = ".".join(map(str, FIRST_WITH_INLINE_CONFIGS))
        raise Unwritable(f"only Compose {needed} or later can give {service.name} a file from an override")
    if service.settings.get("read_only"):
        raise Unwritable(f"{service.name} is read_only, so Compose cannot give it a file from an override")
    points = [*map(get_target, service.settings.get("volumes", ())), *service.launch.image_volumes]
    if service.settings.get("volumes_from") or any(is_within(path, point) for point in points):  # it would overwrite the user's file
        raise Unwritable(f"{path} may be in a mount of {service.name}, so the configuration must be changed in place")
    service.configs[path] = content
