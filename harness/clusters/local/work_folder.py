"""Chooses where local nodes keep their files. That is the run's own folder, unless its privacy would lock them out.

Many servers refuse to run as root. Their scripts then enter a user namespace, or switch to another user where namespaces are forbidden.
The first cannot enter a private folder that root has given to the user of `sudo`, and the second cannot enter any.
"""

from __future__ import annotations

import glob
import os
import shutil
import tempfile
from pathlib import Path

PREFIX = "splitbrain-work-"


def choose_work_folder(usual: Path, run_id: str, has_namespaces: bool) -> Path:
    """Return the folder for the nodes' files. It need not exist."""
    usual = usual.resolve()
    is_roots = not usual.parent.exists() or usual.parent.stat().st_uid == 0
    if os.geteuid() != 0 or (has_namespaces and is_roots):
        return usual
    return Path(tempfile.gettempdir(), f"{PREFIX}{run_id}-{os.urandom(8).hex()}").resolve()


def remove_work_folders(run_id: str) -> None:
    """Remove what a run that has died has left outside its own folder."""
    for folder in Path(tempfile.gettempdir()).glob(f"{PREFIX}{glob.escape(run_id)}-*"):
        shutil.rmtree(folder, ignore_errors=True)
