"""Finds Docker Compose: `docker compose`, or `docker-compose` if the plugin is missing."""

from __future__ import annotations

import shutil
import subprocess


def choose_program() -> list[str]:
    """Return the first words of a Compose command."""
    return ["docker", "compose"] if _has_plugin() else ["docker-compose"]


def _has_plugin() -> bool:
    if shutil.which("docker") is None:
        return False
    return subprocess.run(["docker", "compose", "version"], capture_output=True).returncode == 0
