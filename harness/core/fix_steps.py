"""The steps that apply a Compose override to a project with data. They are data, so that they can be printed, and also be run on a copy."""

from __future__ import annotations

import posixpath
import shlex
from collections.abc import Sequence
from typing import Literal

import msgspec

STEPS_KEY = "x-splitbrain-steps"  # in the override, where each `$` is doubled
STEPS_LABEL = "steps"
REDIS_PASSWORD = "REDISCLI_AUTH"  # valkey-cli reads it too
SUBCOMMANDS = {"stop": ("stop",), "remove": ("rm", "-f"), "create": ("up", "--no-start", "--no-deps"), "up": ("up", "-d")}

# Compose may replace a container that `up --no-start --no-deps` has just created, and so discard the data that was put into it.
# Version 1 does if it creates a dependency. For version 2, see https://github.com/docker/compose/issues/12069.
KEEP_CREATED = "--no-recreate"


class Step(msgspec.Struct, frozen=True, omit_defaults=True):
    """One command. The next may follow only if it has succeeded.

    kind       "exec" runs a program in a container. "stop", "remove", "create" and "up" are Compose's `stop`, `rm`, `up --no-start` and
               `up`. "save" copies a folder of a stopped container into a tar file, and "restore" copies it into the new container
    says       what it does, without a final period
    services   those that it concerns; none for "up"
    arguments  for "exec": the program and its arguments
    variables  for "exec": the names of those that it takes from the caller, such as one for a password
    index      for "exec": the number of the service's container
    folder     for "save" and "restore": the path in the container
    file       for "save" and "restore": the name of the tar file
    """

    kind: Literal["exec", "stop", "save", "remove", "create", "restore", "up"]
    says: str
    services: tuple[str, ...] = ()
    arguments: tuple[str, ...] = ()
    variables: tuple[str, ...] = ()
    index: int = 1
    folder: str = ""
    file: str = ""


def format_steps(steps: Sequence[Step], compose: Sequence[str]) -> list[str]:
    """Return the lines of a shell command that ends at the first step that fails. `compose` are the first words of a Compose command."""
    lines = []
    for number, step in enumerate(steps, 1):
        # Not a comment: an interactive zsh would run that as a command, and then each step whether or not the last has failed.
        heading = f"{number}. {' '.join(step.says.split())}."
        lines.append(f"echo {shlex.quote(heading)} &&")
        command = _format_command(step, compose)
        if step.kind == "up" and any(earlier.kind == "create" for earlier in steps[:number]):
            command += f" {KEEP_CREATED}"
        lines.append(command if number == len(steps) else f"{command} &&")
    return lines


def _format_command(step: Step, compose: Sequence[str]) -> str:
    if step.kind in SUBCOMMANDS:
        return shlex.join([*compose, *SUBCOMMANDS[step.kind], *step.services])
    if step.kind == "exec":
        options = [word for name in step.variables for word in ("-e", name)]
        if step.index != 1:
            options.append(f"--index={step.index}")
        return shlex.join([*compose, "exec", "-T", *options, *step.services, *step.arguments])
    # Compose 1 has no `cp`. A tar file keeps the owners, without root on the host.
    container = f'"$({shlex.join([*compose, "ps", "-a", "-q", *step.services])})"'
    file = shlex.quote(step.file)
    if step.kind == "save":  # a second attempt must neither overwrite the only copy, nor find an incomplete one
        return f"(set -C; umask 077; {{ docker cp {container}:{shlex.quote(step.folder)} - || {{ rm -f {file}; false; }}; }} > {file})"
    return f"docker cp - {container}:{shlex.quote(posixpath.dirname(step.folder))} < {file}"
