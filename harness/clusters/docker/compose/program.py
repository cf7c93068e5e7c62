"""Runs Docker Compose, of any version from 1.29 on, and turns its failures into one sentence with its own last words."""

from __future__ import annotations

import functools
import math
import os
import re
import shutil
import threading
from collections.abc import Mapping, Sequence

from splitbrain.harness.clusters.docker.compose.compose_program import choose_program
from splitbrain.harness.clusters.install.commands import TIMEOUT_EXIT_CODE, run_local_command
from splitbrain.harness.core.colours import strip_colours
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.protocols.cluster import EMPTY_ENV, Completed
from splitbrain.harness.core.protocols.copies import CopySource
from splitbrain.harness.core.secrets.masking import MASK, mask
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.formatting import print_progress

MAX_QUOTED_CHARS, MAX_QUOTED_LINES = 400, 4
SILENT_S, MAX_READING_S, MAX_PROJECT_BYTES = 3.0, 60.0, 64_000_000  # of `config`
NO_NEWS = re.compile(
    r"(Container|Network|Volume|Image) \S+ +\w+(ing|ed|Healthy)|(Container|Image) \S+ Error\b.*"  # progress of Compose 2 and later
    r"|(Creating|Starting|Pulling|Building) .*|Encountered errors while .*"  # of Compose 1
    r"|time=\S+ level=warning .*"
    r"|---> .*|Removing intermediate .*|Step \d+/\d+ : .*|DEPRECATED: .*|Install the buildx .*|\S+/go/buildx/"  # of the classic builder
)
QUOTED_VARIABLE = re.compile(r"(in variable name|unterminated quoted value|Invalid template:) .*")  # a bad line of an env file


class Compose:
    """The Compose program of this machine. Raise SetupError if there is none."""

    def __init__(self) -> None:
        self.program = choose_program()
        if shutil.which(self.program[0]) is None:
            raise SetupError("neither `docker compose` nor `docker-compose` is installed", "nothing was started", "install Docker Compose")

    @functools.cached_property
    def is_legacy(self) -> bool:
        """True for Compose 1."""
        return len(self.program) == 1 and self._release.startswith("1.")

    @functools.cached_property
    def version(self) -> tuple[int, ...]:
        """The numbers of its release. A build from source may have none."""
        release = re.search(r"\d+\.\d+\.\d+", self._release)
        return tuple(map(int, release[0].split("."))) if release else ()

    @functools.cached_property
    def _release(self) -> str:
        return self.run(["version", "--short"]).stdout

    def list_options(self, source: CopySource) -> list[str]:
        """Return the options that select this project."""
        if len(source.env_files) > 1 and self.is_legacy:
            raise UsageError("Compose 1 reads only one --env-file", "nothing was started", "join the files, or install a current Compose")
        options = [f"--file={file}" for file in source.files]
        options += [f"--profile={name}" for name in source.profiles]
        options += [f"--env-file={file}" for file in source.env_files]
        if source.project_directory:
            options.append(f"--project-directory={source.project_directory}")
        return options

    def run(
        self, words: Sequence[str], env: Mapping[str, str] = EMPTY_ENV, stop: threading.Event | None = None, folder: str = ""
    ) -> Completed:
        """Run Compose with these arguments and additional variables. It is killed when `stop` is set, or this process dies."""
        enter = functools.partial(os.chdir, folder) if folder else None
        return run_local_command([*self.program, *words], env, math.inf, stop or threading.Event(), enter)

    def read_project(self, options: Sequence[str], config_options: Sequence[str] = (), folder: str = "") -> Completed:
        """Run `config`, and keep all its output. Raise UsageError if that takes too long, or is too large."""
        enter, limit_s = functools.partial(os.chdir, folder) if folder else None, scale_limit(MAX_READING_S)
        notice = threading.Timer(scale_limit(SILENT_S), print_progress, ["Compose is still reading the project's files"])
        argv = [*self.program, *options, "config", *config_options]
        try:
            notice.start()
            completed = run_local_command(argv, EMPTY_ENV, limit_s, threading.Event(), enter, MAX_PROJECT_BYTES)
        finally:
            notice.cancel()
            notice.join()
        hint = "look for YAML aliases, `extends` or variables that multiply each other, and for an `include` that must be fetched"
        if completed.code == TIMEOUT_EXIT_CODE:
            raise UsageError(f"Compose has not read the project within {limit_s:.0f} s", "nothing was started", hint)
        if len(completed.stdout.encode()) >= MAX_PROJECT_BYTES:
            raise UsageError(f"the resolved project is larger than {MAX_PROJECT_BYTES // 10**6} MB", "nothing was started", hint)
        return completed


def quote_last_words(completed: Completed) -> str:
    """Return the end of a failed command's output on one line, without its reports of progress."""
    output = strip_colours(mask(f"{completed.stdout}\n{completed.stderr}"))
    output = QUOTED_VARIABLE.sub(rf"\1 {MASK}", output)
    lines = [" ".join(line.split()) for line in output.splitlines()]
    news = list(dict.fromkeys(line for line in lines if line and not NO_NEWS.fullmatch(line)))
    last = news[-MAX_QUOTED_LINES:]
    quoted = [line for line in last if not any(line.endswith(f" {other}") for other in last)]  # Compose 1 repeats its errors
    while len(quoted) > 1 and len(" ".join(quoted)) > MAX_QUOTED_CHARS:
        del quoted[0]
    return "; ".join(quoted).replace(":; ", ": ")[-MAX_QUOTED_CHARS:].rstrip(".") or f"exit code {completed.code}"
