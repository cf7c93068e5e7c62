"""Chooses the place of temporary files that Compose must read.

Docker's snap has a /tmp of its own, and cannot read hidden folders in the home folder (see the README of canonical/docker-snap).
"""

from __future__ import annotations

import os
import pwd
import shutil
import tempfile
from pathlib import Path
from typing import TypedDict

from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.util.command_record import get_temporary_prefix

SNAP_FOLDER = "snap/docker/common"  # in the home folder; the snap knows it as SNAP_USER_COMMON


class ScratchOptions(TypedDict):
    """Where a temporary file goes, and how its name begins."""

    dir: Path
    prefix: str


def choose_scratch_folder() -> Path:
    """Return an existing folder that Compose sees as this process does. Raise SetupError if there is none."""
    if not uses_snap():
        return Path(tempfile.gettempdir())
    folder = Path(pwd.getpwuid(os.getuid()).pw_dir, SNAP_FOLDER)  # snapd ignores HOME
    try:
        folder.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        problem = f"Docker's snap reads only files in your home folder, but {folder} cannot be created: {error.strerror}"
        raise SetupError(problem, "nothing was started", "use an account with a home folder, or install Docker from a package") from error
    return folder


def choose_scratch_options() -> ScratchOptions:
    """Return the arguments with which `tempfile` creates something that Compose sees, and that `heal` finds."""
    folder = choose_scratch_folder()
    return {"dir": folder, "prefix": get_temporary_prefix(folder)}


def uses_snap() -> bool:
    """Return whether Docker's commands are those of its snap. Each of these is a link to the program `snap`."""
    return any(Path(shutil.which(program) or program).resolve().name == "snap" for program in ("docker", "docker-compose"))
