"""Renews an image's files in a volume that Splitbrain has added, when its container gets another image.

Docker fills a volume only once. One on /app, added for /app/data, would therefore hide the new release's /app/server. So whatever differs
between the two images is changed in the volume too. Within a data folder that holds only for programs and settings, since the other files
that an image has there are the server's first data.
"""

from __future__ import annotations

import contextlib
import hashlib
import posixpath
import re
import tarfile
import tempfile
from collections.abc import Collection, Iterator, Mapping
from typing import IO, NamedTuple

from docker.errors import NotFound
from docker.types import Mount

from splitbrain.harness.clusters.attached.data_folders import is_within
from splitbrain.harness.clusters.docker.engine import Engine
from splitbrain.harness.clusters.docker.helper import remove_container, run_once
from splitbrain.harness.core.errors import SetupError

PROGRAM_START = (b"\x7fELF", b"#!")
PROGRAM_OR_SETTINGS = re.compile(r".*\.(sh|pyc?|[cm]?js|ts|rb|php|pl|lua|jar|class|beam|dll|wasm|conf|cnf|cfg|ini|ya?ml|toml|properties)")
VOLUME_IN_HELPER = "/volume"
PATHS_PER_COMMAND = 2000


class AddedVolume(NamedTuple):
    """A volume that is mounted at `point` for the sake of the folders `data`. Compose has written the files `inline` into the container."""

    name: str
    point: str
    data: Collection[str]
    inline: Collection[str] = ()


def renew_image_files(engine: Engine, volume: AddedVolume, old_image: str, new_image: str, labels: Mapping[str, str]) -> None:
    """Apply the difference between the images to the volume. Docker's exceptions propagate."""
    with (
        _read_folder(engine, old_image, volume.point, labels) as old,
        _read_folder(engine, new_image, volume.point, labels) as new,
        tempfile.TemporaryFile() as archive,
    ):
        dropped = write_difference(old, new, volume, archive)
        for start in range(0, len(dropped), PATHS_PER_COMMAND):
            _remove_files(engine, volume, dropped[start : start + PATHS_PER_COMMAND], labels)
        archive.seek(0)
        # In the node's own container, the files could land in another mount below this one.
        with _create_unstarted(engine, old_image, labels, Mount(volume.point, volume.name, no_copy=True)) as container:
            engine.api.put_archive(container, posixpath.dirname(volume.point), archive)


def has_image_files(engine: Engine, image: str, folder: str, labels: Mapping[str, str]) -> bool:
    """Return whether an image has files below a folder, apart from hidden ones such as a new user's .profile."""
    with _read_folder(engine, image, folder, labels) as archive:
        return any(not member.isdir() and not posixpath.basename(member.name).startswith(".") for member in archive)


def write_difference(old: tarfile.TarFile, new: tarfile.TarFile, volume: AddedVolume, archive: IO[bytes]) -> list[str]:
    """Write the new and changed files as a tar archive, and return the paths of those that the new image has dropped."""
    before, after = _list_renewable(old, volume), _list_renewable(new, volume)
    with tarfile.open(fileobj=archive, mode="w") as written:
        for member in new:
            if member.name in after and after[member.name] != before.get(member.name):
                written.addfile(member, new.extractfile(member) if member.isfile() else None)
    dropped = before.keys() - set(new.getnames())
    return [_get_path(member, volume) for member in old if member.name in dropped and not member.isdir()]


def _list_renewable(image: tarfile.TarFile, volume: AddedVolume) -> dict[str, tuple[object, ...]]:
    """Return the name of each member that belongs to the release -> what tells its versions apart."""
    versions: dict[str, tuple[object, ...]] = {}
    for member in image.getmembers():
        path, start, digest = _get_path(member, volume), b"", hashlib.sha256()
        if (member.isfile() or member.islnk()) and (content := image.extractfile(member)):
            while block := content.read(1 << 20):
                start = start or block
                digest.update(block)
        is_of_release = member.issym() or start.startswith(PROGRAM_START) or PROGRAM_OR_SETTINGS.fullmatch(path)
        is_data = not is_of_release and any(is_within(path, folder) for folder in volume.data)
        if not is_data and path != volume.point and path not in volume.inline:
            versions[member.name] = (member.type, member.mode, member.uid, member.gid, member.linkname, digest.digest())
    return versions


def _get_path(member: tarfile.TarInfo, volume: AddedVolume) -> str:
    return posixpath.join(posixpath.dirname(volume.point), member.name)


@contextlib.contextmanager
def _read_folder(engine: Engine, image: str, folder: str, labels: Mapping[str, str]) -> Iterator[tarfile.TarFile]:
    """Yield an image's folder as an archive, which is empty if the image lacks it."""
    with tempfile.TemporaryFile() as file:
        with _create_unstarted(engine, image, labels) as container, contextlib.suppress(NotFound):
            file.writelines(engine.api.get_archive(container, folder)[0])
        file.write(bytes(tarfile.RECORDSIZE))  # the end of an archive
        file.seek(0)
        with tarfile.open(fileobj=file, mode="r:") as archive:
            yield archive


@contextlib.contextmanager
def _create_unstarted(engine: Engine, image: str, labels: Mapping[str, str], *mounts: Mount) -> Iterator[str]:
    host = engine.api.create_host_config(mounts=list(mounts), network_mode="none")
    container = engine.api.create_container(image, entrypoint=["/never-started"], labels=dict(labels), host_config=host)["Id"]
    try:
        yield container
    finally:
        remove_container(engine, container)


def _remove_files(engine: Engine, volume: AddedVolume, paths: Collection[str], labels: Mapping[str, str]) -> None:
    command = ["rm", "-f", *(VOLUME_IN_HELPER + path.removeprefix(volume.point) for path in paths)]
    result = run_once(engine, command, labels, {"binds": [f"{volume.name}:{VOLUME_IN_HELPER}:nocopy"], "cap_add": ["FOWNER"]})
    if result.code:
        raise SetupError(f"the old image's files could not be removed from {volume.point}: {result.err.strip()}")
