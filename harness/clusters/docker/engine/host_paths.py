"""Finds the folder of this machine behind a bind mount, for which Docker Desktop may report a path in its virtual machine."""

from __future__ import annotations

import hashlib
import os
import re
from collections.abc import Iterable, Mapping
from pathlib import Path

from splitbrain.harness.core.util.state_folder import list_state_folders

TARGET_LABEL = re.compile(r"(desktop\.docker\.io/(?:binds|mounts)/\d+)/Target")
# The SHA-256 of the path as it was written; https://github.com/docker/for-win/issues/4812 has an example.
WSL_DIGEST = re.compile(r".*/docker-desktop-bind-mounts/[^/]+/([0-9a-f]{64})")
PREFIXES = {"/host_mnt/": "/", "/run/desktop/mnt/host/": "/mnt/"}  # on macOS and Linux; a drive of Windows as WSL sees it


def list_protected_folders() -> list[str]:
    """Return the folders in which Splitbrain keeps its own files, which must never be rolled back."""
    return [os.getcwd(), *map(str, list_state_folders())]


def find_host_path(source: str, destination: str, labels: Mapping[str, str], named: Iterable[str]) -> str:
    """Return a bind mount's path on this machine. A digest is resolved only for a folder at or above a named or protected one."""
    if digest := WSL_DIGEST.fullmatch(source):
        for label, target in labels.items():
            if (found := TARGET_LABEL.fullmatch(label)) and target == destination:
                return labels.get(f"{found[1]}/Source") or source
        return _resolve_digest(digest[1], [*named, *list_protected_folders(), os.environ.get("PWD", ".")]) or source
    for prefix, replacement in PREFIXES.items():
        if source.startswith(prefix) and not os.path.exists(source):
            return replacement + source.removeprefix(prefix)
    return source


def _resolve_digest(digest: str, candidates: Iterable[str]) -> str:
    paths = {Path(resolve(candidate)) for candidate in candidates for resolve in (os.path.abspath, os.path.realpath)}
    for folder in paths.union(*(path.parents for path in paths)):
        if any(hashlib.sha256(os.fsencode(f"{folder}{ending}")).hexdigest() == digest for ending in ("", "/", "/.")):
            return str(folder)
    return ""
