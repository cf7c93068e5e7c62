"""Reads files of a container through the Engine. That needs no program in the container, and works after its end too."""

from __future__ import annotations

import contextlib
import posixpath
import tarfile
import tempfile
from collections.abc import Iterator
from typing import IO

from docker.errors import APIError

from splitbrain.harness.clusters.docker.engine.engine import Engine

HEADER_BYTES = 1 << 14  # what an archive may add to a file
MAX_BYTES_IN_MEMORY = 1 << 20


def open_files(engine: Engine, container: str, path: str, max_bytes: int) -> Iterator[tuple[str, IO[bytes]]]:
    """Yield the regular files at or below a path, each with its own path. There are none if it is missing, or larger than the limit."""
    with contextlib.suppress(APIError, tarfile.TarError), tempfile.SpooledTemporaryFile(MAX_BYTES_IN_MEMORY) as archive:
        stream, stat = engine.api.get_archive(container, path)
        with contextlib.closing(stream):  # the container is locked until the response ends
            for chunk in stream:
                archive.write(chunk)
                if stat["size"] > max_bytes or archive.tell() > max_bytes + HEADER_BYTES:
                    return
        archive.seek(0)
        with tarfile.open(fileobj=archive) as tar:
            for member in tar:
                if member.isfile() and (file := tar.extractfile(member)):
                    yield posixpath.join(posixpath.dirname(path), member.name), file
