"""Refuses a command of the user's that names the original project instead of its copy.

Such commands run on this machine with the user's rights, so nothing confines them. This only catches the usual mistake: a command or script
that was written for the original. A name counts where Docker would look it up, and not as a host name, which the copy keeps:

    docker exec mongo1 mongosh                          refused
    docker compose exec mongo1 mongosh --host mongo2    allowed
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise

from splitbrain.harness.core.errors import UsageError

MAX_SCRIPT_BYTES = 1 << 18
WORD = re.compile(r"""[^\s"'=;&|()`<>,\[\]]+""")
END_OF_COMMAND = re.compile(r"[;&|\n()`]")
SIMPLE_COMMAND = re.compile(r"""(?:'[^']*'|"[^"]*"|[^;&|\n])+""")
COMMENT = re.compile(r"^\s*#.*", re.MULTILINE)
OWN_VARIABLE = re.compile(r"\$\{?(SPLITBRAIN_|COMPOSE_)")
COMPOSE_OPTIONS_WITH_VALUE = (
    "-p",
    "--project-name",
    "-f",
    "--file",
    "--profile",
    "--env-file",
    "--project-directory",
    "--ansi",
    "--progress",
)
PROJECT_SETTINGS = ("COMPOSE_PROJECT_NAME", "com.docker.compose.project")
PORT_OPTIONS = ("-p", "-P", "--port")
LOCAL_ADDRESS = re.compile(r"(?:localhost|127\.0\.0\.1|0\.0\.0\.0):(\d+)")


@dataclass(frozen=True)
class Original:
    """The names of the project that is copied. `objects` are its containers, volumes and networks, and `ports` are the published ones."""

    project: str
    objects: Sequence[str]
    files: Sequence[str]
    ports: Sequence[str]

    def has_object(self, word: str) -> bool:
        """Return whether an argument of `docker` names one of its objects, perhaps with a path: db:/data."""
        name = word.partition(":")[0]
        return name in self.objects or re.fullmatch(rf"{re.escape(self.project)}[-_].*(\$.+|[-_]\d+)", name) is not None

    def has_file(self, word: str) -> bool:
        """Return whether a word may be one of its files. A command may have changed the folder."""
        return os.path.basename(word) in map(os.path.basename, self.files)


def refuse_commands_on_original(commands: Sequence[str], original: Original) -> None:
    """Raise UsageError if a command, or a script that it names, would reach the original."""
    for command in commands:
        for place, text in [("a command", command), *_read_scripts(command)]:
            if name := next(_list_mentions(text, original), ""):
                hint = "use `docker compose exec -T SERVICE ...` without -p and -f, which then means the copy"
                raise UsageError(f"{place} names {name}, which belongs to the original and not to its copy", "nothing was started", hint)


def _read_scripts(command: str) -> Iterator[tuple[str, str]]:
    """Yield the name and text of each script that a command names on this machine."""
    for part in END_OF_COMMAND.split(command):
        words = WORD.findall(part)
        for word in words[: _find_docker(words)]:
            if not os.path.isfile(word):
                continue
            with contextlib.suppress(OSError), open(word, "rb") as file:  # then the command fails too
                content = file.read(MAX_SCRIPT_BYTES)
                if b"\0" not in content:
                    yield f"the script {word}", content.decode(errors="replace")


def _list_mentions(text: str, original: Original) -> Iterator[str]:
    text = COMMENT.sub("", text).replace("\\\n", " ")
    for command in SIMPLE_COMMAND.findall(text):  # within the quoted arguments of `docker exec`, localhost is the container
        words = WORD.findall(command)
        yield from _list_published_ports(words[: _find_docker(words)], original)
    for part in END_OF_COMMAND.split(text):
        words = WORD.findall(part)
        start = _find_docker(words)
        yield from _list_settings(words, original)
        if start == len(words):
            continue
        program, *arguments = words[start:]
        if program.endswith("-compose"):
            yield from _list_compose_options(arguments, original)
        elif "compose" in arguments:
            yield from _list_compose_options(arguments[arguments.index("compose") + 1 :], original)
        else:
            yield from _list_objects(arguments, text, original)


def _find_docker(words: Sequence[str]) -> int:
    """Return the index of the word that starts Docker or Compose, or the number of words."""
    programs = ("docker", "docker-compose", "podman", "podman-compose")
    return next((index for index, word in enumerate(words) if os.path.basename(word) in programs), len(words))


def _list_settings(words: Sequence[str], original: Original) -> Iterator[str]:
    for name, value in pairwise(words):
        if name in PROJECT_SETTINGS and value == original.project:
            yield f"the project {value}"
        if name == "COMPOSE_FILE" and any(map(original.has_file, value.split(":"))):
            yield f"the file {value}"


def _list_published_ports(words: Sequence[str], original: Original) -> Iterator[str]:
    ports = LOCAL_ADDRESS.findall(" ".join(words))
    if not any(map(OWN_VARIABLE.search, words)):  # without a node's address, a client connects to this machine
        ports += [value for option, value in pairwise(words) if option in PORT_OPTIONS]
    yield from (f"the published port {port}" for port in ports if port in original.ports)


def _list_compose_options(arguments: Sequence[str], original: Original) -> Iterator[str]:
    """Check the options before Compose's subcommand. Any other project or file than the copy's is taken for the original's."""
    words = iter(arguments)
    for option in words:
        if not option.startswith("-"):
            return
        value = next(words, "") if option in COMPOSE_OPTIONS_WITH_VALUE else option[2:]
        if OWN_VARIABLE.match(value):
            continue
        if option == "--project-name" or option.startswith("-p"):
            yield f"the project {value}"
        if (option == "--file" or option.startswith("-f")) and (original.has_file(value) or "$" in value):
            yield f"the file {value}"


def _list_objects(arguments: Sequence[str], text: str, original: Original) -> Iterator[str]:
    for word in arguments:
        if OWN_VARIABLE.match(word) and "exec" in arguments:  # the rest is a command in the copy's container
            return
        if original.has_object(word):
            yield word
        elif "$" in word and not OWN_VARIABLE.search(word) and word != "$":
            # A loop or an assignment gives the name (`for node in mongo1 mongo2`), or its end (`mongo$i`).
            prefix = word.partition("$")[0]
            yield from (name for name in original.objects if (name.startswith(prefix) if prefix else name in WORD.findall(text)))


@contextlib.contextmanager
def export_variables(variables: Mapping[str, str]) -> Iterator[None]:
    """Set variables for whatever the user's code starts during the block: a client program, or a command of a target or fault."""
    previous = {name: os.environ[name] for name in variables if name in os.environ}
    os.environ.update(variables)
    try:
        yield
    finally:
        for name in variables:
            del os.environ[name]
        os.environ.update(previous)
