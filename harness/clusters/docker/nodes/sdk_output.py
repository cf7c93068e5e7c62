"""Reads what the programs in a run's containers write through an Antithesis SDK.

Created containers write to a volume that the fault agent mounts too. So their output outlasts them, and a program without an SDK costs no
call to the Engine. An attached container is read only if it sets the variable itself. Its file is copied out through the Engine whenever
it changes, which also works while the container is down, and it is never modified.
"""

from __future__ import annotations

import asyncio
import contextlib
import io
import posixpath
import tarfile
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import PurePosixPath
from typing import Any

from docker.errors import NotFound

from splitbrain.harness.clusters.backends.agent import AgentBackend
from splitbrain.harness.clusters.backends.agent_link import AgentError, AgentGone
from splitbrain.harness.clusters.docker.engine.container_files import stat_path
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.nodes.created import SDK_FOLDER, read_first_file
from splitbrain.harness.clusters.docker.nodes.watch import DOCKER_ERRORS
from splitbrain.harness.core.error_words import explain_error
from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.events.run import Untested
from splitbrain.harness.core.protocols.cluster import SdkOutput
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.util.sdk_output import VARIABLE, Tail, make_piece

MAX_FILE_BYTES = 64 << 20
PAUSE_FACTOR, MAX_PAUSE_S = 4, 5.0  # pause this many times as long as a read took: the Engine locks the container meanwhile
READ_ERRORS = (*DOCKER_ERRORS, tarfile.TarError)
REPORTED_FAILURES = 3  # in a row; a single read fails if the file is emptied while it is copied
HIDDEN_FOLDERS = ("/dev", "/proc")  # the Engine does not copy from these, nor from a tmpfs


class CreatedOutput:
    """The output of containers that the run created."""

    def __init__(self, plane: AgentBackend, nodes: Sequence[Node]) -> None:
        self._plane, self._nodes = plane, [node.name for node in nodes]

    async def prepare_start(self, nodes: Sequence[str]) -> None:
        """Make way for these nodes' new processes. They must start even if the agent is lost."""
        with contextlib.suppress(AgentError, AgentGone):
            await self._plane.read("sdk_prepare", folders=[f"{SDK_FOLDER}/{node}" for node in nodes])

    async def read(self) -> list[SdkOutput]:
        """Return what is new."""
        answer = await self._plane.read("sdk_read", folders=[f"{SDK_FOLDER}/{node}" for node in self._nodes])
        return [SdkOutput((node,), piece) for node, pieces in zip(self._nodes, answer["pieces"], strict=True) for piece in pieces]


class AttachedFile:
    """The file to which one attached container writes, or several that mount it. Its calls block."""

    def __init__(self, engine: Engine, container: str, path: str) -> None:
        self._engine, self._container, self.path = engine, container, path
        self.nodes: tuple[str, ...] = ()
        self._tail = Tail()
        self._version: Mapping[str, Any] | None = None
        self._earlier = b""  # the content from before the run, as far as the file has never been shorter

    def read(self, is_earlier: bool = False) -> list[SdkOutput]:
        """Return what is new. Raise one of READ_ERRORS if the file cannot be read."""
        try:
            version = stat_path(self._engine, self._container, self.path)
        except NotFound:  # the program may create it later
            return []
        if version == self._version:
            return []
        stream, description = self._engine.api.get_archive(self._container, self.path)
        with contextlib.closing(stream):
            if description["size"] > MAX_FILE_BYTES:
                raise ValueError(f"it is larger than {MAX_FILE_BYTES >> 20} MB")
            content = read_first_file(b"".join(stream))
        self._version = version
        return self._find_new_parts(content, is_earlier)

    def _find_new_parts(self, content: bytes, is_earlier: bool) -> list[SdkOutput]:
        """Return the parts of the content that are new. No failure from before the run may pass for one of the run."""
        self._earlier = content if is_earlier else self._earlier[: len(content)]
        file, outputs = io.BytesIO(content), []
        shown = None
        while (part := self._tail.read(file))[1]:
            offset, end = part[0], part[0] + len(part[1])
            if shown is None:  # after a process has written over the beginning of the file, the rest is read again
                shown = content if is_earlier or offset >= len(self._earlier) else blank_kept_lines(content, self._earlier)
            is_last = is_earlier and end == len(content)  # a line without an end must not wait for the run's output
            outputs.append(SdkOutput(self.nodes, make_piece(self.path, offset, shown[offset:end], is_last), is_earlier))
        return outputs


class AttachedOutput:
    """The output of those attached containers that set the variable."""

    def __init__(self, engine: Engine, nodes: Sequence[Node], emit: Emit) -> None:
        self._engine, self._unopened, self._emit = engine, list(nodes), emit
        self._files: list[AttachedFile] = []
        self._unread: list[SdkOutput] = []
        self._failures: Counter[AttachedFile] = Counter()  # in a row
        self._lock = asyncio.Lock()
        self._next_read_s = 0.0

    async def _open(self) -> None:
        """Find the files, and read what is in them already, so that it is not blamed on the run."""
        files: dict[tuple[str, str], AttachedFile] = {}
        nodes, self._unopened = self._unopened, []
        for node in nodes:
            try:
                inspection = await asyncio.to_thread(self._engine.api.inspect_container, node.label)
            except NotFound:  # a job that has ended and removed itself
                continue
            except DOCKER_ERRORS as error:
                self._warn((node.name,), explain_error(error))
                continue
            path = find_output_path(inspection)
            if path and is_hidden(path, inspection):
                self._warn((node.name,), f"Docker cannot copy {path}, which is not on a disk")
            elif path:
                files.setdefault(identify_file(path, inspection), AttachedFile(self._engine, node.label, path)).nodes += (node.name,)
        for file in files.values():
            try:
                earlier = await asyncio.to_thread(file.read, True)
                # An empty piece tells the reader to expect output, so that it can report a file that is never written.
                self._unread += earlier or [SdkOutput(file.nodes, make_piece(file.path, 0, b""), is_earlier=True)]
                self._files.append(file)
            except READ_ERRORS as error:
                self._warn(file.nodes, f"{file.path}: {explain_error(error)}")

    async def prepare_start(self, nodes: Sequence[str]) -> None:
        """Read these nodes' files, which their next start may empty."""
        await self._read_files([file for file in self._files if not set(nodes).isdisjoint(file.nodes)])

    async def read(self) -> list[SdkOutput]:
        """Return what is new. The first call returns what was written before it."""
        await self._open()
        await asyncio.sleep(max(0.0, self._next_read_s - time.monotonic()))
        began_s = time.monotonic()
        await self._read_files(self._files)
        self._next_read_s = time.monotonic() + min(MAX_PAUSE_S, PAUSE_FACTOR * (time.monotonic() - began_s))
        unread, self._unread = self._unread, []
        return unread

    async def _read_files(self, files: Sequence[AttachedFile]) -> None:
        for file in files:
            async with self._lock:
                try:
                    self._unread += await asyncio.to_thread(file.read)
                    self._failures[file] = 0
                except READ_ERRORS as error:
                    self._failures[file] += 1
                    if self._failures[file] == REPORTED_FAILURES:
                        self._warn(file.nodes, f"{file.path}: {explain_error(error)}")

    def _warn(self, nodes: Sequence[str], why: str) -> None:
        self._emit(Untested(says=f"assertions of {' and '.join(nodes)} could not be read, so a failed one may be missing: {why}"))


def blank_kept_lines(content: bytes, earlier: bytes) -> bytes:
    """Return a file's content with spaces in place of the lines of its earlier content that are still in their place."""
    blanked, offset = bytearray(content), 0
    for line in earlier.split(b"\n"):
        if content.startswith(line, offset) and line.rstrip().endswith(b"}"):  # a torn line may be the beginning of a new one
            blanked[offset : offset + len(line)] = b" " * len(line)
        offset += len(line) + 1
    return bytes(blanked)


def find_output_path(inspection: Mapping[str, Any]) -> str:
    """Return the absolute path that a container's variable names, or "". The container is given by its `docker inspect` output."""
    config = inspection["Config"]
    env = dict(entry.partition("=")[::2] for entry in config.get("Env") or ())
    if not env.get(VARIABLE):
        return ""
    return str(posixpath.normpath(posixpath.join(config.get("WorkingDir") or "/", env[VARIABLE])))


def is_hidden(path: str, inspection: Mapping[str, Any]) -> bool:
    """Return whether a path is on a file system that only the container's processes see."""
    in_memory = [mount["Destination"] for mount in inspection.get("Mounts") or () if mount["Type"] == "tmpfs"]
    folders = (*HIDDEN_FOLDERS, *in_memory, *(inspection["HostConfig"].get("Tmpfs") or ()))
    return any(PurePosixPath(path).is_relative_to(folder) for folder in folders)


def identify_file(path: str, inspection: Mapping[str, Any]) -> tuple[str, str]:
    """Return a key that is equal for the containers which mount the same file."""
    mounts = [mount for mount in inspection.get("Mounts") or () if PurePosixPath(path).is_relative_to(mount["Destination"])]
    mount = max(mounts, key=lambda mount: len(mount["Destination"]), default=None)
    if mount is None or not mount.get("Source"):
        return inspection["Id"], path
    return "", posixpath.normpath(posixpath.join(mount["Source"], posixpath.relpath(path, mount["Destination"])))
