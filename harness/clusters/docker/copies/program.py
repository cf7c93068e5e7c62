"""Runs Docker Compose, of any version from 1.29 on, and turns its failures into one sentence with its own last words."""

from __future__ import annotations

import functools
import os
import subprocess
from collections.abc import Mapping, Sequence

from splitbrain.harness.clusters.docker.compose_program import choose_program
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.cluster import EMPTY_ENV, Completed

MAX_QUOTED_CHARS = 400


class Compose:
    """The Compose program of this machine."""

    def __init__(self) -> None:
        self.program = choose_program()

    @functools.cached_property
    def is_legacy(self) -> bool:
        """True for Compose 1."""
        return len(self.program) == 1 and self.run(["version", "--short"]).stdout.startswith("1.")

    def run(self, words: Sequence[str], env: Mapping[str, str] = EMPTY_ENV) -> Completed:
        """Run Compose with these arguments and additional variables. Raise SetupError if it is not installed."""
        try:
            process = subprocess.run(
                [*self.program, *words], env={**os.environ, **env}, stdin=subprocess.DEVNULL, capture_output=True, text=True
            )
        except FileNotFoundError as error:
            raise SetupError(
                "neither `docker compose` nor `docker-compose` is installed", "nothing was started", "install Docker Compose"
            ) from error
        return Completed(process.returncode, process.stdout, process.stderr)


def quote_last_words(completed: Completed) -> str:
    """Return the end of a failed command's output on one line."""
    return " ".join((completed.stderr or completed.stdout).split())[-MAX_QUOTED_CHARS:] or f"exit code {completed.code}"
