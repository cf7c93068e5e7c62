"""Builds the package with setuptools, but never from a checkout without its symbolic links, or with the files of an earlier build."""

from __future__ import annotations

import os
import shutil
from typing import Any

from setuptools import build_meta
from setuptools.build_meta import *  # noqa: F403  (all other hooks of PEP 517 and 660 are setuptools's own)

ROOMS = ("harness", "checkers", "nemeses", "workloads", "targets", "specs")


def build_wheel(wheel_directory: str, config_settings: Any = None, metadata_directory: str | None = None) -> str:
    """The wheel. A build before left its files, of which some may be gone from the source since then."""
    _require_links()
    shutil.rmtree(os.path.join("build", "lib"), ignore_errors=True)
    return str(build_meta.build_wheel(wheel_directory, config_settings, metadata_directory))


def build_editable(wheel_directory: str, config_settings: Any = None, metadata_directory: str | None = None) -> str:
    """The editable wheel."""
    _require_links()
    return str(build_meta.build_editable(wheel_directory, config_settings, metadata_directory))


def build_sdist(sdist_directory: str, config_settings: Any = None) -> str:
    """The source archive."""
    _require_links()
    return str(build_meta.build_sdist(sdist_directory, config_settings))


def _require_links() -> None:
    """Refuse a checkout in which git made text files of the links in splitbrain/: its package would have no code."""
    if missing := [f"splitbrain/{room}" for room in ROOMS if not os.path.isdir(os.path.join("splitbrain", room))]:
        raise SystemExit(
            f"Splitbrain cannot be built: {', '.join(missing)} must be symbolic links to folders, which this checkout lacks.\n"
            "hint: clone it again with `git clone -c core.symlinks=true`."
        )
