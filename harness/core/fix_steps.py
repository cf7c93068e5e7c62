"""The steps that apply a Compose override to a project with data. They are data, so that they can be printed, and also be run on a copy."""

from __future__ import annotations

import posixpath
import shlex
from collections.abc import Mapping, Sequence
from typing import Literal

import msgspec

STEPS_KEY = "x-splitbrain-steps"  # in the override, where each `$` is doubled
STEPS_LABEL = "steps"
STEPS_PREFIX = "#> "  # of the override's comments that have the steps as a shell script
REDIS_PASSWORD = "REDISCLI_AUTH"  # valkey-cli reads it too
REDIS_USER = "REDISCLI_USER"  # only the steps read it
START_ARGUMENTS = "START_ARGUMENTS"  # a step with this variable gets the arguments of its container, and not a value of the caller's
CONFIRMATION = "DATA_IS_SAVED"
SUBCOMMANDS = {"stop": ("stop",), "remove": ("rm", "-f"), "create": ("up", "--no-start", "--no-deps"), "up": ("up", "-d")}

# A lock is an external volume. While that is missing, Compose refuses `up` before it replaces a container, but obeys other commands.
LOCK_KEY = "splitbrain-lock-"  # how its key begins
LOCK_NAME = "FIRST-RUN-THE-STEPS-IN-fix.yaml-OR-LOSE-DATA"  # Compose's refusal quotes nothing but the name

# Compose may replace a container that `up --no-start --no-deps` has just created, and so discard the data that was put into it.
# Version 1 does if it creates a dependency. For version 2, see https://github.com/docker/compose/issues/12069.
KEEP_CREATED = "--no-recreate"

COMPOSE = ("compose",)  # a shell function, so that one line names the project and its files

# `compose ps -a` also lists the containers that `compose run` has left.
FIND_CONTAINER = (
    "container() { docker ps -a -q --no-trunc --filter label=com.docker.compose.oneoff=False "
    '--filter label=com.docker.compose.container-number="$2" | grep -xF "$(compose ps -a -q "$1")"; }'
)


class Step(msgspec.Struct, frozen=True, omit_defaults=True):
    """One command. The next may follow only if it has succeeded.

    kind       "exec" runs a program in a container. "stop", "remove", "create" and "up" are Compose's `stop`, `rm`, `up --no-start` and
               `up`. "save" copies a folder of a stopped container into a tar file, and "restore" copies it into the new container.
               "commit" keeps a container's files as an image. "confirm" fails unless the user has declared that the data is saved.
               "unlock" creates the external volume without which Compose refuses the override
    says       what it does, without a final period
    services   those that it concerns; none for "up" and "unlock"
    arguments  for "exec": the program and its arguments
    variables  for "exec": the names of those that it takes from the caller, such as one for a password
    index      for "exec" and "commit": the number of the service's container
    folder     for "save" and "restore": the path in the container
    file       for "save" and "restore": the name of the tar file; for "commit", of the image; for "unlock", the end of the volume's name
    """

    kind: Literal["exec", "stop", "save", "remove", "create", "restore", "up", "commit", "confirm", "unlock"]
    says: str
    services: tuple[str, ...] = ()
    arguments: tuple[str, ...] = ()
    variables: tuple[str, ...] = ()
    index: int = 1
    folder: str = ""
    file: str = ""


def format_steps(steps: Sequence[Step], compose: Sequence[str]) -> list[str]:
    """Return the lines of a shell command that ends at the first step that fails. `compose` are the first words of a Compose command."""
    if not steps:
        return []
    scripts = dict.fromkeys(argument for step in steps for argument in step.arguments if "\n" in argument)
    names = {script: f"script{number}" for number, script in enumerate(scripts, 1)}
    commands = [f'compose() {{ {shlex.join(compose)} "$@"; }}']
    if any(step.kind in ("save", "commit") or START_ARGUMENTS in step.variables for step in steps):
        commands.append(FIND_CONTAINER)
    commands += [f"{name}={shlex.quote(script)}" for script, name in names.items()]
    for number, step in enumerate(steps, 1):
        # Not a comment: an interactive zsh would run that as a command, and then each step whether or not the last has failed.
        heading = f"{number}. {' '.join(step.says.split())}."
        command = _format_command(step, names)
        if step.kind == "up" and any(earlier.kind == "create" for earlier in steps[:number]):
            command += f" {KEEP_CREATED}"
        commands += [f"echo {shlex.quote(heading)}", command]
    return " &&\n".join(commands).splitlines()


def format_steps_call(file: str) -> str:
    """Return the command that runs the steps in the comments of an override."""
    return f"""sh -c "$(sed -n 's/^{STEPS_PREFIX}//p' {shlex.quote(file)})\""""


def format_unlock(step: Step, compose: Sequence[str]) -> str:
    """Return the command that creates a lock's volume. Its name begins with the project's, which only Compose knows for certain."""
    name = shlex.quote(f"[a-z0-9][a-z0-9_-]*{step.file}")
    return f'docker volume create "$({shlex.join([*compose, "config"])} | grep -o {name})"'


def _format_command(step: Step, script_names: Mapping[str, str]) -> str:
    if step.kind in SUBCOMMANDS:
        return shlex.join([*COMPOSE, *SUBCOMMANDS[step.kind], *step.services])
    if step.kind == "unlock":
        return format_unlock(step, COMPOSE)
    if step.kind == "confirm":
        return (
            f'{{ [ "${CONFIRMATION}" = yes ] || {{ echo "Nothing was changed. Then export {CONFIRMATION}=yes, and repeat."; false; }}; }}'
        )
    container = f'"$(container {shlex.join(step.services)} {step.index})"'
    if step.kind == "exec":
        return _format_exec(step, container, script_names)
    file = shlex.quote(step.file)
    if step.kind == "commit":
        return f"docker commit {container} {file}:{container}"
    # Compose 1 has no `cp`. A tar file keeps the owners, without root on the host.
    if step.kind == "save":  # a second attempt must neither overwrite the only copy, nor find an incomplete one
        return f"(set -C; umask 077; {{ docker cp {container}:{shlex.quote(step.folder)} - || {{ rm -f {file}; false; }}; }} > {file})"
    return f"docker cp - {container}:{shlex.quote(posixpath.dirname(step.folder))} < {file}"


def _format_exec(step: Step, container: str, script_names: Mapping[str, str]) -> str:
    options = [word for name in step.variables for word in ("-e", name)]
    if step.index != 1:
        options.append(f"--index={step.index}")
    words = [shlex.join([*COMPOSE, "exec", "-T", *options, *step.services])]
    words += [f'"${script_names[argument]}"' if argument in script_names else shlex.quote(argument) for argument in step.arguments]
    command = " ".join(words)
    if START_ARGUMENTS not in step.variables:
        return command
    arguments = f"""docker inspect -f '{{{{join .Args " "}}}}' {container}"""
    return f"({START_ARGUMENTS}=$({arguments}) && export {START_ARGUMENTS} && {command})"
