"""The steps that apply a Compose override to a project with data. They are data, so that they can be printed, and also be run on a copy."""

from __future__ import annotations

import posixpath
import shlex
from collections.abc import Iterator, Mapping, Sequence
from typing import Literal

import msgspec

STEPS_KEY = "x-splitbrain-steps"  # in the override, where each `$` is doubled
STEPS_LABEL = "steps"
STEPS_PREFIX = "#> "  # of the override's comments that have the steps as a shell script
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

EARLIER_FILE = (
    "{file} is from an earlier attempt. If a server has run with its data since then, that file is outdated: move it away, and repeat. "
    "Otherwise it may be the only copy: delete the steps that have succeeded, and run the rest."
)
WENT_BACK = (
    "The override was unlocked before, so its volumes may have data, which these steps would overwrite. A plain `up` with it returns to "
    "that data. To take the present data instead, remove those volumes and the lock, and repeat."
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


def format_steps(steps: Sequence[Step], compose: Sequence[str], preparation: Sequence[str] = ()) -> list[str]:
    """Return the lines of a shell command that ends at the first step that fails. `compose` are the first words of a Compose command.

    The commands of `preparation` precede the first step that changes anything.
    """
    if not steps:
        return []
    scripts = dict.fromkeys(argument for step in steps for argument in step.arguments if "\n" in argument)
    names = {script: f"script{number}" for number, script in enumerate(scripts, 1)}
    commands = [f'compose() {{ {shlex.join(compose)} "$@"; }}']
    if any(step.kind in ("save", "commit") or START_ARGUMENTS in step.variables for step in steps):
        commands.append(FIND_CONTAINER)
    commands += [f"{name}={shlex.quote(script)}" for script, name in names.items()]
    for number, step in enumerate(steps, 1):
        if step.kind != "confirm":
            commands += preparation
            preparation = ()
        # Not a comment: an interactive zsh would run that as a command, and then each step whether or not the last has failed.
        heading = f"{number}. {' '.join(step.says.split())}."
        command = _format_command(step, names)
        if step.kind == "up" and any(earlier.kind == "create" for earlier in steps[:number]):
            command += f" {KEEP_CREATED}"
        checks = _list_checks(steps[number:]) if step.kind == "stop" else ()
        commands += [f"echo {shlex.quote(heading)}", *checks, command]
    return " &&\n".join(commands).splitlines()


def format_steps_call(file: str) -> str:
    """Return the command that runs the steps in the comments of an override."""
    return f"""sh -c "$(sed -n 's/^{STEPS_PREFIX}//p' {shlex.quote(file)})\""""


def format_unlock(step: Step, compose: Sequence[str]) -> str:
    """Return the command that creates a lock's volume. Its name begins with the project's, which only Compose knows for certain."""
    return f"docker volume create {_format_lock_name(step, compose)}"


def _format_lock_name(step: Step, compose: Sequence[str]) -> str:
    name = shlex.quote(f"[[:alnum:]][[:alnum:]_.-]*{step.file}")  # Compose 1 takes capitals and dots in COMPOSE_PROJECT_NAME
    return f'"$({shlex.join([*compose, "config"])} | grep -o {name})"'


def _list_checks(later: Sequence[Step]) -> Iterator[str]:
    """Yield the commands that fail while the project still serves, if one of these steps would fail or overwrite data after the stop."""
    for step in later:
        if step.kind == "save":
            yield _format_check(f"[ ! -e {shlex.quote(step.file)} ]", EARLIER_FILE.format(file=step.file))
    for service, index in dict.fromkeys((step.services[0], step.index) for step in later if step.kind in ("save", "commit")):
        yield _format_check(f"container {shlex.quote(service)} {index} > /dev/null", f"{service} has no container with the number {index}.")
    if {"remove", "restore"} <= {step.kind for step in later}:  # the data goes into a new volume
        for name in (_format_lock_name(step, COMPOSE) for step in later if step.kind == "unlock"):
            is_locked = f"! docker volume inspect {name} > /dev/null 2>&1"
            yield _format_check(f'{is_locked} || [ -n "$(docker ps -a -q --filter volume={name})" ]', WENT_BACK)


def _format_check(condition: str, refusal: str) -> str:
    return f"{{ {condition} || {{ echo {shlex.quote(refusal)}; false; }}; }}"


def _format_command(step: Step, script_names: Mapping[str, str]) -> str:
    if step.kind in SUBCOMMANDS:
        return shlex.join([*COMPOSE, *SUBCOMMANDS[step.kind], *step.services])
    if step.kind == "unlock":
        return format_unlock(step, COMPOSE)
    if step.kind == "confirm":
        return _format_check(f'[ "${CONFIRMATION}" = yes ]', f"Nothing was changed. Then export {CONFIRMATION}=yes, and repeat.")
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
