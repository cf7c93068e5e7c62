"""Reads files of a container through the Engine. That needs no program in the container, and works after its end too."""

from __future__ import annotations

import contextlib
import io
import posixpath
import tarfile
import tempfile
from collections.abc import Iterator, Mapping
from typing import IO, Any

from docker.errors import APIError, create_api_error_from_http_exception
from docker.utils import decode_json_header
from requests import HTTPError

from splitbrain.harness.clusters.docker.engine.engine import Engine

HEADER_BYTES = 1 << 14  # what an archive may add to a file
MAX_BYTES_IN_MEMORY = 1 << 20
DIRECTORY_BIT = 1 << 31  # in Go's file modes

_texts: dict[tuple[str, str], tuple[Mapping[str, Any], str]] = {}  # (container, path) -> its status when it was read, and its text


def stat_path(engine: Engine, container: str, path: str) -> Mapping[str, Any]:
    """Return the "size", "mode", "mtime" and "linkTarget" of a path. Raise NotFound if it is missing. Docker's SDK has no such call."""
    api = engine.api
    response = api.head(f"{api.base_url}/v{api.api_version}/containers/{container}/archive", params={"path": path}, timeout=api.timeout)
    try:
        response.raise_for_status()
    except HTTPError as error:
        raise create_api_error_from_http_exception(error) from error
    return dict(decode_json_header(response.headers["X-Docker-Container-Path-Stat"]))


def is_folder(status: Mapping[str, Any]) -> bool:
    """Return whether a result of `stat_path` is that of a folder, and not of a link to one."""
    return bool(status["mode"] & DIRECTORY_BIT)


def read_small_file(engine: Engine, container: str, path: str, max_bytes: int) -> str | None:
    """Return the text of a file in a container, or None if it is missing, too large or not text. Links are followed.

    The Engine starts a process for each file that it hands out, so an unchanged one is not fetched again. Forks inherit that knowledge.
    """
    try:
        status = stat_path(engine, container, path)
        if status.get("linkTarget"):  # the Engine has resolved all links, within the container
            path = status["linkTarget"]
            status = stat_path(engine, container, path)
        if status["size"] > max_bytes:
            return None
        known_status, text = _texts.get((container, path), (None, ""))
        if status != known_status:
            text = _fetch_text(engine, container, path)
            _texts[container, path] = status, text
    except (APIError, tarfile.TarError, KeyError, UnicodeDecodeError):
        return None
    return text


def _fetch_text(engine: Engine, container: str, path: str) -> str:
    stream, _ = engine.api.get_archive(container, path)
    with tarfile.open(fileobj=io.BytesIO(b"".join(stream))) as tar:
        content = tar.extractfile(tar.next() or "")
        return content.read().decode() if content else ""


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
