"""The folders that hold compiled kernels.

Any process may be killed at any moment, and several may write at once. So a file appears only by renaming a complete one.
The cache is optional: if no folder is writable, nothing is kept.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

FOLDER_VARIABLE = "SPLITBRAIN_KERNEL_CACHE"
SHIPPED_FOLDER = Path(__file__).with_name("shipped")  # only a release has it; its kernels run on any CPU of their architecture


def list_cache_folders() -> list[Path]:
    """Return the folder that the environment names, or else one beside this file and one in the user's cache."""
    if chosen := os.environ.get(FOLDER_VARIABLE):
        return [Path(chosen)]
    package_folder, user_cache = Path(__file__).parent / "__pycache__" / "kernels", os.environ.get("XDG_CACHE_HOME")
    try:
        return [package_folder, Path(user_cache or "~/.cache").expanduser() / "splitbrain" / "kernels"]
    except RuntimeError:  # a user without a home
        return [package_folder]


def find_writable_folder() -> Path | None:
    """Return the first cache folder that is writable, creating it if necessary."""
    return next(filter(_ensure_writable, list_cache_folders()), None)


def _ensure_writable(folder: Path) -> bool:
    try:
        folder.mkdir(parents=True, exist_ok=True)
    except OSError:
        return False
    return os.access(folder, os.W_OK)


def is_empty() -> bool:
    """Return whether no kernel at all is cached or shipped."""
    for folder in (SHIPPED_FOLDER, *list_cache_folders()):
        with suppress(OSError):
            if any(name.endswith(".kernel") for name in os.listdir(folder)):
                return False
    return True


def read_kernel_files(prefix: str, digest: str) -> list[bytes]:
    """Return the content of `prefix.digest.kernel` in each folder that has it."""
    contents = []
    for folder in (*list_cache_folders(), SHIPPED_FOLDER):
        with suppress(OSError):
            contents.append((folder / f"{prefix}.{digest}.kernel").read_bytes())
    return contents


def write_kernel_file(prefix: str, digest: str, content: bytes) -> None:
    """Store `prefix.digest.kernel` if possible, and delete the files of older source and those that a killed process left."""
    if (folder := find_writable_folder()) is None:
        return
    # The suffix is random, since containers that share the folder may have the same process ids.
    path, temporary = folder / f"{prefix}.{digest}.kernel", folder / f"{prefix}.{digest}.kernel.{os.urandom(6).hex()}"
    with suppress(OSError):  # a full disk, or another process has stored this kernel and deleted the temporary file
        try:
            with temporary.open("wb") as file:
                file.write(content)
                file.flush()
                os.fsync(file.fileno())  # after a power failure, the name must not refer to damaged machine code
            os.replace(temporary, path)
        finally:
            temporary.unlink(missing_ok=True)
        for stale in folder.glob(f"{prefix}.*.kernel*"):
            if stale != path:
                stale.unlink(missing_ok=True)


def write_shipped_file(prefix: str, digest: str, content: bytes) -> None:
    """Store `prefix.digest.kernel` in the package instead of the files of older source. Raise OSError if that fails."""
    SHIPPED_FOLDER.mkdir(exist_ok=True)
    for stale in SHIPPED_FOLDER.glob(f"{prefix}.*.kernel"):
        stale.unlink()
    (SHIPPED_FOLDER / f"{prefix}.{digest}.kernel").write_bytes(content)
