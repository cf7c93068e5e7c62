"""Creates a run's directory on an ssh host, and copies files into it by sftp.

The fault agent, the supervisor, and a target's files and programs all go into this one directory; nothing is installed. The directory must
be new, because an existing one belongs to another run.
"""

from __future__ import annotations

import contextlib
import importlib.util
import io
import posixpath
import re
import zipfile
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import paramiko

from splitbrain.harness.clusters.install.scripts import pack_script
from splitbrain.harness.clusters.ssh.connection import SSH_ERRORS, Connection, ssh_error_reason
from splitbrain.harness.core.errors import SetupError

DIRECTORY_PREFIX = "/var/tmp/splitbrain-"  # unlike /tmp, /var/tmp is usually on a disk, so that a database's fsync has an effect
_RUN = re.compile(r"[a-z0-9]+")


def run_directory(run_id: str) -> str:
    """Return the run's directory on a host."""
    assert _RUN.fullmatch(run_id), run_id
    return f"{DIRECTORY_PREFIX}{run_id}"


def agent_archive() -> bytes:
    """Return the fault agent as a zip file that Python can run. The agent is located without importing it."""
    spec = importlib.util.find_spec("splitbrain.nemeses")
    assert spec is not None and spec.submodule_search_locations
    folder = Path(next(iter(spec.submodule_search_locations))) / "agent"
    return make_zip({str(path.relative_to(folder)): path.read_bytes() for path in sorted(folder.rglob("*.py"))})


def make_zip(files: Mapping[str, bytes]) -> bytes:
    """Return a zip of these files. The same files always give the same bytes."""
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w", zipfile.ZIP_DEFLATED) as packed:
        for name, content in files.items():
            packed.writestr(zipfile.ZipInfo(name), content)
    return buffer.getvalue()


def read_module_source(module: str) -> bytes:
    """Return the source of a module of this package, to be run on a host where Splitbrain is not installed."""
    return pack_script(Path(__file__).with_name(f"{module}.py"))


class SftpSession:
    """One sftp session."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        try:
            self._sftp: Any = paramiko.SFTPClient.from_transport(connection.transport)
        except SSH_ERRORS as error:
            problem = f"{connection.host} does not support sftp: {ssh_error_reason(error)}"
            raise SetupError(problem, "nothing was started", "add to its sshd_config: Subsystem sftp internal-sftp") from error

    @contextlib.contextmanager
    def _translate_errors(self, action: str) -> Iterator[None]:
        try:
            yield
        except SSH_ERRORS as error:
            problem = f"{action} on {self._connection.host} failed: {ssh_error_reason(error)}"
            raise SetupError(problem, "nothing was started", "check the free disk space and the permissions of /var/tmp") from error

    def make_directory(self, path: str) -> None:
        """Create a directory. Raise SetupError if it exists."""
        with self._translate_errors(f"making {path}"):
            try:
                self._sftp.mkdir(path, 0o755)
            except OSError as error:
                if self._exists(path):
                    problem = f"{path} already exists on {self._connection.host}"
                    raise SetupError(
                        problem, "nothing was started", "list each machine once: two entries of --ssh-hosts may be the same machine"
                    ) from None
                raise error

    def write(self, path: str, content: bytes, mode: int = 0o644) -> None:
        """Write a file, and create its folders."""
        with self._translate_errors(f"writing {path}"):
            self._make_folders(posixpath.dirname(path))
            with self._sftp.open(path, "wb") as file:
                file.set_pipelined(True)
                file.write(content)
            self._sftp.chmod(path, mode)

    def _make_folders(self, folder: str) -> None:
        if folder not in ("", "/") and not self._exists(folder):
            self._make_folders(posixpath.dirname(folder))
            self._sftp.mkdir(folder, 0o755)

    def _exists(self, path: str) -> bool:
        try:
            self._sftp.stat(path)
        except FileNotFoundError:
            return False
        return True

    def close(self) -> None:
        """End the session; the connection stays."""
        self._sftp.close()
