"""The labels that Compose gives its containers."""

from __future__ import annotations

PROJECT, SERVICE, NUMBER, ONEOFF = (f"com.docker.compose.{name}" for name in ("project", "service", "container-number", "oneoff"))
CONFIG_FILES, WORKING_DIR = "com.docker.compose.project.config_files", "com.docker.compose.project.working_dir"
ENV_FILES = "com.docker.compose.project.environment_file"
