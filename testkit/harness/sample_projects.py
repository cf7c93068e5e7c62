"""The Compose projects in bench/projects, which were not prepared for Splitbrain.

Each has a case.toml with these keys. In commands, {project} stands for the project's name.

arguments  arguments of `splitbrain run --compose PROJECT`; `env:SECRET` in an option stands for the project's secret
exit       the expected exit code
finds      the anomalies that the results must include
may_find   anomalies that appear only in some runs; with these, exit code 1 is also accepted
secret     the variable in .env whose value must not appear in the output or the run folder
state      [service, shell command] pairs whose output must be the same before and after
down       containers without which the system is broken
silent     the service that is paused to test the message about an unresponsive port; by default the first in `state`
logins     false if the system has no password that could be wrong
conda      packages from conda-forge; an image that has their programs on its PATH is built, and named in $BASE_IMAGE for Compose
control    two shell commands that apply and revert a safe setting; with that setting a run must be valid
refused    tables of runs that must not start: a name `what`, the shell commands `before` and `after`, and the run's `arguments`
"""

from __future__ import annotations

import json
import subprocess
import sys
import time
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace
from typing import Any, NamedTuple

from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.images import ensure_images, recipe_tag
from splitbrain.harness.core.protocols.recipe import Recipe

READY_S = 120.0


class Project(NamedTuple):
    """A project's folder, its Compose name, and the contents of its case.toml."""

    folder: Path
    name: str
    case: dict[str, Any]

    def compose(self, *words: str) -> None:
        """Run docker-compose in the project's folder."""
        command = ["docker-compose", "-p", self.name, *words]
        done = subprocess.run(command, cwd=self.folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        if done.returncode:
            raise RuntimeError(f"{' '.join(command)}: {done.stdout[-1500:]}")

    def shell(self, command: str) -> None:
        """Run a shell command from case.toml on this machine."""
        subprocess.run(["sh", "-ec", command.replace("{project}", self.name)], check=True, stdout=subprocess.DEVNULL)

    def read_secret(self) -> str:
        """Return the value that must not appear anywhere."""
        settings = dict(line.split("=", 1) for line in (self.folder / ".env").read_text().splitlines() if "=" in line)
        return settings[self.case["secret"]]

    def list_containers(self) -> list[Any]:
        """Return each container's name, id, restart count, state and addresses."""
        ids = subprocess.run(["docker", "ps", "-aq", "--filter", f"label=com.docker.compose.project={self.name}"], capture_output=True)
        inspected = json.loads(subprocess.run(["docker", "inspect", *ids.stdout.decode().split()], capture_output=True, check=True).stdout)
        return sorted(map(_describe_container, inspected))

    def read_state(self) -> dict[str, Any]:
        """Return what must be the same before and after a run: the containers and all stored data."""
        data = {f"{service}: {command}": self._run_in_service(service, command) for service, command in self.case["state"]}
        return {"containers": self.list_containers(), "data": data}

    def _run_in_service(self, service: str, command: str) -> str:
        inside = ["docker", "exec", f"{self.name}_{service}_1", "timeout", "10", "sh", "-c", command]
        result = subprocess.run(inside, capture_output=True, text=True)
        return result.stdout if result.returncode == 0 else f"exit {result.returncode}: {result.stderr[-200:]}"

    def _can_be_tested(self) -> bool:
        look = [sys.executable, "-P", "-m", "splitbrain", "look", "--compose", self.name]
        return subprocess.run(look, stdin=subprocess.DEVNULL, capture_output=True, timeout=600).returncode == 0

    def wait_until_settled(self) -> dict[str, Any]:
        """Wait until the system can be tested, its one-off jobs have filled it, and its state no longer changes. Return that state."""
        deadline, before = time.monotonic() + READY_S, self.read_state()
        while time.monotonic() < deadline:
            time.sleep(1)
            now = self.read_state()
            if now == before and has_all_answers(now) and self._can_be_tested():
                break
            before = now
        return before


def _describe_container(inspected: dict[str, Any]) -> list[Any]:
    addresses = sorted(f"{name} {each['IPAddress']}" for name, each in inspected["NetworkSettings"]["Networks"].items())
    return [
        inspected["Name"],
        inspected["Id"],
        inspected["RestartCount"],
        inspected["State"]["Running"],
        inspected["State"]["Paused"],
        *addresses,
    ]


def has_all_answers(state: dict[str, Any]) -> bool:
    return all(text and not text.startswith("exit ") for text in state["data"].values())


def build_base_image(name: str, packages: list[str]) -> str:
    """Build an image with these conda-forge packages, as for a target's nodes, and return its tag."""
    recipe = Recipe(conda=tuple(packages))
    target = SimpleNamespace(name=name, recipe=lambda: recipe)
    with closing(Engine()) as engine:
        ensure_images(engine, target, False, print)
    return recipe_tag(target, recipe)
