"""Finds the per-user folder for records that must be kept outside every store."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Iterator
from pathlib import Path

from splitbrain.harness.core.util.private_folders import PRIVATE_MODE, hide_from_git


def list_state_folders() -> Iterator[Path]:
    """Yield $XDG_STATE_HOME/splitbrain, and then a temporary folder in case that cannot be written. Neither need exist."""
    state = os.environ.get("XDG_STATE_HOME", "")
    base = state if os.path.isabs(state) else os.path.expanduser("~/.local/state")
    if os.path.isabs(base):
        yield Path(base, "splitbrain")
    temporary = os.environ.get("TMPDIR", "")
    base_hash = hashlib.sha256(base.encode(errors="replace")).hexdigest()[:8]
    yield Path(temporary if os.path.isabs(temporary) else "/tmp", f"splitbrain-state-{os.geteuid()}-{base_hash}")


def prepare_state_folder(folder: Path) -> bool:
    """Create one of the state folders if it is missing, and return whether it can be trusted. Raise OSError if that fails."""
    folder.mkdir(mode=PRIVATE_MODE, parents=True, exist_ok=True)
    if not is_private(folder):
        return False
    hide_from_git(folder)  # a home folder or a CI job's state may lie in a repository
    return True


def is_private(folder: Path) -> bool:
    """Return whether nobody but the user can add an entry to the folder."""
    try:
        return all(status.st_uid == os.geteuid() for status in (folder.lstat(), folder.stat())) and not folder.stat().st_mode & 0o022
    except OSError:
        return False
