"""Manages compose projects that are up and healthy for the length of a test session.

It uses `docker compose`, or `docker-compose` if the plugin is missing. Each project gets a unique name; `private_projects.py` checks
that this keeps it apart. This module does its own waiting, because `up --wait` fails when a job exits with 0, and Compose 1 lacks it.
"""

from __future__ import annotations

import contextlib
import os
import re
import secrets
import shlex
import subprocess
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from splitbrain.harness.clusters.docker.compose.compose_program import choose_program
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.settings.registry import list_registered
from splitbrain.harness.core.util.deadlines import Deadline

MAX_OUTPUT_CHARS = 600  # characters of compose's output in an error
READY_TIMEOUT_S, POLL_INTERVAL_S = 300.0, 0.25
STARTING = "is still starting"
_disposable: set[str] = set()  # the projects that this process has started for its tests


def list_implied_faults(compose: object) -> list[str]:
    """Return the faults that a value of `compose=` allows by itself: all on a project that was started only to be tested, else none."""
    return list(list_registered("faults")) if isinstance(compose, str) and compose in _disposable else []


class ComposeProjects:
    """The projects that were brought up, with their files."""

    def __init__(self) -> None:
        self._up: dict[str, Path] = {}

    def up(self, file: str | os.PathLike[str]) -> str:
        """Build and start this file's project, unless it is already up, and return its name for `compose=`. Raise SetupError on failure."""
        __tracebackhide__ = True  # pytest shows the caller's line
        path = Path(file).absolute()
        for name, known_path in self._up.items():
            if known_path == path:
                return name
        if not path.is_file():
            raise SetupError(
                f"the compose file {file} does not exist",
                "nothing was started",
                "give its path relative to the folder in which pytest runs",
            )
        name = re.sub(r"[^-_a-z0-9]", "", f"{path.parent.name.lower()}-{secrets.token_hex(3)}").lstrip("-_")
        self._admit(name, path)
        self._up[name] = path
        _disposable.add(name)
        process = self._compose(name, "up", "--detach", "--build")
        if (
            problem := (process.stdout.strip()[-MAX_OUTPUT_CHARS:] or f"exit code {process.returncode}")
            if process.returncode
            else _await_project(name)
        ):
            self._compose(name, "down", "--volumes", "--timeout", "1")
            del self._up[name]
            way_out = f"`{shlex.join([*choose_program(), '--file', str(path), 'up'])}` shows its output"
            raise SetupError(f"{file} did not come up: {problem}", "it was taken down again", way_out)
        return name

    def down(self) -> None:
        """Remove all projects with their volumes. Raise SetupError if something is left."""
        errors, files = {}, {name: str(path) for name, path in self._up.items()}
        while self._up:
            name = next(iter(self._up))
            process = self._compose(name, "down", "--volumes", "--timeout", "1")
            if process.returncode:
                errors[name] = process.stdout.strip()[-MAX_OUTPUT_CHARS:]
            del self._up[name]
        if errors:
            message = "; ".join(f"the compose project {name} was not taken down: {output}" for name, output in errors.items())
            raise SetupError(
                message,
                way_out="; ".join(shlex.join([*choose_program(), "-p", name, "-f", files[name], "down", "--volumes"]) for name in errors),
            )

    def _admit(self, name: str, path: Path) -> None:
        """Do nothing. A subclass may refuse a project here, before it starts."""

    def _compose(self, name: str, *words: str) -> subprocess.CompletedProcess[str]:
        path = self._up[name]
        command = [*choose_program(), "--project-name", name, "--file", str(path), *words]
        streams = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "stdin": subprocess.DEVNULL}
        try:
            return subprocess.run(command, cwd=path.parent, text=True, **streams)  # type: ignore[call-overload, no-any-return]
        except FileNotFoundError as error:
            message = "neither `docker compose` nor `docker-compose` is installed"
            raise SetupError(message, "nothing was started", "install Docker Compose") from error


def _await_project(name: str) -> str:
    """Wait until each container is healthy, runs without a health check, or has exited with 0. Return the problem, or ""."""
    from splitbrain.harness.clusters.docker.engine.engine import Engine
    from splitbrain.harness.clusters.docker.nodes.watch import read_last_line

    filters, deadline = {"label": [f"com.docker.compose.project={name}"]}, Deadline(READY_TIMEOUT_S)
    with contextlib.closing(Engine()) as engine, engine.translate_errors(f"waiting for the compose project {name}"):
        while True:
            containers = [engine.api.inspect_container(container["Id"]) for container in engine.api.containers(all=True, filters=filters)]
            waiting = [(container, problem) for container in containers if (problem := _find_problem(container["State"]))]
            failed = [(container, problem) for container, problem in waiting if problem != STARTING]
            if not waiting:
                return ""
            if failed or not deadline.left():
                container, problem = (failed or waiting)[0]
                timeout_note = "" if failed else f" after {deadline.limit_s:g} s"
                last_line = read_last_line(engine, container)
                return f"{container['Name'].lstrip('/')} {problem}{timeout_note}" + (
                    f'; its last log line: "{last_line}"' if last_line else ""
                )
            time.sleep(POLL_INTERVAL_S)


def _find_problem(state: Mapping[str, Any]) -> str:
    """Return why a container is not ready: STARTING if it may still become ready, and "" if it is."""
    if state["Status"] in ("exited", "dead"):
        return f"exited with code {state['ExitCode']}" if state["ExitCode"] else ""
    health = (state.get("Health") or {}).get("Status") or "healthy"  # Podman reports "" without a health check
    if state["Status"] != "running" or health == "starting":
        return STARTING
    return "is unhealthy" if health == "unhealthy" else ""
