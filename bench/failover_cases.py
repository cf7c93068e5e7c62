"""What a case of `failover.py` consists of. Each bench/failover/*/cases.py has a list `CASES`."""

from __future__ import annotations

import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple, TypeVar

T = TypeVar("T")
READY_S = 150.0
Write = Callable[[int], object]
"""One attempt of a probe, given its number. It returns if its write was acknowledged, and else raises within a few seconds."""


class Project(NamedTuple):
    """A Compose project's name and folder."""

    name: str
    folder: Path

    def compose(self, *words: str) -> str:
        """Run docker-compose, and return its output."""
        return _run(["docker-compose", "-p", self.name, *words], self.folder)

    def execute(self, service: str, *command: str) -> str:
        """Run a command in a service's container, and return its output."""
        return _run(["docker", "exec", f"{self.name}_{service}_1", *command], self.folder)

    def find_address(self, service: str) -> str:
        """Return the address of a service's container."""
        template = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}"
        return _run(["docker", "inspect", "--format", template, f"{self.name}_{service}_1"], self.folder).strip()


class Case(NamedTuple):
    """One run beside a probe.

    folder       has the Compose file
    arguments    of `splitbrain run --compose PROJECT`, with paths relative to the repository
    exit_code    the expected one
    open_probes  returns shard -> its `Write`, which many threads call at once; it is retried until it and each `Write` succeed
    configure    changes the running project before that; it is retried until it does not raise
    conda        packages from conda-forge for an image that Compose gets as $BASE_IMAGE
    """

    name: str
    folder: Path
    arguments: str
    exit_code: int
    open_probes: Callable[[Project], Mapping[str, Write]]
    configure: Callable[[Project], object] | None = None
    conda: Sequence[str] = ()


def retry(step: Callable[[], T]) -> T:
    """Repeat a step until it does not raise, while a project starts."""
    deadline = time.monotonic() + READY_S
    while True:
        try:
            return step()
        except Exception:
            if time.monotonic() > deadline:
                raise
        time.sleep(1)


def open_postgres_probe(conninfo: str) -> dict[str, Write]:
    """Create a table, and return a probe that inserts a row on a new connection."""
    import psycopg

    def execute(statement: str, *values: int) -> None:
        with psycopg.connect(conninfo, autocommit=True, connect_timeout=2, tcp_user_timeout=2000) as connection:
            connection.execute(statement, values)

    execute("create table if not exists probe (attempt int)")
    return {"all": lambda attempt: execute("insert into probe values (%s)", attempt)}


def _run(command: Sequence[str], folder: Path) -> str:
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True)
    if done.returncode:
        raise RuntimeError(f"{' '.join(command)}: {(done.stdout + done.stderr)[-1500:]}")
    return done.stdout
