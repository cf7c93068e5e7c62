"""Looks at the files of an image, without starting it."""

from __future__ import annotations

import contextlib
import posixpath
import tarfile
import tempfile
from collections.abc import Mapping

from docker.errors import NotFound

from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.helper import remove_container


def has_image_files(engine: Engine, image: str, folder: str, labels: Mapping[str, str]) -> bool:
    """Return whether an image has files below a folder, apart from hidden ones such as a new user's .profile."""
    host = engine.api.create_host_config(network_mode="none")
    with tempfile.TemporaryFile() as file:
        container = engine.api.create_container(image, entrypoint=["/never-started"], labels=dict(labels), host_config=host)["Id"]
        try:
            with contextlib.suppress(NotFound):
                file.writelines(engine.api.get_archive(container, folder)[0])
        finally:
            remove_container(engine, container)
        file.write(bytes(tarfile.RECORDSIZE))  # the end of an archive
        file.seek(0)
        with tarfile.open(fileobj=file, mode="r:") as archive:
            return any(not member.isdir() and not posixpath.basename(member.name).startswith(".") for member in archive)
