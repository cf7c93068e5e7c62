"""The folder in which local nodes keep their files. That is the run's own folder, unless its privacy could lock them out.

Many servers refuse to run as root, so their scripts switch to another user, who cannot enter a private folder. Root's nodes therefore use
a path in the temporary folder. In a sandbox, their usual folder is mounted there: the files stay on the store's disk, and nobody outside
the sandbox sees them. The run holds a lock on that path, so that `heal` can tell whether it is alive.
"""

from __future__ import annotations

import contextlib
import fcntl
import glob
import os
import shutil
import tempfile
from pathlib import Path

from splitbrain.harness.clusters.local.sandbox import MNT_DETACH, call_libc
from splitbrain.harness.core.protocols.cluster import Say

PREFIX = "splitbrain-work-"
MODE = 0o711
MS_BIND = 0x1000
USER_MAP = Path("/proc/self/uid_map")


class WorkFolder:
    """`path` is where the nodes see their files, between `create` and `remove`."""

    def __init__(self, usual: Path, run_id: str, is_in_sandbox: bool) -> None:
        self.path = self._usual = usual.resolve()
        if _can_switch_user():
            self.path = Path(tempfile.gettempdir(), f"{PREFIX}{run_id}-{os.urandom(8).hex()}").resolve()
        self._is_in_sandbox = is_in_sandbox
        self._undo = contextlib.ExitStack()

    def create(self) -> None:
        """Create the folder. Raise OSError if that fails."""
        self._create_folder(self.path)
        if self.path == self._usual:
            return
        self._undo.callback(os.close, _lock_folder(self.path))
        if self._is_in_sandbox:
            self._create_folder(self._usual)
            call_libc("mount", os.fsencode(self._usual), os.fsencode(self.path), None, MS_BIND, None)
            self._undo.callback(call_libc, "umount2", os.fsencode(self.path), MNT_DETACH)

    def remove(self) -> None:
        """Remove the folder with its files, if it exists."""
        with contextlib.suppress(OSError):
            self._undo.close()

    def _create_folder(self, folder: Path) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self._undo.callback(shutil.rmtree, folder, ignore_errors=True)
        with contextlib.suppress(OSError):  # some file systems have no modes
            folder.chmod(MODE)


def remove_abandoned_folders(say: Say, only: str = "") -> tuple[int, int]:
    """Remove what this user's dead runs have left in the temporary folder. Return the counts (removed, failed). `only` is a run id."""
    removed = failed = 0
    for folder in Path(tempfile.gettempdir()).glob(f"{PREFIX}{glob.escape(only) or '*'}-*"):
        if not _is_abandoned(folder):
            continue
        shutil.rmtree(folder, ignore_errors=True)
        if folder.exists():
            failed += 1
            say(f"the folder {folder} could not be removed")
        else:
            removed += 1
            say(f"removed the folder {folder}")
    return removed, failed


def _is_abandoned(folder: Path) -> bool:
    try:
        if folder.lstat().st_uid != os.geteuid():
            return False
        os.close(_lock_folder(folder))
    except OSError:
        return False
    return True


def _lock_folder(folder: Path) -> int:
    """Return a descriptor that holds the folder's lock. Raise OSError if another has it, or if the path is a link or a file."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError:
        os.close(descriptor)
        raise
    return descriptor


def _can_switch_user() -> bool:
    """Return whether this process is root, and there are other users. In an ordinary user's sandbox, root is the only one."""
    if os.geteuid() != 0:
        return False
    return not USER_MAP.exists() or sum(map(int, USER_MAP.read_text().split()[2::3])) > 1
